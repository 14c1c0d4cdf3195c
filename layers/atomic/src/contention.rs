//! [`Contention`]: slows down batches whose keys other processes write, too.
//!
//! A failed attempt is expensive if the store limits the writes of a key, as R2 does: its intents
//! and their removal each use up a second. The layer does not know such limits, but it can measure
//! the time of an attempt.

use std::{collections::HashMap, time::Duration};

use leasehold_core::Key;
use parking_lot::Mutex;

/// The number of keys that a handle remembers.
const MAX_KEYS: usize = 1024;
/// The longest delay, as a multiple of the time of an attempt.
const MAX_FACTOR: u32 = 8;
const MAX_DELAY: Duration = Duration::from_secs(5);

/// The delay between the attempts of batches with recent conflicts, by their first key.
///
/// It outlasts a call, because a transaction is retried with a new one.
#[derive(Debug, Default)]
pub(crate) struct Contention(Mutex<HashMap<Key, Duration>>);

impl Contention {
    /// Returns the delay before the next attempt, or `None` without recent conflicts.
    pub(crate) fn delay(&self, key: &Key) -> Option<Duration> {
        self.0.lock().get(key).copied()
    }

    /// Doubles the delay after an attempt that has met another batch, and has taken `time`.
    pub(crate) fn record_conflict(&self, key: &Key, time: Duration) {
        let mut delays = self.0.lock();
        if delays.len() == MAX_KEYS && !delays.contains_key(key) {
            delays.clear();
        }
        let delay = delays.entry(key.clone()).or_default();
        let limit = time.saturating_mul(MAX_FACTOR).max(*delay).min(MAX_DELAY);
        *delay = time.max(*delay).saturating_mul(2).min(limit);
    }

    /// Halves the delay after a commit, and forgets it once it is shorter than the attempt.
    pub(crate) fn record_commit(&self, key: &Key, time: Duration) {
        let mut delays = self.0.lock();
        let Some(delay) = delays.get_mut(key) else { return };
        *delay /= 2;
        if *delay <= time {
            delays.remove(key);
        }
    }
}
