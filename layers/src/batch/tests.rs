mod bucket;

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::{
    FutureExt, StreamExt,
    future::{join, join_all},
};
use leasehold_core::{
    BatchOptions, Body, Bytes, Capabilities, Capability, DeleteOptions, ErrorKind, GetResult, Key, Operation,
    Outcome, PutOptions, Result, StorageAdapter, Store, WatchScope, async_trait,
};
use leasehold_memory::Memory;
use leasehold_testkit::{Hooked, Hooks, text};

use super::{
    Batch,
    queue::{BatchLimits, Queue, QueueSize, Slot, WriteRequest},
};
use crate::{Fault, FaultInjection, Gate, Metrics, OperationKind};

/// A store with a `Batch` layer, and the means to observe and control the requests below it.
struct BatchSetup {
    inner: Store,
    store: Store,
    batch: Batch,
    metrics: Metrics,
    faults: FaultInjection,
}

fn setup(batch: Batch) -> BatchSetup {
    let (inner, faults, metrics) = (Store::new(Memory::new()), FaultInjection::new(), Metrics::new());
    let store = inner.clone().layer(faults.clone()).layer(metrics.clone()).layer(batch.clone());
    BatchSetup { inner, store, batch, metrics, faults }
}

fn group_commit() -> BatchSetup {
    setup(Batch::group_commit())
}

/// Sends nothing before a flush.
fn write_behind() -> BatchSetup {
    setup(Batch::write_behind().wait(Duration::from_secs(3600)))
}

impl BatchSetup {
    /// Starts a write that stays in flight until the gate is released.
    async fn with_batch_in_flight(&self) -> Gate {
        let gate = self.faults.hold(OperationKind::Batch);
        let store = self.store.clone();
        tokio::spawn(async move { store.put("first", "").await });
        gate.arrived().await;
        gate
    }

    fn batches(&self) -> (u64, u64) {
        let counts = self.metrics.snapshot();
        (counts.requests(OperationKind::Batch), counts.batch_entries)
    }
}

fn key(name: &str) -> Key {
    Key::new(name).unwrap()
}

#[tokio::test]
async fn sequential_writes_are_sent_immediately() {
    let test = group_commit();
    for n in 0..3 {
        test.store.put("k", format!("{n}")).await.unwrap();
    }
    assert_eq!(test.batches(), (3, 3));
}

#[tokio::test]
async fn writes_during_batch_share_next_batch() {
    let test = group_commit();
    let gate = test.with_batch_in_flight().await;
    let writes = join_all((0..50).map(|n| test.store.put(format!("k{n}"), format!("{n}")).into_future()));
    let (versions, ()) = join(writes, async { gate.open() }).await;
    assert_eq!(test.batches(), (2, 51));
    for (n, version) in versions.into_iter().enumerate() {
        let metadata = test.inner.head(format!("k{n}")).await.unwrap().unwrap();
        assert_eq!(version.unwrap(), metadata.version);
    }
}

#[tokio::test]
async fn repeated_concurrent_writes_share_batches() {
    let test = group_commit();
    let mut tasks = tokio::task::JoinSet::new();
    for task in 0..64 {
        let store = test.store.clone();
        tasks.spawn(async move {
            for n in 0..20 {
                store.put(format!("k{task}"), format!("{n}")).await.unwrap();
            }
        });
    }
    tasks.join_all().await;
    let (batches, entries) = test.batches();
    assert_eq!(entries, 64 * 20);
    assert!(batches <= 20 + 2, "{batches} batches of {entries} entries");
}

#[tokio::test]
async fn full_or_overdue_batch_does_not_wait_for_another() {
    let test = setup(Batch::group_commit().max_entries(10));
    let _gate = test.with_batch_in_flight().await;
    join_all((0..10).map(|n| test.store.put(format!("k{n}"), "").into_future())).await;
    assert_eq!(test.batches(), (2, 11));

    let test = setup(Batch::group_commit().max_bytes(100));
    let _gate = test.with_batch_in_flight().await;
    join_all((0..2).map(|n| test.store.put(format!("k{n}"), vec![0; 50]).into_future())).await;
    assert_eq!(test.batches(), (2, 3));

    let test = setup(Batch::group_commit().wait(Duration::from_millis(1)));
    let _gate = test.with_batch_in_flight().await;
    test.store.put("k", "").await.unwrap();
}

#[tokio::test]
async fn writes_to_one_key_keep_order() {
    let test = setup(Batch::group_commit().max_entries(3));
    let gate = test.faults.hold(OperationKind::Batch);
    // The first write is in flight. Later writes to its key wait for it, writes to other keys do
    // not.
    let first = tokio::spawn({
        let store = test.store.clone();
        async move { store.put("k", "0").await }
    });
    gate.arrived().await;
    let others = join_all((1..30).map(|n| test.store.put("k", format!("{n}")).into_future()));
    let elsewhere = join_all((0..3).map(|n| test.store.put(format!("e{n}"), "").into_future()));
    let (others, ()) = join(others, async {
        elsewhere.await.into_iter().for_each(|written| drop(written.unwrap()));
        assert_eq!(text(&test.inner, "k").await, None);
        gate.open();
    })
    .await;
    first.await.unwrap().unwrap();
    assert!(others.iter().all(Result::is_ok));
    assert_eq!(text(&test.inner, "k").await.unwrap(), "29");
    assert_eq!(test.batches().1, 33, "nothing was left out");
}

#[tokio::test]
async fn conditional_writes_to_one_key_keep_order() {
    let test = group_commit();
    let version = test.inner.put("k", "0").await.unwrap();
    let gate = test.with_batch_in_flight().await;
    let store = &test.store;
    let calls = async {
        tokio::join!(
            store.put("k", "1").if_match(version.clone()).into_future(),
            store.put("k", "2").into_future(),
            store.put("k", "3").if_match(version.clone()).into_future(),
            store.put("k", "4").if_absent().into_future(),
            store.delete("k").if_match(version).into_future(),
        )
    };
    let ((one, two, three, four, five), ()) = join(calls, async { gate.open() }).await;
    assert!(one.is_ok() && two.is_ok());
    assert!(
        three.unwrap_err().is_conflict()
            && four.unwrap_err().is_conflict()
            && five.unwrap_err().is_conflict()
    );
    assert_eq!(text(&test.inner, "k").await.unwrap(), "2");
}

#[tokio::test]
async fn coalesced_puts_do_not_cross_conditional_write() {
    for coalesce in [false, true] {
        let test = setup(Batch::group_commit().coalesce(coalesce));
        assert_eq!(test.store.capabilities().supports(Capability::UniqueVersions), !coalesce);
        let gate = test.with_batch_in_flight().await;
        let store = &test.store;
        let calls = async {
            tokio::join!(
                store.put("k", "1").into_future(),
                store.put("k", "2").into_future(),
                store.put("k", "3").if_absent().into_future(),
                store.put("k", "4").into_future(),
                store.delete("k").into_future(),
                store.put("k", "5").into_future(),
                store.put("k", "6").into_future(),
            )
        };
        let ((one, two, three, ..), ()) = join(calls, async { gate.open() }).await;
        assert_eq!(one.unwrap() == two.unwrap(), coalesce);
        assert!(three.unwrap_err().is_conflict());
        assert_eq!(text(&test.inner, "k").await.unwrap(), "6");
        assert_eq!(test.batches().1, if coalesce { 1 + 5 } else { 1 + 7 });
    }
}

#[tokio::test]
async fn batch_errors_reach_their_own_callers() {
    let test = group_commit();
    test.faults.next_on("lost", OperationKind::Put, Fault::LoseReply).unwrap();
    test.faults.next_on("refused", OperationKind::Put, Fault::LoseRequest).unwrap();
    let gate = test.with_batch_in_flight().await;
    let writes = join_all(["a", "lost", "refused", "b"].map(|key| test.store.put(key, "v").into_future()));
    let (results, ()) = join(writes, async { gate.open() }).await;
    let unknown: Vec<_> =
        results.iter().map(|result| result.as_ref().err().map(|error| error.is_indeterminate())).collect();
    assert_eq!(unknown, [None, Some(true), Some(false), None]);
}

#[tokio::test]
async fn failed_batch_does_not_affect_later_writes() {
    let test = group_commit();
    test.faults.times(2, OperationKind::Batch, Fault::LoseRequest);
    assert_eq!(test.store.put("k", "v").await.unwrap_err().kind(), ErrorKind::Unavailable);
    assert!(test.store.put("k", "v").await.is_err());
    test.store.put("k", "v").await.unwrap();
}

#[tokio::test]
async fn cancelled_write_stays_in_batch() {
    let test = group_commit();
    let gate = test.with_batch_in_flight().await;
    assert!(test.store.put("gone", "v").into_future().now_or_never().is_none());
    let (written, ()) = join(test.store.put("k", "v").into_future(), async { gate.open() }).await;
    written.unwrap();
    assert_eq!(text(&test.inner, "gone").await.unwrap(), "v");
}

#[tokio::test]
async fn watch_reports_pending_and_failed_writes() {
    let test = setup(Batch::write_behind().wait(Duration::from_secs(3600)));
    let scope = WatchScope::Key(Key::new("k").unwrap());
    let mut above = test.store.adapter().watch(&scope).await.unwrap().unwrap();
    let mut inner = test.inner.adapter().watch(&scope).await.unwrap().unwrap();
    test.store.put("k", "1").await.unwrap();
    // The pending write is a change for readers of this layer only.
    assert_eq!(above.next().now_or_never(), Some(Some(())));
    assert_eq!(inner.next().now_or_never(), None);
    test.store.flush().await.unwrap();
    assert_eq!(inner.next().now_or_never(), Some(Some(())));
    while above.next().now_or_never().is_some() {}
    // A failed write is another change, because reads no longer return its value.
    test.store.delete("k").await.unwrap();
    assert_eq!(above.next().now_or_never(), Some(Some(())));
    test.faults.next(OperationKind::Batch, Fault::LoseRequest);
    test.store.flush().await.unwrap_err();
    assert_eq!(above.next().now_or_never(), Some(Some(())));
    assert_eq!(text(&test.store, "k").await.unwrap(), "1");
    // Writes by other clients are reported as well.
    assert_eq!(above.next().now_or_never(), None);
    test.inner.put("k", "2").await.unwrap();
    assert_eq!(above.next().now_or_never(), Some(Some(())));
}

/// Panics in the first batch, returns too few results for the second, and then works. Supports only
/// keys with regular segments.
struct BrokenAdapter(Arc<dyn StorageAdapter>, AtomicUsize);

#[async_trait]
impl Hooks for BrokenAdapter {
    fn inner(&self) -> &dyn StorageAdapter {
        &*self.0
    }

    fn capabilities(&self) -> Capabilities {
        self.0.capabilities().without(Capability::AllKeys)
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        match self.1.fetch_add(1, Relaxed) {
            0 => panic!("as planned"),
            1 => Vec::new(),
            _ => self.0.batch(operations, options).await,
        }
    }
}

#[tokio::test]
async fn panic_or_missing_result_is_indeterminate() {
    let broken = |inner: Arc<dyn StorageAdapter>| -> Arc<dyn StorageAdapter> {
        Arc::new(Hooked(BrokenAdapter(inner, AtomicUsize::new(0))))
    };
    let store = Store::new(Memory::new()).layer(broken).layer(Batch::group_commit());
    for _ in 0..2 {
        let error = store.put("k", "v").await.unwrap_err();
        assert!(error.is_indeterminate() && error.kind() == ErrorKind::Unexpected, "{error}");
    }
    store.put("k", "v").await.unwrap();
}

#[tokio::test]
async fn unbatched_writes_follow_earlier_writes() {
    for test in [group_commit(), write_behind()] {
        let store = test.store.clone();
        let waits = test.batch.is_write_behind;
        let gate = if waits { None } else { Some(test.with_batch_in_flight().await) };
        let put = async {
            let (n, s) =
                tokio::join!(store.put("n", "41").into_future(), store.put("s", "old").into_future());
            n.and(s).unwrap();
        };
        let later = async {
            assert_eq!(store.increment("n", 1).await.unwrap(), 42);
            let chunks = futures_util::stream::iter([Ok(Bytes::from_static(b"new"))]);
            store.put("s", Body::from_stream(chunks.boxed(), None)).await.unwrap();
            let delete = Operation::Delete(key("s"), DeleteOptions::default());
            assert!(store.batch(vec![delete], BatchOptions::default()).await.remove(0).is_ok());
        };
        tokio::join!(put, later, async {
            if let Some(gate) = gate {
                gate.open();
            }
        });
        assert_eq!(text(&test.inner, "n").await.unwrap(), "42");
        assert_eq!(text(&test.inner, "s").await, None);
    }
}

#[tokio::test]
async fn write_behind_value_is_readable_before_stored() {
    let test = write_behind();
    test.inner.put("gone", "v").await.unwrap();
    let version = test.store.put("k", "0123456789").await.unwrap();
    test.store.delete("gone").await.unwrap();
    assert_eq!(test.metrics.snapshot().total(), 0);
    assert_eq!(test.store.head("k").await.unwrap().unwrap().version, version);
    assert_eq!(test.store.get("k").range(2..4).await.unwrap().unwrap().text().await.unwrap(), "23");
    assert!(matches!(
        test.store.get("k").if_none_match(version.clone()).await.unwrap(),
        GetResult::NotModified
    ));
    assert_eq!(text(&test.store, "gone").await, None);
    assert_eq!(text(&test.inner, "k").await, None);
    test.batch.flush().await.unwrap();
    assert_eq!((text(&test.inner, "k").await.unwrap().len(), text(&test.inner, "gone").await), (10, None));
    for capability in [Capability::Linearizable, Capability::Durable] {
        assert!(!test.store.capabilities().supports(capability));
    }
}

#[tokio::test]
async fn write_behind_version_stays_valid_after_flush() {
    let test = write_behind();
    let version = test.store.put("k", "1").await.unwrap();
    test.batch.flush().await.unwrap();
    assert_eq!(test.store.head("k").await.unwrap().unwrap().version, version);
    assert_eq!(test.store.list("").await.unwrap()[0].metadata.version, version);
    assert!(matches!(
        test.store.get("k").if_none_match(version.clone()).await.unwrap(),
        GetResult::NotModified
    ));
    let next = test.store.put("k", "2").if_match(version.clone()).await.unwrap();
    assert!(test.store.put("k", "3").if_match(version).await.unwrap_err().is_conflict());
    assert_eq!(test.store.head("k").await.unwrap().unwrap().version, next);
}

#[tokio::test]
async fn condition_on_pending_write_is_checked_by_store() {
    let test = write_behind();
    let first = test.store.put("k", "1").await.unwrap();
    let second = test.store.put("k", "2").await.unwrap();
    assert!(test.store.put("k", "3").if_match(first).await.unwrap_err().is_conflict());
    test.store.put("k", "4").if_match(second).await.unwrap();
    assert!(test.store.put("k", "5").if_absent().await.unwrap_err().is_conflict());
    assert!(test.store.compare_and_swap("k", Some("4"), "6").await.unwrap());
    assert_eq!(text(&test.inner, "k").await.unwrap(), "6");
}

#[tokio::test]
async fn version_stays_valid_after_later_write_fails() {
    let test = write_behind();
    let first = test.store.put("k", "1").await.unwrap();
    test.store.put("k", "2").await.unwrap();
    // A batch contains one write per key, so the fault affects the second write.
    let gate = test.faults.hold(OperationKind::Put);
    let flush = async {
        gate.arrived().await;
        test.faults.next(OperationKind::Put, Fault::LoseRequest);
        gate.open();
    };
    let (flushed, ()) = join(test.batch.flush(), flush).await;
    flushed.unwrap_err();
    assert_eq!(text(&test.store, "k").await.unwrap(), "1");
    test.store.put("k", "3").if_match(first).await.unwrap();
}

#[tokio::test]
async fn list_contains_pending_writes() {
    let test = write_behind();
    test.inner.put("b", "v").await.unwrap();
    test.store.put("a", "v").await.unwrap();
    test.store.delete("b").await.unwrap();
    let keys: Vec<_> =
        test.store.list("").await.unwrap().into_iter().map(|entry| entry.key.to_string()).collect();
    assert_eq!(keys, ["a"]);
}

#[tokio::test]
async fn write_behind_errors_reach_callback_and_flush() {
    let reported = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let hook = reported.clone();
    let batch = Batch::write_behind()
        .wait(Duration::from_secs(3600))
        .on_error(move |key, error| hook.lock().push((key.to_string(), error.is_indeterminate())));
    let test = setup(batch);
    test.faults.next_on("a", OperationKind::Put, Fault::LoseRequest).unwrap();
    test.faults.next_on("b", OperationKind::Put, Fault::LoseReply).unwrap();
    for key in ["a", "b", "c"] {
        test.store.put(key, "v").await.unwrap();
    }
    let error = test.batch.flush().await.unwrap_err();
    assert!(error.to_string().contains("2 write(s) failed"), "{error}");
    assert_eq!(*reported.lock(), [("a".to_owned(), false), ("b".to_owned(), true)]);
    test.batch.flush().await.unwrap();
    // Reads no longer return the value of the failed write.
    assert_eq!(text(&test.store, "a").await, None);
    assert_eq!(text(&test.store, "c").await.unwrap(), "v");
}

#[tokio::test]
async fn write_behind_value_over_limit_is_refused() {
    let small = leasehold_core::Limits { max_value_bytes: 3, ..Default::default() };
    let store = Store::new(Memory::new().limits(small)).layer(Batch::write_behind());
    assert_eq!(store.put("k", "four").await.unwrap_err().kind(), ErrorKind::InvalidInput);
}

#[tokio::test]
async fn write_behind_key_that_the_store_lacks_is_refused() {
    let adapter = BrokenAdapter(Arc::new(Memory::new()), AtomicUsize::new(2));
    let store = Store::new(Hooked(adapter)).layer(Batch::write_behind());
    store.put("a/b", "v").await.unwrap();
    for result in [store.put("a//b", "v").await.map(drop), store.delete("a//b").await] {
        assert_eq!(result.unwrap_err().kind(), ErrorKind::Unsupported(Capability::AllKeys));
    }
}

#[tokio::test]
async fn write_over_max_pending_waits() {
    let test = setup(Batch::write_behind().wait(Duration::from_secs(3600)).max_pending(10, 1 << 20));
    let gate = test.faults.hold(OperationKind::Batch);
    for n in 0..10 {
        test.store.put(format!("k{n}"), "v").await.unwrap();
    }
    // This write exceeds the limit. It waits until the first batch is sent.
    test.store.put("k10", "v").await.unwrap();
    gate.arrived().await;
    for n in 11..20 {
        test.store.put(format!("k{n}"), "v").await.unwrap();
    }
    gate.open();
    test.batch.close().await.unwrap();
    assert_eq!(test.inner.list("").await.unwrap().len(), 20);
}

#[tokio::test]
async fn close_stores_pending_writes_and_refuses_new_ones() {
    for test in [group_commit(), write_behind()] {
        let gate = if test.batch.is_write_behind { None } else { Some(test.with_batch_in_flight().await) };
        let pending = test.store.put("k", "v").into_future();
        let close = async {
            tokio::task::yield_now().await;
            let closed = test.batch.close();
            let (closed, ()) = join(closed, async {
                if let Some(gate) = gate {
                    gate.open();
                }
            })
            .await;
            closed.unwrap();
        };
        let (written, ()) = join(pending, close).await;
        written.unwrap();
        assert_eq!(text(&test.inner, "k").await.unwrap(), "v");
        let error = test.store.put("l", "v").await.unwrap_err();
        assert!(error.kind() == ErrorKind::Unavailable && !error.is_indeterminate() && !error.is_retryable());
        assert!(test.store.increment("n", 1).await.is_err());
        assert!(test.store.put_many([("l", "v")]).await[0].is_err());
        assert_eq!(text(&test.store, "k").await.unwrap(), "v");
    }
}

#[tokio::test]
async fn interval_of_matching_pattern_applies() {
    let batch = Batch::write_behind()
        .wait(Duration::from_secs(3600))
        .interval("balances/**", Duration::ZERO)
        .unwrap()
        .interval("typing/**", Duration::from_millis(1))
        .unwrap();
    let test = setup(batch);
    test.store.put("balances/7", "1").await.unwrap();
    assert_eq!(text(&test.inner, "balances/7").await.unwrap(), "1");
    test.store.put("other", "1").await.unwrap();
    test.store.put("typing/7", "1").await.unwrap();
    while text(&test.inner, "typing/7").await.is_none() {
        tokio::task::yield_now().await;
    }
    assert_eq!(text(&test.inner, "other").await, None);
}

#[test]
fn queue_size_follows_pushed_and_sent_writes() {
    let limits =
        BatchLimits { max_wait: Duration::from_secs(1), max_entries: 2, max_bytes: 100, max_in_flight: 2 };
    let mut queue = Queue::new(limits, true);
    let put = |size: usize| WriteRequest::Put(Bytes::from(vec![0; size]), PutOptions::default());
    let (now, hold) = (Duration::ZERO, Duration::from_secs(5));
    let size = |entries, bytes| QueueSize { entries, bytes };
    queue.push(key("a"), put(10), (), now, hold, false);
    assert_eq!((queue.size(), queue.next_deadline()), (size(1, 10), Some(hold)));
    assert!(queue.next_batch(now).is_none());
    // Replaces the first put.
    queue.push(key("a"), put(20), (), now, hold, false);
    assert_eq!(queue.size(), size(1, 20));
    // The held writes reach the limit of a batch.
    queue.push(key("b"), put(5), (), now, hold, false);
    let writes = queue.next_batch(now).unwrap();
    assert_eq!(writes.iter().map(|write| write.waiters.len()).collect::<Vec<_>>(), [2, 1]);
    assert_eq!((queue.size(), queue.is_complete(queue.last_number())), (size(0, 0), false));
    queue.complete(writes.iter().map(|write| (&write.key, write.number)), now);
    assert!(queue.is_complete(queue.last_number()) && queue.last_incomplete(&key("a")).is_none());
}

#[test]
fn blocked_writes_do_not_set_deadline() {
    let limits =
        BatchLimits { max_wait: Duration::from_secs(1), max_entries: 2, max_bytes: 100, max_in_flight: 4 };
    let mut queue = Queue::new(limits, false);
    let put = || WriteRequest::Put(Bytes::new(), PutOptions::default());
    queue.push(key("a"), put(), (), Duration::ZERO, Duration::ZERO, false);
    let first = queue.next_batch(Duration::ZERO).unwrap();
    for _ in 0..5 {
        queue.push(key("a"), put(), (), Duration::ZERO, Duration::ZERO, false);
    }
    let second = Duration::from_secs(10);
    assert_eq!((queue.next_deadline(), queue.next_batch(second).is_none()), (None, true));
    queue.push(key("b"), put(), (), second, Duration::ZERO, false);
    assert!(queue.next_batch(second).is_none(), "another key is neither late nor one of many");
    queue.complete(first.iter().map(|write| (&write.key, write.number)), second);
    queue.release_slot(Slot::Batch);
    let next: Vec<_> =
        queue.next_batch(second).unwrap().into_iter().map(|write| write.key.to_string()).collect();
    assert_eq!(next.len(), 2, "one of each key: {next:?}");
}

#[tokio::test]
async fn increment_waits_only_for_earlier_writes() {
    let test = group_commit();
    let (first_gate, second_gate) =
        (test.faults.hold(OperationKind::Batch), test.faults.hold(OperationKind::Batch));
    let put = |value| {
        let store = test.store.clone();
        tokio::spawn(async move { store.put("n", value).await })
    };
    let first = put("1");
    first_gate.arrived().await;
    let mut increment = Box::pin(test.store.increment("n", 1));
    assert!((&mut increment).now_or_never().is_none());
    let second = put("5");
    tokio::task::yield_now().await;
    first_gate.open();
    second_gate.arrived().await;
    assert_eq!(increment.await.unwrap(), 2);
    second_gate.open();
    first.await.unwrap().unwrap();
    second.await.unwrap().unwrap();
    assert_eq!(text(&test.inner, "n").await.unwrap(), "5");
}

#[test]
fn runtime_shutdown_makes_writes_indeterminate() {
    let runtime = || tokio::runtime::Builder::new_current_thread().build().unwrap();
    let (first, second) = (runtime(), runtime());
    let test = write_behind();
    let gate = test.faults.hold(OperationKind::Batch);
    first.block_on(async {
        test.store.put("k", "v").await.unwrap();
        let flush = test.batch.flush();
        let reached = gate.arrived();
        futures_util::pin_mut!(flush, reached);
        futures_util::future::select(flush, reached).await;
    });
    drop(first);
    second.block_on(async {
        let error = test.batch.flush().await.unwrap_err();
        assert!(error.is_indeterminate(), "{error}");
        assert_eq!(text(&test.store, "k").await, None);
        test.store.put("k", "w").await.unwrap();
        test.batch.close().await.unwrap();
        assert_eq!(text(&test.inner, "k").await.unwrap(), "w");
    });
}

#[test]
fn writes_continue_after_the_runtime_of_other_callers_shuts_down() {
    let runtime = || tokio::runtime::Builder::new_current_thread().build().unwrap();
    let (first, second) = (runtime(), runtime());
    let test = group_commit();
    // The batches of the first runtime occupy all slots.
    let mut gates = Vec::new();
    first.block_on(async {
        for number in 0..4 {
            let gate = test.faults.hold(OperationKind::Batch);
            let store = test.store.clone();
            tokio::spawn(async move { store.put(format!("first-{number}"), "v").await });
            gate.arrived().await;
            gates.push(gate);
        }
    });
    let mut put = test.store.put("second", "v").into_future();
    second.block_on(async { assert!((&mut put).now_or_never().is_none()) });
    drop(first);
    gates.iter().for_each(Gate::open);
    second.block_on(put).unwrap();
}

#[tokio::test]
async fn panic_in_error_callback_does_not_stop_batch() {
    let test =
        setup(Batch::write_behind().wait(Duration::from_secs(3600)).on_error(|_, _| panic!("as planned")));
    test.faults.next_on("a", OperationKind::Put, Fault::LoseRequest).unwrap();
    test.store.put("a", "v").await.unwrap();
    test.store.put("b", "v").await.unwrap();
    test.batch.flush().await.unwrap_err();
    assert_eq!(text(&test.inner, "b").await.unwrap(), "v");
}

#[test]
fn write_behind_logs_each_lost_write() {
    let log = leasehold_testkit::CapturedLog::start(tracing::Level::WARN);
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
        let batch = Batch::write_behind().wait(Duration::from_secs(3600));
        let faults = FaultInjection::new();
        let store = Store::new(Memory::new()).layer(faults.clone()).layer(batch);
        faults.next(OperationKind::Batch, Fault::LoseReply);
        store.put("failed", "v").await.unwrap();
        store.flush().await.unwrap_err();
        store.put("unsent", "v").await.unwrap();
    });
    let text = log.text();
    assert!(text.contains("key=failed") && text.contains("key=unsent"), "{text}");
}
