//! Catches up with a partition. Writers, readers and compaction all do that with this code.
//!
//! A paused writer can create a deleted slot again, with other content. So a slot counts only if a
//! *later* read of the root shows that the floor has not passed it.

use std::future::ready;

use futures_util::{
    TryStreamExt,
    future::{try_join, try_join_all},
};
use leasehold_core::{Bytes, Error, Result, Version, versioned};

use crate::{
    cursor::Cursor,
    damage::{damaged, needs_cut},
    partition::{MAX_CONCURRENT_REQUESTS, Partition},
    retry::retry,
    root::Root,
    slot::Slot,
};

/// The number of lost races in a row after which a process asks the other writers to slow down.
const MAX_LOST_RACES: u32 = 4;

/// A confirmed cursor that moves towards the end of a partition.
#[derive(Debug)]
pub(crate) struct Tail {
    pub(crate) partition: Partition,
    pub(crate) cursor: Cursor,
    /// The root as it was last read.
    pub(crate) root: Root,
    version: Version,
    /// The number of slots that the next step reads.
    window: usize,
    /// The size of the last valid slot, or 1.
    slot_bytes: u64,
    /// All slots below this number were written. If one is missing above the floor, it is lost.
    written: u64,
}

/// The result of [`Tail::advance`].
#[derive(Debug)]
pub(crate) enum Step {
    /// The cursor has passed these valid slots, and perhaps void ones.
    Slots { valid: Vec<Slot>, is_end: bool },
    /// The floor had passed the cursor. The cursor is at the floor.
    Compacted,
}

impl Tail {
    /// Starts at the floor.
    pub(crate) async fn at_floor(partition: &Partition) -> Result<Self> {
        let (root, version) = partition.read_root().await?;
        Ok(Self {
            partition: partition.clone(),
            cursor: root.floor,
            root,
            version,
            window: 2,
            slot_bytes: 1,
            written: 0,
        })
    }

    /// Starts at the cursor in the last slot, which is at most a few slots before the end.
    pub(crate) async fn near_end(partition: &Partition) -> Result<Self> {
        let mut tail = Self::at_floor(partition).await?;
        let floor = tail.cursor.slot;
        let list = || partition.slots(floor).try_fold(None, |_, number| ready(Ok(Some(number))));
        let offset = tail.cursor.offset;
        let segments = || partition.segments(offset).try_fold(0, |_, (id, _)| ready(Ok(id.offsets.end)));
        let (last, compacted) =
            try_join(retry(&partition.store, list), retry(&partition.store, segments)).await?;
        if let Some(number) = last
            && let Some(bytes) = partition.read_slot(number).await?
        {
            // If the slot is damaged, the steps from the floor report it.
            let confirmed = Slot::decode(&bytes)
                .map_err(versioned::unknown)?
                .filter(|slot| slot.number == number)
                .map(|slot| slot.confirmed);
            tail.cursor = confirmed.filter(|cursor| cursor.slot > floor).unwrap_or(tail.cursor);
        }
        tail.written = tail.cursor.slot;
        // Segments have only confirmed slots, so a later catch-up passes their end.
        if compacted > tail.cursor.offset {
            tail.catch_up().await?;
        }
        if compacted > tail.cursor.offset {
            return Err(needs_cut(format!("the root of {partition} is older than its segments")));
        }
        Ok(tail)
    }

    /// Starts at the end.
    pub(crate) async fn at_end(partition: &Partition) -> Result<Self> {
        let mut tail = Self::near_end(partition).await?;
        tail.catch_up().await?;
        Ok(tail)
    }

    /// Moves the cursor back to the floor.
    pub(crate) fn rewind(&mut self) {
        self.written = self.written.max(self.cursor.slot);
        self.cursor = self.root.floor;
    }

    /// Lets the next step read only as many slots as fit into `bytes`, and at least one.
    pub(crate) fn limit(&mut self, bytes: u64) {
        self.window = (self.window as u64).min(bytes / self.slot_bytes).max(1) as usize;
    }

    /// Moves the cursor to the end.
    pub(crate) async fn catch_up(&mut self) -> Result<()> {
        while !matches!(self.advance().await?, Step::Slots { is_end: true, .. }) {}
        Ok(())
    }

    /// Reads the next slots, and moves the cursor past them.
    pub(crate) async fn advance(&mut self) -> Result<Step> {
        let numbers = (self.cursor.slot..).take(self.window);
        let values = try_join_all(numbers.map(|number| self.partition.read_slot(number))).await?;
        self.confirm(values).await
    }

    /// Moves the cursor past `values`, which the caller has read from the keys at the cursor.
    pub(crate) async fn confirm(&mut self, values: Vec<Option<Bytes>>) -> Result<Step> {
        if self.is_compacted().await? {
            self.cursor = self.root.floor;
            return Ok(Step::Compacted);
        }
        let (start, mut valid, mut is_end) = (self.cursor.slot, Vec::new(), false);
        for value in values {
            match self.decode(value) {
                Ok(Some(slot)) if slot.follows(self.cursor) => {
                    (self.cursor, self.slot_bytes) = (slot.after(), slot.bytes.len() as u64);
                    valid.push(slot);
                }
                Ok(Some(_void)) => self.cursor.slot += 1,
                Ok(None) => {
                    is_end = true;
                    break;
                }
                Err(error) if self.cursor.slot == start => return Err(error),
                // The caller receives the slots before the damage. The next step reports it.
                Err(_) => break,
            }
        }
        self.window = if is_end { 2 } else { (self.window * 2).min(MAX_CONCURRENT_REQUESTS) };
        Ok(Step::Slots { valid, is_end })
    }

    /// Decodes the value at the cursor. Returns `None` at the end of the partition.
    fn decode(&self, value: Option<Bytes>) -> Result<Option<Slot>> {
        let Cursor { slot: number, offset, .. } = self.cursor;
        let Some(bytes) = value else {
            return if number < self.written { Err(self.missing_slot()) } else { Ok(None) };
        };
        let is_in_place = |slot: &Slot| {
            let is_next = slot.offset == offset || !slot.follows(self.cursor);
            slot.number == number && slot.confirmed.offset <= offset && is_next
        };
        Slot::decode(&bytes)
            .map_err(versioned::unknown)?
            .filter(is_in_place)
            .map(Some)
            .ok_or_else(|| self.bad_slot("damaged"))
    }

    /// Returns the error for a slot at the cursor that was written and does not exist.
    pub(crate) fn missing_slot(&self) -> Error {
        self.bad_slot("missing")
    }

    fn bad_slot(&self, state: &str) -> Error {
        let Cursor { slot, offset, .. } = self.cursor;
        damaged(format!("slot {slot} at offset {offset} of {} is {state}", self.partition))
    }

    /// Reads the root, and returns whether the floor has passed the cursor.
    pub(crate) async fn is_compacted(&mut self) -> Result<bool> {
        self.read_root().await?;
        Ok(self.root.floor.slot > self.cursor.slot)
    }

    pub(crate) async fn read_root(&mut self) -> Result<()> {
        let Some((root, version)) = self.partition.read_changed_root(&self.version).await? else {
            return Ok(());
        };
        if root.floor.slot < self.root.floor.slot {
            return Err(damaged(format!("the root of {} was replaced by an older one", self.partition)));
        }
        (self.root, self.version) = (root, version);
        Ok(())
    }

    /// Asks the other writers to slow down, if this process has lost `count` races in a row.
    ///
    /// A busy writer knows the next slot first. Without this, it could win every race.
    pub(crate) async fn report_lost_races(&self, count: u32) -> Result<()> {
        if count > 0 && count.is_multiple_of(MAX_LOST_RACES) {
            let next = self.root.contention + 1;
            self.partition.update_root(|root| root.contention = root.contention.max(next)).await?;
        }
        Ok(())
    }
}
