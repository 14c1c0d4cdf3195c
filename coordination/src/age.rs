//! Confirms the age that a store reports with the time that the writer has put into the value.
//!
//! Some servers stop advancing the time of a key, or send a wrong date. A record that is renewed
//! then looks abandoned. No test finds all such servers, so an age needs a second source.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use leasehold_core::Metadata;

/// The assumed maximum error of the age of a record. The times of S3 have a resolution of one
/// second, and each may come from another server.
pub(crate) const MAX_AGE_ERROR: Duration = Duration::from_secs(3);

/// Returns `time` as records store it, in milliseconds since 1970.
pub(crate) fn unix_millis(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis().try_into().unwrap_or(u64::MAX))
}

/// Returns the smaller of a value's ages by the store and by the clocks of its writer and reader.
///
/// Returns `None` if the store reports no age, or if it agrees with the machines neither on the age
/// nor on the time of the write. Otherwise any wrong clock would confirm a wrong server.
pub(crate) fn confirmed_age(stored: &Metadata, written_ms: u64, now: SystemTime) -> Option<Duration> {
    let written = Duration::from_millis(written_ms);
    let by_store = stored.age?;
    let by_machines = Duration::from_millis(unix_millis(now)).saturating_sub(written);
    let is_near = |one: Duration, other: Duration| one.abs_diff(other) <= MAX_AGE_ERROR;
    // The ages differ if the clock of the reader is wrong, or if a Raft member has restarted.
    let modified = stored.modified.map(|time| Duration::from_millis(unix_millis(time)));
    let agrees = is_near(by_store, by_machines) || modified.is_some_and(|time| is_near(time, written));
    agrees.then(|| by_store.min(by_machines))
}
