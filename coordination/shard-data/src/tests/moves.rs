//! Moves without failures.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use leasehold_core::{Change, ErrorKind};
use leasehold_layers::{FaultInjection, OperationKind};

use super::Hosts;

#[tokio::test]
async fn open_serves_values_before_and_after_the_move() {
    let hosts = Hosts::default();
    let (a, b) = (hosts.start("a"), hosts.start("b"));
    let guard = hosts.own("a").await;
    let old = a.open(&guard).await.unwrap();
    for number in 0..100 {
        old.put(format!("k/{number}"), number.to_string()).await.unwrap();
    }
    old.delete("k/7").await.unwrap();
    guard.release().await.unwrap();

    let guard = hosts.own("b").await;
    let new = b.open(&guard).await.unwrap();
    assert_eq!(new.get("k/5").await.unwrap().unwrap(), "5");
    new.put("k/6", "new").await.unwrap();
    hosts.wait_for_data_on("b").await;
    assert_eq!(new.get("k/6").await.unwrap().unwrap(), "new");
    assert_eq!(new.get("k/7").await.unwrap(), None);
    assert_eq!(new.list("k/").await.unwrap().len(), 99);
    assert_eq!(old.put("k/5", "late").await.unwrap_err().kind(), ErrorKind::Fenced);
    a.wait_until_drained().await.unwrap();
    while hosts.key_count("a").await > 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn host_is_not_drained_while_it_places_a_shard() {
    let (hosts, faults) = (Hosts::default(), FaultInjection::new());
    let gate = faults.hold(OperationKind::Put);
    let a = hosts.start_with("a", move |store| store.layer(faults.clone()));
    let guard = hosts.own("a").await;
    let drain = async {
        gate.arrived().await;
        let drained = tokio::time::timeout(Duration::from_secs(1), a.wait_until_drained()).await;
        gate.open();
        drained
    };
    let (opened, drained) = tokio::join!(a.open(&guard), drain);
    assert!(opened.is_ok() && drained.is_err(), "{drained:?}");
    assert_eq!(hosts.data_host().await.unwrap(), "a");
}

#[tokio::test]
async fn restarted_host_continues_with_its_data() {
    let hosts = Hosts::default();
    for run in 0..3 {
        let guard = hosts.own("a").await;
        let store = hosts.start("a").open(&guard).await.unwrap();
        let runs = store.update_json("runs", |runs| Change::Put(runs.unwrap_or(0) + 1)).await.unwrap();
        assert_eq!(runs, Some(run + 1));
        guard.release().await.unwrap();
    }
    assert_eq!(hosts.data_host().await.unwrap(), "a");
}

/// Former owners that do not know that they lost the shard must not acknowledge anything. Their
/// local check of the time is switched off, as if their process had been paused behind it.
#[tokio::test]
async fn former_owner_cannot_write_or_read_after_the_move() {
    let hosts = Hosts::default();
    let guard = hosts.own("a").await;
    let old = hosts.start("a").open(&guard).await.unwrap().without_local_expiry_check();
    old.put("known", "1").await.unwrap();
    guard.release().await.unwrap();
    let guard = hosts.own("b").await;
    let b = hosts.start("b");
    b.open(&guard).await.unwrap();
    for moved in [false, true] {
        if moved {
            hosts.wait_for_data_on("b").await;
        }
        for key in ["known", "unknown"] {
            assert_eq!(old.put(key, "2").await.unwrap_err().kind(), ErrorKind::Fenced, "{key} {moved}");
            assert_eq!(old.get(key).await.unwrap_err().kind(), ErrorKind::Fenced, "{key} {moved}");
        }
        assert_eq!(old.list("").await.unwrap_err().kind(), ErrorKind::Fenced, "{moved}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn counters_stay_exact_while_the_shard_moves() {
    const MOVES: usize = 30;
    let hosts = Hosts::default();
    for host in ["a", "b", "c"] {
        // Writes are still running when the last pass starts.
        let link = FaultInjection::new().delay(1.0, Duration::from_millis(1));
        hosts.links.lock().insert(host.to_owned(), link);
    }
    let mut expected = [0_u64; 4];
    for round in 0..MOVES {
        let host = ["a", "b", "c"][round % 3];
        let guard = hosts.own(host).await;
        let stores = hosts.start(host);
        let store = stores.open(&guard).await.unwrap();
        let is_moved = AtomicBool::new(false);
        let clients = expected.iter_mut().enumerate().map(async |(client, expected)| {
            // Continues for a while after the move.
            let mut remaining = 20;
            while remaining > 0 {
                let next = |count: Option<u64>| Change::Put(count.unwrap_or(0) + 1);
                let count = store.update_json(format!("count/{client}"), next).await.unwrap();
                *expected += 1;
                assert_eq!(count, Some(*expected), "round {round}");
                remaining -= usize::from(is_moved.load(Ordering::Relaxed));
                tokio::task::yield_now().await;
            }
        });
        let wait = async {
            hosts.wait_for_data_on(host).await;
            is_moved.store(true, Ordering::Relaxed);
        };
        futures_util::future::join(futures_util::future::join_all(clients), wait).await;
        guard.release().await.unwrap();
    }
}

/// The write belongs to a store that was closed, because its host failed for a moment.
#[tokio::test(start_paused = true)]
async fn write_that_runs_while_the_shard_is_opened_again_is_kept() {
    let hosts = Hosts::default();
    let guard = hosts.own("a").await;
    hosts.start("a").open(&guard).await.unwrap().put("k", "1").await.unwrap();
    guard.release().await.unwrap();

    let (b, guard, link) = (hosts.start("b"), hosts.own("b").await, hosts.link("a"));
    let copying = link.hold(OperationKind::List);
    let store = b.open(&guard).await.unwrap();
    store.get("k").await.unwrap();
    let writing = link.hold(OperationKind::Put);
    let write = tokio::spawn({
        let store = store.clone();
        async move { store.put("k", "2").await }
    });
    while !(copying.has_arrived() && writing.has_arrived()) {
        tokio::task::yield_now().await;
    }
    link.set_disconnected(true);
    copying.open();
    while !store.get("k").await.unwrap_err().message().contains("open the shard again") {
        tokio::task::yield_now().await;
    }
    link.set_disconnected(false);

    // The first read is that of the owner, and the second one that of the value.
    let (owner, old_value) = (link.hold_reply(OperationKind::Get), link.hold_reply(OperationKind::Get));
    owner.open();
    let opened = tokio::spawn(async move { (b.open(&guard).await.unwrap(), b, guard) });
    // The clock is paused, so this ends when nothing else can continue.
    tokio::time::sleep(Duration::from_secs(1)).await;
    writing.open();
    write.await.unwrap().unwrap();
    old_value.open();
    let (store, _b, _guard) = opened.await.unwrap();
    hosts.wait_for_data_on("b").await;
    assert_eq!(store.get("k").await.unwrap().unwrap(), "2");
}
