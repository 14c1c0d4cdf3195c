//! Background tasks that run on the runtime of each caller that depends on them.
//!
//! A current-thread runtime runs its tasks only while its thread is inside of `block_on`. A task on
//! such a runtime alone would block the callers on other threads for as long as that one is idle.

use std::{
    future::poll_fn,
    sync::{Arc, Weak},
};

use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared, WeakShared},
};
use parking_lot::Mutex;
use tokio::runtime::{Handle, Id};

/// The background tasks of a layer.
///
/// A task is dropped when it has completed, or when all runtimes that have it have shut down.
#[derive(Debug, Default)]
pub(crate) struct SharedTasks(Mutex<Vec<SharedTask>>);

#[derive(Debug)]
struct SharedTask {
    future: WeakShared<BoxFuture<'static, ()>>,
    /// Each runtime owns its entry, so that one that has shut down is forgotten.
    runtimes: Vec<Weak<Id>>,
    /// Held during a poll. `Shared` leaves a concurrent wake-up to the thread that polls, but that
    /// thread may become idle.
    polling: Arc<Mutex<()>>,
}

impl SharedTasks {
    /// Starts a task on `runtime`. A runtime that has shut down drops it immediately.
    pub(crate) fn spawn(&self, runtime: &Handle, task: impl Future<Output = ()> + Send + 'static) {
        let (future, entry) = (task.boxed().shared(), Arc::new(runtime.id()));
        let weak = future.downgrade().expect("the task has not been polled");
        let (runtimes, polling) = (vec![Arc::downgrade(&entry)], Arc::<Mutex<()>>::default());
        self.0.lock().push(SharedTask { future: weak, runtimes, polling: polling.clone() });
        run(runtime, future, entry, polling);
    }

    /// Runs all tasks on `runtime`, too. Call it before you depend on one of them.
    pub(crate) fn adopt(&self, runtime: &Handle) {
        let mut adopted = Vec::new();
        self.0.lock().retain_mut(|task| {
            task.runtimes.retain(|entry| entry.strong_count() > 0);
            if task.runtimes.iter().filter_map(Weak::upgrade).any(|id| *id == runtime.id()) {
                return true;
            }
            let Some(future) = task.future.upgrade() else { return false };
            let (entry, is_running) = (Arc::new(runtime.id()), future.peek().is_none());
            task.runtimes.push(Arc::downgrade(&entry));
            adopted.push((future, entry, task.polling.clone()));
            is_running
        });
        // The lock must be free here, because dropping a task runs the code of the layer.
        adopted.into_iter().for_each(|(future, entry, polling)| run(runtime, future, entry, polling));
    }
}

fn run(
    runtime: &Handle,
    mut future: Shared<BoxFuture<'static, ()>>,
    entry: Arc<Id>,
    polling: Arc<Mutex<()>>,
) {
    runtime.spawn(poll_fn(move |context| {
        let (_entry, _polling) = (&entry, polling.lock());
        future.poll_unpin(context)
    }));
}
