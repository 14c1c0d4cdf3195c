//! The entries of the log.

use std::collections::BTreeMap;

use leasehold_core::Bytes;
use leasehold_remote::protocol::{BatchOperation, BatchRequest, IncrementRequest, OutcomeRequest, WriteId};
use prost::{Message, Oneof};

/// A member of a cluster.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Member {
    #[prost(string, tag = "1")]
    pub name: String,
    /// The address at which the other members reach it, with its port.
    #[prost(string, tag = "2")]
    pub address: String,
    /// Whether it never votes.
    #[prost(bool, tag = "3")]
    pub is_observer: bool,
}

/// The position of an entry in the log. Later entries are greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub(crate) struct LogIdMessage {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The member that was the leader.
    #[prost(fixed64, tag = "2")]
    pub leader: u64,
    #[prost(uint64, tag = "3")]
    pub index: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub(crate) struct VoteMessage {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(fixed64, tag = "2")]
    pub candidate: u64,
    /// Whether a majority has granted it.
    #[prost(bool, tag = "3")]
    pub is_committed: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct MembershipMessage {
    /// The voters. During a change, there are an old and a new set.
    #[prost(message, repeated, tag = "1")]
    pub voters: Vec<VoterSet>,
    #[prost(btree_map = "fixed64, message", tag = "2")]
    pub members: BTreeMap<u64, Member>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct VoterSet {
    #[prost(fixed64, repeated, tag = "1")]
    pub ids: Vec<u64>,
}

/// The content of a log entry. The first entry of a leader is empty.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PayloadMessage {
    /// An encoded [`CommandMessage`].
    #[prost(bytes = "bytes", optional, tag = "1")]
    pub command: Option<Bytes>,
    #[prost(message, optional, tag = "2")]
    pub membership: Option<MembershipMessage>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct EntryMessage {
    #[prost(message, optional, tag = "1")]
    pub id: Option<LogIdMessage>,
    #[prost(message, optional, tag = "2")]
    pub payload: Option<PayloadMessage>,
}

/// A change of the store, or a question that must be answered in the same order.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CommandMessage {
    /// The time at the leader, in milliseconds since 1970. The leader adds it.
    #[prost(uint64, tag = "1")]
    pub time: u64,
    #[prost(oneof = "CommandKind", tags = "2, 3, 4, 5, 6, 9, 10")]
    pub kind: Option<CommandKind>,
    /// The format that a member must support to apply it. 0 means 1.
    #[prost(uint32, tag = "7")]
    pub format: u32,
    /// Whether its new keys count towards the capacity. This has no effect on its outcome.
    #[prost(bool, tag = "8")]
    pub counts_keys: bool,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum CommandKind {
    /// The number of the new session.
    #[prost(fixed64, tag = "2")]
    StartSession(u64),
    #[prost(message, tag = "3")]
    Batch(BatchRequest),
    #[prost(message, tag = "4")]
    Increment(IncrementRequest),
    /// Returns the outcome of a write, or prevents it.
    #[prost(message, tag = "5")]
    Outcome(OutcomeRequest),
    #[prost(message, tag = "6")]
    Write(OperationRequest),
    /// An atomic batch with conditions. It needs format 2.
    #[prost(message, tag = "9")]
    ConditionalBatch(BatchRequest),
    /// Another command, after which outcomes are evicted. It needs format 3.
    #[prost(message, tag = "10")]
    Limited(LimitedCommand),
}

/// A command with a limit for the outcomes of all sessions. Only the leader creates it.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct LimitedCommand {
    /// An encoded [`CommandMessage`] of another kind, without a time.
    #[prost(bytes = "bytes", tag = "1")]
    pub command: Bytes,
    #[prost(uint64, tag = "2")]
    pub max_outcome_bytes: u64,
}

/// A put or a delete. Clients ask for its outcome, so it is not a batch of one operation.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct OperationRequest {
    #[prost(message, optional, tag = "1")]
    pub id: Option<WriteId>,
    #[prost(message, optional, tag = "2")]
    pub operation: Option<BatchOperation>,
}
