//! Calls to the store with a time limit and with retries.

use std::{
    future::{Future, IntoFuture, poll_fn},
    panic::AssertUnwindSafe,
    task::Poll,
    time::Duration,
};

use futures_util::{
    FutureExt,
    future::BoxFuture,
    stream::{self, BoxStream, StreamExt, TryStreamExt},
};
use leasehold_core::{Backoff, Clock, Entry, Environment, Error, ErrorKind, Key, Result, Store};

/// The time for which transient errors are retried.
pub(crate) const RETRY_FOR: Duration = Duration::from_secs(10);

/// The time limit of one call to the store.
pub(crate) const CALL_WITHIN: Duration = Duration::from_secs(5);

/// The time limit of one call of a fenced store, whose values can be large.
pub(crate) const MAX_CALL_TIME: Duration = Duration::from_secs(10);

/// The number of records that one task reads at a time.
pub(crate) const MAX_CONCURRENT_READS: usize = 16;

/// Awaits a read for at most `limit`, then returns a `Timeout`.
pub(crate) async fn read_with_timeout<T>(
    clock: &dyn Clock,
    limit: Duration,
    call: BoxFuture<'_, Result<T>>,
) -> Result<T> {
    response(clock, limit, call).await?
}

/// Awaits a write for at most `limit`, then returns an indeterminate `Timeout`: the write may still
/// be applied.
pub(crate) async fn write_with_timeout<T>(
    clock: &dyn Clock,
    limit: Duration,
    call: BoxFuture<'_, Result<T>>,
) -> Result<T> {
    response(clock, limit, call).await.map_err(Error::indeterminate)?
}

/// Awaits `call`. Returns an error if it has no result, because it is too slow or panics.
async fn response<T>(clock: &dyn Clock, limit: Duration, call: BoxFuture<'_, T>) -> Result<T> {
    // A panic would end the renewals, the heartbeats or a coordinator, and no caller would see it.
    let result = within(clock, limit, AssertUnwindSafe(call).catch_unwind()).await;
    result.ok_or_else(|| timed_out(limit))?.map_err(|_| {
        Error::new(ErrorKind::Unexpected, "the store panicked; this is a bug in its adapter or in a layer")
    })
}

/// Awaits `call` for at most `limit`. Creates no timer if the call completes immediately.
pub(crate) async fn within<T>(
    clock: &dyn Clock,
    limit: Duration,
    mut call: impl Future<Output = T> + Unpin,
) -> Option<T> {
    let mut timer = None;
    poll_fn(|context| match call.poll_unpin(context) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => {
            timer.get_or_insert_with(|| clock.sleep(limit)).as_mut().poll(context).map(|()| None)
        }
    })
    .await
}

fn timed_out(limit: Duration) -> Error {
    Error::new(
        ErrorKind::Timeout,
        format!("the store did not respond within {limit:.1?}; check that it is available"),
    )
}

/// Lists the keys that start with `prefix`. Fails with a `Timeout` if the next entry takes longer
/// than [`CALL_WITHIN`].
pub(crate) fn listed(store: &Store, prefix: &str) -> BoxStream<'static, Result<Entry>> {
    with_timeouts(store, store.list(prefix).stream())
}

/// Works like [`listed`] for any list of `store`.
pub(crate) fn with_timeouts(
    store: &Store,
    entries: BoxStream<'static, Result<Entry>>,
) -> BoxStream<'static, Result<Entry>> {
    let clock = store.environment().clock.clone();
    stream::try_unfold((entries, clock), async |(mut entries, clock)| {
        let entry = read_with_timeout(&*clock, CALL_WITHIN, Box::pin(entries.try_next())).await?;
        Ok(entry.map(|entry| (entry, (entries, clock))))
    })
    .boxed()
}

/// Deletes a record that is no longer needed. Transient errors are retried for 10 s.
pub(crate) async fn remove(store: &Store, key: &Key) -> Result<()> {
    let clock = &*store.environment().clock;
    let delete = || write_with_timeout(clock, CALL_WITHIN, store.delete(key).into_future());
    retry_transient(store.environment(), delete).await
}

/// Retries `call` for at most 10 s, while the store [`may_recover`]. `call` must be idempotent.
pub(crate) async fn retry_transient<T, F>(environment: &Environment, mut call: impl FnMut() -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    let backoff = Backoff { max_backoff: Duration::from_secs(1), ..Backoff::default() };
    let mut timer = backoff.timer(RETRY_FOR, environment);
    loop {
        let error = match call().await {
            Err(error) if may_recover(&error) => error,
            result => return result,
        };
        if !timer.wait().await {
            return Err(error);
        }
    }
}

/// Returns whether `error` is transient, or the store is unavailable and does not expect to return.
///
/// Such a store can still return, for example if its file is moved back.
pub(crate) fn may_recover(error: &Error) -> bool {
    error.is_transient()
        || matches!(error.kind(), ErrorKind::Throttled | ErrorKind::Timeout | ErrorKind::Unavailable)
}
