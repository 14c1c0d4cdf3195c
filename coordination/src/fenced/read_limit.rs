//! Limits the reads of several fenced stores, so that they do not starve the renewals.

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use leasehold_core::{Clock, Result};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};

use crate::task::Task;

/// The time of a response above which the store counts as congested. Renewals wait as long.
const MAX_RESPONSE_TIME: Duration = Duration::from_secs(1);

/// The ratio of the highest limit to the lowest one.
const MAX_GROWTH: usize = 16;

/// A limit of concurrent reads, which grows with fast responses and shrinks with slow ones.
///
/// Clones share it.
#[derive(Clone)]
pub(crate) struct ReadLimit(Arc<Permits>);

struct Permits {
    free: Semaphore,
    count: Mutex<usize>,
    min: usize,
}

impl ReadLimit {
    pub(crate) fn new(min: usize) -> Self {
        let min = min.clamp(1, Semaphore::MAX_PERMITS / MAX_GROWTH);
        Self(Arc::new(Permits { free: Semaphore::new(min), count: Mutex::new(min), min }))
    }

    /// Awaits `read` when the limit allows it.
    ///
    /// It runs in a task that ends with this call. A caller that does not poll its read, as in a
    /// `buffered` stream during the body of its loop, would otherwise block all others.
    pub(super) async fn send<T: Send + 'static>(
        &self,
        clock: Arc<dyn Clock>,
        read: BoxFuture<'static, Result<T>>,
    ) -> Result<T> {
        let (permits, (mut reply, result)) = (self.0.clone(), oneshot::channel());
        let limited = async move {
            let permit = permits.free.acquire().await.expect("the semaphore is never closed");
            let (start, result) = (clock.monotonic(), read.await);
            let is_slow = clock.monotonic().saturating_sub(start) > MAX_RESPONSE_TIME;
            let mut count = permits.count.lock();
            if is_slow && *count > permits.min {
                *count -= 1;
                permit.forget();
            } else if !is_slow && *count < permits.min * MAX_GROWTH {
                *count += 1;
                permits.free.add_permits(1);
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
