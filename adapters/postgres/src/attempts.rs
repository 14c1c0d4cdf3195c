//! The limits for retrying a statement that has changed nothing.

use std::time::Duration;

use leasehold_core::{Backoff, Environment};

/// The time after which no third or later attempt starts.
const RETRY_TIME: Duration = Duration::from_secs(10);

/// The number of attempts of a statement, and the delays between them.
pub(crate) const BACKOFF: Backoff = Backoff {
    max_attempts: 10,
    initial_backoff: Duration::from_millis(5),
    max_backoff: Duration::from_millis(500),
};

/// The attempts of one call.
pub(crate) struct Attempts<'a> {
    failed: u32,
    deadline: Duration,
    environment: &'a Environment,
}

impl<'a> Attempts<'a> {
    pub(crate) fn new(environment: &'a Environment) -> Self {
        Self { failed: 0, deadline: environment.clock.monotonic() + RETRY_TIME, environment }
    }

    /// Waits after a failure. Returns `false` if there is no further attempt.
    pub(crate) async fn retry(&mut self) -> bool {
        self.failed += 1;
        // After a timeout, the second attempt may find that another host is the primary.
        let is_late = self.failed > 1 && self.environment.clock.monotonic() >= self.deadline;
        if is_late || self.failed >= BACKOFF.max_attempts {
            return false;
        }
        BACKOFF.wait(self.failed, self.environment).await;
        true
    }
}
