//! [`Call`]: a request with its response, as evidence in a report.

use std::{error::Error as _, fmt, iter, time::SystemTime};

use leasehold_core::{BoxFuture, Error};

/// A function that runs a call, and returns the IDs that the server gave to its requests.
pub type RequestIdSource = for<'a> fn(BoxFuture<'a, ()>) -> BoxFuture<'a, Vec<String>>;

/// A request to the store and its response. Its `Display` form is one line.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Call {
    /// The number of the client or handle that sent the request.
    pub client: u64,
    /// The operation with its key and its precondition.
    pub request: String,
    /// The result. An error includes the status and the error code of the server, if it has them.
    pub response: String,
    /// The time of the request, as a position in the sequence of all requests and responses.
    pub start: u64,
    /// The time of the response on the same scale, or `None` if there was no response.
    pub end: Option<u64>,
    /// The wall-clock time of the request on this machine, if it is known.
    pub time: Option<SystemTime>,
    /// The key, or the prefix of a list, with the namespace of the case. `None` if it is not known.
    pub key: Option<String>,
    /// The IDs that the server gave to the requests of this call. See
    /// [`Options::request_ids`](crate::Options::request_ids).
    pub request_ids: Vec<String>,
}

impl Call {
    /// Creates a call without a response.
    pub(crate) fn new(client: u64, request: String) -> Self {
        let (response, request_ids) = Default::default();
        Self { client, request, response, start: 0, end: None, time: None, key: None, request_ids }
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "client {}: {} → {}", self.client, self.request, self.response)
    }
}

/// Appends the causes of `error` to `text`. They contain the response of the server.
pub(crate) fn with_causes(mut text: String, error: &Error) -> String {
    for cause in iter::successors(error.source(), |cause| (*cause).source()).map(ToString::to_string) {
        if !text.contains(&cause) {
            text = format!("{text} ({cause})");
        }
    }
    text
}

/// Returns the kind of `error`, its call, its message and its causes.
///
/// The report names the store, so this leaves it out.
pub(crate) fn describe(error: &Error) -> String {
    let operation = error.operation().map(|operation| format!(" in {operation}")).unwrap_or_default();
    let key = error.key().map(|key| format!(" of {key:?}")).unwrap_or_default();
    let outcome = if error.is_indeterminate() { ", outcome unknown" } else { "" };
    with_causes(format!("{}{operation}{key}{outcome}: {}", error.kind(), error.message()), error)
}
