//! Restores a log from its archive and its segments. The log is unusable until that is complete.

use std::{collections::HashMap, mem};

use crc_fast::{CrcAlgorithm, Digest};
use futures_util::TryStreamExt;
use leasehold_core::{BoxStream, Bytes, Entry, Error, ErrorKind, Result, Store, versioned};
use leasehold_formats::log::{SETTINGS, wire::Input};

use super::{Frame, LogKey, RECORD_FRAME, SLOT_FRAME, SegmentName, remains::differs};
use crate::{
    Log, Position, Retention, Scaling,
    damage::unless_damaged,
    log::StoredGenerations,
    partition::Partition,
    progress::progress_key,
    record::{self, Record},
    root::Root,
    segment::{SegmentBuilder, decode_index, decode_slots},
    settings::{Generation, Settings, State},
    slot::Slot,
};

/// More than the size of any frame.
const MAX_FRAME_BYTES: usize = 2 << 20;

/// The result of [`Import::start`].
#[derive(Debug)]
pub enum ImportStart {
    /// The log is absent, or its restore was interrupted.
    Ready(Box<Import>),
    /// The archive has no log.
    Nothing,
    /// The log was restored from the same backup before, and has not changed since.
    Restored,
    /// Another log has the name, or the restored one has changed.
    Exists,
}

/// A restore of one log.
#[derive(Debug)]
pub struct Import {
    log: Log,
    /// The settings in the destination, before and during the restore.
    old: Option<Settings>,
    new: Settings,
    /// The number of the first generation in the archive.
    saved_first: u32,
    /// `false` if a segment could not be restored.
    is_whole: bool,
    has_remains: bool,
    drops_retention: bool,
}

impl Import {
    /// Reads the start of `archive`, and decides whether to restore it. This does not write.
    ///
    /// `backup` is a unique name of the backup.
    pub async fn start(
        store: &Store,
        folder: &str,
        backup: &str,
        archive: BoxStream<'static, Result<Bytes>>,
    ) -> Result<ImportStart> {
        let (_, Some(saved)) = Archive::open(archive).await? else { return Ok(ImportStart::Nothing) };
        let stored = StoredGenerations::list(store, folder).await?;
        // The caller would take this error for damage in the backup.
        let Some(old) = unless_damaged(Log::find(store, folder).await)? else {
            tracing::warn!(
                "the settings of log {folder:?} in {store} are damaged; see \"Damage\" in docs/log.md"
            );
            return Ok(ImportStart::Exists);
        };
        let old = old.map(|(_, settings)| settings);
        let has_remains = stored.without_settings(old.as_ref()).is_some();
        // The retention may have been lifted since, and the backup lacks the later messages.
        let retention = if has_remains { Retention::default() } else { saved.retention };
        let drops_retention = retention != saved.retention;
        let saved_first = saved.generations[0].number;
        let is_same = old.as_ref().is_some_and(|old| old.restored_from.as_deref() == Some(backup));
        let new = match &old {
            Some(old) if is_same && old.state == State::Restoring => old.clone(),
            Some(old) if is_same && matches!(old.state, State::Open | State::Resizing(_)) => {
                return match checksum(store, folder, true).await {
                    // Preview 3 has recorded no checksum.
                    Ok(current) if old.restored_checksum.is_none_or(|it| it == current) => {
                        Ok(ImportStart::Restored)
                    }
                    Err(error) if error.kind() != ErrorKind::Corrupt => Err(error),
                    _ => Ok(ImportStart::Exists),
                };
            }
            Some(old) if !matches!(old.state, State::Deleted | State::Restoring) => {
                return Ok(ImportStart::Exists);
            }
            // Paused writers of a deleted log may still use the keys of its generations.
            _ => {
                let first = old.as_ref().map_or(saved_first, |old| old.current().number + 1);
                let renumber = |(number, saved): (u32, &Generation)| Generation { number, ..*saved };
                Settings {
                    id: store.environment().random_id(),
                    state: State::Restoring,
                    generations: (first..).zip(&saved.generations).map(renumber).collect(),
                    restored_from: Some(backup.to_owned()),
                    retention,
                    ..saved
                }
            }
        };
        let log = Log::new(store, folder, &new);
        Ok(ImportStart::Ready(Box::new(Self {
            log,
            old,
            new,
            saved_first,
            is_whole: true,
            has_remains,
            drops_retention,
        })))
    }

    /// Returns `true` if the destination has messages of a log that has lost its settings.
    ///
    /// The caller must then compare all segments and the archive, before it restores anything.
    pub fn has_remains(&self) -> bool {
        self.has_remains
    }

    /// Returns `true` if the destination has other messages in the place of a copied segment.
    pub async fn segment_differs(&self, name: &SegmentName, bytes: Bytes) -> Result<bool> {
        let Ok(partition) = self.partition(name.generation, name.partition) else { return Ok(false) };
        differs(&partition, &decode_segment(&bytes)?.0).await
    }

    /// Returns `true` if the destination has other messages in the place of those in `archive`.
    pub async fn archive_differs(&self, archive: BoxStream<'static, Result<Bytes>>) -> Result<bool> {
        let (mut archive, _) = Archive::open(archive).await?;
        loop {
            let partition = match archive.next().await? {
                Item::Frame(Frame::Partition { generation, partition }) => {
                    self.partition(generation, partition)?
                }
                Item::Frame(Frame::End) => return Ok(false),
                _ => continue,
            };
            let mut batch = partition.new_segment();
            while let Item::Slot(slot) = archive.next().await? {
                if !batch.fits(&slot)
                    && differs(&partition, mem::replace(&mut batch, partition.new_segment()).slots()).await?
                {
                    return Ok(true);
                }
                batch.push(slot);
            }
            if differs(&partition, batch.slots()).await? {
                return Ok(true);
            }
        }
    }

    /// Reserves the name of the log. Call this before the methods that write.
    pub async fn reserve(&self) -> Result<()> {
        if self.drops_retention {
            tracing::warn!(
                "log {:?} had lost its settings, and the saved retention may be outdated; set it again with \
                 `leasehold log retention`",
                self.log.name()
            );
        }
        self.log.check_store().await?;
        for generation in self.new.generations.clone() {
            self.log.create_roots(generation).await?;
        }
        replace_settings(&self.log, self.old.as_ref(), &self.new).await
    }

    /// Restores a copied segment. It is divided if it is too large for the store.
    pub async fn add_segment(&self, name: &SegmentName, bytes: Bytes) -> Result<()> {
        // The backup may have copied segments of a deleted log with the same name.
        let Ok(partition) = self.partition(name.generation, name.partition) else { return Ok(()) };
        let (slots, is_whole) = decode_segment(&bytes)?;
        let mut segment = partition.new_segment();
        for slot in slots {
            add_slot(&partition, &mut segment, slot).await?;
        }
        partition.write_segment(segment).await?;
        if is_whole { Ok(()) } else { Err(invalid()) }
    }

    /// Records that a segment is damaged. The log then does not count as restored from this backup.
    pub fn set_incomplete(&mut self) {
        self.is_whole = false;
    }

    /// Restores the archive, which is read from its start again, and makes the log usable.
    pub async fn finish(self, archive: BoxStream<'static, Result<Bytes>>) -> Result<()> {
        let (mut archive, _) = Archive::open(archive).await?;
        // An archive of a preview has the offsets of the groups before the partitions.
        let (mut ends, mut offsets) = (HashMap::new(), Vec::new());
        loop {
            match archive.next().await? {
                Item::Frame(Frame::Progress { generation, partition, group, stored }) => {
                    offsets.push((self.partition(generation, partition)?.position(0), group, stored));
                }
                Item::Frame(Frame::Partition { generation, partition }) => {
                    let partition = self.partition(generation, partition)?;
                    ends.insert(partition.position(0), restore_partition(&partition, &mut archive).await?);
                }
                Item::Frame(Frame::End) => break,
                _ => return Err(invalid()),
            }
        }
        for (start, group, mut stored) in offsets {
            // Previews save a group that is ahead of its log. It would skip new messages.
            stored.progress.offset = stored.progress.offset.min(*ends.get(&start).ok_or_else(invalid)?);
            let key = progress_key(&self.log, start.generation, &group, start.partition);
            stored.restore(self.log.store(), &key).await?;
        }
        if archive.scaling.is_some() {
            self.log.store_scaling(archive.scaling).await?;
        }
        // The stream may verify a checksum at its end.
        while archive.chunks.try_next().await?.is_some() {}
        let restored_from = self.new.restored_from.clone().filter(|_| self.is_whole);
        let restored_checksum = Some(checksum(self.log.store(), &self.log.key(""), false).await?);
        let open = Settings { state: State::Open, restored_from, restored_checksum, ..self.new.clone() };
        replace_settings(&self.log, Some(&self.new), &open).await
    }

    /// Returns the partition that has these numbers in the archive.
    fn partition(&self, generation: u32, number: u32) -> Result<Partition> {
        let index = generation.checked_sub(self.saved_first).ok_or_else(invalid)?;
        let generation = self.new.generations.get(index as usize).ok_or_else(invalid)?.number;
        self.log.partition_at(&self.new, Position::new(generation, number, 0)).map_err(|_| invalid())
    }
}

/// Returns a checksum of the keys of the log in `folder`, and of its roots, slots and offsets.
///
/// Segments have checksums of their own, which are compared if `reads_segments` is set.
async fn checksum(store: &Store, folder: &str, reads_segments: bool) -> Result<u32> {
    let (mut entries, mut digest) = (store.list(folder).stream(), Digest::new(CrcAlgorithm::Crc32Iscsi));
    while let Some(Entry { key, .. }) = entries.try_next().await? {
        digest.update(&key.as_bytes()[folder.len()..]);
        let segment = match LogKey::parse(&key) {
            Some((_, LogKey::Segment(name))) if reads_segments => Some(name),
            Some((_, LogKey::Other)) => None,
            _ => continue,
        };
        let Some(object) = store.get(&key).await? else { continue };
        match segment {
            Some(name) => _ = name.read(object).await?,
            None => digest.update(&object.bytes().await?),
        }
    }
    Ok(digest.finalize() as u32)
}

/// Returns the slots of a segment up to a damaged one, and whether these are all.
fn decode_segment(bytes: &Bytes) -> Result<(Vec<Slot>, bool)> {
    let index = decode_index(bytes).map_err(versioned::unknown)?.ok_or_else(invalid)?;
    let slots =
        decode_slots(&index, bytes.slice(index[0].bytes.start as usize..)).map_err(versioned::unknown)?;
    let is_whole = slots.len() == index.len();
    Ok((slots, is_whole))
}

/// Restores the messages and the root of a partition. Returns the offset of its end.
async fn restore_partition(partition: &Partition, archive: &mut Archive) -> Result<u64> {
    let mut segment = partition.new_segment();
    let saved = loop {
        match archive.next().await? {
            Item::Slot(slot) => add_slot(partition, &mut segment, slot).await?,
            Item::Frame(Frame::Root { root }) => break root,
            Item::Frame(_) => return Err(invalid()),
        }
    };
    partition.write_segment(segment).await?;
    // A second restore of the same backup may have finished, and the log may be in use.
    let restore = |root: &mut Root| {
        if *root == Root::default() {
            root.clone_from(&saved);
        }
    };
    partition.update_root(restore).await.map(|_| saved.floor.offset)
}

async fn replace_settings(log: &Log, old: Option<&Settings>, new: &Settings) -> Result<()> {
    // A concurrent restore of the same backup may have seen the log before its first use.
    let is_new = |stored: &Settings| {
        Settings { restored_checksum: stored.restored_checksum, ..new.clone() } == *stored
    };
    let replace = |stored: Option<Settings>| match stored {
        Some(stored) if is_new(&stored) => Ok(stored),
        _ if stored.as_ref() == old => Ok(new.clone()),
        _ => Err(Error::conflict(format!("another process has changed log {:?}; restore again", log.name()))),
    };
    record::update(log.store(), &log.key(SETTINGS), replace).await.map(drop)
}

/// Adds a slot to `segment`. Stores that first if it is full, or if retention has left a gap.
async fn add_slot(partition: &Partition, segment: &mut SegmentBuilder, slot: Slot) -> Result<()> {
    if !segment.fits(&slot) || segment.slots().last().is_some_and(|last| last.after().offset != slot.offset) {
        partition.write_segment(mem::replace(segment, partition.new_segment())).await?;
    }
    segment.push(slot);
    Ok(())
}

/// The decoder of an archive.
struct Archive {
    chunks: BoxStream<'static, Result<Bytes>>,
    /// The rest of the last chunk.
    chunk: Bytes,
    /// The rules in the first frame.
    scaling: Option<Scaling>,
}

enum Item {
    Slot(Slot),
    Frame(Frame),
}

impl Archive {
    /// Reads the first frame. Returns the decoder of the others, and the settings of the log.
    async fn open(chunks: BoxStream<'static, Result<Bytes>>) -> Result<(Self, Option<Settings>)> {
        let mut archive = Self { chunks, chunk: Bytes::new(), scaling: None };
        let Item::Frame(Frame::Start { settings, scaling }) = archive.next().await? else {
            return Err(invalid());
        };
        Ok((Self { scaling, ..archive }, settings))
    }

    async fn next(&mut self) -> Result<Item> {
        let mut header = Input(self.take(5).await?);
        let (kind, length) = header.u8().zip(header.u32()).ok_or_else(invalid)?;
        let content = self.take(length as usize).await?;
        match kind {
            SLOT_FRAME => Slot::decode(&content)
                .map_err(versioned::unknown)?
                .filter(Slot::has_messages)
                .map(Item::Slot)
                .ok_or_else(invalid),
            RECORD_FRAME => Frame::decode(&content).map(Item::Frame),
            _ => Err(invalid()),
        }
    }

    async fn take(&mut self, length: usize) -> Result<Bytes> {
        if length > MAX_FRAME_BYTES {
            return Err(invalid());
        }
        let mut bytes = Vec::with_capacity(length);
        while bytes.len() < length {
            if self.chunk.is_empty() {
                self.chunk = self.chunks.try_next().await?.ok_or_else(invalid)?;
            }
            bytes.extend_from_slice(&self.chunk.split_to(self.chunk.len().min(length - bytes.len())));
        }
        Ok(bytes.into())
    }
}

fn invalid() -> Error {
    Error::new(ErrorKind::Corrupt, "the saved data of a log is damaged; use another backup")
}
