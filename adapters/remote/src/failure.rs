//! [`Failure`]: the result of a call that failed once.

use leasehold_core::{Error, ErrorKind, Result};
use leasehold_grpc::ConnectionFailure;
use tonic::{Code, Status};

use crate::errors;

/// The result of a call that failed once.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The server has responded with this error.
    Rejected(Error),
    /// The server has no such session. The call was not performed.
    SessionEnded,
    /// The server has not received the call, and will not perform it.
    NotSent(Error),
    /// There was no response.
    NoResponse(Error),
}

impl Failure {
    /// Returns the error if another attempt may succeed.
    ///
    /// # Errors
    /// Returns the error as `Err` if another attempt is useless.
    pub(crate) fn transient(self) -> Result<Error> {
        match self {
            Self::Rejected(error) => Err(error),
            Self::NotSent(error) | Self::NoResponse(error) => Ok(error),
            Self::SessionEnded => {
                Ok(Error::new(ErrorKind::Unavailable, "the server has ended the session; try again"))
            }
        }
    }

    /// Returns the error for the caller of a read.
    pub(crate) fn into_error(self) -> Error {
        self.transient().unwrap_or_else(|error| error)
    }
}

/// The responses to one call from servers that are cut off from their store or their cluster.
pub(crate) struct Rejections {
    /// The number of further servers to ask.
    remaining: usize,
    last: Option<Error>,
}

impl Rejections {
    pub(crate) fn new(servers: usize) -> Self {
        Self { remaining: servers.saturating_sub(1), last: None }
    }

    /// Returns the error if another attempt may succeed. Each server can reject the call once.
    ///
    /// # Errors
    /// Returns the error as `Err` if another attempt is useless.
    pub(crate) fn transient(&mut self, failure: Failure) -> Result<Error> {
        match failure {
            Failure::Rejected(error)
                if is_unavailable(&error) && error.is_retryable() && self.remaining > 0 =>
            {
                self.remaining -= 1;
                self.record(&error);
                Ok(error)
            }
            failure => failure.transient(),
        }
    }

    /// Keeps the response of a server if it says that the store is unavailable.
    pub(crate) fn record(&mut self, error: &Error) {
        if is_unavailable(error) {
            self.last = Some(error.clone());
        }
    }

    /// Returns the error of a call whose last attempt has ended with `error`.
    ///
    /// A server that responds knows the cause, such as a lost majority. A failed connection to
    /// another one is only a symptom.
    pub(crate) fn explain(self, error: Error) -> Error {
        self.last.unwrap_or(error)
    }
}

/// Returns `true` if the server cannot reach its store.
pub(crate) fn is_unavailable(error: &Error) -> bool {
    error.kind() == ErrorKind::Unavailable
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        if let Some(details) = errors::from_status(&status) {
            return if details.has_session_ended {
                Self::SessionEnded
            } else {
                Self::Rejected(details.into())
            };
        }
        match status.code() {
            Code::Unimplemented => {
                let message = format!("the server cannot do this: {}", status.message());
                Self::Rejected(Error::new(ErrorKind::Unexpected, message))
            }
            Code::OutOfRange => {
                // This may be the response to a write that was applied.
                let message = format!("a message is too large: {}", status.message());
                Self::Rejected(Error::invalid_input(message).indeterminate())
            }
            _ => match ConnectionFailure::new(&status, "the server") {
                ConnectionFailure::NotSent(error) => Self::NotSent(error),
                ConnectionFailure::NoResponse(error) => Self::NoResponse(error),
            },
        }
    }
}

/// Returns the error for the status of a failed call.
pub fn to_error(status: Status) -> Error {
    Failure::from(status).into_error()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejection_explains_a_later_failed_connection() {
        let unavailable = |message| Error::new(ErrorKind::Unavailable, message);
        let mut rejections = Rejections::new(3);
        rejections.transient(Failure::Rejected(unavailable("no majority"))).unwrap();
        let last = rejections.transient(Failure::NoResponse(unavailable("no connection"))).unwrap();
        assert_eq!(rejections.explain(last).message(), "no majority");
    }
}
