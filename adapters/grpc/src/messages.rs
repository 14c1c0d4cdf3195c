//! The messages of a stream that has many calls.

use leasehold_core::Bytes;
use prost::Message;
use tonic::{Code, Status};

use crate::Request;

/// A request to the server.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CallRequest {
    /// Greater than the numbers of all earlier requests, or 0 in a heartbeat.
    #[prost(uint64, tag = "1")]
    pub(crate) number: u64,
    /// The path that the call would have if it was sent alone.
    #[prost(string, tag = "2")]
    pub(crate) path: String,
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) message: Bytes,
}

/// The response to the request with the same number, or a heartbeat with the number 0.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CallResponse {
    #[prost(uint64, tag = "1")]
    pub(crate) number: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) message: Bytes,
    /// The status, if the call has failed.
    #[prost(message, optional, tag = "3")]
    pub(crate) error: Option<CallError>,
    /// The server is stopping. It has not received the requests with greater numbers.
    #[prost(bool, tag = "4")]
    pub(crate) is_last: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct CallError {
    #[prost(int32, tag = "1")]
    pub(crate) code: i32,
    #[prost(string, tag = "2")]
    pub(crate) message: String,
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) details: Bytes,
}

impl Request for CallRequest {
    const PATH: &'static str = "/leasehold.v1.Calls/Stream";
    type Response = CallResponse;
}

impl From<&Status> for CallError {
    fn from(status: &Status) -> Self {
        Self {
            code: status.code().into(),
            message: status.message().to_owned(),
            details: Bytes::copy_from_slice(status.details()),
        }
    }
}

impl From<CallError> for Status {
    fn from(CallError { code, message, details }: CallError) -> Self {
        Self::with_details(Code::from(code), message, details)
    }
}
