//! Runs the write queue: accepts writes, sends batches and returns the results to the callers.

use std::{collections::BTreeSet, fmt, panic::AssertUnwindSafe, pin::pin, sync::Arc, time::Duration};

use futures_util::FutureExt;
use leasehold_core::{
    Backend, BatchOptions, Environment, Error, ErrorKind, Key, Outcome, Result, StorageAdapter,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::{
    runtime::Handle,
    sync::{
        Notify,
        oneshot::{self, error::RecvError},
    },
};
use tracing::{Instrument, Span};

use super::{
    overlay::Overlay,
    queue::{BatchLimits, Queue, QueueSize, QueuedWrite, Slot, WriteRequest},
};
use crate::shared_tasks::SharedTasks;

/// The number of times that a completed batch yields, so that its callers can add to the next one.
const MAX_YIELDS: usize = 64;

/// Sends the result of a write to its caller, and has the span of that call.
pub(super) type ResultSender = (oneshot::Sender<Result<Outcome>>, Span);

pub(super) struct BatchDispatcher {
    state: Mutex<DispatcherState>,
    inner: Arc<dyn StorageAdapter>,
    environment: Environment,
    /// The pending writes that readers see, in write-behind mode.
    overlay: Option<Arc<Overlay>>,
    /// Notified when writes complete or batches are sent.
    progress: Notify,
    tasks: SharedTasks,
    /// Notified when a write may depend on a task that the runtime of its caller does not have.
    tasks_changed: Notify,
}

struct DispatcherState {
    queue: Queue<ResultSender>,
    /// The deadlines for which a [`FlushTimer`] is running.
    timers: BTreeSet<Duration>,
    /// The runtime of the last call. It runs the tasks if the current thread has no runtime.
    runtime: Option<Handle>,
    /// `true` if more than one runtime has used the layer.
    has_several_runtimes: bool,
    closed: bool,
}

impl BatchDispatcher {
    pub(super) fn new(
        inner: Arc<dyn StorageAdapter>,
        limits: BatchLimits,
        coalesce: bool,
        environment: Environment,
        overlay: Option<Arc<Overlay>>,
    ) -> Arc<Self> {
        let max_entries = limits.max_entries.min(inner.capabilities().limits().max_batch_operations).max(1);
        let queue = Queue::new(BatchLimits { max_entries, ..limits }, coalesce);
        Arc::new(Self {
            state: Mutex::new(DispatcherState {
                queue,
                timers: BTreeSet::new(),
                runtime: None,
                has_several_runtimes: false,
                closed: false,
            }),
            inner,
            environment,
            overlay,
            progress: Notify::new(),
            tasks: SharedTasks::default(),
            tasks_changed: Notify::new(),
        })
    }

    pub(super) fn inner(&self) -> &Arc<dyn StorageAdapter> {
        &self.inner
    }

    /// Returns an error if the layer is closed.
    pub(super) fn check_open(&self) -> Result<()> {
        if self.state.lock().closed { Err(closed()) } else { Ok(()) }
    }

    /// Adds a write to the queue, and waits for its result.
    ///
    /// If the runtime of another caller had to send it, but is idle or has ended, this one does.
    ///
    /// # Errors
    /// The outer error means that nothing was queued. The inner one has no result, because the
    /// runtime shuts down.
    pub(super) async fn write(
        self: &Arc<Self>,
        key: &Key,
        request: WriteRequest,
        hold: Duration,
    ) -> Result<Result<Result<Outcome>, RecvError>> {
        let mut tasks_changed = self.tasks_changed.notified();
        let mut result = self.submit(key, request, hold, |_| ())?;
        loop {
            tokio::select! {
                biased;
                result = &mut result => return Ok(result),
                () = tasks_changed => {}
            }
            tasks_changed = self.tasks_changed.notified();
            self.dispatch(self.state.lock());
        }
    }

    /// Adds a write to the queue. `on_number` receives its number before the write can complete.
    pub(super) fn submit(
        self: &Arc<Self>,
        key: &Key,
        request: WriteRequest,
        hold: Duration,
        on_number: impl FnOnce(u64),
    ) -> Result<oneshot::Receiver<Result<Outcome>>> {
        Handle::try_current().map_err(|source| {
            let message = "batching needs a Tokio runtime; call it from within one";
            Error::invalid_input(message).with_source(source)
        })?;
        let ((sender, receiver), is_single) = (oneshot::channel(), self.is_single(key, &request));
        let mut state = self.state.lock();
        if state.closed {
            return Err(closed());
        }
        let now = self.environment.clock.monotonic();
        on_number(state.queue.push(key.clone(), request, (sender, Span::current()), now, hold, is_single));
        self.dispatch(state);
        Ok(receiver)
    }

    /// Returns `true` if a write is sent alone, because a batch would only wait for its bucket.
    fn is_single(&self, key: &Key, request: &WriteRequest) -> bool {
        // In write-behind mode, no caller waits, and batches limit the bytes in flight.
        self.overlay.is_none()
            && self.inner.backend_of(key) == Backend::Bucket
            // Deletes share a request, but must not delay the other stores of a route.
            && !(request.is_plain_delete() && self.inner.capabilities().has_single_puts())
    }

    /// Sends all batches that are ready and starts a timer for the remaining writes.
    fn dispatch(self: &Arc<Self>, mut state: MutexGuard<'_, DispatcherState>) {
        let Some(runtime) = Handle::try_current().ok().or_else(|| state.runtime.clone()) else { return };
        let previous = state.runtime.replace(runtime.clone());
        state.has_several_runtimes |= previous.is_some_and(|previous| previous.id() != runtime.id());
        let now = self.environment.clock.monotonic();
        let batches: Vec<_> = std::iter::from_fn(|| state.queue.next_request(now)).collect();
        let deadline = state.queue.next_deadline();
        let sooner = deadline.filter(|deadline| state.timers.first().is_none_or(|set| deadline < set));
        state.timers.extend(sooner);
        drop(state);
        // The lock must be free here: a runtime that has shut down drops a spawned task
        // immediately, and dropping the task takes the lock.
        let sent_any = !batches.is_empty();
        self.tasks.adopt(&runtime);
        for (writes, slot) in batches {
            self.tasks
                .spawn(&runtime, InFlightBatch { dispatcher: self.clone(), writes, slot: Some(slot) }.run());
        }
        if let Some(deadline) = sooner {
            self.tasks.spawn(&runtime, FlushTimer { dispatcher: self.clone(), deadline }.run());
        }
        // A second runtime may have arrived while the lock was free, too early to adopt the tasks.
        if (sent_any || sooner.is_some()) && self.state.lock().has_several_runtimes {
            self.tasks_changed.notify_waiters();
        }
        if sent_any {
            // The queue has free capacity again.
            self.progress.notify_waiters();
        }
    }

    /// Removes the writes of a batch from the queue and sends the results to their callers.
    fn complete(&self, writes: Vec<QueuedWrite<ResultSender>>, results: Vec<Result<Outcome>>) {
        if let Some(overlay) = &self.overlay {
            for (write, result) in writes.iter().zip(&results) {
                let complete = || overlay.complete(&write.key, write.number, result);
                // The user's error handler may panic. The callers must still receive their results.
                let _ = std::panic::catch_unwind(AssertUnwindSafe(complete));
            }
        }
        let now = self.environment.clock.monotonic();
        self.state.lock().queue.complete(writes.iter().map(|write| (&write.key, write.number)), now);
        for (write, result) in writes.into_iter().zip(results) {
            notify(write.waiters, result);
        }
        self.progress.notify_waiters();
    }

    /// Yields until the callers of the completed batch have queued their next writes.
    ///
    /// Callers that shared a batch often write again immediately. Waiting for them lets them share
    /// the next batch too.
    async fn wait_for_followers(&self, wanted: usize) {
        let (mut waiting, mut idle) = (0, 0);
        for _ in 0..MAX_YIELDS {
            tokio::task::yield_now().await;
            let now = self.state.lock().queue.size().entries;
            idle = if now > waiting { 0 } else { idle + 1 };
            waiting = now;
            if now >= wanted || idle > 2 {
                return;
            }
        }
    }

    fn indeterminate(&self, message: &str, write: &QueuedWrite<ResultSender>) -> Result<Outcome> {
        Err(Error::new(ErrorKind::Unexpected, message)
            .with_context("batch", &write.key)
            .with_store(&self.inner)
            .indeterminate())
    }

    /// Sends a batch and returns exactly one result per write, even if the store panics.
    async fn send(&self, writes: &[QueuedWrite<ResultSender>]) -> Vec<Result<Outcome>> {
        let operations = writes.iter().map(|write| write.request.operation(&write.key)).collect();
        // A span has one parent, so the batch belongs to the first of its callers.
        let caller = writes.first().and_then(|write| write.waiters.first());
        let span = caller.map_or_else(Span::none, |(_, span)| span.clone());
        let batch = self.inner.batch(operations, BatchOptions::default()).instrument(span);
        let sent = AssertUnwindSafe(batch).catch_unwind().await;
        let Ok(results) = sent else {
            let panicked = "the store below panicked; this is a bug";
            return writes.iter().map(|write| self.indeterminate(panicked, write)).collect();
        };
        let too_few = "the store below returned too few results; this is a bug";
        let mut results = results.into_iter();
        writes
            .iter()
            .map(|write| results.next().unwrap_or_else(|| self.indeterminate(too_few, write)))
            .collect()
    }

    /// Waits until all earlier writes to `keys` are complete. Writes that arrive later are not
    /// waited for. Returns an error if the layer is closed.
    pub(super) async fn drain_keys(self: &Arc<Self>, keys: &[Key]) -> Result<()> {
        let mut pending: Vec<(&Key, u64)> = {
            let queue = &self.state.lock().queue;
            keys.iter().filter_map(|key| Some((key, queue.last_incomplete(key)?))).collect()
        };
        self.wait_until(|queue, now| {
            pending.retain(|(key, number)| queue.has_incomplete(key, *number));
            pending.iter().for_each(|(key, number)| queue.flush_key(key, *number, now));
            pending.is_empty()
        })
        .await;
        self.check_open()
    }

    /// Waits until all earlier writes are complete.
    pub(super) async fn drain(self: &Arc<Self>) {
        let last_number = self.state.lock().queue.last_number();
        self.wait_until(|queue, now| {
            queue.flush_all(now);
            queue.is_complete(last_number)
        })
        .await;
    }

    /// Waits until `has_capacity` returns `true` for the size of the queue.
    pub(super) async fn wait_for_capacity(self: &Arc<Self>, has_capacity: impl Fn(QueueSize) -> bool) {
        self.wait_until(|queue, now| {
            let satisfied = has_capacity(queue.size());
            if !satisfied {
                queue.flush_all(now);
            }
            satisfied
        })
        .await;
    }

    async fn wait_until(
        self: &Arc<Self>,
        mut condition: impl FnMut(&mut Queue<ResultSender>, Duration) -> bool,
    ) {
        loop {
            let mut progress = pin!(self.progress.notified());
            progress.as_mut().enable();
            for _ in 0..2 {
                let mut state = self.state.lock();
                if condition(&mut state.queue, self.environment.clock.monotonic()) {
                    return;
                }
                // Sending the queued writes may be enough to meet the condition, so check it a
                // second time.
                self.dispatch(state);
            }
            progress.await;
        }
    }

    /// Waits until all earlier writes are complete and the store below is flushed.
    pub(super) async fn flush(self: &Arc<Self>) -> Result<()> {
        self.drain().await;
        self.inner.flush().await?;
        self.take_failure()
    }

    /// Returns the first error since the last call that no caller has received.
    pub(super) fn take_failure(&self) -> Result<()> {
        self.overlay.as_ref().map_or(Ok(()), |overlay| overlay.take_failure())
    }

    /// Returns `true` if no write is queued or in flight.
    pub(super) fn is_idle(&self) -> bool {
        let state = self.state.lock();
        state.queue.is_complete(state.queue.last_number())
    }

    /// Refuses all further writes.
    pub(super) fn close(&self) {
        self.state.lock().closed = true;
    }
}

/// A batch that a task is sending.
///
/// If all runtimes drop the task, the outcome of its writes is unknown, and their callers receive
/// an indeterminate error.
struct InFlightBatch {
    dispatcher: Arc<BatchDispatcher>,
    writes: Vec<QueuedWrite<ResultSender>>,
    /// The slot that the batch occupies, until it has released it.
    slot: Option<Slot>,
}

impl InFlightBatch {
    /// Sends this batch, then further ones as long as some are ready.
    async fn run(mut self) {
        loop {
            let results = self.dispatcher.send(&self.writes).await;
            let writes = std::mem::take(&mut self.writes);
            let count = writes.len();
            self.dispatcher.complete(writes, results);
            if count > 1 {
                self.dispatcher.wait_for_followers(count).await;
            }
            let mut state = self.dispatcher.state.lock();
            state.queue.release_slot(self.slot.take().expect("a batch in flight has a slot"));
            match state.queue.next_request(self.dispatcher.environment.clock.monotonic()) {
                Some((writes, slot)) => (self.writes, self.slot) = (writes, Some(slot)),
                None => return self.dispatcher.dispatch(state),
            }
            // A batch of deletes can have blocked several single writes.
            if matches!(self.slot, Some(Slot::Single)) {
                self.dispatcher.dispatch(state);
            }
        }
    }
}

impl Drop for InFlightBatch {
    fn drop(&mut self) {
        let writes = std::mem::take(&mut self.writes);
        if !writes.is_empty() {
            let message = "the Tokio runtime shut down before the batch was complete";
            let results = writes.iter().map(|write| self.dispatcher.indeterminate(message, write)).collect();
            self.dispatcher.complete(writes, results);
        }
        if let Some(slot) = self.slot {
            self.dispatcher.state.lock().queue.release_slot(slot);
            self.dispatcher.progress.notify_waiters();
            self.dispatcher.tasks_changed.notify_waiters();
        }
    }
}

/// A task that dispatches the queue at a deadline.
struct FlushTimer {
    dispatcher: Arc<BatchDispatcher>,
    deadline: Duration,
}

impl FlushTimer {
    async fn run(self) {
        let clock = &self.dispatcher.environment.clock;
        clock.sleep(self.deadline.saturating_sub(clock.monotonic())).await;
        let mut state = self.dispatcher.state.lock();
        state.timers.remove(&self.deadline);
        self.dispatcher.dispatch(state);
    }
}

impl Drop for FlushTimer {
    fn drop(&mut self) {
        if self.dispatcher.state.lock().timers.remove(&self.deadline) {
            self.dispatcher.tasks_changed.notify_waiters();
        }
    }
}

impl fmt::Debug for BatchDispatcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BatchDispatcher({:?})", self.inner)
    }
}

fn closed() -> Error {
    Error::new(ErrorKind::Unavailable, "the batch layer was closed; nothing was written").retryable(false)
}

/// Sends the result of one write to all its callers.
fn notify(waiters: Vec<ResultSender>, result: Result<Outcome>) {
    let copy = |result: &Result<Outcome>| match result {
        Ok(Outcome::Put(version)) => Ok(Outcome::Put(version.clone())),
        Ok(_) => Ok(Outcome::Deleted),
        Err(error) => Err(error.clone()),
    };
    let mut waiters = waiters.into_iter().map(|(sender, _)| sender);
    let last = waiters.next_back();
    for waiter in waiters {
        // Sending fails if the caller dropped its future. It does not need the result.
        let _ = waiter.send(copy(&result));
    }
    if let Some(waiter) = last {
        let _ = waiter.send(result);
    }
}
