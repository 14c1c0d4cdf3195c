//! Lets the writers of one key take turns, so that they do not race in the store.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;

/// Tokio's mutex is fair, so the writers proceed in the order of their arrival.
type Queue = Arc<tokio::sync::Mutex<()>>;

/// The queues of the keys that have a writer.
#[derive(Default)]
pub(super) struct WriteQueues(Mutex<HashMap<String, Queue>>);

impl WriteQueues {
    /// Awaits `write` after all earlier writes of `path` have ended or were dropped.
    pub(super) async fn in_turn<T>(&self, path: String, write: impl Future<Output = T>) -> T {
        let queue = self.0.lock().entry(path.clone()).or_default().clone();
        let place = Place { queues: self, path, queue: Some(queue) };
        let _turn = place.queue.as_ref().expect("only the drop takes the queue").lock().await;
        write.await
    }
}

/// The place of one writer in a queue. The last one removes the queue.
struct Place<'a> {
    queues: &'a WriteQueues,
    path: String,
    queue: Option<Queue>,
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

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn dropped_writers_block_no_other_and_leave_no_queue() {
        let queues = WriteQueues::default();
        let mut first = Box::pin(queues.in_turn("a".into(), pending::<()>()));
        let [mut second, mut third] = [2, 3].map(|it| Box::pin(queues.in_turn("a".into(), ready(it))));
        assert_eq!((&mut first).now_or_never(), None);
        assert_eq!(((&mut second).now_or_never(), (&mut third).now_or_never()), (None, None));
        assert_eq!(queues.in_turn("b".into(), ready(4)).now_or_never(), Some(4));
        drop((first, second));
        assert_eq!(third.now_or_never(), Some(3));
        assert!(queues.0.lock().is_empty());
    }
}
