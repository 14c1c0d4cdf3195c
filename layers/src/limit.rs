//! The `Limit` layer: limits concurrent calls and calls per second.

#[cfg(test)]
mod tests;

use std::{array, fmt, pin::pin, sync::Arc, time::Duration};

use futures_util::{
    future::{Either, select},
    stream::{self, StreamExt},
};
use leasehold_core::{
    BoxStream, Capabilities, Environment, Error, ErrorKind, Layer, Result, StorageAdapter, job,
};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::intercept::{Call, Intercepted, Interceptor, Priority, Reply};

/// The number of calls of each higher priority that can run while all permits are taken.
const COORDINATION_PERMITS: usize = 2;

/// Limits the number of concurrent calls, the number of calls per second, or both.
///
/// Calls over the limit wait in order, by default for up to [30 seconds](Limit::max_wait). After
/// that, they return [`Throttled`](ErrorKind::Throttled). Such a call was not sent and can be
/// retried.
///
/// How calls are counted:
///
/// - A batch is one concurrent call. For the rate, it counts as many calls as it has entries.
/// - A list counts once for the rate. It only counts as a concurrent call while it waits for an
///   entry.
/// - A call that streams a value to the store counts until the stream ends. The stream must not
///   depend on another call with the same limit, because both could wait for each other.
/// - The body of a get does not count while it is read.
/// - A small call for a record of a lock or a cluster waits only behind others of its kind, so that
///   no load makes a lock expire. There are three kinds: renewals of sessions, other replacements
///   of a record, and the rest. Two of each kind can run in addition to the largest number of
///   concurrent calls.
/// - These calls count for the rate, too. While less urgent calls wait, replacements get up to
///   three quarters of it. The third kind, which includes logs and waiters, gets half of the rest.
///
/// The handle is cheap to clone. Stores that share a handle share its limits.
///
/// # Weakened capabilities
///
/// None.
///
/// # Cancel safety
///
/// A call that is cancelled while it waits was not sent. It counts for the rate only if it was
/// already waiting for a concurrent call to end.
///
/// # Cost
///
/// A few atomic operations, if the call does not have to wait.
///
/// # Position in a stack
///
/// Innermost, inside of [`Retry`](crate::Retry), so that each attempt counts. If there is a
/// [`Timeout`](crate::Timeout) outside, use a shorter [`max_wait`](Limit::max_wait). Otherwise a
/// write that times out while it waits here is reported as indeterminate, although it was not sent.
///
/// # Examples
///
/// ```
/// # use leasehold_core::Store;
/// # use leasehold_layers::Limit;
/// let limit = Limit::new().max_concurrent(64).per_second(1_000, 100);
/// let store = Store::new(leasehold_memory::Memory::new()).layer(limit);
/// ```
#[derive(Clone)]
pub struct Limit(Arc<LimitState>);

#[derive(Clone)]
struct LimitState {
    permits: Option<Arc<Semaphore>>,
    /// The further permits of each priority above the normal one.
    coordination_permits: [Arc<Semaphore>; Priority::COUNT - 1],
    max_concurrent: usize,
    rate: Option<Arc<RateLimiter>>,
    max_wait: Duration,
    environment: Environment,
}

/// Limits the rate of calls. Each call has a start time, at even intervals.
#[derive(Debug)]
struct RateLimiter {
    /// The time from one call to the next.
    interval: Duration,
    /// The largest age of a start time. It allows a burst after a pause.
    burst: Duration,
    /// The start time of the next call of each priority.
    next: Mutex<[Duration; Priority::COUNT]>,
}

/// A start time that a call waits for. Dropping it returns its share of the rate.
struct Reservation<'a> {
    rate: &'a RateLimiter,
    start: Duration,
    /// The time by which it has delayed each queue.
    delays: [Duration; Priority::COUNT],
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        if self.delays.iter().any(|delay| !delay.is_zero()) {
            let mut next = self.rate.next.lock();
            *next = array::from_fn(|queue| next[queue].saturating_sub(self.delays[queue]));
        }
    }
}

impl RateLimiter {
    /// Returns the start time of a call at `now`, and that of the next one.
    fn schedule(&self, next: Duration, now: Duration, calls: usize) -> (Duration, Duration) {
        let start = next.max(now.saturating_sub(self.burst));
        let calls = u32::try_from(calls).unwrap_or(u32::MAX);
        (start, start.saturating_add(self.interval.saturating_mul(calls)))
    }

    /// Takes the next start time in the queue of `priority`, and delays the less urgent queues.
    ///
    /// The normal queue contains all calls. If it ends later than this one, less urgent calls wait,
    /// and this queue leaves them a gap. Otherwise their delay could grow without a limit.
    fn reserve(&self, now: Duration, calls: usize, priority: Priority) -> Reservation<'_> {
        let mut reservation = Reservation { rate: self, start: now, delays: Default::default() };
        let (mut next, own) = (self.next.lock(), priority as usize);
        for (queue, next) in next.iter_mut().enumerate().take(1 + own) {
            (reservation.start, *next) = self.schedule(*next, now, calls);
            reservation.delays[queue] = next.saturating_sub(reservation.start);
        }
        let max_gap = match priority {
            Priority::Normal | Priority::Session => Duration::ZERO,
            Priority::Record => reservation.delays[own],
            Priority::Update => reservation.delays[own] / 3,
        };
        let gap = next[Priority::Normal as usize].saturating_sub(next[own]).min(max_gap);
        next[own] += gap;
        reservation.delays[own] += gap;
        reservation
    }
}

impl Default for Limit {
    fn default() -> Self {
        Self::new()
    }
}

impl Limit {
    /// Creates a layer without limits.
    pub fn new() -> Self {
        Self(Arc::new(LimitState {
            permits: None,
            coordination_permits: array::from_fn(|_| Arc::new(Semaphore::new(COORDINATION_PERMITS))),
            max_concurrent: 0,
            rate: None,
            max_wait: Duration::from_secs(30),
            environment: Environment::default(),
        }))
    }

    fn with_state(mut self, change: impl FnOnce(&mut LimitState)) -> Self {
        change(Arc::make_mut(&mut self.0));
        self
    }

    /// Sets the largest number of concurrent calls. Further calls wait. The minimum is 1.
    #[must_use]
    pub fn max_concurrent(self, calls: usize) -> Self {
        let calls = calls.clamp(1, Semaphore::MAX_PERMITS);
        self.with_state(|state| {
            (state.max_concurrent, state.permits) = (calls, Some(Arc::new(Semaphore::new(calls))))
        })
    }

    /// Sets the largest number of calls per second. After a pause, up to `burst` calls start
    /// immediately.
    ///
    /// The minimum of both is 1.
    #[must_use]
    pub fn per_second(self, calls: u32, burst: u32) -> Self {
        let interval = Duration::from_secs(1) / calls.max(1);
        let burst = interval * (burst.max(1) - 1);
        self.with_state(|state| {
            state.rate = Some(Arc::new(RateLimiter { interval, burst, next: Mutex::default() }));
        })
    }

    /// Sets how long a call waits. The default is 30 seconds.
    #[must_use]
    pub fn max_wait(self, wait: Duration) -> Self {
        self.with_state(|state| state.max_wait = wait)
    }

    /// Sets the clock, for tests and simulations.
    #[must_use]
    pub fn with_environment(self, environment: Environment) -> Self {
        self.with_state(|state| state.environment = environment)
    }

    /// Waits for a start time, unless `calls` is 0, and for a permit.
    async fn acquire(&self, calls: usize, priority: Priority) -> Result<Option<OwnedSemaphorePermit>> {
        let LimitState { permits, coordination_permits, rate, max_wait, environment, .. } = &*self.0;
        let clock = &environment.clock;
        let deadline = clock.monotonic().saturating_add(*max_wait);
        if let Some(rate) = rate.as_ref().filter(|_| calls > 0) {
            let now = clock.monotonic();
            let mut reservation = rate.reserve(now, calls, priority);
            if reservation.start > deadline.max(now) {
                return Err(self.throttled());
            }
            if reservation.start > now {
                clock.sleep(reservation.start.saturating_sub(now)).await;
            }
            reservation.delays.fill(Duration::ZERO);
        }
        let Some(permits) = permits else { return Ok(None) };
        if let Ok(permit) = permits.clone().try_acquire_owned() {
            return Ok(Some(permit));
        }
        let permit = pin!(permits.clone().acquire_owned());
        let permit = if let Some(index) = (priority as usize).checked_sub(1) {
            let own = pin!(coordination_permits[index].clone().acquire_owned());
            self.wait_until(deadline, select(own, permit)).await?.factor_first().0
        } else {
            self.wait_until(deadline, permit).await?
        };
        Ok(Some(permit.expect("the semaphore is never closed")))
    }

    async fn wait_until<T>(&self, deadline: Duration, future: impl Future<Output = T>) -> Result<T> {
        let clock = &self.0.environment.clock;
        let remaining = deadline.saturating_sub(clock.monotonic());
        match select(pin!(future), clock.sleep(remaining)).await {
            Either::Left((output, _)) => Ok(output),
            Either::Right(_) => Err(self.throttled()),
        }
    }

    fn throttled(&self) -> Error {
        let message = format!(
            "the rate or concurrency limit allowed no call within {:?}; nothing was sent, try again later",
            self.0.max_wait
        );
        Error::new(ErrorKind::Throttled, message)
    }
}

impl Interceptor for Limit {
    fn capabilities(&self, inner: Capabilities) -> Capabilities {
        let has_few_permits = self.0.permits.is_some() && self.0.max_concurrent < job::max_keys(&inner);
        if has_few_permits || self.0.rate.is_some() { inner.with_limited_calls() } else { inner }
    }

    async fn call<R: Reply>(&self, call: Call<'_>, run: impl Future<Output = R> + Send) -> R {
        match self.acquire(call.entries.max(1), call.priority).await {
            Ok(_permit) => run.await,
            Err(error) => {
                let error = call.key.map_or_else(
                    || error.clone().with_operation(call.kind.name()),
                    |key| error.clone().with_context(call.kind.name(), key),
                );
                R::refused(error, call.entries)
            }
        }
    }

    fn list<T: Send + 'static>(
        &self,
        entries: BoxStream<'static, Result<T>>,
    ) -> BoxStream<'static, Result<T>> {
        let state = (entries, self.clone(), 1);
        stream::try_unfold(state, |(mut entries, limit, calls)| async move {
            let permit =
                limit.acquire(calls, Priority::Normal).await.map_err(|error| error.with_operation("list"))?;
            let entry = entries.next().await.transpose()?;
            drop(permit);
            Ok(entry.map(|entry| (entry, (entries, limit, 0))))
        })
        .boxed()
    }
}

impl fmt::Debug for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LimitState { max_concurrent, rate, max_wait, .. } = &*self.0;
        write!(f, "Limit(max_concurrent: {max_concurrent}, rate: {rate:?}, max_wait: {max_wait:?})")
    }
}

impl Layer for Limit {
    fn layer(self, inner: Arc<dyn StorageAdapter>) -> Arc<dyn StorageAdapter> {
        Arc::new(Intercepted { interceptor: self, inner })
    }

    fn describe(&self) -> &'static str {
        "limit"
    }
}
