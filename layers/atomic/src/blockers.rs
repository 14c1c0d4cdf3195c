//! [`Blockers`]: the batches for which the writes of a handle wait, and which they abort after a
//! while.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::try_join_all;
use leasehold_core::{Key, Result};
use parking_lot::Mutex;

use crate::{
    id::Id,
    read::{Pending, read_key},
    storage::{Extent, Storage, StoredRecord},
};

/// The number of batches that a handle remembers.
const MAX_BLOCKERS: usize = 1024;
/// The largest error of the age that a store reports (C15).
const AGE_ERROR: Duration = Duration::from_secs(1);

/// The batches that have blocked a write of one handle.
///
/// The wait for a batch outlasts the call that has begun it. Otherwise calls with a deadline below
/// `abort_after` would never free the keys of a process that has crashed.
#[derive(Debug)]
pub(crate) struct Blockers {
    abort_after: Duration,
    seen: Mutex<BTreeMap<Id, Seen>>,
}

/// The times at which a batch was seen, on the clock of this process.
#[derive(Debug)]
struct Seen {
    first: Duration,
    last: Duration,
}

/// The state of the batches for which a write waits.
#[derive(Debug)]
pub(crate) struct Wait {
    /// One of them had not blocked the handle before.
    pub(crate) is_new: bool,
    /// The time until one of them is overdue. It is zero if an abort was sent.
    pub(crate) remaining: Duration,
}

impl Blockers {
    pub(crate) fn new(abort_after: Duration) -> Self {
        Self { abort_after, seen: Mutex::default() }
    }

    /// Records the batches that block a write, and aborts those that have blocked long enough.
    pub(crate) async fn update(&self, storage: &Storage, pending: &[Pending]) -> Result<Wait> {
        let now = storage.environment.clock.monotonic();
        let is_new = pending.iter().any(|pending| !self.seen.lock().contains_key(&pending.batch));
        let mut remaining = self.abort_after;
        // Several batches can wait for the same record.
        let mut overdue = BTreeMap::new();
        for Pending { batch, record, age } in pending {
            // The age may be wrong, which only aborts a batch early.
            let blocked_for = self.see(*batch, now).max(age.unwrap_or_default().saturating_sub(AGE_ERROR));
            remaining = remaining.min(self.abort_after.saturating_sub(blocked_for));
            if blocked_for >= self.abort_after {
                overdue.insert(record.number, record);
            }
        }
        try_join_all(overdue.values().map(|record| abort(storage, record))).await?;
        Ok(Wait { is_new, remaining })
    }

    /// Takes the next step that frees `key` of an intent, without waiting.
    pub(crate) async fn free(&self, storage: &Storage, key: &Key) -> Result<()> {
        let state = read_key(storage, key, Extent::Whole).await?;
        match state.pending {
            Some(pending) => self.update(storage, &[pending]).await.map(drop),
            None if state.has_intent => storage.put_key(key, state.base, state.value, None).await.map(drop),
            None => Ok(()),
        }
    }

    /// Returns the time since `batch` was first seen.
    fn see(&self, batch: Id, now: Duration) -> Duration {
        let mut seen = self.seen.lock();
        if seen.len() == MAX_BLOCKERS && !seen.contains_key(&batch) {
            let stalest = seen.iter().min_by_key(|(_, seen)| seen.last).map(|(batch, _)| *batch);
            seen.remove(&stalest.expect("the map is full"));
        }
        let times = seen.entry(batch).or_insert(Seen { first: now, last: now });
        times.last = now;
        now.saturating_sub(times.first)
    }
}

/// Aborts the batches that wait for a record, unless one of them commits first.
async fn abort(storage: &Storage, old: &StoredRecord) -> Result<()> {
    // The writer of an intent has finished the last batch of its record, so T5 holds.
    match storage.put_record(old, &old.record.aborting()).await {
        // The next read shows the decision.
        Err(error) if error.is_conflict() || error.is_indeterminate() => Ok(()),
        result => result.map(drop),
    }
}
