//! Cancelled calls, and the work that continues after a call.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures_util::{FutureExt, future::join_all};
use leasehold_atomic::Atomic;
use leasehold_core::Store;
use leasehold_memory::Memory;
use tokio::{
    runtime::Handle,
    time::{sleep, timeout},
};

use crate::network::{Fate, Network, ROUND_TRIP, intents, is_intent, put_all, texts};

const HOUR: Duration = Duration::from_secs(3600);

#[tokio::test(start_paused = true)]
async fn cancelled_batch_leaves_no_intent_and_no_partial_write() {
    let mut results = Vec::new();
    for halves in 0..16 {
        let memory = Memory::new();
        let store = Network::to(&memory).open(0);
        let returned = timeout(ROUND_TRIP * halves / 2, put_all(&store, &["a", "b"], "1")).await.is_ok();
        store.flush().await.unwrap();
        assert_eq!(intents(&memory).await, 0);
        results.push((returned, texts(&store, ["a", "b"]).await.concat()));
        put_all(&store, &["a", "b"], "2").await.unwrap();
    }
    results.dedup();
    assert_eq!(results, [(false, "--".into()), (false, "11".into()), (true, "11".into())]);
}

#[tokio::test(start_paused = true)]
async fn dropped_handle_ends_its_tasks() {
    let network = Network::to(&Memory::new());
    let store = network.open(0);
    network.disturb_commits(Fate::Stuck);
    timeout(HOUR, put_all(&store, &["a", "b"], "1")).await.unwrap_err();
    assert_eq!(Handle::current().metrics().num_alive_tasks(), 1);
    drop(store);
    sleep(ROUND_TRIP).await;
    assert_eq!(Handle::current().metrics().num_alive_tasks(), 0);
}

#[tokio::test(start_paused = true)]
async fn at_most_128_batches_are_finished_in_tasks() {
    let network = Network::to(&Memory::new());
    let store = network.open(0);
    network.disturb(|key, bytes| match key.starts_with('_') || is_intent(bytes) {
        true => Fate::Delivered,
        false => Fate::Stuck,
    });
    let committed = Arc::new(AtomicUsize::new(0));
    let batches = (0..200).map(async |number| {
        put_all(&store, &[format!("a{number}"), format!("b{number}")], "1").await.unwrap();
        committed.fetch_add(1, Ordering::Relaxed);
    });
    timeout(HOUR, join_all(batches)).await.unwrap_err();
    assert_eq!(committed.load(Ordering::Relaxed), 128);
    assert_eq!(Handle::current().metrics().num_alive_tasks(), 128);

    // The stalled tasks do not delay other batches, and only delay the first flush.
    network.disturb(|_, _| Fate::Delivered);
    timeout(10 * ROUND_TRIP, put_all(&store, &["c", "d"], "1")).await.unwrap().unwrap();
    for limit in [Duration::from_secs(4), ROUND_TRIP] {
        timeout(limit, store.flush()).await.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn flush_after_a_long_pause_still_waits_for_the_cleanup() {
    let memory = Memory::new();
    let network = Network::to(&memory);
    let store = network.open(0);
    // The first removal of an intent fails after a minute, and is then repeated.
    let mut lost = Some(Fate::Lost { is_applied: false });
    network.disturb(move |key, bytes| {
        lost.take_if(|_| key.len() == 1 && !is_intent(bytes)).unwrap_or(Fate::Delivered)
    });
    put_all(&store, &["a", "b"], "1").await.unwrap();
    sleep(Duration::from_secs(59)).await;
    store.flush().await.unwrap();
    assert_eq!(intents(&memory).await, 0);
}

#[test]
fn batch_without_a_runtime_is_finished_before_it_returns() {
    let memory = Memory::new();
    let store = Store::new(memory.clone()).layer(Atomic::new());
    put_all(&store, &["a", "b"], "1").now_or_never().unwrap().unwrap();
    assert_eq!(intents(&memory).now_or_never(), Some(0));
    assert_eq!(texts(&store, ["a", "b"]).now_or_never().unwrap(), ["1", "1"]);
}
