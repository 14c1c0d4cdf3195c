//! The messages of the protocol: Protocol Buffers over gRPC, in the service `leasehold.v1.Store`.
//!
//! Clients and servers can have different versions. So numbers and types never change. A field can
//! be added under a new number, and older versions ignore it. If a server must not ignore it, such
//! as a new precondition, it belongs to a new call or needs a new capability.
//!
//! This is version 1 of the protocol. The path of each call contains the version, so a server
//! refuses a call of another one by name.
//!
//! Raft clusters store the public messages in their logs and snapshots. A new field in one of them
//! also needs a new format of clusters, which `format.rs` in `leasehold-raft` describes. The
//! fields `min_index`, `latest` and `index` need none, because no stored message has them.

use std::collections::BTreeMap;

use leasehold_core::Bytes;
use leasehold_grpc::Request;
use prost::{Message, Oneof};

macro_rules! calls {
    ($($name:literal: $request:ty => $response:ty;)*) => {$(
        impl Request for $request {
            const PATH: &'static str = concat!("/leasehold.v1.Store/", $name);
            type Response = $response;
        }
    )*};
}

calls! {
    "Connect": ConnectRequest => ConnectResponse;
    "Head": HeadRequest => HeadResponse;
    "Get": GetRequest => GetResponse; // a stream of responses
    "Put": PutRequest => WriteResponse; // a stream of requests
    "Delete": DeleteRequest => WriteResponse;
    "Increment": IncrementRequest => WriteResponse;
    "Batch": BatchRequest => WriteResponse;
    "GetOutcome": OutcomeRequest => OutcomeResponse;
    "List": ListRequest => ListResponse; // a stream of responses
    "Watch": WatchRequest => WatchResponse; // a stream of responses
    "Flush": FlushRequest => FlushResponse;
}

/// Starts a session. The client sends it once for each server.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ConnectRequest {
    /// Whether the client needs no session yet. A member of a Raft cluster then returns the session
    /// 0, and writes no log entry. Other servers ignore this.
    #[prost(bool, tag = "1")]
    pub without_session: bool,
    /// Allows a local read at a member that has applied this log entry.
    #[prost(uint64, optional, tag = "2")]
    pub min_index: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ConnectResponse {
    /// Identifies the writes of this client.
    #[prost(fixed64, tag = "1")]
    pub session: u64,
    /// The names of the capabilities.
    #[prost(string, repeated, tag = "2")]
    pub capabilities: Vec<String>,
    #[prost(uint64, tag = "3")]
    pub max_value_bytes: u64,
    #[prost(uint64, tag = "4")]
    pub max_key_bytes: u64,
    #[prost(uint64, tag = "5")]
    pub max_batch_operations: u64,
    #[prost(uint64, tag = "6")]
    pub max_attributes_bytes: u64,
    /// The zone of the server, such as a data center. Empty if it has none.
    #[prost(string, tag = "7")]
    pub zone: String,
    /// Whether all servers of the store know the outcomes of the writes.
    #[prost(bool, tag = "8")]
    pub is_shared: bool,
    /// Identifies the Raft cluster that replicates the store. 0 if there is none.
    #[prost(fixed64, tag = "9")]
    pub group: u64,
    /// Whether atomic batches may contain conditions.
    #[prost(bool, tag = "10")]
    pub accepts_conditions: bool,
}

/// Identifies a write. A server performs each write at most once.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct WriteId {
    #[prost(fixed64, tag = "1")]
    pub session: u64,
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// The client knows the outcomes of all writes with a smaller number.
    #[prost(uint64, tag = "3")]
    pub first_open: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct HeadRequest {
    #[prost(string, tag = "1")]
    pub key: String,
    /// Allows a local read at a member that has applied this log entry.
    #[prost(uint64, optional, tag = "2")]
    pub min_index: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct HeadResponse {
    /// Missing if the key does not exist.
    #[prost(message, optional, tag = "1")]
    pub metadata: Option<MetadataMessage>,
}

#[derive(Clone, PartialEq, Message)]
pub struct MetadataMessage {
    #[prost(string, tag = "1")]
    pub version: String,
    #[prost(uint64, tag = "2")]
    pub size: u64,
    /// The time of the write, in nanoseconds since 1970.
    #[prost(sint64, optional, tag = "3")]
    pub modified: Option<i64>,
    /// The time since the write, in nanoseconds.
    #[prost(uint64, optional, tag = "4")]
    pub age: Option<u64>,
    #[prost(btree_map = "string, string", tag = "5")]
    pub attributes: BTreeMap<String, String>,
}

/// Reads a value. Without `start`, `end` and `suffix`, reads all of it.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct GetRequest {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(string, optional, tag = "2")]
    pub if_none_match: Option<String>,
    #[prost(uint64, optional, tag = "3")]
    pub start: Option<u64>,
    #[prost(uint64, optional, tag = "4")]
    pub end: Option<u64>,
    /// The number of bytes at the end.
    #[prost(uint64, optional, tag = "5")]
    pub suffix: Option<u64>,
    /// Allows a local read at a member that has applied this log entry. Ignored in a batch.
    #[prost(uint64, optional, tag = "6")]
    pub min_index: Option<u64>,
    /// Forbids the server to use a cache or a replica.
    #[prost(bool, tag = "7")]
    pub latest: bool,
}

/// The first response has the metadata if the value was read. Each has a part of the content.
#[derive(Clone, PartialEq, Message)]
pub struct GetResponse {
    #[prost(message, optional, tag = "1")]
    pub metadata: Option<MetadataMessage>,
    #[prost(bool, tag = "2")]
    pub not_modified: bool,
    /// The position of the content in the value.
    #[prost(uint64, tag = "3")]
    pub start: u64,
    #[prost(uint64, tag = "4")]
    pub end: u64,
    #[prost(bytes = "bytes", tag = "5")]
    pub content: Bytes,
}

/// The first request has `start`. Each has a part of the content.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PutRequest {
    #[prost(message, optional, tag = "1")]
    pub start: Option<PutStart>,
    #[prost(bytes = "bytes", tag = "2")]
    pub content: Bytes,
    /// Whether the content is complete. If the stream ends earlier, nothing is written.
    #[prost(bool, tag = "3")]
    pub is_last: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct PutStart {
    #[prost(message, optional, tag = "1")]
    pub id: Option<WriteId>,
    #[prost(message, optional, tag = "2")]
    pub target: Option<PutTarget>,
    /// The size of the content in bytes, if it is known in advance.
    #[prost(uint64, optional, tag = "3")]
    pub size: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct PutTarget {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(string, optional, tag = "2")]
    pub if_match: Option<String>,
    #[prost(bool, tag = "3")]
    pub if_absent: bool,
    #[prost(btree_map = "string, string", tag = "4")]
    pub attributes: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct DeleteRequest {
    #[prost(message, optional, tag = "1")]
    pub id: Option<WriteId>,
    #[prost(message, optional, tag = "2")]
    pub target: Option<DeleteTarget>,
}

#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct DeleteTarget {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(string, optional, tag = "2")]
    pub if_match: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
pub struct IncrementRequest {
    #[prost(message, optional, tag = "1")]
    pub id: Option<WriteId>,
    #[prost(string, tag = "2")]
    pub key: String,
    #[prost(sint64, tag = "3")]
    pub delta: i64,
}

#[derive(Clone, PartialEq, Message)]
pub struct BatchRequest {
    #[prost(message, optional, tag = "1")]
    pub id: Option<WriteId>,
    #[prost(bool, tag = "2")]
    pub atomic: bool,
    #[prost(message, repeated, tag = "3")]
    pub operations: Vec<BatchOperation>,
    /// Allows a local read at a member that has applied this log entry.
    #[prost(uint64, optional, tag = "4")]
    pub min_index: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct BatchOperation {
    #[prost(oneof = "BatchOperationKind", tags = "1, 2, 3, 4")]
    pub kind: Option<BatchOperationKind>,
}

#[derive(Clone, PartialEq, Eq, Hash, Oneof)]
pub enum BatchOperationKind {
    #[prost(message, tag = "1")]
    Get(GetRequest),
    #[prost(message, tag = "2")]
    Put(BatchPut),
    #[prost(message, tag = "3")]
    Delete(DeleteTarget),
    #[prost(message, tag = "4")]
    Condition(BatchCondition),
}

/// A condition of an atomic batch. It is not a field of a get, which older servers would ignore.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct BatchCondition {
    #[prost(string, tag = "1")]
    pub key: String,
    /// The version that the value must have. Without it, the key must not exist.
    #[prost(string, optional, tag = "2")]
    pub version: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct BatchPut {
    #[prost(message, optional, tag = "1")]
    pub target: Option<PutTarget>,
    #[prost(bytes = "bytes", tag = "2")]
    pub content: Bytes,
}

/// The result of a write that was applied.
#[derive(Clone, PartialEq, Message)]
pub struct WriteResponse {
    /// The version that a put wrote.
    #[prost(string, tag = "1")]
    pub version: String,
    /// The sum after an increment.
    #[prost(sint64, tag = "2")]
    pub sum: i64,
    /// One result for each operation of a batch.
    #[prost(message, repeated, tag = "3")]
    pub results: Vec<BatchResult>,
    /// Whether the server has performed the write itself, and not another one for it.
    #[prost(bool, tag = "4")]
    pub is_leader: bool,
    /// A member that has applied this log entry has the write. Only Raft clusters set it.
    #[prost(uint64, optional, tag = "5")]
    pub index: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub struct BatchResult {
    #[prost(message, optional, tag = "1")]
    pub error: Option<ErrorMessage>,
    /// The version that a put wrote.
    #[prost(string, tag = "2")]
    pub version: String,
    /// The value that a get read.
    #[prost(message, optional, tag = "3")]
    pub value: Option<GetResponse>,
    /// Whether the response has no capacity for the value that a get read.
    #[prost(bool, tag = "4")]
    pub is_too_large: bool,
}

/// An error of the store. A failed call has it in the details of its status.
#[derive(Clone, PartialEq, Message)]
pub struct ErrorMessage {
    /// The name of the kind, such as `conflict`.
    #[prost(string, tag = "1")]
    pub kind: String,
    /// The missing capability, if the kind is `unsupported`.
    #[prost(string, tag = "2")]
    pub capability: String,
    #[prost(string, tag = "3")]
    pub message: String,
    #[prost(bool, tag = "4")]
    pub is_indeterminate: bool,
    #[prost(bool, tag = "5")]
    pub is_retryable: bool,
    /// The write was not applied, because the session has ended. The client starts a new one.
    #[prost(bool, tag = "6")]
    pub has_session_ended: bool,
}

/// Asks for the outcome of a write whose response was lost.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct OutcomeRequest {
    #[prost(message, optional, tag = "1")]
    pub id: Option<WriteId>,
}

/// Without `applied` and `error`, the server has not received the write, and never performs it.
#[derive(Clone, PartialEq, Message)]
pub struct OutcomeResponse {
    #[prost(message, optional, tag = "1")]
    pub applied: Option<WriteResponse>,
    #[prost(message, optional, tag = "2")]
    pub error: Option<ErrorMessage>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ListRequest {
    #[prost(string, tag = "1")]
    pub prefix: String,
    /// Empty for a list from the first key.
    #[prost(string, tag = "2")]
    pub start_after: String,
    /// Allows a local read at a member that has applied this log entry.
    #[prost(uint64, optional, tag = "3")]
    pub min_index: Option<u64>,
    /// Forbids the server to use a replica.
    #[prost(bool, tag = "4")]
    pub latest: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ListResponse {
    #[prost(message, repeated, tag = "1")]
    pub entries: Vec<EntryMessage>,
    /// The number of names that are not valid keys, since the last response.
    #[prost(uint64, tag = "2")]
    pub omitted: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct EntryMessage {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(message, optional, tag = "2")]
    pub metadata: Option<MetadataMessage>,
}

/// Watches a key or a prefix.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct WatchRequest {
    #[prost(string, optional, tag = "1")]
    pub key: Option<String>,
    #[prost(string, tag = "2")]
    pub prefix: String,
}

/// The first response says whether the store can watch. Each further one reports changes.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct WatchResponse {
    #[prost(bool, tag = "1")]
    pub is_watching: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct FlushRequest {}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct FlushResponse {}
