//! [`Task`]: the task of a writer, as its callers see it.

use std::{sync::Arc, time::Duration};

use leasehold_core::{Clock, Error, ErrorKind, Result};
use tokio::{
    runtime::Handle,
    sync::{Mutex, Semaphore, mpsc, oneshot},
    task::{JoinSet, coop::unconstrained},
};

use super::request::Request;
use crate::Position;

/// The size of the messages that a writer buffers. Above it, callers wait.
const MAX_BUFFERED_BYTES: usize = 16 << 20;
/// The time for which a caller waits for another runtime that runs no task.
const MAX_STALL: Duration = Duration::from_secs(10);

/// Dropping it ends the task.
pub(super) struct Task {
    /// Callers hold this fair lock while they wait for the buffer, so they keep their order. It
    /// contains `None` after the writer was closed.
    requests: Mutex<Option<mpsc::UnboundedSender<Request>>>,
    /// One permit for each free byte of the buffer.
    buffer: Arc<Semaphore>,
    running: Mutex<JoinSet<()>>,
    runtime: Handle,
    clock: Arc<dyn Clock>,
}

impl Task {
    pub(super) fn spawn<F>(
        clock: Arc<dyn Clock>,
        run: impl FnOnce(mpsc::UnboundedReceiver<Request>) -> F,
    ) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let ((sender, receiver), mut running) = (mpsc::unbounded_channel(), JoinSet::new());
        running.spawn(run(receiver));
        Self {
            requests: Mutex::new(Some(sender)),
            buffer: Arc::new(Semaphore::new(MAX_BUFFERED_BYTES)),
            running: Mutex::new(running),
            runtime: Handle::current(),
            clock,
        }
    }

    /// Passes `request` to the task, and waits for its `result`.
    pub(super) async fn call(
        &self,
        request: Request,
        result: oneshot::Receiver<Result<Position>>,
    ) -> Result<Position> {
        // If the runtime made this call yield before it is in the queue, a later one could pass it.
        self.unless_stalled(unconstrained(self.submit(request))).await??;
        // After the budget of its task is used, a `join_all` would poll all its other appends in
        // vain. That takes quadratic time.
        let result = self.unless_stalled(unconstrained(result)).await.map_err(Error::indeterminate)?;
        result.unwrap_or_else(|_| Err(ended().indeterminate()))
    }

    /// Rejects later requests, and waits for the end of the task.
    pub(super) async fn close(&self) {
        let close = async {
            self.requests.lock().await.take();
            self.running.lock().await.join_next().await;
        };
        if let Err(error) = self.unless_stalled(close).await {
            tracing::warn!(%error, "the writer is closed with appends whose outcome is unknown");
            // Otherwise the queued calls would be appended when that runtime continues.
            self.running.lock().await.abort_all();
        }
    }

    /// Waits for capacity in the buffer, and passes the request to the task.
    async fn submit(&self, mut request: Request) -> Result<()> {
        let requests = self.requests.lock().await;
        let closed = || Error::invalid_input("the writer is closed; create another one");
        let requests = requests.as_ref().ok_or_else(closed)?;
        let bytes = (request.body.len() + size_of::<Request>()) as u32;
        request.permit = Arc::clone(&self.buffer).acquire_many_owned(bytes).await.ok();
        requests.send(request).map_err(|_| ended())
    }

    /// Runs `work`, which waits for the task. Fails if the runtime of the task does not run.
    async fn unless_stalled<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        if Handle::try_current().is_ok_and(|current| current.id() == self.runtime.id()) {
            return Ok(work.await);
        }
        tokio::select! {
            biased;
            result = work => Ok(result),
            error = self.stalled() => Err(error),
        }
    }

    /// Waits until the runtime of the task has not run for some time. A runtime with one thread
    /// runs only during `block_on`.
    async fn stalled(&self) -> Error {
        loop {
            let probe = self.runtime.spawn(async {});
            self.clock.sleep(MAX_STALL).await;
            if !probe.is_finished() {
                let message = format!(
                    "the runtime that created the writer has run no task for {MAX_STALL:?}; create a writer in \
                     the runtime that uses it"
                );
                return Error::new(ErrorKind::Timeout, message).retryable(false);
            }
        }
    }
}

pub(super) fn ended() -> Error {
    let message = "a task of the writer has panicked, or has ended with its runtime; create another writer";
    Error::new(ErrorKind::Unexpected, message)
}
