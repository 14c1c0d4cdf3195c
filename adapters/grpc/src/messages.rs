//! The messages of a stream that has many calls.

#[rustfmt::skip]
mod generated;

use leasehold_core::Bytes;
use tonic::{Code, Status};

pub(crate) use self::generated::{CallError, CallRequest, CallResponse};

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
