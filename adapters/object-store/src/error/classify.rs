//! Maps each `object_store` error to a kind, a message, and whether a write may have been applied.

use std::io;

use leasehold_core::{Capability, Error, ErrorKind};
use object_store::Error as ObjectStoreError;

use super::cause::{Cause, is_archived};

/// The meaning of an `object_store` error.
pub(super) struct ErrorClass {
    kind: ErrorKind,
    /// True if a write that failed with this error may have been applied.
    pub(super) may_be_applied: bool,
    message: &'static str,
}

impl ErrorClass {
    const fn not_applied(kind: ErrorKind, message: &'static str) -> Self {
        Self { kind, may_be_applied: false, message }
    }

    const fn indeterminate(kind: ErrorKind, message: &'static str) -> Self {
        Self { kind, may_be_applied: true, message }
    }

    pub(super) fn into_error(self, source: ObjectStoreError) -> Error {
        Error::new(self.kind, self.message).with_source(source)
    }
}

pub(super) fn classify(error: &ObjectStoreError) -> ErrorClass {
    match error {
        ObjectStoreError::NotFound { .. } => ErrorClass::not_applied(
            ErrorKind::StoreNotFound,
            "the bucket or container does not exist; check its name, or create it",
        ),
        ObjectStoreError::PermissionDenied { .. } => ErrorClass::not_applied(
            ErrorKind::PermissionDenied,
            "the store does not allow this operation; give these credentials the permission",
        ),
        ObjectStoreError::Unauthenticated { .. } => ErrorClass::not_applied(
            ErrorKind::PermissionDenied,
            "the store does not accept these credentials; renew or correct them",
        ),
        ObjectStoreError::InvalidPath { .. } => ErrorClass::not_applied(
            ErrorKind::InvalidInput,
            "the store does not accept this key as the name of an object; use another key",
        ),
        ObjectStoreError::NotImplemented { operation, .. } => classify_not_implemented(operation),
        ObjectStoreError::NotSupported { .. } => ErrorClass::not_applied(
            ErrorKind::Unexpected,
            "the object store does not support this operation; remove the claim from its `StoreProfile`",
        ),
        ObjectStoreError::UnknownConfigurationKey { .. } => {
            ErrorClass::not_applied(ErrorKind::InvalidInput, "the object store does not know this setting")
        }
        // `object_store` uses this variant for every response with status 409.
        ObjectStoreError::AlreadyExists { .. } if is_archived(error) => ErrorClass::not_applied(
            ErrorKind::PermissionDenied,
            "the value is archived; rehydrate it, and exclude the store from rules that archive blobs",
        ),
        ObjectStoreError::AlreadyExists { .. }
        | ObjectStoreError::Precondition { .. }
        | ObjectStoreError::NotModified { .. } => ErrorClass::indeterminate(
            ErrorKind::Unexpected,
            "the object store reported a failed condition for a request without one",
        ),
        _ => classify_cause(Cause::of(error)),
    }
}

fn classify_not_implemented(operation: &str) -> ErrorClass {
    let (kind, message) = if operation.contains("PutMode") {
        let kind = ErrorKind::Unsupported(Capability::ConditionalPut);
        (kind, "the object store has no conditional puts; remove the claim from its `StoreProfile`")
    } else if operation.contains("attributes") {
        let kind = ErrorKind::Unsupported(Capability::Attributes);
        (kind, "the object store has no attributes; remove the claim from its `StoreProfile`")
    } else {
        (ErrorKind::Unexpected, "the object store does not implement this operation")
    };
    ErrorClass::not_applied(kind, message)
}

fn classify_cause(cause: Cause) -> ErrorClass {
    match cause {
        Cause::Leasehold { kind, may_be_applied } => {
            ErrorClass { kind, may_be_applied, message: "the underlying store failed; see the cause" }
        }
        Cause::Status(status) => classify_status(status),
        Cause::Busy => classify_status(429),
        Cause::Overloaded => classify_status(503),
        Cause::Outage => ErrorClass::not_applied(
            ErrorKind::Unavailable,
            "the service or the source of credentials cannot handle the request; try again later",
        ),
        Cause::Io(kind) => classify_io(kind),
        Cause::Http(kind) => classify_http(kind),
        Cause::Tls => ErrorClass::not_applied(
            ErrorKind::Unavailable,
            "the TLS handshake failed; check the endpoint, and that its certificate is trusted and uses \
             neither P-521 nor ECDSA with SHA-512",
        ),
        Cause::Unknown => {
            ErrorClass::indeterminate(ErrorKind::Unexpected, "the object store failed; see the cause")
        }
    }
}

fn classify_status(status: u16) -> ErrorClass {
    match status {
        400 | 411 | 414 | 431 => ErrorClass::not_applied(
            ErrorKind::InvalidInput,
            "the service rejected the request as invalid; see the cause",
        ),
        401 | 403 => ErrorClass::not_applied(
            ErrorKind::PermissionDenied,
            "the service does not accept these credentials; see the cause",
        ),
        404 => ErrorClass::not_applied(
            ErrorKind::InvalidInput,
            "the service did not find the requested resource; see the cause",
        ),
        408 => ErrorClass::indeterminate(
            ErrorKind::Timeout,
            "the service did not receive the whole request in time; try again later",
        ),
        413 => ErrorClass::not_applied(
            ErrorKind::InvalidInput,
            "the value is larger than the service accepts; store a smaller value",
        ),
        429 => ErrorClass::not_applied(
            ErrorKind::Throttled,
            "the service asks for a lower request rate; try again later",
        ),
        503 => ErrorClass::indeterminate(ErrorKind::Throttled, "the service is overloaded; try again later"),
        507 => ErrorClass::indeterminate(ErrorKind::StorageFull, "the service has no free space"),
        500..=599 => ErrorClass::indeterminate(ErrorKind::Unavailable, "the service failed; try again later"),
        400..=499 => {
            ErrorClass::not_applied(ErrorKind::Unexpected, "the service rejected the request; see the cause")
        }
        _ => ErrorClass::indeterminate(
            ErrorKind::Unexpected,
            "the service sent an unexpected response; see the cause",
        ),
    }
}

fn classify_io(kind: io::ErrorKind) -> ErrorClass {
    match kind {
        io::ErrorKind::NotADirectory | io::ErrorKind::IsADirectory | io::ErrorKind::DirectoryNotEmpty => {
            ErrorClass::not_applied(
                ErrorKind::InvalidInput,
                "the file system cannot store both a key and keys below it; use another key",
            )
        }
        io::ErrorKind::InvalidFilename => ErrorClass::not_applied(
            ErrorKind::InvalidInput,
            "the file system does not accept this key as a file name; use another key",
        ),
        io::ErrorKind::ConnectionRefused => ErrorClass::not_applied(
            ErrorKind::Unavailable,
            "the store's address refuses connections; check the address and whether the store is running",
        ),
        // `LocalFileSystem` syncs the directory after it renames the file. If that sync fails, the
        // write is already visible.
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => ErrorClass::indeterminate(
            ErrorKind::PermissionDenied,
            "the file system does not allow this operation; see the cause",
        ),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => ErrorClass::indeterminate(
            ErrorKind::StorageFull,
            "the file system is full or over its quota; delete some files",
        ),
        io::ErrorKind::TimedOut => ErrorClass::indeterminate(
            ErrorKind::Timeout,
            "the store did not respond in time; try again later",
        ),
        io::ErrorKind::ConnectionReset
        | io::ErrorKind::ConnectionAborted
        | io::ErrorKind::BrokenPipe
        | io::ErrorKind::UnexpectedEof => ErrorClass::indeterminate(
            ErrorKind::Unavailable,
            "the connection to the store was closed; try again later",
        ),
        _ => ErrorClass::indeterminate(ErrorKind::Unexpected, "the object store failed; see the cause"),
    }
}

fn classify_http(kind: object_store::client::HttpErrorKind) -> ErrorClass {
    use object_store::client::HttpErrorKind;
    match kind {
        HttpErrorKind::Connect => ErrorClass::not_applied(
            ErrorKind::Unavailable,
            "the connection to the service failed; try again later",
        ),
        HttpErrorKind::Timeout => ErrorClass::indeterminate(
            ErrorKind::Timeout,
            "the service did not respond in time; try again later",
        ),
        HttpErrorKind::Request | HttpErrorKind::Interrupted => ErrorClass::indeterminate(
            ErrorKind::Unavailable,
            "the connection to the service was closed; try again later",
        ),
        _ => ErrorClass::indeterminate(
            ErrorKind::Unexpected,
            "the service sent an invalid response; see the cause",
        ),
    }
}
