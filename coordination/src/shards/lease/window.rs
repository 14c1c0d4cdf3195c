//! Sends a request for each of many leases, as fast as the store responds.

use std::time::Duration;

use futures_util::{StreamExt, stream::FuturesUnordered};
use leasehold_core::Clock;

use crate::shards::{MAX_CONCURRENT_REQUESTS, shard::ShardId};

/// The lowest limit, so that a distant store is not read one lease at a time.
const MIN_CONCURRENT_REQUESTS: usize = 8;

/// The time of a response above which the store counts as congested.
const MAX_RESPONSE_TIME: Duration = Duration::from_millis(250);

/// The limit of concurrent requests, which grows with fast responses and shrinks with slow ones.
///
/// All nodes read after the same change. With a fixed limit, their reads would fill the queue of a
/// small server, until renewals time out.
pub(super) struct Window(usize);

impl Default for Window {
    fn default() -> Self {
        Self(MIN_CONCURRENT_REQUESTS)
    }
}

impl Window {
    /// Awaits `request` for each shard, and returns the results in the order of their arrival.
    pub(super) async fn send_all<F: Future>(
        &mut self,
        clock: &dyn Clock,
        shards: Vec<ShardId>,
        request: impl Fn(ShardId) -> F,
    ) -> Vec<F::Output> {
        let (mut shards, mut running, mut results) =
            (shards.into_iter(), FuturesUnordered::new(), Vec::new());
        loop {
            while running.len() < self.0
                && let Some(shard) = shards.next()
            {
                let (start, request) = (clock.monotonic(), request(shard));
                running.push(async move { (request.await, clock.monotonic().saturating_sub(start)) });
            }
            let Some((result, time)) = running.next().await else { return results };
            results.push(result);
            let limit = if time <= MAX_RESPONSE_TIME { self.0 + 1 } else { self.0 - 1 };
            self.0 = limit.clamp(MIN_CONCURRENT_REQUESTS, MAX_CONCURRENT_REQUESTS);
        }
    }
}
