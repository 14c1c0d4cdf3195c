//! Reads the slots with messages of one partition in order, from segments and from single keys.

use std::iter;

use futures_util::future::{OptionFuture, join, join_all};
use leasehold_core::{Error, Result, versioned};

use crate::{
    damage::damaged,
    partition::Partition,
    segment::{IndexEntry, SegmentId, decode_slots},
    slot::Slot,
    tail::{Step, Tail},
};

/// The number of bytes of a segment that one request reads, unless a slot is larger.
pub(crate) const CHUNK_BYTES: u64 = 8 << 20;

/// A read of one partition.
#[derive(Debug)]
pub(crate) struct Scan {
    pub(crate) tail: Tail,
    /// The offset of the next message. If the cursor is ahead of it, segments have the message.
    pub(crate) offset: u64,
    /// Whether the scan continues at the first offset if its own was removed.
    pub(crate) skips_removed: bool,
    /// The number of chunks of a segment that are read at the same time.
    pub(crate) chunks: usize,
    chunk_bytes: u64,
    /// The name and the index of the segment that was found last.
    segment: Option<(SegmentId, Vec<IndexEntry>)>,
}

impl Scan {
    /// Starts at `offset`, which must not be after the end.
    pub(crate) async fn open(partition: &Partition, offset: u64) -> Result<Self> {
        let mut tail = Tail::near_end(partition).await?;
        if offset > tail.cursor.offset {
            tail.catch_up().await?;
        }
        if offset > tail.cursor.offset {
            return Err(after_the_end(&tail, offset));
        }
        Ok(Self::from_tail(tail, offset))
    }

    /// Starts at `offset`. The slots between the cursor of `tail` and a later offset are skipped.
    pub(crate) fn from_tail(mut tail: Tail, offset: u64) -> Self {
        if offset < tail.cursor.offset {
            tail.rewind();
        }
        Self { tail, offset, skips_removed: false, chunks: 1, chunk_bytes: CHUNK_BYTES, segment: None }
    }

    /// Limits the next read to about `bytes`, or to one slot if that is larger.
    pub(crate) fn limit(&mut self, bytes: u64) {
        self.chunk_bytes = bytes;
        self.tail.limit(bytes);
    }

    /// Returns the next slots, and whether the end follows them. The first slot can start before
    /// the offset.
    pub(crate) async fn next(&mut self) -> Result<(Vec<Slot>, bool)> {
        let first = self.tail.root.first;
        if self.offset < first && !self.skips_removed {
            let (offset, partition) = (self.offset, &self.tail.partition);
            return Err(Error::invalid_input(format!(
                "offset {offset} of {partition} was removed; the first one that remains is {first}"
            )));
        }
        self.offset = self.offset.max(first);
        if self.offset < self.tail.cursor.offset {
            let slots = self.read_segment().await?;
            return Ok(self.accept(Step::Slots { valid: slots, is_end: false }));
        }
        let step = self.tail.advance().await?;
        Ok(self.accept(step))
    }

    /// Moves the offset past a step of the tail. Returns the same as [`next`](Self::next).
    pub(crate) fn accept(&mut self, step: Step) -> (Vec<Slot>, bool) {
        let Step::Slots { mut valid, is_end } = step else { return (Vec::new(), false) };
        valid.retain(|slot| slot.has_messages() && slot.after().offset > self.offset);
        self.offset = valid.last().map_or(self.offset, |last| last.after().offset);
        (valid, is_end)
    }

    /// Reads slots of a segment from the offset on. Returns none if the offset was removed.
    async fn read_segment(&mut self) -> Result<Vec<Slot>> {
        let (offset, partition) = (self.offset, &self.tail.partition.clone());
        if !self.segment.as_ref().is_some_and(|(id, _)| id.offsets.contains(&offset)) {
            self.segment = partition.find_segment(offset).await?;
        }
        if let Some((id, index)) = &self.segment {
            let entries = &index[index.iter().rposition(|entry| entry.offset <= offset).unwrap_or(0)..];
            let reads = chunks(entries, self.chunk_bytes)
                .take(self.chunks)
                .map(|it| read_chunk(partition, id, it, offset));
            // The index of the next segment is read together with the end of this one.
            let reads_end = self.chunks > 1 && chunks(entries, self.chunk_bytes).count() <= self.chunks;
            let has_next = reads_end && id.offsets.end < self.tail.cursor.offset;
            let next = OptionFuture::from(has_next.then(|| partition.find_segment(id.offsets.end)));
            let (results, next) = join(join_all(reads), next).await;
            let mut results = results.into_iter();
            if let Some(mut slots) = results.next().transpose()?.flatten() {
                // A later chunk that has failed is read again when it is the first one.
                while let Some(Ok(Some(chunk))) = results.next()
                    && slots.last().is_some_and(|last| last.after().offset == chunk[0].offset)
                {
                    slots.extend(chunk);
                }
                if let Some(Ok(next)) = next {
                    self.segment = next;
                }
                return Ok(slots);
            }
        }
        self.segment = None;
        self.tail.read_root().await?;
        let state = if partition.blocks.is_some() { "missing or damaged in all stores" } else { "missing" };
        if offset < self.tail.root.first { Ok(Vec::new()) } else { Err(unreadable(partition, offset, state)) }
    }
}

/// Divides consecutive slots into those of one request each.
fn chunks(mut entries: &[IndexEntry], max_bytes: u64) -> impl Iterator<Item = &[IndexEntry]> {
    iter::from_fn(move || {
        let start = entries.first()?.bytes.start;
        let count = entries.partition_point(|entry| entry.bytes.end - start <= max_bytes).max(1);
        entries.split_off(..count)
    })
}

/// Reads the slots of `chunk` up to a damaged one. The first of them must not end before `offset`.
async fn read_chunk(
    partition: &Partition,
    id: &SegmentId,
    chunk: &[IndexEntry],
    offset: u64,
) -> Result<Option<Vec<Slot>>> {
    let offset = offset.max(chunk[0].offset);
    let decode = |bytes| {
        let slots = decode_slots(chunk, bytes).map_err(versioned::unknown)?;
        let has_offset =
            slots.first().is_some_and(|slot| (slot.offset..slot.after().offset).contains(&offset));
        if has_offset { Ok(slots) } else { Err(unreadable(partition, offset, "damaged")) }
    };
    partition.read_segment(id, chunk[0].bytes.start..chunk[chunk.len() - 1].bytes.end, decode).await
}

fn unreadable(partition: &Partition, offset: u64, state: &str) -> Error {
    damaged(format!("the segment with offset {offset} of {partition} is {state}"))
}

/// Returns the error for an offset after the cursor of `tail`, which is at the end.
pub(crate) fn after_the_end(tail: &Tail, offset: u64) -> Error {
    let (partition, end) = (&tail.partition, tail.cursor.offset);
    Error::invalid_input(format!("offset {offset} is after the end of {partition}; use at most {end}"))
}
