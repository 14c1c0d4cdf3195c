//! Saves and restores logs. Their segments are saved like values, and an archive has the rest.

use std::{
    future::ready,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use futures_util::stream::{StreamExt, TryStreamExt};
use leasehold_core::{Attributes, Body, BoxStream, Bytes, Key, Result, Store, Version};
use leasehold_log::{
    Opener,
    backup::{EarlyOffsets, Import, ImportStart, LogKey, SegmentName, export},
};

use crate::{
    AffectedKeys, RestoreStats, Snapshot, SnapshotProgress,
    base::{is_damaged, is_unreadable},
    checksum::{Checksum, ChecksumReader, verified},
    data::{data_key, read_group, read_large},
    index::{SavedValue, read_index},
    interruption::Interruption,
    overwrite::is_same_write,
};

/// Returns the empty value that stands for the settings of a log until its archive is written.
pub(crate) fn placeholder(key: Key, version: Version) -> SavedValue {
    let (attributes, crc64) = (Attributes::new(), Checksum::of(&[]));
    SavedValue {
        key,
        version,
        size: 0,
        attributes,
        crc64,
        data: String::new(),
        offset: 0,
        stamp: None,
        frame: None,
        modified: None,
    }
}

/// Adds the archives of logs to a new snapshot.
pub(crate) struct LogArchiver<'a> {
    pub(crate) source: &'a Store,
    /// The store of which `source` is a view, or else that store itself.
    pub(crate) live: &'a Store,
    pub(crate) interruption: &'a Interruption,
    pub(crate) repository: &'a Store,
    pub(crate) snapshot: &'a str,
    pub(crate) progress: &'a SnapshotProgress,
    pub(crate) opener: &'a Opener,
    /// The saved segments since the last archive, with the start of the keys of their log.
    pub(crate) segments: Vec<(String, SegmentName)>,
    pub(crate) offsets: EarlyOffsets,
}

impl LogArchiver<'_> {
    /// Replaces the settings of each log among the next saved values with its archive.
    ///
    /// The settings are the last key of a log, so the archive knows which segments it must add.
    pub(crate) async fn add_archives(&mut self, values: &mut [Result<SavedValue, Key>]) -> Result<()> {
        for value in values {
            let Ok(saved) = value else { continue };
            match LogKey::parse(&saved.key) {
                Some((folder, LogKey::Segment(name))) => self.segments.push((folder.to_owned(), name)),
                Some((folder, LogKey::Settings)) => {
                    let archive = self.archive(folder, saved).await;
                    let archive = match is_unreadable(&archive) {
                        true if self.live.has_moments() && self.is_readable_now(folder).await => {
                            self.interruption.set_outdated();
                            None
                        }
                        true => None,
                        false => self.interruption.defer(archive)?,
                    };
                    *value = archive.ok_or_else(|| saved.key.clone());
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns `false` if the log is damaged. A view also fails after its blocks were deleted.
    async fn is_readable_now(&self, folder: &str) -> bool {
        let offsets = EarlyOffsets::default();
        let read = async {
            let chunks = export(self.live, folder, Vec::new(), &offsets, self.opener).await?;
            chunks.try_for_each(|_| ready(Ok(()))).await
        };
        !is_unreadable(&Box::pin(read).await)
    }

    async fn archive(&mut self, folder: &str, settings: &SavedValue) -> Result<SavedValue> {
        let copied = self.segments.drain(..).filter(|(log, _)| log == folder).map(|(_, name)| name).collect();
        let size = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&size);
        self.offsets.read_beside(self.source, folder).await?;
        let chunks =
            export(self.source, folder, copied, &self.offsets, self.opener).await?.inspect_ok(move |chunk| {
                counter.fetch_add(chunk.len() as u64, Ordering::Relaxed);
            });
        let (body, checksum) = ChecksumReader::read(Body::from_stream(chunks.boxed(), None), self.progress);
        let data = format!("{}/{}", self.snapshot, self.repository.environment().random_id());
        self.repository.put(data_key(&data), body).await?;
        let (size, crc64) = (size.load(Ordering::Relaxed), checksum.get());
        Ok(SavedValue { size, crc64, data, ..settings.clone() })
    }
}

/// Restores the logs of one snapshot, where they are absent.
pub(crate) struct LogRestore<'a> {
    pub(crate) repository: &'a Store,
    pub(crate) snapshot: &'a Snapshot,
    pub(crate) destination: &'a Store,
    pub(crate) prefix: &'a str,
    pub(crate) is_dry_run: bool,
    /// Whether an existing log receives the saved content of its damaged segments.
    pub(crate) repairs: bool,
    pub(crate) progress: &'a SnapshotProgress,
    pub(crate) stats: &'a mut RestoreStats,
    pub(crate) damaged: &'a mut AffectedKeys,
}

impl LogRestore<'_> {
    pub(crate) async fn run(mut self) -> Result<()> {
        let (mut values, mut segments) = (read_index(self.repository, self.snapshot), Vec::new());
        while let Some(value) = values.try_next().await? {
            match LogKey::parse(&value.key).filter(|(folder, _)| folder.starts_with(self.prefix)) {
                Some((_, LogKey::Segment(name))) => segments.push((name, value)),
                Some((folder, LogKey::Settings)) => {
                    let own =
                        segments.extract_if(.., |(_, segment)| segment.key.starts_with(folder)).collect();
                    let result = self.restore(folder, &value, own).await;
                    self.note_damage(result, &value)?;
                }
                _ => {}
            }
        }
        // These segments cannot be restored, because the snapshot lacks the archives of their logs.
        segments.into_iter().for_each(|(_, segment)| self.damaged.add(segment.key));
        Ok(())
    }

    async fn restore(
        &mut self,
        folder: &str,
        archive: &SavedValue,
        segments: Vec<(SegmentName, SavedValue)>,
    ) -> Result<()> {
        // The archive is read twice, because a response must not stay idle during the segments.
        let mut import =
            match Import::start(self.destination, folder, &self.snapshot.id, self.open(archive).await?)
                .await?
            {
                ImportStart::Ready(import) => import,
                ImportStart::Nothing => return Ok(()),
                ImportStart::Restored => {
                    self.stats.unchanged += 1;
                    return Ok(());
                }
                ImportStart::Exists => {
                    for (name, segment) in if self.repairs { segments } else { Vec::new() } {
                        let result = Box::pin(self.repair(&name, &segment)).await;
                        self.note_damage(result, &segment)?;
                    }
                    self.stats.existing_logs.add(archive.key.clone());
                    return Ok(());
                }
            };
        if import.has_remains() && Box::pin(self.differs(&import, archive, &segments)).await? {
            self.stats.existing_logs.add(archive.key.clone());
            return Ok(());
        }
        if !self.is_dry_run {
            import.reserve().await?;
        }
        for (name, segment) in segments {
            let result = self.restore_segment(&import, &name, &segment).await;
            if result.is_err() {
                import.set_incomplete();
            }
            self.note_damage(result, &segment)?;
        }
        match self.is_dry_run {
            true => self.open(archive).await?.try_for_each(|_| ready(Ok(()))).await?,
            false => import.finish(self.open(archive).await?).await?,
        }
        self.stats.restored += 1;
        self.stats.logs += 1;
        self.progress.add_values(1);
        Ok(())
    }

    /// Returns `true` if the messages that remain in the destination are of another log.
    async fn differs(
        &self,
        import: &Import,
        archive: &SavedValue,
        segments: &[(SegmentName, SavedValue)],
    ) -> Result<bool> {
        for (name, segment) in segments {
            let differs = async { import.segment_differs(name, self.read(segment).await?).await }.await;
            // The restore reports a damaged segment.
            if !is_damaged(&differs) && differs? {
                return Ok(true);
            }
        }
        import.archive_differs(self.open(archive).await?).await
    }

    async fn repair(&mut self, name: &SegmentName, segment: &SavedValue) -> Result<()> {
        let read = async {
            let Some(object) = self.destination.get(&segment.key).await? else { return Ok(()) };
            name.read(object).await.map(drop)
        };
        let read = read.await;
        if !is_damaged(&read) {
            return read;
        }
        if is_same_write(self.destination, segment).await? {
            let bytes = self.read(segment).await?;
            if !self.is_dry_run {
                self.destination.put(&segment.key, bytes).await?;
            }
            self.stats.restored += 1;
            self.stats.replaced += 1;
        }
        Ok(())
    }

    async fn restore_segment(&self, import: &Import, name: &SegmentName, segment: &SavedValue) -> Result<()> {
        let bytes = self.read(segment).await?;
        if self.is_dry_run { Ok(()) } else { import.add_segment(name, bytes).await }
    }

    async fn read(&self, segment: &SavedValue) -> Result<Bytes> {
        let (_, content) = read_group(self.repository, vec![segment.clone()]).await?.remove(0);
        match content? {
            Some(bytes) => Ok(bytes),
            None => Body::from_stream(self.open(segment).await?, Some(segment.size)).bytes().await,
        }
    }

    /// Reads a value that has a data object of its own.
    async fn open(&self, value: &SavedValue) -> Result<BoxStream<'static, Result<Bytes>>> {
        Ok(verified(read_large(self.repository, value).await?, value.crc64, self.progress)?.into_stream())
    }

    fn note_damage(&mut self, result: Result<()>, value: &SavedValue) -> Result<()> {
        if !is_damaged(&result) {
            return result;
        }
        self.damaged.add(value.key.clone());
        Ok(())
    }
}
