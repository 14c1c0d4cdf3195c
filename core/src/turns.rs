//! [`Turns`]: lets the callers of one key proceed one after the other, so that they do not race.
//!
//! A turn only saves requests. All writes stay conditional, so a caller can safely lose its turn.

use std::{
    collections::{BTreeMap, HashMap},
    future::poll_fn,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Poll, Waker},
    time::Duration,
};

use futures_util::future::{Either, select};

use crate::{Clock, Key};

/// The time between two looks of a waiter at the first caller, which must respond to one of them.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The queues of the keys that have a caller. The callers of a key share an `S`.
#[derive(Default)]
pub struct Turns<S = ()>(Mutex<HashMap<Key, Arc<Mutex<Queue<S>>>>>);

#[derive(Default)]
struct Queue<S> {
    /// The callers that want the turn, by their tickets. The first one has it.
    line: BTreeMap<u64, Option<Waker>>,
    last_ticket: u64,
    /// Grows when the turn moves, and when its caller is polled in a request.
    progress: u64,
    shared: S,
}

/// One caller of a key. Dropping it ends its turn.
pub struct Place<S = ()> {
    turns: Arc<Turns<S>>,
    key: Key,
    /// `None` only during the drop.
    queue: Option<Arc<Mutex<Queue<S>>>>,
    /// 0 until the caller asks for the turn.
    ticket: u64,
    is_alone: bool,
}

impl<S: Default> Turns<S> {
    /// Adds a caller of `key`. It does not ask for the turn yet.
    pub fn enter(self: &Arc<Self>, key: Key) -> Place<S> {
        let queue = lock(&self.0).entry(key.clone()).or_default().clone();
        let is_alone = Arc::strong_count(&queue) == 2;
        Place { turns: self.clone(), key, queue: Some(queue), ticket: 0, is_alone }
    }
}

impl<S> Place<S> {
    /// Returns `true` if the key had no other caller when this one arrived.
    pub fn is_alone(&self) -> bool {
        self.is_alone
    }

    /// Passes the state that the callers of the key share to `access`, which must not wait.
    pub fn shared<T>(&self, access: impl FnOnce(&mut S) -> T) -> T {
        access(&mut self.queue().shared)
    }

    /// Waits until all earlier callers have ended. Returns `true` if it had to wait.
    ///
    /// After about a second it passes those that are not polled in [`run`](Self::run), as in a
    /// `buffered` stream during the body of its loop. A slow request keeps its turn, or the callers
    /// would race on a slow store.
    pub async fn take_turn(&mut self, clock: &dyn Clock) -> bool {
        if self.has_turn(None) {
            return false;
        }
        let mut seen = None;
        loop {
            let turn =
                poll_fn(|cx| if self.has_turn(Some(cx.waker())) { Poll::Ready(()) } else { Poll::Pending });
            if let Either::Left(_) = select(turn, clock.sleep(CHECK_INTERVAL)).await {
                return true;
            }
            let mut queue = self.queue();
            let woken = match seen.replace(queue.progress) == Some(queue.progress) {
                // Those that are polled line up again.
                true => Vec::from_iter(std::mem::take(&mut queue.line).into_values().flatten()),
                false => Vec::from_iter(queue.first_waker()),
            };
            queue.progress += u64::from(queue.line.is_empty());
            drop(queue);
            woken.into_iter().for_each(Waker::wake);
        }
    }

    /// Awaits a request, and shows the waiters that this caller is polled.
    pub async fn run<T>(&self, request: impl Future<Output = T>) -> T {
        let mut request = pin!(request);
        poll_fn(|context| {
            let result = request.as_mut().poll(context);
            let mut queue = self.queue();
            if let Some(mut first) = queue.line.first_entry().filter(|first| *first.key() == self.ticket) {
                first.insert(result.is_pending().then(|| context.waker().clone()));
                queue.progress += 1;
            }
            result
        })
        .await
    }

    /// Lines up, unless the caller is in the line. Returns `true` if it is the first one.
    fn has_turn(&mut self, waker: Option<&Waker>) -> bool {
        let mut queue = lock(self.queue.as_ref().expect("only the drop takes the queue"));
        if !queue.line.contains_key(&self.ticket) {
            queue.last_ticket += 1;
            self.ticket = queue.last_ticket;
        }
        queue.line.insert(self.ticket, waker.cloned());
        queue.line.keys().next() == Some(&self.ticket)
    }

    fn queue(&self) -> MutexGuard<'_, Queue<S>> {
        lock(self.queue.as_ref().expect("only the drop takes the queue"))
    }
}

impl<S> Queue<S> {
    fn first_waker(&self) -> Option<Waker> {
        self.line.values().next()?.clone()
    }
}

impl<S> Drop for Place<S> {
    fn drop(&mut self) {
        let mut queue = self.queue();
        let had_turn = queue.line.keys().next() == Some(&self.ticket);
        queue.progress += u64::from(had_turn);
        let _own = queue.line.remove(&self.ticket);
        let next = queue.first_waker().filter(|_| had_turn);
        drop(queue);
        let mut queues = lock(&self.turns.0);
        // Under the lock, so that two callers cannot both count the reference of the other.
        let is_last = self.queue.take().is_some_and(|queue| Arc::strong_count(&queue) == 2);
        let _removed = is_last.then(|| queues.remove(&self.key));
        drop(queues);
        next.into_iter().for_each(Waker::wake);
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::SystemClock;

    #[test]
    fn dropped_callers_block_no_other_and_leave_no_queue() {
        let turns = Arc::<Turns>::default();
        let mut places = ["a", "a", "a", "b"].map(|key| turns.enter(Key::new(key).unwrap()));
        let has_turn = places.each_mut().map(|it| it.take_turn(&SystemClock).now_or_never().is_some());
        assert_eq!(has_turn, [true, false, false, true]);
        let [first, second, mut third, other] = places;
        drop((second, first));
        assert!(third.take_turn(&SystemClock).now_or_never().is_some());
        drop((third, other));
        assert!(lock(&turns.0).is_empty());
    }
}
