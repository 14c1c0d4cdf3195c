//! Limits the concurrent loads of a router, so that they do not starve its renewals.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use crate::shards::shard::ShardId;

/// The loads that wait for a permit, and the requests that wait for them.
pub(super) struct LoadQueue {
    permits: Arc<Semaphore>,
    loads: Mutex<BTreeMap<ShardId, oneshot::Sender<OwnedSemaphorePermit>>>,
    /// The number of waiting requests. It stays at 0 after they have given up, until the load
    /// starts, because a caller that does not wait usually retries.
    requests: Mutex<BTreeMap<ShardId, usize>>,
}

impl LoadQueue {
    pub(super) fn new(max_loads: usize) -> Self {
        let permits = Arc::new(Semaphore::new(max_loads.clamp(1, Semaphore::MAX_PERMITS)));
        Self { permits, loads: Mutex::default(), requests: Mutex::default() }
    }

    /// Counts a request that waits for `shard`, until the result is dropped.
    pub(super) fn add_request(&self, shard: ShardId) -> WaitingRequest<'_> {
        *self.requests.lock().entry(shard).or_default() += 1;
        WaitingRequest { queue: self, shard }
    }

    /// Waits until the load of `shard` may start. The shard with the most requests goes first.
    pub(super) async fn admit(&self, shard: ShardId) -> OwnedSemaphorePermit {
        let (sender, mut granted) = oneshot::channel();
        self.loads.lock().insert(shard, sender);
        loop {
            tokio::select! {
                biased;
                permit = &mut granted => return permit.expect("a shard has one load at a time"),
                permit = self.permits.clone().acquire_owned() => {
                    self.grant(permit.expect("the semaphore is never closed"), shard);
                }
            }
        }
    }

    /// Passes a permit to the most wanted load, or else to that of the shard which has acquired it.
    fn grant(&self, permit: OwnedSemaphorePermit, acquirer: ShardId) {
        let (mut loads, mut requests) = (self.loads.lock(), self.requests.lock());
        let wanted = requests.iter().filter(|(shard, _)| loads.contains_key(shard));
        let shard = wanted.max_by_key(|(_, count)| **count).map_or(acquirer, |(shard, _)| *shard);
        if requests.get(&shard) == Some(&0) {
            requests.remove(&shard);
        }
        if let Some(load) = loads.remove(&shard) {
            // If the shard was lost meanwhile, the permit returns to the semaphore.
            drop(load.send(permit));
        }
    }
}

/// A request that waits for a shard.
pub(super) struct WaitingRequest<'a> {
    queue: &'a LoadQueue,
    shard: ShardId,
}

impl Drop for WaitingRequest<'_> {
    fn drop(&mut self) {
        self.queue.requests.lock().entry(self.shard).and_modify(|count| *count -= 1);
    }
}
