//! Work for callers that continues if they are cancelled or not polled.

use std::{future::poll_fn, sync::Arc};

use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use leasehold_core::{Error, ErrorKind, Result};
use parking_lot::Mutex;
use tokio::{
    runtime::{self, Handle},
    sync::oneshot,
};

/// A future that runs in the runtime of its first caller, and in the callers of other runtimes.
#[derive(Clone)]
pub(crate) struct Task {
    work: Shared<BoxFuture<'static, ()>>,
    /// Held during a poll. `Shared` leaves a concurrent wake-up to the thread that polls, but that
    /// thread may become idle.
    polling: Arc<Mutex<()>>,
    runtime: Option<runtime::Id>,
}

impl Task {
    /// Creates a task for the caller's runtime, if it has one. The caller must [start](Self::start)
    /// it.
    pub(crate) fn new(work: BoxFuture<'static, ()>) -> Self {
        Self { work: work.shared(), polling: Arc::default(), runtime: current_runtime() }
    }

    pub(crate) fn start(&self) {
        spawn(Box::pin(self.clone().run()));
    }

    /// Works like [`start`](Self::start), but spawns no task if the work needs no wait.
    pub(crate) fn start_here(&self) {
        if self.clone().run().now_or_never().is_none() {
            self.start();
        }
    }

    /// Lets the caller poll the work also in its own runtime, which can be blocked or stopping.
    pub(crate) fn helped(self) -> Self {
        Self { runtime: None, ..self }
    }

    /// Waits for a reply of the task.
    pub(crate) async fn wait_for<T>(self, mut reply: &mut oneshot::Receiver<Result<T>>) -> Result<T> {
        // Another runtime can be idle or gone.
        let needs_help = self.runtime.is_none() || self.runtime != current_runtime();
        let reply = tokio::select! {
            biased;
            reply = &mut reply => reply,
            () = self.run(), if needs_help => reply.await,
        };
        reply.unwrap_or_else(|_| Err(panicked().indeterminate()))
    }

    fn run(mut self) -> impl Future<Output = ()> {
        poll_fn(move |context| {
            let _polling = self.polling.lock();
            self.work.poll_unpin(context)
        })
    }
}

/// Awaits `work`, which continues while the caller is not polled, and ends if it is cancelled.
///
/// A caller that holds a permit could otherwise block all others, as in a `buffered` stream during
/// the body of its loop.
pub(crate) async fn detached<T: Send + 'static>(mut work: BoxFuture<'static, Result<T>>) -> Result<T> {
    if let Some(result) = (&mut work).now_or_never() {
        return result;
    }
    let (mut reply, mut result) = oneshot::channel();
    let task = Task::new(Box::pin(async move {
        tokio::select! {
            biased;
            () = reply.closed() => {}
            result = work => drop(reply.send(result)),
        }
    }));
    task.start();
    task.helped().wait_for(&mut result).await
}

/// Runs `task` in the caller's runtime. Drops it if the caller has none.
fn spawn(task: BoxFuture<'static, ()>) {
    // The simulation runs the tasks of its machines itself.
    #[cfg(test)]
    let Some(task) = crate::testing::simulation::adopt_user_task(task) else { return };
    if let Ok(runtime) = Handle::try_current() {
        runtime.spawn(task);
    }
}

/// Returns the error of a call whose work has panicked.
pub(crate) fn panicked() -> Error {
    Error::new(ErrorKind::Unexpected, "a function of the program panicked; see its output")
}

fn current_runtime() -> Option<runtime::Id> {
    Handle::try_current().ok().map(|runtime| runtime.id())
}
