//! The cells of one lease: shared puts, failures, callers and eviction.

use std::{
    collections::HashMap,
    panic::resume_unwind,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures_util::{FutureExt, StreamExt, future::join_all};
use leasehold_coordination::{Cell, FencedStore, Lease, Locks, Node, TokioClock};
use leasehold_core::{
    Body, Capability, Change, Error, ErrorKind, Key, Middleware, PutOptions, Result, StorageAdapter, Store,
    Version, async_trait,
};
use leasehold_layers::{FaultInjection, OperationKind};
use leasehold_memory::Memory;
use leasehold_testkit::callers::{across_runtimes, outside_tokio};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::mpsc::unbounded_channel,
    time::{Instant, sleep},
};

use crate::support::{Fault, Probe, TTL, connect, take};

const LATENCY: Duration = Duration::from_millis(30);

/// A lease, and a store with 30 ms for a request that has only the data of the test.
struct World {
    locks: Store,
    lease: Lease,
    probe: Probe,
    data: Store,
}

impl World {
    async fn new() -> Self {
        let (probe, locks) = (Probe::new(), Store::new(Memory::new()).with_clock(TokioClock::new()));
        let network = FaultInjection::new().latency(LATENCY).with_environment(locks.environment().clone());
        let data = probe.store().with_environment(locks.environment().clone()).layer(network);
        Self { lease: take(&connect(&locks, "a").await, "l").await, locks, probe, data }
    }

    async fn hand_over(self) -> Self {
        self.lease.release().await.unwrap();
        Self { lease: take(&connect(&self.locks, "b").await, "l").await, ..self }
    }

    fn fenced(&self) -> FencedStore {
        self.lease.fenced(self.data.clone())
    }

    fn cell<T>(&self) -> Cell<T> {
        self.fenced().cell("k").unwrap()
    }

    /// Returns the gets and the puts since the last call.
    fn requests(&self) -> (usize, usize) {
        let counts = self.probe.take();
        assert_eq!((counts.unconditional, counts.other), (0, 0));
        (counts.gets, counts.puts)
    }

    async fn stored(&self) -> Option<String> {
        let value = FencedStore::read_unfenced(&self.probe.beside().store(), "k").await.unwrap()?.value?;
        Some(String::from_utf8(value.into()).unwrap())
    }
}

async fn increment(cell: &Cell<u64>) -> Result<u64> {
    cell.update(|count| {
        *count += 1;
        *count
    })
    .await
}

async fn count(cell: &Cell<u64>) -> u64 {
    cell.read(|count| *count).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn cell_is_read_updated_and_deleted() {
    let world = World::new().await;
    let cell = world.cell();
    assert_eq!(join_all([&cell; 9].map(count)).await, [0; 9]);
    assert_eq!(world.requests(), (1, 0));
    let start = Instant::now();
    assert_eq!((increment(&cell).await.unwrap(), count(&cell).await), (1, 1));
    assert_eq!(
        (world.requests(), start.elapsed(), world.stored().await),
        ((0, 1), LATENCY, Some("1".into()))
    );
    cell.delete().await.unwrap();
    assert_eq!((count(&cell).await, world.requests(), world.stored().await), (0, (0, 1), None));
}

#[tokio::test(start_paused = true)]
async fn updates_during_a_put_share_the_next_one() {
    let world = World::new().await;
    let cell = world.cell();
    count(&cell).await;
    let later = async |number| {
        sleep(LATENCY / 2).await;
        // The first update is in flight.
        assert_eq!((count(&cell).await, increment(&cell).await.unwrap()), (0, number));
        assert_eq!(world.stored().await.unwrap(), "64");
    };
    let (first, _) = tokio::join!(increment(&cell), join_all((2..=64).map(later)));
    assert_eq!((first.unwrap(), world.requests()), (1, (1, 2)));
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Account {
    entries: Vec<String>,
    rate: f64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    limits: Vec<Option<f32>>,
}

#[tokio::test(start_paused = true)]
async fn failed_updates_spare_the_others_of_their_put() {
    let world = World::new().await;
    let cell = world.cell::<Account>();
    let update = async |entry: &'static str| {
        let result = cell.try_update(move |account| {
            account.entries.push(entry.into());
            match entry {
                "fails" => return Err(Error::conflict("no")),
                "panics" => resume_unwind(Box::new(())),
                "NaN" => account.rate = f64::NAN,
                "infinite" => account.limits.push(Some(f32::INFINITY)),
                "large" => account.entries.push("x".repeat(8 << 20)),
                _ => account.rate = 0.5,
            }
            Ok(account.entries.len())
        });
        result.await.map_err(|error| (error.kind(), error.is_indeterminate()))
    };
    let results = join_all(["a", "fails", "panics", "NaN", "b", "large", "infinite", "c"].map(update)).await;
    let [conflict, panic, invalid] =
        [ErrorKind::Conflict, ErrorKind::Unexpected, ErrorKind::InvalidInput].map(|kind| Err((kind, false)));
    assert_eq!(results, [Ok(1), conflict, panic, invalid, Ok(2), invalid, invalid, Ok(3)]);
    assert_eq!(world.stored().await.unwrap(), r#"{"entries":["a","b","c"],"rate":0.5}"#);
    assert_eq!(world.requests(), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn value_up_to_the_limit_is_stored_and_larger_one_can_shrink() {
    let world = World::new().await;
    let cell = world.cell::<String>();
    cell.update(|text| *text = "x".repeat((8 << 20) - 2)).await.unwrap();
    world.fenced().put_json("k", &"x".repeat(9 << 20)).await.unwrap();
    assert_eq!(cell.update(String::pop).await.unwrap(), Some('x'));
}

#[tokio::test(start_paused = true)]
async fn floats_keep_each_bit() {
    let (world, mut random) = (World::new().await, fastrand::Rng::with_seed(1));
    let floats = Vec::from_iter((0..1000).map(|_| random.f64() * 1e3));
    let (cell, expected) = (world.cell::<Vec<f64>>(), floats.clone());
    cell.update(move |stored| stored.clone_from(&floats)).await.unwrap();
    assert!(cell.read(|stored| *stored == expected).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn first_update_of_an_owner_puts_also_without_a_change() {
    let mut world = World::new().await;
    increment(&world.cell()).await.unwrap();
    for kind in ["keeps", "fails", "deletes", "deletes"] {
        world = world.hand_over().await;
        let cell = world.cell::<u64>();
        for expected in [(1, 1), (0, 0)] {
            world.requests();
            match kind {
                "keeps" => cell.update(|_| ()).await.unwrap(),
                "fails" => drop(cell.try_update(|_| Err::<(), _>(Error::conflict("no"))).await.unwrap_err()),
                _ => cell.delete().await.unwrap(),
            }
            assert_eq!(world.requests(), expected, "{kind}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn late_write_of_former_owner_appears_after_one_ttl() {
    let world = World::new().await;
    let old = world.cell();
    increment(&old).await.unwrap();
    world.probe.next_puts([Fault::Late, Fault::Denied]);
    assert!(increment(&old).await.unwrap_err().is_indeterminate());
    let world = world.hand_over().await;
    let cell = world.cell();
    assert_eq!(count(&cell).await, 1);
    world.probe.deliver().await.remove(0).unwrap();
    sleep(TTL * 9 / 10).await;
    assert_eq!(count(&cell).await, 1);
    sleep(TTL / 10).await;
    assert_eq!((count(&cell).await, increment(&cell).await.unwrap()), (2, 3));
    world.requests();
    sleep(TTL * 10).await;
    assert_eq!((count(&cell).await, world.requests()), (3, (1, 0)));
    assert_eq!(old.read(|_| ()).await.unwrap_err().kind(), ErrorKind::Fenced);
}

#[tokio::test(start_paused = true)]
async fn unknown_outcome_reaches_each_caller_and_is_settled_by_the_next() {
    let world = World::new().await;
    let cell = world.cell();
    cell.delete().await.unwrap();
    world.probe.next_puts([Fault::Late, Fault::Denied]);
    let (first, unchanged) = tokio::join!(increment(&cell), cell.update(|count| *count));
    assert!(first.unwrap_err().is_indeterminate() && unchanged.unwrap_err().is_indeterminate());
    world.requests();
    // The delete changes nothing, but the late put must not undo it.
    cell.delete().await.unwrap();
    assert_eq!(world.requests(), (1, 1));
    assert!(world.probe.deliver().await[0].is_err());
}

#[tokio::test(start_paused = true)]
async fn put_that_ends_after_the_ownership_has_an_unknown_outcome() {
    let world = World::new().await;
    let cell = world.cell();
    count(&cell).await;
    let release = async {
        sleep(LATENCY / 2).await;
        let (queued, released) = tokio::join!(biased; increment(&cell), world.lease.release());
        released.map(|()| queued.unwrap_err()).unwrap()
    };
    let (sent, queued) = tokio::join!(increment(&cell), release);
    let outcomes = [sent.unwrap_err(), queued].map(|error| (error.kind(), error.is_indeterminate()));
    assert_eq!(outcomes, [(ErrorKind::Fenced, true), (ErrorKind::Fenced, false)]);
}

#[tokio::test(start_paused = true)]
async fn cell_without_the_local_check_seals() {
    let world = World::new().await;
    let old = world.fenced().without_local_expiry_check().cell("k").unwrap();
    assert_eq!((count(&old).await, world.requests()), (0, (1, 1)));
    assert_eq!((count(&old).await, world.requests()), (0, (1, 0)));
    increment(&world.hand_over().await.cell()).await.unwrap();
    assert_eq!(old.read(|_| ()).await.unwrap_err().kind(), ErrorKind::Fenced);
}

#[tokio::test(start_paused = true)]
async fn each_handle_and_each_fenced_write_reach_the_same_entry() {
    let world = World::new().await;
    let inner = || world.lease.fenced(world.data.namespace("a").unwrap());
    let cells =
        [world.fenced().cell("a/k"), world.fenced().namespace("a").unwrap().cell("k"), inner().cell("k")];
    let cells = cells.map(Result::unwrap);
    join_all(cells.iter().map(increment)).await;
    assert_eq!((join_all(cells.iter().map(count)).await, world.requests()), (vec![3; 3], (1, 1)));
    let layered = world.data.namespace("a").unwrap().layer(FaultInjection::new());
    world.lease.fenced(layered).put("k", "4").await.unwrap();
    assert_eq!(count(&cells[0]).await, 4);
    inner().transaction(async |tx| tx.put("k", "5")).await.unwrap();
    assert_eq!(count(&cells[0]).await, 5);
    inner().delete("k").await.unwrap();
    assert_eq!(count(&cells[0]).await, 0);
}

#[tokio::test(start_paused = true)]
async fn same_key_in_another_store_is_another_cell() {
    let world = World::new().await;
    let (cell, other) = (world.cell(), world.lease.fenced(world.locks.clone()).cell("k").unwrap());
    let sums = join_all([&cell, &other, &cell].map(increment)).await;
    assert_eq!(Vec::from_iter(sums.into_iter().flatten()), [1, 1, 2]);
    assert_eq!((count(&other).await, count(&cell).await), (1, 2));
}

#[tokio::test(start_paused = true)]
async fn fenced_write_is_not_starved_by_a_hot_cell() {
    let world = World::new().await;
    let fenced = world.fenced();
    let cell = fenced.cell("k").unwrap();
    let hot = async { while increment(&cell).await.unwrap() < 1000 {} };
    let (_, sum) = tokio::join!(hot, async {
        sleep(LATENCY * 5).await;
        fenced.increment("k", 1000).await
    });
    assert!(sum.unwrap() < 1010);
}

#[tokio::test(start_paused = true)]
async fn damaged_cell_works_again_after_a_repair() {
    let world = World::new().await;
    let cell = world.cell::<u64>();
    increment(&cell).await.unwrap();
    let backup = world.data.get("k").await.unwrap().unwrap().bytes().await.unwrap();
    for is_fenced in [true, false] {
        world.fenced().put("k", "{").await.unwrap();
        if !is_fenced {
            world.data.put("k", "plain").await.unwrap();
        }
        let damaged = world.data.head("k").await.unwrap().unwrap().version;
        assert_eq!(cell.read(|_| ()).await.unwrap_err().kind(), ErrorKind::Corrupt);
        assert_eq!(increment(&cell).await.unwrap_err().kind(), ErrorKind::Corrupt);
        increment(&world.fenced().cell("other").unwrap()).await.unwrap();
        world.data.put("k", backup.clone()).if_match(damaged).await.unwrap();
        assert_eq!(count(&cell).await, 1);
    }
    world.fenced().put("k", "{").await.unwrap();
    cell.delete().await.unwrap();
    assert_eq!(count(&cell).await, 0);
}

#[tokio::test(start_paused = true)]
async fn name_in_a_folder_of_leasehold_is_refused() {
    let world = World::new().await;
    assert_eq!(world.fenced().cell::<u64>("_locks/l").unwrap_err().kind(), ErrorKind::InvalidInput);
    world.fenced().cell::<u64>("_locks").unwrap();
}

#[tokio::test(start_paused = true)]
async fn cancelled_and_stalled_callers_delay_no_other() {
    let world = World::new().await;
    let cell = world.cell();
    count(&cell).await;
    let [mut cancelled, mut stalled] = [&cell; 2].map(|cell| Box::pin(increment(cell)));
    assert!((&mut cancelled).now_or_never().is_none() && (&mut stalled).now_or_never().is_none());
    sleep(Duration::from_millis(1)).await;
    drop(cancelled);
    // This one is cancelled before its function runs.
    assert!(increment(&cell).now_or_never().is_none());
    let start = Instant::now();
    assert_eq!((increment(&cell).await.unwrap(), start.elapsed()), (3, Duration::from_millis(59)));
    assert_eq!(stalled.await.unwrap(), 2);
}

#[test]
fn cell_works_across_runtimes_and_without_one() {
    let start = async || {
        let store = Store::new(Memory::new());
        let locks = Locks::connect(store.clone(), Node::new("a").unwrap()).await.unwrap();
        let lock = locks.exclusive("l").await.unwrap();
        let cell =
            lock.fenced(store.layer(FaultInjection::new().latency(LATENCY))).unwrap().cell("k").unwrap();
        count(&cell).await;
        let (run, mut runs) = unbounded_channel();
        let update = cell.update(move |count| run.send(()).map(|()| *count += 1));
        // The task of the cell sends its put, and stays in this runtime.
        tokio::select! {
            biased;
            result = update => panic!("the put has no latency: {result:?}"),
            _ = runs.recv() => {}
        }
        (locks, lock, cell)
    };
    across_runtimes(start, async |(_locks, _lock, cell), _| {
        assert_eq!(increment(&cell).await.unwrap(), 2);
        assert_eq!(outside_tokio(async || increment(&cell).await).unwrap(), 3);
    });
}

#[test]
fn call_without_a_runtime_leaves_no_task() {
    outside_tokio(async || {
        let (locks, data) = (Store::new(Memory::new()), Store::new(Memory::new()));
        let lease = take(&connect(&locks, "a").await, "l").await;
        let cell = lease.fenced(data.clone()).cell("k").unwrap();
        assert_eq!((count(&cell).await, increment(&cell).await.unwrap()), (0, 1));
        drop(cell);
        assert_eq!(Arc::strong_count(data.adapter()), 1);
    });
}

#[tokio::test(start_paused = true)]
async fn calls_beyond_the_limit_of_the_queue_do_nothing() {
    let world = World::new().await;
    let cell = world.cell();
    let mut calls = Vec::from_iter((0..16_384).map(|_| Box::pin(increment(&cell))));
    assert!(calls.iter_mut().all(|call| call.now_or_never().is_none()));
    let error = increment(&cell).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Throttled && error.is_retryable());
    drop(calls.remove(0));
    assert_eq!((increment(&cell).await.unwrap(), world.requests()), (16_384, (1, 1)));
}

/// Accepts one put in a second, as R2 does for a key.
struct OneWriteASecond(Mutex<Instant>);

#[async_trait]
impl Middleware for OneWriteASecond {
    async fn put(
        &self,
        inner: &dyn StorageAdapter,
        key: &Key,
        body: Body,
        options: PutOptions,
    ) -> Result<Version> {
        if Instant::now() < *self.0.lock() {
            return Err(Error::new(ErrorKind::Throttled, "one write a second"));
        }
        *self.0.lock() = Instant::now() + Duration::from_secs(1);
        inner.put(key, body, options).await
    }
}

#[tokio::test(start_paused = true)]
async fn slow_store_gets_many_requests_and_delays_no_other() {
    let (world, latency, start) = (World::new().await, Duration::from_secs(2), Instant::now());
    let network = FaultInjection::new().latency(latency).with_environment(world.data.environment().clone());
    let slow = world.lease.fenced(world.probe.store().with_clock(TokioClock::new()).layer(network));
    let puts = join_all((0..2_000).map(async |number| slow.put(format!("{number}"), "").await.unwrap()));
    let beside = async { (world.fenced().put("k", "").await.unwrap(), start.elapsed()).1 };
    assert!(tokio::join!(biased; puts, beside).1 < latency && start.elapsed() < 10 * latency);
}

#[tokio::test(start_paused = true)]
async fn groups_grow_on_a_store_with_one_write_a_second() {
    let world = World::new().await;
    let store = world.data.clone().layer(OneWriteASecond(Instant::now().into()).into_layer());
    let cell = world.lease.fenced(store).cell("k").unwrap();
    let client = async |number: u64| {
        sleep(Duration::from_millis(number * 10)).await;
        increment(&cell).await.unwrap()
    };
    assert_eq!(join_all((0..3000).map(client)).await.into_iter().max(), Some(3000));
    assert!(world.requests().1 <= 32);
}

#[tokio::test(start_paused = true)]
async fn cells_beyond_the_limit_are_evicted_by_their_last_use() {
    let world = World::new().await;
    let fenced = world.fenced();
    fenced.set_max_cell_bytes(140_000);
    let cells = Vec::from_iter((0..200).map(|number| fenced.cell(number.to_string()).unwrap()));
    for cell in &cells {
        increment(cell).await.unwrap();
        count(&cells[0]).await;
    }
    world.requests();
    assert_eq!((count(&cells[0]).await, count(&cells[110]).await, world.requests()), (1, 1, (0, 0)));
    assert_eq!((count(&cells[90]).await, world.requests()), (1, (1, 0)));
}

#[tokio::test(start_paused = true)]
async fn value_is_parsed_once_and_dropped_with_the_ownership() {
    #[derive(Default, Serialize, Deserialize)]
    struct Tracked(#[serde(skip)] Arc<AtomicUsize>);
    let world = World::new().await;
    let cell = world.cell::<Tracked>();
    let reads = cell.read(|it| it.0.clone()).await.unwrap();
    cell.read(|it| it.0.fetch_add(1, Ordering::Relaxed)).await.unwrap();
    world.lease.release().await.unwrap();
    assert_eq!(Arc::into_inner(reads).map(AtomicUsize::into_inner), Some(1));
}

#[tokio::test(start_paused = true)]
async fn updates_keep_the_fields_of_a_newer_release() {
    let world = World::new().await;
    let newer = r#"{"entries":[],"rate":0.0,"coupon":"tea"}"#;
    world.fenced().put("k", newer).await.unwrap();
    let cell = world.cell::<Account>();
    cell.update(|_| ()).await.unwrap();
    assert_eq!(world.stored().await.unwrap(), newer);
    join_all(["a", "b"].map(|entry| cell.update(move |it| it.entries.push(entry.into())))).await;
    let halve = |it: Option<Account>| Change::Put(Account { rate: 0.5, ..it.unwrap() });
    world.fenced().update_json("k", halve).await.unwrap();
    assert_eq!(world.stored().await.unwrap(), r#"{"entries":["a","b"],"rate":0.5,"coupon":"tea"}"#);
    // Another type that has written the value can know more.
    world.cell::<serde_json::Value>().update(|it| it["gift"] = true.into()).await.unwrap();
    cell.update(|it| it.rate = 1.0).await.unwrap();
    assert!(world.stored().await.unwrap().contains("gift"));
    let (deleted, _) = tokio::join!(biased; cell.delete(), cell.update(|it| it.rate = 2.0));
    assert_eq!(deleted.map(|()| world.stored()).unwrap().await.unwrap(), r#"{"entries":[],"rate":2.0}"#);
}

#[tokio::test(start_paused = true)]
async fn missing_cell_stays_missing_unless_an_update_changes_it() {
    let world = World::new().await;
    let cell = world.cell::<u64>();
    assert_eq!((cell.update_existing(|it| *it = 1).await.unwrap(), world.requests()), (None, (1, 0)));
    cell.update(|_| ()).await.unwrap();
    assert_eq!((world.requests(), world.stored().await), ((0, 1), None));
    assert_eq!(cell.update_existing(|it| *it = 1).await.unwrap(), None);
    increment(&cell).await.unwrap();
    assert_eq!(cell.update_existing(std::mem::take).await.unwrap(), Some(1));
    assert_eq!(world.stored().await.unwrap(), "0");
}

#[tokio::test(start_paused = true)]
async fn generated_default_is_stored_before_an_update_returns_it() {
    #[derive(Serialize, Deserialize)]
    #[serde(default)]
    struct Session {
        id: usize,
    }
    impl Default for Session {
        fn default() -> Self {
            static NEXT: AtomicUsize = AtomicUsize::new(0);
            Self { id: NEXT.fetch_add(1, Ordering::Relaxed) }
        }
    }
    for stored in [None, Some(r#"{"unknown":1}"#)] {
        let world = World::new().await;
        if let Some(json) = stored {
            world.fenced().put("k", json).await.unwrap();
        }
        let id = world.cell().update(|it: &mut Session| it.id).await.unwrap();
        assert!(world.stored().await.unwrap().starts_with(&format!(r#"{{"id":{id}"#)));
    }
}

#[tokio::test(start_paused = true)]
async fn cell_in_use_is_compared_with_the_store_once_in_a_ttl() {
    let world = World::new().await;
    let cell = world.cell::<u64>();
    increment(&cell).await.unwrap();
    for (changes, requests) in [(true, (0, 1)), (false, (1, 0))] {
        sleep(TTL).await;
        world.requests();
        cell.update(move |count| *count += u64::from(changes)).await.unwrap();
        assert_eq!((count(&cell).await, world.requests()), (2, requests));
    }
    world.data.delete("k").await.unwrap();
    sleep(TTL).await;
    assert_eq!((cell.update_existing(|_| ()).await.unwrap(), count(&cell).await), (None, 0));
}

#[tokio::test(start_paused = true)]
async fn erase_removes_the_key_on_each_store() {
    for probe in [Probe::new(), Probe::without(Capability::ConditionalDelete)] {
        let (store, world) = (probe.store(), World::new().await);
        let cell = world.lease.fenced(store.clone()).cell::<u64>("k").unwrap();
        increment(&cell).await.unwrap();
        assert!(!cell.erase_if(|count| *count == 2).await.unwrap());
        let (erased, sum) = tokio::join!(biased; cell.erase_if(|count| *count == 1), increment(&cell));
        assert_eq!((erased.unwrap(), sum.unwrap(), store.list("").await.unwrap().len()), (true, 1, 1));
        cell.delete().await.unwrap();
        cell.erase().await.unwrap();
        assert!(store.list("").await.unwrap().is_empty() && !cell.erase_if(|_| true).await.unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn late_erasure_removes_no_later_update() {
    for probe in [Probe::new(), Probe::without(Capability::ConditionalDelete)] {
        let (world, faults) = (World::new().await, FaultInjection::new());
        let cell = world.lease.fenced(probe.store().layer(faults.clone())).cell::<u64>("k").unwrap();
        increment(&cell).await.unwrap();
        faults.next(OperationKind::Delete, leasehold_layers::Fault::ApplyLate);
        assert!(cell.erase_if(|count| *count == 1).await.unwrap_err().is_indeterminate());
        let updated = cell.update_existing(|count| *count = 2).await.unwrap();
        assert_eq!(faults.apply_late_writes().await.len(), 1);
        let stored = FencedStore::read_unfenced(&probe.store(), "k").await.unwrap();
        assert_eq!(stored.is_some(), updated.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn list_has_pages_of_values_and_skips_deleted_cells() {
    let world = World::new().await;
    for (name, value) in [("a/1", "1"), ("a/2", "2"), ("a/3", "3"), ("a/4", "{"), ("a/5", "5"), ("b", "6")] {
        world.fenced().put(name, value).await.unwrap();
    }
    world.fenced().delete("a/2").await.unwrap();
    let list = || Cell::<u64>::list(&world.data, "a/");
    let page = list().limit(2).await.unwrap();
    assert_eq!(Vec::from_iter(page.iter().map(|(name, it)| (name.as_str(), *it))), [("a/1", 1), ("a/3", 3)]);
    let rest = list().start_after(&page[1].0).stream().map(|it| it.map(|it| it.1).map_err(|it| it.kind()));
    assert_eq!(rest.collect::<Vec<_>>().await, [Err(ErrorKind::Corrupt), Ok(5)]);
}

#[tokio::test(start_paused = true)]
async fn unchanged_hash_map_needs_no_put() {
    let world = World::new().await;
    let cell = world.cell::<HashMap<u8, u8>>();
    cell.update(|map| map.extend((0..50).map(|it| (it, it)))).await.unwrap();
    world.requests();
    cell.update(|_| ()).await.unwrap();
    assert_eq!(world.requests(), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn value_that_json_would_change_is_refused_with_its_cause() {
    #[derive(Default, Serialize, Deserialize)]
    struct Patch {
        #[serde(default, deserialize_with = "some", skip_serializing_if = "Option::is_none")]
        name: Option<Option<u8>>,
    }
    fn some<'de, D: serde::Deserializer<'de>>(json: D) -> Result<Option<Option<u8>>, D::Error> {
        Deserialize::deserialize(json).map(Some)
    }
    let world = World::new().await;
    let error = world.cell::<Option<Option<u8>>>().update(|it| *it = Some(None)).await.unwrap_err();
    assert!(error.message().contains("Some(None)"), "{error}");
    let nest = |it: &mut serde_json::Value| (0..200).for_each(|_| *it = vec![it.take()].into());
    assert!(world.cell().update(nest).await.unwrap_err().message().contains("127 levels"));
    world.cell::<Patch>().update(|it| it.name = Some(None)).await.unwrap();
}
