//! The `Cache` layer: keeps values in memory and on a disk.

mod adapter;
mod batch;
mod disk;
mod entries;
mod in_flight;
mod invalidation;
mod known_metadata;
mod loader;
mod shared_request;
#[cfg(test)]
mod tests;

use std::{fmt, sync::Arc, time::Duration};

#[cfg(feature = "verify")]
use leasehold_core::Store;
use leasehold_core::{Environment, Layer, StorageAdapter};

use disk::DiskSettings;
use entries::{CacheCounters, CacheEntries};

/// Keeps values in memory, up to a total size. `Cache::on_disk` also keeps them in a directory.
///
/// The layer has two modes:
///
/// - **[Revalidate](Cache::revalidate)** asks the store on every read whether the cached value is
///   current. The request is small, because the store only sends a value that has changed. All
///   guarantees hold.
/// - **[Bounded staleness](Cache::bounded_staleness)** returns cached values without a request,
///   up to a maximum age. Reads can miss recent writes of *other* clients.
///
/// In both modes, the cache behaves as follows:
///
/// - A read that starts after a write through this layer returns that write or a later one. A write
///   removes the entry of its key before it is sent, even if it fails. The next read fetches the
///   new value.
/// - The store checks all conditions. A conflict also removes the entry, so the next read returns
///   the current value.
/// - Concurrent reads of a key share one request. With bounded staleness, a read can join a running
///   request. With revalidation, it only joins one that has not started.
/// - A range is served from a cached value. If the value is not cached, only the range is read, and
///   nothing is cached in memory.
/// - Lists always come from the store.
/// - Values larger than [a limit](Cache::max_value_bytes), or of unknown size, are passed on and
///   not cached in memory. Concurrent reads still share one of up to half the capacity or 64 MiB.
///
/// The handle is cheap to clone: keep one to read the [`stats`](Cache::stats). Stores that share a
/// handle share its statistics, but each has its own entries.
///
/// # Weakened capabilities
///
/// Revalidation weakens none. Bounded staleness removes
/// [`Linearizable`](leasehold_core::Capability::Linearizable), so leases, locks and elections
/// need [`Store::latest`](leasehold_core::Store::latest). It also removes
/// [`Watch`](leasehold_core::Capability::Watch), because a notified watcher would read the old
/// value from the cache.
///
/// # Cancel safety
///
/// All calls can be cancelled. A shared request continues as long as another read waits for it.
///
/// # Cost
///
/// With bounded staleness, a hit takes about 0.2 µs and two allocations, and does not copy the
/// value. With revalidation, a hit costs one small request.
///
/// # Position in a stack
///
/// Outermost: outside of [`Retry`](crate::Retry), and outside of layers that decode values, so that
/// a hit does not repeat their work. There is one exception: with a [disk](Cache::on_disk), put
/// `Encrypt` outside of the cache. Otherwise the cache leaves the disk empty. A request that
/// never returns blocks later reads of its key, so place a [`Timeout`](crate::Timeout) below.
///
/// # Examples
///
/// ```
/// # use std::time::Duration;
/// # use leasehold_core::Store;
/// # use leasehold_layers::Cache;
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// let cache = Cache::bounded_staleness(64 << 20, Duration::from_secs(5));
/// let store = Store::new(leasehold_memory::Memory::new()).layer(cache.clone());
/// store.put("k", "v").await?;
/// for _ in 0..3 {
///     assert_eq!(store.get("k").await?.unwrap().text().await?, "v");
/// }
/// assert_eq!((cache.stats().loads, cache.stats().hits), (1, 2));
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Cache {
    mode: Mode,
    capacity: u64,
    max_value_bytes: u64,
    min_range_bytes: u64,
    time_to_live: Option<Duration>,
    time_to_idle: Option<Duration>,
    negative_ttl: Option<Duration>,
    disk: Option<DiskSettings>,
    environment: Environment,
    counters: Arc<CacheCounters>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Revalidate,
    BoundedStaleness,
}

/// Statistics of a cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CacheStats {
    /// Reads that were answered with a cached value, including values that the store confirmed.
    pub hits: u64,
    /// Reads that needed a value from the store.
    pub misses: u64,
    /// Requests to the store that read or revalidated a value. A shared request counts once.
    pub loads: u64,
    /// Entries that were removed from memory to make space for others.
    pub evictions: u64,
    /// Parts of values that were read from the disk of `Cache::on_disk`.
    pub disk_reads: u64,
    /// Parts that were written to the disk.
    pub disk_writes: u64,
    /// Parts that were deleted from the disk to make space for others.
    pub disk_evictions: u64,
    /// Failed calls of the disk, including reads of damaged parts. No read of a caller fails
    /// because of them.
    pub disk_errors: u64,
}

impl Cache {
    /// Creates a cache of up to `bytes` bytes that asks the store whether each value is current.
    ///
    /// This mode keeps all guarantees.
    pub fn revalidate(bytes: u64) -> Self {
        Self::new(Mode::Revalidate, bytes, None)
    }

    /// Creates a cache of up to `bytes` bytes that returns a cached value without a request to the
    /// store, until the value is `age` old.
    ///
    /// The age counts from the start of the read that fetched the value. So a read returns a value
    /// that was current at some moment during the last `age`. The cache also stores that a key does
    /// not exist.
    pub fn bounded_staleness(bytes: u64, age: Duration) -> Self {
        Self::new(Mode::BoundedStaleness, bytes, Some(age))
    }

    fn new(mode: Mode, capacity: u64, age: Option<Duration>) -> Self {
        Self {
            mode,
            capacity,
            max_value_bytes: capacity / 32,
            min_range_bytes: 0,
            time_to_live: age,
            time_to_idle: None,
            negative_ttl: age,
            disk: None,
            environment: Environment::default(),
            counters: Arc::default(),
        }
    }

    /// Sets the size of the largest value that is cached in memory.
    ///
    /// The default is 1/32 of the capacity, and the maximum is half of it.
    #[must_use]
    pub fn max_value_bytes(mut self, bytes: u64) -> Self {
        self.max_value_bytes = bytes.min(self.capacity / 2);
        self
    }

    /// Sets the length of the shortest range whose read writes its parts to the disk.
    ///
    /// Shorter ranges still use the parts that are there. The default is 0.
    #[must_use]
    pub fn min_range_bytes(mut self, bytes: u64) -> Self {
        self.min_range_bytes = bytes;
        self
    }

    /// Sets the age at which an entry expires.
    ///
    /// With bounded staleness, this can only lower the age that was passed to the constructor.
    #[must_use]
    pub fn time_to_live(mut self, age: Duration) -> Self {
        self.time_to_live = Some(self.time_to_live.map_or(age, |bound| bound.min(age)));
        self.negative_ttl = self.negative_ttl.map(|bound| bound.min(age));
        self
    }

    /// Sets the time after which an unused entry expires. Its memory is reused when another entry
    /// needs it.
    #[must_use]
    pub fn time_to_idle(mut self, idle: Duration) -> Self {
        self.time_to_idle = Some(idle);
        self
    }

    /// Sets how long the cache stores that a key does not exist.
    ///
    /// The default and the maximum are the age of cached values. This has no effect on a cache that
    /// [revalidates](Cache::revalidate), which always asks the store for missing keys.
    #[must_use]
    pub fn negative_ttl(mut self, age: Duration) -> Self {
        self.negative_ttl = self.negative_ttl.map(|bound| bound.min(age));
        self
    }

    /// Stores values on `disk` too, up to `bytes` bytes. The disk is normally a directory.
    ///
    /// The disk has the values for which the memory has no space. A value is written to it when it
    /// is read from the store for the second time within an hour. Values are stored in parts of 4
    /// MiB, so large values and ranges are cached as well. A [flush](Store::flush) saves up to 4,096
    /// first reads with one small write, so that they also count for later processes.
    ///
    /// The store decides which version is current, and the cache only saves the transfer. So the
    /// disk can be damaged, full, read-only or emptied at any time: the values are then read from
    /// the store again. [`stats`](Cache::stats) shows such failures, and the first one is logged.
    /// If the disk can hang, add a [`Timeout`](crate::Timeout) layer to it.
    ///
    /// Several processes can use the same directory, and each also reads the parts of the others.
    /// The total size can exceed the limit by 1/16 for each process. Nothing else should be in the
    /// directory. If the store is not [durable](leasehold_core::Capability::Durable), its versions
    /// can repeat after a restart, so each process only uses its own parts.
    ///
    /// If a layer below decrypts the values, the disk stays empty unless it has an `Encrypt` layer
    /// of its own.
    ///
    /// A body that is longer than one part can fail with
    /// [`Unavailable`](leasehold_core::ErrorKind::Unavailable) if the value is overwritten while
    /// the caller reads it. Versions are never mixed.
    ///
    /// This method needs the feature `verify`, because the parts have checksums.
    ///
    /// # Cost
    ///
    /// - A read that finds its value on the disk sends one `head` to the store. With bounded
    ///   staleness, it sends no request if the version was read recently enough.
    /// - Memory: up to 16 MiB for parts that wait to be written, 4 MiB for each read in progress,
    ///   and about 100 bytes for each part on the disk. With bounded staleness, a quarter of the
    ///   cache remembers versions.
    /// - Batches of gets are sent as single gets, 16 at a time.
    ///
    /// # Examples
    ///
    /// ```
    /// # use leasehold_core::Store;
    /// # use leasehold_layers::Cache;
    /// # use leasehold_memory::Memory;
    /// # let (bucket, directory) = (Memory::new(), Memory::new());
    /// // In a program, these are a bucket and a directory:
    /// // leasehold::open("s3://bucket") and Fs::open("/var/cache/app").create(true).
    /// let (bucket, directory) = (Store::new(bucket), Store::new(directory));
    /// let store = bucket.layer(Cache::revalidate(64 << 20).on_disk(directory, 100 << 30));
    /// ```
    #[cfg(feature = "verify")]
    #[must_use]
    pub fn on_disk(mut self, disk: Store, bytes: u64) -> Self {
        let disk = disk.layer(crate::Verify::new().strict());
        self.disk = Some(DiskSettings::new(disk.adapter().clone(), bytes));
        self
    }

    /// Sets the clock, for tests and simulations.
    #[must_use]
    pub fn with_environment(mut self, environment: Environment) -> Self {
        self.environment = environment;
        self
    }

    /// Sets the size of the parts on the disk.
    #[cfg(all(test, feature = "verify"))]
    fn part_bytes(mut self, bytes: u64) -> Self {
        self.disk.as_mut().expect("there is a disk").part_bytes = bytes;
        self
    }

    /// Waits until no part of a value waits to be written to the disk of `Cache::on_disk`.
    ///
    /// Reads in the meantime write no further parts. Without a disk, it returns immediately.
    pub async fn wait_for_disk(&self) {
        if let Some(disk) = &self.disk {
            disk.wait_until_idle().await;
        }
    }

    /// Returns the statistics of all stores that use this handle.
    pub fn stats(&self) -> CacheStats {
        self.counters.stats()
    }
}

impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Cache({:?}, {} bytes, {:?})", self.mode, self.capacity, self.stats())
    }
}

impl Layer for Cache {
    fn layer(self, inner: Arc<dyn StorageAdapter>) -> Arc<dyn StorageAdapter> {
        let entries = CacheEntries::new(&self);
        Arc::new(adapter::CacheAdapter::new(self, entries, inner))
    }

    fn describe(&self) -> &'static str {
        "cache"
    }
}
