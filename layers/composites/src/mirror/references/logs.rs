//! The keys that a log needs. The crate `leasehold-log` defines their formats.

use std::{future::ready, ops::Range};

use futures_util::stream::TryStreamExt;
use leasehold_core::{Result, Store};
use serde::Deserialize;

use crate::mirror::copy::MirrorCopy;

/// The first bytes of a slot of format 1.
const SLOT_MAGIC: &[u8] = b"LHSL\x01";
/// The position of the id in a slot, in bytes.
const OWN_ID: usize = 14;
/// The position of the id of the previous slot.
const PREVIOUS_ID: usize = 22;

/// The fields of the root of a partition that say which slots and segments are in use.
#[derive(Deserialize)]
pub(super) struct Root {
    /// The offset of the first message.
    first: u64,
    floor: Floor,
}

/// The end of the segments, and the start of the slots.
#[derive(Deserialize)]
struct Floor {
    slot: u64,
    offset: u64,
    /// The id of the slot before.
    last: u64,
    closed: bool,
}

impl MirrorCopy {
    pub(super) async fn needs_slot(&self, folder: &str, root: &Root, name: &str) -> Result<bool> {
        let Some(number) = slot_number(name).filter(|it| *it >= root.floor.slot && !root.floor.closed) else {
            return Ok(false);
        };
        // A repair has accepted a gap, and has moved the slots after it.
        let cut = self.link.home.list(format!("{folder}cut/")).stream();
        Ok(!cut.try_any(|entry| ready(slot_number(&entry.key) >= Some(number))).await?
            && self.continues_home(folder, &root.floor, number).await?)
    }

    /// Segments can overlap, so this one is needed only if the others lack one of its messages.
    pub(super) async fn needs_segment(&self, folder: &str, root: &Root, name: &str) -> Result<bool> {
        let Some(own) = segment_offsets(name) else { return Ok(false) };
        let mut needed = own.start.max(root.first)..own.end.min(root.floor.offset);
        let prefix = format!("{folder}segments/");
        let mut later =
            self.link.home.list(&prefix).start_after(format!("{prefix}{:020}", needed.start)).stream();
        while !needed.is_empty()
            && let Some(entry) = later.try_next().await?
        {
            if let Some(other) =
                entry.key.strip_prefix(&prefix).filter(|it| *it != name).and_then(segment_offsets)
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
    async fn continues_home(&self, folder: &str, floor: &Floor, number: u64) -> Result<bool> {
        let stored = self.link.home.list(format!("{folder}slots/")).await?;
        let earlier = stored.iter().rev().filter_map(|entry| slot_number(&entry.key));
        let (mut first_lost, mut last_id) = (floor.slot, floor.last);
        for slot in Vec::from_iter(earlier.filter(|slot| (floor.slot..number).contains(slot))) {
            if let Some(id) = self.read_id(&self.link.home, folder, slot, OWN_ID).await? {
                (first_lost, last_id) = (slot + 1, id);
                break;
            }
        }
        Ok(self.read_id(&self.link.copy, folder, first_lost, PREVIOUS_ID).await? == Some(last_id))
    }

    /// Returns `None` if the slot is absent, or cannot be read up to that id.
    async fn read_id(&self, store: &Store, folder: &str, slot: u64, position: usize) -> Result<Option<u64>> {
        let bytes = self.read_decoded(store, &format!("{folder}slots/{slot:020}")).await?;
        let id =
            bytes.get(position..).and_then(<[u8]>::first_chunk).filter(|_| bytes.starts_with(SLOT_MAGIC));
        Ok(id.copied().map(u64::from_le_bytes))
    }
}

/// Parses the end of the key of a slot.
fn slot_number(key: &str) -> Option<u64> {
    key.rsplit('/').next()?.parse().ok()
}

/// Parses the name of a segment, which starts with `END-FIRST`.
fn segment_offsets(name: &str) -> Option<Range<u64>> {
    let mut numbers = name.split('-').map(|number| number.parse().ok());
    let end = numbers.next()??;
    Some(numbers.next()??..end)
}
