//! The reads and writes in flight for each key.
//!
//! `invalidation` uses this state to keep old values out of the cache, and `shared_request` to let
//! concurrent reads of a key share one request.

use std::{
    collections::{HashMap, hash_map::RandomState},
    fmt,
    hash::BuildHasher,
    sync::Arc,
    time::Duration,
};

use futures_util::future::{BoxFuture, Shared, WeakShared};
use leasehold_core::{Key, Result};
use parking_lot::{Mutex, MutexGuard};

use super::entries::CacheEntries;

/// The number of locks. Keys are distributed among them by their hash.
const PARTITIONS: usize = 64;

/// The calls in flight by key, and the cached entries that they change.
///
/// `T` is the result of a shared request. Keys without a call in flight take no memory.
pub(super) struct InFlight<T: Clone> {
    partitions: Box<[Mutex<Partition<T>>]>,
    hasher: RandomState,
    pub(super) entries: CacheEntries,
}

pub(super) type Partition<T> = HashMap<Key, KeyState<T>>;

/// The calls in flight for one key.
pub(super) struct KeyState<T: Clone> {
    /// Changes when a write starts and when it ends.
    pub(super) epoch: u64,
    pub(super) writes: usize,
    pub(super) reads: usize,
    /// The identifier of the most recent shared request.
    pub(super) last_request_id: u64,
    pub(super) request: Option<SharedRequestState<T>>,
}

/// A request that several reads wait for. Any of them can drive it.
pub(super) type SharedRequest<T> = Shared<BoxFuture<'static, Result<T>>>;

/// The request that reads of a key can join.
pub(super) struct SharedRequestState<T: Clone> {
    pub(super) id: u64,
    pub(super) epoch: u64,
    pub(super) created_at: Duration,
    pub(super) is_started: bool,
    /// Whether a second read has joined it.
    pub(super) is_joined: bool,
    /// Held weakly, so that the request is dropped with the last read that waits for it.
    pub(super) request: WeakShared<BoxFuture<'static, Result<T>>>,
}

impl<T: Clone> Default for KeyState<T> {
    fn default() -> Self {
        Self { epoch: 0, writes: 0, reads: 0, last_request_id: 0, request: None }
    }
}

impl<T: Clone> InFlight<T> {
    pub(super) fn new(entries: CacheEntries) -> Arc<Self> {
        let partitions = (0..PARTITIONS).map(|_| Mutex::default()).collect();
        Arc::new(Self { partitions, hasher: RandomState::new(), entries })
    }

    /// Locks the partition that holds the state of `key`.
    pub(super) fn partition(&self, key: &Key) -> MutexGuard<'_, Partition<T>> {
        self.partitions[self.hasher.hash_one(key) as usize % PARTITIONS].lock()
    }

    /// Updates the state of `key` after a call has ended, and removes it if that was the last one.
    pub(super) fn finish(&self, key: &Key, update: impl FnOnce(&mut KeyState<T>)) {
        let mut partition = self.partition(key);
        let Some(state) = partition.get_mut(key) else { return };
        update(state);
        if state.writes == 0 && state.reads == 0 {
            partition.remove(key);
        }
    }

    /// Returns the number of keys with a call in flight.
    #[cfg(test)]
    pub(super) fn key_count(&self) -> usize {
        self.partitions.iter().map(|partition| partition.lock().len()).sum()
    }
}

impl<T: Clone> fmt::Debug for InFlight<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.entries, f)
    }
}
