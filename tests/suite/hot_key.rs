//! Many tasks of one process change one key of a bucket, in simulated time.

use std::time::Duration;

use futures_util::{
    FutureExt,
    future::{join, join_all},
};
use leasehold::{
    Capabilities, Change, ErrorKind, Result, StorageAdapter, Store, Value,
    adapter::increment_with_cas,
    async_trait,
    layers::{Fault, FaultInjection, Metrics, OperationKind},
    memory::Memory,
};
use leasehold_testkit::{Hooked, Hooks, TestClock, text};
use tokio::time::{Instant, sleep, timeout};

const LATENCY: Duration = Duration::from_millis(30);
const SECOND: Duration = Duration::from_secs(1);

/// A store that cannot add.
struct Bucket(Store);

#[async_trait]
impl Hooks for Bucket {
    fn inner(&self) -> &dyn StorageAdapter {
        &**self.0.adapter()
    }

    fn capabilities(&self) -> Capabilities {
        self.0.capabilities().with_single_puts()
    }

    async fn increment(&self, key: &leasehold::Key, delta: i64) -> Result<i64> {
        increment_with_cas(self.inner(), key, delta, &Default::default(), self.0.environment()).await
    }
}

/// The connection of one process.
struct Client {
    store: Store,
    faults: FaultInjection,
    calls: Metrics,
}

fn connect(server: &Memory, latency: Duration) -> Client {
    let environment = TestClock::paused().environment();
    let (faults, calls) =
        (FaultInjection::new().with_environment(environment.clone()).latency(latency), Metrics::new());
    let below = Store::new(server.clone()).with_environment(environment.clone()).layer(faults.clone());
    let store = Store::new(Hooked(Bucket(below.layer(calls.clone())))).with_environment(environment);
    Client { store, faults, calls }
}

fn far() -> Client {
    connect(&Memory::new(), LATENCY)
}

async fn add_one(store: &Store, key: &str) -> Result<i64> {
    Ok(store
        .update_json(key, |old: Option<i64>| Change::Put(old.unwrap_or(0) + 1))
        .await?
        .expect("it was put"))
}

async fn timed<T>(work: impl Future<Output = T>) -> (T, Duration) {
    let start = Instant::now();
    (work.await, start.elapsed())
}

#[tokio::test(start_paused = true)]
async fn increments_share_writes_and_receive_their_own_sums() {
    let Client { store, calls, .. } = far();
    let task = |_| {
        let store = store.clone();
        tokio::spawn(async move {
            let mut sums = Vec::new();
            for _ in 0..20 {
                sums.push(store.increment("n", 1).await.unwrap());
            }
            assert!(sums.is_sorted());
            sums
        })
    };
    let (sums, time) = timed(join_all((0..64).map(task))).await;
    let mut sums = Vec::from_iter(sums.into_iter().flat_map(Result::unwrap));
    sums.sort_unstable();
    assert_eq!(sums, Vec::from_iter(1..=1280));
    println!("{:.0} a second, {} requests", 1280.0 / time.as_secs_f64(), calls.snapshot().total());
    assert!(calls.snapshot().total() <= 2 * 22);
}

#[tokio::test(start_paused = true)]
async fn increments_of_both_signs_see_only_sums_that_were_possible() {
    let Client { store, .. } = far();
    let sums = join_all([1, 5, -1, 7, -2].map(|delta| store.increment("n", delta))).await;
    assert_eq!(Vec::from_iter(sums.into_iter().map(Result::unwrap)), [1, 6, 12, 13, 10]);
}

#[tokio::test(start_paused = true)]
async fn increments_go_singly_after_an_overflow() {
    let Client { store, .. } = far();
    store.put("n", (i64::MAX - 3).to_string()).await.unwrap();
    let results = join_all([1, 1, 5, 1, i64::MAX].map(|delta| store.increment("n", delta))).await;
    let kinds = Vec::from_iter(results.iter().map(|result| result.as_ref().err().map(|it| it.kind())));
    let overflow = Some(ErrorKind::InvalidInput);
    assert_eq!(kinds, [None, None, overflow, None, overflow]);
    assert_eq!(text(&store, "n").await.unwrap(), i64::MAX.to_string());
}

#[tokio::test(start_paused = true)]
async fn unknown_outcome_reaches_each_caller_of_the_write() {
    let Client { store, faults, .. } = far();
    let first = async {
        store.increment("n", 1).await.unwrap();
        faults.next(OperationKind::Put, Fault::LoseReply);
    };
    let ((), results) = join(first, join_all([(); 3].map(|()| store.increment("n", 1)))).await;
    assert!(results.iter().all(|result| result.as_ref().unwrap_err().is_indeterminate()));
    assert_eq!(text(&store, "n").await.unwrap(), "4");
}

#[tokio::test(start_paused = true)]
async fn shared_write_outlasts_its_cancelled_and_stalled_callers() {
    let Client { store, .. } = far();
    let (first, cancelled) = (store.increment("n", 1), timeout(LATENCY * 7 / 2, store.increment("n", 1)));
    let mut stalled = Box::pin(store.increment("n", 1));
    let last = async {
        assert!((&mut stalled).now_or_never().is_none());
        store.increment("n", 1).await.unwrap()
    };
    let ((_, cancelled, last), time) = timed(async { tokio::join!(biased; first, cancelled, last) }).await;
    assert_eq!((cancelled.is_err(), last, time), (true, 4, 4 * LATENCY));
    assert_eq!(stalled.await.unwrap(), 3);
}

#[tokio::test(start_paused = true)]
async fn updates_through_clones_and_namespaces_need_two_requests() {
    let Client { store, calls, .. } = far();
    let (outer, inner) =
        (store.namespace("a").unwrap(), store.namespace("a").unwrap().namespace("b").unwrap());
    let handles = [(&store, "a/b/k"), (&store.clone(), "a/b/k"), (&outer, "b/k"), (&inner, "k")];
    let sums = join_all(handles.iter().cycle().take(64).map(|(store, key)| add_one(store, key))).await;
    assert_eq!(Vec::from_iter(sums.into_iter().map(Result::unwrap)), Vec::from_iter(1..=64));
    assert_eq!(calls.snapshot().total(), 128);
}

#[tokio::test(start_paused = true)]
async fn other_keys_and_records_take_no_turns() {
    let Client { store, .. } = far();
    let read =
        async |key: &str| store.update(leasehold::Key::new(key).unwrap(), |_| Change::Keep).await.unwrap();
    assert_eq!(timed(join_all(["a", "b", "_locks/a", "_locks/a"].map(read))).await.1, LATENCY);
}

#[tokio::test(start_paused = true)]
async fn waiters_share_only_a_read_that_began_after_them() {
    let server = Memory::new();
    let Client { store, faults, calls } = connect(&server, LATENCY);
    let (read, reply) = (|| store.update("k", |_| Change::Keep), faults.hold_reply(OperationKind::Get));
    let later = async {
        reply.arrived().await;
        Store::new(server.clone()).put("k", "new").await.unwrap();
        join(join_all((0..63).map(|_| read())), async { reply.open() }).await.0
    };
    let (first, later) = join(read(), later).await;
    assert_eq!(first.unwrap(), None);
    assert!(later.into_iter().all(|value| value.unwrap().unwrap() == "new"));
    assert_eq!(calls.snapshot().total(), 2);
}

#[tokio::test(start_paused = true)]
async fn swaps_that_fail_wait_for_no_other() {
    let Client { store, calls, .. } = far();
    let swap = async |_| store.compare_and_swap("k", Value::ABSENT, "v").await.unwrap();
    let (swapped, time) = timed(join_all((0..64).map(swap))).await;
    assert_eq!((swapped.iter().filter(|it| **it).count(), time), (1, 3 * LATENCY));
    assert_eq!(calls.snapshot().requests(OperationKind::Put), 1);
    assert_eq!(timed(join_all((0..64).map(swap))).await, (vec![false; 64], LATENCY));
}

#[tokio::test(start_paused = true)]
async fn outage_ends_all_waiters_after_two_failed_requests() {
    for kind in [OperationKind::Get, OperationKind::Put] {
        let Client { store, faults, calls } = far();
        faults.times(100, kind, Fault::LoseReply);
        let results = join_all((0..64).map(|_| add_one(&store, "k"))).await;
        let errors = Vec::from_iter(results.into_iter().map(Result::unwrap_err));
        assert!(errors.iter().all(|error| error.is_outage()));
        // Only the callers whose writes were sent have an unknown outcome.
        let unknown = errors.iter().filter(|error| error.is_indeterminate()).count();
        let expected = if kind == OperationKind::Put { (2, 5) } else { (0, 2) };
        assert_eq!((unknown, calls.snapshot().total()), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn one_failed_write_fails_no_other_update() {
    let Client { store, faults, .. } = far();
    faults.times(1, OperationKind::Put, Fault::LoseReply);
    let results = join_all((0..100).map(|_| add_one(&store, "k"))).await;
    assert_eq!(results.iter().filter(|result| result.is_err()).count(), 1);
    assert_eq!(text(&store, "k").await.unwrap(), "100");
}

#[tokio::test(start_paused = true)]
async fn failed_write_does_not_fail_updates_that_only_read() {
    let Client { store, faults, .. } = far();
    faults.times(100, OperationKind::Put, Fault::LoseReply);
    let keep = (0..31).map(|_| store.update("k", |_| Change::Keep));
    let (written, kept) = join(add_one(&store, "k"), join_all(keep)).await;
    assert!(written.is_err() && kept.iter().all(Result::is_ok));
}

#[tokio::test(start_paused = true)]
async fn slow_updates_pass_stalled_ones_and_still_take_turns() {
    let Client { store, calls, .. } = connect(&Memory::new(), 5 * SECOND);
    let mut stalled = [(); 5].map(|()| Box::pin(add_one(&store, "k")));
    assert!(stalled.iter_mut().all(|update| update.now_or_never().is_none()));
    let (results, time) = timed(join_all([(); 20].map(|()| add_one(&store, "k")))).await;
    assert!(results.iter().all(Result::is_ok) && time <= 202 * SECOND, "{time:?}");
    assert_eq!(calls.snapshot().requests(OperationKind::Put), 20);
    join_all(stalled).await;
    assert_eq!(text(&store, "k").await.unwrap(), "25");
}

#[tokio::test(flavor = "multi_thread")]
async fn update_inside_the_function_of_an_update_ends() {
    let (store, runtime) = (Store::new(Memory::new()), tokio::runtime::Handle::current());
    let outer = store.update_json("k", |old: Option<i64>| {
        if old.is_none() {
            tokio::task::block_in_place(|| runtime.block_on(add_one(&store, "k"))).unwrap();
        }
        Change::Put(old.unwrap_or(0) + 10)
    });
    assert_eq!(outer.await.unwrap(), Some(11));
}

#[tokio::test(start_paused = true)]
async fn busy_process_does_not_starve_another_one() {
    let server = Memory::new();
    let (busy, other) = (connect(&server, LATENCY).store, connect(&server, LATENCY).store);
    let task = async |_| {
        while add_one(&busy, "k").await.is_ok() {}
    };
    let updates = async {
        for number in 0..20 {
            sleep(LATENCY * number / 7).await;
            add_one(&other, "k").await.unwrap();
        }
    };
    tokio::select! {
        _ = join_all((0..64).map(task)) => panic!("the busy process has failed"),
        () = updates => {}
    }
}

#[tokio::test(start_paused = true)]
async fn transactions_take_turns_and_a_failed_commit_spares_the_others() {
    let environment = TestClock::paused().environment();
    let (faults, calls) = (FaultInjection::new().with_environment(environment.clone()), Metrics::new());
    let store = Store::new(Memory::new()).with_environment(environment);
    let store = store.layer(faults.clone().latency(LATENCY)).layer(calls.clone());
    faults.next(OperationKind::Batch, Fault::LoseRequest);
    // The key that all of them write is not the first one.
    let order = |number: u32| {
        store.transaction(move |tx| async move {
            tx.put(format!("orders/{number}"), "tea")?;
            let total: u32 = tx.get_json("total").await?.unwrap_or(0);
            tx.put_json("total", &(total + 1))
        })
    };
    let results: Vec<Result<()>> = join_all((0..64).map(order)).await;
    assert_eq!((results.iter().flatten().count(), store.get_json("total").await.unwrap()), (63, Some(63)));
    assert!(calls.snapshot().total() < 64 * 5, "{}", calls.snapshot().total());
}

#[tokio::test(start_paused = true)]
async fn transactions_do_not_wait_for_the_timeouts_of_each_other() {
    let environment = TestClock::paused().environment();
    let faults = FaultInjection::new().with_environment(environment.clone()).latency(SECOND);
    let store = Store::new(Memory::new()).with_environment(environment).layer(faults.clone());
    faults.times(64, OperationKind::Batch, Fault::LoseRequest);
    let add = |()| {
        store.transaction(|tx| async move { tx.put_json("n", &(tx.get_json("n").await?.unwrap_or(0) + 1)) })
    };
    let (results, time): (Vec<Result<()>>, _) = timed(join_all([(); 64].map(add))).await;
    assert!(results.iter().all(Result::is_err) && time < 8 * SECOND, "{time:?}");
}
