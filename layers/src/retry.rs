//! The `Retry` layer: retries failed calls that are safe to retry.

mod adapter;
mod budget;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use leasehold_core::{Backoff, Environment, Error, Layer, StorageAdapter};

use budget::Budget;

/// Retries calls that failed with a [retryable](Error::is_retryable) error, after a growing random
/// wait.
///
/// Some calls are not retried, because that could change their effect:
///
/// - a conditional write or an increment whose outcome is unknown. A second attempt could conflict
///   with the first one or count twice.
/// - any other write that the store may still receive. If it arrives after the second attempt, it
///   can replace a newer value.
/// - a put that streams its value, because a stream can only be read once.
/// - an atomic batch, and batch entries that share their key with another entry, because their
///   order matters.
///
/// If the outcome of any attempt was unknown, the returned error is
/// [indeterminate](Error::is_indeterminate). A list continues after the last entry that was
/// returned.
///
/// All calls share a **retry budget** of 100 tokens. A retry takes one token, and a successful call
/// returns a tenth of one. If most calls fail, the budget runs out and errors are returned
/// immediately, so retries do not overload a failing store.
///
/// # Weakened capabilities
///
/// None.
///
/// # Cancel safety
///
/// Cancelling a call also cancels its further attempts. As without this layer, a cancelled write
/// may have been applied.
///
/// # Cost
///
/// Nothing if the call succeeds, apart from a reference to its body.
///
/// # Position in a stack
///
/// Inside of a [`Cache`](crate::Cache). A [`Timeout`](crate::Timeout) inside of this layer limits
/// each attempt, and one outside limits the whole call.
///
/// # Examples
///
/// ```
/// # use leasehold_core::Store;
/// # use leasehold_layers::Retry;
/// let store = Store::new(leasehold_memory::Memory::new()).layer(Retry::new().max_attempts(5));
/// ```
#[derive(Clone, Debug)]
pub struct Retry {
    max_attempts: u32,
    initial_backoff: Duration,
    max_backoff: Duration,
    budget: Arc<Budget>,
    environment: Environment,
}

impl Default for Retry {
    fn default() -> Self {
        Self::new()
    }
}

impl Retry {
    /// Creates a layer with up to 4 attempts. The waits start at 50 ms, double each time, and are
    /// at most 5 s.
    pub fn new() -> Self {
        Self {
            max_attempts: 4,
            initial_backoff: Duration::from_millis(50),
            max_backoff: Duration::from_secs(5),
            budget: Arc::default(),
            environment: Environment::default(),
        }
    }

    /// Sets the largest number of attempts, including the first one. The minimum is 1.
    #[must_use]
    pub fn max_attempts(mut self, attempts: u32) -> Self {
        self.max_attempts = attempts.max(1);
        self
    }

    /// Sets the first and the longest wait. The actual wait is a random time between half of it and
    /// all of it.
    #[must_use]
    pub fn backoff(mut self, initial_backoff: Duration, max_backoff: Duration) -> Self {
        (self.initial_backoff, self.max_backoff) = (initial_backoff, max_backoff);
        self
    }

    /// Sets the clock and the random number generator, for tests and simulations.
    #[must_use]
    pub fn with_environment(mut self, environment: Environment) -> Self {
        self.environment = environment;
        self
    }

    /// Waits before the next attempt. Returns `false` if there should be none.
    ///
    /// `attempt` is the number of the failed attempt, starting at 1.
    async fn wait_for_retry(&self, attempt: u32, error: &Error, resend: Resend) -> bool {
        if attempt >= self.max_attempts || !resend.allows(error) || !self.budget.withdraw() {
            return false;
        }
        Backoff::new(self.initial_backoff, self.max_backoff).wait(attempt - 1, &self.environment).await;
        true
    }
}

/// The condition for sending a failed call again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Resend {
    /// After any retryable error.
    Always,
    /// Only if the failed attempt was certainly not applied.
    IfNotApplied,
    /// Never.
    Never,
}

impl Resend {
    fn allows(self, error: &Error) -> bool {
        match self {
            Self::Always => error.is_retryable(),
            Self::IfNotApplied => error.is_retryable() && !error.is_indeterminate(),
            Self::Never => false,
        }
    }
}

impl Layer for Retry {
    fn layer(self, inner: Arc<dyn StorageAdapter>) -> Arc<dyn StorageAdapter> {
        Arc::new(adapter::RetryAdapter { retry: self, inner })
    }

    fn describe(&self) -> &'static str {
        "retry"
    }
}
