//! Moves long computations to a blocking thread.

use leasehold_core::{Error, ErrorKind, Result};
use tokio::runtime::Handle;

/// Up to this size, encoding a value takes less time than switching threads.
pub(crate) const MAX_INLINE_BYTES: usize = 64 << 10;

/// Runs `work`, which processes about `bytes` bytes.
///
/// Large work runs on a blocking thread if there is a Tokio runtime.
pub(super) async fn offload<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    if bytes <= MAX_INLINE_BYTES {
        return work();
    }
    match Handle::try_current() {
        Ok(runtime) => runtime.spawn_blocking(work).await.unwrap_or_else(|failed| {
            let message = "encoding or decoding a value panicked, or the Tokio runtime is shutting down";
            Err(Error::new(ErrorKind::Unexpected, message).with_source(failed))
        }),
        Err(_) => work(),
    }
}
