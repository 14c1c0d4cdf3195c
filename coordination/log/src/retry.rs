//! Retries requests after transient errors.

use std::time::Duration;

use futures_util::TryFutureExt;
use leasehold_core::{Backoff, Bytes, Error, Result, RetryTimer, Store, Version};

/// The time after the first failure for which a request is retried.
const RETRY_FOR: Duration = Duration::from_secs(30);

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(1));

/// The failures of one operation.
#[derive(Debug)]
pub(crate) struct Retries<'a> {
    store: &'a Store,
    timer: Option<RetryTimer<'a>>,
}

impl<'a> Retries<'a> {
    pub(crate) fn new(store: &'a Store) -> Self {
        Self { store, timer: None }
    }

    /// Waits before the next attempt. Returns `error` if it is permanent, or has lasted too long.
    ///
    /// A conflict and an unknown outcome are retried, too, so the attempt must be idempotent.
    pub(crate) async fn after(&mut self, error: Error) -> Result<()> {
        let store = self.store;
        let timer = self.timer.get_or_insert_with(|| BACKOFF.timer(RETRY_FOR, store.environment()));
        if (error.is_transient() || error.is_conflict()) && timer.wait().await { Ok(()) } else { Err(error) }
    }
}

/// Retries an idempotent request until it succeeds, as [`Retries`] allows.
pub(crate) async fn retry<T, F>(store: &Store, mut request: impl FnMut() -> F) -> Result<T>
where
    F: IntoFuture<Output = Result<T>>,
{
    let mut retries = Retries::new(store);
    loop {
        match request().await {
            Ok(result) => return Ok(result),
            Err(error) => retries.after(error).await?,
        }
    }
}

/// Reads a value. Returns `None` if the key does not exist.
pub(crate) async fn read(store: &Store, key: &str) -> Result<Option<(Bytes, Version)>> {
    let read = || async {
        let Some(object) = store.get(key).await? else { return Ok(None) };
        let version = object.version().clone();
        object.bytes().map_ok(|bytes| Some((bytes, version))).await
    };
    retry(store, read).await
}
