//! [`Consistency`]: which values a client of a Raft cluster reads.

use std::sync::atomic::{AtomicU64, Ordering};

/// The index of a write through a server that reports none.
const UNKNOWN: u64 = u64::MAX;

/// The values that a client of a Raft cluster reads. Writes always need a majority.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Consistency {
    /// The latest values. Each read asks a majority of the members.
    #[default]
    Latest,
    /// The values of one member that has all acknowledged writes of this client and its clones.
    ///
    /// Other values can be old. A member that lacks such a write waits for it, and then fails with
    /// [`Unavailable`](leasehold_core::ErrorKind::Unavailable).
    ReadYourWrites,
    /// The values of one member, also if it is cut off from the others. They can have any age.
    Local,
}

/// The log entry that a member must have applied before it responds to a read of this client.
#[derive(Debug)]
pub(crate) struct ReadPosition {
    pub(crate) consistency: Consistency,
    last_written: AtomicU64,
}

impl ReadPosition {
    pub(crate) fn new(consistency: Consistency) -> Self {
        Self { consistency, last_written: AtomicU64::new(0) }
    }

    /// Records the index that a server has returned for a write.
    pub(crate) fn advance(&self, index: Option<u64>) {
        self.last_written.fetch_max(index.unwrap_or(UNKNOWN), Ordering::Relaxed);
    }

    /// Returns the field `min_index` of a read. Returns `None` if the read must ask a majority.
    pub(crate) fn min_index(&self) -> Option<u64> {
        match self.consistency {
            Consistency::Latest => None,
            Consistency::ReadYourWrites => {
                Some(self.last_written.load(Ordering::Relaxed)).filter(|index| *index != UNKNOWN)
            }
            Consistency::Local => Some(0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_without_an_index_makes_reads_ask_a_majority() {
        let position = ReadPosition::new(Consistency::ReadYourWrites);
        for (written, expected) in [(Some(7), Some(7)), (Some(5), Some(7)), (None, None), (Some(9), None)] {
            position.advance(written);
            assert_eq!(position.min_index(), expected);
        }
    }
}
