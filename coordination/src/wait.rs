//! The time limit of a request.

use std::{
    future::{Future, IntoFuture},
    time::Duration,
};

use leasehold_core::{Environment, Result};

use crate::outage::OutageLog;

/// The time limit of a request.
///
/// A request continues to wait during an outage of the store. It returns the transient error only
/// if the outage lasts beyond its limit. Permanent errors are returned immediately. A request for a
/// lease or a lock [exceeds the limit](crate::Acquire) if that is necessary to replace a dead
/// holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Wait {
    /// Does not wait.
    Try,
    /// Waits for at most this time.
    For(Duration),
    /// Waits until the request succeeds. Each outage is logged once, as a warning.
    #[default]
    Forever,
}

impl Wait {
    /// Retries `call` while the store is unavailable, for at most this time.
    ///
    /// Opening a store, `connect` and `join` fail after some seconds of an outage, so that a wrong
    /// address is noticed. Wrap them in this method if your program must also start during an
    /// outage.
    ///
    /// `call` must be idempotent, because it is also retried after an unknown outcome. A running
    /// call is not cancelled at the time limit.
    ///
    /// # Errors
    /// A permanent error immediately, and the last transient one after the time limit.
    ///
    /// # Examples
    /// ```
    /// # use leasehold_coordination::{Elections, Node, Wait};
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
    /// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
    /// let node = Node::new("node-1")?;
    /// let connect = || Elections::connect(store.clone(), node.clone());
    /// let elections = Wait::Forever.until_available(connect).await?;
    /// let leadership = elections.campaign("scheduler").await?;
    /// # leadership.resign().await
    /// # }
    /// ```
    pub async fn until_available<T, F>(self, call: impl FnMut() -> F) -> Result<T>
    where
        F: IntoFuture<Output = Result<T>>,
    {
        self.retry(&Environment::default(), call).await
    }

    /// Works like [`until_available`](Self::until_available), with the clock of `environment`.
    ///
    /// # Errors
    /// A permanent error immediately, and the last transient one after the time limit.
    pub async fn retry<T, F>(self, environment: &Environment, mut call: impl FnMut() -> F) -> Result<T>
    where
        F: IntoFuture<Output = Result<T>>,
    {
        let deadline = self.deadline(environment.clock.monotonic());
        let mut outage = OutageLog::default();
        loop {
            let error = match call().await {
                Err(error) => error,
                result => return result.inspect(|_| outage.succeeded()),
            };
            outage.pause_after(error, deadline, environment).await?;
        }
    }

    /// Returns the end of a wait that starts at `now`, or `None` if it has none.
    pub(crate) fn deadline(self, now: Duration) -> Option<Duration> {
        match self {
            Self::Try => Some(now),
            Self::For(duration) => now.checked_add(duration),
            Self::Forever => None,
        }
    }
}

/// Awaits a request that has no time limit, and therefore never returns `None`.
pub(crate) async fn without_limit<T>(request: impl Future<Output = Result<Option<T>>>) -> Result<T> {
    request.await.map(|outcome| outcome.expect("only a time limit ends a request without a result"))
}
