//! Restores a snapshot. An interrupted one is continued by the next, which skips equal values.

use std::{
    collections::HashSet,
    future::{IntoFuture, ready},
};

use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use leasehold_coordination::FencedStore;
use leasehold_coordination::IdSkip;
use leasehold_core::{
    BatchOptions, Body, BoxFuture, Bytes, Capability, Error, ErrorKind, Key, Operation, Precondition,
    PutOptions, Result, Store,
    job::{MAX_CONCURRENT_KEYS, Memory},
    pair_lists,
    safety::{InternalFolder, LayerRecord, Refusal, UNFINISHED_RESTORE},
};
use leasehold_log::backup::{LogKey, is_empty_archive};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::{
    AffectedKeys, RestoreStats, Snapshot, SnapshotProgress, SnapshotRepository,
    checksum::{checksum_of_body, verified},
    data::{read_group, read_large},
    frames::check_destination,
    groups::{MAX_CONCURRENT_GROUPS, group},
    index::{SavedValue, read_index, without_reserved},
    key_kind::{KeyKind, is_opaque_record},
    limits::{Unfit, check_fits},
    logs::LogRestore,
    overwrite::Overwrite,
    repository::check_exists,
    restore_records::RecordRestore,
    sharing::check_is_not_repository,
    source::if_readable,
    verify::find_damaged,
};

/// The largest number of values in a batch. The writes of a batch share their syncs.
const MAX_BATCH_VALUES: usize = 256;

/// A request to restore a snapshot, created by
/// [`SnapshotRepository::restore`](crate::SnapshotRepository::restore).
#[must_use = "a request is only sent by .await"]
#[derive(Debug)]
pub struct Restore {
    repository: Store,
    snapshot: Snapshot,
    destination: Store,
    prefix: String,
    overwrite: Overwrite,
    skipped_ids: Option<u64>,
    is_dry_run: bool,
    progress: SnapshotProgress,
    /// One for each value that can be read or written at the same time.
    permits: Semaphore,
    memory: Memory,
    /// The values that cannot be restored, because their saved data is damaged.
    damaged: Mutex<AffectedKeys>,
    unfit: Mutex<Unfit>,
}

impl Restore {
    pub(crate) fn new(repository: Store, snapshot: Snapshot, destination: Store) -> Self {
        Self {
            repository,
            snapshot,
            destination,
            prefix: String::new(),
            overwrite: Overwrite::default(),
            skipped_ids: None,
            is_dry_run: false,
            progress: SnapshotProgress::default(),
            permits: Semaphore::new(MAX_CONCURRENT_KEYS),
            memory: Memory::default(),
            damaged: Mutex::default(),
            unfit: Mutex::default(),
        }
    }

    /// Restores only the keys that start with `prefix`.
    ///
    /// Ids are skipped in the namespaces that contain the prefix, and in those below it.
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }

    /// Replaces existing values. Keys that are not in the snapshot keep their values.
    ///
    /// A fenced value keeps its newer fencing token, so that former holders still cannot write it.
    /// A log that exists is never replaced.
    pub fn replace(mut self) -> Self {
        self.overwrite.all = true;
        self
    }

    /// Works like [`replace`](Self::replace) for values that were written before the saved ones.
    ///
    /// A value stays if a time is unknown or from a recovery, or if the store has another identity.
    pub fn replace_older(mut self) -> Self {
        self.overwrite.older = true;
        self
    }

    /// Repairs the unreadable values and segments of logs that were not written since the snapshot.
    pub fn replace_damaged(mut self) -> Self {
        self.overwrite.damaged = true;
        self
    }

    /// Sets the number of ids that each sequence and counter skips.
    ///
    /// The snapshot does not know the ids that were allocated after it. So a restore raises every
    /// sequence, also those that have no record yet, and drops released ranges. It never lowers
    /// one. The value of a counter is restored like any other, and only its `next` skips numbers.
    ///
    /// The default is [`IdSkip::at`], which also skips the ids that were used after any earlier
    /// recovery.
    pub fn skip_ids(mut self, count: u64) -> Self {
        self.skipped_ids = Some(count);
        self
    }

    /// Reads and compares everything and reports the result, but writes nothing.
    pub fn dry_run(mut self) -> Self {
        self.is_dry_run = true;
        self
    }

    /// Counts the restored values in `progress`.
    pub fn progress(mut self, progress: &SnapshotProgress) -> Self {
        self.progress = progress.clone();
        self
    }

    async fn run(mut self) -> Result<RestoreStats> {
        let check =
            check_destination(&self.repository, &self.snapshot, self.saved_values(), &self.destination);
        let is_opaque = match Box::pin(check).await {
            Ok(is_opaque) => is_opaque,
            Err(error) => return check_exists(&self.repository, &self.snapshot).await.and(Err(error)),
        };
        check_is_not_repository(&self.destination, &self.snapshot).await?;
        Box::pin(self.overwrite.restrict_times(&self.repository, &self.snapshot, &self.destination)).await?;
        let layers = Box::pin(self.layers_for_empty_store()).await?;
        Box::pin(layers.give_to(&self.destination, false)).await?;
        let is_marked = self.prefix.is_empty() && !self.is_dry_run && Box::pin(self.mark_if_new()).await?;
        // Raise the ids first, or a program that starts after an interrupted restore would allocate
        // ids that restored values use.
        let (stats, records) = self.restore_records(is_opaque).await;
        let lacks_capability = |error: &Error| matches!(error.kind(), ErrorKind::Unsupported(_));
        // The values are restored also to a store that cannot have these records.
        if records.as_ref().is_err_and(|error| !lacks_capability(error) && error.kind() != ErrorKind::Corrupt)
        {
            check_exists(&self.repository, &self.snapshot).await?;
            return records.map(|()| stats);
        }
        let stats = Mutex::new(stats);
        let existing = self.destination.list(self.prefix.as_str()).all().stream();
        let values = pair_lists(self.saved_values(), existing)
            .try_filter_map(|(value, existing)| ready(Ok(value.map(|value| (value, existing.is_some())))));
        let restored = group(values, |(value, _)| value.size)
            .try_for_each_concurrent(MAX_CONCURRENT_GROUPS, |values| self.restore_group(values, &stats))
            .await;
        let (mut stats, mut damaged) = (stats.into_inner(), self.damaged.lock().clone());
        let logs = LogRestore {
            repository: &self.repository,
            snapshot: &self.snapshot,
            destination: &self.destination,
            prefix: &self.prefix,
            is_dry_run: self.is_dry_run,
            repairs: self.overwrite.damaged,
            progress: &self.progress,
            stats: &mut stats,
            damaged: &mut damaged,
        };
        let restored = if restored.is_ok() { Box::pin(logs.run()).await } else { restored };
        if let Err(error) = restored {
            check_exists(&self.repository, &self.snapshot).await?;
            return Err(error);
        }
        Box::pin(layers.give_to(&self.destination, true)).await?;
        self.destination.flush().await?;
        if is_marked {
            self.destination.delete(UNFINISHED_RESTORE).await?;
            self.destination.flush().await?;
        }
        records?;
        let Some(first) = damaged.first().first() else {
            return self.unfit.lock().check(&self.destination).map(|()| stats);
        };
        // Intact data looks damaged if the repository lacks a layer. This call reports that layer
        // instead.
        let key = first.clone();
        find_damaged(
            &self.repository,
            &self.snapshot,
            move |value| value.key == key,
            &SnapshotProgress::default(),
        )
        .await?;
        let message = format!(
            "the saved data of some values is damaged: {}, the first one is {first:?}; an older snapshot or a \
             replica of the repository may have them, and the restore has continued with all others",
            damaged.count()
        );
        Err(Error::new(ErrorKind::Corrupt, message).with_store(&self.repository))
    }

    /// Returns the saved record of the layers if the destination has no values, or else an empty
    /// one.
    async fn layers_for_empty_store(&self) -> Result<LayerRecord> {
        let saved = self.snapshot.origin.as_ref().map(|origin| origin.layers.clone()).unwrap_or_default();
        let is_empty = !self.is_dry_run
            && !saved.namespaces.is_empty()
            && self.destination.list("").stream().try_next().await?.is_none();
        Ok(if is_empty { saved } else { LayerRecord::default() })
    }

    /// Marks a destination that lacks most values, and would look whole after an interruption.
    ///
    /// A timer may have written to a new store. A full one stays usable if a restore is cancelled.
    /// Returns `true` if the destination has the marker, also from an earlier restore.
    async fn mark_if_new(&self) -> Result<bool> {
        let half = usize::try_from(self.snapshot.values / 2).unwrap_or(usize::MAX).max(1);
        let entries = self.destination.list("").all().stream();
        let values = entries.try_filter(|entry| ready(KeyKind::of(&entry.key) == KeyKind::Value));
        if values.take(half).try_fold(0, |count, _| ready(Ok(count + 1))).await? == half {
            return SnapshotRepository::has_unfinished_restore(&self.destination).await;
        }
        // The caller may only be allowed to write certain keys.
        let is_marked = if_readable(self.destination.put(UNFINISHED_RESTORE, "").await)?.is_some();
        self.destination.flush().await.map(|()| is_marked)
    }

    /// Returns the values of the snapshot that start with the prefix.
    fn saved_values(&self) -> BoxStream<'static, Result<SavedValue>> {
        let prefix = self.prefix.clone();
        let is_restored = move |value: &SavedValue| {
            value.key.starts_with(&prefix)
                && (KeyKind::of(&value.key).is_value() || is_opaque_record(&value.key, value.frame))
        };
        read_index(&self.repository, &self.snapshot)
            .try_filter(move |value| ready(is_restored(value)))
            .boxed()
    }

    async fn restore_records(&self, is_opaque: bool) -> (RestoreStats, Result<()>) {
        let is_restored = |value: SavedValue| match LogKey::parse(&value.key) {
            Some((_, LogKey::Settings)) if is_empty_archive(value.size) => ready(false),
            Some((folder, _)) => ready(folder.starts_with(&self.prefix)),
            None => ready(value.key.starts_with(&self.prefix) && KeyKind::of(&value.key).is_value()),
        };
        if !self.prefix.is_empty()
            && matches!(read_index(&self.repository, &self.snapshot).try_any(is_restored).await, Ok(false))
        {
            // The prefix may be mistyped, and a raised sequence cannot be lowered.
            return (RestoreStats::default(), Ok(()));
        }
        let now = self.destination.environment().clock.wall();
        let mut records = RecordRestore {
            repository: &self.repository,
            destination: &self.destination,
            prefix: &self.prefix,
            skip: self.skipped_ids.map_or(IdSkip::at(now), IdSkip::by),
            overwrite: &self.overwrite,
            is_dry_run: self.is_dry_run,
            stats: RestoreStats { is_opaque, ..RestoreStats::default() },
            damaged: AffectedKeys::default(),
            unreadable: None,
            clusters: Default::default(),
        };
        let result = records.run(&self.snapshot).await;
        *self.damaged.lock() = records.damaged;
        (records.stats, result)
    }

    /// Restores a group of values, each with whether its key exists.
    async fn restore_group(
        &self,
        values: Vec<(SavedValue, bool)>,
        stats: &Mutex<RestoreStats>,
    ) -> Result<()> {
        let existing: HashSet<Key> =
            values.iter().filter(|(_, exists)| *exists).map(|(value, _)| value.key.clone()).collect();
        let missing: Vec<SavedValue> = stream::iter(values)
            .map(|(value, exists)| async move {
                match exists {
                    true => {
                        let _memory = self.memory.reserve(value.size).await;
                        self.compare(value, stats).await
                    }
                    false => Ok(Some(value)),
                }
            })
            .buffered(MAX_CONCURRENT_KEYS)
            .try_filter_map(|value| ready(Ok(value)))
            .try_collect()
            .await?;
        let _memory = self.memory.reserve(missing.iter().map(|value| value.size).sum()).await;
        let (mut new, mut others) = (Vec::new(), Vec::new());
        for (value, content) in read_group(&self.repository, missing).await? {
            let is_new = !existing.contains(&value.key) && check_fits(&value, &self.destination).is_ok();
            match content {
                Ok(Some(content)) if is_new && !self.is_dry_run => new.push((value, content)),
                content => others.push((value, content)),
            }
        }
        let max_batch = MAX_BATCH_VALUES.min(self.destination.capabilities().limits().max_batch_operations);
        for batch in new.chunks(max_batch.max(1)) {
            self.write_new(batch, stats).await?;
        }
        stream::iter(others)
            .map(Ok)
            .try_for_each_concurrent(MAX_CONCURRENT_KEYS, |(value, content)| async {
                let key = value.key.clone();
                let written = match content {
                    Ok(content) => self.write(value, content, existing.contains(&key), stats).await,
                    Err(error) => Err(error),
                };
                match written {
                    Err(error) if error.kind() == ErrorKind::Corrupt => {
                        self.damaged.lock().add(key);
                        Ok(())
                    }
                    written => written,
                }
            })
            .await
    }

    /// Writes small values whose keys were missing, in one batch.
    async fn write_new(&self, values: &[(SavedValue, Bytes)], stats: &Mutex<RestoreStats>) -> Result<()> {
        let put = |(value, content): &(SavedValue, Bytes)| {
            Operation::Put(
                value.key.clone(),
                content.clone().into(),
                self.put_options(value, self.condition(false)),
            )
        };
        // A store without batches of its own writes 16 keys at a time.
        let permits = self.permits.acquire_many(values.len().min(16) as u32).await;
        let results = self.destination.batch(values.iter().map(put).collect(), BatchOptions::default()).await;
        drop(permits);
        for ((value, _), result) in values.iter().zip(results) {
            self.progress.add_bytes(value.size);
            self.count_write(value.clone(), false, result.map(drop), stats).await?;
        }
        Ok(())
    }

    /// Compares a value with the existing one. Returns it if it must be written.
    async fn compare(&self, value: SavedValue, stats: &Mutex<RestoreStats>) -> Result<Option<SavedValue>> {
        let _permit = self.permits.acquire().await.expect("the semaphore is never closed");
        let (is_equal, is_damaged) = match self.is_equal(&value).await {
            Ok(None) => return Ok(Some(value)),
            Ok(Some(is_equal)) => (is_equal, false),
            Err(error) if error.kind() == ErrorKind::Corrupt => (false, true),
            Err(error) => return Err(error),
        };
        // The role, the age and the ids of a namespace must not go back in time.
        if is_equal
            || InternalFolder::Leasehold.contains(&value.key)
            || is_opaque_record(&value.key, value.frame)
        {
            stats.lock().unchanged += u64::from(KeyKind::of(&value.key).is_value());
        } else if self.overwrite.applies(&self.destination, &value, is_damaged).await? {
            return Ok(Some(value));
        } else {
            if is_damaged {
                stats.lock().unreadable.add(value.key.clone());
            }
            stats.lock().refused.add(value.key);
        }
        self.progress.add_values(1);
        Ok(None)
    }

    /// Returns whether the destination has the same value, or `None` if it has none.
    async fn is_equal(&self, value: &SavedValue) -> Result<Option<bool>> {
        let Some(object) = self.destination.get(&value.key).await? else { return Ok(None) };
        let attributes = without_reserved(object.metadata.attributes);
        let is_equal = (object.metadata.size, &attributes) == (value.size, &value.attributes)
            && checksum_of_body(object.body, &self.progress).await? == value.crc64;
        Ok(Some(is_equal))
    }

    async fn write(
        &self,
        value: SavedValue,
        content: Option<Bytes>,
        exists: bool,
        stats: &Mutex<RestoreStats>,
    ) -> Result<()> {
        if let Err(reason) = check_fits(&value, &self.destination) {
            self.unfit.lock().add(&value, reason);
            return Ok(());
        }
        let permit = self.permits.acquire().await.expect("the semaphore is never closed");
        let body = match content {
            Some(content) => {
                self.progress.add_bytes(value.size);
                content.into()
            }
            None => verified(read_large(&self.repository, &value).await?, value.crc64, &self.progress)?,
        };
        let result = self.put(&value, body, exists).await;
        drop(permit);
        self.count_write(value, exists, result, stats).await
    }

    async fn count_write(
        &self,
        value: SavedValue,
        exists: bool,
        result: Result<()>,
        stats: &Mutex<RestoreStats>,
    ) -> Result<()> {
        match result {
            Ok(()) => {
                let mut stats = stats.lock();
                stats.restored += u64::from(KeyKind::of(&value.key).is_value());
                stats.replaced += u64::from(exists && self.overwrite.is_allowed(exists));
                self.progress.add_values(1);
                Ok(())
            }
            // The key was created after the destination was listed, perhaps by another restore.
            Err(error) if error.is_conflict() && !self.overwrite.is_allowed(exists) => {
                self.compare(value, stats).await.map(drop)
            }
            Err(error) if Refusal::of(&error) == Some(Refusal::UnfitKey) => {
                self.unfit.lock().add(&value, error);
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    async fn put(&self, value: &SavedValue, body: Body, exists: bool) -> Result<()> {
        let (destination, key) = (&self.destination, &value.key);
        if self.is_dry_run {
            return body.into_stream().try_for_each(|_| ready(Ok(()))).await;
        }
        let can_be_fenced = exists
            && self.overwrite.is_allowed(exists)
            && value.size <= Body::MAX_COLLECT_BYTES
            && destination.capabilities().supports(Capability::ConditionalPut);
        let (body, condition) = if can_be_fenced
            && FencedStore::is_fenced(destination, key).await?
            && let Some(stored) = destination.get(key).await?
        {
            let condition = Precondition::Matches(stored.version().clone());
            let stored = stored.bytes().await?;
            (FencedStore::restored_record(&body.bytes().await?, &stored).into(), condition)
        } else {
            (body, self.condition(exists))
        };
        destination.adapter().put(key, body, self.put_options(value, condition)).await.map(drop)
    }

    fn condition(&self, exists: bool) -> Precondition {
        if self.overwrite.is_allowed(exists) { Precondition::None } else { Precondition::Absent }
    }

    fn put_options(&self, value: &SavedValue, condition: Precondition) -> PutOptions {
        let has_attributes = self.destination.capabilities().supports(Capability::Attributes);
        PutOptions::of_job(
            condition,
            if has_attributes { value.attributes.clone() } else { Default::default() },
        )
    }
}

impl IntoFuture for Restore {
    type Output = Result<RestoreStats>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}
