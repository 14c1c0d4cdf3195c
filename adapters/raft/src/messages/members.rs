//! The calls that change, find and check the members.

use prost::{Message, Oneof};

use super::Member;

/// Changes the members. Any member accepts it, and asks the leader.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ChangeRequest {
    #[prost(oneof = "Change", tags = "1, 2, 3")]
    pub change: Option<Change>,
    /// Whether another member has sent it to the leader.
    #[prost(bool, tag = "4")]
    pub is_forwarded: bool,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Change {
    #[prost(message, tag = "1")]
    Join(NewMember),
    /// The name of the member.
    #[prost(string, tag = "2")]
    Remove(String),
    #[prost(message, tag = "3")]
    Replace(Replacement),
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct NewMember {
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    #[prost(message, optional, tag = "2")]
    pub member: Option<Member>,
    /// Whether it has joined before, and only its address has changed.
    #[prost(bool, tag = "3")]
    pub has_joined: bool,
}

/// The names of a voter, and of the member that takes its place.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Replacement {
    #[prost(string, tag = "1")]
    pub old: String,
    #[prost(string, tag = "2")]
    pub new: String,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ChangeResponse {
    /// The id of the cluster.
    #[prost(fixed64, tag = "1")]
    pub group: u64,
    /// Whether a certificate without a role is that of a client.
    #[prost(bool, tag = "2")]
    pub needs_roles: bool,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct CheckMemberRequest {
    /// The id of the member that asks whether it still belongs to the cluster.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct CheckMemberResponse {
    #[prost(bool, tag = "1")]
    pub is_removed: bool,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct ChecksumRequest {
    /// The number of a log entry.
    #[prost(uint64, tag = "1")]
    pub index: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct ChecksumResponse {
    /// The checksum of all values after that entry, if the member knows it.
    #[prost(fixed32, optional, tag = "1")]
    pub checksum: Option<u32>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct StatusRequest {
    /// Whether another member asks.
    #[prost(bool, tag = "1")]
    pub is_forwarded: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct StatusResponse {
    /// The status as JSON. Its fields are those of [`NodeStatus`](crate::NodeStatus).
    #[prost(string, tag = "1")]
    pub json: String,
}

/// Reports the address at which a member runs. Members of the first release do not know this call.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct AnnounceRequest {
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    #[prost(string, tag = "2")]
    pub address: String,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct AnnounceResponse {}

/// What a member knows of all processes. Members of the first release do not know this call.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Greeting {
    /// The id of the sender's cluster.
    #[prost(fixed64, tag = "1")]
    pub group: u64,
    /// The sender. It is missing while the sender checks whether it can start.
    #[prost(message, optional, tag = "2")]
    pub sender: Option<Incarnation>,
    /// The latest incarnations of the other members.
    #[prost(message, repeated, tag = "3")]
    pub seen: Vec<Incarnation>,
    /// The ids of the clusters from which the sender's cluster was recovered.
    #[prost(fixed64, repeated, tag = "4")]
    pub former_groups: Vec<u64>,
    /// The newest format that the sender supports. 0 means 1.
    #[prost(uint32, tag = "5")]
    pub format: u32,
}

/// One run of a member. Positions are the numbers of bytes that its log has received and synced.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Incarnation {
    #[prost(fixed64, tag = "1")]
    pub member: u64,
    /// A random number that changes with each start.
    #[prost(fixed64, tag = "2")]
    pub id: u64,
    /// The position at the start of the run.
    #[prost(uint64, tag = "3")]
    pub first_position: u64,
    /// A position that the run has reached.
    #[prost(uint64, tag = "4")]
    pub position: u64,
}
