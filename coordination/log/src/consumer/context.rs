//! The options and signals that a consumer shares with its tasks and its batches.

use std::time::Duration;

use leasehold_core::{BoxFuture, Error, Result};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Join;

/// The time after which a task retries a step that has failed.
pub(super) const ERROR_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Context {
    pub(super) options: Join,
    /// Notified if a claim has changed, or if there is an error.
    pub(super) wakes_caller: Notify,
    /// Notified if a claim has changed.
    pub(super) wakes_membership: Notify,
    /// The last error of a task, and the time on the monotonic clock at which it has occurred.
    error: Mutex<Option<(Error, Duration)>>,
}

impl Context {
    pub(super) fn new(options: Join) -> Self {
        Self {
            options,
            wakes_caller: Notify::new(),
            wakes_membership: Notify::new(),
            error: Mutex::default(),
        }
    }

    pub(super) fn now(&self) -> Duration {
        self.options.log.store().environment().clock.monotonic()
    }

    pub(super) fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.options.log.store().environment().clock.sleep(duration)
    }

    pub(super) fn notify(&self) {
        self.wakes_caller.notify_one();
        self.wakes_membership.notify_one();
    }

    /// Passes an error to the caller of `next`. It never hides a permanent one.
    pub(super) fn report(&self, error: Error) {
        let mut last = self.error.lock();
        if last.as_ref().is_none_or(|(last, _)| last.is_transient()) {
            *last = Some((error, self.now()));
        }
        self.wakes_caller.notify_one();
    }

    /// Reports an error, and waits until the step may be retried.
    pub(super) async fn pause_after(&self, error: Error) {
        self.report(error);
        self.sleep(ERROR_PAUSE).await;
    }

    /// Returns the reported error, once.
    pub(super) fn take_error(&self) -> Result<()> {
        let Some((error, time)) = self.error.lock().take() else { return Ok(()) };
        // An outage during a job may be over, and must not end a program that stops at an error.
        if error.is_transient() && self.now().saturating_sub(time) > ERROR_PAUSE {
            tracing::warn!(%error, "a request of the consumer has failed, and was retried");
            return Ok(());
        }
        Err(error)
    }
}
