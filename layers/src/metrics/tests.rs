use futures_util::{
    FutureExt,
    stream::{self, StreamExt},
};
use leasehold_core::metrics::v25;
use leasehold_core::{Body, Bytes, ErrorKind, Store};
use leasehold_memory::Memory;

use crate::{Fault, FaultInjection, Metrics, OperationKind};

#[tokio::test]
async fn requests_errors_and_bytes_are_counted() {
    let metrics = Metrics::new();
    let store = Store::new(Memory::new()).layer(metrics.clone());
    store.put("k", "four").if_absent().await.unwrap();
    store.put("k", "five!").if_absent().await.unwrap_err();
    store.get("k").range(1..3).await.unwrap();
    let counts = metrics.snapshot();
    assert_eq!(
        (counts.requests(OperationKind::Put), counts.requests(OperationKind::Get), counts.total()),
        (2, 1, 3)
    );
    assert_eq!(counts.errors(ErrorKind::Conflict), 1);
    assert_eq!((counts.bytes_in, counts.bytes_out), (9, 2));
}

#[tokio::test]
async fn streamed_body_is_counted_while_read() {
    let metrics = Metrics::new();
    let store = Store::new(Memory::new()).layer(metrics.clone());
    let chunks = stream::iter(["ab", "c"].map(|part| Ok(Bytes::from_static(part.as_bytes()))));
    store.put("k", Body::from_stream(chunks.boxed(), None)).await.unwrap();
    assert_eq!(metrics.snapshot().bytes_in, 3);
}

#[tokio::test]
async fn batch_entries_are_counted_individually() {
    let (metrics, faults) = (Metrics::new(), FaultInjection::new());
    let store = Store::new(Memory::new()).layer(faults.clone()).layer(metrics.clone());
    let before = metrics.snapshot();
    faults.next(OperationKind::Put, Fault::LoseReply);
    assert!(store.put_many([("a", "1"), ("b", "22")]).await.iter().any(Result::is_err));
    let counts = metrics.snapshot().since(&before);
    assert_eq!((counts.requests(OperationKind::Batch), counts.batch_entries), (1, 2));
    assert_eq!((counts.indeterminate, counts.errors(ErrorKind::Unavailable)), (1, 1));
    assert_eq!(counts.bytes_in, 3);
}

#[test]
fn recorder_receives_all_metrics() {
    let recorder = metrics_util::debugging::DebuggingRecorder::new();
    let snapshotter = recorder.snapshotter();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    metrics::with_local_recorder(&recorder, || {
        runtime.block_on(async {
            let faults = FaultInjection::new();
            let store =
                Store::new(Memory::new()).layer(faults.clone()).layer(Metrics::with_recorder("orders"));
            store.put("k", "four").await.unwrap();
            store.put("k", "four").if_absent().await.unwrap_err();
            faults.next(OperationKind::Put, Fault::LoseReply);
            store.put("k", "four").await.unwrap_err();
            let _gate = faults.hold(OperationKind::Get);
            assert!(store.get("k").into_future().now_or_never().is_none());
            store.get("k").await.unwrap();
            store.list("").await.unwrap();
            assert!(store.put_many([("a", "1"), ("b", "2")]).await.iter().all(Result::is_ok));
        });
    });
    let mut values = std::collections::BTreeMap::new();
    for (key, _, _, value) in snapshotter.snapshot().into_vec() {
        let (_, key) = key.into_parts();
        let labels: Vec<_> = key.labels().map(|label| label.value().to_owned()).collect();
        assert_eq!(labels[0], "orders");
        values.insert(format!("{} {}", key.name(), labels[1..].join(" ")), value);
    }
    let counted = |name: &str| match values.get(name) {
        Some(metrics_util::debugging::DebugValue::Counter(count)) => *count,
        Some(metrics_util::debugging::DebugValue::Histogram(samples)) => samples.len() as u64,
        Some(metrics_util::debugging::DebugValue::Gauge(gauge)) => gauge.0 as u64,
        None => panic!("{name} is not in {:?}", values.keys()),
    };
    for (name, expected) in [
        ("leasehold_calls_total put ok", 1),
        ("leasehold_calls_total put conflict", 1),
        ("leasehold_calls_total put unknown", 1),
        ("leasehold_calls_total get cancelled", 1),
        ("leasehold_calls_total get ok", 1),
        ("leasehold_calls_total list ok", 1),
        ("leasehold_call_duration_seconds put", 3),
        ("leasehold_calls_in_flight get", 0),
        ("leasehold_bytes_total in", 14),
        ("leasehold_bytes_total out", 4),
        ("leasehold_batch_entries_total ", 2),
    ] {
        assert_eq!(counted(name), expected, "{name}");
    }
}

/// The names of the counters that were registered with the current version of `metrics`.
#[derive(Default)]
struct Names(parking_lot::Mutex<Vec<String>>);

impl v25::Recorder for Names {
    fn describe_counter(&self, _: v25::KeyName, _: Option<v25::Unit>, _: v25::SharedString) {}
    fn describe_gauge(&self, _: v25::KeyName, _: Option<v25::Unit>, _: v25::SharedString) {}
    fn describe_histogram(&self, _: v25::KeyName, _: Option<v25::Unit>, _: v25::SharedString) {}

    fn register_counter(&self, key: &v25::Key, _: &v25::Metadata<'_>) -> v25::Counter {
        self.0.lock().push(key.name().to_owned());
        v25::Counter::noop()
    }

    fn register_gauge(&self, _: &v25::Key, _: &v25::Metadata<'_>) -> v25::Gauge {
        v25::Gauge::noop()
    }

    fn register_histogram(&self, _: &v25::Key, _: &v25::Metadata<'_>) -> v25::Histogram {
        v25::Histogram::noop()
    }
}

#[test]
fn current_recorder_receives_calls_and_hits() {
    let names = Names::default();
    v25::with_local_recorder(&names, || {
        let store = Store::new(Memory::new()).layer(crate::Cache::revalidate(1 << 20));
        store.layer(Metrics::with_recorder("orders")).get("k").into_future().now_or_never().unwrap().unwrap();
    });
    for name in ["leasehold_calls_total", "leasehold_cache_reads_total"] {
        assert!(names.0.lock().iter().any(|it| it == name), "{name}");
    }
}
