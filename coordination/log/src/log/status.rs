//! The offsets of the partitions and groups of a log.

use std::time::SystemTime;

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_coordination::{Token, shards::LeaseCoordinator};
use leasehold_core::{ErrorKind, Result};

use super::Log;
use crate::{
    Position, Retention,
    partition::{MAX_CONCURRENT_REQUESTS, Partition},
    progress::{Offsets, group_namespace, owed_offset, read_groups},
    retry::retry,
    tail::Tail,
    timeline::time_at,
};

/// The state of a log, returned by [`Log::status`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogStatus {
    /// The limits above which messages are removed.
    pub retention: Retention,
    /// The partitions of all generations, the oldest first.
    ///
    /// The first generations are left out once a [compaction](Log::compact) has found that they
    /// have no message, and that no group has missed one there.
    pub partitions: Vec<PartitionStatus>,
    /// The consumer groups, in the order of their names.
    pub groups: Vec<GroupStatus>,
}

impl LogStatus {
    /// Returns the number of messages that the log has.
    pub fn messages(&self) -> u64 {
        self.partitions.iter().map(PartitionStatus::messages).sum()
    }
}

/// The state of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionStatus {
    /// The position of the first message that is not removed.
    pub first: Position,
    /// The position after the last message.
    pub end: Position,
    /// The fencing token of the last takeover, or 0.
    pub token: Token,
    /// Whether a resize has closed the partition.
    pub is_closed: bool,
}

impl PartitionStatus {
    /// Returns the number of messages that the partition has.
    pub fn messages(&self) -> u64 {
        self.end.offset.saturating_sub(self.first.offset)
    }

    pub(crate) async fn read(partition: Partition) -> Result<Self> {
        let Tail { cursor, root, .. } = Tail::at_end(&partition).await?;
        let (first, end) = (partition.position(root.first), partition.position(cursor.offset));
        Ok(Self { first, end, token: Token::new(cursor.token), is_closed: cursor.closed })
    }
}

/// The state of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupStatus {
    /// The name of the group.
    pub name: String,
    /// The position of the next message in each of [`LogStatus::partitions`], in the same order.
    pub positions: Vec<Position>,
    /// The number of messages in the log that the group has not committed.
    pub lag: u64,
    /// The number of messages that were removed before the group had committed them.
    pub missed: u64,
    /// The number of committed messages that the log has lost. See [`Log::cut_at_gaps`].
    pub ahead: u64,
    /// The JSON text of the [committed state](crate::Batch::commit_with) in each partition.
    pub states: Vec<Option<String>>,
    /// The name of the member that has each partition.
    ///
    /// A parked partition counts for its member only while no message waits in it.
    ///
    /// Some stores do not report the age of a lease. There, a dead member stays until another one
    /// takes the partition over.
    pub owners: Vec<Option<String>>,
    /// The time at which the oldest message that is not committed was appended, in each partition.
    pub waiting_since: Vec<Option<SystemTime>>,
}

impl GroupStatus {
    /// Returns the time at which the oldest message that is not committed was appended.
    ///
    /// Returns `None` if no message waits. The time is that of the writer's clock.
    pub fn oldest_waiting(&self) -> Option<SystemTime> {
        self.waiting_since.iter().flatten().min().copied()
    }
}

impl Log {
    /// Returns the offsets of all partitions, and the lag of all groups. This does not write.
    ///
    /// # Cost
    /// Two lists and five gets for each partition, and one list for each generation. Each group
    /// adds one list, one get for each offset, up to two for each lease, and about five for each
    /// partition with a lag.
    pub async fn status(&self) -> Result<LogStatus> {
        let settings = self.settings().await?.without_empty();
        // The groups come first, so that none is ahead of the end of a partition.
        let groups = read_groups(self, &settings).await?;
        let partitions = stream::iter(self.all_partitions(&settings)).map(PartitionStatus::read);
        let partitions: Vec<_> = partitions.buffered(MAX_CONCURRENT_REQUESTS).try_collect().await?;
        let groups = stream::iter(groups).then(|(name, stored)| self.group_status(name, stored, &partitions));
        let groups = groups.try_collect().await?;
        Ok(LogStatus { retention: settings.retention, partitions, groups })
    }

    async fn group_status(
        &self,
        name: String,
        offsets: Offsets,
        partitions: &[PartitionStatus],
    ) -> Result<GroupStatus> {
        let (mut positions, mut states, mut waiting) = (Vec::new(), Vec::new(), Vec::new());
        let (mut lag, mut missed, mut ahead, mut unfinished) = (0, 0, 0, None);
        for PartitionStatus { first, end, .. } in partitions {
            let offset = owed_offset(&offsets, *first).unwrap_or(first.offset);
            let next = Position { offset: offset.max(first.offset), ..*first };
            lag += end.offset.saturating_sub(next.offset);
            missed += first.offset.saturating_sub(offset);
            ahead += offset.saturating_sub(end.offset);
            unfinished = unfinished.or((offset < end.offset).then_some(first.generation));
            positions.push(Position { offset, ..*first });
            let stored = offsets.get(&(first.generation, first.partition));
            states.push(stored.and_then(|stored| stored.progress.state.clone()));
            waiting.push((next < *end).then_some(next));
        }
        let times = stream::iter(waiting).map(|position| self.waiting_since(position));
        let waiting_since = times.buffered(MAX_CONCURRENT_REQUESTS).try_collect().await?;
        let generation = unfinished.or(positions.last().map(|last| last.generation)).unwrap_or_default();
        let owners = self.owners(&name, generation, &positions, partitions).await?;
        Ok(GroupStatus { name, positions, lag, missed, ahead, states, owners, waiting_since })
    }

    async fn waiting_since(&self, position: Option<Position>) -> Result<Option<SystemTime>> {
        let Some(Position { generation, partition, offset }) = position else { return Ok(None) };
        match time_at(&self.partition(generation, partition), offset).await {
            // The status must work while messages are damaged, or their block store is not open.
            Err(error) if error.kind() == ErrorKind::Corrupt || self.blocks.is_some() => Ok(None),
            result => result,
        }
    }

    /// Returns the owner of each of `partitions`, for a group at `positions` in `generation`.
    async fn owners(
        &self,
        group: &str,
        generation: u32,
        positions: &[Position],
        partitions: &[PartitionStatus],
    ) -> Result<Vec<Option<String>>> {
        let namespace = self.store.namespace(group_namespace(self, generation, group))?;
        let owners = retry(&self.store, || LeaseCoordinator::live_owners(&namespace)).await?.shards;
        let owner = |(position, partition): (&Position, &PartitionStatus)| {
            let owner = owners.iter().find(|owner| owner.shard.get() == position.partition)?;
            // A released partition with waiting messages is not parked: no member works on it.
            let is_waiting =
                owner.is_released && position.offset.max(partition.first.offset) < partition.end.offset;
            (position.generation == generation && !is_waiting).then(|| owner.node.clone())
        };
        Ok(positions.iter().zip(partitions).map(owner).collect())
    }
}
