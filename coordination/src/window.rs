//! Sends many requests, as fast as the store responds.

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use leasehold_core::{Clock, Result};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};

use crate::task::Task;

/// The limit of the concurrent requests of one task. With 30 ms for each, it reads the leases of
/// 4,096 shards in a second.
pub(crate) const MAX_CONCURRENT_REQUESTS: usize = 128;

/// The lowest limit, so that a distant store is not read one lease at a time.
const MIN_CONCURRENT_REQUESTS: usize = 8;

/// The time of a response above which the store counts as congested.
const MAX_RESPONSE_TIME: Duration = Duration::from_millis(250);

/// The limit of concurrent requests, which grows with fast responses and shrinks with slow ones.
///
/// All nodes read after the same change. With a fixed limit, their reads would fill the queue of a
/// small server, until renewals time out.
pub(crate) struct Window(usize);

impl Default for Window {
    fn default() -> Self {
        Self(MIN_CONCURRENT_REQUESTS)
    }
}

impl Window {
    /// Awaits `request` for each item, and returns the results in the order of their arrival.
    pub(crate) async fn send_all<T, F: Future>(
        &mut self,
        clock: &dyn Clock,
        items: Vec<T>,
        request: impl Fn(T) -> F,
    ) -> Vec<F::Output> {
        let (mut items, mut running, mut results) = (items.into_iter(), FuturesUnordered::new(), Vec::new());
        loop {
            while running.len() < self.0
                && let Some(item) = items.next()
            {
                let (start, request) = (clock.monotonic(), request(item));
                running.push(async move { (request.await, clock.monotonic().saturating_sub(start)) });
            }
            let Some((result, time)) = running.next().await else { return results };
            results.push(result);
            self.adjust(time);
        }
    }

    /// Changes the limit by at most one after a response that took `time`. Returns the change.
    fn adjust(&mut self, time: Duration) -> isize {
        let limit = if time <= MAX_RESPONSE_TIME { self.0 + 1 } else { self.0 - 1 };
        let before =
            std::mem::replace(&mut self.0, limit.clamp(MIN_CONCURRENT_REQUESTS, MAX_CONCURRENT_REQUESTS));
        self.0 as isize - before as isize
    }
}

/// A [`Window`] for the reads of several tasks. Clones share it.
#[derive(Clone)]
pub(crate) struct SharedWindow(Arc<(Semaphore, Mutex<Window>)>);

impl SharedWindow {
    pub(crate) fn new() -> Self {
        Self(Arc::new((Semaphore::new(MIN_CONCURRENT_REQUESTS), Mutex::default())))
    }

    /// Awaits `read` when the window has capacity for it.
    ///
    /// It runs in a task that ends with this call. A caller that does not poll its read, as in a
    /// `buffered` stream during the body of its loop, would otherwise block all others.
    pub(crate) async fn send<T: Send + 'static>(
        &self,
        clock: Arc<dyn Clock>,
        read: BoxFuture<'static, Result<T>>,
    ) -> Result<T> {
        let (shared, (mut reply, result)) = (self.0.clone(), oneshot::channel());
        let limited = async move {
            let (permits, window) = &*shared;
            let permit = permits.acquire().await.expect("the semaphore is never closed");
            let (start, result) = (clock.monotonic(), read.await);
            match window.lock().adjust(clock.monotonic().saturating_sub(start)) {
                ..0 => permit.forget(),
                growth => permits.add_permits(growth.unsigned_abs()),
            }
            result
        };
        let task = Task::new(Box::pin(async move {
            tokio::select! {
                biased;
                () = reply.closed() => {}
                result = limited => drop(reply.send(result)),
            }
        }));
        task.start();
        task.wait_for(result).await
    }
}
