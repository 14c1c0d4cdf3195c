//! Lets the writers of one key take turns, so that they do not race in the store.

use std::{collections::HashMap, pin::pin, sync::Arc, time::Duration};

use leasehold_core::Clock;
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

use crate::call::within;

/// The time after which the writers of a key continue without one that is not polled.
const MAX_STALL: Duration = Duration::from_secs(1);

/// The writers of one key.
#[derive(Default)]
struct Queue {
    /// Tokio's mutex is fair, so the writers proceed in the order of their arrival.
    turn: Arc<tokio::sync::Mutex<()>>,
    /// Grows while the writer that has the turn is polled.
    progress: u64,
}

/// The queues of the keys that have a writer.
#[derive(Default)]
pub(super) struct WriteQueues(Mutex<HashMap<String, Arc<Mutex<Queue>>>>);

impl WriteQueues {
    /// Awaits `write` after all earlier writes of `path` have ended, were dropped, or have stalled.
    ///
    /// A write stalls if its caller does not poll it, as in a `buffered` stream during the body of
    /// its loop. Racing with it is safe, because all writes are conditional.
    pub(super) async fn in_turn<T>(
        &self,
        clock: &dyn Clock,
        path: String,
        write: impl Future<Output = T>,
    ) -> T {
        let queue = self.0.lock().entry(path.clone()).or_default().clone();
        let place = Place { queues: self, path, queue: Some(queue) };
        let queue = place.queue.as_ref().expect("only the drop takes the queue");
        let _turn = take_turn(queue, clock).await;
        let mut write = pin!(write);
        // A slow write keeps its turn. Otherwise the writers would race on a slow store, and fail.
        loop {
            queue.lock().progress += 1;
            if let Some(output) = within(clock, MAX_STALL / 2, &mut write).await {
                return output;
            }
        }
    }
}

/// Waits for the turn. If it has stalled, all writers that are polled move to a new mutex.
async fn take_turn(queue: &Mutex<Queue>, clock: &dyn Clock) -> OwnedMutexGuard<()> {
    loop {
        let turn = queue.lock().turn.clone();
        let mut lock = pin!(turn.clone().lock_owned());
        loop {
            let progress = queue.lock().progress;
            let guard = within(clock, MAX_STALL, &mut lock).await;
            let mut queue = queue.lock();
            if !Arc::ptr_eq(&queue.turn, &turn) {
                break;
            }
            if let Some(guard) = guard {
                return guard;
            }
            if queue.progress == progress {
                queue.turn = Arc::default();
                break;
            }
        }
    }
}

/// The place of one writer in a queue. The last one removes the queue.
struct Place<'a> {
    queues: &'a WriteQueues,
    path: String,
    queue: Option<Arc<Mutex<Queue>>>,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut queues = self.queues.0.lock();
        // Under the lock, so that two writers cannot both count the reference of the other.
        self.queue = None;
        if queues.get(&self.path).is_some_and(|queue| Arc::strong_count(queue) == 1) {
            queues.remove(&self.path);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures_util::{FutureExt, future::join_all};
    use tokio::time::{Instant, sleep};

    use super::*;
    use crate::TokioClock;

    #[tokio::test(start_paused = true)]
    async fn dropped_writers_block_no_other_and_leave_no_queue() {
        let (queues, clock) = (WriteQueues::default(), TokioClock::new());
        let mut first = Box::pin(queues.in_turn(&clock, "a".into(), pending::<()>()));
        let [mut second, mut third] =
            [2, 3].map(|it| Box::pin(queues.in_turn(&clock, "a".into(), ready(it))));
        assert_eq!((&mut first).now_or_never(), None);
        assert_eq!(((&mut second).now_or_never(), (&mut third).now_or_never()), (None, None));
        assert_eq!(queues.in_turn(&clock, "b".into(), ready(4)).now_or_never(), Some(4));
        drop((first, second));
        assert_eq!(third.now_or_never(), Some(3));
        assert!(queues.0.lock().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn slow_writers_pass_stalled_ones_and_still_take_turns() {
        let (queues, clock, start) = (WriteQueues::default(), TokioClock::new(), Instant::now());
        let write = || Box::pin(queues.in_turn(&clock, "a".into(), async { sleep(MAX_STALL * 10).await }));
        let mut stalled = [(); 5].map(|()| write());
        assert!(stalled.iter_mut().all(|write| write.now_or_never().is_none()));
        join_all([(); 20].map(|()| write())).await;
        assert_eq!(start.elapsed(), MAX_STALL * 201);
        join_all(stalled).await;
        assert_eq!(start.elapsed(), MAX_STALL * 241);
    }
}
