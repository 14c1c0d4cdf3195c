//! Makes a damaged or partly copied log usable again, by cutting it at its first gap.

use std::collections::BTreeSet;

use futures_util::TryStreamExt;
use leasehold_core::{Error, Key, Result, Store, safety::Frame, versioned};
use leasehold_formats::log::{CUT, ROOT};

use super::{Log, StoredGenerations};
use crate::{
    Position,
    backup::LogKey,
    compaction::{Goal, compact},
    cursor::Cursor,
    damage::{needs_cut, unless_damaged},
    partition::Partition,
    progress::{self, Progress},
    record::Record,
    retention::list_segments,
    retry::{self, retry},
    root::Root,
    segment::{IndexEntry, SegmentId},
    settings::{Settings, State},
    slot::Slot,
};

/// What a partition or a group has lost, returned by [`Log::cut_at_gaps`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cut {
    /// The position of the first message that remains.
    pub first: Position,
    /// The position after the last message that remains. New messages get the offsets from here.
    pub end: Position,
    /// The start of the keys that have the values after the gap, if there were any.
    pub kept: Option<String>,
    /// The groups that were ahead of the end, and were moved back to it.
    pub groups: Vec<String>,
    /// Whether nothing is lost, and only the root of the partition was older than its segments.
    pub is_lossless: bool,
}

impl Log {
    /// Reads the whole log, and ends each partition at its first missing or damaged message.
    ///
    /// Use it for a log whose keys were copied while it was in use, or that is damaged. **No other
    /// process may use the log.** The values after a gap are not deleted, but moved. Returns the
    /// partitions that were changed.
    ///
    /// If the settings are older than a resize, they receive the partitions that have keys. The log
    /// then continues in a new generation.
    ///
    /// # Cancel safety
    /// Call it again before the log is used.
    pub async fn cut_at_gaps(&self) -> Result<Vec<Cut>> {
        self.check_store().await?;
        self.cut(false).await
    }

    /// Returns what [`cut_at_gaps`](Self::cut_at_gaps) would do. This does not write.
    ///
    /// While the log is in use, this can report gaps that do not exist.
    ///
    /// # Errors
    /// [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if the settings are older than a resize.
    pub async fn find_gaps(&self) -> Result<Vec<Cut>> {
        self.cut(true).await
    }

    async fn cut(&self, is_dry_run: bool) -> Result<Vec<Cut>> {
        let stored = StoredGenerations::list(&self.store, &self.folder).await?;
        let (mut settings, mut cuts) = (self.settings().await?, Vec::new());
        let is_outdated = stored.exceed(&settings);
        if is_outdated && is_dry_run {
            stored.extend(&mut settings)?;
        } else if is_outdated {
            settings = self.update_settings(|settings| stored.extend(settings)).await?;
            let (name, count) = (self.name(), settings.current().partitions);
            tracing::warn!("log {name:?} had lost a resize, and its number of partitions is {count}");
        } else if !is_dry_run {
            self.delete_later_offsets(&settings).await?;
        }
        let groups = progress::read_groups(self, &settings).await?;
        for partition in self.all_partitions(&settings) {
            let Position { generation, partition: number, .. } = partition.position(0);
            let is_current = generation == settings.current().number;
            let must_be_closed = (!is_current || settings.state == State::Open).then_some(!is_current);
            let survey = Survey::read(&partition).await?;
            let (first, end) = (partition.position(survey.first), partition.position(survey.end.offset));
            let is_whole = survey.is_whole && must_be_closed.is_none_or(|closed| closed == survey.end.closed);
            let mut cut = Cut { first, end, kept: None, groups: Vec::new(), is_lossless: is_whole };
            if !is_whole || survey.has_old_root {
                let folder = format!("{CUT}{}/", self.store.environment().random_id());
                cut.kept = (!survey.excess.is_empty()).then(|| partition.key(&folder));
                if !is_dry_run {
                    survey.apply(&partition, &folder, !is_current).await?;
                }
            }
            for (group, offsets) in &groups {
                let Some(mut stored) = offsets.get(&(generation, number)).cloned() else { continue };
                if stored.progress.offset > end.offset {
                    cut.groups.push(group.clone());
                    cut.is_lossless = false;
                    stored.progress = Progress { offset: end.offset, attempts: 0, ..stored.progress };
                    if !is_dry_run {
                        stored
                            .write(&self.store, &progress::progress_key(self, generation, group, number))
                            .await?;
                    }
                }
            }
            cuts.extend((!cut.is_lossless || survey.has_old_root).then_some(cut));
        }
        if !is_dry_run {
            // A recovery can return messages or offsets of a generation that was empty.
            self.skip_generations(|_| 0).await?;
            self.finish_resize().await?;
        } else if is_outdated {
            let ends =
                Vec::from_iter(cuts.iter().filter(|cut| !cut.is_lossless).map(|cut| cut.end.to_string()));
            let cut = if ends.is_empty() {
                String::new()
            } else {
                format!(", and it would be cut at {}", ends.join(", "))
            };
            return Err(needs_cut(format!(
                "the settings of log {:?} are older than its last resize{cut}",
                self.name()
            )));
        }
        Ok(cuts)
    }

    /// Deletes the offsets in lost generations. After a resize, groups would skip new messages.
    async fn delete_later_offsets(&self, settings: &Settings) -> Result<()> {
        for entry in retry(&self.store, || self.store.list(self.key(""))).await? {
            if LogKey::generation_of_offset(&entry.key).is_some_and(|it| it > settings.current().number) {
                retry(&self.store, || self.store.delete(&entry.key)).await?;
            }
        }
        Ok(())
    }
}

/// The part of a partition that has no gap.
struct Survey {
    first: u64,
    /// The cursor after the segments, and that after the slots.
    floor: Cursor,
    end: Cursor,
    /// The keys of the segments and slots that cannot stay.
    excess: Vec<String>,
    /// Whether nothing is known to be lost.
    is_whole: bool,
    /// Whether segments continue after the floor of the root. The slots there may be missing.
    has_old_root: bool,
}

impl Survey {
    async fn read(partition: &Partition) -> Result<Self> {
        let stored = unless_damaged(partition.read_root().await)?.map(|(root, _)| root);
        let root = stored.clone().unwrap_or_default();
        let (mut first, mut floor, mut excess) = (root.first, None::<Cursor>, Vec::new());
        let (mut segments, mut longest) = (list_segments(partition, u64::MAX).await?, None);
        segments.sort_by_key(|(id, _)| (id.offsets.start, id.offsets.end));
        for (id @ SegmentId { offsets, .. }, entry) in
            segments.iter().filter(|(id, _)| id.offsets.end > root.first)
        {
            let mut end = match floor {
                Some(floor) if offsets.start > floor.offset => None,
                _ => unless_damaged(partition.read_segment_end(id).await)?.flatten(),
            };
            if end.is_none()
                && id.block.is_some()
                && let Some(layer) = partition.find_missing_layer(id).await?
            {
                return Err(Error::invalid_input(format!(
                    "a block of {partition} was written through the layer {layer}; give its block store that layer"
                )));
            }
            if let (Some(own), Some((known, (other, other_key)))) = (end, floor.zip(longest))
                && offsets.start < known.offset
            {
                let (short, long) = if own.offset > known.offset { (known, id) } else { (own, other) };
                if lacks_slot(partition.read_index(long).await, short.last)? {
                    // The writers have continued the later history, after the other one was lost.
                    let replaces_other = offsets.start == other.offsets.start
                        && own.offset > known.offset
                        && last_time(partition, id).await? > last_time(partition, other).await?;
                    match replaces_other {
                        true => excess.push(Key::to_string(other_key)),
                        false => end = None,
                    }
                }
            }
            match end {
                None => excess.push(entry.key.to_string()),
                Some(end) if floor.is_some_and(|known| known.offset >= end.offset) => {}
                Some(end) => {
                    // The root may be older than a retention that has deleted the segments before.
                    first = if floor.is_none() { first.max(offsets.start) } else { first };
                    (floor, longest) = (Some(end), Some((id, &entry.key)));
                }
            }
        }
        // Without any segment, only the slots above the floor remain.
        let first = if floor.is_some() { first } else { root.floor.offset };
        let floor = floor.filter(|floor| floor.offset != root.floor.offset).unwrap_or(root.floor);
        excess.extend(find_replaced_slots(partition, root.floor, floor).await?);
        let list = || partition.slots(floor.slot).try_collect::<BTreeSet<u64>>();
        let numbers = retry(&partition.store, list).await?;
        let (mut cursor, mut end) = (floor, floor);
        while numbers.contains(&cursor.slot) {
            let bytes = unless_damaged(partition.read_slot(cursor.slot).await)?.flatten().unwrap_or_default();
            match Slot::decode(&bytes)
                .map_err(versioned::unknown)?
                .filter(|it| it.number == cursor.slot && it.confirmed.offset <= cursor.offset)
            {
                Some(slot) if slot.follows(cursor) => (cursor, end) = (slot.after(), slot.after()),
                Some(_void) => cursor.slot += 1,
                None => break,
            }
        }
        let has_gap = numbers.range(cursor.slot..).next().is_some();
        let has_all_segments = first == root.first && floor.offset >= root.floor.offset && excess.is_empty();
        let is_whole = stored.is_some() && has_all_segments && !has_gap;
        excess.extend(numbers.range(end.slot..).map(|number| partition.slot_key(*number)));
        for key in excess.iter().chain([&partition.key(ROOT)]).filter(|_| !is_whole) {
            check_has_layers(&partition.store, key).await?;
        }
        Ok(Self { first, floor, end, excess, is_whole, has_old_root: floor != root.floor })
    }

    /// Moves the excess into `folder`, and writes a root whose floor is the end.
    async fn apply(&self, partition: &Partition, folder: &str, is_closed: bool) -> Result<()> {
        let store = &partition.store;
        for key in &self.excess {
            // If a layer cannot decode the value, this fails. It may only lack a key.
            if let Some((bytes, _)) = retry::read(store, key).await? {
                let name = key.rsplit('/').next().unwrap_or_default();
                retry(store, || store.put(partition.key(&format!("{folder}{name}")), bytes.clone())).await?;
            }
            partition.delete(key.clone()).await?;
        }
        let write_root = |root: Root| retry(store, move || store.put(partition.key(ROOT), root.encode()));
        write_root(Root::at(self.floor, self.first)).await?;
        compact(partition, Goal::Reach(self.end)).await?;
        write_root(Root::at(Cursor { closed: is_closed, ..self.end }, self.first)).await.map(drop)
    }
}

/// Returns the keys of the valid slots after `cursor` in whose place a segment has other messages.
///
/// Writers have then continued an older state of the log. `floor` is the end of the segments.
async fn find_replaced_slots(
    partition: &Partition,
    mut cursor: Cursor,
    floor: Cursor,
) -> Result<Vec<String>> {
    let mut keys = Vec::new();
    while cursor.slot < floor.slot
        && let Some(bytes) = unless_damaged(partition.read_slot(cursor.slot).await)?.flatten()
    {
        let Some(slot) =
            Slot::decode(&bytes).map_err(versioned::unknown)?.filter(|slot| slot.follows(cursor))
        else {
            cursor.slot += 1;
            continue;
        };
        let index = async { Ok(partition.find_segment(slot.offset).await?.map(|(_, index)| index)) };
        if !keys.is_empty() || slot.has_messages() && lacks_slot(index.await, slot.id)? {
            keys.push(partition.slot_key(cursor.slot));
        }
        cursor = Cursor { slot: cursor.slot + 1, ..slot.after() };
    }
    Ok(keys)
}

/// Returns the time of the last slot in a segment.
async fn last_time(partition: &Partition, id: &SegmentId) -> Result<Option<u64>> {
    Ok(partition.read_index(id).await?.and_then(|index| Some(index.last()?.time)))
}

/// Returns `true` if the segment with this `index` exists, and does not have the slot `id`.
fn lacks_slot(index: Result<Option<Vec<IndexEntry>>>, id: u64) -> Result<bool> {
    Ok(unless_damaged(index)?.flatten().is_some_and(|index| index.iter().all(|slot| slot.id != id)))
}

/// Fails if the value of `key` only looks damaged, because the store lacks a layer.
pub(super) async fn check_has_layers(store: &Store, key: &str) -> Result<()> {
    let stored = unless_damaged(retry::read(store, key).await)?.flatten();
    let Some(layer) = stored.and_then(|(bytes, _)| Frame::of(&bytes)) else { return Ok(()) };
    Err(Error::invalid_input(format!(
        "{key:?} was written through the layer {layer}; open the store with that layer"
    )))
}
