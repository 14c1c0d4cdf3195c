//! Decides which values are written to the disk: those that are read repeatedly.

use std::{sync::Arc, time::Duration};

use leasehold_core::{ByteRange, Clock};
use quick_cache::sync;

use super::{
    earlier_reads::EarlierReads,
    part::{KeyId, Partition, ValueId},
};

/// The longest time between two reads of which the second one saves the value.
const WINDOW: Duration = Duration::from_secs(3600);

/// The part of a value in which a read starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum ReadStart {
    Part(u64),
    /// The read counts from the end, so its start depends on the size of the value.
    End,
}

impl ReadStart {
    pub(super) fn new(range: ByteRange, partition: &Partition) -> Self {
        match range {
            ByteRange::Bounded(start, _) | ByteRange::Offset(start) => {
                Self::Part(partition.part_number(start))
            }
            ByteRange::Suffix(_) => Self::End,
            _ => Self::Part(0),
        }
    }

    /// Returns a number for a read at this place, given a hash of its key or its version.
    fn add_to(self, hash: u64) -> u64 {
        match self {
            Self::Part(number) => hash ^ number,
            Self::End => !hash,
        }
    }
}

/// The recent reads, up to a fixed number.
pub(super) struct Admission {
    /// The version that was read, and the time of the read.
    reads: sync::Cache<(KeyId, ReadStart), (u128, Duration)>,
    pub(super) earlier: EarlierReads,
    clock: Arc<dyn Clock>,
}

impl Admission {
    pub(super) fn new(max_reads: usize, earlier: EarlierReads, clock: Arc<dyn Clock>) -> Self {
        Self { reads: sync::Cache::new(max_reads), earlier, clock }
    }

    /// Returns `true` if there was a read of any version at this place within the last hour, or in
    /// an earlier process.
    pub(super) fn was_read(&self, key: KeyId, start: ReadStart) -> bool {
        self.reads.peek(&(key, start)).is_some_and(|(_, time)| self.is_recent(time))
            || self.earlier.contains(start.add_to(key.0))
    }

    /// Records a read. Returns `true` if it has followed another one of the same version.
    pub(super) fn record(&self, value: ValueId, start: ReadStart) -> bool {
        let place = (value.key, start);
        let previous = self.reads.get(&place);
        self.reads.insert(place, (value.version, self.clock.boottime()));
        let of_version = start.add_to(value.version as u64);
        let is_second = previous
            .is_some_and(|(version, time)| version == value.version && self.is_recent(time))
            || self.earlier.contains(of_version);
        if !is_second {
            self.earlier.add([start.add_to(value.key.0), of_version]);
        }
        is_second
    }

    fn is_recent(&self, time: Duration) -> bool {
        self.clock.boottime().saturating_sub(time) < WINDOW
    }
}
