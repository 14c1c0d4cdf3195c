//! Compares saved messages with those that remain of a log without settings.
//!
//! The id of a log is lost with its settings. So only the random ids of the slots show whether a
//! backup is of the same log.

use std::{collections::HashSet, future::ready, ops::Range};

use futures_util::TryStreamExt;
use leasehold_core::{Result, versioned};

use crate::{damage::unless_damaged, partition::Partition, retry::retry, segment::SegmentId, slot::Slot};

/// Returns `true` if `partition` has other messages at the offsets of the sorted `saved` slots.
///
/// Damaged values do not count, because the backup is their repair.
pub(super) async fn differs(partition: &Partition, saved: &[Slot]) -> Result<bool> {
    let Some((first, last)) = saved.first().zip(saved.last()) else { return Ok(false) };
    let end = last.after().offset;
    let list = || {
        let ids = partition.segments(first.offset).map_ok(|(id, _)| id);
        ids.try_filter(|id| ready(id.offsets.start < end)).try_collect::<Vec<SegmentId>>()
    };
    for id in retry(&partition.store, list).await? {
        if let Some(index) = unless_damaged(partition.read_index(&id).await)?.flatten()
            && lacks_any(id.offsets, &index.iter().map(|slot| slot.id).collect(), saved)
        {
            return Ok(true);
        }
    }
    let floor = unless_damaged(partition.read_root().await)?.map(|(root, _)| root).unwrap_or_default().floor;
    let (mut cursor, mut ids) = (floor, HashSet::new());
    while cursor.offset < end
        && let Some(bytes) = unless_damaged(partition.read_slot(cursor.slot).await)?.flatten()
    {
        match Slot::decode(&bytes)
            .map_err(versioned::unknown)?
            .filter(|slot| slot.number == cursor.slot && slot.follows(cursor))
        {
            Some(slot) => {
                ids.insert(slot.id);
                cursor = slot.after();
            }
            None => cursor.slot += 1,
        }
    }
    Ok(lacks_any(floor.offset..cursor.offset, &ids, saved))
}

/// Returns `true` if a `saved` slot has one of the `offsets`, and none of their `ids`.
fn lacks_any(offsets: Range<u64>, ids: &HashSet<u64>, saved: &[Slot]) -> bool {
    let overlaps = |slot: &&Slot| slot.offset.max(offsets.start) < slot.after().offset.min(offsets.end);
    saved.iter().filter(overlaps).any(|slot| !ids.contains(&slot.id))
}
