//! Errors: what a write returns, and how errors of the operating system become an [`Error`].

use leasehold_core::{Error, ErrorKind};
use rustix::io::Errno;

/// The error of a write that may need a lock.
#[derive(Debug)]
pub(crate) enum WriteError {
    /// Another writer holds the lock, and the caller did not want to wait. Nothing was written.
    WouldBlock,
    Failed(Error),
}

impl From<Error> for WriteError {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

impl From<WriteError> for Error {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::WouldBlock => {
                Self::new(ErrorKind::Timeout, "another writer holds the lock; nothing was written, try again")
            }
            WriteError::Failed(error) => error,
        }
    }
}

/// Converts an `errno` into an error whose message says what to do next.
pub(crate) fn from_errno(errno: Errno) -> Error {
    use ErrorKind::{Corrupt, InvalidInput, PermissionDenied, StorageFull, Timeout, Unavailable, Unexpected};
    let (kind, message) = match errno {
        Errno::NOSPC => (StorageFull, "no space is left on the device; free some and try again"),
        Errno::DQUOT => (StorageFull, "the disk quota is used up; free some space and try again"),
        Errno::ROFS => (PermissionDenied, "the filesystem is read-only; mount it writable"),
        Errno::ACCESS | Errno::PERM => {
            (PermissionDenied, "permission denied; check the directory's owner and mode")
        }
        Errno::LOOP => (
            Corrupt,
            "the path contains a symbolic link, which a store never follows; replace it with its target",
        ),
        Errno::NOTDIR => (Corrupt, "found a file where a directory of the store should be; move it away"),
        Errno::ISDIR => (Corrupt, "found a directory where a value should be; move it away"),
        Errno::NAMETOOLONG => {
            (InvalidInput, "the path is too long for this filesystem; shorten the key or the root")
        }
        Errno::XDEV => (
            InvalidInput,
            "another filesystem is mounted inside the store, and a store cannot span two; unmount it",
        ),
        Errno::MFILE | Errno::NFILE => (Unavailable, "too many files are open; raise the limit (ulimit -n)"),
        Errno::FBIG => (InvalidInput, "the value is larger than the filesystem allows"),
        Errno::TIMEDOUT => (Timeout, "the filesystem did not respond in time"),
        Errno::IO | Errno::STALE | Errno::NOMEM | Errno::NODEV => {
            (Unavailable, "the filesystem failed; check the system log")
        }
        _ => (Unexpected, "the operating system returned an error"),
    };
    Error::new(kind, format!("{message} ({errno})")).with_source(std::io::Error::from(errno))
}

/// Converts the `errno` of a system call that publishes or removes a value.
///
/// After an I/O error or a timeout the change may or may not have happened, so the error is
/// indeterminate.
pub(crate) fn from_publish_errno(errno: Errno) -> Error {
    let error = from_errno(errno);
    match errno {
        Errno::IO | Errno::STALE | Errno::NODEV | Errno::TIMEDOUT => error.indeterminate(),
        _ => error,
    }
}

/// Returns an error like `error`, without its source, for another entry of the same batch.
pub(crate) fn duplicate(error: &Error) -> Error {
    let copy = Error::new(error.kind(), error.message()).retryable(error.is_retryable());
    if error.is_indeterminate() { copy.indeterminate() } else { copy }
}

/// Returns the error for a store whose directory was removed while it was open.
pub(crate) fn store_removed() -> Error {
    Error::new(
        ErrorKind::Unavailable,
        "the store's directory was removed or replaced while it was open; open it again",
    )
    .retryable(false)
}
