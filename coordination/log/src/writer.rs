//! [`Writer`]: passes appends to a task, which combines them into slots.

mod append;
mod appender;
mod compaction;
mod queue;
mod request;
mod round;
mod router;
mod take_over;
mod task;

use std::{fmt, sync::Arc, time::Duration};

use tokio::sync::mpsc::UnboundedReceiver;

pub use append::Append;
use request::Request;
pub use take_over::TakeOver;
use task::Task;

use crate::{Log, Message, body::MESSAGE_OVERHEAD, partition::max_body_bytes};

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

/// A writer, created by [`Log::writer`] or [`Log::take_over`]. Its clones share one buffer.
///
/// It sends an append immediately if no put is in flight. Otherwise it collects the appends of all
/// callers for the next put. With concurrent callers, it waits a sixteenth of the time of a put for
/// their next appends, at most 5 ms. Nothing is acknowledged before it is stored.
///
/// Dropping the last clone is safe, but interrupts its compaction. Prefer [`close`](Self::close).
///
/// The writer is a task of the runtime that created it. A call from another runtime fails if that
/// one has ended, or has run no task for 10 s.
///
/// # Cost
/// One put for each slot, and one get if the log is shared. A lost race adds one put and three
/// gets. Compaction adds one get and one delete for each slot, and two puts for each segment.
#[derive(Clone)]
pub struct Writer {
    log: Log,
    linger: Duration,
    task: Arc<Task>,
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

    /// Closes the writer and all its clones. Their later appends fail, and append nothing.
    ///
    /// Waits until all earlier appends, also cancelled ones, and a running compaction have ended.
    /// If the runtime that created the writer runs no task for 10 s, it stops the writer instead.
    /// An append that was already passed to its partition can then still be stored.
    pub async fn close(self) {
        self.task.close().await;
    }

    fn spawn<F>(log: &Log, run: impl FnOnce(UnboundedReceiver<Request>) -> F) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let task = Task::spawn(log.store().environment().clock.clone(), run);
        Self { log: log.clone(), linger: Duration::ZERO, task: Arc::new(task) }
    }
}

impl fmt::Debug for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Writer").field("log", &self.log).finish_non_exhaustive()
    }
}
