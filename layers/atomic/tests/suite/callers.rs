//! Callers with deadlines, on several runtimes, without a runtime, and with panics.

use std::{cell::Cell, pin::pin, time::Duration};

use futures_util::{FutureExt, future::join_all};
use leasehold_atomic::Atomic;
use leasehold_core::{Error, Result, Store};
use leasehold_memory::Memory;
use leasehold_testkit::{
    FixedAge, Hooked,
    callers::{Ticks, across_runtimes, catch_panic, outside_tokio, paused_environment},
};
use tokio::time::{Instant, sleep, timeout};

use crate::network::{Fate, Network, ROUND_TRIP, crash_before_commit, is_intent, put_all, texts};

const SECOND: Duration = Duration::from_secs(1);
const LIMIT: Duration = Duration::from_secs(120);

/// What another process has left on the keys `a` and `b`.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Left {
    Nothing,
    PendingIntents,
    CommittedIntents,
    /// The record of their batch was used again since.
    AbortedIntents,
}

impl Left {
    const ALL: [Self; 4] =
        [Self::Nothing, Self::PendingIntents, Self::CommittedIntents, Self::AbortedIntents];

    async fn create(self) -> Memory {
        println!("{self:?}");
        let memory = Memory::new();
        let network = Network::to(&memory);
        match self {
            Self::Nothing => {}
            Self::PendingIntents => crash_before_commit(&memory, 0).await,
            Self::CommittedIntents => {
                network.disturb(|key, bytes| match key.len() == 1 && !is_intent(bytes) {
                    true => Fate::Stuck,
                    false => Fate::Delivered,
                });
                put_all(&network.open(0), &["a", "b"], "old").await.unwrap();
            }
            Self::AbortedIntents => {
                crash_before_commit(&memory, 0).await;
                let store = network.open(0);
                for _ in 0..2 {
                    put_all(&store, &["c", "d"], "1").await.unwrap();
                    store.flush().await.unwrap();
                }
            }
        }
        memory
    }
}

/// Runs `test` with each case whose period covers `round_trips`, after each kind of crash.
///
/// It receives a new handle behind the network of the case, and one with a direct connection.
async fn with_ticks(round_trips: u32, test: impl AsyncFn(Ticks, &Store, &Store)) {
    for ticks in Ticks::covering(round_trips) {
        for left in Left::ALL {
            let direct = Store::new(left.create().await).with_environment(paused_environment());
            let layer = || Atomic::new().with_environment(paused_environment());
            test(ticks, &ticks.connect(&direct).layer(layer()), &direct.layer(layer())).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn put_with_a_deadline_succeeds_after_a_crash() {
    with_ticks(2, async |ticks, store, direct| {
        for key in ["a", "b"] {
            ticks.until_ok(LIMIT, async || store.put(key, "new").await).await;
        }
        assert_eq!(texts(direct, ["a", "b"]).await, ["new", "new"]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn delete_with_a_deadline_succeeds_after_a_crash() {
    with_ticks(2, async |ticks, store, direct| {
        ticks.until_ok(LIMIT, async || store.delete("a").await).await;
        assert!(direct.get("a").await.unwrap().is_none());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn reads_with_a_deadline_succeed_after_a_crash() {
    // A get of a key with an intent needs up to three round trips, and a list one more.
    with_ticks(3, async |ticks, store, direct| {
        let found = ticks.until_ok(LIMIT, async || store.get("a").await).await;
        assert_eq!(found.is_some(), direct.get("a").await.unwrap().is_some());
    })
    .await;
    with_ticks(4, async |ticks, store, direct| {
        let entries = ticks.until_ok(LIMIT, async || store.list("").all().await).await;
        assert_eq!(entries.len(), direct.list("").all().await.unwrap().len());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn batch_with_a_deadline_succeeds_after_a_crash() {
    // A batch needs three round trips, after one for the cleanup of the batch before it.
    with_ticks(4, async |ticks, store, direct| {
        ticks.until_ok(LIMIT, async || put_all(store, &["a", "b"], "new").await).await;
        assert_eq!(texts(direct, ["a", "b"]).await, ["new", "new"]);
    })
    .await;
}

/// Appends `word` to the keys `a` and `b`.
async fn append(store: &Store, word: &str) -> Result<()> {
    let transaction = store.transaction(|tx| async move {
        for (key, old) in ["a", "b"].into_iter().zip(tx.get_many(["a", "b"]).await?) {
            tx.put(key, [&old.unwrap_or_default()[..], b" ", word.as_bytes()].concat())?;
        }
        Ok(())
    });
    transaction.await
}

#[tokio::test(start_paused = true)]
async fn transaction_with_a_deadline_is_applied_at_most_once() {
    with_ticks(4, async |ticks, store, direct| {
        let calls = Cell::new(0);
        let call = async || append(store, &calls.replace(calls.get() + 1).to_string()).await;
        ticks.until_ok(LIMIT, call).await;
        ticks.until_ok(LIMIT, async || store.flush().await).await;
        let stored = texts(direct, ["a", "b"]).await;
        assert_eq!(stored[0], stored[1]);
        let applied: Vec<u32> = stored[0].split(' ').filter_map(|word| word.parse().ok()).collect();
        assert!(
            applied.is_sorted_by(|a, b| a < b) && applied.last() == Some(&(calls.get() - 1)),
            "{applied:?}"
        );
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn flush_that_is_dropped_keeps_its_progress() {
    with_ticks(0, async |ticks, store, _| {
        Ticks { period: 10 * SECOND, ..ticks }.until_ok(LIMIT, async || append(store, "1").await).await;
        ticks.until_ok(4 * SECOND, async || store.flush().await).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn calls_with_a_deadline_wait_once_for_a_crashed_batch() {
    let store = Network::to(&Left::PendingIntents.create().await).open(1);
    let start = Instant::now();
    timeout(2 * SECOND, store.put("a", "1")).await.unwrap_err();
    timeout(2 * SECOND, store.put("b", "1")).await.unwrap().unwrap();
    assert_eq!(start.elapsed().as_secs(), 3);
}

#[tokio::test(start_paused = true)]
async fn new_handle_does_not_wait_for_an_old_intent() {
    for (age, wait) in [(3, 3), (4, 0)] {
        let aged = FixedAge(Left::PendingIntents.create().await, age * SECOND);
        let store = Store::new(Hooked(aged)).layer(Atomic::new().with_environment(paused_environment()));
        let start = Instant::now();
        store.put("a", "1").await.unwrap();
        assert_eq!(start.elapsed().as_secs(), wait);
    }
}

#[tokio::test(start_paused = true)]
async fn call_that_is_not_polled_delays_others_by_abort_after() {
    // The call stops while it reads the marker, and while it has the lock of its key.
    for (is_first, wait) in [(true, 0), (false, 3)] {
        let store = Network::to(&Memory::new()).open(0);
        if !is_first {
            store.put("a", "0").await.unwrap();
        }
        let mut stalled = pin!(store.put("a", "1").into_future());
        assert!(stalled.as_mut().now_or_never().is_none());
        let start = Instant::now();
        timeout(LIMIT, store.put("a", "2")).await.unwrap().unwrap();
        assert_eq!(start.elapsed().as_secs(), wait);
    }
}

#[tokio::test(start_paused = true)]
async fn stalled_cleanup_delays_writes_briefly_and_a_flush_for_3_s() {
    let network = Network::to(&Memory::new());
    let store = network.open(0);
    network.disturb(
        |key, bytes| if key.len() == 1 && !is_intent(bytes) { Fate::Stuck } else { Fate::Delivered },
    );
    put_all(&store, &["a", "b"], "1").await.unwrap();
    let start = Instant::now();
    sleep(ROUND_TRIP).await;
    network.disturb(|_, _| Fate::Delivered);
    timeout(SECOND / 2, store.put("a", "2")).await.unwrap().unwrap();
    timeout(LIMIT, store.flush()).await.unwrap().unwrap();
    assert_eq!(start.elapsed().as_secs(), 3);
}

/// Returns a store whose requests take real time, so that work remains when a call returns.
fn slow_store() -> Store {
    let ticks = Ticks { period: LIMIT, latency: Duration::from_millis(2), loss: 0.0 };
    ticks.connect(&Store::new(Memory::new())).layer(Atomic::new().abort_after(Duration::from_millis(100)))
}

async fn use_all_calls(store: &Store) {
    append(store, "2").await.unwrap();
    store.put("a", "3").await.unwrap();
    store.delete("b").await.unwrap();
    store.flush().await.unwrap();
    assert_eq!(texts(store, ["a", "b"]).await, ["3", "-"]);
    assert_eq!(store.list("a").await.unwrap().len(), 1);
}

#[test]
fn finished_transaction_of_another_runtime_blocks_no_call() {
    let first = async || {
        let store = slow_store();
        append(&store, "1").await.unwrap();
        store
    };
    across_runtimes(first, async |store, _| {
        store.flush().await.unwrap();
        assert_eq!(texts(&store, ["a", "b"]).await, [" 1", " 1"]);
        use_all_calls(&store).await;
    });
}

#[test]
fn unfinished_batches_of_another_runtime_block_no_call() {
    let first = async || {
        let store = slow_store();
        store.put("a", "0").await.unwrap();
        // More batches than may run at once. The first one has the keys of the next thread.
        let start = async |number| {
            let store = store.clone();
            let keys = if number == 0 {
                ["a".into(), "b".into()]
            } else {
                [format!("c{number}"), format!("d{number}")]
            };
            tokio::spawn(async move { put_all(&store, &keys, "1").await });
        };
        join_all((0..130).map(start)).await;
        sleep(Duration::from_millis(5)).await;
        store
    };
    across_runtimes(first, async |store, _| use_all_calls(&store).await);
}

#[test]
fn calls_outside_of_tokio_succeed_after_a_crash() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let memory = runtime.unwrap().block_on(Left::PendingIntents.create());
    let store = Store::new(memory).layer(Atomic::new().abort_after(Duration::from_millis(20)));
    outside_tokio(async || {
        // It has no runtime for the task that frees its key.
        drop(store.put("a", "1").into_future().now_or_never());
        use_all_calls(&store).await;
    });
}

#[tokio::test(start_paused = true)]
async fn panic_in_a_closure_or_in_the_store_blocks_no_call() {
    let network = Network::to(&Memory::new());
    let store = network.open(0);
    let panics = store.transaction::<(), Error, _>(|tx| async move {
        tx.put("a", "1")?;
        panic!("in the closure")
    });
    assert_eq!(catch_panic(panics).await.unwrap_err(), "in the closure");

    network.disturb(|key, _| if key.as_str() == "b" { panic!("in the store") } else { Fate::Delivered });
    assert!(append(&store, "1").await.unwrap_err().is_indeterminate());
    network.disturb(|_, _| Fate::Delivered);
    timeout(LIMIT, use_all_calls(&store)).await.unwrap();
}
