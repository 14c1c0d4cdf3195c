//! The number of attempts of a retried call, and the delays between them.

use std::time::Duration;

use crate::{Environment, Error};

/// The number of attempts of a compare-and-swap loop, and the delays between them.
///
/// Such a loop reads a value, changes it and writes it back on the condition that no other writer
/// has changed it. If another writer has, the loop waits and starts again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    /// The maximum number of attempts, including the first one.
    pub max_attempts: u32,
    /// The delay after the first attempt. It doubles after each further attempt.
    pub initial_backoff: Duration,
    /// The longest delay.
    pub max_backoff: Duration,
}

impl Default for Backoff {
    /// Returns 100 attempts with delays that grow from 1 ms to 100 ms.
    fn default() -> Self {
        Self {
            max_attempts: 100,
            initial_backoff: Duration::from_millis(1),
            max_backoff: Duration::from_millis(100),
        }
    }
}

impl Backoff {
    /// Creates delays that double from `initial_backoff` to `max_backoff`, for any number of
    /// attempts.
    pub const fn new(initial_backoff: Duration, max_backoff: Duration) -> Self {
        Self { max_attempts: u32::MAX, initial_backoff, max_backoff }
    }

    /// Returns the delay after the failed attempt with this number, starting at 0, without jitter.
    pub fn delay(&self, attempt: u32) -> Duration {
        self.initial_backoff.saturating_mul(1 << attempt.min(20)).min(self.max_backoff)
    }

    /// Waits before the next attempt. `attempt` is the number of the failed attempt, starting at 0.
    ///
    /// The actual delay is random, between half of [`delay`](Self::delay) and all of it.
    /// Otherwise writers that collided once would collide again.
    pub async fn wait(&self, attempt: u32, environment: &Environment) {
        environment.clock.sleep(environment.jitter(self.delay(attempt))).await;
    }

    /// Returns a timer for a loop that retries a call for `time`.
    ///
    /// The number of attempts is not limited by [`max_attempts`](Self::max_attempts).
    pub fn timer<'a>(&self, time: Duration, environment: &'a Environment) -> RetryTimer<'a> {
        let deadline = environment.clock.monotonic().saturating_add(time);
        RetryTimer { backoff: *self, environment, deadline, attempt: 0 }
    }

    /// The error after the last attempt.
    pub(crate) fn exhausted(&self) -> Error {
        Error::conflict(format!(
            "still contended after {} attempts; nothing was written, try again later",
            self.max_attempts
        ))
    }
}

/// Waits between the attempts of a call until its time is over. [`Backoff::timer`] returns it.
#[derive(Debug)]
pub struct RetryTimer<'a> {
    backoff: Backoff,
    environment: &'a Environment,
    deadline: Duration,
    attempt: u32,
}

impl RetryTimer<'_> {
    /// Waits before the next attempt. Returns `false` immediately if there is no time left for one.
    pub async fn wait(&mut self) -> bool {
        if self.environment.clock.monotonic() >= self.deadline {
            return false;
        }
        self.backoff.wait(self.attempt, self.environment).await;
        self.attempt += 1;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_the_maximum() {
        let backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(50));
        let delays = [0, 1, 2, 3, u32::MAX].map(|attempt| backoff.delay(attempt).as_millis());
        assert_eq!(delays, [10, 20, 40, 50, 50]);
        assert_eq!(Backoff::new(Duration::MAX, Duration::MAX).delay(1), Duration::MAX);
    }
}
