//! Keeps the time limit of a command that waits, when the store is unavailable.

use std::{fmt::Display, future, time::Duration};

use leasehold::{
    Backoff, Clock, Stack, Store, SystemClock,
    coordination::{Wait, records},
    safety::Kind,
};
use leasehold_operations::stores::open::shared_stack;
use tokio::time;

use crate::{
    exit::{CliError, EXIT_FAILED},
    output, store, supervise,
};

/// The time between two attempts during an outage.
const PAUSE: Duration = Duration::from_secs(1);
/// The time that the store has for a response after the deadline.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The time after which every adapter has tried the next server if one is silent.
const FAILOVER_TIME: Duration = Duration::from_secs(4);
/// The intervals at which a store is checked after the deadline.
const CHECKS: Backoff = Backoff::new(PAUSE, Duration::from_secs(60));

/// The time at which a command stops waiting, on the monotonic clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline(Option<Duration>);

impl Deadline {
    pub(crate) const NEVER: Self = Self(None);

    /// Starts the time of `wait`.
    pub(crate) fn after(wait: Wait) -> Self {
        let now = SystemClock.monotonic();
        Self(match wait {
            Wait::Try => Some(now),
            Wait::For(limit) => now.checked_add(limit),
            Wait::Forever => None,
        })
    }

    /// Returns the time that is left.
    pub(crate) fn remaining(self) -> Wait {
        match self.0.map(|end| end.saturating_sub(SystemClock.monotonic())) {
            None => Wait::Forever,
            Some(Duration::ZERO) => Wait::Try,
            Some(left) => Wait::For(left),
        }
    }

    /// Retries `attempt` during an outage, until the deadline. Reports the outage once.
    pub(crate) async fn retry<T>(
        self,
        mut attempt: impl AsyncFnMut() -> Result<T, CliError>,
    ) -> Result<T, CliError> {
        let mut is_reported = false;
        loop {
            let error = match attempt().await {
                Err(error) if error.is_outage => error,
                result => return result,
            };
            match self.remaining() {
                Wait::Try => return Err(error),
                Wait::For(left) => time::sleep(left.min(PAUSE)).await,
                Wait::Forever => {
                    if !std::mem::replace(&mut is_reported, true) {
                        let cause = error.message;
                        output::print_note(&format!(
                            "the store is unavailable; waiting until it returns: {cause}"
                        ));
                    }
                    time::sleep(PAUSE).await;
                }
            }
        }
    }

    /// Opens the store at `url`, also during an outage. Fails if the store does not respond after
    /// the deadline.
    pub(crate) async fn open(self, url: &str) -> Result<Store, CliError> {
        let stack = shared_stack(url)?;
        let opening = self.retry(async || store::open_shared(url).await);
        let Some(essential) = essential_store(&stack) else { return opening.await };
        let other_servers = essential.stores().concat().matches(',').count() as u32;
        let read = async || {
            // The first attempt reports all errors.
            if let Ok(opened) = essential.open_as_member().await {
                let _ = opened.store.head(records::session_key("none")).await;
            }
        };
        tokio::select! {
            biased;
            result = opening => result,
            () = self.until_unresponsive(RESPONSE_TIMEOUT + FAILOVER_TIME * other_servers, read) => {
                // The URL can contain a password.
                Err(unresponsive("the store"))
            }
        }
    }

    /// Runs `work`, and drops it if `store` does not respond after the deadline.
    ///
    /// A limit for all of `work` would also end a command on a store that is only slow, or that
    /// has to be tested first.
    pub(crate) async fn enforce<T>(
        self,
        store: &Store,
        work: impl Future<Output = Result<T, CliError>>,
    ) -> Result<T, CliError> {
        tokio::select! {
            biased;
            result = work => result,
            () = self.until_unresponsive(RESPONSE_TIMEOUT, async || response(store).await) => {
                Err(unresponsive(store))
            }
        }
    }

    /// Retries `probe` after the deadline, until it takes longer than `limit`.
    async fn until_unresponsive(self, limit: Duration, probe: impl AsyncFn()) {
        let Some(end) = self.0 else { return future::pending().await };
        time::sleep(end.saturating_sub(SystemClock.monotonic())).await;
        for attempt in 0.. {
            time::sleep(CHECKS.delay(attempt)).await;
            tokio::select! {
                biased;
                () = Box::pin(probe()) => {}
                () = time_without_children(limit) => return,
            }
        }
    }
}

/// Returns the single store without which no key of `stack` is available, if there is one.
///
/// The command must run although another underlying store is silent, such as a replica.
fn essential_store(stack: &Stack) -> Option<&Stack> {
    match stack.kind() {
        None => Some(stack),
        Some(Kind::Mirror | Kind::Tiered) => essential_store(stack.members()[0].1),
        Some(Kind::Migration) => essential_store(stack.members()[1].1),
        Some(Kind::Regions | Kind::Route | Kind::Partitions) => None,
    }
}

/// Waits until this process has had no child at the start and at the end of `time`.
///
/// A child is a provider of credentials, which has its own time limit.
async fn time_without_children(time: Duration) {
    loop {
        let had_children = supervise::has_children();
        time::sleep(time).await;
        if !had_children && !supervise::has_children() {
            return;
        }
    }
}

fn unresponsive(store: impl Display) -> CliError {
    let message = format!(
        "{store} did not respond in time, so the command was not started; check that the store is available \
         and not locked, or use a longer --wait"
    );
    CliError { is_outage: true, ..CliError::new(EXIT_FAILED, message) }
}

/// Waits until `store` responds to a write that changes nothing. A busy database still reads.
async fn response(store: &Store) {
    let missing = records::session_key(&store.environment().random_id());
    while store.delete(&missing).await.is_err_and(|error| CliError::from(error).is_outage) {
        time::sleep(PAUSE / 4).await;
    }
}
