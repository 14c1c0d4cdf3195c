//! [`Exporter`]: collects the metrics of this process, and writes them for Prometheus.

use std::{
    convert::Infallible,
    fs,
    time::{Duration, UNIX_EPOCH},
};

use leasehold::{Clock, SystemClock};
use metrics::{Recorder, counter, gauge};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle, PrometheusRecorder};

/// The names and the descriptions of all metrics. A test compares them with `docs/monitoring.md`.
const DESCRIPTIONS: &[(&str, &str)] = &[
    ("leasehold_build_info", "Always 1, with the version as a label"),
    ("process_start_time_seconds", "The start of the process, since 1970"),
    ("process_resident_memory_bytes", "The memory of the process (Linux)"),
    ("leasehold_requests_total", "Completed requests of clients"),
    ("leasehold_request_duration_seconds", "The time until a response starts"),
    ("leasehold_refusals_total", "Refused connections and requests"),
    ("leasehold_connections", "Open connections"),
    ("leasehold_certificate_expiry_timestamp_seconds", "The first expiry in a file, since 1970"),
    ("leasehold_reload_failed", "1 while changed credentials are invalid"),
    ("leasehold_group_has_leader", "1 if a leader with a majority responds"),
    ("leasehold_group_is_leader", "1 if this member is that leader"),
    ("leasehold_group_term", "The Raft term, which grows with each election"),
    ("leasehold_group_applied_index", "The last applied log entry"),
    ("leasehold_group_sync_duration_seconds", "The time until log entries are on disk"),
    ("leasehold_group_values", "The number of values"),
    ("leasehold_group_state_bytes", "The size that max_state limits"),
    ("leasehold_group_max_state_bytes", "The setting max_state"),
    ("leasehold_group_log_bytes", "The size of the log on disk"),
    ("leasehold_group_outcome_bytes", "The size of the remembered outcomes"),
    ("leasehold_group_max_outcome_bytes", "The limit of that size"),
    ("leasehold_group_sync_stalled_seconds", "The duration of a sync that does not end"),
    ("leasehold_group_member_up", "1 if the member responds to this one"),
    ("leasehold_group_member_is_voter", "1 if the member votes"),
    ("leasehold_group_member_lag_entries", "The log entries that the member lacks"),
    ("leasehold_group_member_lag_seconds", "The age of the oldest of these entries"),
    ("leasehold_lease_held", "1 while the lock or leadership is held"),
    ("leasehold_lease_remaining_seconds", "Its validity without another renewal"),
    ("leasehold_logs_readable", "1 if all logs were read within 8 s"),
    ("leasehold_log_messages", "The messages that the log has"),
    ("leasehold_log_lag_messages", "The messages that are not committed"),
    ("leasehold_log_lag_seconds", "The age of the oldest of these messages"),
    ("leasehold_log_missed_messages", "The messages removed before a commit"),
    ("leasehold_log_partition_owner", "Always 1"),
];

/// The upper bounds of the buckets of all histograms, in seconds.
const BUCKETS: [f64; 14] =
    [0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0];
/// The longest time for which the recorder keeps single measurements in memory.
const AGGREGATION_INTERVAL: Duration = Duration::from_secs(1);

/// The handle of the global recorder.
pub(super) struct Exporter(PrometheusHandle);

impl Exporter {
    /// Installs the global recorder.
    pub(super) fn install() -> Self {
        let recorder = new_recorder();
        let handle = recorder.handle();
        metrics::set_global_recorder(recorder).expect("a process runs one command");
        gauge!("leasehold_build_info", "version" => env!("CARGO_PKG_VERSION")).set(1);
        let start = SystemClock.wall().duration_since(UNIX_EPOCH).unwrap_or_default();
        gauge!("process_start_time_seconds").set(start);
        Self(handle)
    }

    /// Adds measurements to their buckets. Otherwise they would need memory until the next export.
    pub(super) async fn aggregate_regularly(&self) -> Infallible {
        loop {
            tokio::time::sleep(AGGREGATION_INTERVAL).await;
            self.0.run_upkeep();
        }
    }

    /// Returns all metrics in the text format, with the gauges that `record_gauges` sets.
    pub(super) fn render(&self, record_gauges: impl FnOnce()) -> String {
        // A recorder never forgets a series, such as that of a removed member.
        let current = new_recorder();
        metrics::with_local_recorder(&current, || {
            record_gauges();
            if let Some(bytes) = resident_bytes() {
                gauge!("process_resident_memory_bytes").set(bytes);
            }
        });
        self.0.render() + &current.handle().render()
    }
}

/// Creates the rare counters of a server. Prometheus misses the first increase of a new series.
pub(super) fn register_server_counters() {
    for reason in ["tls", "credentials", "permission"] {
        counter!("leasehold_refusals_total", "reason" => reason).increment(0);
    }
    gauge!("leasehold_connections").set(0);
}

fn new_recorder() -> PrometheusRecorder {
    let recorder =
        PrometheusBuilder::new().set_buckets(&BUCKETS).expect("there are buckets").build_recorder();
    for &(name, description) in DESCRIPTIONS {
        let describe = match name {
            _ if name.ends_with("_total") => Recorder::describe_counter,
            _ if name.ends_with("_duration_seconds") => Recorder::describe_histogram,
            _ => Recorder::describe_gauge,
        };
        describe(&recorder, name.into(), None, description.into());
    }
    recorder
}

/// Returns `None` on other systems than Linux.
fn resident_bytes() -> Option<f64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let size = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(size.trim().strip_suffix(" kB")?.parse::<f64>().ok()? * 1_024.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn document_describes_the_same_metrics() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/monitoring.md");
        let document = fs::read_to_string(path).unwrap().replace('`', "");
        let rows = document
            .lines()
            .filter(|line| line.starts_with("| leasehold_") || line.starts_with("| process_"));
        let rows: Vec<Vec<_>> = rows.map(|row| row.split('|').map(str::trim).collect()).collect();
        let documented: Vec<_> = rows.iter().map(|cells| (cells[1], cells[4])).collect();
        assert_eq!(documented, DESCRIPTIONS);
    }
}
