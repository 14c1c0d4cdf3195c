//! The loop of all scans over keys, and the counters that callers read meanwhile.

use std::{future::ready, sync::Arc};

use futures_util::{Stream, TryFutureExt, TryStreamExt};
use leasehold_core::{Result, safety::Refusal};
use parking_lot::Mutex;

/// The number of keys that are copied, compared or deleted at the same time.
pub(crate) const MAX_CONCURRENT_KEYS: usize = 32;

/// Calls `visit` for several keys at a time, until the first error of the list or of a call.
///
/// A key that the server refuses fails the scan only at its end.
pub(crate) async fn visit_all<T, F: Future<Output = Result<()>>>(
    keys: impl Stream<Item = Result<T>>,
    mut visit: impl FnMut(T) -> F,
) -> Result<()> {
    let refused = Mutex::new(Ok(()));
    let defer = |error| match Refusal::of(&error) {
        Some(Refusal::UnfitKey) => {
            if let Err(earlier) = std::mem::replace(&mut *refused.lock(), Err(error)) {
                tracing::warn!("{earlier}");
            }
            ready(Ok(()))
        }
        _ => ready(Err(error)),
    };
    keys.try_for_each_concurrent(MAX_CONCURRENT_KEYS, |key| visit(key).or_else(defer)).await?;
    refused.into_inner()
}

/// The counters of the last scan that was started. Clones share them.
///
/// Each scan has its own counters, so scans that overlap do not change each other's result.
#[derive(Debug, Default)]
pub(crate) struct Progress<T>(Arc<Mutex<Arc<T>>>);

impl<T: Default> Progress<T> {
    /// Returns the counters for a new scan.
    pub(crate) fn start(&self) -> Arc<T> {
        let counters = Arc::<T>::default();
        *self.0.lock() = counters.clone();
        counters
    }

    /// Returns the counters of the last scan.
    pub(crate) fn last(&self) -> Arc<T> {
        self.0.lock().clone()
    }
}

impl<T> Clone for Progress<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}
