//! The layers that own tasks, locks or timers, under deadlines, several runtimes and panics.

use std::{sync::Barrier, thread, time::Duration};

use futures_util::FutureExt;
use leasehold_core::{Change, ErrorKind, Store};
use leasehold_memory::Memory;
use leasehold_testkit::{
    callers::{FirstRuntime, Ticks, across_runtimes, catch_panic, outside_tokio, paused_environment},
    text, wait_until,
};
use tokio::{runtime::Builder, time::timeout};

use crate::{Batch, Cache, FaultInjection, Limit, OperationKind, Retry, Timeout};

const MINUTE: Duration = Duration::from_secs(60);

/// Adds a layer with the clock of the store.
macro_rules! layer {
    ($layer:expr) => {
        |store| store.clone().layer($layer.with_environment(store.environment().clone()))
    };
}

/// The layers that need no runtime.
const WITHOUT_TASKS: [fn(&Store) -> Store; 5] = [
    Store::clone,
    layer!(Cache::revalidate(1 << 20)),
    layer!(Limit::new().max_concurrent(1).per_second(1000, 10)),
    layer!(Retry::new()),
    layer!(Timeout::after(MINUTE)),
];

const WITH_TASKS: [fn(&Store) -> Store; 2] = [layer!(Batch::group_commit()), layer!(Batch::write_behind())];

fn memory() -> Store {
    Store::new(Memory::new())
}

async fn add_one(store: &Store) -> leasehold_core::Result<Option<u32>> {
    store.update_json("sum", |sum| Change::Put(sum.unwrap_or(0) + 1)).await
}

#[tokio::test(start_paused = true)]
async fn dropped_update_is_applied_at_most_once() {
    for add_layer in WITHOUT_TASKS.into_iter().chain(WITH_TASKS) {
        for ticks in Ticks::covering(2) {
            let home = memory().with_environment(paused_environment());
            let (store, mut calls) = (add_layer(&ticks.connect(&home)), 0);
            for _ in 0..10 {
                // The first call is dropped when its write has been applied, but not acknowledged.
                let _ = timeout(ticks.latency * 7 / 4, add_one(&store)).await;
                calls += 1;
                let update = async || {
                    calls += 1;
                    add_one(&store).await
                };
                ticks.until_ok(MINUTE, update).await;
            }
            store.flush().await.unwrap();
            let sum: u32 = home.get_json("sum").await.unwrap().unwrap();
            assert!((10..=calls).contains(&sum), "{sum} after {calls} calls of {store:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn dropped_flush_keeps_its_progress() {
    for ticks in Ticks::all() {
        let home = memory().with_environment(paused_environment());
        let batch = Batch::write_behind().wait(60 * MINUTE).with_environment(home.environment().clone());
        let retry = Retry::new().with_environment(home.environment().clone());
        let store = ticks.connect(&home).layer(retry).layer(batch);
        for value in ["a", "b", "c"] {
            store.put("k", value).await.unwrap();
        }
        match ticks.until_done(MINUTE, async || store.flush().await).await {
            Ok(()) => assert_eq!(text(&home, "k").await.unwrap(), "c"),
            Err(error) => assert!(ticks.loss > 0.0, "{error}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn calls_that_are_dropped_in_the_rate_limit_use_up_nothing() {
    for ticks in Ticks::covering(1) {
        let home = memory().with_environment(paused_environment());
        let limit = Limit::new().per_second(1, 1).with_environment(home.environment().clone());
        let store = ticks.connect(&home).layer(limit);
        for _ in 0..3 {
            ticks.until_ok(MINUTE, async || store.head("k").await).await;
        }
    }
}

#[test]
fn layers_work_after_the_first_runtime_has_stopped() {
    for add_layer in WITHOUT_TASKS.into_iter().chain(WITH_TASKS) {
        let first = async || {
            let home = memory();
            let store = add_layer(&home);
            add_one(&store).await.unwrap();
            (home, store)
        };
        across_runtimes(first, async |(home, store), _| {
            assert_eq!(add_one(&store).await.unwrap(), Some(2));
            store.flush().await.unwrap();
            assert_eq!(text(&home, "sum").await.unwrap(), "2");
        });
    }
}

#[test]
fn batch_that_a_stopped_runtime_sends_blocks_no_other() {
    for add_layer in WITH_TASKS {
        let first = async || {
            let (home, faults) = (memory(), FaultInjection::new());
            let store = add_layer(&home.clone().layer(faults.clone()));
            let gate = faults.hold(OperationKind::Batch);
            let _ = store.put("k", "first").into_future().now_or_never();
            gate.arrived().await;
            (home, store, gate)
        };
        across_runtimes(first, async |(home, store, gate), first_runtime| {
            gate.open();
            store.put("k", "second").await.unwrap();
            if let Err(error) = store.flush().await {
                assert!(error.is_indeterminate() && first_runtime == FirstRuntime::Ended, "{error}");
            }
            assert_eq!(text(&home, "k").await.unwrap(), "second");
        });
    }
}

fn slow_group_commit() -> Store {
    memory().layer(FaultInjection::new().delay(1.0, Duration::from_millis(1))).layer(Batch::group_commit())
}

/// Several threads, each with its own runtime, write to one store after another at the same time.
fn write_from_threads(stores: &[Store]) {
    const THREADS: usize = 4;
    let round = Barrier::new(THREADS);
    let write_in_rounds = || {
        let runtime = Builder::new_current_thread().enable_time().build().unwrap();
        let put = |store: &Store| runtime.block_on(async { timeout(MINUTE, store.put("k", "v")).await });
        // The task of one runtime sends the writes of the others, while its thread waits here.
        let results: Vec<_> = stores.iter().map(|store| (put(store), round.wait()).0).collect();
        results.into_iter().for_each(|result| drop(result.unwrap().unwrap()));
    };
    thread::scope(|scope| (0..THREADS).for_each(|_| drop(scope.spawn(write_in_rounds))));
}

#[test]
fn group_commit_serves_threads_that_are_idle_between_calls() {
    write_from_threads(&vec![slow_group_commit(); 20]);
}

#[test]
fn group_commit_serves_threads_whose_first_calls_coincide() {
    // A second runtime must arrive while the first one starts its task, which takes many tries.
    write_from_threads(&(0..1000).map(|_| slow_group_commit()).collect::<Vec<_>>());
}

#[test]
fn write_behind_sends_without_the_timer_of_a_stopped_runtime() {
    let first = async || {
        let home = memory();
        let store = home.clone().layer(Batch::write_behind());
        store.put("first", "v").await.unwrap();
        (home, store)
    };
    across_runtimes(first, async |(home, store), _| {
        store.put("second", "v").await.unwrap();
        let is_stored = |key| home.head(key).now_or_never().is_some_and(|head| head.unwrap().is_some());
        wait_until("both writes are stored", || is_stored("first") && is_stored("second")).await;
    });
}

#[cfg(feature = "verify")]
#[test]
fn disk_cache_writes_without_the_task_of_a_stopped_runtime() {
    let first = async || {
        let disk = memory();
        let cache = Cache::revalidate(0).on_disk(disk.clone(), 16 << 20);
        let store = memory().layer(cache.clone());
        store.put("k", vec![7; 1 << 20]).await.unwrap();
        // The second read saves the value.
        for _ in 0..2 {
            store.get("k").await.unwrap().unwrap().bytes().await.unwrap();
        }
        (disk, cache, store)
    };
    across_runtimes(first, async |(disk, cache, store), _| {
        cache.wait_for_disk().await;
        store.get("k").await.unwrap().unwrap().bytes().await.unwrap();
        cache.wait_for_disk().await;
        assert!(!disk.list("").await.unwrap().is_empty());
    });
}

#[cfg(feature = "verify")]
#[test]
fn wait_for_disk_ends_beside_the_first_write_of_a_runtime() {
    use std::sync::atomic::{AtomicBool, Ordering};

    let runtime = || Builder::new_current_thread().enable_all().build().unwrap();
    let (reader, waiter) = (runtime(), runtime());
    let (value, mut writes) = (leasehold_core::Bytes::from(vec![7; 1 << 20]), 0);
    for _ in 0..500 {
        let cache = Cache::revalidate(0).on_disk(memory(), 16 << 20);
        let (store, has_read) = (memory().layer(cache.clone()), AtomicBool::new(false));
        thread::scope(|scope| {
            scope.spawn(|| {
                // The runtime is idle afterwards.
                reader.block_on(async {
                    store.put("k", value.clone()).await.unwrap();
                    for _ in 0..2 {
                        store.get("k").await.unwrap().unwrap().bytes().await.unwrap();
                    }
                });
                has_read.store(true, Ordering::Release);
            });
            let wait =
                || waiter.block_on(async { timeout(Duration::from_secs(20), cache.wait_for_disk()).await });
            while !has_read.load(Ordering::Acquire) {
                wait().unwrap();
            }
            wait().unwrap();
        });
        writes += cache.stats().disk_writes;
    }
    // A part that arrives during a wait is not written.
    assert!(writes > 0);
}

#[test]
fn layers_outside_of_tokio_work_or_name_the_cause() {
    outside_tokio(async || {
        for add_layer in WITHOUT_TASKS {
            assert_eq!(add_one(&add_layer(&memory())).await.unwrap(), Some(1));
        }
        for add_layer in WITH_TASKS {
            let error = add_layer(&memory()).put("k", "v").await.unwrap_err();
            assert!(error.kind() == ErrorKind::InvalidInput && error.message().contains("Tokio"), "{error}");
        }
    });
}

#[tokio::test]
async fn panic_in_an_update_reaches_the_caller_and_writes_nothing() {
    for add_layer in WITHOUT_TASKS.into_iter().chain(WITH_TASKS) {
        let store = add_layer(&memory());
        let panic = catch_panic(store.update("sum", |_| panic!("as planned"))).await.unwrap_err();
        assert_eq!(panic, "as planned");
        assert_eq!(add_one(&store).await.unwrap(), Some(1));
    }
}
