//! [`Tasks`]: runs work that continues after its call has returned or was cancelled.

use std::pin::pin;

use futures_util::future::select;
use leasehold_core::{BoxFuture, Environment};
use tokio::{runtime::Handle, sync::watch};
use tracing::Instrument;

/// The owner of the tasks of a handle. They end when it is dropped.
#[derive(Debug, Default)]
pub(crate) struct Tasks(watch::Sender<()>);

impl Tasks {
    /// Starts `work` in a task. Without a runtime, returns it instead.
    pub(crate) fn start(
        &self,
        environment: &Environment,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> Option<BoxFuture<'static, ()>> {
        let mut owner = self.0.subscribe();
        // Nothing is ever sent, so `changed` returns when the owner is dropped.
        let task = async move { _ = select(pin!(owner.changed()), pin!(work)).await };
        let task = environment.clock.adopt_task(Box::pin(task.in_current_span()))?;
        let Ok(runtime) = Handle::try_current() else { return Some(task) };
        runtime.spawn(task);
        None
    }
}
