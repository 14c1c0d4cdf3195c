//! [`Compaction`]: decides when a writer compacts its partition, and does that in a task.

use std::ops::RangeInclusive;

use tokio::task::JoinSet;

use crate::{
    Log, Retention,
    compaction::{Goal, SLOTS_PER_COMPACTION, compact},
    tail::Tail,
};

/// The number of compactions while a partition grows by its limit of the size.
const COMPACTIONS_PER_LIMIT: u64 = 4;
/// The size of slots below which a compaction is not worth its requests.
const MIN_BYTES: u64 = 256 << 10;

pub(super) struct Compaction {
    log: Log,
    /// The retention as it was last read.
    retention: Retention,
    /// The number of the first slot after the start of the last compaction.
    started_at: u64,
    task: JoinSet<Option<Retention>>,
}

impl Compaction {
    pub(super) fn new(log: &Log, retention: Retention) -> Self {
        Self { log: log.clone(), retention, started_at: 0, task: JoinSet::new() }
    }

    /// Starts a compaction if one is due after the writer has put `slots` of about `slot_bytes`.
    pub(super) async fn start_if_due(&mut self, tail: &Tail, slots: RangeInclusive<u64>, slot_bytes: u64) {
        let (first, last) = slots.into_inner();
        let is_turn = (last + 1) / SLOTS_PER_COMPACTION > first / SLOTS_PER_COMPACTION;
        // The writer whose turn it was may have ended. An owner does not know the current floor.
        let is_overdue = !self.log.is_exclusive()
            && last.saturating_sub(tail.root.floor.slot) >= 2 * SLOTS_PER_COMPACTION
            && last.is_multiple_of(SLOTS_PER_COMPACTION / 8);
        // An estimate also counts the slots of other writers, of which each may put only one.
        let waiting = (last + 1).saturating_sub(tail.root.floor.slot.max(self.started_at));
        let bytes = waiting.saturating_mul(slot_bytes);
        let step = self.retention.max_bytes().map(|limit| (limit / COMPACTIONS_PER_LIMIT).max(MIN_BYTES));
        let is_large = step.is_some_and(|step| bytes >= step);
        // A writer can be faster than its compaction. It never waits for block stores, because
        // appends must continue while those are unavailable.
        if step.is_some_and(|step| bytes / 2 >= step) && tail.partition.blocks.is_none() {
            self.finish().await;
        }
        if !self.is_running() && (is_turn || is_overdue || is_large) {
            self.start(tail, if is_large { Goal::Reach(tail.cursor) } else { Goal::Routine });
        }
    }

    pub(super) fn is_running(&mut self) -> bool {
        if let Some(Ok(Some(retention))) = self.task.try_join_next() {
            self.retention = retention;
        }
        !self.task.is_empty()
    }

    /// Waits for the end of the running compaction, if there is one.
    pub(super) async fn finish(&mut self) {
        if let Some(Ok(Some(retention))) = self.task.join_next().await {
            self.retention = retention;
        }
    }

    fn start(&mut self, tail: &Tail, goal: Goal) {
        let (log, partition) = (self.log.clone(), tail.partition.clone());
        self.started_at = tail.cursor.slot;
        self.task.spawn(async move {
            let run = async {
                compact(&partition, goal).await?;
                log.apply_retention(&partition, true).await.map(|(retention, _)| retention)
            };
            let warn = |error| tracing::warn!(%partition, %error, "compaction failed, and is retried later");
            run.await.map_err(warn).ok()
        });
    }
}
