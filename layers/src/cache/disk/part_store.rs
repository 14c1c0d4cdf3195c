//! Reads and writes parts. A failure of the disk is a miss and never fails a read of the caller.

use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use futures_util::stream::StreamExt;
use leasehold_core::{
    Body, Bytes, DeleteOptions, Error, ErrorKind, GetOptions, GetResult, ListOptions, PutOptions,
    StorageAdapter,
};

use super::{
    part::{KeyId, PartId},
    part_index::PartIndex,
};
use crate::cache::entries::CacheCounters;

pub(super) struct PartStore {
    /// Returns an error if a part was damaged.
    pub(super) disk: Arc<dyn StorageAdapter>,
    pub(super) index: PartIndex,
    pub(super) counters: Arc<CacheCounters>,
    /// `true` after the first failure, which is the only one that is logged.
    pub(super) has_failed: AtomicBool,
}

impl PartStore {
    /// Returns the stored parts of all versions of a key.
    pub(super) async fn parts_of(&self, key: KeyId) -> Vec<PartId> {
        let mut parts = Vec::new();
        let mut entries = self.disk.list(ListOptions::prefix(key.prefix()));
        while let Some(entry) = entries.next().await {
            match entry {
                Ok(entry) => parts.extend(PartId::parse(&entry.key)),
                Err(error) => {
                    self.record_failure(&error);
                    break;
                }
            }
        }
        parts
    }

    /// Reads a range of a part of `size` bytes.
    ///
    /// Returns `None` if the part does not exist, is damaged or cannot be read.
    pub(super) async fn read(&self, part: PartId, size: u64, range: Range<u64>) -> Option<Bytes> {
        let is_whole = range == (0..size);
        let options = if is_whole { GetOptions::default() } else { GetOptions::default().range(range) };
        let bytes = match self.disk.get(&part.name(), options).await {
            Ok(GetResult::Found(object)) if object.metadata.size == size => object.body.receive(size).await,
            Ok(GetResult::Found(_)) => Err(Error::new(ErrorKind::Corrupt, "the part has a wrong size")),
            Ok(_) => {
                self.index.remove(&part);
                return None;
            }
            Err(error) => Err(error),
        };
        match bytes {
            Ok(bytes) => {
                self.index.record_use(&part);
                self.counters.disk_reads.fetch_add(1, Relaxed);
                Some(bytes)
            }
            Err(error) => {
                self.record_failure(&error);
                None
            }
        }
    }

    /// Writes a part, after it has deleted others to make space. On a full disk, the cache shrinks.
    ///
    /// Returns `false` if a part could not be deleted.
    pub(super) async fn write(&self, part: PartId, bytes: Bytes) -> bool {
        let mut evicted = self.index.insert(part, bytes.len() as u64);
        let is_rejected = evicted.contains(&part);
        evicted.retain(|evicted| *evicted != part);
        if !self.delete_evicted(evicted).await {
            self.index.remove(&part);
            return false;
        }
        // Another read or process may have written the part already. Its content is the same.
        if is_rejected || self.is_stored(part, bytes.len() as u64).await {
            return true;
        }
        match self.disk.put(&part.name(), Body::from_bytes(bytes), PutOptions::default()).await {
            Ok(_) => {
                self.counters.disk_writes.fetch_add(1, Relaxed);
            }
            Err(error) => {
                self.index.remove(&part);
                self.record_failure(&error);
                if error.kind() == ErrorKind::StorageFull && self.index.shrink() {
                    return self.scan().await;
                }
            }
        }
        true
    }

    async fn is_stored(&self, part: PartId, size: u64) -> bool {
        let metadata = self.disk.head(&part.name()).await;
        matches!(metadata, Ok(Some(metadata)) if metadata.size == size)
    }

    /// Deletes a part. Returns `false` if this fails.
    pub(super) async fn delete(&self, part: PartId) -> bool {
        self.index.remove(&part);
        let deleted = self.disk.delete(&part.name(), DeleteOptions::default()).await;
        deleted.inspect_err(|error| self.record_failure(error)).is_ok()
    }

    async fn delete_evicted(&self, evicted: Vec<PartId>) -> bool {
        for part in evicted {
            if !self.delete(part).await {
                return false;
            }
            self.counters.disk_evictions.fetch_add(1, Relaxed);
        }
        true
    }

    /// Updates the index with the parts that are on the disk, and deletes those above the size
    /// limit.
    ///
    /// Returns `false` if this fails.
    pub(super) async fn scan(&self) -> bool {
        self.index.start_scan();
        let mut entries = self.disk.list(ListOptions::default());
        while let Some(entry) = entries.next().await {
            let entry = match entry {
                Ok(entry) => entry,
                Err(error) => {
                    self.record_failure(&error);
                    return false;
                }
            };
            // Other files in the directory are not ours to delete.
            let Some(part) = PartId::parse(&entry.key) else { continue };
            let evicted = self.index.insert(part, entry.metadata.size);
            if !self.delete_evicted(evicted).await {
                return false;
            }
        }
        self.index.finish_scan();
        true
    }

    pub(super) fn record_failure(&self, error: &Error) {
        self.counters.disk_errors.fetch_add(1, Relaxed);
        if !self.has_failed.swap(true, Relaxed) {
            tracing::warn!(%error, "the disk of the cache failed; reads continue without it");
        }
    }
}
