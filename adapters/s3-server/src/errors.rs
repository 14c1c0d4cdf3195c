//! The S3 errors that the server returns, and their mapping from errors of the store.

use http::{HeaderMap, HeaderValue, StatusCode, header};
use leasehold_core::{Error, ErrorKind, Key, Precondition, Store};
use s3s::{S3Error, S3ErrorCode, s3_error};

/// Converts an error of the store to an S3 error.
///
/// If the outcome of a write is unknown, this returns `InternalError` (500). Clients may interpret
/// other codes, such as 412 and 503, as "nothing was written".
///
/// The S3 error contains only the message. The location of the store and its keys stay private.
#[expect(clippy::needless_pass_by_value, reason = "it is used in map_err")]
pub(crate) fn store_error(error: Error) -> S3Error {
    if error.is_indeterminate() {
        return s3_error!(
            InternalError,
            "the outcome is unknown, the request may have been applied: {}",
            error.message()
        );
    }
    let message = error.message().to_owned();
    match error.kind() {
        ErrorKind::Conflict => S3Error::with_message(S3ErrorCode::PreconditionFailed, message),
        ErrorKind::PermissionDenied | ErrorKind::Fenced => {
            S3Error::with_message(S3ErrorCode::AccessDenied, message)
        }
        ErrorKind::StorageFull => {
            // Clients retry 503 immediately, which frees no space. They do not retry 507.
            let code = S3ErrorCode::Custom("InsufficientStorage".into());
            with_status(S3Error::with_message(code, message), StatusCode::INSUFFICIENT_STORAGE)
        }
        ErrorKind::InvalidInput => S3Error::with_message(S3ErrorCode::InvalidArgument, message),
        ErrorKind::Throttled => S3Error::with_message(S3ErrorCode::SlowDown, message),
        ErrorKind::Timeout | ErrorKind::Unavailable => {
            S3Error::with_message(S3ErrorCode::ServiceUnavailable, message)
        }
        ErrorKind::Unsupported(_) => S3Error::with_message(S3ErrorCode::NotImplemented, message),
        _ => S3Error::with_message(S3ErrorCode::InternalError, message),
    }
}

/// Converts the error of a conditional write or delete.
///
/// If `If-Match` failed because the object does not exist, this returns `NoSuchKey`, as S3 does.
pub(crate) async fn conditional_write_error(
    store: &Store,
    key: &Key,
    precondition: &Precondition,
    error: Error,
) -> S3Error {
    let is_conflict = error.is_lost_race();
    if is_conflict
        && matches!(precondition, Precondition::Matches(_))
        && matches!(store.head(key).await, Ok(None))
    {
        return no_such_key();
    }
    store_error(error)
}

/// Returns the error for an object that does not exist.
pub(crate) fn no_such_key() -> S3Error {
    s3_error!(NoSuchKey, "the object does not exist")
}

/// Returns the error for a request that needs `feature`, which this server does not support.
pub(crate) fn not_implemented(feature: impl std::fmt::Display) -> S3Error {
    s3_error!(NotImplemented, "{feature} is not supported by this server; nothing was done")
}

/// Changes the HTTP status of an error.
pub(crate) fn with_status(mut error: S3Error, status: StatusCode) -> S3Error {
    error.set_status_code(status);
    error
}

/// Returns the response 304 with the current `ETag` of the object.
pub(crate) fn not_modified(etag: Option<HeaderValue>) -> S3Error {
    let mut error = S3Error::new(S3ErrorCode::NotModified);
    let mut headers = HeaderMap::new();
    if let Some(etag) = etag {
        headers.insert(header::ETAG, etag);
    }
    error.set_headers(headers);
    error
}

/// Returns the response 416 with the size of the object in bytes.
pub(crate) fn range_not_satisfiable(size: u64) -> S3Error {
    let mut error =
        s3_error!(InvalidRange, "the requested range is not satisfiable: the object has {size} bytes");
    let mut headers = HeaderMap::new();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    if let Ok(range) = HeaderValue::try_from(format!("bytes */{size}")) {
        headers.insert(header::CONTENT_RANGE, range);
    }
    error.set_headers(headers);
    error
}

#[cfg(test)]
mod tests {
    use leasehold_core::Capability;

    use super::*;

    #[test]
    fn store_error_unknown_outcome_is_internal_error() {
        for kind in [ErrorKind::Conflict, ErrorKind::Timeout, ErrorKind::Throttled, ErrorKind::StorageFull] {
            let error = store_error(Error::new(kind, "x").indeterminate());
            assert_eq!(error.code(), &S3ErrorCode::InternalError, "{kind}");
        }
    }

    #[test]
    fn store_error_kinds_map_to_status_codes() {
        let status = |kind| store_error(Error::new(kind, "x")).status_code().map(|status| status.as_u16());
        for (kind, expected) in [
            (ErrorKind::Conflict, 412),
            (ErrorKind::Corrupt, 500),
            (ErrorKind::PermissionDenied, 403),
            (ErrorKind::StorageFull, 507),
            (ErrorKind::InvalidInput, 400),
            (ErrorKind::Throttled, 503),
            (ErrorKind::Timeout, 503),
            (ErrorKind::Unavailable, 503),
            (ErrorKind::Unsupported(Capability::Attributes), 501),
            (ErrorKind::Unexpected, 500),
        ] {
            assert_eq!(status(kind), Some(expected), "{kind}");
        }
    }
}
