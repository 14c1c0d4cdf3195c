//! The last record of each lease that this process has read.
//!
//! A released record in the cache saves the read before an acquire. A held one lets the next
//! request continue an interrupted wait. A stale entry is harmless, because the write that is based
//! on it conflicts.

use std::{
    collections::HashMap,
    sync::atomic::{AtomicUsize, Ordering},
};

use parking_lot::Mutex;

use super::machine::ObservedRecord;

/// The maximum number of leases without a reservation. Beyond it the cache is cleared, which
/// restarts each wait.
const MAX_LEASES: usize = 4096;

#[derive(Default)]
pub(crate) struct RecordCache {
    leases: Mutex<HashMap<String, ObservedRecord>>,
    reserved: AtomicUsize,
}

impl RecordCache {
    /// Raises the maximum number of leases by `count`.
    pub(crate) fn reserve(&self, count: usize) {
        self.reserved.fetch_add(count, Ordering::Relaxed);
    }

    pub(crate) fn get(&self, name: &str) -> Option<ObservedRecord> {
        self.leases.lock().get(name).cloned()
    }

    /// Stores the record of the lease `name`, or removes it.
    pub(crate) fn put(&self, name: &str, observed: Option<ObservedRecord>) {
        let mut leases = self.leases.lock();
        match observed {
            Some(observed) => {
                if leases.len() >= MAX_LEASES + self.reserved.load(Ordering::Relaxed)
                    && !leases.contains_key(name)
                {
                    leases.clear();
                }
                leases.insert(name.to_owned(), observed);
            }
            None => drop(leases.remove(name)),
        }
    }
}
