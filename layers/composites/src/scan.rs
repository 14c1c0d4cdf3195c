//! The loop of all scans over keys, and the counters that callers read meanwhile.

use std::{future::ready, sync::Arc};

use futures_util::{FutureExt, Stream, StreamExt, TryFutureExt, TryStreamExt};
pub(crate) use leasehold_core::job::MAX_CONCURRENT_KEYS;
use leasehold_core::{
    BoxFuture, BoxStream, Entry, Key, Result,
    job::{Memory, Reservation},
    safety::Refusal,
};
use parking_lot::Mutex;

/// Calls `visit` for several keys at a time, until the first error of the list or of a call.
///
/// A key that the server refuses fails the scan only at its end.
pub(crate) fn visit_all<'a, T: Send + 'a, F: Future<Output = Result<()>> + Send + 'a>(
    keys: impl Stream<Item = Result<T>> + Send + 'a,
    visit: impl FnMut(T) -> F + Send + 'a,
) -> BoxFuture<'a, Result<()>> {
    visit_at_a_time(MAX_CONCURRENT_KEYS, keys, visit)
}

/// Works like [`visit_all`], with `limit` keys at a time.
pub(crate) fn visit_at_a_time<'a, T: Send + 'a, F: Future<Output = Result<()>> + Send + 'a>(
    limit: usize,
    keys: impl Stream<Item = Result<T>> + Send + 'a,
    mut visit: impl FnMut(T) -> F + Send + 'a,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(run_visits(limit, keys.map_ok(move |key| visit(key).boxed()).boxed()))
}

/// Has no type parameters, so that the loop is compiled once for all scans.
async fn run_visits<'a>(
    limit: usize,
    visits: BoxStream<'a, Result<BoxFuture<'a, Result<()>>>>,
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
    visits.try_for_each_concurrent(limit, |visit| visit.or_else(defer)).await?;
    refused.into_inner()
}

/// Works like [`visit_all`] for a `copy` that reads each listed value, which must fit into memory.
///
/// The reservation has the listed size. It must be kept until `copy` ends.
pub(crate) async fn copy_all<'a, F: Future<Output = Result<()>> + Send>(
    memory: &'a Memory,
    entries: impl Stream<Item = Result<Entry>> + Send,
    copy: impl Fn(Key, Reservation<'a>) -> F + Sync,
) -> Result<()> {
    let copy = &copy;
    let reserved = |entry: Entry| async move {
        let reservation = memory.reserve(entry.metadata.size).await;
        copy(entry.key, reservation).await
    };
    visit_all(entries, reserved).await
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
