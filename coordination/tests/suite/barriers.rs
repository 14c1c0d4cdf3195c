//! Barriers, latches, counters and ID allocators.

use std::{
    collections::HashSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures_util::FutureExt;
use leasehold_coordination::{Counter, IdAllocator, IdRange, Latch, Locks, Node, Wait};
use leasehold_core::{ErrorKind, Store};
use leasehold_layers::FaultInjection;
use leasehold_memory::Memory;
use parking_lot::Mutex;

use crate::support::*;

/// Returns a memory store with injected faults, the same store without them, and the task that
/// applies delayed writes.
async fn faulty(seed: u64) -> (Store, Store, FaultInjection, tokio::task::JoinHandle<()>) {
    let faults = FaultInjection::seeded(seed).lose_request(0.05).lose_reply(0.1).apply_late(0.05);
    let bare = Store::new(Memory::new());
    Counter::connect(bare.clone(), "preflight").await.unwrap();
    let delivery = tokio::spawn({
        let faults = faults.clone();
        async move {
            loop {
                faults.apply_late_writes().await;
                tokio::task::yield_now().await;
            }
        }
    });
    (bare.clone().layer(faults.clone()), bare, faults, delivery)
}

#[tokio::test]
async fn counter_needs_two_requests_first_and_then_one() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let counter = Counter::connect(store(&probe, &clock), "c").await.unwrap();
    probe.take();
    assert_eq!(counter.add(5).await.unwrap(), 5);
    assert_eq!(probe.take(), RequestCounts { gets: 1, puts: 1, ..RequestCounts::default() });
    assert_eq!(counter.next().await.unwrap(), 6);
    assert_eq!(probe.take(), RequestCounts { puts: 1, ..RequestCounts::default() });
    assert_eq!(counter.add(i64::MAX).await.unwrap_err().kind(), ErrorKind::InvalidInput);
    assert_eq!(counter.get().await.unwrap(), 6);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn counter_adds_once_with_lost_responses_and_delayed_writes() {
    for seed in 0..6 {
        let (store, bare, faults, delivery) = faulty(seed).await;
        let (sum, seen) = (Arc::new(AtomicU64::new(0)), Arc::new(Mutex::new(HashSet::new())));
        let tasks: Vec<_> = (0..4)
            .map(|_| {
                let (store, sum, seen) = (store.clone(), sum.clone(), seen.clone());
                tokio::spawn(async move {
                    let mut unknown = 0;
                    let counter = Counter::connect(store, "c").await.unwrap();
                    for _ in 0..25 {
                        match counter.next().await {
                            Ok(number) => {
                                sum.fetch_add(1, Ordering::SeqCst);
                                assert!(seen.lock().insert(number), "seed {seed}: {number} twice");
                            }
                            Err(error) if error.is_indeterminate() => unknown += 1,
                            Err(error) => assert!(error.is_retryable() || error.is_conflict(), "{error}"),
                        }
                    }
                    unknown
                })
            })
            .collect();
        let mut unknown = 0;
        for task in tasks {
            unknown += task.await.unwrap();
        }
        delivery.abort();
        faults.apply_late_writes().await;
        let counted = Counter::connect(bare, "c").await.unwrap().get().await.unwrap() as u64;
        let sum = sum.load(Ordering::SeqCst);
        assert!((sum..=sum + unknown).contains(&counted), "seed {seed}: {counted} of {sum} and {unknown}");
        assert!(faults.injected().lost_replies > 0);
    }
}

/// Adds 1 while the clock advances, and delivers delayed writes after `puts` further puts.
async fn add_one(counter: &Counter, probe: &Probe, clock: &ManualClock, puts: usize) -> i64 {
    let before = probe.counts().puts;
    let deliver = async {
        loop {
            if probe.counts().puts >= before + puts {
                probe.deliver().await;
            }
            clock.advance(Duration::from_millis(5));
            tokio::task::yield_now().await;
        }
    };
    tokio::select! { sum = counter.add(1) => sum.unwrap(), () = deliver => unreachable!("it never ends") }
}

#[tokio::test]
async fn delayed_write_applied_after_a_read_counts_once() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let counter = Counter::connect(store(&probe, &clock), "c").await.unwrap();
    assert_eq!(counter.add(1).await.unwrap(), 1);
    // The first attempt is delayed and the second is rejected. The first arrives before the third
    // is sent.
    probe.next_puts([Fault::Late, Fault::Refused]);
    assert_eq!(add_one(&counter, &probe, &clock, 2).await, 2);
    assert_eq!(counter.get().await.unwrap(), 2, "added once");
}

#[tokio::test]
async fn lost_write_is_not_confused_with_the_write_of_another_client() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let beside = probe.beside();
    let counter = Counter::connect(store(&probe, &clock), "c").await.unwrap();
    let other = Counter::connect(store(&beside, &clock), "c").await.unwrap();
    assert_eq!(counter.add(1).await.unwrap(), 1);
    probe.next_puts([Fault::Late]);
    let mut adding = std::pin::pin!(counter.add(1));
    assert!(adding.as_mut().now_or_never().is_none(), "it waits before the next attempt");
    // The other client writes first, so the store permanently rejects the delayed write.
    assert_eq!(other.add(10).await.unwrap(), 11);
    assert!(probe.deliver().await.iter().all(Result::is_err));
    let time = async {
        loop {
            clock.advance(Duration::from_millis(5));
            tokio::task::yield_now().await;
        }
    };
    tokio::select! { sum = adding => assert_eq!(sum.unwrap(), 12), () = time => {} }
    assert_eq!(counter.get().await.unwrap(), 12);
}

#[tokio::test]
async fn id_range_is_split_and_released_once() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let store = store(&probe, &clock);
    let ids = IdAllocator::connect(store.clone(), "orders").await.unwrap();
    probe.take();
    let first = ids.allocate(100).await.unwrap();
    assert_eq!(probe.take(), RequestCounts { gets: 1, puts: 1, ..RequestCounts::default() }, "first");
    let second = ids.allocate(100).await.unwrap();
    assert_eq!(probe.take(), RequestCounts { puts: 1, ..RequestCounts::default() }, "later");
    assert_eq!((first.start(), first.end(), second.start()), (0, 100, 100));

    let copy: IdRange = first.to_string().parse().unwrap();
    let mut parts = ids.split(first, 3).await.unwrap();
    for error in [ids.split(copy.clone(), 2).await.unwrap_err(), ids.release(copy).await.unwrap_err()] {
        assert!(
            error.kind() == ErrorKind::InvalidInput && error.message().contains("split already"),
            "{error}"
        );
    }
    let mut part = parts.remove(1);
    let part_copy: IdRange = part.to_string().parse().unwrap();
    assert_eq!(part.by_ref().take(3).collect::<Vec<_>>(), [34, 35, 36]);
    ids.release(part).await.unwrap();
    // The released IDs are allocated again, so a second release must fail.
    let taken = ids.allocate(30).await.unwrap();
    assert_eq!((taken.start(), taken.end()), (37, 67));
    let error = ids.release(part_copy).await.unwrap_err();
    assert!(error.message().contains("released already"), "{error}");
    assert_eq!(ids.allocate(5).await.unwrap().start(), 200);
    // The same numbers are in use in another sequence. Releasing the range there would free them.
    let other = IdAllocator::connect(store, "others").await.unwrap();
    other.allocate(200).await.unwrap();
    let error = other.release(second).await.unwrap_err();
    assert!(error.message().contains("belong to the sequence \"orders\""), "{error}");
    assert_eq!(other.allocate(1).await.unwrap().start(), 200);
    assert_eq!(ids.allocate(0).await.unwrap_err().kind(), ErrorKind::InvalidInput);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn ids_are_unique_with_lost_responses_and_delayed_writes() {
    for seed in 0..6 {
        let (store, _bare, faults, delivery) = faulty(seed).await;
        let used = Arc::new(Mutex::new(HashSet::new()));
        let tasks: Vec<_> = (0..4)
            .map(|task| {
                let (store, used) = (store.clone(), used.clone());
                tokio::spawn(async move {
                    let ids = IdAllocator::connect(store, "i").await.unwrap();
                    let mut random = fastrand::Rng::with_seed(seed * 100 + task);
                    for _ in 0..15 {
                        // After an error, the range may be lost. Its IDs are never issued again.
                        let Ok(range) = ids.allocate(random.u64(2..20)).await else { continue };
                        let copy: IdRange = range.to_string().parse().unwrap();
                        let mut parts = match ids.split(range, 2).await {
                            Ok(parts) => parts,
                            Err(_) => continue,
                        };
                        for mut part in parts.drain(..) {
                            let wanted = random.usize(0..10);
                            for id in part.by_ref().take(wanted) {
                                assert!(used.lock().insert(id), "seed {seed}: {id} twice");
                            }
                            let mut again: IdRange = part.to_string().parse().unwrap();
                            again.use_up_to(part.position()).unwrap();
                            let is_empty = part.position() == part.end();
                            if ids.release(part).await.is_ok() && !is_empty {
                                assert!(ids.release(again).await.is_err());
                            }
                        }
                        assert!(ids.release(copy).await.is_err());
                    }
                })
            })
            .collect();
        for task in tasks {
            task.await.unwrap();
        }
        delivery.abort();
        assert!(faults.injected().lost_replies > 0);
    }
}

#[tokio::test]
async fn latch_opens_at_zero_and_wakes_waiters() {
    let store = Store::new(Memory::new());
    let latch = Latch::connect(store.clone(), "l", 3).await.unwrap();
    let waiting = tokio::spawn({
        let latch = latch.clone();
        async move { latch.wait(Wait::Forever).await }
    });
    assert_eq!(latch.count_down(2).await.unwrap(), 1);
    assert!(!latch.wait(Wait::Try).await.unwrap());
    assert!(!latch.wait(Wait::For(Duration::from_millis(20))).await.unwrap());
    let other = Latch::connect(store.clone(), "l", 3).await.unwrap();
    assert_eq!(other.count_down(5).await.unwrap(), 0);
    assert!(waiting.await.unwrap().unwrap());
    assert_eq!(latch.count_down(1).await.unwrap(), 0);
    assert_eq!(Latch::connect(store.clone(), "l", 4).await.unwrap_err().kind(), ErrorKind::InvalidInput);
    assert_eq!(Latch::connect(store, "m", 0).await.unwrap_err().kind(), ErrorKind::InvalidInput);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn barrier_opens_after_all_parties_arrived() {
    for seed in 0..3 {
        let (store, _bare, _faults, delivery) = faulty(seed).await;
        let rounds: Arc<Vec<AtomicU64>> = Arc::new((0..8).map(|_| AtomicU64::new(0)).collect());
        let tasks: Vec<_> = (0..4)
            .map(|task| {
                let (store, rounds) = (store.clone(), rounds.clone());
                tokio::spawn(async move {
                    let node = Node::new(format!("node-{task}")).unwrap();
                    let locks = loop {
                        if let Ok(locks) = Locks::connect(store.clone(), node.clone()).await {
                            break locks;
                        }
                    };
                    for (round, arrived) in rounds.iter().enumerate() {
                        arrived.fetch_add(1, Ordering::SeqCst);
                        let passed = locks.barrier("b", 4).await.unwrap();
                        assert_eq!(passed, round as u64 + 1, "seed {seed}");
                        assert_eq!(arrived.load(Ordering::SeqCst), 4, "seed {seed}");
                    }
                })
            })
            .collect();
        for task in tasks {
            task.await.unwrap();
        }
        delivery.abort();
    }
}

#[tokio::test]
async fn barrier_ignores_cancelled_and_dead_parties() {
    let store = Store::new(Memory::new());
    let locks =
        |name: &str| Locks::connect(store.clone(), Node::new(name).unwrap()).ttl("500ms".parse().unwrap());
    let (a, b) = (locks("a").await.unwrap(), locks("b").await.unwrap());
    assert_eq!(a.barrier("b", 2).within(Duration::from_millis(20)).await.unwrap(), None);
    // Simulate a dead process: add an arrival with a session that is never renewed.
    let waiting = tokio::spawn({
        let b = b.clone();
        async move { b.barrier("b", 3).within(Duration::from_secs(60)).await }
    });
    let record = loop {
        let object = store.get("_cluster/barriers/b").await.unwrap().unwrap();
        let text = object.text().await.unwrap();
        if text.contains("\"session\"") {
            break text;
        }
        assert!(!waiting.is_finished(), "the party has not arrived: {:?}", waiting.await);
        tokio::task::yield_now().await;
    };
    let start = record.find("\"arrived\":[").unwrap() + "\"arrived\":[".len();
    let dead = r#"{"id":"dead","node":"dead","session":"00000000000000000000000000000000"},"#;
    store
        .put("_cluster/barriers/b", format!("{}{dead}{}", &record[..start], &record[start..]))
        .await
        .unwrap();
    // Without its quotes, the name could also be a part of a random hexadecimal id.
    let name = r#""dead""#;
    while store.get("_cluster/barriers/b").await.unwrap().unwrap().text().await.unwrap().contains(name) {
        assert!(!waiting.is_finished(), "the dead party was not removed: {:?}", waiting.await);
        tokio::task::yield_now().await;
    }
    assert_eq!(a.barrier("b", 3).within(Duration::from_millis(1500)).await.unwrap(), None);
    let third = locks("c").await.unwrap();
    let (x, y) = tokio::join!(a.barrier("b", 3), third.barrier("b", 3));
    assert_eq!((x.unwrap(), y.unwrap()), (1, 1));
    assert_eq!(waiting.await.unwrap().unwrap(), Some(1));
    assert_eq!(a.barrier("b", 0).await.unwrap_err().kind(), ErrorKind::InvalidInput);
}
