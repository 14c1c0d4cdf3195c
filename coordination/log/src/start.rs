//! [`Start`]: the place from which a consumer group owes the messages of a log.

use std::time::SystemTime;

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_core::{Error, Result};

use crate::{
    Log, PartitionStatus, Position,
    partition::{MAX_CONCURRENT_REQUESTS, Partition},
    progress::{self, Progress, owed_offset, read_group},
    settings::Settings,
    tail::Tail,
    timeline::offset_at,
};

/// A place in a log, for [`Join::start`](crate::Join::start) and [`Log::move_group`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// The first message that remains in each partition.
    #[default]
    First,
    /// The end of each partition. The group receives only later messages.
    End,
    /// The first message in each partition that was appended at this time or later.
    Time(SystemTime),
    /// A position in one partition, from its first message that remains to its end.
    ///
    /// A new group skips the earlier generations. It starts each other partition at the first
    /// message that remains.
    Position(Position),
}

impl Start {
    /// Stores this start in each partition in which `group` has none.
    pub(crate) async fn record(self, log: &Log, settings: &Settings, group: &str) -> Result<()> {
        let used = settings.without_empty();
        let offsets = read_group(log, &used, group).await?;
        let mut partitions = log.all_partitions(&used);
        partitions.retain(|partition| owed_offset(&offsets, partition.position(0)).is_none());
        if partitions.is_empty() {
            return Ok(());
        }
        // A group of preview 3 is not new, although it has no record of some partitions.
        let is_new = offsets.values().all(|stored| stored.progress.owes_later);
        let mut positions = if is_new { self } else { Self::First }.find(log, settings, partitions).await?;
        // Another member may have started the group before a resize. It owes all that follows.
        let offsets = read_group(log, &used, group).await?;
        positions.retain(|position| owed_offset(&offsets, *position).is_none());
        store_all(log, group, &positions, |old, new| old.unwrap_or(new)).await
    }

    /// Returns the position of this start in each of `partitions`.
    pub(crate) async fn find(
        self,
        log: &Log,
        settings: &Settings,
        partitions: Vec<Partition>,
    ) -> Result<Vec<Position>> {
        if let Self::Position(position) = self {
            check_position(log.partition_at(settings, position)?, position.offset).await?;
        }
        let positions = stream::iter(partitions).map(|partition| self.find_in(partition));
        positions.buffered(MAX_CONCURRENT_REQUESTS).try_collect().await
    }

    async fn find_in(self, partition: Partition) -> Result<Position> {
        let offset = match self {
            Self::Position(position) if partition.position(position.offset) == position => position.offset,
            Self::Position(position) if partition.position(0).generation < position.generation => {
                Tail::at_end(&partition).await?.cursor.offset
            }
            Self::First | Self::Position(_) => partition.read_root().await?.0.first,
            Self::End => Tail::at_end(&partition).await?.cursor.offset,
            Self::Time(time) => offset_at(&partition, time).await?,
        };
        Ok(partition.position(offset))
    }
}

/// Stores the sorted `positions` for `group`. `merge` receives the stored and the new progress.
pub(crate) async fn store_all(
    log: &Log,
    group: &str,
    positions: &[Position],
    merge: fn(Option<Progress>, Progress) -> Progress,
) -> Result<()> {
    // The last generation comes first, because each record speaks for the later ones without one.
    let generations: Vec<_> =
        positions.chunk_by(|a, b| a.generation == b.generation).map(<[_]>::to_vec).collect();
    for positions in generations.into_iter().rev() {
        let store = |position: Position| {
            let new = Progress { offset: position.offset, owes_later: true, ..Progress::default() };
            progress::update(log, group, position, move |old| merge(old, new.clone()))
        };
        stream::iter(positions)
            .map(store)
            .buffer_unordered(MAX_CONCURRENT_REQUESTS)
            .try_collect::<()>()
            .await?;
    }
    Ok(())
}

async fn check_position(partition: Partition, offset: u64) -> Result<()> {
    let PartitionStatus { first, end, .. } = PartitionStatus::read(partition.clone()).await?;
    let (first, end) = (first.offset, end.offset);
    if (first..=end).contains(&offset) {
        return Ok(());
    }
    Err(Error::invalid_input(format!("{partition} has no offset {offset}; use one from {first} to {end}")))
}
