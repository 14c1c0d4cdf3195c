//! Moves slots into segments. Any number of processes can do that at the same time.
//!
//! Only valid slots with messages are deleted. The keys of fences and void slots stay, so that the
//! put of a former owner always conflicts. That is why an owner need not read the root.

use std::{future::ready, ops::Range};

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_core::{Bytes, Result};

use crate::{
    cursor::Cursor,
    partition::{MAX_CONCURRENT_REQUESTS, Partition},
    retry::retry,
    root::Root,
    segment::{MAX_SLOTS, SegmentBuilder},
    tail::{Step, Tail},
};

/// The number of slots above the floor at which writers compact.
pub(crate) const SLOTS_PER_COMPACTION: u64 = 256;

/// How far a compaction raises the floor.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Goal {
    /// Until fewer than [`SLOTS_PER_COMPACTION`] slots remain.
    Routine,
    /// To this cursor.
    Reach(Cursor),
    /// To this offset. The messages below it are about to be removed, so they need no segment.
    Remove(u64),
}

pub(crate) async fn compact(partition: &Partition, goal: Goal) -> Result<()> {
    let store = &partition.store;
    loop {
        let mut tail = Tail::at_floor(partition).await?;
        // The next root no longer lists these slots.
        clean_up(partition, &tail.root).await?;
        let old = tail.root.floor;
        let is_due = match goal {
            Goal::Routine => {
                let key = partition.slot_key(old.slot + SLOTS_PER_COMPACTION - 1);
                retry(store, || store.head(&key)).await?.is_some()
            }
            Goal::Reach(cursor) => old.slot < cursor.slot,
            Goal::Remove(offset) => old.offset < offset,
        };
        if !is_due {
            return Ok(());
        }
        let Some((segment, floor)) = collect(&mut tail, goal).await? else { continue };
        if floor == old {
            return match goal {
                // The slot that was found is after a gap in the pipeline of a writer.
                Goal::Routine => Ok(()),
                Goal::Reach(_) | Goal::Remove(_) => Err(tail.missing_slot()),
            };
        }
        let has_messages =
            |number: &u64| segment.slots().binary_search_by_key(number, |slot| slot.number).is_ok();
        let keep: Vec<u64> = (old.slot..floor.slot).filter(|number| !has_messages(number)).collect();
        let is_removed = matches!(goal, Goal::Remove(offset) if floor.offset <= offset);
        if !is_removed {
            partition.write_segment(segment).await?;
        }
        let raise = |root: &mut Root| {
            if root.floor == old {
                (root.floor, root.clean_from, root.keep) = (floor, old.slot, keep.clone());
                root.first = if is_removed { floor.offset } else { root.first };
            }
        };
        partition.update_root(raise).await?;
    }
}

/// Reads the slots of the next segment. Returns them with the cursor after them, or `None` if
/// another compaction has raised the floor.
async fn collect(tail: &mut Tail, goal: Goal) -> Result<Option<(SegmentBuilder, Cursor)>> {
    let (mut segment, mut floor) = (tail.partition.new_segment(), tail.cursor);
    let (start, limit) = (floor, floor.slot + MAX_SLOTS as u64);
    loop {
        let Step::Slots { valid, is_end } = tail.advance().await? else { return Ok(None) };
        for slot in valid {
            // A segment for the messages that stay would need space before any is freed.
            let stays =
                matches!(goal, Goal::Remove(offset) if slot.after().offset > offset && floor != start);
            if slot.has_messages() && (stays || !segment.fits(&slot)) {
                return Ok(Some((segment, floor)));
            }
            floor = slot.after();
            if slot.has_messages() {
                segment.push(slot);
            }
        }
        floor = tail.cursor;
        if is_end || floor.slot >= limit {
            return Ok(Some((segment, floor)));
        }
    }
}

/// Deletes or empties the slots that the last change of the floor has passed.
async fn clean_up(partition: &Partition, root: &Root) -> Result<()> {
    let store = &partition.store;
    let clean = |number| async move {
        match root.keep.contains(&number) {
            true => retry(store, || store.put(partition.slot_key(number), Bytes::new())).await.map(drop),
            false => partition.delete(partition.slot_key(number)).await,
        }
    };
    let numbers = filled_slots(partition, root.clean_from..root.floor.slot).await?;
    stream::iter(numbers).map(Ok).try_for_each_concurrent(MAX_CONCURRENT_REQUESTS, clean).await
}

/// Deletes the slots below the floor that paused writers have created again. Returns their number.
pub(crate) async fn delete_recreated(partition: &Partition) -> Result<u64> {
    let (root, _) = partition.read_root().await?;
    clean_up(partition, &root).await?;
    let mut deleted = 0;
    for number in filled_slots(partition, 0..root.clean_from).await? {
        // Each key that must stay was emptied before `clean_from` passed it.
        if partition.read_slot(number).await?.is_some_and(|bytes| !bytes.is_empty()) {
            partition.delete(partition.slot_key(number)).await?;
            deleted += 1;
        }
    }
    Ok(deleted)
}

/// Lists the slots with these numbers, except those that the list shows to be empty.
async fn filled_slots(partition: &Partition, numbers: Range<u64>) -> Result<Vec<u64>> {
    if numbers.is_empty() {
        return Ok(Vec::new());
    }
    let Range { start, end } = numbers;
    let list = || {
        let slots = partition.slots_with_sizes(start).try_take_while(move |(it, _)| ready(Ok(*it < end)));
        slots.try_filter_map(|(number, size)| ready(Ok((size > 0).then_some(number)))).try_collect()
    };
    retry(&partition.store, list).await
}
