//! [`Scaling`]: the rules by which the number of partitions follows the load.

use std::{fmt, time::Duration};

use leasehold_core::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::settings::check_partitions;

/// The limits within which a shared log is resized. [`Log::set_scaling`] stores them.
///
/// The log grows if a partition exceeds a limit, at most to twice its number of partitions. It
/// shrinks if half of them would be at most half loaded. A partition never counts as more than
/// fully loaded, so a single hot key adds at most two partitions.
///
/// [`Log::set_scaling`]: crate::Log::set_scaling
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Scaling {
    /// The lowest number of partitions.
    pub min_partitions: u32,
    /// The highest number of partitions.
    pub max_partitions: u32,
    /// The limit of the messages that one partition receives in a second.
    pub max_rate: Option<u64>,
    /// The limit of the stored size of one open partition, in bytes.
    pub max_bytes: Option<u64>,
    /// The shortest time over which the load is measured, and so between two resizes.
    pub min_interval: Duration,
}

impl Scaling {
    /// Creates rules with an interval of 30 minutes. Add a limit of the rate or of the size.
    pub fn new(min_partitions: u32, max_partitions: u32) -> Self {
        let min_interval = Duration::from_secs(30 * 60);
        Self { min_partitions, max_partitions, max_rate: None, max_bytes: None, min_interval }
    }

    /// Sets the limit of the messages that one partition receives in a second.
    #[must_use]
    pub fn with_max_rate(self, messages: u64) -> Self {
        Self { max_rate: Some(messages), ..self }
    }

    /// Sets the limit of the stored size of one open partition.
    #[must_use]
    pub fn with_max_bytes(self, bytes: u64) -> Self {
        Self { max_bytes: Some(bytes), ..self }
    }

    /// Sets the shortest time over which the load is measured. It is at least a second.
    #[must_use]
    pub fn with_min_interval(self, min_interval: Duration) -> Self {
        Self { min_interval, ..self }
    }

    pub(crate) fn check(&self) -> Result<()> {
        let (min, max) = (self.min_partitions, self.max_partitions);
        check_partitions(min).and(check_partitions(max))?;
        Err(Error::invalid_input(match (self.max_rate, self.max_bytes) {
            _ if min > max => format!("a log cannot have {min} to {max} partitions; swap the numbers"),
            (None, None) => "the scaling has no limit; set one for the rate or the size".into(),
            (Some(0), _) | (_, Some(0)) => "a limit of the scaling is 0; use at least 1".into(),
            _ if self.min_interval.as_secs() == 0 => "the interval is too short; use at least 1s".into(),
            _ => return Ok(()),
        }))
    }

    /// Returns the number of partitions for the `loads` of the open ones, and the reason.
    pub(crate) fn decide(&self, loads: &[Load], closed_bytes: u64) -> (u32, ScalingReason) {
        let share = |value: f64, limit: Option<u64>| limit.map_or(0.0, |limit| value / limit as f64);
        let by_rate = |load: &Load| share(load.rate, self.max_rate);
        let by_size = |bytes: u64| share(bytes as f64, self.max_bytes);
        // The excess of a partition can belong to one key, which no resize divides.
        let used: f64 = loads.iter().map(|load| by_rate(load).max(by_size(load.bytes)).min(1.0)).sum();
        let half_loaded = |used: f64| (2.0 * used).ceil() as u32;
        let excess = loads.iter().zip(0..).find_map(|(load, partition)| match by_rate(load) > 1.0 {
            true => Some(ScalingReason::HighRate { partition, rate: load.rate.ceil() as u64 }),
            false => (by_size(load.bytes) > 1.0)
                .then_some(ScalingReason::LargeSize { partition, bytes: load.bytes }),
        });
        let count = loads.len() as u32;
        // Without the closed partitions, a log that has grown by its size would look empty.
        let needed = half_loaded(used + by_size(closed_bytes));
        match excess {
            Some(_) if half_loaded(used) <= count => (count, ScalingReason::Uneven),
            Some(reason) => (half_loaded(used).min(self.max_partitions), reason),
            None if needed <= count / 2 => (needed.max(self.min_partitions), ScalingReason::LowLoad),
            None => (count, ScalingReason::WithinLimits),
        }
    }
}

/// The reason for the number of partitions in a [`ScalingPlan`](crate::ScalingPlan).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ScalingReason {
    /// The load was not yet measured for a whole interval.
    Measuring,
    /// No partition exceeds a limit, and the load is too high to shrink.
    WithinLimits,
    /// A partition exceeds the limit of the rate.
    HighRate {
        /// The number of the partition.
        partition: u32,
        /// Its messages in a second, rounded up.
        rate: u64,
    },
    /// A partition exceeds the limit of the size.
    LargeSize {
        /// The number of the partition.
        partition: u32,
        /// Its size in bytes.
        bytes: u64,
    },
    /// A partition exceeds a limit while the others have capacity, as with a hot key.
    Uneven,
    /// Half of the partitions would be at most half loaded.
    LowLoad,
    /// The number of partitions is outside of the allowed range.
    OutOfRange,
    /// The log is near its limit of generations. It shrinks below 960, and grows below 1,000.
    FewGenerations,
}

impl fmt::Display for ScalingReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Measuring => f.write_str("the load is being measured"),
            Self::WithinLimits => f.write_str("the load is within the limits"),
            Self::HighRate { partition, rate } => {
                write!(f, "partition {partition} exceeds the limit with {rate} messages a second")
            }
            Self::LargeSize { partition, bytes } => {
                write!(f, "partition {partition} exceeds the limit with {bytes} bytes")
            }
            Self::Uneven => {
                f.write_str("a partition exceeds a limit, but others have capacity; look for a hot key")
            }
            Self::LowLoad => f.write_str("the load is at most a quarter of the limits"),
            Self::OutOfRange => f.write_str("the number is outside of the allowed range"),
            Self::FewGenerations => {
                f.write_str("the log is near its limit of generations; create another log")
            }
        }
    }
}

/// The messages that an open partition receives in a second, and its size.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub(crate) rate: f64,
    pub(crate) bytes: u64,
}
