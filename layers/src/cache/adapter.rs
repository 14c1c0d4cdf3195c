//! The adapter of the cache: answers reads from memory and invalidates entries on writes.

use std::{
    fmt,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use leasehold_core::{
    BatchOptions, Body, ByteRange, Capabilities, Capability, ChangeStream, DeleteOptions, GetOptions,
    GetResult, Key, Metadata, Operation, Outcome, PutOptions, Result, StorageAdapter, Version, WatchScope,
    async_trait, forward_calls, metric, metrics::Counter,
};

use super::{
    Cache, Mode,
    disk::DiskCache,
    entries::{CacheEntries, CacheEntry},
    in_flight::InFlight,
    loader::{Loaded, Loader},
    shared_request::ShareRule,
};
use crate::cached_read::CachedRead;

/// The largest value that concurrent reads share although it is not cached in memory, in bytes.
const MAX_SHARED_BYTES: u64 = 64 << 20;

#[derive(Debug)]
pub(super) struct CacheAdapter {
    mode: Mode,
    pub(super) in_flight: Arc<InFlight<Loaded>>,
    pub(super) loader: Arc<Loader>,
    hits: Counter,
    misses: Counter,
}

/// The result of looking up a key in the cache.
pub(super) enum Lookup {
    /// An entry that can be used without asking the store.
    Fresh(Arc<CacheEntry>),
    /// An entry that the store must confirm first.
    Stale(Arc<CacheEntry>),
    /// No usable entry.
    Miss,
}

impl CacheAdapter {
    pub(super) fn new(cache: Cache, entries: CacheEntries, inner: Arc<dyn StorageAdapter>) -> Self {
        let loader = Loader {
            disk: DiskCache::new(&cache, inner.clone()),
            max_value_bytes: cache.max_value_bytes,
            max_shared_bytes: MAX_SHARED_BYTES.min(cache.capacity / 2),
            has_unique_versions: inner.capabilities().supports(Capability::UniqueVersions),
            counters: cache.counters,
            inner,
        };
        let [hits, misses] =
            ["hit", "miss"].map(|it| metric!(Counter, "leasehold_cache_reads_total", "result" => it));
        Self { mode: cache.mode, in_flight: InFlight::new(entries), loader: Arc::new(loader), hits, misses }
    }

    fn inner(&self) -> &dyn StorageAdapter {
        &*self.loader.inner
    }

    pub(super) fn record_hit(&self) {
        self.loader.counters.hits.fetch_add(1, Relaxed);
        self.hits.increment(1);
    }

    pub(super) fn record_miss(&self) {
        self.loader.counters.misses.fetch_add(1, Relaxed);
        self.misses.increment(1);
    }

    fn record(&self, is_hit: bool) {
        if is_hit { self.record_hit() } else { self.record_miss() }
    }

    /// Returns the result of a get for a cached value.
    pub(super) fn respond(&self, key: &Key, value: &CachedRead, options: &GetOptions) -> Result<GetResult> {
        value.to_result(options).map_err(|error| error.with_context("get", key).with_store(self))
    }

    /// Returns `true` if a get needs the latest value, and a cached one can be older.
    fn must_bypass(&self, options: &GetOptions) -> bool {
        options.is_latest && !self.capabilities().supports(Capability::Linearizable)
    }

    pub(super) fn lookup(&self, key: &Key) -> Lookup {
        let Some(entry) = self.in_flight.entries.get(key) else { return Lookup::Miss };
        let is_fresh = self.in_flight.entries.is_fresh(&entry);
        match self.mode {
            Mode::BoundedStaleness if is_fresh => Lookup::Fresh(entry),
            Mode::Revalidate if !is_fresh => Lookup::Miss,
            _ => Lookup::Stale(entry),
        }
    }

    /// Reads the whole value from the store or revalidates `entry`, in a request that concurrent
    /// reads can share.
    async fn load(
        &self,
        key: &Key,
        entry: Option<Arc<CacheEntry>>,
        options: GetOptions,
    ) -> Result<GetResult> {
        let rule = match self.mode {
            Mode::Revalidate => ShareRule::NotStarted,
            Mode::BoundedStaleness => ShareRule::StartedWithin(self.in_flight.entries.max_age()),
        };
        let (loader, owned_key) = (self.loader.clone(), key.clone());
        let request = self.in_flight.share(key, rule, move |read| loader.load(owned_key, entry, read));
        match request.await? {
            Loaded::Unchanged(value) => {
                self.record_hit();
                self.respond(key, &value, &options)
            }
            Loaded::Value(value) => {
                self.record_miss();
                self.respond(key, &value, &options)
            }
            Loaded::Uncached(object) => {
                let object = object.lock().take();
                match object {
                    Some((object, is_hit))
                        if options.range == ByteRange::Full
                            && options.if_none_match.as_ref() != Some(object.version()) =>
                    {
                        self.record(is_hit);
                        Ok(GetResult::Found(object))
                    }
                    _ => self.get_uncached(key, options).await,
                }
            }
        }
    }

    /// Reads a value or a range that is not in memory.
    async fn get_uncached(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let start_read = || self.in_flight.start_read(key);
        let (result, is_hit) = self.loader.get_uncached(key, options, start_read).await?;
        self.record(is_hit);
        Ok(result)
    }
}

impl fmt::Display for CacheAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.loader.inner, f)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for CacheAdapter {
    forward_calls!([list, list_level, accepts_conditions, process_registry, backend_of] to self.inner());

    fn capabilities(&self) -> Capabilities {
        match self.mode {
            Mode::Revalidate => self.inner().capabilities(),
            Mode::BoundedStaleness => {
                let (layer, inner) = ("the cache of bounded staleness", self.inner().capabilities());
                inner.relaxed(layer, [Capability::Linearizable]).weakened(layer, [Capability::Watch])
            }
        }
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        if self.mode == Mode::BoundedStaleness {
            if let Lookup::Fresh(entry) = self.lookup(key) {
                self.record_hit();
                return Ok(entry.value.metadata().cloned());
            }
            if let Some(known) = self.in_flight.entries.known_metadata(key) {
                self.record_hit();
                return Ok(Some(known.metadata.clone()));
            }
        }
        self.inner().head(key).await
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        if self.must_bypass(&options) {
            // The caller may learn that its value is old. Its next read must not return that again.
            let _guard = self.in_flight.invalidate(key);
            return self.inner().get(key, options).await;
        }
        match self.lookup(key) {
            Lookup::Fresh(entry) => {
                self.record_hit();
                self.respond(key, &entry.value, &options)
            }
            Lookup::Stale(entry) => self.load(key, Some(entry), options).await,
            // A range or a conditional get does not need the whole value.
            Lookup::Miss if options.range != ByteRange::Full || options.if_none_match.is_some() => {
                self.get_uncached(key, options).await
            }
            Lookup::Miss => self.load(key, None, options).await,
        }
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let _guard = self.in_flight.invalidate(key);
        self.inner().put(key, body, options).await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        let _guard = self.in_flight.invalidate(key);
        self.inner().delete(key, options).await
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        let _guard = self.in_flight.invalidate(key);
        self.inner().increment(key, delta).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        let uncached =
            operations.iter().filter(|it| !matches!(it, Operation::Get(_, get) if !self.must_bypass(get)));
        let guards: Vec<_> = uncached.map(|operation| self.in_flight.invalidate(operation.key())).collect();
        if guards.is_empty() {
            return self.get_many(operations, options).await;
        }
        self.inner().batch(operations, options).await
    }

    async fn flush(&self) -> Result<()> {
        if let Some(disk) = &self.loader.disk {
            disk.flush().await;
        }
        self.inner().flush().await
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        match self.mode {
            Mode::Revalidate => self.inner().watch(scope).await,
            // A notified watcher would read the old value from the cache and wait again.
            Mode::BoundedStaleness => Ok(None),
        }
    }
}
