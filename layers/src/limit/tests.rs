use futures_util::{
    TryStreamExt,
    future::{join, join_all},
};
use leasehold_core::{
    Capabilities, Capability, Entry, Key, ListOptions, Middleware, Store, async_trait, list_with_sizes,
};
use leasehold_memory::Memory;

use super::*;
use crate::{FaultInjection, OperationKind};

#[test]
fn rate_limiter_after_burst_spaces_calls_evenly() {
    let second = Duration::from_secs(1);
    let rate = RateLimiter { interval: second / 10, burst: second / 5, next: Mutex::default() };
    let (now, mut next) = (second * 100, Duration::ZERO);
    let mut reserve = |calls| {
        let start;
        (start, next) = rate.schedule(next, now, calls);
        start.as_millis() as i64 - 100_000
    };
    // Three calls start immediately, and the next one waits. The batch of ten takes one second.
    assert_eq!([1, 1, 1, 1, 10, 1].map(&mut reserve), [-200, -100, 0, 100, 200, 1_200]);
}

#[tokio::test]
async fn cancelled_call_does_not_use_up_rate() {
    let store = Store::new(Memory::new()).layer(Limit::new().per_second(1, 1));
    store.put("k", "v").await.unwrap();
    for _ in 0..100 {
        assert!(futures_util::FutureExt::now_or_never(store.put("k", "v").into_future()).is_none());
    }
    // If the cancelled calls counted, this one would have to wait for 100 seconds.
    store.put("k", "v").await.unwrap();
}

#[tokio::test]
async fn list_counts_as_one_call() {
    let inner = Store::new(Memory::new());
    assert!(inner.put_many((0..1_000).map(|n| (format!("{n}"), ""))).await.iter().all(Result::is_ok));
    let limit = Limit::new().per_second(1, 1).max_wait(Duration::ZERO);
    assert_eq!(inner.layer(limit).list("").await.unwrap().len(), 1_000);
}

/// A store whose lists lack exact sizes, and wait for a page after each 20 entries.
struct Paged;

#[async_trait]
impl Middleware for Paged {
    fn capabilities(&self, inner: Capabilities) -> Capabilities {
        inner.without(Capability::ExactListSizes)
    }

    fn list(&self, inner: &dyn StorageAdapter, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let pages = inner.list(options).chunks(20);
        let fetch = |page| async {
            tokio::task::yield_now().await;
            stream::iter(page)
        };
        pages.then(fetch).flatten().boxed()
    }
}

#[tokio::test]
async fn list_with_sizes_needs_only_one_permit() {
    let inner = Store::new(Memory::new());
    assert!(inner.put_many((0..50).map(|n| (format!("{n}"), ""))).await.iter().all(Result::is_ok));
    let limit = Limit::new().max_concurrent(1).max_wait(Duration::from_secs(5));
    let store = inner.layer(Paged.into_layer()).layer(limit);
    let entries: Vec<_> =
        list_with_sizes(store.adapter(), ListOptions::default()).try_collect().await.unwrap();
    assert_eq!(entries.len(), 50);
}

#[tokio::test]
async fn concurrent_calls_stay_within_limit() {
    let faults = FaultInjection::new();
    let gates: Vec<_> = (0..3).map(|_| faults.hold(OperationKind::Put)).collect();
    let store = Store::new(Memory::new()).layer(faults).layer(Limit::new().max_concurrent(2));
    let puts = join_all((0..3).map(|n| store.put(format!("k{n}"), "v").into_future()));
    let looks = async {
        gates[0].arrived().await;
        gates[1].arrived().await;
        tokio::task::yield_now().await;
        assert!(!gates[2].has_arrived());
        gates.iter().for_each(|gate| gate.open());
    };
    let (written, ()) = join(puts, looks).await;
    written.into_iter().for_each(|version| drop(version.unwrap()));
    assert!(gates[2].has_arrived());
}

#[tokio::test]
async fn call_over_max_wait_is_throttled_and_not_sent() {
    let faults = FaultInjection::new();
    let gate = faults.hold(OperationKind::Put);
    let limit = Limit::new().max_concurrent(1).max_wait(Duration::from_millis(1));
    let store = Store::new(Memory::new()).layer(faults).layer(limit);
    let first = store.put("k", "v").into_future();
    let second = async {
        gate.arrived().await;
        let error = store.put("l", "v").await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Throttled);
        assert!(error.is_retryable() && !error.is_indeterminate() && error.key() == Some("l"), "{error}");
        let results = store.put_many([("m", "v"), ("n", "v")]).await;
        assert!(results.len() == 2 && results.iter().all(Result::is_err));
        assert!(store.list("").await.is_err());
        gate.open();
    };
    join(first, second).await.0.unwrap();
    assert_eq!(store.list("").await.unwrap().len(), 1);
}

#[tokio::test]
async fn cancelled_call_releases_its_permit() {
    let faults = FaultInjection::new();
    let _gate = faults.hold(OperationKind::Put);
    let store = Store::new(Memory::new()).layer(faults).layer(Limit::new().max_concurrent(1));
    assert!(futures_util::FutureExt::now_or_never(store.put("k", "v").into_future()).is_none());
    store.put("k", "v").await.unwrap();
}

#[tokio::test]
async fn call_that_is_not_polled_stops_no_other() {
    let store = Store::new(Memory::new()).layer(Limit::new().per_second(50, 1));
    store.put("k", "v").await.unwrap();
    let mut idle = store.get("k").into_future();
    _ = futures_util::FutureExt::now_or_never(&mut idle);
    store.put("k", "v").await.unwrap();
}

#[tokio::test]
async fn name_of_a_lock_does_not_escape_the_limits() {
    let limited = |limit: Limit| Store::new(Memory::new()).layer(limit.max_wait(Duration::from_millis(1)));
    let store = limited(Limit::new().per_second(1, 1));
    store.put(Key::new("_locks/a").unwrap(), "v").await.unwrap();
    for key in ["_locks/a", "k"] {
        assert_eq!(store.put(Key::new(key).unwrap(), "v").await.unwrap_err().kind(), ErrorKind::Throttled);
    }

    let store = limited(Limit::new().max_concurrent(1));
    let endless = || leasehold_core::Body::from_stream(stream::pending().boxed(), None);
    let mut first = store.put(Key::new("_locks/a").unwrap(), endless()).into_future();
    assert!(futures_util::FutureExt::now_or_never(&mut first).is_none());
    assert_eq!(
        store.put(Key::new("_locks/b").unwrap(), endless()).await.unwrap_err().kind(),
        ErrorKind::Throttled
    );
    store.put(Key::new("_locks/b").unwrap(), "v").await.unwrap();
}

#[tokio::test]
async fn renewals_do_not_wait_behind_requests_for_locks() {
    let inner = Store::new(Memory::new());
    let limit = Limit::new().per_second(1, 1).max_wait(Duration::from_millis(1));
    let store = inner.clone().layer(limit);
    store.head("_locks/job").await.unwrap();
    assert_eq!(store.head("_locks/job").await.unwrap_err().kind(), ErrorKind::Throttled);
    for key in ["_locks/lease", "_locks/.sessions/id"] {
        let key = &Key::new(key).unwrap();
        let version = inner.put(key, "first").await.unwrap();
        let version = store.put(key, "second").if_match(version).await.unwrap();
        assert_eq!(store.put(key, "third").if_match(version).await.unwrap_err().kind(), ErrorKind::Throttled);
    }
}

/// Repeats a kind of call on each key for two minutes, at 20 calls per second in all.
///
/// Returns the number of calls for each key. No call may be refused.
async fn calls_in_two_minutes(loads: &[(&str, Priority)]) -> Vec<u32> {
    let environment = leasehold_testkit::TestClock::paused().environment();
    let limit = Limit::new().per_second(20, 1).max_wait(Duration::from_secs(2));
    let inner = Store::new(Memory::new());
    let store = inner.clone().layer(limit.with_environment(environment.clone()));
    let repeat = async |&(key, priority): &(&str, Priority)| {
        let key = &Key::new(key).unwrap();
        let (mut version, mut calls) = (inner.put(key, "").await.unwrap(), 0);
        while environment.clock.monotonic() < Duration::from_secs(120) {
            match priority {
                Priority::Normal | Priority::Record => drop(store.head(key).await.unwrap()),
                _ => version = store.put(key, "").if_match(version).await.unwrap(),
            }
            calls += 1;
        }
        calls
    };
    let calls = join_all(loads.iter().map(repeat)).await;
    assert!((2_300..2_450).contains(&calls.iter().sum::<u32>()), "{calls:?}");
    calls
}

#[tokio::test(start_paused = true)]
async fn busy_logs_and_locks_starve_no_other_call() {
    let (get, log) = (("k", Priority::Normal), ("_cluster/logs/a/0/0/slots/1", Priority::Record));
    let lease = ("_locks/a", Priority::Update);
    for (loads, least) in [
        (&[get, log, log][..], &[800, 500, 500][..]),
        (&[get, lease], &[500, 1_700]),
        (&[get, log, lease], &[250, 250, 1_700]),
        // Alone, each kind has the whole rate.
        (&[log], &[2_300]),
        (&[lease], &[2_300]),
    ] {
        let calls = calls_in_two_minutes(loads).await;
        assert!(calls.iter().zip(least).all(|(calls, least)| calls >= least), "{loads:?}: {calls:?}");
    }
}
