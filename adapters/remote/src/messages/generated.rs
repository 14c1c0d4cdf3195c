// @generated from `v1/store.proto`. After a change of that file, run:
// LEASEHOLD_WRITE_MESSAGES=1 cargo test -p leasehold-grpc --test proto_files

/// Starts a session. The client sends it once for each server.
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub struct ConnectRequest {
    /// Whether the client needs no session yet. A member of a cluster then returns the session 0, and
    /// writes no log entry. Other servers ignore this.
    #[prost(bool, tag = "1")]
    pub without_session: bool,
    /// Allows a local read at a member that has applied this log entry.
    #[prost(uint64, optional, tag = "2")]
    pub min_index: ::core::option::Option<u64>,
}
/// The new session, and the capabilities and limits of the store.
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub struct ConnectResponse {
    /// Identifies the writes of this client. 0 if its access token is read-only.
    #[prost(fixed64, tag = "1")]
    pub session: u64,
    /// The names of the capabilities, such as `conditional-put`.
    #[prost(string, repeated, tag = "2")]
    pub capabilities: ::prost::alloc::vec::Vec<::prost::alloc::string::String>,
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
    pub zone: ::prost::alloc::string::String,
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
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub struct WriteId {
    /// The session from `Connect`. It can end after 10 minutes without a write, or earlier if the
    /// server has no capacity for its outcomes.
    #[prost(fixed64, tag = "1")]
    pub session: u64,
    /// Greater than the numbers of all earlier writes of the session. Another request with a used
    /// number fails with `invalid-input`.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// The client knows the outcomes of all writes with a smaller number, so the server can delete
    /// them. If it stays 0, the outcomes grow until the server ends the session.
    #[prost(uint64, tag = "3")]
    pub first_open: u64,
}
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub struct HeadRequest {
    #[prost(string, tag = "1")]
    pub key: ::prost::alloc::string::String,
    /// Allows a local read at a member that has applied this log entry.
    #[prost(uint64, optional, tag = "2")]
    pub min_index: ::core::option::Option<u64>,
}
#[derive(Clone, PartialEq, ::prost::Message)]
pub struct HeadResponse {
    /// Missing if the key does not exist.
    #[prost(message, optional, tag = "1")]
    pub metadata: ::core::option::Option<MetadataMessage>,
}
/// The metadata of a value.
#[derive(Clone, PartialEq, ::prost::Message)]
pub struct MetadataMessage {
    /// An opaque text. Compare it, and use it in conditions.
    #[prost(string, tag = "1")]
    pub version: ::prost::alloc::string::String,
    /// The size of the whole value in bytes.
    #[prost(uint64, tag = "2")]
    pub size: u64,
    /// The time of the write, in nanoseconds since 1970.
    #[prost(sint64, optional, tag = "3")]
    pub modified: ::core::option::Option<i64>,
    /// The time since the write, in nanoseconds.
    #[prost(uint64, optional, tag = "4")]
    pub age: ::core::option::Option<u64>,
    #[prost(btree_map = "string, string", tag = "5")]
    pub attributes: ::prost::alloc::collections::BTreeMap<
        ::prost::alloc::string::String,
        ::prost::alloc::string::String,
    >,
}
/// Reads a value. Without `start`, `end` and `suffix`, reads all of it.
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub struct GetRequest {
    #[prost(string, tag = "1")]
    pub key: ::prost::alloc::string::String,
    /// If the value has this version, the response has `not_modified` and no content.
    #[prost(string, optional, tag = "2")]
    pub if_none_match: ::core::option::Option<::prost::alloc::string::String>,
    /// The position of the first byte.
    #[prost(uint64, optional, tag = "3")]
    pub start: ::core::option::Option<u64>,
    /// The position after the last byte.
    #[prost(uint64, optional, tag = "4")]
    pub end: ::core::option::Option<u64>,
    /// The number of bytes at the end.
    #[prost(uint64, optional, tag = "5")]
    pub suffix: ::core::option::Option<u64>,
    /// Allows a local read at a member that has applied this log entry. Ignored in a batch.
    #[prost(uint64, optional, tag = "6")]
    pub min_index: ::core::option::Option<u64>,
    /// Forbids the server to use a cache or a replica. Do not set it in a batch.
    #[prost(bool, tag = "7")]
    pub latest: bool,
}
/// A part of a value. The first response has the metadata if the value was read. If it has neither
/// `metadata` nor `not_modified`, the key does not exist.
#[derive(Clone, PartialEq, ::prost::Message)]
pub struct GetResponse {
    #[prost(message, optional, tag = "1")]
    pub metadata: ::core::option::Option<MetadataMessage>,
    #[prost(bool, tag = "2")]
    pub not_modified: bool,
    /// In the first response: the range of the value that all responses contain together.
    #[prost(uint64, tag = "3")]
    pub start: u64,
    #[prost(uint64, tag = "4")]
    pub end: u64,
    #[prost(bytes = "bytes", tag = "5")]
    pub content: ::prost::bytes::Bytes,
}
/// The first request has `start`. Each has a part of the content.
#[derive(Clone, PartialEq, ::prost::Message)]
pub struct PutRequest {
    #[prost(message, optional, tag = "1")]
    pub start: ::core::option::Option<PutStart>,
    #[prost(bytes = "bytes", tag = "2")]
    pub content: ::prost::bytes::Bytes,
    /// Whether the content is complete. If the stream ends earlier, nothing is written.
    #[prost(bool, tag = "3")]
    pub is_last: bool,
}
/// Everything of a put except its content.
#[derive(Clone, PartialEq, ::prost::Message)]
pub struct PutStart {
    #[prost(message, optional, tag = "1")]
    pub id: ::core::option::Option<WriteId>,
    #[prost(message, optional, tag = "2")]
    pub target: ::core::option::Option<PutTarget>,
    /// The size of the content in bytes, if it is known in advance.
    #[prost(uint64, optional, tag = "3")]
    pub size: ::core::option::Option<u64>,
    /// Stores the write before the response, also behind a layer that delays writes.
    #[prost(bool, tag = "4")]
    pub latest: bool,
}
/// The key of a put, its condition, and the attributes of the new value.
#[derive(Eq, Hash)]
#[derive(Clone, PartialEq, ::prost::Message)]
pub struct PutTarget {
    #[prost(string, tag = "1")]
    pub key: ::prost::alloc::string::String,
    /// The put fails with `conflict` unless the value has this version.
    #[prost(string, optional, tag = "2")]
    pub if_match: ::core::option::Option<::prost::alloc::string::String>,
    /// The put fails with `conflict` if the key exists.
    #[prost(bool, tag = "3")]
    pub if_absent: bool,
    #[prost(btree_map = "string, string", tag = "4")]
    pub attributes: ::prost::alloc::collections::BTreeMap<
        ::prost::alloc::string::String,
        ::prost::alloc::string::String,
    >,
}
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub struct DeleteRequest {
    #[prost(message, optional, tag = "1")]
    pub id: ::core::option::Option<WriteId>,
    #[prost(message, optional, tag = "2")]
    pub target: ::core::option::Option<DeleteTarget>,
    /// Stores the write before the response, also behind a layer that delays writes.
    #[prost(bool, tag = "3")]
    pub latest: bool,
}
/// The key of a delete, and its condition.
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub struct DeleteTarget {
    #[prost(string, tag = "1")]
    pub key: ::prost::alloc::string::String,
    /// The delete fails with `conflict` unless the value has this version.
    #[prost(string, optional, tag = "2")]
    pub if_match: ::core::option::Option<::prost::alloc::string::String>,
}
/// Adds `delta` to a value that is a decimal number. A missing value counts as 0.
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub struct IncrementRequest {
    #[prost(message, optional, tag = "1")]
    pub id: ::core::option::Option<WriteId>,
    #[prost(string, tag = "2")]
    pub key: ::prost::alloc::string::String,
    #[prost(sint64, tag = "3")]
    pub delta: i64,
}
#[derive(Clone, PartialEq, ::prost::Message)]
pub struct BatchRequest {
    /// Not needed if all operations are gets.
    #[prost(message, optional, tag = "1")]
    pub id: ::core::option::Option<WriteId>,
    /// Whether all writes or none are applied. Needs the capability `atomic-batch`.
    #[prost(bool, tag = "2")]
    pub atomic: bool,
    #[prost(message, repeated, tag = "3")]
    pub operations: ::prost::alloc::vec::Vec<BatchOperation>,
    /// Allows a local read at a member that has applied this log entry.
    #[prost(uint64, optional, tag = "4")]
    pub min_index: ::core::option::Option<u64>,
    /// Applies `latest` of a get, a put or a delete to all operations.
    #[prost(bool, tag = "5")]
    pub latest: bool,
}
#[derive(Eq, Hash)]
#[derive(Clone, PartialEq, ::prost::Message)]
pub struct BatchOperation {
    #[prost(oneof = "batch_operation::Kind", tags = "1, 2, 3, 4")]
    pub kind: ::core::option::Option<batch_operation::Kind>,
}
/// Nested message and enum types in `BatchOperation`.
pub mod batch_operation {
    #[derive(Eq, Hash)]
    #[derive(Clone, PartialEq, ::prost::Oneof)]
    pub enum Kind {
        #[prost(message, tag = "1")]
        Get(super::GetRequest),
        #[prost(message, tag = "2")]
        Put(super::BatchPut),
        #[prost(message, tag = "3")]
        Delete(super::DeleteTarget),
        #[prost(message, tag = "4")]
        Condition(super::BatchCondition),
    }
}
/// Compares a key without changing it. If it differs, its atomic batch fails with `conflict`.
///
/// A server that cannot check it at the moment rejects the batch with `unsupported`. A server that
/// does not know conditions rejects the batch with `unexpected`.
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub struct BatchCondition {
    #[prost(string, tag = "1")]
    pub key: ::prost::alloc::string::String,
    /// The version that the value must have. Without it, the key must not exist.
    #[prost(string, optional, tag = "2")]
    pub version: ::core::option::Option<::prost::alloc::string::String>,
}
#[derive(Eq, Hash)]
#[derive(Clone, PartialEq, ::prost::Message)]
pub struct BatchPut {
    #[prost(message, optional, tag = "1")]
    pub target: ::core::option::Option<PutTarget>,
    #[prost(bytes = "bytes", tag = "2")]
    pub content: ::prost::bytes::Bytes,
}
/// The result of a write that was applied.
#[derive(Clone, PartialEq, ::prost::Message)]
pub struct WriteResponse {
    /// The version that a put wrote.
    #[prost(string, tag = "1")]
    pub version: ::prost::alloc::string::String,
    /// The sum after an increment.
    #[prost(sint64, tag = "2")]
    pub sum: i64,
    /// One result for each operation of a batch.
    #[prost(message, repeated, tag = "3")]
    pub results: ::prost::alloc::vec::Vec<BatchResult>,
    /// Whether the server has performed the write itself, and not another one for it.
    #[prost(bool, tag = "4")]
    pub is_leader: bool,
    /// A member that has applied this log entry has the write. Only Raft clusters set it.
    #[prost(uint64, optional, tag = "5")]
    pub index: ::core::option::Option<u64>,
}
/// The result of one operation of a batch.
#[derive(Clone, PartialEq, ::prost::Message)]
pub struct BatchResult {
    /// Missing if the operation has succeeded.
    #[prost(message, optional, tag = "1")]
    pub error: ::core::option::Option<ErrorMessage>,
    /// The version that a put wrote.
    #[prost(string, tag = "2")]
    pub version: ::prost::alloc::string::String,
    /// The value that a get read.
    #[prost(message, optional, tag = "3")]
    pub value: ::core::option::Option<GetResponse>,
    /// Whether the response has no capacity for the value that a get read. Read it with `Get`.
    #[prost(bool, tag = "4")]
    pub is_too_large: bool,
}
/// An error of the store. A failed call has it in the details of its status.
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub struct ErrorMessage {
    /// One of `conflict`, `corrupt`, `fenced`, `invalid-input`, `permission-denied`, `storage-full`,
    /// `store-not-found`, `throttled`, `timeout`, `unavailable`, `unexpected` and `unsupported`. Treat
    /// any other name as `unexpected`.
    #[prost(string, tag = "1")]
    pub kind: ::prost::alloc::string::String,
    /// The missing capability, if the kind is `unsupported`.
    #[prost(string, tag = "2")]
    pub capability: ::prost::alloc::string::String,
    /// A description for people.
    #[prost(string, tag = "3")]
    pub message: ::prost::alloc::string::String,
    /// Whether the write may have been applied, or may still be applied.
    #[prost(bool, tag = "4")]
    pub is_indeterminate: bool,
    /// Whether the same call can succeed later.
    #[prost(bool, tag = "5")]
    pub is_retryable: bool,
    /// This request was not applied, because the session has ended. The client starts a new one. An
    /// earlier request with the same id may have been applied.
    #[prost(bool, tag = "6")]
    pub has_session_ended: bool,
}
/// Asks for the outcome of a write whose response was lost.
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub struct OutcomeRequest {
    #[prost(message, optional, tag = "1")]
    pub id: ::core::option::Option<WriteId>,
}
/// Without `applied` and `error`, the server has not received the write, and never performs it.
#[derive(Clone, PartialEq, ::prost::Message)]
pub struct OutcomeResponse {
    #[prost(message, optional, tag = "1")]
    pub applied: ::core::option::Option<WriteResponse>,
    #[prost(message, optional, tag = "2")]
    pub error: ::core::option::Option<ErrorMessage>,
}
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub struct ListRequest {
    #[prost(string, tag = "1")]
    pub prefix: ::prost::alloc::string::String,
    /// Empty for a list from the first key.
    #[prost(string, tag = "2")]
    pub start_after: ::prost::alloc::string::String,
    /// Allows a local read at a member that has applied this log entry.
    #[prost(uint64, optional, tag = "3")]
    pub min_index: ::core::option::Option<u64>,
    /// Forbids the server to use a replica.
    #[prost(bool, tag = "4")]
    pub latest: bool,
}
/// The next entries of a list.
#[derive(Clone, PartialEq, ::prost::Message)]
pub struct ListResponse {
    #[prost(message, repeated, tag = "1")]
    pub entries: ::prost::alloc::vec::Vec<EntryMessage>,
    /// The number of names that are not valid keys, since the last response.
    #[prost(uint64, tag = "2")]
    pub omitted: u64,
}
/// A key in a list.
#[derive(Clone, PartialEq, ::prost::Message)]
pub struct EntryMessage {
    #[prost(string, tag = "1")]
    pub key: ::prost::alloc::string::String,
    #[prost(message, optional, tag = "2")]
    pub metadata: ::core::option::Option<MetadataMessage>,
}
/// Watches a key or a prefix.
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub struct WatchRequest {
    #[prost(string, optional, tag = "1")]
    pub key: ::core::option::Option<::prost::alloc::string::String>,
    #[prost(string, tag = "2")]
    pub prefix: ::prost::alloc::string::String,
}
/// The first response says whether the store can watch. Each further one reports changes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub struct WatchResponse {
    #[prost(bool, tag = "1")]
    pub is_watching: bool,
}
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub struct FlushRequest {}
#[derive(Clone, Copy, PartialEq, Eq, Hash, ::prost::Message)]
pub struct FlushResponse {}
impl leasehold_grpc::Request for ConnectRequest {
    const PATH: &'static str = "/leasehold.v1.Store/Connect";
    type Response = ConnectResponse;
}
impl leasehold_grpc::Request for HeadRequest {
    const PATH: &'static str = "/leasehold.v1.Store/Head";
    type Response = HeadResponse;
}
impl leasehold_grpc::Request for GetRequest {
    const PATH: &'static str = "/leasehold.v1.Store/Get";
    type Response = GetResponse;
}
impl leasehold_grpc::Request for PutRequest {
    const PATH: &'static str = "/leasehold.v1.Store/Put";
    type Response = WriteResponse;
}
impl leasehold_grpc::Request for DeleteRequest {
    const PATH: &'static str = "/leasehold.v1.Store/Delete";
    type Response = WriteResponse;
}
impl leasehold_grpc::Request for IncrementRequest {
    const PATH: &'static str = "/leasehold.v1.Store/Increment";
    type Response = WriteResponse;
}
impl leasehold_grpc::Request for BatchRequest {
    const PATH: &'static str = "/leasehold.v1.Store/Batch";
    type Response = WriteResponse;
}
impl leasehold_grpc::Request for OutcomeRequest {
    const PATH: &'static str = "/leasehold.v1.Store/GetOutcome";
    type Response = OutcomeResponse;
}
impl leasehold_grpc::Request for ListRequest {
    const PATH: &'static str = "/leasehold.v1.Store/List";
    type Response = ListResponse;
}
impl leasehold_grpc::Request for WatchRequest {
    const PATH: &'static str = "/leasehold.v1.Store/Watch";
    type Response = WatchResponse;
}
impl leasehold_grpc::Request for FlushRequest {
    const PATH: &'static str = "/leasehold.v1.Store/Flush";
    type Response = FlushResponse;
}
