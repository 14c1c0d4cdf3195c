//! Callers with several runtimes or none, and stores that panic.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use leasehold_coordination::{
    Counter, Elections, Latch, Leases, Locks, Node, TokioClock, Wait, Watch,
    membership::Members,
    shards::{LeaderCoordinator, LeaseCoordinator, ShardCoordinator, ShardEvent},
};
use leasehold_core::{
    Body, ErrorKind, Key, Middleware, PutOptions, Result, StorageAdapter, Store, Version, async_trait,
};
use leasehold_fs::Fs;
use leasehold_layers::{FaultInjection, OperationKind};
use leasehold_memory::Memory;
use leasehold_testkit::callers::{across_runtimes, outside_tokio};
use tokio::time::{sleep, timeout};

use crate::support::{LONG, TTL};

fn node(name: &str) -> Node {
    Node::new(name).unwrap()
}

/// Waits for each kind of coordinator once.
async fn coordinate(store: &Store, locks: &Locks) {
    let held = locks.exclusive("lock").await.unwrap();
    assert!(locks.shared("lock").within(Duration::from_millis(10)).await.unwrap().is_none());
    held.release().await.unwrap();
    locks.barrier("barrier", 1).await.unwrap();
    let elections = Elections::connect(store.clone(), node("a")).await.unwrap();
    elections.campaign("election").await.unwrap().resign().await.unwrap();
    Counter::connect(store.clone(), "counter").await.unwrap().next().await.unwrap();
    let latch = Latch::connect(store.clone(), "latch", 1).await.unwrap();
    assert!(!latch.wait(Wait::For(Duration::from_millis(10))).await.unwrap());
    assert!(Watch::key(store, "key").unwrap().next().await.unwrap().is_none());
    let shards = LeaderCoordinator::join(store.clone(), node("a"), 1).await.unwrap();
    assert!(matches!(shards.next_event().await, Some(ShardEvent::Assigned(_))));
    shards.leave().await.unwrap();
}

#[test]
fn coordination_on_a_directory_outlives_the_first_runtime() {
    let first = async || {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::new(Fs::open(directory.path()).create(true).durable(false).await.unwrap());
        let locks = Locks::connect(store.clone(), node("a")).await.unwrap();
        let leases = Leases::connect(store.clone(), node("a")).await.unwrap();
        drop((locks.exclusive("lock").await.unwrap(), leases.acquire("lease").await.unwrap()));
        (directory, store, locks, leases)
    };
    across_runtimes(first, async |(_directory, store, locks, leases), _| {
        leases.acquire("lease").await.unwrap().release().await.unwrap();
        coordinate(&store, &locks).await;
    });
}

#[test]
fn coordination_in_memory_needs_no_runtime() {
    outside_tokio(async || {
        let store = Wait::Forever.until_available(|| async { Ok(Store::new(Memory::new())) }).await.unwrap();
        coordinate(&store, &Locks::connect(store.clone(), node("a")).await.unwrap()).await;
    });
}

#[tokio::test]
async fn lease_on_a_directory_outside_of_tokio_names_the_cause() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::new(Fs::open(directory.path()).create(true).durable(false).await.unwrap());
    let error = outside_tokio(async || Leases::connect(store, node("a")).await.unwrap_err());
    assert!(error.kind() == ErrorKind::InvalidInput && error.message().contains("Tokio runtime"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn request_that_is_no_longer_polled_blocks_no_session() {
    // So it is with a task of an idle runtime.
    let faults = FaultInjection::new();
    let store = Store::new(Memory::new()).with_clock(TokioClock::new()).layer(faults.clone());
    let locks = Locks::connect(store, node("a")).lazily().await.unwrap();
    let gate = faults.hold(OperationKind::Get);
    let mut suspended = locks.exclusive("a").into_future();
    tokio::select! {
        _ = &mut suspended => unreachable!("the gate is closed"),
        () = gate.arrived() => {}
    }
    let other = timeout(TTL, locks.exclusive("b").into_future()).await.unwrap().unwrap();

    // Both requests have opened a session, and `close` must end the locks of both.
    gate.open();
    let resumed = suspended.await.unwrap();
    locks.close().await.unwrap();
    assert!(!other.is_valid() && !resumed.is_valid());
}

/// A layer whose puts of the keys with a prefix panic while the flag is set.
struct Panicking(&'static str, Arc<AtomicBool>);

#[async_trait]
impl Middleware for Panicking {
    async fn put(
        &self,
        inner: &dyn StorageAdapter,
        key: &Key,
        body: Body,
        options: PutOptions,
    ) -> Result<Version> {
        assert!(!(key.starts_with(self.0) && self.1.load(SeqCst)), "as planned");
        inner.put(key, body, options).await
    }
}

fn panicking_store(prefix: &'static str) -> (Store, Arc<AtomicBool>) {
    let panics = Arc::new(AtomicBool::new(false));
    let store = Store::new(Memory::new()).with_clock(TokioClock::new());
    (store.layer(Panicking(prefix, panics.clone()).into_layer()), panics)
}

#[tokio::test(start_paused = true)]
async fn renewals_and_heartbeats_continue_after_a_panic_in_a_layer() {
    let (store, panics) = panicking_store("_");
    let lease = Leases::connect(store.clone(), node("a")).await.unwrap().acquire("l").await.unwrap();
    let _member = Members::join(store.clone(), node("a")).ttl(lease.ttl()).await.unwrap();
    panics.store(true, SeqCst);
    sleep(TTL / 2).await;
    assert!(lease.renewal_error().unwrap().message().contains("panicked"));

    panics.store(false, SeqCst);
    let heartbeats = store.list("_cluster/").await.unwrap();
    sleep(2 * TTL).await;
    assert!(lease.is_valid());
    assert_ne!(store.list("_cluster/").await.unwrap(), heartbeats);
}

#[tokio::test(start_paused = true)]
async fn coordinator_reports_a_panic_in_a_layer_and_continues() {
    let (store, panics) = panicking_store("_locks/shard-");
    panics.store(true, SeqCst);
    let shards = LeaseCoordinator::join(store, node("a"), 1).await.unwrap();
    let event = timeout(LONG, shards.next_event()).await.unwrap();
    assert!(matches!(&event, Some(ShardEvent::Failed(error)) if error.is_indeterminate()), "{event:?}");
    panics.store(false, SeqCst);
    assert!(matches!(timeout(LONG, shards.next_event()).await.unwrap(), Some(ShardEvent::Assigned(_))));
}
