//! Invalidation: a write removes the entry of its key, and a read cannot bring an old value back.
//!
//! The *epoch* of a key changes when a write starts and when it ends. The result of a read is only
//! cached if no write is in flight and the epoch is the same as at the start of the read.

use std::{sync::Arc, time::Duration};

use leasehold_core::{Key, Metadata};

use super::{
    entries::CacheEntries,
    in_flight::{InFlight, KeyState},
    known_metadata::KnownMetadata,
};
use crate::cached_read::CachedRead;

/// Keeps `key` out of the cache while its write is in flight.
pub(super) struct InvalidationGuard<T: Clone> {
    in_flight: Arc<InFlight<T>>,
    key: Key,
}

/// A read in flight whose result can be cached.
pub(super) struct ReadGuard<T: Clone> {
    in_flight: Arc<InFlight<T>>,
    key: Key,
    epoch: u64,
    pub(super) started_at: Duration,
}

impl<T: Clone> InFlight<T> {
    /// Removes `key` from the cache. Nothing is cached for it until the returned guard is dropped.
    pub(super) fn invalidate(self: &Arc<Self>, key: &Key) -> InvalidationGuard<T> {
        let mut partition = self.partition(key);
        let state = partition.entry(key.clone()).or_default();
        state.writes += 1;
        state.epoch += 1;
        self.entries.remove(key);
        InvalidationGuard { in_flight: self.clone(), key: key.clone() }
    }

    /// Registers a read of `key`.
    pub(super) fn start_read(self: &Arc<Self>, key: &Key) -> ReadGuard<T> {
        let mut partition = self.partition(key);
        self.start_read_in(partition.entry(key.clone()).or_default(), key)
    }

    /// Registers a read of `key`, whose state is already locked.
    pub(super) fn start_read_in(self: &Arc<Self>, state: &mut KeyState<T>, key: &Key) -> ReadGuard<T> {
        state.reads += 1;
        ReadGuard {
            in_flight: self.clone(),
            key: key.clone(),
            epoch: state.epoch,
            started_at: self.entries.now(),
        }
    }
}

impl<T: Clone> Drop for InvalidationGuard<T> {
    fn drop(&mut self) {
        self.in_flight.finish(&self.key, |state| {
            state.writes -= 1;
            // Reads that ran during the write may have returned the previous value.
            state.epoch += 1;
        });
    }
}

impl<T: Clone> ReadGuard<T> {
    /// Caches the result of the read, unless a write was in flight since the read started.
    pub(super) fn insert(&self, value: CachedRead) {
        self.insert_requested_at(value, self.started_at);
    }

    /// Works like [`insert`](Self::insert), for a value whose version was requested earlier.
    pub(super) fn insert_requested_at(&self, value: CachedRead, requested_at: Duration) {
        self.update(|entries| entries.insert(&self.key, value, requested_at));
    }

    /// Caches only the metadata of the value, under the same condition.
    pub(super) fn insert_metadata(&self, metadata: &Metadata, requested_at: Duration) {
        self.update(|entries| entries.insert_metadata(&self.key, metadata, requested_at));
    }

    fn update(&self, update: impl FnOnce(&CacheEntries)) {
        let partition = self.in_flight.partition(&self.key);
        if partition.get(&self.key).is_some_and(|state| state.writes == 0 && state.epoch == self.epoch) {
            update(&self.in_flight.entries);
        }
    }

    /// Returns `true` if several reads wait for the running request of the key.
    pub(super) fn is_shared(&self) -> bool {
        let partition = self.in_flight.partition(&self.key);
        let request = partition.get(&self.key).and_then(|state| state.request.as_ref());
        request.is_some_and(|request| request.is_started && request.is_joined)
    }

    /// Returns metadata of the key that can be used without asking the store.
    pub(super) fn known_metadata(&self) -> Option<KnownMetadata> {
        self.in_flight.entries.known_metadata(&self.key).map(|known| (*known).clone())
    }
}

impl<T: Clone> Drop for ReadGuard<T> {
    fn drop(&mut self) {
        self.in_flight.finish(&self.key, |state| state.reads -= 1);
    }
}
