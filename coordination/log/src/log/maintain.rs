//! Compaction, retention, trimming and repair on request.

use leasehold_core::Result;

use super::Log;
use crate::{
    Position, Retention,
    compaction::{Goal, compact, delete_recreated},
    partition::Partition,
    progress::consumed_offset,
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
    pub async fn compact(&self) -> Result<()> {
        self.check_store().await?;
        let settings = self.settings().await?;
        for partition in self.all_partitions(&settings) {
            compact(&partition, Goal::Reach(Tail::at_end(&partition).await?.cursor)).await?;
            self.apply_retention(&partition).await?;
        }
        Ok(())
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
        let mut deleted = 0;
        for partition in self.all_partitions(&self.finish_resize().await?) {
            deleted += delete_recreated(&partition).await?;
            retention::delete_segments(&partition, partition.read_root().await?.0.first).await?;
        }
        Ok(deleted)
    }

    /// Applies the retention that is stored at this moment. A compaction can take a long time.
    ///
    /// Returns that retention.
    pub(crate) async fn apply_retention(&self, partition: &Partition) -> Result<Retention> {
        let settings = self.settings().await?;
        let consumed = match settings.retention.removes_consumed() {
            true => consumed_offset(self, &settings, partition.position(0)).await?,
            false => 0,
        };
        settings.retention.apply(partition, consumed).await.map(|()| settings.retention)
    }
}
