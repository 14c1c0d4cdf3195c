//! The choice of the values that move to the cold store.

use std::{
    num::NonZeroU64,
    time::{Duration, SystemTime},
};

use leasehold_core::{Metadata, safety::DEFAULT_GRACE};

/// Reads are recorded for whole days. A shorter time depends only on writes.
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The values that a run moves, and how fast.
#[derive(Clone, Copy, Debug)]
pub(super) struct Policy {
    pub(super) min_idle: Duration,
    pub(super) min_bytes: u64,
    pub(super) max_bytes_per_second: Option<NonZeroU64>,
    /// The capacity of the hot store. If it fills up, values are moved earlier.
    pub(super) max_hot_bytes: Option<u64>,
    /// The time for which an unused value stays in the cold store.
    pub(super) grace: Duration,
    /// The capacity for copies of cold values in the hot store.
    pub(super) promote_bytes: Option<NonZeroU64>,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            min_idle: 7 * DAY,
            min_bytes: 128 << 10,
            max_bytes_per_second: None,
            max_hot_bytes: None,
            grace: DEFAULT_GRACE,
            promote_bytes: None,
        }
    }
}

impl Policy {
    pub(super) fn depends_on_reads(&self) -> bool {
        self.min_idle >= DAY
    }

    /// Returns `true` if a value was not written lately.
    pub(super) fn is_idle(&self, metadata: &Metadata, now: SystemTime) -> bool {
        // A value without a time counts as idle. If clocks differ, a time can be in the future.
        let idle = metadata.modified.map(|modified| now.duration_since(modified).unwrap_or_default());
        idle.is_none_or(|idle| idle >= self.min_idle)
    }
}
