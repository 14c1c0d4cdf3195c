//! Finds the original cause in a chain of errors.

use std::{error, io, iter};

use leasehold_core::{Error, ErrorKind, transfer::STS_OUTAGE_CODES};

/// The start of the message of an error response.
///
/// The type of these errors in `object_store` is private, so they are recognized by their text. If
/// the text changes, every error response becomes an unknown outcome, which is still correct.
pub(super) const STATUS_PREFIX: &str = "Server returned non-2xx status code: ";

/// The error codes for a missing bucket or container. Names in the response are escaped, so they
/// cannot contain these texts.
const MISSING_CONTAINER_CODES: [&str; 2] = ["<Code>NoSuchBucket</Code>", "<Code>ContainerNotFound</Code>"];

/// The error code with which Azure refuses a request that it cannot receive, or that exceeds a
/// limit of the account. Google documents no status 503 with such a meaning.
///
/// See <https://learn.microsoft.com/en-us/rest/api/storageservices/common-rest-api-error-codes>.
const BUSY_CODE: &str = "<Code>ServerBusy</Code>";

/// The error codes of status 503 for a request that was probably not applied, as on S3.
const OVERLOADED_CODES: [&str; 2] = ["<Code>SlowDown</Code>", "<Code>ServiceUnavailable</Code>"];

/// The error codes with which Azure refuses to read a blob in its archive tier.
const ARCHIVED_CODES: [&str; 2] = ["<Code>BlobArchived</Code>", "<Code>BlobBeingRehydrated</Code>"];

/// The original cause of an `object_store` error.
pub(super) enum Cause {
    /// An error of a Leasehold store that is used through `AsObjectStore`.
    Leasehold {
        kind: ErrorKind,
        may_be_applied: bool,
    },
    /// An error response with this HTTP status.
    Status(u16),
    /// An error response with status 503 that proves that the request was not applied.
    Busy,
    /// An error response with status 503 for a request that was probably not applied.
    Overloaded,
    /// An error response with status 400 that is worth a retry, as the source of credentials sends.
    Outage,
    Io(io::ErrorKind),
    Http(object_store::client::HttpErrorKind),
    /// A TLS handshake that has failed.
    Tls,
    Unknown,
}

impl Cause {
    pub(super) fn of(error: &object_store::Error) -> Self {
        let mut cause = Self::Unknown;
        for error in chain(error) {
            if let Some(error) = error.downcast_ref::<Error>() {
                return Self::Leasehold { kind: error.kind(), may_be_applied: error.is_indeterminate() };
            }
            if let Some(error) = error.downcast_ref::<io::Error>() {
                cause = Self::Io(error.kind());
            }
            if let Some(error) = error.downcast_ref::<object_store::client::HttpError>() {
                let is_connect = error.kind() == object_store::client::HttpErrorKind::Connect;
                return if is_connect && chain(error).any(is_tls) {
                    Self::Tls
                } else {
                    Self::Http(error.kind())
                };
            }
            let text = error.to_string();
            let status = text.strip_prefix(STATUS_PREFIX).and_then(|rest| rest.get(..3)?.parse().ok());
            let has_code = |code| text.contains(&format!("<Code>{code}</Code>"));
            match status {
                Some(400) if STS_OUTAGE_CODES.into_iter().any(has_code) => return Self::Outage,
                Some(503) if text.contains(BUSY_CODE) => return Self::Busy,
                Some(503) if OVERLOADED_CODES.iter().any(|code| text.contains(code)) => {
                    return Self::Overloaded;
                }
                Some(status) => return Self::Status(status),
                None => {}
            }
        }
        cause
    }
}

/// Returns whether a service reported that the bucket or container does not exist.
pub(super) fn is_missing_container(error: &(dyn error::Error + 'static)) -> bool {
    has_code(error, &MISSING_CONTAINER_CODES)
}

/// Returns whether a service reported that the object must be restored from an archive.
pub(super) fn is_archived(error: &(dyn error::Error + 'static)) -> bool {
    has_code(error, &ARCHIVED_CODES)
}

/// Returns whether `error` is the one with which rustls ends a connection.
fn is_tls(error: &(dyn error::Error + 'static)) -> bool {
    let Some(error) = error.downcast_ref::<io::Error>() else { return false };
    // The source of an `io::Error` skips the error that it wraps.
    error.kind() == io::ErrorKind::InvalidData || error.get_ref().is_some_and(|inner| is_tls(inner))
}

fn has_code(error: &(dyn error::Error + 'static), codes: &[&str]) -> bool {
    chain(error).any(|error| {
        let text = error.to_string();
        text.starts_with(STATUS_PREFIX) && codes.iter().any(|code| text.contains(code))
    })
}

/// Iterates over `error` and its sources.
fn chain<'a>(
    error: &'a (dyn error::Error + 'static),
) -> impl Iterator<Item = &'a (dyn error::Error + 'static)> {
    iter::successors(Some(error), |error| error.source())
}
