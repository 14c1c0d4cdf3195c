//! [`LogMetrics`]: the lag of the consumer groups of all logs in a store.

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, stream};
use leasehold::{
    Clock, Result, Store, SystemClock,
    log::{Log, LogStatus},
};
use metrics::gauge;
use tokio::{sync::Mutex, time::timeout};

/// The time limit for all reads. Prometheus waits for 10 s.
const TIMEOUT: Duration = Duration::from_secs(8);
/// The time for which a result is used. Callers without credentials must not load the store.
const MAX_AGE: Duration = Duration::from_secs(5);
const MAX_CONCURRENT_LOGS: usize = 8;

/// A function that returns whether a request with these headers may see the names of logs.
pub(crate) type Authorization = Box<dyn Fn(&hyper::HeaderMap) -> bool + Send + Sync>;

/// Reads the store only when its metrics are requested.
pub(super) struct LogMetrics {
    store: Store,
    pub(super) is_authorized: Authorization,
    /// Callers wait for this lock during a read, so that all of them share it.
    last: Mutex<Arc<Reading>>,
}

#[derive(Default)]
pub(super) struct Reading {
    logs: Vec<(String, LogStatus)>,
    /// Whether no log is missing from `logs`.
    pub(super) is_complete: bool,
    /// The monotonic time until which the result is used.
    expires: Duration,
}

impl LogMetrics {
    pub(super) fn new(store: Store, is_authorized: Authorization) -> Self {
        Self { store, is_authorized, last: Mutex::default() }
    }

    pub(super) async fn read(&self) -> Arc<Reading> {
        let mut last = self.last.lock().await;
        if SystemClock.monotonic() >= last.expires {
            let mut logs = Vec::new();
            let read = Box::pin(self.read_into(&mut logs));
            let is_complete = timeout(TIMEOUT, read).await.unwrap_or(false);
            *last = Arc::new(Reading { logs, is_complete, expires: SystemClock.monotonic() + MAX_AGE });
        }
        last.clone()
    }

    /// Returns whether all logs were read. One that fails hides no other.
    async fn read_into(&self, logs: &mut Vec<(String, LogStatus)>) -> bool {
        let Ok(names) = Log::list(&self.store).await else { return false };
        let count = names.len();
        let mut reads =
            stream::iter(names).map(|name| self.read_log(name)).buffer_unordered(MAX_CONCURRENT_LOGS);
        while let Some(result) = reads.next().await {
            logs.extend(result.ok());
        }
        logs.len() == count
    }

    async fn read_log(&self, name: String) -> Result<(String, LogStatus)> {
        let status = Log::open(&self.store, &name).await?.status().await?;
        Ok((name, status))
    }
}

impl Reading {
    pub(super) fn record_gauges(&self) {
        gauge!("leasehold_logs_readable").set(u8::from(self.is_complete));
        for (log, status) in &self.logs {
            gauge!("leasehold_log_messages", "log" => log.clone()).set(status.messages() as f64);
            for group in &status.groups {
                let labels = [("log", log.clone()), ("group", group.name.clone())];
                let age =
                    group.oldest_waiting().and_then(|time| SystemClock.wall().duration_since(time).ok());
                gauge!("leasehold_log_lag_messages", &labels).set(group.lag as f64);
                gauge!("leasehold_log_lag_seconds", &labels).set(age.unwrap_or_default());
                gauge!("leasehold_log_missed_messages", &labels).set(group.missed as f64);
                for (position, owner) in group.positions.iter().zip(&group.owners) {
                    let Some(owner) = owner.clone() else { continue };
                    let partition = format!("{}/{}", position.generation, position.partition);
                    let labels = [&labels[..], &[("partition", partition), ("node", owner)]].concat();
                    gauge!("leasehold_log_partition_owner", &labels).set(1);
                }
            }
        }
    }
}
