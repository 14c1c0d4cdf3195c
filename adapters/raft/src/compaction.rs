//! Deletes the entries that a snapshot contains, and limits the size of the log.
//!
//! openraft writes a snapshot after a number of entries. A member also compacts its log when it is
//! larger than the snapshot. If writes arrive faster than the member writes the next snapshot, they
//! wait when the log has twice this size.
//!
//! A leader keeps the entries that the receiver of a snapshot needs, up to halfway between both
//! sizes.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::{engine::Progress, group::Group};

/// The size that a log can always reach, in bytes.
const MIN_LIMIT_BYTES: u64 = 32 << 20;
/// The size of the commands that a leader performs at the same time, in bytes.
const MAX_IN_FLIGHT_BYTES: usize = 16 << 20;
/// The time between two checks.
const INTERVAL: Duration = Duration::from_millis(50);
/// The time between two checks that the snapshot exists.
const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(1);

/// Delays new entries while the log is full.
#[derive(Debug)]
pub(crate) struct LogLimit {
    /// The size above which the log is full, in bytes.
    max_bytes: AtomicU64,
    /// One permit for each byte of a command. Without them, any number of commands could pass the
    /// check of the size at once.
    in_flight: Semaphore,
    /// The number of entries of a snapshot that remain in the log, for members that were away.
    kept_entries: u64,
}

impl LogLimit {
    pub(crate) fn new(snapshot_interval: u64) -> Self {
        Self {
            max_bytes: AtomicU64::new(2 * MIN_LIMIT_BYTES),
            in_flight: Semaphore::new(MAX_IN_FLIGHT_BYTES),
            kept_entries: snapshot_interval / 5,
        }
    }
}

impl Group {
    /// Waits until a leader can add a command to its log. The caller keeps the permit until the
    /// command is performed.
    pub(crate) async fn reserve_log_space(&self, bytes: usize) -> SemaphorePermit<'_> {
        let permit = self.log_limit.in_flight.acquire_many(bytes.min(MAX_IN_FLIGHT_BYTES) as u32).await;
        self.wait_for_log_space().await;
        permit.expect("the semaphore is never closed")
    }

    /// Waits while the log is full.
    pub(crate) async fn wait_for_log_space(&self) {
        while self.is_log_full() && self.check_running().is_ok() {
            self.environment.clock.sleep(INTERVAL / 10).await;
        }
    }

    fn is_log_full(&self) -> bool {
        self.log.bytes() > self.log_limit.max_bytes.load(Ordering::Relaxed)
    }

    /// Deletes old entries after each snapshot, and writes one whenever the log is too large. Runs
    /// until it is dropped.
    pub(crate) async fn compact_log(self: Arc<Self>) {
        let mut last_step = None;
        loop {
            self.environment.clock.sleep(INTERVAL).await;
            let progress = self.raft.progress();
            let unneeded = self.peers.transfers().last_unneeded(&progress).unwrap_or(u64::MAX);
            let old = progress.snapshot.saturating_sub(self.log_limit.kept_entries).min(unneeded);
            if old > progress.purged {
                self.raft.purge_log(old).await;
            }
            if self.log.bytes() <= MIN_LIMIT_BYTES {
                continue;
            }
            // With a lower limit, snapshots would cause more writes to the disk than the log.
            let limit = self.snapshots.bytes().await.unwrap_or(0).max(MIN_LIMIT_BYTES);
            let bytes = self.log.bytes();
            // The latest entries remain, so that a member with a small lag needs no snapshot.
            let last = self.log.last_before(limit / 4).filter(|_| bytes > limit);
            let last = last.map(|last| if bytes < limit + limit / 2 { last.min(unneeded) } else { last });
            let step = last.and_then(|last| self.next_step(last));
            // If no entry can be deleted, waiting would never end.
            let max_bytes = if step.is_some() { 2 * limit } else { bytes.max(2 * limit) };
            self.log_limit.max_bytes.store(max_bytes, Ordering::Relaxed);
            match step {
                Some(Step::Snapshot) => self.raft.start_snapshot().await,
                Some(Step::Purge(index)) => {
                    self.raft.purge_log(index).await;
                    // A leader keeps the entries that it is sending. So one slow member would stop
                    // all writes. It receives the snapshot instead.
                    if step == last_step && self.is_log_full() {
                        self.peers.cancel_appends();
                    }
                }
                None => {}
            }
            last_step = step;
        }
    }

    /// Writes a snapshot whenever the current one was deleted. Runs until it is dropped.
    ///
    /// Stopping the member instead would discard the values in memory, which can be the last copy.
    pub(crate) async fn replace_lost_snapshot(self: Arc<Self>) {
        loop {
            self.environment.clock.sleep(SNAPSHOT_INTERVAL).await;
            if self.raft.progress().snapshot > 0 && matches!(self.snapshots.bytes().await, Ok(0)) {
                self.raft.repair_snapshot().await;
            }
        }
    }

    /// Returns the next step towards a log that starts after the entry `last`.
    fn next_step(&self, last: u64) -> Option<Step> {
        let Progress { applied, snapshot, purged, .. } = self.raft.progress();
        if snapshot.min(last) > purged {
            return Some(Step::Purge(snapshot.min(last)));
        }
        (applied.min(last) > snapshot).then_some(Step::Snapshot)
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Step {
    Snapshot,
    /// Deletes the entries up to this one.
    Purge(u64),
}
