// @generated from `group/v1/messages.proto`. After a change of that file, run:
// LEASEHOLD_WRITE_MESSAGES=1 cargo test -p leasehold-grpc --test proto_files

/// A member of a Raft cluster.
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct Member {
    #[prost(string, tag = "1")]
    pub name: ::prost::alloc::string::String,
    /// The address at which the other members reach it, with its port.
    #[prost(string, tag = "2")]
    pub address: ::prost::alloc::string::String,
    /// Whether it never votes.
    #[prost(bool, tag = "3")]
    pub is_observer: bool,
}
/// The position of an entry in the log. Later entries are greater.
#[derive(PartialOrd, Ord)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct LogIdMessage {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The member that was the leader.
    #[prost(fixed64, tag = "2")]
    pub leader: u64,
    #[prost(uint64, tag = "3")]
    pub index: u64,
}
/// The vote of a member in a term.
#[derive(PartialOrd, Ord)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct VoteMessage {
    #[prost(uint64, tag = "1")]
    pub term: u64,
    #[prost(fixed64, tag = "2")]
    pub candidate: u64,
    /// Whether a majority has granted it.
    #[prost(bool, tag = "3")]
    pub is_committed: bool,
}
/// The members of a cluster.
#[derive(Clone, PartialEq, ::prost::Message)]
pub(crate) struct MembershipMessage {
    /// The voters. During a change, there are an old and a new set.
    #[prost(message, repeated, tag = "1")]
    pub voters: ::prost::alloc::vec::Vec<VoterSet>,
    /// All members by their ids, also those without a vote.
    #[prost(btree_map = "fixed64, message", tag = "2")]
    pub members: ::prost::alloc::collections::BTreeMap<u64, Member>,
}
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct VoterSet {
    #[prost(fixed64, repeated, tag = "1")]
    pub ids: ::prost::alloc::vec::Vec<u64>,
}
/// The content of a log entry. The first entry of a leader is empty.
#[derive(Clone, PartialEq, ::prost::Message)]
pub(crate) struct PayloadMessage {
    /// An encoded `CommandMessage`.
    #[prost(bytes = "bytes", optional, tag = "1")]
    pub command: ::core::option::Option<::prost::bytes::Bytes>,
    #[prost(message, optional, tag = "2")]
    pub membership: ::core::option::Option<MembershipMessage>,
}
/// An entry of the log.
#[derive(Clone, PartialEq, ::prost::Message)]
pub(crate) struct EntryMessage {
    #[prost(message, optional, tag = "1")]
    pub id: ::core::option::Option<LogIdMessage>,
    #[prost(message, optional, tag = "2")]
    pub payload: ::core::option::Option<PayloadMessage>,
}
/// A change of the store, or a question that must be answered in the same order.
#[derive(Clone, PartialEq, ::prost::Message)]
pub(crate) struct CommandMessage {
    /// The time at the leader, in milliseconds since 1970. The leader adds it.
    #[prost(uint64, tag = "1")]
    pub time: u64,
    /// The format that a member must support to apply it. 0 means 1.
    #[prost(uint32, tag = "7")]
    pub format: u32,
    /// Whether its new keys count towards the capacity. This has no effect on its outcome.
    #[prost(bool, tag = "8")]
    pub counts_keys: bool,
    #[prost(oneof = "command_message::Kind", tags = "2, 3, 4, 5, 6, 9, 10")]
    pub kind: ::core::option::Option<command_message::Kind>,
}
/// Nested message and enum types in `CommandMessage`.
pub(crate) mod command_message {
    #[derive(Clone, PartialEq, ::prost::Oneof)]
    pub(crate) enum Kind {
        /// The number of the new session.
        #[prost(fixed64, tag = "2")]
        StartSession(u64),
        #[prost(message, tag = "3")]
        Batch(::leasehold_remote::protocol::BatchRequest),
        #[prost(message, tag = "4")]
        Increment(::leasehold_remote::protocol::IncrementRequest),
        /// Returns the outcome of a write, or prevents it.
        #[prost(message, tag = "5")]
        Outcome(::leasehold_remote::protocol::OutcomeRequest),
        #[prost(message, tag = "6")]
        Write(super::OperationRequest),
        /// An atomic batch with conditions. It needs format 2.
        #[prost(message, tag = "9")]
        ConditionalBatch(::leasehold_remote::protocol::BatchRequest),
        /// Another command, after which outcomes are evicted. It needs format 3.
        #[prost(message, tag = "10")]
        Limited(super::LimitedCommand),
    }
}
/// A command with a limit for the outcomes of all sessions. Only the leader creates it.
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct LimitedCommand {
    /// An encoded `CommandMessage` of another kind, without a time.
    #[prost(bytes = "bytes", tag = "1")]
    pub command: ::prost::bytes::Bytes,
    #[prost(uint64, tag = "2")]
    pub max_outcome_bytes: u64,
}
/// A put or a delete. Clients ask for its outcome, so it is not a batch of one operation.
#[derive(Clone, PartialEq, ::prost::Message)]
pub(crate) struct OperationRequest {
    #[prost(message, optional, tag = "1")]
    pub id: ::core::option::Option<::leasehold_remote::protocol::WriteId>,
    #[prost(message, optional, tag = "2")]
    pub operation: ::core::option::Option<::leasehold_remote::protocol::BatchOperation>,
}
#[derive(Clone, PartialEq, ::prost::Message)]
pub(crate) struct AppendRequest {
    #[prost(message, optional, tag = "1")]
    pub vote: ::core::option::Option<VoteMessage>,
    #[prost(message, optional, tag = "2")]
    pub previous: ::core::option::Option<LogIdMessage>,
    #[prost(message, repeated, tag = "3")]
    pub entries: ::prost::alloc::vec::Vec<EntryMessage>,
    #[prost(message, optional, tag = "4")]
    pub committed: ::core::option::Option<LogIdMessage>,
}
/// Without `higher_vote` and `is_conflict`, all entries are stored.
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct AppendResponse {
    #[prost(message, optional, tag = "1")]
    pub higher_vote: ::core::option::Option<VoteMessage>,
    /// Whether the member lacks the entry before the sent ones.
    #[prost(bool, tag = "2")]
    pub is_conflict: bool,
    /// The newest format that the member supports. 0 means 1.
    #[prost(uint32, tag = "3")]
    pub format: u32,
}
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct VoteRequest {
    #[prost(message, optional, tag = "1")]
    pub vote: ::core::option::Option<VoteMessage>,
    #[prost(message, optional, tag = "2")]
    pub last: ::core::option::Option<LogIdMessage>,
    /// Whether the leader has asked the candidate to take over.
    #[prost(bool, tag = "3")]
    pub is_transfer: bool,
    /// Whether the candidate only asks if it could win.
    #[prost(bool, tag = "4")]
    pub is_pre_vote: bool,
}
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct VoteResponse {
    #[prost(message, optional, tag = "1")]
    pub vote: ::core::option::Option<VoteMessage>,
    #[prost(message, optional, tag = "2")]
    pub last: ::core::option::Option<LogIdMessage>,
    #[prost(bool, tag = "3")]
    pub is_granted: bool,
}
/// A part of a snapshot. Only the first request has the fields other than `content`.
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct SnapshotRequest {
    #[prost(message, optional, tag = "1")]
    pub vote: ::core::option::Option<VoteMessage>,
    #[prost(bytes = "bytes", tag = "2")]
    pub content: ::prost::bytes::Bytes,
    /// The name of the sender's file. It is empty if the sender cannot continue a transfer.
    #[prost(string, tag = "3")]
    pub name: ::prost::alloc::string::String,
    /// The position in the file at which this call starts.
    #[prost(uint64, tag = "4")]
    pub offset: u64,
    #[prost(uint64, tag = "5")]
    pub size: u64,
}
/// Asks how much of a snapshot has arrived.
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct OffsetRequest {
    #[prost(string, tag = "1")]
    pub name: ::prost::alloc::string::String,
}
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct OffsetResponse {
    #[prost(uint64, tag = "1")]
    pub offset: u64,
}
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct SnapshotResponse {
    #[prost(message, optional, tag = "1")]
    pub vote: ::core::option::Option<VoteMessage>,
}
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct TransferRequest {
    #[prost(message, optional, tag = "1")]
    pub from: ::core::option::Option<VoteMessage>,
    #[prost(fixed64, tag = "2")]
    pub to: u64,
    #[prost(message, optional, tag = "3")]
    pub last: ::core::option::Option<LogIdMessage>,
}
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct TransferResponse {}
/// Sends a command to the leader.
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct WriteRequest {
    /// An encoded `CommandMessage`.
    #[prost(bytes = "bytes", tag = "1")]
    pub command: ::prost::bytes::Bytes,
    /// The capacity of the cluster, as the sender is configured. Without it, the leader ignores
    /// the command.
    #[prost(uint64, optional, tag = "2")]
    pub max_state_bytes: ::core::option::Option<u64>,
}
/// Without an outcome, the member was not the leader, or lost the leadership.
#[derive(Clone, PartialEq, ::prost::Message)]
pub(crate) struct WriteResponse {
    #[prost(message, optional, tag = "1")]
    pub outcome: ::core::option::Option<::leasehold_remote::protocol::OutcomeResponse>,
    /// Whether the command may still be performed.
    #[prost(bool, tag = "2")]
    pub is_unknown: bool,
    /// The number of its log entry, or 0 if the leader has refused it.
    #[prost(uint64, tag = "3")]
    pub index: u64,
}
/// Asks the leader which entry a read must wait for.
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct ReadIndexRequest {}
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct ReadIndexResponse {
    #[prost(fixed64, tag = "1")]
    pub leader: u64,
    /// The last entry that a write may have acknowledged.
    #[prost(message, optional, tag = "2")]
    pub index: ::core::option::Option<LogIdMessage>,
}
/// Changes the members. Any member accepts it, and asks the leader.
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct ChangeRequest {
    /// Whether another member has sent it to the leader.
    #[prost(bool, tag = "4")]
    pub is_forwarded: bool,
    #[prost(oneof = "change_request::Change", tags = "1, 2, 3")]
    pub change: ::core::option::Option<change_request::Change>,
}
/// Nested message and enum types in `ChangeRequest`.
pub(crate) mod change_request {
    #[derive(Clone, PartialEq, Eq, Hash, ::prost::Oneof)]
    pub(crate) enum Change {
        #[prost(message, tag = "1")]
        Join(super::NewMember),
        /// The name of the member.
        #[prost(string, tag = "2")]
        Remove(::prost::alloc::string::String),
        #[prost(message, tag = "3")]
        Replace(super::Replacement),
    }
}
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct NewMember {
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    #[prost(message, optional, tag = "2")]
    pub member: ::core::option::Option<Member>,
    /// Whether it has joined before, and only its address has changed.
    #[prost(bool, tag = "3")]
    pub has_joined: bool,
}
/// The names of a voter, and of the member that takes its place.
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct Replacement {
    #[prost(string, tag = "1")]
    pub old: ::prost::alloc::string::String,
    #[prost(string, tag = "2")]
    pub new: ::prost::alloc::string::String,
}
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct ChangeResponse {
    /// The id of the cluster.
    #[prost(fixed64, tag = "1")]
    pub group: u64,
    /// Whether a certificate without a role is that of a client.
    #[prost(bool, tag = "2")]
    pub needs_roles: bool,
}
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct CheckMemberRequest {
    /// The id of the member that asks whether it still belongs to the cluster.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
}
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct CheckMemberResponse {
    #[prost(bool, tag = "1")]
    pub is_removed: bool,
}
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct ChecksumRequest {
    /// The number of a log entry.
    #[prost(uint64, tag = "1")]
    pub index: u64,
}
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct ChecksumResponse {
    /// The checksum of all values after that entry, if the member knows it.
    #[prost(fixed32, optional, tag = "1")]
    pub checksum: ::core::option::Option<u32>,
}
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct StatusRequest {
    /// Whether another member asks.
    #[prost(bool, tag = "1")]
    pub is_forwarded: bool,
}
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct StatusResponse {
    /// The status as JSON, with the fields of the Rust type `NodeStatus`.
    #[prost(string, tag = "1")]
    pub json: ::prost::alloc::string::String,
}
/// The address at which a member runs.
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct AnnounceRequest {
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    #[prost(string, tag = "2")]
    pub address: ::prost::alloc::string::String,
}
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct AnnounceResponse {}
/// What a member knows of all processes.
#[derive(Clone, PartialEq, ::prost::Message)]
pub(crate) struct Greeting {
    /// The id of the sender's cluster.
    #[prost(fixed64, tag = "1")]
    pub group: u64,
    /// The sender. It is missing while the sender checks whether it can start.
    #[prost(message, optional, tag = "2")]
    pub sender: ::core::option::Option<Incarnation>,
    /// The latest incarnations of the other members.
    #[prost(message, repeated, tag = "3")]
    pub seen: ::prost::alloc::vec::Vec<Incarnation>,
    /// The ids of the clusters from which the sender's cluster was recovered.
    #[prost(fixed64, repeated, tag = "4")]
    pub former_groups: ::prost::alloc::vec::Vec<u64>,
    /// The newest format that the sender supports. 0 means 1.
    #[prost(uint32, tag = "5")]
    pub format: u32,
}
/// One run of a member. Positions are the numbers of bytes that its log has received and synced.
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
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
/// A part of a snapshot file. The first one has the header, the last one has `is_last`.
#[derive(Clone, PartialEq, ::prost::Message)]
pub(crate) struct SnapshotPart {
    #[prost(message, optional, tag = "1")]
    pub header: ::core::option::Option<SnapshotHeader>,
    #[prost(message, repeated, tag = "2")]
    pub values: ::prost::alloc::vec::Vec<ValueMessage>,
    #[prost(btree_map = "fixed64, message", tag = "3")]
    pub sessions: ::prost::alloc::collections::BTreeMap<u64, Session>,
    #[prost(bool, tag = "4")]
    pub is_last: bool,
}
/// The state of a member without its values and sessions.
#[derive(Clone, PartialEq, ::prost::Message)]
pub(crate) struct SnapshotHeader {
    /// The last entry that the snapshot contains.
    #[prost(message, optional, tag = "1")]
    pub applied: ::core::option::Option<LogIdMessage>,
    #[prost(message, optional, tag = "2")]
    pub membership: ::core::option::Option<MembershipMessage>,
    #[prost(message, optional, tag = "3")]
    pub membership_id: ::core::option::Option<LogIdMessage>,
    /// The number of writes so far.
    #[prost(uint64, tag = "4")]
    pub writes: u64,
    /// The time of the last command, in milliseconds since 1970.
    #[prost(uint64, tag = "5")]
    pub time: u64,
    /// The format that a member must support to read the snapshot. 0 means 1.
    #[prost(uint32, tag = "6")]
    pub format: u32,
    /// The size of the keys that count towards the capacity, in bytes.
    #[prost(uint64, tag = "7")]
    pub key_bytes: u64,
}
/// A value in a snapshot.
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct ValueMessage {
    #[prost(string, tag = "1")]
    pub key: ::prost::alloc::string::String,
    #[prost(bytes = "bytes", tag = "2")]
    pub content: ::prost::bytes::Bytes,
    #[prost(string, tag = "3")]
    pub version: ::prost::alloc::string::String,
    /// The time of the write, in milliseconds since 1970.
    #[prost(uint64, tag = "4")]
    pub modified: u64,
    /// The attributes as a JSON object, if there are any.
    #[prost(string, optional, tag = "5")]
    pub attributes: ::core::option::Option<::prost::alloc::string::String>,
}
/// The writes of a client whose outcomes it may not know yet.
#[derive(Clone, PartialEq, ::prost::Message)]
pub(crate) struct Session {
    /// The time of the last command, in milliseconds since 1970.
    #[prost(uint64, tag = "1")]
    pub last_used: u64,
    /// The client knows the outcomes of all writes with a smaller number.
    #[prost(uint64, tag = "2")]
    pub first_open: u64,
    /// The outcomes by the numbers of the writes. An empty one belongs to a write that must not be
    /// performed any more.
    #[prost(btree_map = "uint64, message", tag = "3")]
    pub outcomes: ::prost::alloc::collections::BTreeMap<
        u64,
        ::leasehold_remote::protocol::OutcomeResponse,
    >,
    /// The CRC-32 of each request without its id. It changes only the response to a repeated id.
    #[prost(btree_map = "uint64, fixed32", tag = "4")]
    pub fingerprints: ::prost::alloc::collections::BTreeMap<u64, u32>,
}
impl leasehold_grpc::Request for AppendRequest {
    const PATH: &'static str = "/leasehold.v1.Member/Append";
    type Response = AppendResponse;
}
impl leasehold_grpc::Request for VoteRequest {
    const PATH: &'static str = "/leasehold.v1.Member/Vote";
    type Response = VoteResponse;
}
impl leasehold_grpc::Request for SnapshotRequest {
    const PATH: &'static str = "/leasehold.v1.Member/InstallSnapshot";
    type Response = SnapshotResponse;
}
impl leasehold_grpc::Request for OffsetRequest {
    const PATH: &'static str = "/leasehold.v1.Member/GetSnapshotOffset";
    type Response = OffsetResponse;
}
impl leasehold_grpc::Request for TransferRequest {
    const PATH: &'static str = "/leasehold.v1.Member/TransferLeader";
    type Response = TransferResponse;
}
impl leasehold_grpc::Request for WriteRequest {
    const PATH: &'static str = "/leasehold.v1.Member/Write";
    type Response = WriteResponse;
}
impl leasehold_grpc::Request for ReadIndexRequest {
    const PATH: &'static str = "/leasehold.v1.Member/GetReadIndex";
    type Response = ReadIndexResponse;
}
impl leasehold_grpc::Request for ChangeRequest {
    const PATH: &'static str = "/leasehold.v1.Member/ChangeMembers";
    type Response = ChangeResponse;
}
impl leasehold_grpc::Request for CheckMemberRequest {
    const PATH: &'static str = "/leasehold.v1.Member/CheckMember";
    type Response = CheckMemberResponse;
}
impl leasehold_grpc::Request for ChecksumRequest {
    const PATH: &'static str = "/leasehold.v1.Member/GetChecksum";
    type Response = ChecksumResponse;
}
impl leasehold_grpc::Request for StatusRequest {
    const PATH: &'static str = "/leasehold.v1.Member/GetStatus";
    type Response = StatusResponse;
}
impl leasehold_grpc::Request for AnnounceRequest {
    const PATH: &'static str = "/leasehold.v1.Member/Announce";
    type Response = AnnounceResponse;
}
impl leasehold_grpc::Request for Greeting {
    const PATH: &'static str = "/leasehold.v1.Member/Greet";
    type Response = Greeting;
}
