use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt, future::join_all};
use leasehold_core::{
    Body, ByteRange, Capability, Environment, ErrorKind, GetOptions, GetResult, Key, Operation, Store,
    WatchScope,
};
use leasehold_memory::Memory;
use leasehold_testkit::{TestClock, text};

use super::{in_flight::InFlight, shared_request::ShareRule};
use crate::{Cache, Fault, FaultInjection, Metrics, OperationKind};

pub(super) const AGE: Duration = Duration::from_secs(10);
const CAPACITY: u64 = 1 << 20;

/// A cached store, the store below it, and the means to observe and control the requests between
/// them.
struct CacheSetup {
    inner: Store,
    store: Store,
    cache: Cache,
    metrics: Metrics,
    faults: FaultInjection,
    clock: Arc<TestClock>,
}

fn setup(cache: Cache) -> CacheSetup {
    let (inner, faults, metrics) = (Store::new(Memory::new()), FaultInjection::new(), Metrics::new());
    let clock = Arc::new(TestClock::manual());
    let cache =
        cache.with_environment(Environment { clock: clock.clone(), random: Environment::default().random });
    let store = inner.clone().layer(faults.clone()).layer(metrics.clone()).layer(cache.clone());
    CacheSetup { inner, store, cache, metrics, faults, clock }
}

fn bounded_staleness() -> CacheSetup {
    setup(Cache::bounded_staleness(CAPACITY, AGE))
}

fn revalidate() -> CacheSetup {
    setup(Cache::revalidate(CAPACITY))
}

#[tokio::test]
async fn cached_value_is_read_from_store_once() {
    let test = bounded_staleness();
    test.inner.put("k", "v").await.unwrap();
    for _ in 0..3 {
        assert_eq!(text(&test.store, "k").await.unwrap(), "v");
    }
    test.store.head("k").await.unwrap().unwrap();
    assert_eq!(test.metrics.snapshot().total(), 1);
    let stats = test.cache.stats();
    assert_eq!((stats.loads, stats.misses, stats.hits), (1, 1, 3));
}

#[tokio::test]
async fn foreign_write_is_visible_after_max_age() {
    let test = bounded_staleness();
    test.inner.put("k", "old").await.unwrap();
    text(&test.store, "k").await;
    test.inner.put("k", "new").await.unwrap();
    test.clock.advance(AGE.saturating_sub(Duration::from_nanos(1)));
    assert_eq!(text(&test.store, "k").await.unwrap(), "old");
    test.clock.advance(Duration::from_nanos(1));
    assert_eq!(text(&test.store, "k").await.unwrap(), "new");
    assert!(!test.store.capabilities().supports(Capability::Linearizable));
}

#[tokio::test]
async fn entry_age_counts_from_start_of_read() {
    let test = bounded_staleness();
    test.inner.put("k", "old").await.unwrap();
    let gate = test.faults.hold_reply(OperationKind::Get);
    let (read, ()) = tokio::join!(text(&test.store, "k"), async {
        gate.arrived().await;
        test.inner.put("k", "new").await.unwrap();
        test.clock.advance(AGE);
        gate.open();
    });
    assert_eq!(read.unwrap(), "old");
    assert_eq!(text(&test.store, "k").await.unwrap(), "new");
}

#[tokio::test]
async fn expired_entry_is_revalidated_without_body() {
    let test = bounded_staleness();
    test.inner.put("k", "12345678").await.unwrap();
    text(&test.store, "k").await;
    test.clock.advance(AGE);
    assert_eq!(text(&test.store, "k").await.unwrap(), "12345678");
    assert_eq!(
        (test.metrics.snapshot().requests(OperationKind::Get), test.metrics.snapshot().bytes_out),
        (2, 8)
    );
    // The value counts as new again.
    text(&test.store, "k").await;
    assert_eq!(test.metrics.snapshot().requests(OperationKind::Get), 2);
}

#[tokio::test]
async fn revalidation_detects_foreign_write_immediately() {
    let test = revalidate();
    test.inner.put("k", "12345678").await.unwrap();
    for _ in 0..3 {
        assert_eq!(text(&test.store, "k").await.unwrap(), "12345678");
    }
    assert_eq!(
        (test.metrics.snapshot().requests(OperationKind::Get), test.metrics.snapshot().bytes_out),
        (3, 8)
    );
    assert_eq!((test.cache.stats().hits, test.cache.stats().misses), (2, 1));
    test.inner.put("k", "new").await.unwrap();
    assert_eq!(text(&test.store, "k").await.unwrap(), "new");
    test.inner.delete("k").await.unwrap();
    assert_eq!(text(&test.store, "k").await, None);
    test.inner.put("k", "newer").await.unwrap();
    assert_eq!(text(&test.store, "k").await.unwrap(), "newer");
    assert!(test.store.capabilities().supports(Capability::Linearizable));
}

#[tokio::test]
async fn absence_is_cached_until_key_is_written() {
    let test = bounded_staleness();
    assert_eq!(text(&test.store, "k").await, None);
    assert_eq!(text(&test.store, "k").await, None);
    assert_eq!(test.metrics.snapshot().total(), 1);
    test.store.put("k", "v").await.unwrap();
    assert_eq!(text(&test.store, "k").await.unwrap(), "v");

    let test = setup(Cache::bounded_staleness(CAPACITY, AGE).negative_ttl(Duration::ZERO));
    assert_eq!(text(&test.store, "k").await, None);
    test.inner.put("k", "v").await.unwrap();
    assert_eq!(text(&test.store, "k").await.unwrap(), "v");
}

/// Runs each kind of write while a read of the old value is in flight.
#[tokio::test]
async fn slow_read_does_not_cache_value_older_than_write() {
    for mode in [bounded_staleness, revalidate] {
        for write in 0..5 {
            let test = mode();
            test.inner.put("k", "1").await.unwrap();
            let gate = test.faults.hold_reply(OperationKind::Get);
            let store = test.store.clone();
            let slow = tokio::spawn(async move { text(&store, "k").await });
            gate.arrived().await;
            let expected = match write {
                0 => test.store.put("k", "2").await.map(|_| Some("2")),
                1 => test.store.delete("k").await.map(|()| None),
                2 => test.store.increment("k", 1).await.map(|_| Some("2")),
                3 => {
                    let version = test.inner.head("k").await.unwrap().unwrap().version;
                    test.store.put("k", "2").if_match(version).await.map(|_| Some("2"))
                }
                _ => test.store.put_many([("k", "2")]).await.remove(0).map(|_| Some("2")),
            };
            let expected = expected.unwrap().map(str::to_owned);
            gate.open();
            assert_eq!(slow.await.unwrap().unwrap(), "1");
            assert_eq!(text(&test.store, "k").await, expected, "write {write}");
        }
    }
}

#[tokio::test]
async fn read_during_write_is_not_cached() {
    let test = bounded_staleness();
    test.inner.put("k", "old").await.unwrap();
    let gate = test.faults.hold(OperationKind::Put);
    let store = test.store.clone();
    let put = tokio::spawn(async move { store.put("k", "new").await });
    gate.arrived().await;
    assert_eq!(text(&test.store, "k").await.unwrap(), "old");
    gate.open();
    put.await.unwrap().unwrap();
    assert_eq!(text(&test.store, "k").await.unwrap(), "new");
}

#[tokio::test]
async fn read_started_during_write_is_not_joined_after_it() {
    let test = bounded_staleness();
    test.inner.put("k", "old").await.unwrap();
    let (put_gate, get_gate) =
        (test.faults.hold(OperationKind::Put), test.faults.hold_reply(OperationKind::Get));
    let (writer, reader) = (test.store.clone(), test.store.clone());
    let put = tokio::spawn(async move { writer.put("k", "new").await });
    put_gate.arrived().await;
    let slow = tokio::spawn(async move { text(&reader, "k").await });
    get_gate.arrived().await;
    put_gate.open();
    put.await.unwrap().unwrap();
    assert_eq!(text(&test.store, "k").await.unwrap(), "new");
    get_gate.open();
    assert_eq!(slow.await.unwrap().unwrap(), "old");
    assert_eq!(text(&test.store, "k").await.unwrap(), "new");
}

#[tokio::test]
async fn failed_or_cancelled_write_invalidates_entry() {
    let test = bounded_staleness();
    test.inner.put("k", "old").await.unwrap();
    text(&test.store, "k").await;
    test.faults.next(OperationKind::Put, Fault::LoseReply);
    assert!(test.store.put("k", "new").await.unwrap_err().is_indeterminate());
    assert_eq!(text(&test.store, "k").await.unwrap(), "new");

    let _gate = test.faults.hold_reply(OperationKind::Put);
    let store = test.store.clone();
    assert!(async { store.put("k", "newer").await }.now_or_never().is_none());
    assert_eq!(text(&test.store, "k").await.unwrap(), "newer");
}

#[tokio::test]
async fn conflict_invalidates_entry() {
    let test = bounded_staleness();
    test.inner.put("k", "1").await.unwrap();
    text(&test.store, "k").await;
    test.inner.put("k", "2").await.unwrap();
    let conflict = {
        let version = test.store.head("k").await.unwrap().unwrap().version;
        test.store.put("k", "3").if_match(version).await.unwrap_err()
    };
    assert_eq!(conflict.kind(), ErrorKind::Conflict);
    assert_eq!(text(&test.store, "k").await.unwrap(), "2");
}

#[tokio::test]
async fn concurrent_reads_of_key_share_request() {
    let test = bounded_staleness();
    test.inner.put("k", "v").await.unwrap();
    let gate = test.faults.hold_reply(OperationKind::Get);
    let reads = join_all((0..10).map(|_| text(&test.store, "k")));
    let (read, ()) = tokio::join!(reads, async {
        gate.arrived().await;
        gate.open();
    });
    assert!(read.iter().all(|text| text.as_deref() == Some("v")));
    assert_eq!(test.metrics.snapshot().requests(OperationKind::Get), 1);
}

#[tokio::test]
async fn read_does_not_join_request_older_than_max_age() {
    let test = bounded_staleness();
    test.inner.put("k", "old").await.unwrap();
    let gate = test.faults.hold_reply(OperationKind::Get);
    let store = test.store.clone();
    let slow = tokio::spawn(async move { text(&store, "k").await });
    gate.arrived().await;
    test.inner.put("k", "new").await.unwrap();
    test.clock.advance(AGE);
    let second = text(&test.store, "k");
    let (second, ()) = tokio::join!(second, async { gate.open() });
    assert_eq!(second.unwrap(), "new");
    slow.await.unwrap();
}

#[tokio::test]
async fn panic_in_shared_request_fails_all_waiting_reads() {
    let cache = Cache::bounded_staleness(CAPACITY, AGE);
    let in_flight = InFlight::<()>::new(super::entries::CacheEntries::new(&cache));
    let key = Key::new("k").unwrap();
    let first = in_flight.share(&key, ShareRule::StartedWithin(AGE), |_| async { panic!("as planned") });
    let second = in_flight.share(&key, ShareRule::StartedWithin(AGE), |_| async { unreachable!("it joins") });
    assert!(first.await.is_err() && second.await.is_err());
    assert_eq!(in_flight.key_count(), 0);
}

#[tokio::test]
async fn revalidating_read_does_not_join_running_request() {
    let test = revalidate();
    test.inner.put("k", "old").await.unwrap();
    let gate = test.faults.hold_reply(OperationKind::Get);
    let early = tokio::spawn({
        let store = test.store.clone();
        async move { text(&store, "k").await }
    });
    gate.arrived().await;
    // The running read has received the old value. Reads that start now must return the new one.
    test.inner.put("k", "new").await.unwrap();
    let second = join_all((0..10).map(|_| text(&test.store, "k")));
    let (second, ()) = tokio::join!(second, async { gate.open() });
    assert_eq!(early.await.unwrap().unwrap(), "old");
    assert!(second.iter().all(|text| text.as_deref() == Some("new")), "{second:?}");
    assert_eq!(test.metrics.snapshot().requests(OperationKind::Get), 2);
}

#[tokio::test]
async fn cancelled_read_does_not_cancel_shared_request() {
    let test = bounded_staleness();
    test.inner.put("k", "v").await.unwrap();
    let gate = test.faults.hold_reply(OperationKind::Get);
    let mut first = Box::pin(text(&test.store, "k"));
    assert!(first.as_mut().now_or_never().is_none());
    let second = tokio::spawn({
        let store = test.store.clone();
        async move { text(&store, "k").await }
    });
    gate.arrived().await;
    tokio::task::yield_now().await;
    drop(first);
    gate.open();
    assert_eq!(second.await.unwrap().unwrap(), "v");
    assert_eq!(test.metrics.snapshot().requests(OperationKind::Get), 1);
}

#[tokio::test]
async fn failed_read_is_not_cached() {
    let test = bounded_staleness();
    test.inner.put("k", "v").await.unwrap();
    test.faults.next(OperationKind::Get, Fault::LoseRequest);
    assert_eq!(test.store.get("k").await.unwrap_err().kind(), ErrorKind::Unavailable);
    assert_eq!(text(&test.store, "k").await.unwrap(), "v");
}

#[tokio::test]
async fn range_of_cached_value_needs_no_request() {
    let test = bounded_staleness();
    test.inner.put("k", "0123456789").await.unwrap();
    let partition = |range: ByteRange| {
        let store = &test.store;
        async move { store.get("k").range(range).await.map(Option::unwrap) }
    };
    // The value is not cached, so the range is read from the store.
    assert_eq!(partition((2..4).into()).await.unwrap().text().await.unwrap(), "23");
    text(&test.store, "k").await;
    let requests = test.metrics.snapshot().total();
    for (range, expected) in [((2..4).into(), "23"), ((8..).into(), "89"), (ByteRange::Suffix(3), "789")] {
        let object = partition(range).await.unwrap();
        assert_eq!(object.metadata.size, 10);
        assert_eq!(object.text().await.unwrap(), expected);
    }
    assert_eq!(partition((11..).into()).await.unwrap_err().kind(), ErrorKind::InvalidInput);
    assert_eq!(test.metrics.snapshot().total(), requests);
}

#[tokio::test]
async fn conditional_get_of_current_version_is_not_modified() {
    for mode in [bounded_staleness, revalidate] {
        let test = mode();
        let version = test.inner.put("k", "v").await.unwrap();
        for _ in 0..2 {
            let result = test.store.get("k").if_none_match(version.clone()).await.unwrap();
            assert!(matches!(result, GetResult::NotModified), "{result:?}");
        }
        let next = test.inner.put("k", "w").await.unwrap();
        test.clock.advance(AGE);
        let result = test.store.get("k").if_none_match(version.clone()).await.unwrap();
        assert_eq!(result.found().unwrap().version(), &next);
    }
}

#[tokio::test]
async fn value_over_size_limit_is_not_cached() {
    let test = setup(Cache::bounded_staleness(CAPACITY, AGE).max_value_bytes(100));
    test.inner.put("k", vec![b'x'; 101]).await.unwrap();
    let reads = join_all((0..5).map(|_| text(&test.store, "k"))).await;
    assert!(reads.iter().all(|text| text.as_ref().unwrap().len() == 101));
    test.inner.put("k", "new").await.unwrap();
    assert_eq!(text(&test.store, "k").await.unwrap(), "new");
}

#[tokio::test]
async fn cache_over_capacity_evicts_entries() {
    let test = bounded_staleness();
    for n in 0..2_000 {
        test.inner.put(format!("k{n}"), vec![7; 1_000]).await.unwrap();
        test.store.get(format!("k{n}")).await.unwrap();
    }
    let stats = test.cache.stats();
    assert!(stats.evictions > 1_000, "{stats:?}");
    assert!(format!("{:?}", test.store).contains("of 1048576 bytes"), "{:?}", test.store);
}

#[tokio::test]
async fn idle_entry_expires() {
    let idle = Duration::from_secs(2);
    let test = setup(Cache::bounded_staleness(CAPACITY, AGE).time_to_idle(idle));
    test.inner.put("k", "v").await.unwrap();
    for _ in 0..4 {
        text(&test.store, "k").await;
        test.clock.advance(idle / 2);
    }
    assert_eq!(test.cache.stats().loads, 1);
    test.clock.advance(idle);
    text(&test.store, "k").await;
    assert_eq!(test.cache.stats().loads, 2);
}

#[tokio::test]
async fn batch_of_gets_requests_only_missing_values() {
    for (mode, entries) in [(bounded_staleness as fn() -> CacheSetup, 2), (revalidate, 3)] {
        let test = mode();
        assert!(test.inner.put_many([("a", "1"), ("b", "22"), ("c", "333")]).await.iter().all(Result::is_ok));
        text(&test.store, "a").await;
        let before = test.metrics.snapshot();
        for round in 0..2 {
            let found = test.store.get_many(["a", "b", "none"]).await;
            let sizes: Vec<_> =
                found.into_iter().map(|found| found.unwrap().map(|object| object.metadata.size)).collect();
            assert_eq!(sizes, [Some(1), Some(2), None], "round {round}");
            if round == 0 {
                assert_eq!(test.metrics.snapshot().since(&before).batch_entries, entries);
            }
        }
        let key = Key::new("a").unwrap();
        let range = Operation::Get(key, GetOptions::default().range(0..0));
        let results = test.store.batch(vec![range], leasehold_core::BatchOptions::default()).await;
        assert!(results[0].is_ok());
        // The batch has cached the value.
        let requests = test.metrics.snapshot().bytes_out;
        text(&test.store, "b").await;
        assert_eq!(test.metrics.snapshot().bytes_out, requests);
    }
}

#[tokio::test]
async fn batch_with_write_invalidates_entry() {
    let test = bounded_staleness();
    test.inner.put("k", "old").await.unwrap();
    text(&test.store, "k").await;
    let key = Key::new("k").unwrap();
    let operations = vec![
        Operation::Put(key.clone(), Body::from("new"), Default::default()),
        Operation::Get(key, GetOptions::default()),
    ];
    test.store
        .batch(operations, Default::default())
        .await
        .into_iter()
        .for_each(|result| drop(result.unwrap()));
    assert_eq!(text(&test.store, "k").await.unwrap(), "new");
}

#[tokio::test]
async fn idle_keys_take_no_memory() {
    let cache = Cache::bounded_staleness(CAPACITY, AGE);
    let in_flight = InFlight::<()>::new(super::entries::CacheEntries::new(&cache));
    let key = Key::new("k").unwrap();
    let (write, read) = (in_flight.invalidate(&key), in_flight.start_read(&key));
    let mut flight = in_flight.share(&key, ShareRule::StartedWithin(AGE), |read| async move {
        drop(read);
        std::future::pending().await
    });
    let joined = in_flight.share(&key, ShareRule::StartedWithin(AGE), |_| async { unreachable!("it joins") });
    assert!((&mut flight).now_or_never().is_none());
    assert_eq!(in_flight.key_count(), 1);
    drop((write, read, flight, joined));
    assert_eq!(in_flight.key_count(), 0);
}

#[tokio::test]
async fn bounded_staleness_does_not_support_watch() {
    let inner = Store::new(Memory::new());
    let scope = WatchScope::Key(Key::new("k").unwrap());
    let revalidating = inner.clone().layer(Cache::revalidate(CAPACITY));
    assert!(revalidating.capabilities().supports(Capability::Watch));
    assert!(revalidating.adapter().watch(&scope).await.unwrap().is_some());
    // A notified watcher would read the old value from the cache and wait again.
    let stale = inner.layer(Cache::bounded_staleness(CAPACITY, AGE));
    assert!(!stale.capabilities().supports(Capability::Watch));
    assert!(stale.adapter().watch(&scope).await.unwrap().is_none());
}

#[tokio::test]
async fn calls_that_write_decide_by_the_stored_value() {
    let CacheSetup { inner, store, .. } = setup(Cache::bounded_staleness(CAPACITY, AGE));
    let cache_and_replace = async |old: &'static str, new: &'static str| {
        store.put("k", old).await.unwrap();
        assert_eq!(text(&store, "k").await.unwrap(), old);
        inner.put("k", new).await.unwrap();
    };
    cache_and_replace("old", "new").await;
    assert!(store.compare_and_swap("k", "new", "newer").await.unwrap());

    cache_and_replace("old", "new").await;
    assert!(!store.compare_and_swap("k", "old", "newer").await.unwrap());
    // A loop of reads and swaps would otherwise fail until the entry expires.
    assert_eq!(text(&store, "k").await.unwrap(), "new");

    cache_and_replace("old", "new").await;
    assert_eq!(store.update("k", |_| leasehold_core::Change::Keep).await.unwrap().unwrap(), "new");

    cache_and_replace("no number", "1").await;
    let (key, backoff) = (Key::new("k").unwrap(), leasehold_core::Backoff::default());
    let sum = leasehold_core::increment_with_cas(&**store.adapter(), &key, 1, &backoff, store.environment());
    assert_eq!(sum.await.unwrap(), 2);
}

#[tokio::test]
async fn small_value_does_not_keep_its_receive_buffer() {
    let CacheSetup { inner, store, cache, .. } = bounded_staleness();
    let buffer = leasehold_core::Bytes::from(vec![7; 1 << 20]);
    for key in ["get", "batch"] {
        inner.put(key, buffer.slice(..10)).await.unwrap();
    }
    store.get("get").await.unwrap();
    drop(
        store
            .batch(
                vec![Operation::Get(Key::new("batch").unwrap(), GetOptions::default())],
                Default::default(),
            )
            .await,
    );
    for key in ["get", "batch"] {
        inner.delete(key).await.unwrap();
        assert!(text(&store, key).await.is_some(), "{:?}", cache.stats());
    }
    assert!(buffer.is_unique());
}
