//! Runs work on Tokio's blocking thread pool.

use leasehold_core::{Error, ErrorKind, Result};
use tokio::{runtime::Handle, task::JoinError};

/// Runs `work` on Tokio's blocking thread pool.
///
/// # Cancel safety
/// Dropping the future does not stop `work`.
pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    runtime()?.spawn_blocking(work).await.map_err(|failure| task_error(&failure))?
}

pub(crate) fn runtime() -> Result<Handle> {
    Handle::try_current()
        .map_err(|_| Error::invalid_input("a directory store needs a Tokio runtime; call it from within one"))
}

pub(crate) fn task_error(failure: &JoinError) -> Error {
    let error = if failure.is_cancelled() {
        Error::new(ErrorKind::Unavailable, "the runtime is shutting down")
    } else {
        Error::new(ErrorKind::Unexpected, "a worker of the store panicked; this is a bug")
    };
    error.indeterminate()
}
