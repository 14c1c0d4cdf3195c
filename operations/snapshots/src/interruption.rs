//! Ends the reads of a view after its first failure, and keeps the values that were read.
//!
//! Many groups are read at a time, so few of them are complete when a server gives a moment up.

use std::sync::{
    OnceLock,
    atomic::{AtomicBool, Ordering},
};

use leasehold_core::{Error, ErrorKind, Result};

/// The first failure of one attempt.
///
/// The values that it leaves out count as unreadable, so that the index never looks complete.
#[derive(Debug)]
pub(crate) struct Interruption {
    /// Whether the next attempt reuses the values of this one. Otherwise it continues the index.
    is_of_view: bool,
    /// Whether the view refers to data in another store that was deleted since.
    is_outdated: AtomicBool,
    error: OnceLock<Error>,
}

impl Interruption {
    pub(crate) fn new(is_of_view: bool) -> Self {
        Self { is_of_view, is_outdated: AtomicBool::new(false), error: OnceLock::new() }
    }

    /// Returns `None` in place of an error of a view, which [`result`](Self::result) then returns.
    pub(crate) fn defer<T>(&self, result: Result<T>) -> Result<Option<T>> {
        match result {
            Err(error) if self.is_of_view && error.kind() != ErrorKind::InvalidInput => {
                self.error.get_or_init(|| error);
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    pub(crate) fn set_outdated(&self) {
        let message = "blocks of a log were deleted while the snapshot was created; try again";
        self.error.get_or_init(|| Error::new(ErrorKind::Unavailable, message));
        self.is_outdated.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_outdated(&self) -> bool {
        self.is_outdated.load(Ordering::Relaxed)
    }

    pub(crate) fn result(&self) -> Result<()> {
        self.error.get().cloned().map_or(Ok(()), Err)
    }
}
