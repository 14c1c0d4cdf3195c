//! The ages of events, and the time limit of a read.

use std::time::{Duration, SystemTime};

use leasehold_core::{Clock, Error, Result, SystemClock};
use tokio::time;

use crate::error::failed;

/// The largest expected difference between the clocks of hosts and stores.
pub(crate) const MAX_CLOCK_DIFFERENCE: Duration = Duration::from_secs(10 * 60);

/// Formats a duration with one unit, such as `3 min`.
pub fn rounded(duration: Duration) -> String {
    match duration.as_secs() {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

/// Formats the age of an event, such as `3 min ago`.
pub fn ago(age: Duration) -> String {
    format!("{} ago", rounded(age))
}

/// Returns the time since `time`, or zero if it is in the future.
pub fn since(time: SystemTime) -> Duration {
    SystemClock.wall().duration_since(time).unwrap_or_default()
}

/// Returns `true` if only a wrong clock can explain `time`.
pub(crate) fn is_in_future(time: SystemTime) -> bool {
    time > SystemClock.wall() + MAX_CLOCK_DIFFERENCE
}

/// Runs `read` with a time limit.
pub fn within<T, E: From<Error>>(
    limit: Duration,
    read: impl Future<Output = Result<T, E>>,
) -> impl Future<Output = Result<T, E>> {
    let read = time::timeout(limit, Box::pin(read));
    async move { read.await.map_err(|_| failed(format!("no complete response within {} s", limit.as_secs())))? }
}
