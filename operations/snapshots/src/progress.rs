//! [`SnapshotProgress`]: counts what an operation on a snapshot has done until now.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

/// The progress of an operation on a snapshot. Clones share the counters.
#[derive(Clone, Debug, Default)]
pub struct SnapshotProgress(Arc<Counters>);

#[derive(Debug, Default)]
struct Counters {
    values: AtomicU64,
    bytes: AtomicU64,
}

impl SnapshotProgress {
    /// Returns the number of values that are finished.
    pub fn values(&self) -> u64 {
        self.0.values.load(Ordering::Relaxed)
    }

    /// Returns the number of bytes of values that were read.
    pub fn bytes(&self) -> u64 {
        self.0.bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn add_values(&self, values: usize) {
        self.0.values.fetch_add(values as u64, Ordering::Relaxed);
    }

    pub(crate) fn add_bytes(&self, bytes: u64) {
        self.0.bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}
