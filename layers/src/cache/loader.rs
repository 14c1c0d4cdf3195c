//! Reads values from the store and adds them to the cache.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use leasehold_core::{GetOptions, GetResult, Key, Object, Result, StorageAdapter};
use parking_lot::Mutex;

use super::{
    disk::{DiskCache, Fetched},
    entries::{CacheCounters, CacheEntry},
    invalidation::ReadGuard,
};
use crate::cached_read::CachedRead;

/// Reads whole values from the store.
#[derive(Debug)]
pub(super) struct Loader {
    pub(super) max_value_bytes: u64,
    pub(super) max_shared_bytes: u64,
    /// `true` if an unchanged version means that the attributes are unchanged too.
    pub(super) has_unique_versions: bool,
    pub(super) counters: Arc<CacheCounters>,
    pub(super) inner: Arc<dyn StorageAdapter>,
    pub(super) disk: Option<Arc<DiskCache>>,
}

/// The result of a shared request.
#[derive(Clone, Debug)]
pub(super) enum Loaded {
    /// The value was read from the store, or it does not exist.
    Value(CachedRead),
    /// The cached value or the one on the disk is current.
    Unchanged(CachedRead),
    /// The value was not cached in memory. Only the first of the waiting reads can take its body.
    ///
    /// It comes with `true` if the value was on the disk.
    Uncached(Arc<Mutex<Option<(Object, bool)>>>),
}

impl Loader {
    pub(super) fn record_load(&self) {
        self.counters.loads.fetch_add(1, Relaxed);
    }

    /// Reads the whole value, or revalidates `entry`, and caches the result.
    pub(super) async fn load(
        self: Arc<Self>,
        key: Key,
        entry: Option<Arc<CacheEntry>>,
        read: ReadGuard<Loaded>,
    ) -> Result<Loaded> {
        let cached = entry.as_ref().and_then(|entry| Some((entry.value.metadata()?, &entry.value)));
        let mut options = GetOptions::default();
        match cached {
            Some((metadata, _)) if self.has_unique_versions => {
                options = options.if_none_match(metadata.version.clone());
            }
            // The attributes may have changed although the version has not, so read both.
            Some((metadata, CachedRead::Value(_, bytes))) => {
                self.record_load();
                match self.inner.head(&key).await? {
                    Some(current)
                        if current.version == metadata.version && current.size == bytes.len() as u64 =>
                    {
                        let value = CachedRead::Value(current, bytes.clone());
                        read.insert(value.clone());
                        return Ok(Loaded::Unchanged(value));
                    }
                    Some(_) => {}
                    None => return Ok(insert(&read, CachedRead::Absent)),
                }
            }
            _ => {}
        }
        let fetched = match (&self.disk, cached) {
            (Some(disk), None) => disk.get(&key, options, read.known_metadata(), read.started_at).await?,
            _ => Fetched::from_home(self.request(&key, options).await?, read.started_at),
        };
        match fetched.result {
            GetResult::NotFound => Ok(insert(&read, CachedRead::Absent)),
            GetResult::NotModified => match cached {
                Some((_, value)) => {
                    read.insert(value.clone());
                    Ok(Loaded::Unchanged(value.clone()))
                }
                // An unexpected response to an unconditional get. Each caller repeats its own get.
                None => Ok(Loaded::Uncached(Arc::default())),
            },
            GetResult::Found(object) if self.is_cacheable(&object) => {
                let Object { metadata, body, .. } = object;
                let bytes = body.receive(self.max_value_bytes).await?;
                let value = CachedRead::compact(metadata, bytes);
                read.insert_requested_at(value.clone(), fetched.requested_at);
                Ok(if fetched.is_hit { Loaded::Unchanged(value) } else { Loaded::Value(value) })
            }
            GetResult::Found(object) => {
                read.insert_metadata(&object.metadata, fetched.requested_at);
                if !fetched.is_hit && object.metadata.size <= self.max_shared_bytes && read.is_shared() {
                    let bytes = object.body.receive(self.max_shared_bytes).await?;
                    return Ok(Loaded::Value(CachedRead::Value(object.metadata, bytes)));
                }
                Ok(Loaded::Uncached(Arc::new(Mutex::new(Some((object, fetched.is_hit))))))
            }
        }
    }

    /// Reads what the caller asked for. Only the metadata is cached, and only if there is a disk.
    ///
    /// Returns `true` if the value was on the disk.
    pub(super) async fn get_uncached(
        &self,
        key: &Key,
        options: GetOptions,
        start_read: impl FnOnce() -> ReadGuard<Loaded>,
    ) -> Result<(GetResult, bool)> {
        let Some(disk) = &self.disk else { return Ok((self.request(key, options).await?, false)) };
        let read = start_read();
        let fetched = disk.get(key, options, read.known_metadata(), read.started_at).await?;
        match &fetched.result {
            GetResult::NotFound => read.insert(CachedRead::Absent),
            GetResult::NotModified => {}
            GetResult::Found(object) => read.insert_metadata(&object.metadata, fetched.requested_at),
        }
        Ok((fetched.result, fetched.is_hit))
    }

    async fn request(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.record_load();
        self.inner.get(key, options).await
    }

    /// Returns `true` if the size of the whole value is known and within the limit.
    pub(super) fn is_cacheable(&self, object: &Object) -> bool {
        object.metadata.size <= self.max_value_bytes && object.body.size() == Some(object.metadata.size)
    }
}

fn insert(read: &ReadGuard<Loaded>, value: CachedRead) -> Loaded {
    read.insert(value.clone());
    Loaded::Value(value)
}
