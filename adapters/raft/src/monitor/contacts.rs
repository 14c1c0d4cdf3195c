//! Finds out which members respond, and whether one of them leads a majority.
//!
//! The state of the consensus does not show this. A follower sends no messages, and it names its
//! last leader until there is another one.

use std::{collections::BTreeMap, convert::Infallible, mem, time::Duration};

use futures_util::future::join_all;
use leasehold_remote::protocol::to_error;
use parking_lot::Mutex;
use tracing::{info, warn};

use crate::{
    MemberStatus, NodeStatus,
    group::Group,
    messages::{Member, StatusRequest},
};

/// The time between two rounds of requests.
const INTERVAL: Duration = Duration::from_secs(1);
/// The time limit for a response.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The time without a leader that causes a warning. An election takes less.
const MAX_TIME_WITHOUT_LEADER: Duration = Duration::from_secs(5);
/// The number of rounds for which a leader's report counts. A new one needs a moment for its first
/// messages.
const REPORT_ROUNDS: u8 = 2;
/// The time without a response to the leader after which a member is not reached, in milliseconds.
const MAX_SILENCE_MS: u64 = 2_000;
/// The number of rounds in which a member can connect again to one that has restarted.
const RECONNECT_ROUNDS: u8 = 5;

/// The result of the last round.
#[derive(Clone, Debug, Default)]
pub(super) struct Contacts {
    /// Whether each member has responded, by name.
    pub(super) responds: BTreeMap<String, bool>,
    /// Whether a member has responded that leads a majority.
    pub(super) has_leader: bool,
    /// The rounds that remain of the last report that the leader reaches this member.
    reached_rounds: u8,
    /// The rounds for which each voter has responded to the leader, but not to this member.
    unreached_rounds: BTreeMap<String, u8>,
}

impl Contacts {
    pub(super) fn is_reached(&self) -> bool {
        self.reached_rounds > 0
    }

    fn unreached(&self) -> Vec<String> {
        let lasting = self.unreached_rounds.iter().filter(|(_, rounds)| **rounds > RECONNECT_ROUNDS);
        lasting.map(|(name, _)| name.clone()).collect()
    }
}

/// Asks all members for their status regularly. Updates `contacts`, and logs the changes.
pub(super) async fn report(group: &Group, contacts: &Mutex<Contacts>) -> Infallible {
    let clock = &group.environment.clock;
    let (mut last_leader, mut has_warned) = (clock.monotonic(), false);
    loop {
        let members = group.members();
        let responses = join_all(members.iter().map(|(id, member)| ask(group, *id, member))).await;
        let (old, mut new) = (contacts.lock().clone(), Contacts::default());
        new.reached_rounds = old.reached_rounds.saturating_sub(1);
        let mut seen_by_leader = Vec::new();
        for ((_, Member { name, address, .. }), response) in members.iter().zip(responses) {
            match (&response, old.responds.get(name)) {
                (Ok(_), Some(false)) => info!(member = name, "a member responds again"),
                (Err(error), None | Some(true)) => {
                    warn!(member = name, address, error, "a member does not respond");
                }
                _ => {}
            }
            new.responds.insert(name.clone(), response.is_ok());
            if let Some(leader) = response.ok().filter(|status| status.leader.as_ref() == Some(name)) {
                new.has_leader = true;
                if leader.members.iter().any(|member| member.name == group.name && responds(member)) {
                    new.reached_rounds = REPORT_ROUNDS;
                }
                seen_by_leader = leader.members;
            }
        }
        for voter in seen_by_leader.into_iter().filter(|member| member.is_voter && responds(member)) {
            if new.responds.get(&voter.name) == Some(&false) {
                let rounds =
                    old.unreached_rounds.get(&voter.name).map_or(1, |rounds| rounds.saturating_add(1));
                new.unreached_rounds.insert(voter.name, rounds);
            }
        }
        *group.unreached.lock() = new.unreached();
        // On a slow network, heartbeats time out behind a snapshot.
        let is_receiving = group.peers.transfers().is_receiving();
        if new.has_leader && old.is_reached() && !new.is_reached() && !is_receiving {
            warn!("the leader does not reach this member; check its address, firewall and certificate");
        }
        if new.has_leader {
            last_leader = clock.monotonic();
            if mem::take(&mut has_warned) {
                info!("a leader responds again");
            }
        } else if clock.monotonic() >= last_leader + MAX_TIME_WITHOUT_LEADER
            && !mem::replace(&mut has_warned, true)
        {
            warn!("no leader responds, so reads and writes fail; start or connect a majority of the voters");
        }
        *contacts.lock() = new;
        clock.sleep(INTERVAL).await;
    }
}

/// Returns whether a member responds, according to the status of the leader.
fn responds(member: &MemberStatus) -> bool {
    member.lag.is_some() || member.last_response_ms.is_some_and(|millis| millis < MAX_SILENCE_MS)
}

/// Returns the status of a member, or the reason why it has sent none.
async fn ask(group: &Group, id: u64, member: &Member) -> Result<NodeStatus, String> {
    if id == group.member {
        return Ok(group.status());
    }
    let calls = group.peers.calls(id, member).map_err(|error| error.to_string())?;
    let response = tokio::time::timeout(TIMEOUT, calls.unary(StatusRequest { is_forwarded: true })).await;
    let response = response.map_err(|_| format!("no response within {TIMEOUT:?}"))?;
    let response = response.map_err(|status| to_error(status).message().to_owned())?;
    serde_json::from_str(&response.json).map_err(|error| format!("the response is invalid: {error}"))
}
