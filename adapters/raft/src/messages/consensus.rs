//! The calls with which members elect a leader, replicate its log, and send it reads and writes.

use leasehold_core::{Bytes, Error};
use leasehold_remote::protocol::OutcomeResponse;
use prost::Message;

use super::{EntryMessage, LogIdMessage, VoteMessage};

#[derive(Clone, PartialEq, Message)]
pub(crate) struct AppendRequest {
    #[prost(message, optional, tag = "1")]
    pub vote: Option<VoteMessage>,
    #[prost(message, optional, tag = "2")]
    pub previous: Option<LogIdMessage>,
    #[prost(message, repeated, tag = "3")]
    pub entries: Vec<EntryMessage>,
    #[prost(message, optional, tag = "4")]
    pub committed: Option<LogIdMessage>,
}

/// Without `higher_vote` and `is_conflict`, all entries are stored.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct AppendResponse {
    #[prost(message, optional, tag = "1")]
    pub higher_vote: Option<VoteMessage>,
    /// Whether the member lacks the entry before the sent ones.
    #[prost(bool, tag = "2")]
    pub is_conflict: bool,
    /// The newest format that the member supports. 0 means 1.
    #[prost(uint32, tag = "3")]
    pub format: u32,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct VoteRequest {
    #[prost(message, optional, tag = "1")]
    pub vote: Option<VoteMessage>,
    #[prost(message, optional, tag = "2")]
    pub last: Option<LogIdMessage>,
    /// Whether the leader has asked the candidate to take over.
    #[prost(bool, tag = "3")]
    pub is_transfer: bool,
    /// Whether the candidate only asks if it could win.
    #[prost(bool, tag = "4")]
    pub is_pre_vote: bool,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct VoteResponse {
    #[prost(message, optional, tag = "1")]
    pub vote: Option<VoteMessage>,
    #[prost(message, optional, tag = "2")]
    pub last: Option<LogIdMessage>,
    #[prost(bool, tag = "3")]
    pub is_granted: bool,
}

/// A part of a snapshot. Only the first request has the fields other than `content`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SnapshotRequest {
    #[prost(message, optional, tag = "1")]
    pub vote: Option<VoteMessage>,
    #[prost(bytes = "bytes", tag = "2")]
    pub content: Bytes,
    /// The name of the sender's file. It is empty if the sender cannot continue a transfer.
    #[prost(string, tag = "3")]
    pub name: String,
    /// The position in the file at which this call starts.
    #[prost(uint64, tag = "4")]
    pub offset: u64,
    #[prost(uint64, tag = "5")]
    pub size: u64,
}

/// Asks how much of a snapshot has arrived.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct OffsetRequest {
    #[prost(string, tag = "1")]
    pub name: String,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct OffsetResponse {
    #[prost(uint64, tag = "1")]
    pub offset: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct SnapshotResponse {
    #[prost(message, optional, tag = "1")]
    pub vote: Option<VoteMessage>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct TransferRequest {
    #[prost(message, optional, tag = "1")]
    pub from: Option<VoteMessage>,
    #[prost(fixed64, tag = "2")]
    pub to: u64,
    #[prost(message, optional, tag = "3")]
    pub last: Option<LogIdMessage>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct TransferResponse {}

/// Sends a command to the leader.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct WriteRequest {
    /// An encoded [`CommandMessage`].
    #[prost(bytes = "bytes", tag = "1")]
    pub command: Bytes,
    /// The capacity of the cluster, as the sender is configured. Without it, the leader ignores
    /// the command.
    #[prost(uint64, optional, tag = "2")]
    pub max_state_bytes: Option<u64>,
}

/// Without an outcome, the member was not the leader, or lost the leadership.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct WriteResponse {
    #[prost(message, optional, tag = "1")]
    pub outcome: Option<OutcomeResponse>,
    /// Whether the command may still be performed.
    #[prost(bool, tag = "2")]
    pub is_unknown: bool,
    /// The number of its log entry, or 0 if the leader has refused it.
    #[prost(uint64, tag = "3")]
    pub index: u64,
}

impl WriteResponse {
    /// Returns the response to a command that the leader does not add to its log.
    pub(crate) fn refusal(error: &Error) -> Self {
        Self { outcome: Some(error.into()), ..Self::default() }
    }
}

/// Asks the leader which entry a read must wait for.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct ReadIndexRequest {}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct ReadIndexResponse {
    #[prost(fixed64, tag = "1")]
    pub leader: u64,
    /// The last entry that a write may have acknowledged.
    #[prost(message, optional, tag = "2")]
    pub index: Option<LogIdMessage>,
}
