//! Keeps copies of the cold values that are read repeatedly in the hot store.
//!
//! The copies are a disk [`Cache`] below the reserved keys. No key of a caller changes.

use std::{future::ready, mem, sync::Arc, time::Duration};

use futures_util::stream::TryStreamExt;
use leasehold_core::{
    Capabilities, Capability, Entry, Error, GetOptions, GetResult, Key, ListOptions, Metadata, Middleware,
    Result, StorageAdapter, Store, Version, async_trait,
};
use leasehold_layers::Cache;
use parking_lot::Mutex;

use crate::scan::visit_all;

/// The size of the cache in memory. It has no values, and remembers 65,536 reads.
const MEMORY_BYTES: u64 = 32 << 20;
/// The shortest range that promotes a part. A layer such as `Compress` reads short ones for `head`.
const MIN_RANGE_BYTES: u64 = 256 << 10;
/// The shortest time between two reads that add the counts of a process to the stored ones.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The keys of promotion in the hot store.
#[derive(Clone, Debug)]
pub(super) struct Promoted {
    /// The parts of the values.
    parts: Store,
    hot: Store,
    /// The keys of the counters of hits and of misses.
    counters: [String; 2],
}

impl Promoted {
    /// `folder` is the start of the reserved keys in `hot`.
    pub(super) fn new(hot: &Store, folder: &str) -> Self {
        Self {
            parts: hot.namespace(format!("{folder}promoted")).expect("the name is valid"),
            hot: hot.clone(),
            counters: ["hits", "misses"].map(|name| format!("{folder}promoted-{name}")),
        }
    }

    /// Returns the size of all copies in bytes.
    pub(super) async fn bytes(&self) -> Result<u64> {
        let parts = self.parts.adapter().list(ListOptions::default());
        parts.try_fold(0, |sum, part| ready(Ok(sum + part.metadata.size))).await
    }

    /// Returns the hits and the misses that all processes have reported.
    pub(super) async fn counts(&self) -> Result<[u64; 2]> {
        let mut counts = [0; 2];
        for (key, count) in self.counters.iter().zip(&mut counts) {
            *count = self.hot.get_json(key).await?.unwrap_or(0);
        }
        Ok(counts)
    }

    /// Deletes all copies. This needs no evidence, because a cache can lose them at any time.
    pub(super) async fn clear(&self) -> Result<()> {
        let parts = self.parts.adapter().list(ListOptions::default());
        visit_all(parts, |part: Entry| self.parts.delete(part.key).into_future()).await
    }
}

/// Reads cold values through their copies.
#[derive(Debug)]
pub(super) struct Promotion {
    promoted: Promoted,
    cache: Cache,
    /// The cold store with [`SizedNames`] and the cache.
    cached: Arc<dyn StorageAdapter>,
    /// The hits and misses that were reported, and the time at which a read reports again.
    reported: Mutex<([u64; 2], Duration)>,
}

impl Promotion {
    pub(super) fn new(promoted: Promoted, cold: &Store, capacity: u64) -> Self {
        let cache = Cache::revalidate(MEMORY_BYTES)
            .max_value_bytes(0)
            .on_disk(promoted.parts.clone(), capacity)
            .min_range_bytes(MIN_RANGE_BYTES)
            .with_environment(promoted.hot.environment().clone());
        let cached = cold.clone().layer(SizedNames.into_layer()).layer(cache.clone()).adapter().clone();
        Self { promoted, cache, cached, reported: Mutex::default() }
    }

    /// Returns the name under which [`get`](Self::get) reads a cold value of `size` bytes, or
    /// `None` if that is too long.
    pub(super) fn name(cold_key: &Key, size: u64) -> Option<Key> {
        Key::from_stored(format!("{size}/{cold_key}")).ok()
    }

    pub(super) async fn get(&self, name: &Key, options: GetOptions) -> Result<GetResult> {
        let result = self.cached.get(name, options).await;
        if self.now() >= self.reported.lock().1 {
            self.report().await;
        }
        result
    }

    /// Stores the copies, reads and counts that are only in memory, and flushes the cold store.
    pub(super) async fn flush(&self) -> Result<()> {
        self.report().await;
        self.cached.flush().await
    }

    async fn report(&self) {
        let (counts, reported) = {
            let mut last = self.reported.lock();
            let stats = self.cache.stats();
            let counts = [stats.hits, stats.misses];
            (counts, mem::replace(&mut *last, (counts, self.now() + REPORT_INTERVAL)).0)
        };
        for ((key, count), reported) in self.promoted.counters.iter().zip(counts).zip(reported) {
            if count > reported {
                // The counts are only statistics, and the process may only be allowed to read.
                _ = self.promoted.hot.increment(key, (count - reported).cast_signed()).await;
            }
        }
    }

    fn now(&self) -> Duration {
        self.promoted.hot.environment().clock.monotonic()
    }
}

/// Reads the cold store by names of the form `SIZE/KEY`.
///
/// A cold value never changes, and its stub has its size. So the name alone answers the request
/// with which the cache confirms a copy, and the cold store receives none.
struct SizedNames;

#[async_trait]
impl Middleware for SizedNames {
    /// A name is never used for another value, so processes can share their copies.
    fn capabilities(&self, inner: Capabilities) -> Capabilities {
        inner.with(Capability::Durable)
    }

    async fn head(&self, _: &dyn StorageAdapter, name: &Key) -> Result<Option<Metadata>> {
        Ok(Some(metadata(split(name)?.0)))
    }

    async fn get(&self, inner: &dyn StorageAdapter, name: &Key, options: GetOptions) -> Result<GetResult> {
        let mut result = inner.get(&split(name)?.1, options).await?;
        if let GetResult::Found(object) = &mut result {
            object.metadata = metadata(object.metadata.size);
        }
        Ok(result)
    }
}

fn split(name: &Key) -> Result<(u64, Key)> {
    let split = || {
        let (size, key) = name.split_once('/')?;
        Some((size.parse().ok()?, Key::from_stored(key).ok()?))
    };
    split().ok_or_else(|| Error::invalid_input(format!("{name:?} does not start with a size")))
}

/// The version is the size, so that the cache never mixes in parts of a damaged value.
fn metadata(size: u64) -> Metadata {
    Metadata::new(Version::new(size.to_string()), size)
}
