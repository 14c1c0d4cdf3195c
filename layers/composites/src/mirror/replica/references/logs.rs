//! The slots and segments that a log needs.

use std::future::ready;

use futures_util::stream::TryStreamExt;
use leasehold_core::{Result, Store, versioned};
use leasehold_formats::log::{
    CUT, SEGMENTS, SLOTS, cursor::Cursor, root::Root, segment::SegmentId, slot::Slot, slot_key, slot_number,
};

use crate::mirror::replica::Replica;

impl Replica {
    pub(super) async fn needs_slot(&self, folder: &str, root: &Root, name: &str) -> Result<bool> {
        let Some(number) = slot_number(name).filter(|it| *it >= root.floor.slot && !root.floor.closed) else {
            return Ok(false);
        };
        // A repair has accepted a gap, and has moved the slots after it.
        let cut = self.link.primary.list(format!("{folder}{CUT}")).stream();
        Ok(!cut.try_any(|entry| ready(number_of(&entry.key) >= Some(number))).await?
            && self.continues_primary(folder, &root.floor, number).await?)
    }

    /// Segments can overlap, so this one is needed only if the others lack one of its messages.
    pub(super) async fn needs_segment(&self, folder: &str, root: &Root, name: &str) -> Result<bool> {
        let Some(SegmentId { offsets: own, .. }) = SegmentId::parse(name) else { return Ok(false) };
        let mut needed = own.start.max(root.first)..own.end.min(root.floor.offset);
        let prefix = format!("{folder}{SEGMENTS}");
        let mut later = self
            .link
            .primary
            .list(&prefix)
            .all()
            .start_after(format!("{prefix}{:020}", needed.start))
            .stream();
        while !needed.is_empty()
            && let Some(entry) = later.try_next().await?
        {
            if let Some(SegmentId { offsets: other, .. }) =
                entry.key.strip_prefix(&prefix).filter(|it| *it != name).and_then(SegmentId::parse)
                && other.contains(&needed.start)
            {
                needed.start = other.end;
            }
        }
        Ok(!needed.is_empty())
    }

    /// Returns `false` if a writer has replaced a lost slot before the slot `number`.
    ///
    /// That slot is of another history then. Writers could continue it, where no reader arrives.
    async fn continues_primary(&self, folder: &str, floor: &Cursor, number: u64) -> Result<bool> {
        let stored = self.link.primary.list(format!("{folder}{SLOTS}")).await?;
        let earlier = stored.iter().rev().filter_map(|entry| number_of(&entry.key));
        let (mut first_lost, mut last_id) = (floor.slot, floor.last);
        for slot in Vec::from_iter(earlier.filter(|slot| (floor.slot..number).contains(slot))) {
            if let Some((id, _)) = self.read_ids(&self.link.primary, folder, slot).await? {
                (first_lost, last_id) = (slot + 1, id);
                break;
            }
        }
        let ids = self.read_ids(&self.link.replica, folder, first_lost).await?;
        Ok(ids.is_some_and(|(_, previous)| previous == last_id))
    }

    /// Returns `None` if the slot is absent, or cannot be read up to its ids.
    async fn read_ids(&self, store: &Store, folder: &str, slot: u64) -> Result<Option<(u64, u64)>> {
        let bytes = self.read_decoded(store, &slot_key(folder, slot)).await?;
        Slot::decode_ids(&bytes).map_err(versioned::unknown)
    }
}

/// Returns the number of a slot, also after a repair has moved it.
fn number_of(key: &str) -> Option<u64> {
    slot_number(key.rsplit('/').next()?)
}
