//! Bounds the size and the cost of the generations that resizes have closed.

use std::future::ready;

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_core::Result;

use super::{Log, PartitionStatus, scale::stored_bytes};
use crate::{
    Retention, Scaling,
    compaction::{Goal, compact},
    partition::{MAX_CONCURRENT_REQUESTS, Partition},
    progress::{owed_offset, read_groups},
    retention::{delete_segments, list_segments},
    settings::Settings,
    start::store_all,
    tail::Tail,
};

impl Log {
    /// Returns the closed partitions that exceed the size of a log that resizes itself.
    ///
    /// Each has the number of bytes that it may keep. The newest generations keep theirs first.
    pub(super) async fn find_excess(&self, settings: &Settings) -> Result<Vec<(Partition, u64)>> {
        if settings.retention.max_bytes().is_none() || settings.generations.len() == 1 {
            return Ok(Vec::new());
        }
        let Some(scaling) = self.scaling().await? else { return Ok(Vec::new()) };
        self.excess_for(settings, scaling.max_partitions, false).await
    }

    /// Returns the number of unread messages that the size of the log would remove under `scaling`.
    ///
    /// A log that resizes itself keeps about [`max_partitions`](Scaling::max_partitions) times the
    /// [size of a partition](Retention::with_max_bytes). Call this before you lower that number.
    /// Without a group, all messages are unread.
    ///
    /// # Errors
    /// Those of [`maintain`](Self::maintain), because it compacts partitions that are too large.
    pub async fn count_unread_beyond(&self, scaling: Scaling) -> Result<u64> {
        let settings = self.settings().await?.without_empty();
        let will_close = settings.current().partitions > scaling.max_partitions;
        let excess = self.excess_for(&settings, scaling.max_partitions, will_close).await?;
        let (groups, mut unread) = (read_groups(self, &settings).await?, 0);
        for (partition, bytes) in excess {
            compact(&partition, Goal::Reach(Tail::at_end(&partition).await?.cursor)).await?;
            let segments = list_segments(&partition, u64::MAX).await?;
            let PartitionStatus { first, end, .. } = PartitionStatus::read(partition).await?;
            let limit = Retention::default().with_max_bytes(bytes);
            let kept = if bytes == 0 { end.offset } else { limit.first_by_size(&segments) };
            let owed = groups.values().map(|offsets| owed_offset(offsets, end).unwrap_or(u64::MAX)).min();
            unread += kept.saturating_sub(owed.unwrap_or(0).max(first.offset));
        }
        Ok(unread)
    }

    /// Finds the excess for `max_partitions`. With `will_close`, the current generation counts.
    async fn excess_for(
        &self,
        settings: &Settings,
        max_partitions: u32,
        will_close: bool,
    ) -> Result<Vec<(Partition, u64)>> {
        let mut excess = Vec::new();
        let Some(limit) = settings.retention.max_bytes() else { return Ok(excess) };
        let sizes = stream::iter(self.all_partitions(settings)).map(stored_bytes);
        let mut sizes: Vec<u64> = sizes.buffered(MAX_CONCURRENT_REQUESTS).try_collect().await?;
        let mut free = limit.saturating_mul(max_partitions.into());
        for &generation in settings.generations.iter().rev() {
            let size: u64 = sizes.drain(sizes.len() - generation.partitions as usize..).sum();
            if size > free && (will_close || generation != settings.current()) {
                let share = free / u64::from(generation.partitions);
                excess.extend(self.partitions(generation).map(|partition| (partition, share)));
            }
            free = free.saturating_sub(size);
        }
        Ok(excess)
    }

    /// Records the first generations that have become empty, so that later calls skip them.
    ///
    /// `settings` lack those that are recorded already. All roots, fences and leases stay.
    pub(super) async fn skip_empty(&self, settings: &Settings) -> Result<()> {
        let mut closed = self.all_partitions(settings);
        closed.truncate(closed.len() - settings.current().partitions as usize);
        let statuses =
            stream::iter(closed.clone()).map(PartitionStatus::read).buffered(MAX_CONCURRENT_REQUESTS);
        let empty: Vec<_> =
            statuses.try_take_while(|it| ready(Ok(it.is_closed && it.messages() == 0))).try_collect().await?;
        let mut first =
            closed.get(empty.len()).map_or(settings.current().number, |it| it.position(0).generation);
        if first == settings.generations[0].number {
            return Ok(());
        }
        // A contested store keeps its blocks, and no later run would delete them.
        if let Some(blocks) = &self.blocks
            && Box::pin(blocks.check_uncontested()).await.is_err()
        {
            return Ok(());
        }
        let groups = read_groups(self, settings).await?;
        for offsets in groups.values() {
            // A group must stay in the generation in which it has missed messages, to report them.
            let missed =
                empty.iter().find(|it| owed_offset(offsets, it.end).is_some_and(|at| at != it.end.offset));
            first = first.min(missed.map_or(first, |it| it.end.generation));
            // A group of preview 3 exists only where it has offsets.
            if !offsets.values().any(|stored| stored.progress.owes_later) {
                first = first.min(offsets.keys().next_back().map_or(first, |(generation, _)| *generation));
            }
        }
        let generation = settings.generation(first).expect("the number is that of a generation");
        for (group, offsets) in &groups {
            let mut owed = Vec::from_iter(self.partitions(generation).map(|partition| partition.position(0)));
            owed.retain(|start| owed_offset(offsets, *start) == Some(0));
            store_all(self, group, &owed, |old, new| old.unwrap_or(new)).await?;
        }
        // Another process may have been interrupted after it had removed the messages.
        closed.retain(|partition| partition.position(0).generation < first);
        let delete = |partition: Partition| async move { delete_segments(&partition, u64::MAX).await };
        stream::iter(closed).map(Ok).try_for_each_concurrent(MAX_CONCURRENT_REQUESTS, delete).await?;
        self.skip_generations(|stored| {
            stored.generations.partition_point(|it| it.number < first).max(stored.empty_generations)
        })
        .await
    }

    /// Stores the number of empty generations, which `count` returns for the current settings.
    pub(super) async fn skip_generations(&self, count: impl Fn(&Settings) -> usize) -> Result<()> {
        let set = |settings: &mut Settings| {
            settings.empty_generations = count(settings);
            Ok(())
        };
        self.update_settings(set).await.map(drop)
    }
}

/// Removes the oldest messages of a closed partition down to `bytes`. Returns their number.
pub(super) async fn shrink((partition, bytes): (Partition, u64)) -> Result<u64> {
    // A limit of the size always keeps the last segment.
    let removed_below = if bytes == 0 { u64::MAX } else { 0 };
    Retention::default().with_max_bytes(bytes).apply(&partition, removed_below).await
}
