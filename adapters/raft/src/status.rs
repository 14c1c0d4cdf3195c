//! [`NodeStatus`]: what a member knows of its cluster.

use serde::{Deserialize, Serialize};

use crate::{format, group::Group, messages::StatusRequest};

/// The state of a member, and what it knows of its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeStatus {
    /// The name of this member.
    pub name: String,
    /// The id of the cluster, as 16 hexadecimal digits. Preview 3 and earlier do not report it.
    pub group_id: Option<String>,
    /// The name of the leader. `None` if there is none, or if no majority responds to it.
    pub leader: Option<String>,
    /// The Raft term, which grows with each election.
    pub term: u64,
    /// The number of the last log entry that this member has applied.
    pub applied: u64,
    /// The size of the log on disk, in bytes.
    pub log_bytes: u64,
    /// The number of the last log entry in the snapshot of this member.
    pub snapshot: u64,
    /// The size of this snapshot on disk, in bytes. Only [`NodeClient`](crate::NodeClient) reports
    /// it.
    pub snapshot_bytes: Option<u64>,
    /// The number of values.
    pub values: u64,
    /// The size of all values, in bytes.
    pub value_bytes: u64,
    /// The size of all keys and values that the limit counts, in bytes. Preview 3 and earlier do
    /// not report it.
    pub state_bytes: Option<u64>,
    /// The limit of that size on this member, in bytes. Preview 3 and earlier do not report it.
    pub max_state_bytes: Option<u64>,
    /// The members of the cluster, ordered by name.
    pub members: Vec<MemberStatus>,
    /// The voters that respond to the leader, but have not responded to this member for 5 s.
    ///
    /// It is empty unless the [monitor](crate::NodeMonitor) of this member runs.
    #[serde(default)]
    pub unreached: Vec<String>,
}

/// A member as another one sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberStatus {
    /// The name of the member.
    pub name: String,
    /// The address at which other members reach it.
    pub address: String,
    /// Whether it votes.
    pub is_voter: bool,
    /// The number of log entries that it lacks. `None` if it does not respond. Only the leader
    /// knows this.
    pub lag: Option<u64>,
    /// The age of the oldest write in the leader's log that it lacks, in milliseconds. `None` if
    /// [`lag`](Self::lag) is.
    pub lag_ms: Option<u64>,
    /// The time since it last responded to the leader, in milliseconds. Only the leader knows this.
    pub last_response_ms: Option<u64>,
    /// The newest format of files and messages that it supports. `None` if it has not reported one.
    /// Only the leader knows this of the others.
    pub format: Option<u32>,
}

impl Group {
    /// Returns the status of this member, with what the leader knows of the others.
    pub(crate) async fn group_status(&self) -> NodeStatus {
        let snapshot_bytes = self.snapshots.bytes().await.ok();
        let own = NodeStatus { snapshot_bytes, ..self.status() };
        let response = self.forward(StatusRequest { is_forwarded: true }).await;
        let leader = response.and_then(|response| serde_json::from_str(&response.ok()?.json).ok());
        match leader {
            Some(NodeStatus { leader, members, .. }) => NodeStatus { leader, members, ..own },
            // This member is the leader, or does not reach it.
            None if self.is_leader() => own,
            None => NodeStatus { leader: None, ..own },
        }
    }

    pub(crate) fn status(&self) -> NodeStatus {
        let (view, progress) = (self.raft.view(), self.raft.progress());
        let (members, last) = (&view.membership, progress.last);
        let responding = self.responding(self.max_silence());
        let voters = self.voters();
        let has_majority = 2 * voters.intersection(&responding).count() > voters.len();
        let to_status = |id: &u64, member: &crate::messages::Member| {
            let is_this = *id == self.member;
            let stored = progress
                .stored
                .as_ref()
                .map(|stored| if is_this { last } else { stored.get(id).copied().flatten().unwrap_or(0) });
            let stored = stored.filter(|_| responding.contains(id));
            let age = |time| self.time().saturating_sub(time);
            let response = progress.silence.as_ref().and_then(|silence| {
                let millis = |time: &std::time::Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
                if is_this { Some(0) } else { silence.get(id).map(millis) }
            });
            MemberStatus {
                name: member.name.clone(),
                address: member.address.clone(),
                // While voters are changed, the cluster still depends on the former ones.
                is_voter: members.get_joint_config().iter().all(|voters| voters.contains(id)),
                lag: stored.map(|stored| last.saturating_sub(stored)),
                lag_ms: stored
                    .map(|stored| self.log.time_after(stored).filter(|_| stored < last).map_or(0, age)),
                last_response_ms: response,
                format: if is_this { Some(format::SUPPORTED) } else { self.peers.formats().get(*id) },
            }
        };
        let mut members_by_name: Vec<_> = members.nodes().map(|(id, member)| to_status(id, member)).collect();
        members_by_name.sort_by(|one, other| one.name.cmp(&other.name));
        let leader = view.leader.filter(|leader| *leader != self.member || has_majority);
        let leader = leader.and_then(|leader| members.get_node(&leader));
        let replica = self.replica.current.read();
        NodeStatus {
            name: self.name.clone(),
            group_id: Some(format!("{:016x}", self.id)),
            leader: leader.map(|leader| leader.name.clone()),
            term: view.term,
            applied: progress.applied,
            log_bytes: self.log.bytes(),
            snapshot: progress.snapshot,
            snapshot_bytes: None,
            values: replica.values.len() as u64,
            value_bytes: replica.values.bytes(),
            state_bytes: Some(replica.values.bytes() + replica.usage.key_bytes),
            max_state_bytes: Some(self.max_state_bytes),
            members: members_by_name,
            unreached: self.unreached.lock().clone(),
        }
    }
}
