//! Bounds the size and the cost of the generations that resizes have closed.

use std::future::ready;

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_core::Result;

use super::{Log, PartitionStatus, scale::stored_bytes};
use crate::{
    Retention,
    partition::{MAX_CONCURRENT_REQUESTS, Partition},
    progress::{owed_offset, read_groups},
    retention::delete_segments,
    settings::Settings,
    start::store_all,
};

impl Log {
    /// Returns the closed partitions that exceed the size of a log that resizes itself.
    ///
    /// Each has the number of bytes that it may keep. The newest generations keep theirs first.
    pub(super) async fn find_excess(&self, settings: &Settings) -> Result<Vec<(Partition, u64)>> {
        let mut excess = Vec::new();
        let limit = settings.retention.max_bytes().filter(|_| settings.generations.len() > 1);
        let Some(limit) = limit else { return Ok(excess) };
        let Some(scaling) = self.scaling().await? else { return Ok(excess) };
        let sizes = stream::iter(self.all_partitions(settings)).map(stored_bytes);
        let mut sizes: Vec<u64> = sizes.buffered(MAX_CONCURRENT_REQUESTS).try_collect().await?;
        let mut free = limit.saturating_mul(scaling.max_partitions.into());
        for &generation in settings.generations.iter().rev() {
            let size: u64 = sizes.drain(sizes.len() - generation.partitions as usize..).sum();
            if size > free && generation != settings.current() {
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
