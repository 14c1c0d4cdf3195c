//! The index of the parts on the disk. It limits their total size and selects the parts to delete.

use std::{
    fmt,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use quick_cache::{DefaultHashBuilder, Lifecycle, OptionsBuilder, Weighter, sync};

use super::part::PartId;

/// The size of a block of the filesystem.
const BLOCK_BYTES: u64 = 4096;

/// Returns the space that a part of `bytes` bytes uses on the disk.
pub(super) fn disk_usage(bytes: u64) -> u64 {
    // A file uses whole blocks, and the directory of the key uses another one.
    bytes.next_multiple_of(BLOCK_BYTES) + BLOCK_BYTES
}

/// The known parts. Other processes can add and delete parts, so the index can be incomplete.
pub(super) struct PartIndex {
    parts: sync::Cache<PartId, IndexedPart, PartWeight, DefaultHashBuilder, EvictedParts>,
    /// The number of the last scan.
    scan: AtomicU64,
}

#[derive(Clone, Copy, Debug)]
struct IndexedPart {
    bytes: u64,
    /// The number of the last scan that found the part, or during which it was written.
    scan: u64,
}

impl PartIndex {
    pub(super) fn new(capacity: u64, part_bytes: u64) -> Self {
        let options = OptionsBuilder::new()
            .estimated_items_capacity((capacity / part_bytes).clamp(128, 1 << 20) as usize)
            .weight_capacity(capacity)
            // Each shard must hold several parts, also after the capacity was lowered.
            .shards(1)
            .build()
            .expect("both capacities are set");
        let parts =
            sync::Cache::with_options(options, PartWeight, DefaultHashBuilder::default(), EvictedParts);
        Self { parts, scan: AtomicU64::new(0) }
    }

    /// Records that a part was used. Parts that are used often are deleted last.
    pub(super) fn record_use(&self, part: &PartId) {
        self.parts.get(part);
    }

    /// Adds a part of `bytes` bytes. Returns the parts that must be deleted to make space.
    ///
    /// These can include `part` itself.
    #[must_use]
    pub(super) fn insert(&self, part: PartId, bytes: u64) -> Vec<PartId> {
        let indexed = IndexedPart { bytes, scan: self.scan.load(Relaxed) };
        let mut evicted = Vec::new();
        // A scan is not a use of the part, so it must not change the order of the evictions.
        if self.parts.replace_with_lifecycle(part, indexed, true, &mut evicted).is_err() {
            self.parts.insert_with_lifecycle(part, indexed, &mut evicted);
        }
        // Replacing an entry reports the old one as evicted, although the part remains.
        evicted.retain(|evicted| *evicted != part);
        if !self.parts.contains_key(&part) {
            evicted.push(part);
        }
        evicted
    }

    pub(super) fn remove(&self, part: &PartId) {
        self.parts.remove(part);
    }

    /// Lowers the capacity to three quarters of the present size. Returns `false` if that is zero.
    ///
    /// The next scan finds the parts that must be deleted.
    pub(super) fn shrink(&self) -> bool {
        let capacity = self.parts.weight() / 4 * 3;
        if capacity > 0 {
            self.set_capacity(capacity);
        }
        capacity > 0
    }

    pub(super) fn capacity(&self) -> u64 {
        self.parts.capacity()
    }

    pub(super) fn set_capacity(&self, bytes: u64) {
        self.parts.set_capacity(bytes);
    }

    /// Starts a scan, which inserts all parts that are on the disk.
    pub(super) fn start_scan(&self) {
        self.scan.fetch_add(1, Relaxed);
    }

    /// Removes the parts that the scan has not found.
    pub(super) fn finish_scan(&self) {
        let scan = self.scan.load(Relaxed);
        self.parts.retain(|_, part| part.scan == scan);
    }
}

impl fmt::Debug for PartIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { parts, .. } = self;
        write!(f, "{} parts, {} of {} bytes", parts.len(), parts.weight(), parts.capacity())
    }
}

#[derive(Clone, Debug)]
struct PartWeight;

impl Weighter<PartId, IndexedPart> for PartWeight {
    fn weight(&self, _: &PartId, part: &IndexedPart) -> u64 {
        disk_usage(part.bytes)
    }
}

/// Collects the parts that are removed from the index to make space.
#[derive(Clone, Debug)]
struct EvictedParts;

impl Lifecycle<PartId, IndexedPart> for EvictedParts {
    type RequestState = Vec<PartId>;

    fn on_evict(&self, evicted: &mut Vec<PartId>, part: PartId, _: IndexedPart) {
        evicted.push(part);
    }
}
