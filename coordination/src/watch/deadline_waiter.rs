//! Waits for changes up to a deadline.

use std::time::Duration;

use futures_util::future::BoxFuture;
use leasehold_core::{Error, Key, Prefix, Result, Store, WatchScope};

use super::change_waiter::ChangeWaiter;
use crate::{Wait, outage::OutageLog};

/// A [`ChangeWaiter`] with a deadline: *read, pause, read, pause*, until the time is over.
#[derive(Debug)]
pub(crate) struct DeadlineWaiter {
    store: Store,
    changes: ChangeWaiter,
    /// On the monotonic clock. `None` means no deadline.
    deadline: Option<Duration>,
    outage: OutageLog,
}

impl DeadlineWaiter {
    /// Creates a waiter for one key. The time of `wait` starts now. It sends no request yet.
    pub(crate) fn of_key(store: &Store, key: &Key, wait: Wait) -> Self {
        Self::new(store, WatchScope::Key(key.clone()), wait)
    }

    /// Creates a waiter for all keys with a prefix. The time of `wait` starts now.
    pub(crate) fn of_prefix(store: &Store, prefix: &str, wait: Wait) -> Result<Self> {
        Ok(Self::new(store, WatchScope::Prefix(Prefix::new(prefix)?), wait))
    }

    fn new(store: &Store, scope: WatchScope, wait: Wait) -> Self {
        let deadline = wait.deadline(store.environment().clock.monotonic());
        let changes = ChangeWaiter::new(store.clone(), scope).eager();
        Self { store: store.clone(), changes, deadline, outage: OutageLog::default() }
    }

    /// Retries `call` during an outage, until the deadline. `call` must be idempotent.
    pub(crate) async fn retry<T, F>(&mut self, mut call: impl FnMut() -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        loop {
            match call().await {
                Ok(value) => {
                    self.succeeded();
                    return Ok(value);
                }
                Err(error) => self.pause_after(error).await?,
            }
        }
    }

    /// Waits before the next attempt after `error`.
    ///
    /// # Errors
    /// Returns `error` if it is permanent, or if the deadline has passed.
    pub(crate) async fn pause_after(&mut self, error: Error) -> Result<()> {
        self.outage.pause_after(error, self.deadline, self.store.environment()).await
    }

    /// Ends the outage that [`pause_after`](Self::pause_after) has logged.
    pub(crate) fn succeeded(&mut self) {
        self.outage.succeeded();
    }

    /// Returns whether the deadline has passed.
    pub(crate) fn is_over(&self) -> bool {
        self.deadline.is_some_and(|deadline| self.now() >= deadline)
    }

    /// Returns whether the store currently reports changes, so that polling can be rare.
    pub(crate) fn is_subscribed(&self) -> bool {
        self.changes.is_subscribed()
    }

    /// Waits for a change, for the polling interval or for the deadline, whichever comes first.
    ///
    /// Returns `true` if the caller should read again, and `false` if the deadline had already
    /// passed before the call. The interval is shortened at random by up to half.
    ///
    /// # Cancel safety
    /// No notification is lost.
    pub(crate) fn pause(&mut self, interval: Duration) -> BoxFuture<'_, bool> {
        self.pause_for(1, interval)
    }

    /// Waits like [`pause`](Self::pause), but for several changes; see [`ChangeWaiter::pause_for`].
    pub(crate) fn pause_for(&mut self, changes: usize, interval: Duration) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            if self.is_over() {
                return false;
            }
            let interval = self.limit(self.store.environment().jitter(interval));
            self.changes.pause_for(changes, interval).await;
            true
        })
    }

    /// Waits like [`pause`](Self::pause), but ignores changes.
    pub(crate) async fn sleep(&mut self, interval: Duration) {
        self.changes.unsubscribe();
        self.idle(interval).await;
    }

    /// Waits like [`sleep`](Self::sleep), but keeps the subscription for the next pause.
    pub(crate) async fn idle(&self, interval: Duration) {
        let environment = self.store.environment();
        environment.clock.sleep(self.limit(environment.jitter(interval))).await;
    }

    /// Returns the deadline on the monotonic clock.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.deadline
    }

    /// Shortens `pause` so that it ends at the deadline.
    fn limit(&self, pause: Duration) -> Duration {
        self.deadline.map_or(pause, |deadline| pause.min(deadline.saturating_sub(self.now())))
    }

    fn now(&self) -> Duration {
        self.store.environment().clock.monotonic()
    }
}
