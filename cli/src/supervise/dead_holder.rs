//! Finds a dead holder for `--no-wait` on a store whose ages are missing or not confirmed.

use std::time::{Duration, UNIX_EPOCH};

use leasehold::{Clock, Metadata, ProcessStatus, Store, SystemClock, coordination::Ttl};
use serde_json::Value;
use tokio::time;

/// The number of reads of each record in its time to live.
const READS: u32 = 30;

/// The time after the expiry of a record by which a request has used its age, if that is right.
const AGE_MARGIN: Duration = Duration::from_secs(5);

/// Observes the lease records at these keys. Returns `true` as soon as one has expired, and `false`
/// as soon as all were renewed or deleted.
///
/// The result only says whether a second request is useful. That request measures the time itself,
/// from the first one.
pub(crate) async fn has_dead_holder(store: &Store, records: Vec<(String, Ttl)>) -> leasehold::Result<bool> {
    let mut unchanged = Vec::new();
    for (key, ttl) in records {
        let Some(record) = store.get(&key).await? else { continue };
        let Metadata { version, age, .. } = record.metadata.clone();
        if needs_observation(store, &record.json().await?, age, ttl).await {
            unchanged.push((key, ttl, version));
        }
    }
    let start = SystemClock.monotonic();
    while let Some(ttl) = unchanged.iter().map(|(_, ttl, _)| *ttl).min() {
        let remaining = (start + ttl.takeover_delay()).saturating_sub(SystemClock.monotonic());
        if remaining.is_zero() {
            return Ok(true);
        }
        time::sleep(remaining.min(ttl.get() / READS)).await;
        for (key, ttl, version) in std::mem::take(&mut unchanged) {
            if store.head(&key).await?.is_some_and(|record| record.version == version) {
                unchanged.push((key, ttl, version));
            }
        }
    }
    Ok(false)
}

/// Returns whether the first request could not find out if the holder of `record` is dead.
async fn needs_observation(store: &Store, record: &Value, age: Option<Duration>, ttl: Ttl) -> bool {
    let Some(by_store) = age else { return true };
    let now = SystemClock.wall().duration_since(UNIX_EPOCH).unwrap_or_default();
    let by_machines =
        record["written_ms"].as_u64().map(|time| now.saturating_sub(Duration::from_millis(time)));
    if by_store.max(by_machines.unwrap_or_default()) <= ttl.takeover_delay() + AGE_MARGIN {
        return false;
    }
    // The request has refused an old record because its holder runs, or its age is not confirmed.
    match store.adapter().process_registry().zip(record["holder"]["process"].as_str()) {
        Some((registry, process)) => registry.status(process).await != ProcessStatus::Running,
        None => true,
    }
}
