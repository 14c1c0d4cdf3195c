//! Waits during an outage of the store, and logs it once.

use std::time::Duration;

use leasehold_core::{Environment, Error, Result};

/// The longest time between two attempts during an outage.
const OUTAGE_PAUSE: Duration = Duration::from_secs(1);

/// Logs the start and the end of each outage for a task that continues to wait.
#[derive(Debug, Default)]
pub(crate) struct OutageLog {
    is_failing: bool,
}

impl OutageLog {
    /// Waits before the next attempt after `error`, at most until the monotonic time `deadline`.
    ///
    /// # Errors
    /// Returns `error` if it is permanent, or if the deadline has passed.
    pub(crate) async fn pause_after(
        &mut self,
        error: Error,
        deadline: Option<Duration>,
        environment: &Environment,
    ) -> Result<()> {
        let left = deadline.map(|deadline| deadline.saturating_sub(environment.clock.monotonic()));
        if !error.is_outage() || left == Some(Duration::ZERO) {
            return Err(error);
        }
        // With a deadline, the caller receives the error if the outage lasts.
        if deadline.is_none() {
            self.failed(&error);
        }
        environment.clock.sleep(environment.jitter(OUTAGE_PAUSE).min(left.unwrap_or(Duration::MAX))).await;
        Ok(())
    }

    /// Logs `error` if it is the first one since the last success.
    pub(crate) fn failed(&mut self, error: &Error) {
        if !std::mem::replace(&mut self.is_failing, true) {
            tracing::warn!(%error, "the store is unavailable; waiting until it returns");
        }
    }

    /// Ends the outage, if there is one.
    pub(crate) fn succeeded(&mut self) {
        if std::mem::take(&mut self.is_failing) {
            tracing::info!("the store is available again");
        }
    }
}
