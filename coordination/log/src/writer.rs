//! [`Writer`]: passes appends to a task, which combines them into slots.

mod append;
mod appender;
mod queue;
mod request;
mod round;
mod router;
mod take_over;

use std::{fmt, sync::Arc, time::Duration};

use leasehold_core::Result;
use tokio::{
    sync::{Mutex, Semaphore, mpsc},
    task::JoinSet,
};

pub use append::Append;
use request::Request;
pub use take_over::TakeOver;

use crate::{Log, Message, partition::max_body_bytes, slot::MESSAGE_OVERHEAD};

/// The size of the messages that a writer buffers. Above it, callers wait.
const MAX_BUFFERED_BYTES: usize = 16 << 20;

impl Log {
    /// Returns a writer for a shared log. Any number of them can append at the same time.
    ///
    /// Writers of one partition wait for each other, so tasks should share one writer. If the log
    /// is exclusive, each append fails.
    ///
    /// # Panics
    /// Panics if it is called outside of a Tokio runtime.
    pub fn writer(&self) -> Writer {
        Writer::spawn(self, |requests| router::run(self.clone(), requests))
    }
}

/// A writer, created by [`Log::writer`] or [`Log::take_over`].
///
/// It sends an append immediately if no put is in flight. Otherwise it collects the appends of all
/// callers for the next put. With concurrent callers, it waits a sixteenth of the time of a put for
/// their next appends, at most 5 ms. Nothing is acknowledged before it is stored.
///
/// Dropping the writer is safe, but interrupts its compaction. Prefer [`close`](Self::close).
///
/// # Cost
/// One put for each slot, and one get if the log is shared. A lost race adds one put and three
/// gets. Compaction adds one get and one delete for each slot, and two puts for each segment.
pub struct Writer {
    log: Log,
    linger: Duration,
    /// Callers hold this fair lock while they wait for the buffer, so they keep their order.
    requests: Mutex<mpsc::UnboundedSender<Request>>,
    /// One permit for each free byte of the buffer.
    buffer: Arc<Semaphore>,
    task: JoinSet<()>,
}

impl Writer {
    /// Waits for `delay` before each put, so that more appends share it. The default is no delay.
    #[must_use]
    pub fn linger(mut self, delay: Duration) -> Self {
        self.linger = delay;
        self
    }

    /// Appends a message. Await the result to get its position.
    pub fn append(&self, message: Message) -> Append<'_> {
        self.append_all([message])
    }

    /// Appends all messages or none, at consecutive offsets of one partition.
    ///
    /// Await the result to get the position of the first one.
    pub fn append_all(&self, messages: impl IntoIterator<Item = Message>) -> Append<'_> {
        Append::new(self, messages.into_iter().collect())
    }

    /// Returns the limit of the key and the value of a message together, in bytes.
    pub fn max_message_bytes(&self) -> usize {
        max_body_bytes(self.log.store()).saturating_sub(MESSAGE_OVERHEAD)
    }

    /// Waits until the appends of cancelled calls and a running compaction have ended.
    pub async fn close(self) {
        let Self { requests, mut task, .. } = self;
        drop(requests);
        task.join_next().await;
    }

    fn spawn<F>(log: &Log, run: impl FnOnce(mpsc::UnboundedReceiver<Request>) -> F) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let ((sender, receiver), mut task) = (mpsc::unbounded_channel(), JoinSet::new());
        task.spawn(run(receiver));
        let buffer = Arc::new(Semaphore::new(MAX_BUFFERED_BYTES));
        Self { log: log.clone(), linger: Duration::ZERO, requests: Mutex::new(sender), buffer, task }
    }

    /// Waits for capacity in the buffer, and passes the request to the task.
    async fn submit(&self, mut request: Request) -> Result<()> {
        let requests = self.requests.lock().await;
        let bytes = (request.body.len() + size_of::<Request>()) as u32;
        request.permit = Arc::clone(&self.buffer).acquire_many_owned(bytes).await.ok();
        requests.send(request).map_err(|_| request::task_ended())
    }
}

impl fmt::Debug for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Writer").field("log", &self.log).finish_non_exhaustive()
    }
}
