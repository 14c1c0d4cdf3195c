//! The disk of the cache: it stores parts of values that are read repeatedly.
//!
//! The store decides which version of a value is current. The disk only saves the transfer of parts
//! that it already has. Their names contain a hash of the version, so a part never becomes invalid.

mod admission;
mod earlier_reads;
mod part;
mod part_index;
mod part_store;
mod part_writer;
mod response;
#[cfg(feature = "verify")]
#[cfg(test)]
mod tests;
mod value_reader;

use std::{
    collections::BTreeSet,
    fmt,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use leasehold_core::{
    ByteRange, ErrorKind, GetOptions, GetResult, Key, Metadata, Object, Result, StorageAdapter,
};

use self::{
    admission::{Admission, ReadStart},
    earlier_reads::EarlierReads,
    part::{PART_BYTES, PartId, Partition, ValueId},
    part_index::PartIndex,
    part_store::PartStore,
    part_writer::{PartWriter, PendingParts},
    response::Response,
    value_reader::{ReadError, StartedObject, ValueReader},
};
use super::{Cache, entries::CacheCounters, known_metadata::KnownMetadata};

/// How often a read starts again because the value was overwritten.
const MAX_ATTEMPTS: usize = 4;

/// The settings of [`Cache::on_disk`].
#[derive(Clone)]
pub(super) struct DiskSettings {
    /// Returns an error if a part was damaged.
    store: Arc<dyn StorageAdapter>,
    capacity: u64,
    pub(super) part_bytes: u64,
    /// Limits the memory of the parts that wait to be written, for all stores together.
    pending: PendingParts,
}

impl DiskSettings {
    #[cfg_attr(not(feature = "verify"), expect(dead_code, reason = "only `on_disk` calls it"))]
    pub(super) fn new(store: Arc<dyn StorageAdapter>, capacity: u64) -> Self {
        Self { store, capacity, part_bytes: PART_BYTES, pending: PendingParts::new() }
    }

    pub(super) async fn wait_until_idle(&self) {
        self.pending.written().await;
    }
}

/// The result of a get.
pub(super) struct Fetched {
    pub(super) result: GetResult,
    /// The value was current at this time or later.
    pub(super) requested_at: Duration,
    /// `true` if the disk had the first part of the value.
    pub(super) is_hit: bool,
}

/// Reads values through the disk.
pub(super) struct DiskCache {
    home: Arc<dyn StorageAdapter>,
    partition: Partition,
    parts: Arc<PartStore>,
    writer: PartWriter,
    admission: Admission,
    min_range_bytes: u64,
    pending: PendingParts,
    counters: Arc<CacheCounters>,
}

impl DiskCache {
    /// Returns `None` if the cache has no disk.
    pub(super) fn new(cache: &Cache, home: Arc<dyn StorageAdapter>) -> Option<Arc<Self>> {
        let DiskSettings { store, capacity, part_bytes, pending } = cache.disk.clone()?;
        if home.capabilities().encoding().encrypts() && !store.capabilities().encoding().encrypts() {
            tracing::warn!(
                "the cache keeps decrypted values only in memory; to use its disk, put Encrypt above it"
            );
            return None;
        }
        let Cache { environment, counters, .. } = cache;
        let parts = Arc::new(PartStore {
            disk: store.clone(),
            index: PartIndex::new(capacity, part_bytes),
            counters: counters.clone(),
            has_failed: AtomicBool::new(false),
        });
        // About a tenth of the memory of the cache.
        let max_reads = (cache.capacity / 512).clamp(1 << 10, 1 << 20) as usize;
        Some(Arc::new(Self {
            partition: Partition::new(&*home, part_bytes, environment),
            writer: PartWriter::new(parts.clone(), capacity, pending.clone(), environment.clock.clone()),
            parts,
            admission: Admission::new(max_reads, EarlierReads::new(store), environment.clock.clone()),
            min_range_bytes: cache.min_range_bytes,
            pending,
            counters: counters.clone(),
            home,
        }))
    }

    /// Reads a value or a range.
    ///
    /// `known` is metadata that is recent enough to be used without asking the store. `now` is the
    /// time at which the read started.
    pub(super) async fn get(
        self: &Arc<Self>,
        key: &Key,
        options: GetOptions,
        mut known: Option<KnownMetadata>,
        now: Duration,
    ) -> Result<Fetched> {
        self.admission.earlier.load().await;
        for _ in 0..MAX_ATTEMPTS {
            match self.get_stored(key, &options, known.take(), now).await {
                Ok(Some(fetched)) => return Ok(fetched),
                Ok(None) => break,
                Err(ReadError::Overwritten) => {}
                Err(ReadError::Failed(error)) => return Err(error),
            }
        }
        self.get_from_home(key, options, now).await
    }

    /// Waits for the parts that are being written, and saves the reads for later processes.
    pub(super) async fn flush(&self) {
        self.pending.written().await;
        match self.admission.earlier.save().await {
            // A process may only have the right to read.
            Err(error) if error.kind() != ErrorKind::PermissionDenied => self.parts.record_failure(&error),
            _ => {}
        }
    }

    /// Records a read of `range`. Returns `true` if its parts are to be written to the disk.
    fn admits(&self, value: ValueId, start: ReadStart, range: &Range<u64>, size: u64) -> bool {
        range.end - range.start >= self.min_range_bytes.min(size) && self.admission.record(value, start)
    }

    /// Reads the parts that are on the disk from there, and the others from the store.
    ///
    /// Returns `None` if the disk has nothing to contribute.
    async fn get_stored(
        self: &Arc<Self>,
        key: &Key,
        options: &GetOptions,
        known: Option<KnownMetadata>,
        now: Duration,
    ) -> Result<Option<Fetched>, ReadError> {
        let start = ReadStart::new(options.range, &self.partition);
        let is_whole = options.range == ByteRange::Full;
        let key_id = self.partition.key_id(key);
        let stored = self.parts.parts_of(key_id).await;
        // A range that is read again is saved. This needs the size of the value.
        if stored.is_empty() && (is_whole || !self.admission.was_read(key_id, start)) {
            return Ok(None);
        }
        let known = match known {
            Some(known) => known,
            None => {
                let Some(metadata) = self.head(key).await? else {
                    return Ok(Some(Fetched::from_home(GetResult::NotFound, now)));
                };
                self.delete_outdated(&stored, self.partition.value_id(key, &metadata));
                KnownMetadata { metadata, requested_at: now }
            }
        };
        let KnownMetadata { metadata, requested_at } = known;
        if options.if_none_match.as_ref() == Some(&metadata.version) {
            return Ok(Some(Fetched { result: GetResult::NotModified, requested_at, is_hit: true }));
        }
        let value = self.partition.value_id(key, &metadata);
        let stored: BTreeSet<_> =
            stored.iter().filter(|part| part.value == value).map(|part| part.number).collect();
        if stored.is_empty() && is_whole {
            return Ok(None);
        }
        let range = options.range.resolve(metadata.size);
        let range = range.map_err(|error| error.with_context("get", key).with_store(&self.home))?;
        let is_admitted = self.admits(value, start, &range, metadata.size);
        let reader = ValueReader {
            cache: self.clone(),
            key: key.clone(),
            value,
            metadata,
            range,
            stored,
            is_admitted,
            response: None,
        };
        let StartedObject { object, is_from_disk } = reader.start().await?;
        Ok(Some(Fetched { result: GetResult::Found(object), requested_at, is_hit: is_from_disk }))
    }

    /// Reads from the store. Saves a whole value that is read again.
    async fn get_from_home(
        self: &Arc<Self>,
        key: &Key,
        options: GetOptions,
        now: Duration,
    ) -> Result<Fetched> {
        let start = ReadStart::new(options.range, &self.partition);
        let is_whole = options.range == ByteRange::Full;
        let object = match self.request(key, options).await? {
            GetResult::Found(object) => object,
            other => return Ok(Fetched::from_home(other, now)),
        };
        let value = self.partition.value_id(key, &object.metadata);
        if !self.admits(value, start, &object.range, object.metadata.size) || !is_whole {
            return Ok(Fetched::from_home(GetResult::Found(object), now));
        }
        let Object { metadata, range, body, .. } = object;
        let reader = ValueReader {
            cache: self.clone(),
            key: key.clone(),
            value,
            metadata,
            response: Some(Response::new(range.start, range.end, body)),
            range,
            stored: BTreeSet::new(),
            is_admitted: true,
        };
        let StartedObject { object, .. } = reader.start().await?;
        Ok(Fetched::from_home(GetResult::Found(object), now))
    }

    /// Deletes old versions of small values. Otherwise each read would ask the store for the
    /// current version first, although the disk does not have it.
    ///
    /// Larger values are kept until their space is needed, because other reads may still use them.
    fn delete_outdated(&self, stored: &[PartId], current: ValueId) {
        // A read that needs the first part has read it before it returns its object.
        let outdated = stored.iter().filter(|part| part.value != current && part.number == 0);
        outdated.for_each(|part| self.writer.delete(*part));
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.counters.loads.fetch_add(1, Relaxed);
        self.home.head(key).await
    }

    async fn request(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.counters.loads.fetch_add(1, Relaxed);
        self.home.get(key, options).await
    }
}

impl Fetched {
    /// Creates the result of a read that the store has answered.
    pub(super) fn from_home(result: GetResult, requested_at: Duration) -> Self {
        Self { result, requested_at, is_hit: false }
    }
}

impl fmt::Debug for DiskCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DiskCache({}, {:?})", self.parts.disk, self.parts.index)
    }
}
