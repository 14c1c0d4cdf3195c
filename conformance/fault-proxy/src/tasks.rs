//! The background tasks of a proxy.

use parking_lot::Mutex;
use tokio::task::JoinSet;

#[derive(Debug, Default)]
pub(crate) struct Tasks {
    /// `None` after the proxy was dropped.
    running: Mutex<Option<JoinSet<()>>>,
}

impl Tasks {
    pub(crate) fn new() -> Self {
        Self { running: Mutex::new(Some(JoinSet::new())) }
    }

    /// Starts a task. Drops it instead if the proxy was dropped.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(running) = &mut *self.running.lock() {
            // Removes finished tasks, which would otherwise accumulate.
            while running.try_join_next().is_some() {}
            running.spawn(task);
        }
    }

    /// Aborts all tasks, and prevents new ones.
    pub(crate) fn abort_all(&self) {
        // Dropping a task can call `spawn`, which needs the lock. The lock is therefore released
        // first.
        let running = self.running.lock().take();
        drop(running);
    }
}
