//! Bounds the work of a job over many values, by keys and by bytes.
//!
//! Syncs, migrations, tier runs, snapshots and scans are such jobs. Each works on
//! [`MAX_CONCURRENT_KEYS`] or [`max_keys`] keys, and reserves [`Memory`] before it reads a value.

use futures_util::{
    future::join_all,
    stream::{self, Stream, StreamExt},
};
use tokio::sync::Semaphore;

use crate::Capabilities;

/// The number of keys that a job copies between several stores at the same time.
pub const MAX_CONCURRENT_KEYS: usize = 32;

/// The memory for the values of one job, in bytes.
const MAX_BYTES: usize = 128 << 20;

/// The most that one value reserves, in bytes. A transfer in parts holds no more than this.
///
/// Some stores hold a larger value whole. A job then has two of them in memory.
const MAX_VALUE_BYTES: u64 = 56 << 20;

/// Returns the number of keys of one store on which a job works at the same time.
///
/// Behind a limit, more calls would only wait, and the last ones would be refused.
pub const fn max_keys(capabilities: &Capabilities) -> usize {
    if capabilities.has_limited_calls() { MAX_CONCURRENT_KEYS / 2 } else { MAX_CONCURRENT_KEYS * 2 }
}

/// The memory for the values of one job: 128 MiB, or two large values.
#[derive(Debug)]
pub struct Memory(Semaphore);

impl Default for Memory {
    fn default() -> Self {
        Self(Semaphore::new(MAX_BYTES))
    }
}

impl Memory {
    /// Waits until `bytes` more fit, and reserves them until the result is dropped.
    ///
    /// Take the size from a list, because some stores return the whole value at once. A caller
    /// that has a reservation must not wait for a second one.
    pub async fn reserve(&self, bytes: u64) -> impl Send + Sync + '_ {
        self.0.acquire_many(bytes.min(MAX_VALUE_BYTES) as u32).await.expect("the semaphore is never closed")
    }
}

/// Runs `work` for groups of `keys` items at a time, and returns the results in order.
///
/// All requests of a group finish before its first result is returned. Otherwise they would time
/// out, or keep a permit of the layer `Limit`, while the caller does not poll the stream.
pub fn in_groups<T, F: Future>(
    items: impl Stream<Item = T>,
    keys: usize,
    mut work: impl FnMut(T) -> F,
) -> impl Stream<Item = F::Output> {
    // `ready_chunks` would leave the request for the next page of a list in flight.
    items.chunks(keys).then(move |group| join_all(group.into_iter().map(&mut work))).flat_map(stream::iter)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn memory_admits_two_large_values_beside_small_ones() {
        let memory = Memory::default();
        let try_reserve = |bytes| memory.reserve(bytes).now_or_never();
        let large = [u64::MAX, 100 << 20].map(|bytes| try_reserve(bytes).unwrap());
        let _small = [128 << 10; MAX_CONCURRENT_KEYS].map(|bytes| try_reserve(bytes).unwrap());
        assert!(try_reserve(100 << 20).is_none());
        drop(large);
        assert!(try_reserve(100 << 20).is_some());
    }
}
