//! Compaction, retention, trimming and repair on request.

use futures_util::{StreamExt, future::OptionFuture, stream};
use leasehold_core::{Error, ErrorKind, Result};

use super::{Log, closed::shrink};
use crate::{
    Position, Retention,
    compaction::{Goal, compact, delete_recreated},
    partition::{MAX_CONCURRENT_REQUESTS, Partition},
    progress::{consumed_offset, owed_offset, read_groups},
    retention,
    scan::after_the_end,
    settings::Settings,
    tail::Tail,
};

impl Log {
    /// Checks that the store has the layers `Encrypt` and `Verify` of the log's settings.
    ///
    /// All other calls make the same check. It does not find a further layer, which the readers
    /// need after a [`compact`](Self::compact) through it.
    ///
    /// # Errors
    /// The error of settings that cannot be read.
    pub async fn check_layers(&self) -> Result<()> {
        self.settings().await.map(drop)
    }

    /// Moves all messages into segments, and applies the retention.
    ///
    /// Writers do both for their partition after every 256 slots, or a quarter of its limit of the
    /// size. Call this from a timer if the log has a retention, and is idle or was resized. It is
    /// safe while other processes use the log.
    ///
    /// # Errors
    /// A partition that fails stops no other one. The error names all failures.
    pub async fn compact(&self) -> Result<()> {
        self.check_store().await?;
        self.compact_all(false, Outcomes::default()).await.map(drop)
    }

    /// Does the work of [`compact`](Self::compact) and [`repair`](Self::repair) in one pass.
    ///
    /// Returns the number of messages that the retention has removed. It leaves out the generations
    /// that an earlier pass has found empty.
    ///
    /// # Errors
    /// A partition that fails stops no other one. The error names all failures.
    pub async fn maintain(&self) -> Result<u64> {
        self.check_store().await?;
        let mut outcomes = Outcomes::default();
        outcomes.errors.extend(self.finish_resize().await.err());
        self.compact_all(true, outcomes).await
    }

    async fn compact_all(&self, repairs: bool, mut outcomes: Outcomes) -> Result<u64> {
        let settings = self.settings().await?.without_empty();
        // This only shows where nothing is consumed. A group can join during a long compaction.
        let groups =
            OptionFuture::from(settings.retention.removes_consumed().then(|| read_groups(self, &settings)));
        let groups = &groups.await.and_then(Result::ok);
        let visit = |partition: Partition| async move {
            let Tail { cursor, root, .. } = Tail::at_end(&partition).await?;
            let has_consumed = groups.as_ref().is_none_or(|groups| {
                let offsets = groups.values().map(|offsets| owed_offset(offsets, partition.position(0)));
                offsets.min().flatten().is_some_and(|offset| offset > root.first)
            });
            let mut removed = 0;
            match compact(&partition, Goal::Reach(cursor)).await {
                Err(error) if error.kind() == ErrorKind::StorageFull => {
                    removed = Box::pin(self.free_space(&partition, has_consumed, cursor.offset)).await?;
                    compact(&partition, Goal::Reach(cursor)).await?;
                }
                result => result?,
            }
            removed += self.apply_retention(&partition, has_consumed).await?.1;
            if repairs { repair(partition).await.map(|_| removed) } else { Ok(removed) }
        };
        outcomes.add_all(self.all_partitions(&settings), visit).await;
        match self.find_excess(&settings).await {
            Ok(excess) => outcomes.add_all(excess, shrink).await,
            Err(error) => outcomes.errors.push(error),
        }
        let removed = outcomes.finish()?;
        Box::pin(self.skip_empty(&settings)).await.map(|()| removed)
    }

    /// Removes the messages of a partition before `position`, permanently.
    ///
    /// This does not wait for consumers. A segment is deleted when all its messages are removed.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `position` is after the end.
    pub async fn trim(&self, position: Position) -> Result<()> {
        self.check_store().await?;
        let partition = self.partition_at(&self.settings().await?, position)?;
        let tail = Tail::at_end(&partition).await?;
        if position.offset > tail.cursor.offset {
            return Err(after_the_end(&tail, position.offset));
        }
        retention::trim(&partition, position.offset).await
    }

    /// Returns the retention.
    pub async fn retention(&self) -> Result<Retention> {
        Ok(self.settings().await?.retention)
    }

    /// Replaces the retention. The next compaction applies it.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if a limit is 0.
    pub async fn set_retention(&self, retention: Retention) -> Result<()> {
        retention.check()?;
        self.check_store().await?;
        let set = |settings: &mut Settings| {
            settings.retention = retention;
            Ok(())
        };
        self.update_settings(set).await.map(drop)
    }

    /// Finishes interrupted work, and deletes the slots that paused writers have left behind.
    ///
    /// Returns the number of these slots. They were never part of the log, so no message is
    /// removed. It is safe while other processes use the log.
    pub async fn repair(&self) -> Result<u64> {
        let mut outcomes = Outcomes::default();
        outcomes.add_all(self.all_partitions(&self.finish_resize().await?), repair).await;
        outcomes.finish()
    }

    /// Applies the retention that is stored at this moment. A compaction can take a long time.
    ///
    /// Returns that retention, and the number of removed messages. Reads the offsets of the groups
    /// only if the partition `may_have_consumed` messages.
    pub(crate) async fn apply_retention(
        &self,
        partition: &Partition,
        may_have_consumed: bool,
    ) -> Result<(Retention, u64)> {
        let (retention, consumed) = self.read_retention(partition, may_have_consumed).await?;
        retention.apply(partition, consumed).await.map(|removed| (retention, removed))
    }

    /// Applies the retention also to the slots below `end`, for whose segment the store has no
    /// space.
    async fn free_space(&self, partition: &Partition, may_have_consumed: bool, end: u64) -> Result<u64> {
        let (retention, consumed) = self.read_retention(partition, may_have_consumed).await?;
        let first = partition.read_root().await?.0.first;
        retention.apply(partition, consumed).await?;
        retention::trim(partition, consumed.min(end).max(retention.first_in_slots(partition).await?)).await?;
        Ok(partition.read_root().await?.0.first - first)
    }

    /// Returns the retention, and the offset below which it removes consumed messages.
    async fn read_retention(
        &self,
        partition: &Partition,
        may_have_consumed: bool,
    ) -> Result<(Retention, u64)> {
        let settings = self.settings().await?.without_empty();
        let consumed = match may_have_consumed && settings.retention.removes_consumed() {
            true => consumed_offset(self, &settings, partition.position(0)).await?,
            false => 0,
        };
        Ok((settings.retention, consumed))
    }
}

async fn repair(partition: Partition) -> Result<u64> {
    let deleted = delete_recreated(&partition).await?;
    retention::delete_segments(&partition, partition.read_root().await?.0.first).await.map(|()| deleted)
}

/// The results of work on many partitions.
#[derive(Default)]
struct Outcomes {
    sum: u64,
    errors: Vec<Error>,
}

impl Outcomes {
    async fn add_all<T, F: Future<Output = Result<u64>>>(&mut self, items: Vec<T>, work: impl FnMut(T) -> F) {
        let mut results = stream::iter(items).map(work).buffer_unordered(MAX_CONCURRENT_REQUESTS);
        while let Some(result) = results.next().await {
            match result {
                Ok(count) => self.sum += count,
                Err(error) => self.errors.push(error),
            }
        }
    }

    /// Returns the sum, or an error with each different message.
    fn finish(mut self) -> Result<u64> {
        self.errors.sort_by(|one, other| one.message().cmp(other.message()));
        self.errors.dedup_by(|one, other| one.message() == other.message());
        let Some(last) = self.errors.pop() else { return Ok(self.sum) };
        Err(self.errors.into_iter().rfold(last, |later, error| {
            let joined = Error::new(error.kind(), format!("{error}; also: {later}"));
            if error.is_indeterminate() || later.is_indeterminate() { joined.indeterminate() } else { joined }
        }))
    }
}
