//! [`ReadAhead`]: the memory that the followers of all partitions of a log share.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::scan::CHUNK_BYTES;

const SHARED_BYTES: usize = 32 << 20;
/// The size that each follower can read, so that none waits for another one.
const OWN_BYTES: u64 = 128 << 10;

/// The bytes that no follower has reserved. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct ReadAhead(Arc<Semaphore>);

/// The shared bytes of one follower. Dropping it returns them.
pub(crate) struct Reservation(Option<OwnedSemaphorePermit>);

impl ReadAhead {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Semaphore::new(SHARED_BYTES)))
    }

    /// Reserves up to half of the free bytes for one read.
    pub(crate) fn reserve(&self) -> Reservation {
        let bytes = (self.0.available_permits() as u64 / 2).min(CHUNK_BYTES - OWN_BYTES);
        Reservation(self.0.clone().try_acquire_many_owned(bytes as u32).ok())
    }
}

impl Reservation {
    /// Returns the size that the follower may read.
    pub(crate) fn bytes(&self) -> u64 {
        OWN_BYTES + self.0.as_ref().map_or(0, |permit| permit.num_permits() as u64)
    }

    /// Keeps only the `bytes` that the read has returned.
    pub(crate) fn shrink_to(self, bytes: usize) -> Self {
        Self(self.0.and_then(|mut permit| permit.split(bytes.min(permit.num_permits()))))
    }
}
