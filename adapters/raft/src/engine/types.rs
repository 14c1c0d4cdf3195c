//! The types with which openraft is used.

use std::fmt;

use leasehold_core::Bytes;
use leasehold_remote::protocol::OutcomeResponse;
use openraft::{
    EntryPayload,
    type_config::alias::{EntryOf, LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf},
};

use super::cause::Cause;
use crate::messages::Member;

/// Starts the tasks of openraft, and chooses its random timeouts.
#[cfg(not(test))]
type Runtime = openraft::impls::TokioRuntime;
/// The timeouts depend on a seed, for the simulation.
#[cfg(test)]
pub(crate) type Runtime = openraft::rt::deterministic_rng::DeterministicRng<openraft::impls::TokioRuntime>;

openraft::declare_raft_types!(
    pub(crate) Types:
        D = Command,
        R = OutcomeResponse,
        NodeId = u64,
        Node = Member,
        AsyncRuntime = Runtime,
        ErrorSource = Cause,
);

pub(crate) type Entry = EntryOf<Types>;
pub(crate) type LogId = LogIdOf<Types>;
pub(crate) type MemberChange = openraft::ChangeMembers<u64, Member>;
pub(crate) type Membership = openraft::Membership<u64, Member>;
pub(crate) type Payload = EntryPayload<Command, Membership>;
pub(crate) type SnapshotMeta = SnapshotMetaOf<Types>;
pub(crate) type StoredMembership = StoredMembershipOf<Types>;
pub(crate) type Vote = VoteOf<Types>;

/// An encoded [`CommandMessage`](crate::messages::CommandMessage).
///
/// It is encoded once, by the member that received the call. The log and the network copy only
/// bytes.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Command(pub(crate) Bytes);

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Command({} bytes)", self.0.len())
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}
