//! Requests to S3, their responses, and the reasons why a request fails.

use std::{fmt, time::Duration};

use bytes::Bytes;
use http::{HeaderMap, Method, response};
use leasehold_core::{Error, ErrorKind, UploadProgress};

use crate::{
    error_response::{ErrorClass, ErrorResponse},
    http::{HttpError, ResponseBody},
};

/// A request for a key or for the bucket.
#[derive(Debug, Clone)]
pub(crate) struct S3Request<'a> {
    pub(crate) method: Method,
    /// `None` for the bucket.
    pub(crate) key: Option<&'a str>,
    /// Sorted by name, as signatures require.
    pub(crate) query: Vec<(&'a str, &'a str)>,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    /// The time that the server may need in addition to the usual limit.
    pub(crate) extra_time: Duration,
    /// Whether the request belongs to a large upload, and so is retried during an outage.
    pub(crate) is_transfer: bool,
    pub(crate) progress: Option<UploadProgress>,
}

impl<'a> S3Request<'a> {
    pub(crate) fn new(method: Method, key: Option<&'a str>) -> Self {
        Self {
            method,
            key,
            query: Vec::new(),
            headers: HeaderMap::new(),
            body: Bytes::new(),
            extra_time: Duration::ZERO,
            is_transfer: false,
            progress: None,
        }
    }

    /// Returns whether the request reads a value or its metadata.
    pub(crate) fn reads_value(&self) -> bool {
        matches!(self.method, Method::GET | Method::HEAD) && self.key.is_some() && self.query.is_empty()
    }
}

/// A successful response.
#[derive(Debug)]
pub(crate) struct S3Response {
    pub(crate) head: response::Parts,
    pub(crate) content: Content,
}

/// The content of a response.
#[derive(Debug)]
pub(crate) enum Content {
    /// Already received and in memory.
    Buffered(Bytes),
    /// Not yet received.
    Streaming(ResponseBody),
}

/// The reason why a request did not succeed.
#[derive(Debug)]
pub(crate) enum SendError {
    /// The server cannot have received the whole request.
    NotSent(Error),
    /// No complete response arrived. The server may have acted on the request, and may still do so.
    NoResponse(Error),
    /// The server responded with an error.
    Rejected(ErrorResponse),
}

impl SendError {
    /// Returns the class of the error response, or `None` if there was no response.
    pub(crate) fn class(&self) -> Option<ErrorClass> {
        match self {
            Self::NotSent(_) | Self::NoResponse(_) => None,
            Self::Rejected(response) => Some(response.class()),
        }
    }

    pub(crate) fn is_throttled(&self) -> bool {
        matches!(self.class(), Some(ErrorClass::RateLimited | ErrorClass::Throttled))
    }

    /// Returns whether another attempt may succeed.
    pub(crate) fn is_transient(&self) -> bool {
        match self {
            Self::NotSent(error) | Self::NoResponse(error) => {
                matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Timeout)
            }
            Self::Rejected(response) => matches!(
                response.class(),
                ErrorClass::RateLimited
                    | ErrorClass::Throttled
                    | ErrorClass::ServerError
                    | ErrorClass::GatewayError
                    | ErrorClass::Damaged
                    | ErrorClass::ConditionalRequestConflict
            ),
        }
    }
}

impl From<HttpError> for SendError {
    fn from(error: HttpError) -> Self {
        match error {
            HttpError::NotSent(_) | HttpError::Incomplete(_) => Self::NotSent(error.into()),
            HttpError::NoResponse { .. } | HttpError::TimedOut(_) => Self::NoResponse(error.into()),
        }
    }
}

impl fmt::Display for SendError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotSent(error) | Self::NoResponse(error) => error.fmt(f),
            Self::Rejected(response) => response.fmt(f),
        }
    }
}
