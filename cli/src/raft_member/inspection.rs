//! [`Inspection`]: asks all members and peers for their status, and finds the problems of a Raft
//! cluster.

use std::{collections::BTreeMap, time::Duration};

use bytesize::ByteSize;
use futures_util::future::join_all;
use leasehold::raft::{MemberStatus, NodeStatus};
use leasehold_operations::health::{Health, Section, times::within};

use super::settings::NodeFile;
use crate::{exit::CliError, output};

/// The time limit for the response of a member.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The lag from which a member counts as not ready, in milliseconds.
const MAX_LAG_MS: u64 = 5_000;
/// The number of voters from which a cluster tolerates a failure.
const MIN_VOTERS: usize = 3;
/// The part of `max_state` from which a cluster counts as full, as in the documented alert.
const FULL_PERCENT: u64 = 80;
/// The size that a key with one letter adds to its value, for releases that report no state size.
const MIN_KEY_BYTES: u64 = 65;

/// The status of one member, and the responses of all others.
pub(crate) struct Inspection {
    status: NodeStatus,
    /// The response at the address of each member and each peer.
    responses: BTreeMap<String, Result<NodeStatus, CliError>>,
    /// The error of the member in the file, if `status` is that of a peer.
    own_failure: Option<CliError>,
    max_state_bytes: Option<u64>,
}

impl Inspection {
    /// Inspects the cluster of the member in `file`, or that of a peer if the member is down.
    pub(crate) async fn of(file: &NodeFile) -> Result<Self, CliError> {
        let own = within(TIMEOUT, async { Ok(file.current_builder()?.client()?.status().await?) });
        let (own, peers) = tokio::join!(own, ask_all(file, &file.peers));
        let (status, own_failure) = match (own, peers.values().flatten().next()) {
            (Ok(status), _) => (status, None),
            (Err(error), Some(status)) => (status.clone(), Some(error)),
            (Err(error), None) => return Err(error),
        };
        Ok(Self { own_failure, ..Self::complete(file, status, peers).await })
    }

    /// Inspects the cluster of the member in `file`, which has reported `status`.
    pub(crate) async fn with_status(file: &NodeFile, status: NodeStatus) -> Self {
        Self::complete(file, status, BTreeMap::new()).await
    }

    async fn complete(
        file: &NodeFile,
        status: NodeStatus,
        mut responses: BTreeMap<String, Result<NodeStatus, CliError>>,
    ) -> Self {
        let addresses = status.members.iter().map(|member| &member.address).chain(&file.peers);
        let missing: Vec<_> =
            addresses.filter(|address| !responses.contains_key(*address)).cloned().collect();
        responses.extend(ask_all(file, &missing).await);
        Self { status, responses, own_failure: None, max_state_bytes: file.max_state_bytes }
    }

    /// Returns `true` if the cluster has enough voters to continue without one of them.
    pub(crate) fn tolerates_a_failure(&self) -> bool {
        self.voters() >= MIN_VOTERS
    }

    /// Returns the findings, and a row for each member.
    pub(crate) fn section(&self) -> Section {
        let mut section = Section::new("Raft cluster", &["Member", "State", "Role", "Address", "Lag"]);
        if self.status.leader.is_none() {
            section.problem("The Raft cluster has no leader".to_owned(), "a majority of the voters must run");
        }
        if let Some(error) = &self.own_failure {
            section.problem("The member in the settings cannot be read".to_owned(), &error.message);
        }
        let NodeStatus { name, leader, members, .. } = &self.status;
        if self.own_failure.is_none() && leader.is_some() && members.iter().all(|member| member.name != *name)
        {
            section.problem(format!("Member “{name}” was removed from the cluster"), "ask another member");
        }
        for (address, response) in &self.responses {
            if response.as_ref().is_ok_and(|other| is_another_group(&self.status, other)) {
                section.problem(
                    format!("The member at {address} belongs to another cluster"),
                    "check the addresses, and whether `leasehold node init` has run twice",
                );
            }
        }
        for member in &self.status.members {
            self.add_member(&mut section, member);
        }
        self.add_voters(&mut section);
        self.add_capacity(&mut section);
        section
    }

    fn voters(&self) -> usize {
        self.status.members.iter().filter(|member| member.is_voter).count()
    }

    fn add_member(&self, section: &mut Section, member: &MemberStatus) {
        let name = member.name.as_str();
        // The cluster does not depend on a learner.
        let mut report = |fact: String, detail: &str| match member.is_voter {
            true => section.problem(fact, detail),
            false => section.warning(fact, detail),
        };
        let response = self.responses.get(&member.address);
        let failure = response.and_then(|response| response.as_ref().err());
        // A member names a leader only if its own call to that leader succeeds.
        let lacks_leader = matches!(response, Some(Ok(NodeStatus { leader: None, .. })));
        let unreached = response.and_then(|response| response.as_ref().ok()?.unreached.first());
        let (health, state) = match (&self.status.leader, member.lag_ms, failure) {
            (Some(_), None, _) | (None, _, Some(_)) => {
                let fact = format!("Member “{name}” does not respond");
                (report(fact, "start it or read its log, or see leasehold node replace"), "down")
            }
            // The connections of the leader outlast a certificate that has expired.
            (_, _, Some(error)) => {
                (report(format!("Member “{name}” cannot be reached"), &error.message), "unreachable")
            }
            (None, ..) => (Health::Warning, "responds"),
            _ if lacks_leader => {
                let fact = format!("Member “{name}” does not reach the leader, and serves no clients");
                (report(fact, "read its log; check its access tokens, certificate and network"), "not ready")
            }
            (Some(leader), ..) if leader == name => (Health::Good, "leader"),
            (_, Some(lag), _) if lag > MAX_LAG_MS => {
                let fact = format!("Member “{name}” is {} s behind", lag / 1000);
                (report(fact, "its reads wait until it has caught up"), "behind")
            }
            _ => match unreached {
                Some(other) => {
                    let fact = format!("Member “{name}” does not reach “{other}”, so a failover can fail");
                    (report(fact, "check the access tokens, certificates and network of both"), "follows")
                }
                None => (Health::Good, "follows"),
            },
        };
        let lag = member.lag.zip(member.lag_ms).map_or_else(String::new, |(entries, ms)| {
            format!("{}, {ms} ms", output::count(entries, "entry", "entries"))
        });
        let role = if member.is_voter { "voter" } else { "learner" };
        section.row(health, [name, state, role, &member.address, &lag]);
    }

    fn add_voters(&self, section: &mut Section) {
        if self.tolerates_a_failure() {
            return;
        }
        let voters = output::count(self.voters() as u64, "voter", "voters");
        let (fact, detail) =
            (format!("The cluster has {voters}, and tolerates no failure"), "add members until three vote");
        // A single member can be intended. Two are less available than one.
        match self.voters() {
            1 => section.warning(fact, detail),
            _ => section.problem(fact, detail),
        };
    }

    /// Reports the fullest member. Each member has its own limit.
    fn add_capacity(&self, section: &mut Section) {
        let others = self.responses.values().flatten().filter(|other| !is_another_group(&self.status, other));
        let usage = |status: &NodeStatus| {
            let estimate = status.value_bytes.saturating_add(status.values.saturating_mul(MIN_KEY_BYTES));
            let max_bytes = status.max_state_bytes.or(self.max_state_bytes)?;
            Some((status.state_bytes.unwrap_or(estimate).saturating_mul(100) / max_bytes.max(1), max_bytes))
        };
        let fullest = others.chain([&self.status]).filter_map(usage).max();
        if let Some((percent, max_bytes)) = fullest.filter(|(percent, _)| *percent >= FULL_PERCENT) {
            section.problem(
                format!("The cluster uses at least {percent} % of its {}", ByteSize(max_bytes)),
                "a full cluster refuses new keys; increase `max_state` on all members",
            );
        }
    }
}

/// Asks the members at `addresses`. Each gets a new connection, as a new client would.
async fn ask_all(file: &NodeFile, addresses: &[String]) -> BTreeMap<String, Result<NodeStatus, CliError>> {
    let ask = |address| {
        within(TIMEOUT, async move { Ok(file.current_builder()?.address(address).client()?.status().await?) })
    };
    addresses.iter().cloned().zip(join_all(addresses.iter().map(ask)).await).collect()
}

/// Returns `true` if two members have different cluster ids. Without ids, returns `true` if they do
/// not know each other, or know no common address.
fn is_another_group(one: &NodeStatus, other: &NodeStatus) -> bool {
    if let Some((one, other)) = one.group_id.as_ref().zip(other.group_id.as_ref()) {
        return one != other;
    }
    let knows = |status: &NodeStatus, name: &str| status.members.iter().any(|member| member.name == name);
    let is_shared = |member: &MemberStatus| other.members.iter().any(|its| its.address == member.address);
    // A member that has just joined knows no members yet.
    let has_members = !one.members.is_empty() && !other.members.is_empty();
    has_members && !(knows(one, &other.name) && knows(other, &one.name) && one.members.iter().any(is_shared))
}
