//! The section with the members of a group that replicates a store.

use leasehold::raft::NodeClient;

use crate::{
    exit::CliError,
    health::{Health, Section},
    output,
};

/// The lag from which a member gives a warning, in milliseconds.
const MAX_LAG_MS: u64 = 5_000;

pub(in crate::ui) async fn read(client: &NodeClient) -> Result<Section, CliError> {
    let mut section = Section::new("Group", &["Member", "State", "Role", "Address", "Lag"]);
    let status = client.status().await?;
    if status.leader.is_none() {
        section.problem("The group has no leader".to_owned(), "a majority of the voters must run");
    }
    for member in &status.members {
        let name = member.name.as_str();
        let (health, state) = match (&status.leader, member.lag_ms) {
            // Only a leader knows the state of the others.
            (None, _) => (Health::Warning, "unknown"),
            (Some(leader), _) if leader == name => (Health::Good, "leader"),
            (_, None) => {
                let fact = format!("Member “{name}” does not respond");
                (section.problem(fact, "start it, or see leasehold node replace"), "down")
            }
            (_, Some(lag)) if lag > MAX_LAG_MS => {
                (section.warning(format!("Member “{name}” is {} s behind", lag / 1000), ""), "behind")
            }
            _ => (Health::Good, "follows"),
        };
        let lag = member.lag.zip(member.lag_ms).map_or_else(String::new, |(entries, ms)| {
            format!("{}, {ms} ms", output::count(entries, "entry", "entries"))
        });
        let role = if member.is_voter { "voter" } else { "observer" };
        section.row(health, [name, state, role, &member.address, &lag]);
    }
    Ok(section)
}
