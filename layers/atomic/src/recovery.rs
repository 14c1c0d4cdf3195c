//! [`Recovery`]: frees the keys of a write that was dropped after it had found intents.
//!
//! An intent adds reads to each call until a write replaces it. If they do not fit into the
//! deadline of the caller, no write would ever do that.

use std::{collections::BTreeSet, mem, sync::Arc};

use futures_util::future::join_all;
use leasehold_core::Key;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::{blockers::Blockers, storage::Storage, tasks::Tasks};

/// The number of dropped writes whose keys a handle frees at the same time.
const MAX_RUNNING: usize = 16;

/// The tasks that free keys.
#[derive(Debug)]
pub(crate) struct Recovery {
    storage: Arc<Storage>,
    blockers: Arc<Blockers>,
    permits: Arc<Semaphore>,
    tasks: Tasks,
}

/// The keys on which one write has found intents. Dropping it starts a task for them.
#[derive(Debug)]
pub(crate) struct FoundIntents<'a> {
    recovery: &'a Recovery,
    keys: Mutex<BTreeSet<Key>>,
}

impl Recovery {
    pub(crate) fn new(storage: Arc<Storage>, blockers: Arc<Blockers>) -> Self {
        Self { storage, blockers, permits: Arc::new(Semaphore::new(MAX_RUNNING)), tasks: Tasks::default() }
    }

    /// Returns the guard for a write that begins.
    pub(crate) fn guard(&self) -> FoundIntents<'_> {
        FoundIntents { recovery: self, keys: Mutex::default() }
    }

    /// Starts a task if that is possible. If not, or if it fails, the next write finds the intents.
    fn start(&self, keys: BTreeSet<Key>) {
        let Ok(permit) = self.permits.clone().try_acquire_owned() else { return };
        let (storage, blockers) = (self.storage.clone(), self.blockers.clone());
        let free = async move {
            join_all(keys.iter().map(|key| blockers.free(&storage, key))).await;
            drop(permit);
        };
        self.tasks.start(&self.storage.environment, free);
    }
}

impl FoundIntents<'_> {
    pub(crate) fn add(&self, key: &Key) {
        self.keys.lock().insert(key.clone());
    }

    /// Forgets the keys, because the write needs no help with them.
    pub(crate) fn clear(&self) {
        self.keys.lock().clear();
    }
}

impl Drop for FoundIntents<'_> {
    fn drop(&mut self) {
        let keys = mem::take(self.keys.get_mut());
        if !keys.is_empty() {
            self.recovery.start(keys);
        }
    }
}
