//! The thread that renews leases. It is separate so that user code cannot block the renewals.

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use leasehold_core::{Clock, Error, ErrorKind, Result, Store};
use parking_lot::Mutex;
use tokio::{sync::mpsc, task::JoinSet};

type BackgroundTask = BoxFuture<'static, ()>;

/// Runs `task` on a thread and a runtime of its own, which end with it.
///
/// # Errors
/// `Unavailable` if the thread cannot be started.
pub fn spawn_background(store: &Store, task: BackgroundTask) -> Result<()> {
    RenewalThread::new(store).spawn(task)
}

/// A thread with its own runtime, for renewals and other background work.
///
/// It starts with the first task. It ends when this handle is dropped and all tasks have finished.
#[derive(Debug)]
pub(crate) struct RenewalThread {
    clock: Arc<dyn Clock>,
    tasks: Mutex<Option<mpsc::UnboundedSender<BackgroundTask>>>,
}

impl RenewalThread {
    pub(crate) fn new(store: &Store) -> Arc<Self> {
        Arc::new(Self { clock: store.environment().clock.clone(), tasks: Mutex::default() })
    }

    /// Runs `task` on the thread, unless the clock of the store [adopts](Clock::adopt_task) it.
    ///
    /// # Errors
    /// `Unavailable` if the thread cannot be started.
    pub(crate) fn spawn(&self, task: BackgroundTask) -> Result<()> {
        let Some(task) = self.clock.adopt_task(task) else { return Ok(()) };
        // The simulation runs the tasks of its machines itself.
        #[cfg(test)]
        let Some(task) = crate::testing::simulation::adopt(task) else { return Ok(()) };
        let mut tasks = self.tasks.lock();
        let task = match &*tasks {
            Some(running) => match running.send(task) {
                Ok(()) => return Ok(()),
                // The thread has ended because a task panicked. Start another.
                Err(mpsc::error::SendError(task)) => task,
            },
            None => task,
        };
        let started = start()?;
        // Cannot fail: the new thread has only started to receive.
        let _ = started.send(task);
        *tasks = Some(started);
        Ok(())
    }
}

fn start() -> Result<mpsc::UnboundedSender<BackgroundTask>> {
    let failed = |source: std::io::Error| {
        let message = "cannot start the thread that renews leases; raise the limit of threads";
        Error::new(ErrorKind::Unavailable, message).with_source(source)
    };
    let (sender, receiver) = mpsc::unbounded_channel();
    let (report, started) = std::sync::mpsc::sync_channel(1);
    std::thread::Builder::new()
        .name("leasehold-renewal".into())
        // The runtime is created on the new thread. If it were created here and the thread failed
        // to start, the runtime would be dropped inside the caller's runtime, which panics.
        .spawn(move || match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                let _ = report.send(Ok(()));
                runtime.block_on(run_tasks(receiver));
                // Does not wait for long, because a blocking call into the store may never return.
                runtime.shutdown_timeout(Duration::from_secs(1));
            }
            Err(error) => drop(report.send(Err(error))),
        })
        .map_err(failed)?;
    let started = started.recv().unwrap_or_else(|_| Err(std::io::Error::other("the thread ended at once")));
    started.map(|()| sender).map_err(failed)
}

/// Runs the received tasks until the channel is closed and all tasks have finished.
async fn run_tasks(mut receiver: mpsc::UnboundedReceiver<BackgroundTask>) {
    let mut tasks = JoinSet::new();
    loop {
        tokio::select! {
            task = receiver.recv() => match task {
                Some(task) => drop(tasks.spawn(task)),
                None => break,
            },
            Some(_) = tasks.join_next() => {}
        }
    }
    while tasks.join_next().await.is_some() {}
}
