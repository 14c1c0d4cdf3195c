//! [`KeyLocks`]: lets the writers of one handle use a key one after the other.
//!
//! Correctness does not depend on these locks. Without them, a batch would conflict with the task
//! that still finishes the previous one. So a lock can expire. It must, because its holder can be
//! on a runtime that no thread runs.

use std::{
    collections::{BTreeMap, HashMap},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use futures_util::future::select;
use leasehold_core::{Clock, Key};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The queues of the keys that have writers.
#[derive(Debug)]
pub(crate) struct KeyLocks {
    clock: Arc<dyn Clock>,
    /// The time after which a lock passes to the next writer.
    ttl: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    next_ticket: u64,
    queues: HashMap<Key, Queue>,
}

#[derive(Debug)]
struct Queue {
    /// The writers by their tickets. The first one holds the lock.
    writers: BTreeMap<u64, Arc<Notify>>,
    expires: Duration,
}

/// The locks of some keys. They are released when it is dropped.
#[derive(Debug)]
pub(crate) struct LockedKeys {
    locks: Arc<KeyLocks>,
    keys: Vec<Key>,
    ticket: u64,
}

impl KeyLocks {
    pub(crate) fn new(clock: Arc<dyn Clock>, ttl: Duration) -> Arc<Self> {
        Arc::new(Self { clock, ttl, state: Mutex::default() })
    }

    /// Waits for the locks of `keys`.
    pub(crate) async fn lock(self: &Arc<Self>, keys: &[Key]) -> LockedKeys {
        let changed = Arc::new(Notify::new());
        let locked =
            LockedKeys { locks: self.clone(), keys: keys.to_vec(), ticket: self.enter(keys, &changed) };
        while let Some(wait) = locked.time_to_wait() {
            select(pin!(changed.notified()), self.clock.sleep(wait)).await;
        }
        locked
    }

    /// Enters all queues in one step, which prevents deadlocks. Returns the ticket.
    fn enter(&self, keys: &[Key], changed: &Arc<Notify>) -> u64 {
        let expires = self.clock.monotonic().saturating_add(self.ttl);
        let mut state = self.state.lock();
        state.next_ticket += 1;
        let ticket = state.next_ticket;
        for key in keys {
            let queue =
                state.queues.entry(key.clone()).or_insert(Queue { writers: BTreeMap::new(), expires });
            queue.writers.insert(ticket, changed.clone());
        }
        ticket
    }
}

impl LockedKeys {
    /// Lets the locks expire after `ttl`, if that is earlier than they would.
    pub(crate) fn expire_after(&self, ttl: Duration) {
        self.for_each_queue(|queue, now| {
            if queue.holder() == Some(self.ticket) {
                queue.expires = queue.expires.min(now.saturating_add(ttl));
                queue.notify_first_two();
            }
        });
    }

    /// Removes expired holders. Returns the time until the next one expires, or `None` if no other
    /// writer is ahead.
    fn time_to_wait(&self) -> Option<Duration> {
        let mut waits = Vec::new();
        self.for_each_queue(|queue, now| {
            let other_holder = |queue: &Queue| queue.holder().filter(|holder| *holder < self.ticket);
            if let Some(holder) = other_holder(queue).filter(|_| now >= queue.expires) {
                queue.remove(holder, now.saturating_add(self.locks.ttl));
            }
            waits.extend(other_holder(queue).map(|_| queue.expires.saturating_sub(now)));
        });
        waits.into_iter().min()
    }

    fn for_each_queue(&self, mut visit: impl FnMut(&mut Queue, Duration)) {
        let now = self.locks.clock.monotonic();
        let queues = &mut self.locks.state.lock().queues;
        for key in &self.keys {
            let Some(queue) = queues.get_mut(key) else { continue };
            visit(queue, now);
            if queue.writers.is_empty() {
                queues.remove(key);
            }
        }
    }
}

impl Drop for LockedKeys {
    fn drop(&mut self) {
        self.for_each_queue(|queue, now| queue.remove(self.ticket, now.saturating_add(self.locks.ttl)));
    }
}

impl Queue {
    fn holder(&self) -> Option<u64> {
        self.writers.keys().next().copied()
    }

    /// Removes a writer. If it holds the lock, the next one holds it until `expires`.
    fn remove(&mut self, ticket: u64, expires: Duration) {
        if self.holder() == Some(ticket) {
            self.expires = expires;
        }
        self.writers.remove(&ticket);
        self.notify_first_two();
    }

    /// Wakes the holder, and the writer that replaces it if the lock expires early.
    fn notify_first_two(&self) {
        self.writers.values().take(2).for_each(|writer| writer.notify_one());
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, future::join_all};
    use leasehold_testkit::callers::paused_environment;
    use tokio::time::{Instant, sleep};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn locks_and_keys() -> (Arc<KeyLocks>, [Key; 2]) {
        (KeyLocks::new(paused_environment().clock, 3 * SECOND), ["a", "b"].map(|key| Key::new(key).unwrap()))
    }

    #[tokio::test(start_paused = true)]
    async fn lock_that_is_cancelled_or_released_leaves_no_entry() {
        let (locks, keys) = locks_and_keys();
        let held = locks.lock(&keys[1..]).await;
        assert!(locks.lock(&keys).now_or_never().is_none());
        assert_eq!(locks.state.lock().queues.len(), 1);
        drop(held);
        assert!(locks.state.lock().queues.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn lock_that_expires_passes_to_one_writer_at_a_time() {
        let ((locks, keys), start) = (locks_and_keys(), Instant::now());
        let _stalled = locks.lock(&keys).await;
        let write = async |_| {
            let _locked = locks.lock(&keys).await;
            let acquired = start.elapsed().as_secs();
            sleep(2 * SECOND).await;
            acquired
        };
        assert_eq!(join_all((0..4).map(write)).await, [3, 5, 7, 9]);
    }
}
