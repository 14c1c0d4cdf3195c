// @generated from `v1/calls.proto`. After a change of that file, run:
// LEASEHOLD_WRITE_MESSAGES=1 cargo test -p leasehold-grpc --test proto_files

/// A request to the server.
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct CallRequest {
    /// Greater than the numbers of all earlier requests, or 0 in a heartbeat.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// The path that the call would have if it was sent alone, such as `/leasehold.v1.Store/Head`.
    #[prost(string, tag = "2")]
    pub path: ::prost::alloc::string::String,
    /// The encoded request.
    #[prost(bytes = "bytes", tag = "3")]
    pub message: ::prost::bytes::Bytes,
}
/// The response to the request with the same number, or a heartbeat with the number 0.
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct CallResponse {
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// The encoded response.
    #[prost(bytes = "bytes", tag = "2")]
    pub message: ::prost::bytes::Bytes,
    /// The status, if the call has failed.
    #[prost(message, optional, tag = "3")]
    pub error: ::core::option::Option<CallError>,
    /// The server is stopping. It has not received the requests with greater numbers.
    #[prost(bool, tag = "4")]
    pub is_last: bool,
}
/// The gRPC status of a failed call.
#[derive(Clone, PartialEq, Eq, Hash, ::prost::Message)]
pub(crate) struct CallError {
    #[prost(int32, tag = "1")]
    pub code: i32,
    #[prost(string, tag = "2")]
    pub message: ::prost::alloc::string::String,
    #[prost(bytes = "bytes", tag = "3")]
    pub details: ::prost::bytes::Bytes,
}
impl crate::Request for CallRequest {
    const PATH: &'static str = "/leasehold.v1.Calls/Stream";
    type Response = CallResponse;
}
