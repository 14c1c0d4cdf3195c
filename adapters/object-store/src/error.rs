//! Conversion of `object_store` errors into Leasehold errors.

mod cause;
mod classify;
#[cfg(test)]
mod tests;

use std::io;

use leasehold_core::{Error, ErrorKind, safety::Archived};
use object_store::Error as ObjectStoreError;

use self::{cause::Cause, classify::classify};

/// The error of one write request to an object store.
#[derive(Debug)]
pub(crate) enum WriteError {
    /// The store reported that the precondition does not hold.
    PreconditionFailed,
    /// The write failed for another reason. It was not applied.
    NotApplied(Error),
    /// The service is overloaded, and has probably not applied the write.
    Overloaded(Error),
    /// The write may have been applied, or may still be applied later.
    Indeterminate(Error),
}

impl WriteError {
    /// Interprets the error of a write.
    ///
    /// If the store retries requests, every rejection is indeterminate: an earlier copy of the
    /// request may have been applied.
    pub(crate) fn new(source: ObjectStoreError, has_internal_retries: bool) -> Self {
        if matches!(source, ObjectStoreError::AlreadyExists { .. } | ObjectStoreError::Precondition { .. }) {
            return Self::PreconditionFailed;
        }
        let was_never_sent = matches!(
            source,
            ObjectStoreError::InvalidPath { .. }
                | ObjectStoreError::NotSupported { .. }
                | ObjectStoreError::NotImplemented { .. }
                | ObjectStoreError::UnknownConfigurationKey { .. }
        );
        let class = classify(&source);
        let may_be_applied = class.may_be_applied || (has_internal_retries && !was_never_sent);
        if !has_internal_retries && matches!(Cause::of(&source), Cause::Overloaded) {
            return Self::Overloaded(class.into_error(source));
        }
        let error = class.into_error(source);
        if may_be_applied { Self::Indeterminate(error) } else { Self::NotApplied(error) }
    }

    /// Interprets the error of a write that has no precondition.
    ///
    /// If the store retries requests, an earlier copy may have caused the failed precondition.
    pub(crate) fn unconditional(source: ObjectStoreError, has_internal_retries: bool) -> Self {
        match Self::new(source, has_internal_retries) {
            Self::PreconditionFailed if has_internal_retries => {
                Self::Indeterminate(unexpected_precondition())
            }
            error => error,
        }
    }

    /// Returns the error for the caller of a write that has no precondition.
    pub(crate) fn into_error(self) -> Error {
        match self {
            Self::PreconditionFailed => unexpected_precondition(),
            Self::NotApplied(error) => error,
            Self::Overloaded(error) | Self::Indeterminate(error) => error.indeterminate(),
        }
    }

    /// Returns the error of a request that cannot change the object, such as sending one part.
    pub(crate) fn into_determinate_error(self) -> Error {
        match self {
            Self::Overloaded(error) | Self::Indeterminate(error) => error,
            error => error.into_error(),
        }
    }
}

fn unexpected_precondition() -> Error {
    Error::new(
        ErrorKind::Unexpected,
        "the store rejected a write without a precondition; check for a lease or retention policy",
    )
}

/// Converts the error of a read.
pub(crate) fn read_error(source: ObjectStoreError) -> Error {
    let archived = cause::is_archived(&source).then(|| Archived(source.to_string()));
    let error = classify(&source).into_error(source);
    match archived {
        Some(archived) => error.with_source(archived),
        None => error,
    }
}

/// Converts the error of a list of a service. Status 404 means that the bucket is missing.
#[cfg(any(feature = "azure-base", feature = "gcp-base"))]
pub(crate) fn list_error(source: ObjectStoreError) -> Error {
    read_error(match Cause::of(&source) {
        Cause::Status(404) => ObjectStoreError::NotFound { path: String::new(), source: source.into() },
        _ => source,
    })
}

/// Returns whether the object does not exist, in a bucket or container that exists.
pub(crate) fn is_not_found(error: &ObjectStoreError) -> bool {
    match error {
        ObjectStoreError::NotFound { source, .. } => !cause::is_missing_container(&**source),
        // On a file system: the parent is a file, or the name is a directory.
        ObjectStoreError::Generic { .. } => {
            matches!(Cause::of(error), Cause::Io(io::ErrorKind::NotADirectory | io::ErrorKind::IsADirectory))
        }
        _ => false,
    }
}

/// Returns whether a list failed because the listed folder is a file, so that it has no entries.
///
/// A service returns an empty list in this case. If it reports `NotFound` for a list, the bucket or
/// container is missing.
pub(crate) fn is_not_a_directory(error: &ObjectStoreError) -> bool {
    matches!(error, ObjectStoreError::Generic { .. })
        && matches!(Cause::of(error), Cause::Io(io::ErrorKind::NotADirectory))
}

/// Returns the kind of the operating system error that caused `error`, if there is one.
#[cfg(any(feature = "azure-base", feature = "gcp-base"))]
pub(crate) fn io_error_kind(error: &ObjectStoreError) -> Option<io::ErrorKind> {
    match Cause::of(error) {
        Cause::Io(kind) => Some(kind),
        _ => None,
    }
}
