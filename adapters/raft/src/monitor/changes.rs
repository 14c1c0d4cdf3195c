//! Logs elections and changes of members.

use std::{collections::BTreeMap, convert::Infallible, time::Duration};

use tracing::info;

use crate::{NodeStatus, group::Group};

/// The time between two comparisons of the status.
const INTERVAL: Duration = Duration::from_millis(100);

/// The role and the address of each member, by name.
type Members = BTreeMap<String, (&'static str, String)>;

/// Logs the members and the leader, and then each change of them.
pub(super) async fn report(group: &Group) -> Infallible {
    let (mut members, mut last_term) = (Members::new(), None);
    loop {
        let NodeStatus { leader, term, members: current, .. } = group.status();
        let role = |is_voter| if is_voter { "voter" } else { "learner" };
        let current =
            current.into_iter().map(|member| (member.name, (role(member.is_voter), member.address)));
        let current = current.collect();
        report_members(&members, &current);
        members = current;
        if let Some(leader) = leader
            && last_term.replace(term) != Some(term)
        {
            info!(leader, term, "a leader was elected");
        }
        group.environment.clock.sleep(INTERVAL).await;
    }
}

fn report_members(old: &Members, new: &Members) {
    if old.is_empty() && !new.is_empty() {
        let members: Vec<_> =
            new.iter().map(|(name, (role, address))| format!("{name} ({role}, {address})")).collect();
        return info!(members = members.join(", "), "the cluster has these members");
    }
    for (member, current @ (role, address)) in new {
        match old.get(member) {
            None => info!(member, role, address, "a member has joined"),
            Some(before) if before != current => info!(member, role, address, "a member has changed"),
            Some(_) => {}
        }
    }
    for member in old.keys().filter(|name| !new.contains_key(*name)) {
        info!(member, "a member was removed");
    }
}
