//! A process that waits for a lease is woken by the release if the store reports changes.
//!
//! The clock stands still in these tests, so no poll can find the lease free.

use std::{sync::Arc, time::Duration};

use futures_util::FutureExt;
use leasehold_coordination::{Leases, Locks, Node, Ttl};
use leasehold_core::{Environment, Store, SystemRandom};
use leasehold_fs::Fs;
use leasehold_memory::Memory;

use crate::{
    change_notifications::{Notifications, ReadCounter, with_timeout},
    support::{ManualClock, connect, take},
};

/// Returns `store` with a clock that stands still.
fn with_still_clock(store: Store, clock: &ManualClock) -> Store {
    let environment = Environment { clock: Arc::new(clock.clone()), random: Arc::new(SystemRandom) };
    store.with_environment(environment)
}

fn day() -> Ttl {
    Ttl::new(Duration::from_secs(24 * 60 * 60)).unwrap()
}

async fn held(leases: &Leases) -> leasehold_coordination::Lease {
    leases.acquire("nightly").ttl(day()).try_now().await.unwrap().expect("the lease is free")
}

/// Lets two processes wait for each other's release in turn.
async fn woken_in_turn(first: Store, second: Store) {
    let clock = ManualClock::default();
    let counted = ReadCounter::default();
    let (a, b) = (with_still_clock(first, &clock), with_still_clock(second, &clock));
    let (a, b) = (counted.wrap(a, Notifications::Delivered), counted.wrap(b, Notifications::Delivered));
    let (a, b) = (connect(&a, "a").await, connect(&b, "b").await);
    let mut lease = held(&a).await;
    for round in 0..6 {
        counted.reads();
        let watched = counted.subscriptions();
        let waiting = if round % 2 == 0 { b.clone() } else { a.clone() };
        let waiter = tokio::spawn(async move { waiting.acquire("nightly").ttl(day()).await.unwrap() });
        // The waiter has seen that the lease is held, and sleeps now or soon.
        with_timeout(counted.wait_for_subscriptions(watched + 1), "the waiter watches").await;
        lease.release().await.unwrap();
        lease = with_timeout(waiter, "the release wakes the waiter").await.unwrap();
        // One read finds the lease held, one follows after the watch has started, and one after the
        // waiter was woken.
        assert!(counted.reads() <= 4, "too many reads");
        assert_eq!(counted.subscriptions(), watched + 1, "one watch for one wait");
    }
    lease.release().await.unwrap();
    drop((a, b));
    assert_eq!(counted.open_subscriptions(), 0);
}

#[tokio::test]
async fn waiter_in_memory_is_woken_by_release() {
    let store = Store::new(Memory::new());
    woken_in_turn(store.clone(), store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiter_in_a_directory_is_woken_by_release() {
    let directory = tempfile::tempdir().unwrap();
    let open = || async { Store::new(Fs::open(directory.path()).create(true).durable(false).await.unwrap()) };
    woken_in_turn(open().await, open().await).await;
}

#[tokio::test]
async fn next_in_queue_needs_one_read_after_a_release() {
    let (clock, counted) = (ManualClock::default(), ReadCounter::default());
    let store = with_still_clock(Store::new(Memory::new()), &clock);
    let connect =
        async |store, node| Locks::connect(store, Node::new(node).unwrap()).ttl(day()).await.unwrap();
    let a = connect(store.clone(), "a").await;
    let b = connect(counted.wrap(store, Notifications::Delivered), "b").await;
    let held = a.exclusive("l").await.unwrap();
    let waiter = tokio::spawn(b.exclusive("l").into_future());
    // Both sessions and the waiting request sleep.
    clock.settled(3).await;
    counted.reads();
    held.release().await.unwrap();
    let lock = with_timeout(waiter, "the release wakes the waiter").await.unwrap().unwrap();
    assert_eq!((lock.token().get(), counted.reads()), (2, 1));
}

#[tokio::test]
async fn passed_over_request_ignores_changes_and_gets_priority() {
    let (clock, counted) = (ManualClock::default(), ReadCounter::default());
    let store = with_still_clock(Store::new(Memory::new()), &clock);
    let connect =
        async |store, node| Locks::connect(store, Node::new(node).unwrap()).ttl(day()).await.unwrap();
    let crowd = connect(store.clone(), "crowd").await;
    let late = connect(counted.wrap(store.clone(), Notifications::Delivered), "late").await;
    let enqueue = |locks: &Locks| {
        let mut request = locks.exclusive("l").into_future();
        assert!((&mut request).now_or_never().is_none());
        request
    };
    let held = crowd.exclusive("l").await.unwrap();
    // The requests of one process would wait for a shared put.
    let mut others = futures_util::future::join_all((0..18).map(|_| connect(store.clone(), "crowd"))).await;
    let mut newer = others.split_off(16).into_iter();
    let mut queue: Vec<_> = others.iter().map(enqueue).collect();
    let mut outside = enqueue(&late);
    assert_eq!(counted.open_subscriptions(), 1);

    // A newer request takes the free place first.
    held.release().await.unwrap();
    queue.push(enqueue(&newer.next().unwrap()));
    assert!((&mut outside).now_or_never().is_none());
    assert_eq!(counted.open_subscriptions(), 0);

    counted.reads();
    queue.remove(0).await.unwrap().release().await.unwrap();
    queue.push(enqueue(&newer.next().unwrap()));
    assert!((&mut outside).now_or_never().is_none());
    assert_eq!(counted.reads(), 0);

    clock.advance(Duration::from_secs(1));
    assert!((&mut outside).now_or_never().is_none());
    let view = crowd.observe("l").await.unwrap().unwrap();
    assert_eq!((view.queue.len(), &*view.queue[16].node), (17, "late"));
    assert_eq!(counted.open_subscriptions(), 1);
}

#[tokio::test]
async fn release_before_the_watch_starts_is_noticed() {
    let (clock, counted) = (ManualClock::default(), ReadCounter::default());
    let store = with_still_clock(Store::new(Memory::new()), &clock);
    let (a, b) =
        (connect(&store, "a").await, connect(&counted.wrap(store, Notifications::Delivered), "b").await);
    let lease = held(&a).await;
    // The release happens before the store reports changes, so it is never reported.
    counted.on_subscribe(move || async move { lease.release().await.unwrap() });
    let lease =
        with_timeout(b.acquire("nightly").into_future(), "a release while the watch began").await.unwrap();
    assert_eq!(lease.token().get(), 2);
}

#[tokio::test]
async fn waiter_without_notifications_polls() {
    for notifications in [Notifications::Lost, Notifications::Ended, Notifications::None] {
        let (clock, counted) = (ManualClock::default(), ReadCounter::default());
        let store = with_still_clock(Store::new(Memory::new()), &clock);
        let (a, b) = (connect(&store, "a").await, connect(&counted.wrap(store, notifications), "b").await);
        let lease = held(&a).await;
        let waiter = tokio::spawn(async move { b.acquire("nightly").await.unwrap() });
        clock.settled(2).await;
        lease.release().await.unwrap();
        clock.settled(1).await;
        counted.reads();
        assert!(!waiter.is_finished(), "{notifications:?}");
        clock.advance(Duration::from_secs(1));
        let lease = with_timeout(waiter, "a poll").await.unwrap();
        assert_eq!((lease.token().get(), counted.reads()), (2, 1), "{notifications:?}");
    }
}

#[tokio::test]
async fn renewal_causes_one_read_of_a_waiter() {
    let (clock, counted) = (ManualClock::default(), ReadCounter::default());
    let store = with_still_clock(Store::new(Memory::new()), &clock);
    let (a, b) = (
        connect(&store, "a").await,
        connect(&counted.wrap(store.clone(), Notifications::Delivered), "b").await,
    );
    let lease = take(&a, "nightly").await;
    let mut waiting = Box::pin(b.acquire("nightly").into_future());
    assert!((&mut waiting).now_or_never().is_none());
    counted.reads();
    let record = store.get("_locks/nightly").await.unwrap().unwrap().text().await.unwrap();
    for _ in 0..5 {
        // Like a renewal: a new version with the same holder.
        store.put(leasehold_core::Key::new("_locks/nightly").unwrap(), record.as_str()).await.unwrap();
        assert!((&mut waiting).now_or_never().is_none());
        assert!((&mut waiting).now_or_never().is_none());
        assert_eq!(counted.reads(), 1);
    }
    // Continuous writes do not cause continuous reads.
    for _ in 0..500 {
        store.put(leasehold_core::Key::new("_locks/nightly").unwrap(), record.as_str()).await.unwrap();
        assert!((&mut waiting).now_or_never().is_none());
    }
    assert!(counted.reads() <= 250);
    drop(lease);
}
