//! Runs leases, locks, elections and shards on every store and through every layer that they
//! support.

#![allow(clippy::unwrap_used, reason = "these are tests")]

use std::{future::IntoFuture, sync::Arc, time::Duration};

use leasehold::{
    Capability, ErrorKind, Store,
    coordination::{
        Counter, Elections, IdAllocator, Latch, Leases, Locks, Node, Ttl, Wait, Watch,
        membership::Members,
        shards::{LeaderCoordinator, LeaseCoordinator, ShardCoordinator, ShardEvent, ShardGuard},
    },
    fs::Fs,
    layers::{
        Batch, Cache, Compress, Encrypt, FaultInjection, KeyRing, Limit, Metrics, Retry, Timeout, Trace,
        Verify,
    },
    memory::Memory,
    s3::S3,
};
use leasehold_conformance::Effort;
use leasehold_s3_server::{Credentials, S3Server};

/// Longer than any step takes, also on a slow machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

fn ttl() -> Ttl {
    Ttl::new(Duration::from_secs(10)).unwrap()
}

fn node(name: &str) -> Node {
    Node::new(name).unwrap()
}

/// Uses every kind of coordination with two nodes, each with its own handle on the store.
async fn use_all(store_a: Store, store_b: Store) {
    use_leases(&store_a, &store_b).await;
    use_locks(&store_a, &store_b).await;
    use_elections(&store_a, &store_b).await;
    use_counters_and_ids(&store_a, &store_b).await;
    use_members_watches_and_latches(&store_a, &store_b).await;
    crate::transactions::use_transactions(&store_a, &store_b).await;
    tokio::join!(
        use_shards(&store_a, &store_b, CoordinatorKind::Lease),
        use_shards(&store_a, &store_b, CoordinatorKind::Leader),
    );
}

async fn use_leases(store_a: &Store, store_b: &Store) {
    let first = Leases::connect(store_a.clone(), node("a")).await.unwrap();
    let second = Leases::connect(store_b.clone(), node("b")).await.unwrap();
    let lease = first.acquire("lease").ttl(ttl()).await.unwrap();
    let stale = lease.fenced(store_a.namespace("data").unwrap()).without_local_expiry_check();
    stale.put("k", "1").await.unwrap();
    assert!(second.acquire("lease").try_now().await.unwrap().is_none());
    lease.release().await.unwrap();
    let lease = second.acquire("lease").ttl(ttl()).await.unwrap();
    let current = lease.fenced(store_b.namespace("data").unwrap());
    assert_eq!(current.get("k").await.unwrap().unwrap(), "1");
    assert_eq!(stale.put("k", "2").await.unwrap_err().kind(), ErrorKind::Fenced);
    lease.release().await.unwrap();
}

async fn use_locks(store_a: &Store, store_b: &Store) {
    let first = Locks::connect(store_a.clone(), node("a")).ttl(ttl()).await.unwrap();
    let second = Locks::connect(store_b.clone(), node("b")).ttl(ttl()).await.unwrap();
    let held = first.exclusive("lock").await.unwrap();
    let waiting = tokio::spawn(second.exclusive("lock").fair().into_future());
    while first.observe("lock").await.unwrap().unwrap().queue.is_empty() {
        tokio::task::yield_now().await;
    }
    held.release().await.unwrap();
    waiting.await.unwrap().unwrap().release().await.unwrap();
    let (reader, other) = (first.shared("lock").await.unwrap(), second.shared("lock").await.unwrap());
    assert!(first.exclusive("lock").try_now().await.unwrap().is_none());
    drop((reader, other));
    first.close().await.unwrap();
    second.close().await.unwrap();
}

async fn use_elections(store_a: &Store, store_b: &Store) {
    let first = Elections::connect(store_a.clone(), node("a")).await.unwrap();
    let second = Elections::connect(store_b.clone(), node("b")).await.unwrap();
    let leadership = first.campaign("job").ttl(ttl()).await.unwrap();
    leadership.proclaim("here").await.unwrap();
    let leader = second.observe("job").await.unwrap().unwrap();
    assert_eq!((leader.node.name(), leader.proclaimed.unwrap()), ("a", "here".into()));
    leadership.transfer_to("b").await.unwrap();
    second.campaign("job").ttl(ttl()).await.unwrap().resign().await.unwrap();
}

async fn use_counters_and_ids(store_a: &Store, store_b: &Store) {
    let first = Counter::connect(store_a.clone(), "orders").await.unwrap();
    let second = Counter::connect(store_b.clone(), "orders").await.unwrap();
    assert!(first.next().await.unwrap() < second.next().await.unwrap());
    let one = IdAllocator::connect(store_a.clone(), "orders").await.unwrap();
    let other = IdAllocator::connect(store_b.clone(), "orders").await.unwrap();
    let (one, other) = (one.allocate(10).await.unwrap(), other.allocate(10).await.unwrap());
    assert!(one.end() <= other.start() || other.end() <= one.start());
}

async fn use_members_watches_and_latches(store_a: &Store, store_b: &Store) {
    let member = Members::join(store_a.clone(), node("a")).ttl(ttl()).await.unwrap();
    let list = Members::observe(store_b.clone()).await.unwrap().list().await.unwrap();
    assert_eq!(list.members[0].node.name(), "a");
    let mut watch = Watch::prefix(store_b, "_cluster/members/nodes/").unwrap();
    assert_eq!(watch.next().await.unwrap().added.len(), 1);
    member.leave().await.unwrap();
    let removed = async { while watch.next().await.unwrap().removed.is_empty() {} };
    tokio::time::timeout(STEP_TIMEOUT, removed).await.expect("the watch reports the removal");
    let latch = Latch::connect(store_a.clone(), "ready", 1).await.unwrap();
    let other = Latch::connect(store_b.clone(), "ready", 1).await.unwrap();
    latch.count_down(1).await.unwrap();
    assert!(other.wait(Wait::Forever).await.unwrap());
}

#[derive(Clone, Copy)]
enum CoordinatorKind {
    Lease,
    Leader,
}

async fn use_shards(store_a: &Store, store_b: &Store, kind: CoordinatorKind) {
    let join = async |store: &Store, name: &str| -> Arc<dyn ShardCoordinator> {
        match kind {
            CoordinatorKind::Lease => {
                let store = store.namespace("lease-coordinator").unwrap();
                Arc::new(LeaseCoordinator::join(store, node(name), 2).ttl(ttl()).await.unwrap()) as _
            }
            CoordinatorKind::Leader => {
                let store = store.namespace("leader-coordinator").unwrap();
                Arc::new(LeaderCoordinator::join(store, node(name), 2).ttl(ttl()).await.unwrap()) as _
            }
        }
    };
    let nodes = [join(store_a, "a").await, join(store_b, "b").await];
    let tasks = nodes.each_ref().map(|node| tokio::spawn(wait_for_one_shard(node.clone())));
    let mut guards = Vec::new();
    for task in tasks {
        guards.push(tokio::time::timeout(STEP_TIMEOUT, task).await.expect("a shard for each node").unwrap());
    }
    for (guard, node) in guards.into_iter().zip(&nodes) {
        node.leave().await.unwrap();
        guard.release().await.unwrap();
    }
}

/// Waits until each of the two nodes has one of the two shards.
async fn wait_for_one_shard(node: Arc<dyn ShardCoordinator>) -> ShardGuard {
    let mut guards: Vec<ShardGuard> = Vec::new();
    loop {
        let owners = node.watch(None, Wait::Try).await.unwrap().unwrap();
        if guards.len() == 1 && owners.per_node().len() == 2 {
            return guards.remove(0);
        }
        match tokio::time::timeout(Duration::from_millis(50), node.next_event()).await {
            Ok(Some(ShardEvent::Assigned(guard))) => guards.push(guard),
            Ok(Some(ShardEvent::Revoked(shard))) => guards.retain(|guard| guard.shard() != shard),
            _ => {}
        }
    }
}

type LayerFn = fn(Store) -> Store;

fn keys() -> KeyRing {
    KeyRing::new("new", [2; 32]).unwrap()
}

/// The layers that keep the capabilities that coordination requires.
const SUPPORTED_LAYERS: [(&str, LayerFn); 13] = [
    ("no layer", |store| store),
    ("batch", |store| store.layer(Batch::group_commit())),
    ("cache", |store| store.layer(Cache::revalidate(CACHE_BYTES))),
    ("compress", |store| store.layer(Compress::default())),
    ("encrypt", |store| store.layer(Encrypt::new(keys()))),
    ("fault-injection", |store| store.layer(FaultInjection::seeded(1).delay(0.05, Duration::from_millis(2)))),
    ("limit", |store| store.layer(Limit::new().max_concurrent(8))),
    ("metrics", |store| store.layer(Metrics::new())),
    ("namespace", |store| store.namespace("below").unwrap()),
    ("retry", |store| store.layer(Retry::new())),
    ("timeout", |store| store.layer(Timeout::after(Duration::from_secs(30)))),
    ("trace", |store| store.layer(Trace::new())),
    ("stack", |store| {
        let store =
            store.layer(Timeout::after(Duration::from_secs(30))).layer(Retry::new()).layer(Metrics::new());
        let store = store.layer(Batch::group_commit()).layer(Verify::new()).layer(Encrypt::new(keys()));
        store.layer(Compress::default()).layer(Cache::revalidate(CACHE_BYTES))
    }),
];

/// The size of a cache in bytes.
const CACHE_BYTES: u64 = 4 << 20;

/// Runs [`use_all`] through every supported layer at the same time, each in its own namespace.
async fn use_all_through_every_layer(open: impl AsyncFn() -> Store) {
    let mut running = tokio::task::JoinSet::new();
    // The last one is a stack of layers, so light effort includes it.
    let count = Effort::from_environment().rounds(SUPPORTED_LAYERS.len());
    for &(name, add_layer) in SUPPORTED_LAYERS.iter().rev().take(count) {
        let (store_a, store_b) = (open().await, open().await);
        running.spawn(async move {
            let layered = |store: Store| add_layer(store.namespace(name.replace(' ', "-")).unwrap());
            let all = use_all(layered(store_a), layered(store_b));
            tokio::time::timeout(2 * STEP_TIMEOUT, all).await.unwrap_or_else(|_| panic!("{name} hangs"));
        });
    }
    while let Some(result) = running.join_next().await {
        result.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn coordination_in_memory_works_through_every_layer() {
    let memory = Memory::new();
    use_all_through_every_layer(async || Store::new(memory.clone())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn coordination_in_directory_works_through_every_layer() {
    let directory = tempfile::tempdir().unwrap();
    use_all_through_every_layer(async || {
        Store::new(Fs::open(directory.path()).create(true).durable(false).await.unwrap())
    })
    .await;
}

#[cfg(feature = "sqlite")]
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn coordination_in_database_works_through_every_layer() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("store.db");
    use_all_through_every_layer(async || {
        Store::new(leasehold::sqlite::Sqlite::open(&path).create(true).durable(false).await.unwrap())
    })
    .await;
}

#[cfg(feature = "etcd")]
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn coordination_in_etcd_works_through_every_layer() {
    let Some(cluster) = leasehold_testkit::etcd::Cluster::start(1).await else { return };
    use_all_through_every_layer(async || cluster.store().await).await;
}

#[cfg(all(unix, feature = "postgres"))]
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn coordination_in_postgres_works_through_every_layer() {
    let Some(server) = leasehold_testkit::postgres::Server::shared() else { return };
    use_all_through_every_layer(async || server.open("leasehold").await).await;
}

#[cfg(all(unix, feature = "raft"))]
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn coordination_by_consensus_works_through_every_layer() {
    let cluster = leasehold_testkit::raft::Cluster::start(3).await;
    let next = std::sync::atomic::AtomicUsize::new(0);
    // The two nodes use different members.
    let open = async || cluster.store(next.fetch_add(1, std::sync::atomic::Ordering::Relaxed) % 3);
    use_all_through_every_layer(open).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn coordination_on_s3_works_through_every_layer() {
    let server = S3Server::new(Store::new(Memory::new())).credentials(Credentials::new("id", "key"));
    let server = server.bucket("bucket").bind("127.0.0.1:0").await.unwrap();
    let open = async || {
        let bucket = S3::bucket("bucket").region("us-east-1").endpoint(server.url()).access_key("id", "key");
        Store::new(bucket.conditional_delete(true).await.unwrap())
    };
    use_all_through_every_layer(open).await;
}

#[tokio::test]
async fn condition_only_compares_through_every_layer() {
    for (name, add_layer) in SUPPORTED_LAYERS {
        let store = add_layer(leasehold::open("mem:").await.unwrap());
        let version = store.put("config", "1").await.unwrap();
        store.transaction(async |tx| tx.put("copy", tx.get("config").await?.unwrap())).await.unwrap();
        assert_eq!(store.head("config").await.unwrap().unwrap().version, version, "{name}");
    }
}

#[tokio::test]
async fn connect_without_linearizable_names_the_layer() {
    let weakening_layers: [(&str, LayerFn); 2] = [
        ("the cache of bounded staleness", |store| {
            store.layer(Cache::bounded_staleness(CACHE_BYTES, Duration::from_secs(1)))
        }),
        ("the write-behind batch", |store| store.layer(Batch::write_behind())),
    ];
    for (name, add_layer) in weakening_layers {
        // The error names the layer that weakens the store, although others are above and below it.
        let store = add_layer(Store::new(Memory::new()).layer(Retry::new())).layer(Metrics::new());
        let store = store.namespace("n").unwrap();
        let errors = [
            Leases::connect(store.clone(), node("a")).await.map(drop),
            Locks::connect(store.clone(), node("a")).await.map(drop),
            Elections::connect(store.clone(), node("a")).await.map(drop),
            Counter::connect(store.clone(), "c").await.map(drop),
            IdAllocator::connect(store.clone(), "c").await.map(drop),
            Latch::connect(store.clone(), "l", 1).await.map(drop),
            Members::join(store.clone(), node("a")).await.map(drop),
            LeaseCoordinator::join(store.clone(), node("a"), 1).await.map(drop),
            LeaderCoordinator::join(store.clone(), node("a"), 1).await.map(drop),
        ];
        for error in errors.map(Result::unwrap_err) {
            assert_eq!(error.kind(), ErrorKind::Unsupported(Capability::Linearizable), "{error}");
            assert!(error.message().contains(name), "{error}");
        }
    }
}

/// For example, `leasehold locks` without the configuration of the store.
#[tokio::test]
async fn coordination_continues_after_a_call_without_the_encryption() {
    for is_encrypted_first in [true, false] {
        let plain = Store::new(Memory::new());
        let encrypted = plain.clone().layer(Encrypt::new(KeyRing::new("a", [7; 32]).unwrap()));
        let (first, second) = if is_encrypted_first { (&encrypted, &plain) } else { (&plain, &encrypted) };
        for store in [first, second, first] {
            let leases = Leases::connect(store.clone(), node("a")).await.unwrap();
            assert!(leases.observe("unused").await.unwrap().is_none());
        }
    }
}
