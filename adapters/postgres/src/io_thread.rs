//! The thread on which the connections of a store run.
//!
//! A connection works only while its runtime runs. On the runtime of a caller, it could not serve
//! the thread that renews leases, and each runtime would keep connections of its own.

use std::{panic::resume_unwind, sync::Arc, time::Duration};

use leasehold_core::{Error, ErrorKind, Result};
use tokio::{
    runtime::{Builder, Handle},
    sync::oneshot,
    task::JoinSet,
};

/// The time between two checks whether the last connection has closed.
const EXIT_INTERVAL: Duration = Duration::from_millis(100);

/// A thread with a runtime. It ends when all clones are dropped and its tasks have finished.
#[derive(Clone)]
pub(crate) struct IoThread {
    pub(crate) runtime: Handle,
    _stop: Arc<oneshot::Sender<()>>,
}

impl IoThread {
    pub(crate) async fn start() -> Result<Self> {
        let (report, started) = oneshot::channel();
        let (stop, stopped) = oneshot::channel();
        // Only the new thread creates the runtime, because dropping it inside another one panics.
        let run = move || match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime.block_on(async {
                drop(report.send(Ok(Handle::current())));
                _ = stopped.await;
                while runtime.metrics().num_alive_tasks() > 0 {
                    tokio::time::sleep(EXIT_INTERVAL).await;
                }
            }),
            Err(error) => drop(report.send(Err(error))),
        };
        let failed = |error: std::io::Error| {
            let message = "cannot start the thread of the connections; raise the limits of threads and files";
            Error::new(ErrorKind::Unavailable, message).with_source(error)
        };
        std::thread::Builder::new().name("leasehold-postgres".into()).spawn(run).map_err(failed)?;
        let runtime = started.await.expect("the thread reports its start").map_err(failed)?;
        Ok(Self { runtime, _stop: Arc::new(stop) })
    }

    /// Runs `task` on the thread. Dropping the returned future ends the task.
    pub(crate) async fn run<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> T {
        let mut tasks = JoinSet::new();
        tasks.spawn_on(task, &self.runtime);
        let result = tasks.join_next().await.expect("the set has a task");
        result.unwrap_or_else(|error| resume_unwind(error.into_panic()))
    }
}
