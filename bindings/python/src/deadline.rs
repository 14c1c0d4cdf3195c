//! Ends an acquisition when the store is closed, or at its timeout, also during an outage.

use std::{future::pending, time::Duration};

use leasehold::{
    Error, ErrorKind, Result,
    coordination::{Wait, records::session_key},
};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::connection::Connection;

/// The time before each check of the store, once the timeout has passed.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The time that the store has to respond to such a check.
const RESPONSE_TIME: Duration = Duration::from_secs(2);

/// Retries `attempt` during an outage until `wait` has passed, with the time that is left.
///
/// After that, it is dropped if the store does not respond. A fixed limit would also refuse a free
/// lock in a distant store, whose first lock takes many requests.
pub async fn within<T, F>(wait: Wait, connection: &Connection, attempt: impl Fn(Wait) -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    let end = match wait {
        Wait::Try => Some(Instant::now()),
        Wait::For(limit) => Instant::now().checked_add(limit),
        Wait::Forever => None,
    };
    let left = || match end.map(|end| end.saturating_duration_since(Instant::now())) {
        Some(Duration::ZERO) => Wait::Try,
        left => left.map_or(Wait::Forever, Wait::For),
    };
    tokio::select! {
        biased;
        () = connection.closed() => Err(Error::invalid_input("the store is closed; open it again")),
        result = wait.until_available(|| attempt(left())) => result,
        error = unresponsive_after(end, connection) => Err(error),
    }
}

async fn unresponsive_after(end: Option<Instant>, connection: &Connection) -> Error {
    let Some(end) = end else { return pending().await };
    sleep_until(end).await;
    // A write that changes nothing, because a busy database still reads.
    let check = || async {
        let store = connection.store().await?;
        store.delete(session_key(&store.environment().random_id())).await
    };
    loop {
        sleep(CHECK_INTERVAL).await;
        if timeout(RESPONSE_TIME, Box::pin(Wait::Forever.until_available(check))).await.is_err() {
            let message = "the store did not respond within the timeout; check it, or use a longer timeout";
            return Error::new(ErrorKind::Unavailable, message);
        }
    }
}
