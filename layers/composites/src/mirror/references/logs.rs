//! The keys that a log needs. The crate `leasehold-log` defines their formats.

use std::{future::ready, ops::Range};

use crc_fast::CrcAlgorithm;
use futures_util::stream::TryStreamExt;
use leasehold_core::{Result, Store};
use serde::Deserialize;

use crate::mirror::copy::Replica;

/// The first bytes of a slot of format 1.
const SLOT_MAGIC: &[u8] = b"LHSL\x01";
/// The position of the id in a slot, in bytes.
const OWN_ID: usize = 14;
/// The position of the id of the previous slot.
const PREVIOUS_ID: usize = 22;
/// The size of the header of a segment, which ends with the number of its slots.
const HEADER_BYTES: usize = 9;
/// The size of an entry in the index of a segment, which ends with the size of its slot.
const ENTRY_BYTES: usize = 28;
const CHECKSUM_BYTES: usize = 4;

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

impl Root {
    /// Returns `true` if the slot with this name is below the floor, where no put counts.
    pub(super) fn has_compacted(&self, slot: &str) -> bool {
        slot_number(slot).is_some_and(|number| number < self.floor.slot)
    }
}

impl Replica {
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
        Ok(self.read_id(&self.link.replica, folder, first_lost, PREVIOUS_ID).await? == Some(last_id))
    }

    /// Returns `None` if the slot is absent, or cannot be read up to that id.
    async fn read_id(&self, store: &Store, folder: &str, slot: u64, position: usize) -> Result<Option<u64>> {
        let bytes = self.read_decoded(store, &format!("{folder}slots/{slot:020}")).await?;
        let id =
            bytes.get(position..).and_then(<[u8]>::first_chunk).filter(|_| bytes.starts_with(SLOT_MAGIC));
        Ok(id.copied().map(u64::from_le_bytes))
    }
}

/// Returns `true` for an intact slot, or for the intact index of a segment.
pub(super) fn ends_with_checksum(bytes: &[u8]) -> bool {
    bytes.split_last_chunk().is_some_and(|(content, stored)| {
        crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, content) == u64::from(u32::from_le_bytes(*stored))
    })
}

pub(super) fn is_intact_segment(bytes: &[u8]) -> bool {
    split_segment(bytes).is_some_and(|parts| parts.into_iter().all(ends_with_checksum))
}

/// Returns the index of a segment and its slots, or `None` if their sizes do not fit.
fn split_segment(mut bytes: &[u8]) -> Option<Vec<&[u8]>> {
    let last_number = |bytes: &[u8]| bytes.last_chunk().map(|it| u32::from_le_bytes(*it) as usize);
    let entries = last_number(bytes.get(..HEADER_BYTES)?)?.checked_mul(ENTRY_BYTES)?;
    let index = bytes.split_off(..entries.checked_add(HEADER_BYTES + CHECKSUM_BYTES)?)?;
    let mut parts = vec![index];
    for entry in index[HEADER_BYTES..].as_chunks::<ENTRY_BYTES>().0 {
        parts.push(bytes.split_off(..last_number(entry)?)?);
    }
    Some(parts)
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
