//! Finds the time of an offset, and the offset of a time.
//!
//! Times come from the clocks of the writers, so they need not grow with the offsets.

use std::time::{Duration, SystemTime};

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_core::Result;

use crate::{
    Log, Position,
    body::decode_messages,
    partition::{MAX_CONCURRENT_REQUESTS, Partition},
    retention::list_segments,
    scan::Scan,
    tail::Tail,
};

impl Log {
    /// Returns the position after the last message of each partition, the oldest generation first.
    ///
    /// # Cost
    /// Two lists and five gets for each partition.
    pub async fn end_positions(&self) -> Result<Vec<Position>> {
        self.find_positions(|it| async move { Ok(it.position(Tail::at_end(&it).await?.cursor.offset)) }).await
    }

    /// Returns the position of the first message from `time` on in each partition.
    ///
    /// The order is that of [`end_positions`](Self::end_positions). A partition without such a
    /// message has its end. The [time of a message](crate::StoredMessage::time) is that of its
    /// writer, so older messages can follow if the clocks of the writers differ.
    ///
    /// # Cost
    /// That of starting a [`Reader`](crate::Reader), and one get for each older segment.
    pub async fn positions_at(&self, time: SystemTime) -> Result<Vec<Position>> {
        self.find_positions(|it| async move { Ok(it.position(offset_at(&it, time).await?)) }).await
    }

    async fn find_positions<F>(&self, find: impl FnMut(Partition) -> F) -> Result<Vec<Position>>
    where
        F: Future<Output = Result<Position>>,
    {
        let partitions = self.all_partitions(&self.settings().await?);
        stream::iter(partitions).map(find).buffered(MAX_CONCURRENT_REQUESTS).try_collect().await
    }
}

/// Returns the time of the put of the first message from `offset` on, or `None` if there is none.
pub(crate) async fn time_at(partition: &Partition, offset: u64) -> Result<Option<SystemTime>> {
    let tail = Tail::at_floor(partition).await?;
    let offset = offset.max(tail.root.first);
    // The index is much smaller than the part of the segment that a scan would read.
    if offset < tail.cursor.offset
        && let Some((_, index)) = partition.find_segment(offset).await?
    {
        return Ok(index.iter().rfind(|entry| entry.offset <= offset).and_then(|it| from_millis(it.time)));
    }
    let mut scan = scan_from(tail, offset);
    loop {
        let (slots, is_end) = scan.next().await?;
        if is_end || !slots.is_empty() {
            return Ok(slots.first().and_then(|slot| from_millis(slot.time)));
        }
    }
}

/// Returns the offset of the first message whose time is not before `time`, or the end.
pub(crate) async fn offset_at(partition: &Partition, time: SystemTime) -> Result<u64> {
    // Messages have whole milliseconds. Rounding down includes those that follow `time` at once.
    let since_1970 = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let millis = u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX);
    let tail = Tail::at_floor(partition).await?;
    let mut offset = tail.root.first;
    // A slot is not older than its messages, so the indexes show which slots need no read.
    for (id, _) in list_segments(partition, tail.cursor.offset).await? {
        if id.offsets.contains(&offset) {
            let Some(index) = partition.read_index(&id).await? else { break };
            if let Some(entry) = index.iter().find(|entry| entry.time >= millis) {
                offset = offset.max(entry.offset);
                break;
            }
            offset = id.offsets.end;
        }
    }
    let (mut scan, time) = (scan_from(tail, offset), from_millis(millis).unwrap_or(time));
    loop {
        let (slots, is_end) = scan.next().await?;
        let first = offset.max(scan.tail.root.first);
        for slot in slots.iter().filter(|slot| slot.time >= millis) {
            let mut messages = decode_messages(slot, partition.position(0))?.into_iter();
            if let Some(found) = messages.find(|it| it.position.offset >= first && it.time >= time) {
                return Ok(found.position.offset);
            }
        }
        if is_end {
            return Ok(scan.tail.cursor.offset);
        }
    }
}

/// Returns a scan from `offset` on, or from the first message that remains. `tail` is at the floor.
fn scan_from(tail: Tail, offset: u64) -> Scan {
    let mut scan = Scan::from_tail(tail, offset);
    scan.skips_removed = true;
    scan
}

fn from_millis(millis: u64) -> Option<SystemTime> {
    SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(millis))
}
