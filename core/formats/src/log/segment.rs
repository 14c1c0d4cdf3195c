//! A segment: consecutive valid slots with messages, after an index.
//!
//! | bytes | content |
//! |---|---|
//! | 4, 1, 4 | `LHSG`, format, number of slots |
//! | 8, 8, 8, 4 | for each slot: id, first offset, time, size |
//! | 4 | CRC-32C of all bytes before |
//! | any | the slots, as they were stored |
//!
//! The first and the last offset determine the content. So every segment is correct, whichever
//! process wrote it, and segments may overlap.

use std::{fmt, ops::Range};

use bytes::Bytes;

use super::{
    FORMAT, MAX_NUMBER,
    cursor::Cursor,
    slot::Slot,
    wire::{CHECKSUM_BYTES, Input, append_checksum},
};
use crate::UnknownFormat;

const MAGIC: [u8; 4] = *b"LHSG";
const HEADER_BYTES: usize = 9;
const ENTRY_BYTES: usize = 28;
/// The limit of the slots in a segment.
pub const MAX_SLOTS: usize = 1024;
/// The limit of the size of a segment.
pub const MAX_SEGMENT_BYTES: u64 = 64 << 20;
/// The number of bytes at the start of a segment that contain its index.
pub const MAX_INDEX_BYTES: u64 = index_size(MAX_SLOTS) as u64;

const fn index_size(slots: usize) -> usize {
    HEADER_BYTES + slots * ENTRY_BYTES + CHECKSUM_BYTES
}

/// The name of a segment: `END-FIRST`, or `END-FIRST-SIZE-ID` for a block. Names sort by the end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentId {
    /// The offsets of the messages.
    pub offsets: Range<u64>,
    /// `None` if the store of the log has the content.
    pub block: Option<BlockId>,
}

/// The rest of the name of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockId {
    /// The size in bytes.
    pub size: u64,
    /// The id of the last slot. Two clones of a log can have other messages at the same offsets.
    pub last: u64,
}

impl SegmentId {
    /// Returns `None` if `name` is not the name of a segment.
    pub fn parse(name: &str) -> Option<Self> {
        let (end, start, block) = match name.split('-').collect::<Vec<_>>()[..] {
            [end, start] => (end, start, None),
            [end, start, size, last] => (
                end,
                start,
                Some(BlockId { size: size.parse().ok()?, last: u64::from_str_radix(last, 16).ok()? }),
            ),
            _ => return None,
        };
        let id = Self { offsets: start.parse().ok()?..end.parse().ok()?, block };
        (!id.offsets.is_empty() && id.offsets.end <= MAX_NUMBER && id.to_string() == name).then_some(id)
    }

    /// Returns whether `index` is that of this segment.
    pub fn has_index(&self, index: &[IndexEntry]) -> bool {
        index[0].offset == self.offsets.start
            && self.block.is_none_or(|it| it.last == index[index.len() - 1].id)
    }

    /// Returns whether `cursor` is the one after this segment.
    pub fn ends_at(&self, cursor: Cursor) -> bool {
        cursor.offset == self.offsets.end && self.block.is_none_or(|block| block.last == cursor.last)
    }
}

impl fmt::Display for SegmentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}-{:020}", self.offsets.end, self.offsets.start)?;
        self.block.map_or(Ok(()), |BlockId { size, last }| write!(f, "-{size}-{last:016x}"))
    }
}

/// Returns the offsets in the segment with this name, or `None` if it names none or a block.
pub fn segment_offsets(name: &str) -> Option<Range<u64>> {
    SegmentId::parse(name).filter(|id| id.block.is_none()).map(|id| id.offsets)
}

/// What the index says about a slot.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the fields are those of the slot")]
pub struct IndexEntry {
    pub id: u64,
    pub offset: u64,
    pub time: u64,
    /// The place of the slot in the segment.
    pub bytes: Range<u64>,
}

/// Decodes the index at the start of `bytes`. Returns `None` if it is damaged.
pub fn decode_index(bytes: &Bytes) -> Result<Option<Vec<IndexEntry>>, UnknownFormat> {
    let verified = || {
        let mut header = Input(bytes.clone());
        let (magic, format, count) = (header.array()?, header.u8()?, header.u32()? as usize);
        (magic == MAGIC && (1..=MAX_SLOTS).contains(&count)).then_some(())?;
        let mut input = Input::verified(&Input(bytes.clone()).bytes(index_size(count))?)?;
        input.bytes(HEADER_BYTES).map(|_| (format, count, input))
    };
    let Some((format, count, mut input)) = verified() else { return Ok(None) };
    UnknownFormat::check("the log", format.into(), FORMAT.into())?;
    let mut end = index_size(count) as u64;
    let entry = |_| {
        let (id, offset, time, start) = (input.u64()?, input.number()?, input.u64()?, end);
        end += u64::from(input.u32()?);
        (end <= MAX_SEGMENT_BYTES).then_some(IndexEntry { id, offset, time, bytes: start..end })
    };
    Ok((0..count).map(entry).collect())
}

/// Decodes the slots of `entries` from `bytes`, which start with the first of them. Stops before a
/// damaged one.
pub fn decode_slots(entries: &[IndexEntry], bytes: Bytes) -> Result<Vec<Slot>, UnknownFormat> {
    let (mut input, mut slots) = (Input(bytes), Vec::<Slot>::new());
    for entry in entries {
        let bytes = input.bytes((entry.bytes.end - entry.bytes.start) as usize).unwrap_or_default();
        let offset = slots.last().map_or(entry.offset, |last| last.after().offset);
        match Slot::decode(&bytes)? {
            Some(slot) if slot.has_messages() && (slot.id, slot.offset) == (entry.id, offset) => {
                slots.push(slot)
            }
            _ => break,
        }
    }
    Ok(slots)
}

/// Decodes a whole segment. Returns the cursor after it, or `None` if it is damaged.
pub fn decode_end(bytes: &Bytes) -> Result<Option<Cursor>, UnknownFormat> {
    let Some(index) = decode_index(bytes)? else { return Ok(None) };
    let slots = decode_slots(&index, bytes.slice(index[0].bytes.start as usize..))?;
    Ok(slots.last().filter(|_| slots.len() == index.len()).map(Slot::after))
}

/// Collects the slots of a new segment.
#[derive(Debug)]
pub struct SegmentBuilder {
    slots: Vec<Slot>,
    slot_bytes: usize,
    max_bytes: u64,
}

impl SegmentBuilder {
    /// Creates an empty segment for a store whose values have at most `max_value_bytes`.
    pub fn new(max_value_bytes: u64) -> Self {
        Self { slots: Vec::new(), slot_bytes: 0, max_bytes: max_value_bytes.min(MAX_SEGMENT_BYTES) }
    }

    /// Returns whether the segment has capacity for `slot`. An empty one accepts any slot.
    pub fn fits(&self, slot: &Slot) -> bool {
        let size = index_size(self.slots.len() + 1) + self.slot_bytes + slot.bytes.len();
        self.slots.is_empty() || (self.slots.len() < MAX_SLOTS && size as u64 <= self.max_bytes)
    }

    /// Appends the next slot.
    pub fn push(&mut self, slot: Slot) {
        self.slot_bytes += slot.bytes.len();
        self.slots.push(slot);
    }

    /// Returns the slots so far.
    pub fn slots(&self) -> &[Slot] {
        &self.slots
    }

    /// Returns the offsets and the stored form of the segment, or `None` if it is empty.
    pub fn encode(self) -> Option<(Range<u64>, Bytes)> {
        let offsets = self.slots.first()?.offset..self.slots.last()?.after().offset;
        let mut bytes = Vec::with_capacity(index_size(self.slots.len()) + self.slot_bytes);
        bytes.extend(MAGIC);
        bytes.push(FORMAT);
        bytes.extend((self.slots.len() as u32).to_le_bytes());
        for slot in &self.slots {
            bytes.extend([slot.id, slot.offset, slot.time].into_iter().flat_map(u64::to_le_bytes));
            bytes.extend((slot.bytes.len() as u32).to_le_bytes());
        }
        append_checksum(&mut bytes);
        self.slots.into_iter().for_each(|slot| bytes.extend_from_slice(&slot.bytes));
        Some((offsets, bytes.into()))
    }
}
