//! The `Metrics` layer: counts requests, errors and bytes.

mod adapter;
mod recorder;
mod snapshot;
#[cfg(test)]
mod tests;

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use leasehold_core::{Environment, Error, ErrorKind, Layer, StorageAdapter};

use recorder::{RecorderInstruments, RunningCall};
pub use snapshot::MetricsSnapshot;

use crate::OperationKind;

pub(super) const ERROR_KINDS: usize = 12;

/// Counts requests, errors and bytes.
///
/// The handle is cheap to clone: keep one to take a [`snapshot`](Metrics::snapshot), and pass
/// another to [`Store::layer`](leasehold_core::Store::layer).
///
/// # Export
///
/// A layer that is created [`with_recorder`](Metrics::with_recorder) also sends its data to the
/// global recorder of the `metrics` crate, in version 0.24 or 0.25. All of these metrics
/// have the label `store`.
///
/// | name | other labels | |
/// |---|---|---|
/// | `leasehold_calls_total` | `operation`, `outcome` | completed calls |
/// | `leasehold_call_duration_seconds` | `operation` | histogram, without the time to read a body |
/// | `leasehold_calls_in_flight` | `operation` | gauge |
/// | `leasehold_bytes_total` | `direction`: `in`, `out` | bytes of bodies |
/// | `leasehold_batch_entries_total` | | entries of batches |
///
/// The `outcome` is `ok`, the kind of the error, `unknown` for an indeterminate error, or
/// `cancelled`. A batch has the outcome of its first failed entry. A list is complete after its
/// last entry.
///
/// # Weakened capabilities
///
/// None.
///
/// # Cost
///
/// A few atomic additions per call. With a recorder, a call also reads the clock twice and updates
/// the metrics of the recorder.
///
/// # Position in a stack
///
/// Outermost to count the calls of the application. Inside of [`Retry`](crate::Retry) and
/// [`Cache`](crate::Cache) to count the requests to the store.
///
/// # Examples
///
/// ```
/// # use leasehold_core::Store;
/// # use leasehold_layers::{Metrics, OperationKind};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// let metrics = Metrics::new();
/// let store = Store::new(leasehold_memory::Memory::new()).layer(metrics.clone());
/// store.put("k", "four").await?;
/// assert_eq!(metrics.snapshot().requests(OperationKind::Put), 1);
/// assert_eq!(metrics.snapshot().bytes_in, 4);
/// # Ok(()) }
/// ```
#[derive(Clone, Debug, Default)]
pub struct Metrics {
    counters: Arc<MetricsCounters>,
    recorder: Option<Arc<RecorderInstruments>>,
}

#[derive(Debug, Default)]
pub(super) struct MetricsCounters {
    requests: [AtomicU64; OperationKind::ALL.len()],
    errors: [AtomicU64; ERROR_KINDS],
    indeterminate: AtomicU64,
    batch_entries: AtomicU64,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
}

impl Metrics {
    /// Creates a layer whose counters are zero.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a layer that also sends its data to the global recorder, with the label `store`.
    ///
    /// Install the recorder first.
    pub fn with_recorder(store: &str) -> Self {
        Self {
            recorder: Some(Arc::new(RecorderInstruments::new(store, &Environment::default()))),
            ..Self::default()
        }
    }

    /// Returns the current values of all counters.
    pub fn snapshot(&self) -> MetricsSnapshot {
        let MetricsCounters { requests, errors, indeterminate, batch_entries, bytes_in, bytes_out } =
            &*self.counters;
        MetricsSnapshot {
            requests: requests.each_ref().map(|count| count.load(Relaxed)),
            errors: errors.each_ref().map(|count| count.load(Relaxed)),
            indeterminate: indeterminate.load(Relaxed),
            batch_entries: batch_entries.load(Relaxed),
            bytes_in: bytes_in.load(Relaxed),
            bytes_out: bytes_out.load(Relaxed),
        }
    }

    /// Counts a call. The returned value reports its end to the recorder.
    fn start_call(&self, kind: OperationKind) -> Option<RunningCall> {
        self.counters.requests[kind as usize].fetch_add(1, Relaxed);
        self.recorder.as_ref().map(|recorder| recorder.start_call(kind))
    }

    fn record_batch_entries(&self, count: usize) {
        if let Some(recorder) = &self.recorder {
            recorder.batch_entries.increment(count as u64);
        }
        self.counters.batch_entries.fetch_add(count as u64, Relaxed);
    }

    fn record_bytes_in(&self, count: u64) {
        if let Some(recorder) = &self.recorder {
            recorder.bytes_in.increment(count);
        }
        self.counters.bytes_in.fetch_add(count, Relaxed);
    }

    fn record_bytes_out(&self, count: u64) {
        if let Some(recorder) = &self.recorder {
            recorder.bytes_out.increment(count);
        }
        self.counters.bytes_out.fetch_add(count, Relaxed);
    }

    fn record_error(&self, error: &Error) {
        self.counters.errors[error_index(error.kind())].fetch_add(1, Relaxed);
        if error.is_indeterminate() {
            self.counters.indeterminate.fetch_add(1, Relaxed);
        }
    }
}

/// Returns the index of the counter for this kind of error.
fn error_index(kind: ErrorKind) -> usize {
    match kind {
        ErrorKind::Conflict => 0,
        ErrorKind::Corrupt => 1,
        ErrorKind::PermissionDenied => 2,
        ErrorKind::Fenced => 3,
        ErrorKind::StorageFull => 4,
        ErrorKind::InvalidInput => 5,
        ErrorKind::Throttled => 6,
        ErrorKind::Timeout => 7,
        ErrorKind::Unavailable => 8,
        ErrorKind::Unsupported(_) => 9,
        ErrorKind::Unexpected => 10,
        _ => 11,
    }
}

impl Layer for Metrics {
    fn layer(self, inner: Arc<dyn StorageAdapter>) -> Arc<dyn StorageAdapter> {
        Arc::new(adapter::MetricsAdapter { metrics: self, inner })
    }

    fn describe(&self) -> &'static str {
        "metrics"
    }
}
