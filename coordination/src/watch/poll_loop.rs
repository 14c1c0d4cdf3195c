//! The loop behind every watch: wait, read, and return the state if it is a new one.

use std::{
    future::Future,
    task::{Context, Poll, ready},
    time::Duration,
};

use futures_util::future::BoxFuture;
use leasehold_core::{Backoff, Error, Result, Routine, Store, WatchScope};

use super::change_waiter::ChangeWaiter;
use crate::{call::may_recover, outage::OutageLog};

/// The factor by which the polling interval is longer if the store reports changes.
const SUBSCRIBED_INTERVAL_FACTOR: u32 = 10;

/// The number of failed reads in a row after which an outage is logged.
const LOG_AFTER_FAILURES: u32 = 3;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));

/// Reads the state that a watch reports.
pub(super) trait Source: Send + 'static {
    type State: Send + 'static;

    /// The keys whose changes are relevant.
    fn scope(&self) -> WatchScope;

    /// Reads the current state. Returns `None` if it is the one that was returned last.
    fn read(&mut self, store: &Store) -> impl Future<Output = Result<Option<Self::State>>> + Send;

    /// Adds the operation and its target to an error.
    fn with_context(&self, error: Error) -> Error;
}

#[derive(Clone, Copy, Debug)]
pub(super) struct PollConfig {
    /// The time between two reads if the store does not report changes.
    pub(super) interval: Duration,
    /// The time for which transient errors are retried before one is returned.
    pub(super) retry_for: Duration,
}

impl Default for PollConfig {
    fn default() -> Self {
        Self { interval: Duration::from_secs(1), retry_for: Duration::from_secs(30) }
    }
}

/// A watch as a poll function. A state is not lost if the caller stops polling and continues later.
pub(super) struct PollLoop<S: Source> {
    pub(super) config: PollConfig,
    /// `None` while `running` owns it.
    reader: Option<Box<Reader<S>>>,
    running: Option<Running<S>>,
}

type Running<S> = BoxFuture<'static, (Box<Reader<S>>, Result<<S as Source>::State>)>;

impl<S: Source> PollLoop<S> {
    pub(super) fn new(store: Store, source: S) -> Self {
        let changes = ChangeWaiter::new(store.clone(), source.scope());
        let reader = Reader {
            store,
            source,
            changes,
            next: NextRead::Immediately,
            failures: 0,
            failing_since: None,
            outage: OutageLog::default(),
        };
        Self { config: PollConfig::default(), reader: Some(Box::new(reader)), running: None }
    }

    /// Returns the source, or `None` while a read is running.
    pub(super) fn source_mut(&mut self) -> Option<&mut S> {
        self.reader.as_mut().map(|reader| &mut reader.source)
    }

    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<S::State>> {
        if let Some(mut reader) = self.reader.take() {
            let config = self.config;
            self.running = Some(Box::pin(async move {
                let state = reader.next_state(config).await;
                (reader, state)
            }));
        }
        let Some(running) = &mut self.running else { return Poll::Pending };
        let (reader, state) = ready!(running.as_mut().poll(context));
        (self.reader, self.running) = (Some(reader), None);
        Poll::Ready(state)
    }
}

/// The event after which the next read is due.
#[derive(Debug)]
enum NextRead {
    Immediately,
    AfterChange,
    AfterBackoff(Duration),
}

#[derive(Debug)]
struct Reader<S> {
    store: Store,
    source: S,
    changes: ChangeWaiter,
    next: NextRead,
    failures: u32,
    failing_since: Option<Duration>,
    outage: OutageLog,
}

impl<S: Source> Reader<S> {
    async fn next_state(&mut self, config: PollConfig) -> Result<S::State> {
        loop {
            match self.next {
                NextRead::Immediately => self.changes.subscribe().await,
                NextRead::AfterChange => {
                    let factor = if self.changes.is_subscribed() { SUBSCRIBED_INTERVAL_FACTOR } else { 1 };
                    let interval = self.store.environment().jitter(config.interval.saturating_mul(factor));
                    self.changes.pause(interval).await;
                }
                NextRead::AfterBackoff(backoff) => self.store.environment().clock.sleep(backoff).await,
            }
            let is_first =
                matches!(std::mem::replace(&mut self.next, NextRead::AfterChange), NextRead::Immediately);
            match Routine::mark((!is_first).then_some(Routine::Poll), self.source.read(&self.store)).await {
                Ok(state) => {
                    (self.failures, self.failing_since) = (0, None);
                    self.outage.succeeded();
                    if let Some(state) = state {
                        return Ok(state);
                    }
                }
                Err(error) => {
                    self.next = NextRead::AfterBackoff(self.backoff());
                    if !may_recover(&error) || self.has_failed_for(config.retry_for) {
                        return Err(self.source.with_context(error));
                    }
                    if self.failures >= LOG_AFTER_FAILURES {
                        self.outage.failed(&error);
                    }
                }
            }
        }
    }

    fn backoff(&mut self) -> Duration {
        let backoff = BACKOFF.delay(self.failures);
        self.failures += 1;
        self.store.environment().jitter(backoff)
    }

    /// Returns whether all reads have failed for `limit`, and restarts the measurement if so.
    fn has_failed_for(&mut self, limit: Duration) -> bool {
        let now = self.store.environment().clock.monotonic();
        let since = *self.failing_since.get_or_insert(now);
        let is_over_limit = now.saturating_sub(since) >= limit;
        if is_over_limit {
            self.failing_since = Some(now);
        }
        is_over_limit
    }
}
