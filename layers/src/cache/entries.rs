//! The cached entries: storage, size limit and expiry.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use leasehold_core::{Clock, Key, Metadata};
use quick_cache::{DefaultHashBuilder, Lifecycle, OptionsBuilder, Weighter, sync};

use super::{
    Cache, CacheStats, Mode,
    known_metadata::{KnownMetadata, MetadataEntries},
};
use crate::cached_read::CachedRead;

/// The estimated memory of an entry in addition to its key, value and attributes.
const OVERHEAD_BYTES: u64 = 256;

/// The cached result of a read.
#[derive(Debug)]
pub(super) struct CacheEntry {
    pub(super) value: CachedRead,
    /// The start time of the read. The age of the entry counts from here.
    requested_at: Duration,
    /// The time of the last use in nanoseconds. Only updated if there is an idle time.
    last_used: AtomicU64,
}

/// The counters behind [`CacheStats`].
#[derive(Debug, Default)]
pub(super) struct CacheCounters {
    pub(super) hits: AtomicU64,
    pub(super) misses: AtomicU64,
    pub(super) loads: AtomicU64,
    evictions: AtomicU64,
    pub(super) disk_reads: AtomicU64,
    pub(super) disk_writes: AtomicU64,
    pub(super) disk_evictions: AtomicU64,
    pub(super) disk_errors: AtomicU64,
}

impl CacheCounters {
    pub(super) fn stats(&self) -> CacheStats {
        CacheStats {
            hits: self.hits.load(Relaxed),
            misses: self.misses.load(Relaxed),
            loads: self.loads.load(Relaxed),
            evictions: self.evictions.load(Relaxed),
            disk_reads: self.disk_reads.load(Relaxed),
            disk_writes: self.disk_writes.load(Relaxed),
            disk_evictions: self.disk_evictions.load(Relaxed),
            disk_errors: self.disk_errors.load(Relaxed),
        }
    }
}

/// The entries of one cache, limited by their total size.
pub(super) struct CacheEntries {
    entries: sync::Cache<Key, Arc<CacheEntry>, EntryWeight, DefaultHashBuilder, EvictionCounter>,
    /// Only with a disk and bounded staleness. Otherwise each read asks the store for the version.
    metadata: Option<MetadataEntries>,
    time_to_live: Option<Duration>,
    time_to_idle: Option<Duration>,
    negative_ttl: Option<Duration>,
    clock: Arc<dyn Clock>,
}

impl CacheEntries {
    pub(super) fn new(cache: &Cache) -> Self {
        let metadata_capacity = match cache.mode {
            Mode::BoundedStaleness if cache.disk.is_some() => cache.capacity / 4,
            _ => 0,
        };
        let capacity = cache.capacity - metadata_capacity;
        // An estimate. It sizes the hash table and does not limit the number of entries.
        let estimated_entries = (capacity / 2_048).clamp(128, 1 << 20) as usize;
        let options = OptionsBuilder::new()
            .estimated_items_capacity(estimated_entries)
            .weight_capacity(capacity)
            .shards(shard_count(capacity, cache.max_value_bytes))
            .build()
            .expect("both capacities are set");
        let evictions = EvictionCounter(cache.counters.clone());
        Self {
            entries: sync::Cache::with_options(
                options,
                EntryWeight,
                DefaultHashBuilder::default(),
                evictions,
            ),
            metadata: (metadata_capacity > 0).then(|| MetadataEntries::new(metadata_capacity)),
            time_to_live: cache.time_to_live,
            time_to_idle: cache.time_to_idle,
            negative_ttl: cache.negative_ttl,
            clock: cache.environment.clock.clone(),
        }
    }

    /// Returns the time that ages are measured in. It includes the time that the machine sleeps.
    pub(super) fn now(&self) -> Duration {
        self.clock.boottime()
    }

    /// Returns the largest age of a value that can be used without asking the store.
    pub(super) fn max_age(&self) -> Duration {
        self.time_to_live.unwrap_or(Duration::MAX)
    }

    /// Returns the entry of `key`, even if it has expired.
    pub(super) fn get(&self, key: &Key) -> Option<Arc<CacheEntry>> {
        self.entries.get(key)
    }

    /// Returns `true` if `entry` has not expired, and records that it was used.
    pub(super) fn is_fresh(&self, entry: &CacheEntry) -> bool {
        let max_age = match entry.value {
            CachedRead::Absent => self.negative_ttl,
            CachedRead::Value(..) => self.time_to_live,
        };
        if max_age.is_none() && self.time_to_idle.is_none() {
            return true;
        }
        let now = self.now();
        if max_age.is_some_and(|max_age| now.saturating_sub(entry.requested_at) >= max_age) {
            return false;
        }
        if let Some(idle) = self.time_to_idle {
            let last_used = Duration::from_nanos(entry.last_used.load(Relaxed));
            if now.saturating_sub(last_used) >= idle {
                return false;
            }
            entry.last_used.store(now.as_nanos() as u64, Relaxed);
        }
        true
    }

    /// Returns metadata of `key` that can be used without asking the store.
    pub(super) fn known_metadata(&self, key: &Key) -> Option<Arc<KnownMetadata>> {
        let known = self.metadata.as_ref()?.get(key)?;
        (self.now().saturating_sub(known.requested_at) < self.max_age()).then_some(known)
    }

    /// Stores the metadata that a read has returned. The read started at `requested_at`.
    pub(super) fn insert_metadata(&self, key: &Key, metadata: &Metadata, requested_at: Duration) {
        if let Some(entries) = &self.metadata {
            entries.insert(key, KnownMetadata { metadata: metadata.clone(), requested_at });
        }
    }

    /// Stores the result of a read that started at `requested_at`.
    ///
    /// The absence of a value is only stored if there is a negative time to live.
    pub(super) fn insert(&self, key: &Key, value: CachedRead, requested_at: Duration) {
        // Two reads can return in the opposite order. The one that started later wins.
        if self.entries.peek(key).is_some_and(|entry| entry.requested_at > requested_at) {
            return;
        }
        match &value {
            CachedRead::Value(metadata, _) => self.insert_metadata(key, metadata, requested_at),
            CachedRead::Absent => {
                self.remove(key);
                if self.negative_ttl.is_none_or(|age| age.is_zero()) {
                    return;
                }
            }
        }
        let last_used = AtomicU64::new(requested_at.as_nanos() as u64);
        self.entries.insert(key.clone(), Arc::new(CacheEntry { value, requested_at, last_used }));
    }

    pub(super) fn remove(&self, key: &Key) {
        self.entries.remove(key);
        if let Some(metadata) = &self.metadata {
            metadata.remove(key);
        }
    }
}

/// Returns how many shards to use. Each has space for at least four of the largest values, because
/// an entry must fit into the shard of its key.
fn shard_count(capacity: u64, max_value_bytes: u64) -> usize {
    let shards = capacity / (max_value_bytes.max(1) * 4);
    shards.clamp(1, 16) as usize
}

impl fmt::Debug for CacheEntries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "CacheEntries({} entries, {} of {} bytes)",
            self.entries.len(),
            self.entries.weight(),
            self.entries.capacity()
        )
    }
}

#[derive(Clone, Debug)]
struct EntryWeight;

impl Weighter<Key, Arc<CacheEntry>> for EntryWeight {
    fn weight(&self, key: &Key, entry: &Arc<CacheEntry>) -> u64 {
        let value_bytes = match &entry.value {
            CachedRead::Absent => 0,
            CachedRead::Value(metadata, bytes) => bytes.len() + metadata.attributes.bytes(),
        };
        OVERHEAD_BYTES + (key.len() + value_bytes) as u64
    }
}

#[derive(Clone, Debug)]
struct EvictionCounter(Arc<CacheCounters>);

impl Lifecycle<Key, Arc<CacheEntry>> for EvictionCounter {
    type RequestState = ();

    fn on_evict(&self, (): &mut (), _: Key, _: Arc<CacheEntry>) {
        self.0.evictions.fetch_add(1, Relaxed);
    }
}
