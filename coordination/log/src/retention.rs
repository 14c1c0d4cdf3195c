//! Removes old messages. The root changes first, and then the segments are deleted.

use std::{
    future::ready,
    ops::Not,
    time::{Duration, SystemTime},
};

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_core::{Entry, Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};

use crate::{
    compaction::{Goal, compact},
    partition::{MAX_CONCURRENT_REQUESTS, Partition},
    retry::retry,
    segment::SegmentId,
    tail::{Step, Tail},
};

/// The limits above which the oldest messages of a partition are removed. The default has none.
///
/// Retention runs after a compaction, and removes a message if one of its rules says so. The limits
/// of the age and of the size do not wait for consumers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    max_age_seconds: Option<u64>,
    max_bytes: Option<u64>,
    #[serde(default, skip_serializing_if = "Not::not")]
    remove_consumed: bool,
}

impl Retention {
    /// Removes a message `age` after its append. `age` is rounded up to whole seconds.
    ///
    /// The time of the append is that of the writer, so a writer whose clock is behind shortens it.
    #[must_use]
    pub fn with_max_age(self, age: Duration) -> Self {
        Self { max_age_seconds: Some(age.as_secs().saturating_add((age.subsec_nanos() > 0).into())), ..self }
    }

    /// Removes a segment when the newer segments of its partition have at least this size.
    ///
    /// A log with [`Scaling`](crate::Scaling) also removes its oldest generations, so that it has
    /// about this size for each of its `max_partitions`.
    #[must_use]
    pub fn with_max_bytes(self, bytes: u64) -> Self {
        Self { max_bytes: Some(bytes), ..self }
    }

    /// Removes a message when all consumer groups have committed it.
    ///
    /// A log without a group keeps its messages. A group counts from its first join until it is
    /// [deleted](crate::Log::delete_group). Programs of preview 3 refuse a log with this rule.
    #[must_use]
    pub fn with_remove_consumed(self) -> Self {
        Self { remove_consumed: true, ..self }
    }

    /// Returns `true` if messages are removed when all groups have committed them.
    pub fn removes_consumed(&self) -> bool {
        self.remove_consumed
    }

    /// Returns the limit of the age, if there is one.
    pub fn max_age(&self) -> Option<Duration> {
        self.max_age_seconds.map(Duration::from_secs)
    }

    /// Returns the limit of the size of a partition in bytes, if there is one.
    pub fn max_bytes(&self) -> Option<u64> {
        self.max_bytes
    }

    /// Rejects a limit of 0. Some programs mean "no limit" by it, but it would remove everything.
    pub(crate) fn check(&self) -> Result<()> {
        if self.max_age_seconds == Some(0) || self.max_bytes == Some(0) {
            return Err(Error::invalid_input(
                "a retention of 0 would remove all messages; set no limit to keep them",
            ));
        }
        Ok(())
    }

    /// Removes the messages of `partition` that exceed a limit, and those below `consumed`.
    ///
    /// Returns their number.
    pub(crate) async fn apply(&self, partition: &Partition, consumed: u64) -> Result<u64> {
        if *self == Self::default() {
            return Ok(0);
        }
        let (root, _) = partition.read_root().await?;
        let segments = list_segments(partition, root.floor.offset).await?;
        let mut first = root.first.max(self.first_by_size(&segments)).max(consumed.min(root.floor.offset));
        if let Some(max_age) = self.max_age() {
            for (id, entry) in &segments {
                if id.offsets.end > first {
                    first = first.max(first_by_age(partition, id, entry, max_age).await?);
                }
                if id.offsets.end > first {
                    break;
                }
            }
        }
        if first == root.first && segments.iter().all(|(id, _)| id.offsets.end > first) {
            return Ok(0);
        }
        check_deletion(partition).await?;
        remove_below(partition, first).await.map(|()| first - root.first)
    }

    /// Returns the offset below which the store reports that the slots exceed the age, or 0.
    pub(crate) async fn first_in_slots(&self, partition: &Partition) -> Result<u64> {
        let Some(max_age) = self.max_age() else { return Ok(0) };
        let (store, mut tail, mut first) = (&partition.store, Tail::at_floor(partition).await?, 0);
        while let Step::Slots { valid, is_end } = tail.advance().await? {
            for slot in valid {
                let key = partition.slot_key(slot.number);
                if retry(store, || store.head(&key)).await?.and_then(|it| it.age) <= Some(max_age) {
                    return Ok(first);
                }
                first = slot.after().offset;
            }
            if is_end {
                break;
            }
        }
        Ok(first)
    }

    /// Returns the offset from which the segments have the size to keep, or 0.
    pub(crate) fn first_by_size(&self, segments: &[(SegmentId, Entry)]) -> u64 {
        let (mut start, mut bytes) = (u64::MAX, 0);
        for (SegmentId { offsets, block }, entry) in segments.iter().rev() {
            // Overlapping segments have the same messages, which count once.
            if offsets.end <= start {
                let size = block.map_or(entry.metadata.size, |block| block.size);
                (start, bytes) = (offsets.start, size.saturating_add(bytes));
            }
            if self.max_bytes.is_some_and(|max_bytes| bytes >= max_bytes) {
                return start;
            }
        }
        0
    }
}

/// Removes the messages below `offset`, which is not after the end of the partition.
pub(crate) async fn trim(partition: &Partition, offset: u64) -> Result<()> {
    check_deletion(partition).await?;
    match compact(partition, Goal::Remove(offset)).await {
        // The slot that has the offset needs a segment, for which the earlier ones make space.
        Err(error) if error.kind() == ErrorKind::StorageFull => {
            remove_below(partition, offset).await?;
            compact(partition, Goal::Remove(offset)).await?;
        }
        result => result?,
    }
    remove_below(partition, offset).await
}

async fn check_deletion(partition: &Partition) -> Result<()> {
    match &partition.blocks {
        Some(blocks) => Box::pin(blocks.check_deletion()).await,
        None => Ok(()),
    }
}

/// Removes the messages below `offset`, which is not above the floor.
async fn remove_below(partition: &Partition, offset: u64) -> Result<()> {
    let root =
        partition.update_root(|root| root.first = root.first.max(offset.min(root.floor.offset))).await?;
    delete_segments(partition, root.first).await
}

/// Deletes the segments that end at `offset` or before.
pub(crate) async fn delete_segments(partition: &Partition, offset: u64) -> Result<()> {
    // The markers come last, so that the next retention repeats an interrupted deletion.
    if let Some(blocks) = &partition.blocks {
        let is_removed = |name: &str| SegmentId::parse(name).is_some_and(|id| id.offsets.end <= offset);
        Box::pin(blocks.delete(&partition.block_folder(blocks), is_removed)).await?;
    }
    let delete = |(_, entry): (_, Entry)| partition.delete(entry.key.to_string());
    let segments = stream::iter(list_segments(partition, offset).await?);
    segments.map(Ok).try_for_each_concurrent(MAX_CONCURRENT_REQUESTS, delete).await
}

/// Lists the segments that end at `offset` or before.
pub(crate) async fn list_segments(partition: &Partition, offset: u64) -> Result<Vec<(SegmentId, Entry)>> {
    let list = || {
        partition.segments(0).try_take_while(move |(it, _)| ready(Ok(it.offsets.end <= offset))).try_collect()
    };
    retry(&partition.store, list).await
}

/// Returns the offset in a segment below which its messages are older than `max_age`, or 0.
async fn first_by_age(
    partition: &Partition,
    id: &SegmentId,
    entry: &Entry,
    max_age: Duration,
) -> Result<u64> {
    let store = &partition.store;
    let Some(metadata) = retry(store, || store.head(&entry.key)).await? else { return Ok(0) };
    let own_time = store.environment().clock.wall();
    let age = metadata.age.or(metadata.modified.and_then(|time| own_time.duration_since(time).ok()));
    // This also removes the messages of a writer whose clock was ahead.
    if age.is_some_and(|age| age > max_age) {
        return Ok(id.offsets.end);
    }
    // The earlier of both clocks counts, so that one that is ahead removes nothing.
    let store_time = metadata.modified.zip(metadata.age).and_then(|(time, age)| time.checked_add(age));
    let now = store_time.map_or(own_time, |time| time.min(own_time));
    let limit = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().saturating_sub(max_age);
    let index = match partition.read_index(id).await {
        // A damaged segment is removed by its own age.
        Err(error) if error.kind() == ErrorKind::Corrupt => None,
        index => index?,
    };
    let Some(index) = index else { return Ok(0) };
    let young = index.iter().find(|slot| Duration::from_millis(slot.time) >= limit);
    Ok(match young {
        // Messages before the segment may be missing. Retention must not hide that.
        Some(slot) if slot.offset == id.offsets.start => 0,
        Some(slot) => slot.offset,
        None => id.offsets.end,
    })
}
