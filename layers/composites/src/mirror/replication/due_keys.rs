//! The keys that were written in the primary and must be copied.

use std::{
    collections::{BTreeMap, HashMap},
    fmt,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::future::select;
use leasehold_core::{Backoff, Clock, Key};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::activity::Activity;
use crate::mirror::calls::own_write::OwnWrite;

/// The largest number of keys that are remembered.
const MAX_KEYS: usize = if cfg!(test) { 1_000 } else { 100_000 };
/// The pauses after the failures of a key.
pub(crate) const PAUSES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// The keys whose copy can be older than the value in the primary.
///
/// The set is lost when the process ends, and it is limited. A sync over all keys finds the keys
/// that it lacks.
#[derive(Default)]
pub(crate) struct DueKeys {
    state: Mutex<State>,
    /// Whether a key can be due. Reads check it without the lock.
    has_keys: AtomicBool,
    changed: Notify,
    /// Notified when a claim has ended.
    finished: Notify,
    /// Notified when keys were forgotten, and most of the others are copied.
    needs_sync: Notify,
    pub(crate) activity: Activity,
}

#[derive(Default)]
struct State {
    keys: HashMap<Key, DueKey>,
    /// The keys that no call is copying, by the time at which that can start and by their number.
    queue: BTreeMap<(Duration, u64), Key>,
    last_number: u64,
    /// The number of successful copies.
    copies: u64,
    /// The number of times that a key was not added because the set was full.
    overflows: u64,
    /// The number of overflows before the start of the last complete sync.
    covered_overflows: u64,
}

struct DueKey {
    since: Duration,
    /// Identifies the last write. A copy that started before it does not contain it.
    number: u64,
    is_queued: bool,
    /// The claim of a call that still waits for the deletion guard, if there is one.
    waiting: Weak<()>,
    failures: u32,
    /// Whether copying has failed since the last write.
    is_tried: bool,
    /// The first write of this process that the primary has acknowledged, unless copying has failed
    /// since.
    own_write: Option<OwnWrite>,
}

/// A key that a caller of [`DueKeys::next`] copies now.
#[derive(Debug)]
pub(crate) struct Claim {
    pub(crate) key: Key,
    number: u64,
    /// Shows that the call was not dropped, as it is with its runtime.
    _alive: Arc<()>,
}

/// The state of the set at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Backlog {
    pub(crate) keys: usize,
    /// How long the oldest key is due.
    pub(crate) oldest: Option<Duration>,
    pub(crate) has_overflowed: bool,
}

impl DueKeys {
    /// Adds a key. Its copying can start immediately.
    pub(crate) fn insert(&self, key: &Key, own_write: Option<OwnWrite>, now: Duration) {
        self.insert_into(&mut self.state.lock(), key, own_write, now);
    }

    /// Adds a key that the caller is copying. The caller then calls [`finish`](Self::finish).
    ///
    /// Returns `None` if the set is full, or if the key was due already. That can be for a later
    /// write, so the key stays in the queue.
    pub(crate) fn insert_claimed(
        &self,
        key: &Key,
        own_write: Option<OwnWrite>,
        now: Duration,
    ) -> Option<Claim> {
        let state = &mut *self.state.lock();
        let is_new = !state.keys.contains_key(key);
        self.insert_into(state, key, own_write, now);
        let due = state.keys.get_mut(key).filter(|_| is_new)?;
        due.is_queued = false;
        state.queue.remove(&(now, due.number)).map(|key| Claim {
            key,
            number: due.number,
            _alive: Arc::default(),
        })
    }

    fn insert_into(&self, state: &mut State, key: &Key, own_write: Option<OwnWrite>, now: Duration) {
        // The time until the first progress counts from the first key.
        if state.keys.is_empty() {
            self.activity.advance(now)
        } else {
            self.activity.resume()
        }
        state.last_number += 1;
        let number = state.last_number;
        let is_full = state.keys.len() >= MAX_KEYS;
        match state.keys.get_mut(key) {
            // The copying will read the new value. A running call has its evidence already.
            Some(due) if due.is_queued || due.waiting.strong_count() > 0 && due.own_write.is_some() => {
                due.own_write = due.own_write.into_iter().chain(own_write).reduce(OwnWrite::followed_by);
                due.is_tried = false;
                return;
            }
            Some(due) => {
                due.own_write = due.own_write.into_iter().chain(own_write).reduce(OwnWrite::followed_by);
                due.is_tried = false;
                due.number = number;
                due.since = now;
                due.is_queued = true;
            }
            None if is_full => {
                state.overflows += 1;
                self.has_keys.store(true, Ordering::Release);
                return;
            }
            None => {
                let due = DueKey {
                    since: now,
                    number,
                    is_queued: true,
                    waiting: Weak::new(),
                    failures: 0,
                    is_tried: false,
                    own_write,
                };
                state.keys.insert(key.clone(), due);
            }
        }
        state.queue.insert((now, number), key.clone());
        self.has_keys.store(true, Ordering::Release);
        self.changed.notify_one();
    }

    /// Returns `true` if the copy of `key` can be older than a write of this process.
    pub(crate) fn contains(&self, key: &Key) -> bool {
        if !self.has_keys.load(Ordering::Acquire) {
            return false;
        }
        let state = self.state.lock();
        state.overflows != state.covered_overflows || state.keys.contains_key(key)
    }

    /// Works like [`contains`](Self::contains), but ignores the keys that were forgotten.
    pub(crate) fn remembers(&self, key: &Key) -> bool {
        self.has_keys.load(Ordering::Acquire) && self.state.lock().keys.contains_key(key)
    }

    /// Waits until no caller of [`next`](Self::next) copies the last write of `key`.
    pub(crate) async fn wait_until_unclaimed(&self, key: &Key) {
        loop {
            let finished = self.finished.notified();
            if self.state.lock().keys.get(key).is_none_or(|due| due.is_queued) {
                return;
            }
            finished.await;
        }
    }

    /// Waits until a caller of [`next`](Self::next) has tried to copy the current write of `key`.
    ///
    /// Also returns if the key is written again, because that can repeat without an end.
    pub(crate) async fn wait_until_tried(&self, key: &Key) {
        let untried = || self.state.lock().keys.get(key).filter(|due| !due.is_tried).map(|due| due.number);
        let Some(number) = untried() else { return };
        loop {
            let finished = self.finished.notified();
            if untried() != Some(number) {
                return;
            }
            finished.await;
        }
    }

    /// Returns the number of the last write of any key.
    pub(crate) fn last_write(&self) -> u64 {
        self.state.lock().last_number
    }

    /// Records that the deletion guard is open, and returns the [last write](Self::last_write).
    ///
    /// A later write needs another copy of `key`.
    pub(crate) fn start_copy(&self, key: &Key) -> u64 {
        let mut state = self.state.lock();
        if let Some(due) = state.keys.get_mut(key) {
            due.waiting = Weak::new();
        }
        state.last_number
    }

    /// Waits until `count` more keys can be remembered, or until the replica makes no progress.
    ///
    /// Puts do not wait, and can take each free place. So it also ends after twice as many copies.
    pub(crate) async fn wait_for_capacity(&self, count: usize, clock: &dyn Clock) {
        let enough_replicas = self.state.lock().copies + 2 * count as u64;
        let is_full = || {
            let state = self.state.lock();
            state.keys.len() + count.min(MAX_KEYS) > MAX_KEYS && state.copies < enough_replicas
        };
        let has_capacity = async {
            loop {
                let finished = self.finished.notified();
                if !is_full() {
                    return;
                }
                finished.await;
            }
        };
        if is_full() {
            self.activity.wait(clock, Duration::ZERO, has_capacity).await;
        }
    }

    /// Lets the keys start now that were written again during the pause after a failure.
    pub(crate) fn end_pauses(&self, now: Duration) {
        let mut state = self.state.lock();
        for ((start, number), key) in state.queue.split_off(&(now, 0)) {
            let start = if state.keys[&key].is_tried { start } else { now };
            state.queue.insert((start, number), key);
        }
        self.changed.notify_one();
    }

    /// Returns the write of `key` by this process that the primary has just acknowledged, if there
    /// is one.
    pub(crate) fn own_write(&self, key: &Key) -> Option<OwnWrite> {
        self.state.lock().keys.get(key)?.own_write
    }

    /// Waits for a key that can be copied now. The caller then calls [`finish`](DueKeys::finish).
    pub(crate) async fn next(&self, clock: &dyn Clock) -> Claim {
        loop {
            let pause = match self.claim(clock.monotonic()) {
                Ok(claim) => return claim,
                Err(pause) => pause,
            };
            let changed = std::pin::pin!(self.changed.notified());
            match pause {
                Some(pause) => _ = select(changed, clock.sleep(pause)).await,
                None => changed.await,
            }
        }
    }

    /// Returns the next key, or the time until one can be copied.
    fn claim(&self, now: Duration) -> Result<Claim, Option<Duration>> {
        let mut state = self.state.lock();
        let Some(entry) = state.queue.first_entry() else { return Err(None) };
        let (start, number) = *entry.key();
        if start > now {
            return Err(Some(start.saturating_sub(now)));
        }
        let key = entry.remove();
        let due = state.keys.get_mut(&key).expect("each queued key is in the map");
        let alive = Arc::default();
        (due.is_queued, due.waiting) = (false, Arc::downgrade(&alive));
        Ok(Claim { key, number, _alive: alive })
    }

    /// Removes a key after it was copied. After a failure, the key is due again after a pause.
    pub(crate) fn finish(&self, Claim { key, number, .. }: Claim, is_copied: bool, now: Duration) {
        let mut state = self.state.lock();
        let state = &mut *state;
        state.copies += u64::from(is_copied);
        self.finished.notify_waiters();
        // If the key was written again in the meantime, it is in the queue already.
        let Some(due) = state.keys.get_mut(&key).filter(|due| due.number == number) else { return };
        if is_copied {
            state.keys.remove(&key);
            self.update_has_keys(state);
            if state.overflows != state.covered_overflows && state.keys.len() < MAX_KEYS / 2 {
                self.needs_sync.notify_one();
            }
            return;
        }
        let pause = PAUSES.delay(due.failures);
        due.failures += 1;
        due.is_tried = true;
        // The primary could be replaced by an old clone during a long outage.
        due.own_write = None;
        due.is_queued = true;
        state.queue.insert((now + pause, number), key);
        self.changed.notify_one();
    }

    /// Returns the keys whose copying has not failed since their last write.
    ///
    /// Each has the result of [`own_write`](Self::own_write).
    pub(crate) fn untried(&self) -> Vec<(Key, Option<OwnWrite>)> {
        let state = self.state.lock();
        let untried = state.keys.iter().filter(|(_, due)| !due.is_tried);
        untried.map(|(key, due)| (key.clone(), due.own_write)).collect()
    }

    pub(crate) fn backlog(&self, now: Duration) -> Backlog {
        let state = self.state.lock();
        let oldest = state.keys.values().map(|due| due.since).min();
        Backlog {
            keys: state.keys.len(),
            oldest: oldest.map(|since| now.saturating_sub(since)),
            has_overflowed: state.overflows != state.covered_overflows,
        }
    }

    /// Waits until a sync should find the keys that were forgotten.
    pub(crate) async fn wait_until_sync_is_needed(&self) {
        self.needs_sync.notified().await;
    }

    /// Returns `true` if keys were forgotten because too many were due.
    pub(crate) fn has_overflowed(&self) -> bool {
        let state = self.state.lock();
        state.overflows != state.covered_overflows
    }

    /// Returns the number of overflows, for [`cover`](DueKeys::cover).
    pub(crate) fn overflows(&self) -> u64 {
        self.state.lock().overflows
    }

    /// Records that a sync has compared all keys. It started after this number of overflows.
    pub(crate) fn cover(&self, overflows: u64) {
        let mut state = self.state.lock();
        state.covered_overflows = state.covered_overflows.max(overflows);
        self.update_has_keys(&state);
    }

    fn update_has_keys(&self, state: &State) {
        let has_keys = !state.keys.is_empty() || state.overflows != state.covered_overflows;
        self.has_keys.store(has_keys, Ordering::Release);
    }
}

impl fmt::Debug for DueKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DueKeys({})", self.state.lock().keys.len())
    }
}
