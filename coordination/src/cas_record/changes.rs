//! Applies the changes that wait for one record with one put, and retries them after a conflict.

use std::{future::poll_fn, pin::pin, sync::Arc, task::Poll, time::Duration};

use futures_util::FutureExt;
use leasehold_core::{Backoff, Error, Result, Routine};
use parking_lot::Mutex;
use tokio::{sync::oneshot, task::yield_now};

use super::untyped::{AnyState, UntypedRecord};
use crate::{call::within, task::Task};

/// The number of puts in a row after which other processes get their turn.
///
/// They need a read before their put, so they would never win against a busy process.
const MAX_STREAK: u32 = 16;

/// The time after which a caller that waits checks the deadlines, and polls the shared work itself.
const PATIENCE: Duration = Duration::from_millis(200);

/// Returns the new state, or `None` to keep it. It receives `None` if there is no record.
pub(super) type Decide<'a> = Box<dyn FnMut(Option<&AnyState>) -> Result<Option<AnyState>> + Send + 'a>;

/// The settings of one change.
#[derive(Clone, Copy, Default)]
pub(crate) struct ChangeOptions {
    /// Whether the cached state is probably outdated, so that a read costs less than a conflict.
    pub(crate) reads_first: bool,
    /// The monotonic time after which it is neither sent nor retried.
    pub(crate) deadline: Option<Duration>,
}

struct Call<'a> {
    decide: Decide<'a>,
    options: ChangeOptions,
    routine: Option<Routine>,
    conflicts: u32,
    /// Whether the state of this round was read after the call had arrived.
    is_current: bool,
    /// Whether it has changed the state of this round, or its error.
    writes: Result<bool>,
    reply: oneshot::Sender<Result<()>>,
}

impl<'a> Call<'a> {
    fn new(decide: Decide<'a>, options: ChangeOptions) -> (Self, oneshot::Receiver<Result<()>>) {
        let ((reply, result), routine) = (oneshot::channel(), Routine::current());
        (Self { decide, options, routine, conflicts: 0, is_current: false, writes: Ok(false), reply }, result)
    }

    fn is_over(&self, now: Duration) -> bool {
        self.conflicts >= Backoff::default().max_attempts || self.options.deadline.is_some_and(|it| now >= it)
    }

    fn end(self, result: Result<()>) {
        drop(self.reply.send(result.and(self.writes.map(drop))));
    }
}

#[derive(Default)]
pub(super) struct Queue {
    /// The calls that wait for the next round, and the task that serves them.
    calls: Mutex<(Vec<Call<'static>>, Option<Task>)>,
    streak: Mutex<Streak>,
}

/// The last puts, which have followed each other too closely for another process.
#[derive(Clone, Copy, Default)]
struct Streak {
    puts: u32,
    fastest: Duration,
    /// The monotonic time at which a pause of two round trips has followed them.
    end: Duration,
}

impl Streak {
    fn add(&mut self, start: Duration, now: Duration) {
        let time = now.saturating_sub(start);
        let (puts, fastest) = if start < self.end { (self.puts, self.fastest.min(time)) } else { (0, time) };
        *self = Self { puts: puts.saturating_add(1), fastest, end: now + 2 * fastest };
    }
}

impl UntypedRecord {
    /// Performs one change in the caller's task.
    pub(super) async fn change(&self, decide: Decide<'_>) -> Result<()> {
        let (call, result) = Call::new(decide, ChangeOptions::default());
        let (mut calls, mut is_first) = (vec![call], true);
        while !calls.is_empty() {
            Box::pin(self.round(&mut calls, None, std::mem::take(&mut is_first))).await;
        }
        result.await.expect("each call that has ended has a reply")
    }

    /// Performs a change together with those of the other callers.
    pub(super) async fn change_together(
        self: &Arc<Self>,
        decide: Decide<'static>,
        options: ChangeOptions,
    ) -> Result<()> {
        let (call, mut result) = Call::new(decide, options);
        let (mut task, is_new) = {
            let (calls, task) = &mut *self.queue.calls.lock();
            calls.push(call);
            let is_new = task.is_none();
            (task.get_or_insert_with(|| Task::new(self.clone().serve().boxed())).clone(), is_new)
        };
        if is_new {
            task.start_here();
            if self.cache.receiver_count() == 0 {
                return task.helped().wait_for(&mut result).await;
            }
        }
        let clock = &*self.store.environment().clock;
        loop {
            if let Some(result) = within(clock, PATIENCE, pin!(task.clone().wait_for(&mut result))).await {
                return result;
            }
            let is_over = |call: &mut Call<'_>| call.is_over(clock.monotonic());
            let over = Vec::from_iter(self.queue.calls.lock().0.extract_if(.., is_over));
            over.into_iter().for_each(|call| call.end(Err(self.contended())));
            task = task.helped();
        }
    }

    fn contended(&self) -> Error {
        let message = "other writers kept changing the record; nothing was written, try again later";
        self.with_context(Error::conflict(message))
    }

    /// Serves the queue until it is empty.
    async fn serve(self: Arc<Self>) {
        let (mut calls, clock) = (Vec::new(), &self.store.environment().clock);
        let mut has_several_callers = self.cache.receiver_count() > 0;
        loop {
            if std::mem::replace(&mut has_several_callers, true) && calls.is_empty() {
                let Streak { puts, end, .. } = *self.queue.streak.lock();
                match end.checked_sub(clock.monotonic()).filter(|_| puts >= MAX_STREAK) {
                    Some(pause) => clock.sleep(pause).await,
                    // The caller that has just been woken can join.
                    None => yield_now().await,
                }
            }
            let (may_use_cache, start) = (calls.is_empty(), clock.monotonic());
            calls.append(&mut self.queue.calls.lock().0);
            if self.round(&mut calls, Some(&self.queue), may_use_cache).await {
                self.queue.streak.lock().add(start, clock.monotonic());
            }
            // Without a runtime, no caller polls this task after the last reply.
            let (waiting, task) = &mut *self.queue.calls.lock();
            if calls.is_empty() && waiting.is_empty() {
                return *task = None;
            }
        }
    }

    /// Sends at most one read and one put, and ends the calls that have a result. Returns whether
    /// it has changed the record.
    async fn round(&self, calls: &mut Vec<Call<'_>>, queue: Option<&Queue>, may_use_cache: bool) -> bool {
        let known =
            self.take_known().filter(|_| may_use_cache && calls.iter().any(|it| !it.options.reads_first));
        calls.iter_mut().for_each(|call| call.is_current = known.is_none());
        let record = match known {
            Some(record) => record,
            None => match for_callers(calls, self.read()).await {
                Some(Ok(record)) => record,
                failed => {
                    let error = failed.and_then(Result::err);
                    calls.drain(..).for_each(|call| call.end(error.clone().map_or(Ok(()), Err)));
                    return false;
                }
            },
        };
        calls.extend(queue.into_iter().flat_map(|queue| std::mem::take(&mut queue.calls.lock().0)));
        // This follows the read. So the change of a cancelled call never follows its withdrawal.
        calls.retain(|call| !call.reply.is_closed());
        let mut new = None;
        for call in calls.iter_mut() {
            let decided = (call.decide)(new.as_ref().or(record.as_ref().map(|record| &record.state)));
            call.writes = decided.map(|state| state.map(|state| new = Some(state)).is_some());
        }
        let Some(new) = new else {
            calls.extract_if(.., |call| call.is_current).for_each(|call| call.end(Ok(())));
            return false;
        };
        match for_callers(calls, self.write(record, new)).await {
            // The put shows that the state was current for all of them.
            Some(Ok(())) | None => {
                calls.drain(..).for_each(|call| call.end(Ok(())));
                return true;
            }
            Some(Err(error)) if error.is_lost_race() => self.back_off(calls).await,
            Some(Err(error)) => {
                let carried = calls.extract_if(.., |call| matches!(call.writes, Ok(true)));
                carried.for_each(|call| call.end(Err(error.clone())));
            }
        }
        false
    }

    /// Ends the calls that may not retry after a conflict, and lets the others wait.
    async fn back_off(&self, calls: &mut Vec<Call<'_>>) {
        let (backoff, environment) = (Backoff::default(), self.store.environment());
        calls.iter_mut().for_each(|call| call.conflicts += u32::from(call.is_current));
        let now = environment.clock.monotonic();
        calls.extract_if(.., |call| call.is_over(now)).for_each(|call| call.end(Err(self.contended())));
        if let Some(conflicts @ 2..) = calls.iter().map(|call| call.conflicts).max() {
            backoff.wait(conflicts - 1, environment).await;
        }
    }
}

/// Awaits a request. Cancels it and returns `None` if all callers are cancelled.
async fn for_callers<T>(calls: &mut [Call<'_>], request: impl Future<Output = T>) -> Option<T> {
    let routine = calls[0].routine.filter(|first| calls.iter().all(|call| call.routine == Some(*first)));
    let cancelled =
        poll_fn(|context| match calls.iter_mut().all(|it| it.reply.poll_closed(context).is_ready()) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        });
    tokio::select! {
        biased;
        () = cancelled => None,
        result = Routine::mark(routine, request) => Some(result),
    }
}
