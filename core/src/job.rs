//! Bounds the work of a job over many values, by keys and by bytes.
//!
//! Syncs, migrations, tier runs, snapshots and scans are such jobs. Each works on
//! [`MAX_CONCURRENT_KEYS`] or [`max_keys`] keys, and reserves [`Memory`] before it reads a value.

use futures_util::{
    future::{join_all, select_all},
    stream::{self, Stream, StreamExt},
};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::{Capabilities, GetOptions, Key, Object, Result, StorageAdapter};

/// The number of keys that a job copies between several stores at the same time.
pub const MAX_CONCURRENT_KEYS: usize = 32;

/// The memory of a job that only small values can use, in bytes.
///
/// They then need not wait for a long upload.
const SMALL_BYTES: usize = 16 << 20;

/// The size of the largest value that counts as small, in bytes.
const MAX_SMALL_VALUE_BYTES: u64 = 4 << 20;

/// The most that one value reserves, in bytes. A transfer in parts holds no more than this.
///
/// Some stores hold a larger value whole. A job then has two of them in memory.
const MAX_VALUE_BYTES: u64 = 56 << 20;

/// The bytes by which a value can exceed its reservation. So small values never wait twice.
const MAX_UNRESERVED_BYTES: u64 = 256 << 10;

/// Returns the number of keys of one store on which a job works at the same time.
///
/// Behind a limit, more calls would only wait, and the last ones would be refused.
pub const fn max_keys(capabilities: &Capabilities) -> usize {
    if capabilities.has_limited_calls() { MAX_CONCURRENT_KEYS / 2 } else { MAX_CONCURRENT_KEYS * 2 }
}

/// The memory for the values of one job: 128 MiB, or two large values.
#[derive(Debug)]
pub struct Memory {
    any: Semaphore,
    small: Semaphore,
}

impl Default for Memory {
    fn default() -> Self {
        Self { any: Semaphore::new(2 * MAX_VALUE_BYTES as usize), small: Semaphore::new(SMALL_BYTES) }
    }
}

impl Memory {
    /// Waits until `bytes` more fit, and reserves them until the result is dropped.
    ///
    /// Take the size from a list, because some stores return the whole value at once. A caller
    /// that has a reservation must not wait for a second one.
    pub async fn reserve(&self, bytes: u64) -> Reservation<'_> {
        self.acquire(bytes.min(MAX_VALUE_BYTES)).await
    }

    /// Works like [`reserve`](Self::reserve) for a value that is in memory in two encodings.
    pub async fn reserve_twice(&self, bytes: u64) -> Reservation<'_> {
        self.acquire(2 * bytes.min(MAX_VALUE_BYTES)).await
    }

    async fn acquire(&self, bytes: u64) -> Reservation<'_> {
        let (permit, ..) =
            select_all(self.pools(bytes).map(|pool| Box::pin(pool.acquire_many(bytes as u32)))).await;
        Reservation { memory: self, permit: permit.expect("the semaphore is never closed") }
    }

    fn pools(&self, bytes: u64) -> impl Iterator<Item = &Semaphore> {
        [&self.any].into_iter().chain((bytes <= MAX_SMALL_VALUE_BYTES).then_some(&self.small))
    }
}

/// The part of a [`Memory`] for one value. Dropping it frees that part.
#[derive(Debug)]
pub struct Reservation<'a> {
    memory: &'a Memory,
    permit: SemaphorePermit<'a>,
}

impl Reservation<'_> {
    /// Reads a value, and lets it [`fit`](Self::fit). Returns `None` if the key does not exist.
    ///
    /// # Errors
    /// The error of `store`.
    pub async fn get(&mut self, store: &dyn StorageAdapter, key: &Key) -> Result<Option<Object>> {
        let read = || async { Ok(store.get(key, GetOptions::default()).await?.found()) };
        self.fit(read().await?, read).await
    }

    /// Grows to the size of the value that was `read`, and returns that value.
    ///
    /// A list has the size after compression. If the value does not fit yet, it is dropped, and
    /// read `again` later. Otherwise it would keep its buffers and its connection during the wait.
    ///
    /// # Errors
    /// The error of `again`.
    pub async fn fit<F: Future<Output = Result<Option<Object>>>>(
        &mut self,
        mut read: Option<Object>,
        again: impl Fn() -> F,
    ) -> Result<Option<Object>> {
        while let Some(size) = read.as_ref().map(|it| it.metadata.size).filter(|size| !self.try_grow(*size)) {
            drop(read);
            *self = self.memory.reserve(size).await;
            read = Box::pin(again()).await?;
        }
        Ok(read)
    }

    /// Exchanges the reservation for one of `size`. If that does not fit, nothing stays reserved.
    fn try_grow(&mut self, size: u64) -> bool {
        let (size, reserved) = (size.min(MAX_VALUE_BYTES), self.permit.num_permits());
        if size <= reserved as u64 + MAX_UNRESERVED_BYTES {
            return true;
        }
        drop(self.permit.split(reserved));
        let permit = self.memory.pools(size).find_map(|pool| pool.try_acquire_many(size as u32).ok());
        permit.map(|permit| self.permit = permit).is_some()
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
    fn value_above_its_reservation_waits_and_is_read_again() {
        let memory = Memory::default();
        let value = |version: &str| {
            let metadata = crate::Metadata::new(crate::Version::new(version), MAX_VALUE_BYTES);
            Some(Object::new(metadata, 0..0, crate::Body::from("")))
        };
        let fit = async || {
            let mut reservation = memory.reserve(1_000).await;
            let read = reservation.fit(value("first"), || async { Ok(value("again")) }).await;
            (reservation, read.unwrap().unwrap().metadata.version.to_string())
        };
        let admitted = [(); 2].map(|()| fit().now_or_never().unwrap());
        assert!(admitted.iter().all(|(_, version)| version == "first"));
        let mut third = std::pin::pin!(fit());
        assert!(third.as_mut().now_or_never().is_none());
        drop(admitted);
        assert_eq!(third.now_or_never().unwrap().1, "again");
    }

    #[test]
    fn memory_admits_two_large_values_beside_small_ones() {
        let memory = Memory::default();
        let try_reserve = |bytes| memory.reserve(bytes).now_or_never();
        let large = [u64::MAX, 100 << 20].map(|bytes| try_reserve(bytes).unwrap());
        let mut third = std::pin::pin!(memory.reserve(100 << 20));
        assert!(third.as_mut().now_or_never().is_none());
        let _small = [512 << 10; MAX_CONCURRENT_KEYS].map(|bytes| try_reserve(bytes).unwrap());
        drop(large);
        assert!(third.now_or_never().is_some());
    }
}
