//! Checks everything that `tests/samples/2d6a083/expected.txt` lists, and continues to write.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use leasehold::{
    BoxFuture, Bytes, Clock, Store, SystemClock,
    coordination::{
        Counter, Elections, FencedStore, IdAllocator, IdRange, Latch, LeaseState, Leases, Locks, Node,
        membership::{Members, NodeMetadata},
        shards::{LeaderCoordinator, LeaseCoordinator, ShardCoordinator, ShardEvent},
    },
    layers::{Compress, Verify},
};

use super::sample::{attributes, encrypt};

const EXPECTED: &str = include_str!("../../samples/2d6a083/expected.txt");

/// A clock whose time of day stays in 1970.
///
/// A token is at least the time in milliseconds. Any later time would hide a lost token.
#[derive(Debug)]
pub(super) struct EpochClock;

impl Clock for EpochClock {
    fn monotonic(&self) -> Duration {
        SystemClock.monotonic()
    }

    fn boottime(&self) -> Duration {
        SystemClock.boottime()
    }

    fn wall(&self) -> SystemTime {
        UNIX_EPOCH
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        SystemClock.sleep(duration)
    }
}

pub(super) async fn check(store: &Store) {
    let store = &store.clone().with_clock(EpochClock);
    let all = async {
        check_values(store).await;
        check_fenced_values(store).await;
        check_members(store).await;
        check_leases(store).await;
        check_locks(store).await;
        check_election(store).await;
        check_numbers(store).await;
        check_shards(store).await;
    };
    tokio::time::timeout(Duration::from_secs(120), Box::pin(all)).await.expect("no holder waits permanently");
}

pub(super) fn node() -> Node {
    Node::new("new-node").unwrap()
}

async fn value(store: &Store, key: &str) -> Bytes {
    store.get(key).await.unwrap().unwrap_or_else(|| panic!("{key} is missing")).bytes().await.unwrap()
}

async fn check_values(plain: &Store) {
    let compressed = &plain.clone().layer(Compress::default());
    let encrypted = &plain.clone().layer(encrypt());
    let verified = &plain.clone().layer(Verify::new().strict());
    let all = &verified.clone().layer(encrypt()).layer(Compress::default());
    let text = &*"all work and no play ".repeat(1000);
    for (store, key, expected) in [
        (plain, "plain/hello", "hello"),
        (plain, "plain/empty", ""),
        (plain, "plain/attributes", "with attributes"),
        (plain, "counters/visits", "42"),
        (plain, "counters/negative", "-7"),
        (compressed, "compress/small", "small"),
        (encrypted, "encrypt/small", "secret"),
        (encrypted, "encrypt/attributes", "secret"),
        (encrypted, "encrypt/text", text),
        (encrypted, "encrypt/stream", text),
        (encrypted, "encrypt/chunks", text),
        (verified, "verify/small", "checked"),
        (verified, "verify/text", text),
        (all, "all/text", text),
    ] {
        assert_eq!(value(store, key).await, expected, "{key}");
    }
    for codec in ["gzip", "zstd", "lz4", "gzip-chunks", "zstd-chunks", "lz4-chunks"] {
        assert_eq!(value(compressed, &format!("compress/{codec}")).await, text, "{codec}");
    }
    assert_eq!(value(plain, "plain/binary").await, (0..=255).collect::<Vec<u8>>());
    let odd_keys: Vec<String> = EXPECTED.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
    assert_eq!(odd_keys.len(), 16);
    for key in odd_keys {
        assert_eq!(value(plain, &key).await, format!("value of {key}"));
    }
    for (store, key) in [(plain, "plain/attributes"), (encrypted, "encrypt/attributes")] {
        assert_eq!(store.head(key).await.unwrap().unwrap().attributes, attributes(), "{key}");
    }
    assert_eq!(encrypted.increment("encrypt/counter", 1).await.unwrap(), 6);
    assert_eq!(verified.increment("verify/counter", 1).await.unwrap(), 7);
}

async fn check_fenced_values(store: &Store) {
    let check = async |key: &str, value: Option<&str>, lease: &str, token| {
        let record = FencedStore::read_unfenced(store, key).await.unwrap().unwrap();
        let found = (record.value.as_deref(), &*record.lease, record.token.get());
        assert_eq!(found, (value.map(str::as_bytes), lease, token), "{key}");
    };
    check("fenced/report", Some("report 2"), "nightly", 3).await;
    check("fenced/deleted", None, "nightly", 3).await;
    check("fenced/sealed", None, "nightly", 3).await;
    check("fenced/by-lock", Some("lock 2"), "backup", 3).await;
    for namespace in ["led", "leased"] {
        for shard in 0..4 {
            check(&format!("{namespace}/data/{shard}"), Some("shard data"), &format!("shard-{shard}"), 1)
                .await;
        }
    }
}

async fn check_members(store: &Store) {
    let members = Members::observe(store.clone()).await.unwrap().list().await.unwrap().members;
    let [member] = &members[..] else { panic!("{members:?}") };
    assert_eq!(member.node.name(), "old-node");
    assert_eq!(member.metadata, NodeMetadata::default().address("10.0.0.7:1").zone("a").weight(2));
}

async fn check_leases(store: &Store) {
    let leases = Leases::connect(store.clone(), node()).await.unwrap();
    for (name, state, token) in [
        ("nightly", LeaseState::Released, 3),
        ("handed", LeaseState::Transferred { to: "new-node".into() }, 1),
        ("crashed", LeaseState::Held, 1),
    ] {
        let view = leases.observe(name).await.unwrap().unwrap();
        assert_eq!((view.holder.name(), view.state, view.token.get()), ("old-node", state, token));
        assert!(leases.acquire(name).await.unwrap().token().get() > token);
    }
    let lease = leases.acquire("nightly").await.unwrap();
    let fenced = lease.fenced(store.clone());
    assert_eq!(fenced.get("fenced/report").await.unwrap().unwrap(), "report 2");
    fenced.put("fenced/report", "report 3").await.unwrap();
}

async fn check_locks(store: &Store) {
    let locks = Locks::connect(store.clone(), node()).await.unwrap();
    assert_eq!(locks.exclusive("backup").await.unwrap().token().get(), 4);
    assert!(locks.exclusive("crashed-lock").await.unwrap().token().get() > 1);
    assert_eq!(locks.observe("deploy").await.unwrap().unwrap().permits, Some(2));
    assert!(locks.semaphore("deploy", 2).await.unwrap().token().get() > 1);
    assert_eq!(locks.barrier("start", 1).await.unwrap(), 2);
}

async fn check_election(store: &Store) {
    let key = "_cluster/elections/scheduler/proclamation";
    let proclaimed = FencedStore::read_unfenced(store, key).await.unwrap().unwrap();
    assert_eq!((proclaimed.token.get(), &proclaimed.value.unwrap()[..]), (3, &b"10.0.0.7:8080"[..]));
    let elections = Elections::connect(store.clone(), node()).await.unwrap();
    let leadership = elections.campaign("scheduler").await.unwrap();
    assert!(leadership.term().get() > 3);
    leadership.proclaim("10.0.0.8:8080").await.unwrap();
}

/// Returns the ranges in the lines of `expected.txt` that start with `prefix`.
pub(super) fn ranges(prefix: &str) -> Vec<IdRange> {
    EXPECTED.lines().filter_map(|line| Some(line.strip_prefix(prefix)?.parse().unwrap())).collect()
}

async fn check_numbers(store: &Store) {
    let orders = IdAllocator::connect(store.clone(), "orders").await.unwrap();
    let invoices = IdAllocator::connect(store.clone(), "invoices").await.unwrap();
    assert_eq!(orders.allocate(10).await.unwrap().start(), 1500);

    let error = orders.release(ranges("ids orders: given back ").remove(0)).await.unwrap_err();
    assert!(error.message().contains("released already"), "{error}");
    let [first, second] = ranges("ids orders: in use ").try_into().unwrap();
    assert_eq!((first.start(), first.end(), second.start(), second.end()), (0, 1000, 1000, 1500));
    let parts = orders.split(first.clone(), 100).await.unwrap();
    assert!(orders.release(first).await.unwrap_err().message().contains("split already"));
    orders.release(second).await.unwrap();

    // An old range does not name its sequence. With the wrong name, it frees no ids that are in
    // use.
    invoices.release(parts[0].to_string().parse().unwrap()).await.unwrap();
    assert_eq!(ranges("ids invoices: in use ")[0].end(), 500);
    assert_eq!(invoices.allocate(10).await.unwrap().start(), 500);

    assert_eq!(Counter::connect(store.clone(), "exact").await.unwrap().next().await.unwrap(), 101);
    assert_eq!(Latch::connect(store.clone(), "migrated", 3).await.unwrap().count_down(1).await.unwrap(), 1);
}

async fn check_shards(store: &Store) {
    let (led, leased) = (store.namespace("led").unwrap(), store.namespace("leased").unwrap());
    assert_eq!(LeaderCoordinator::topology(&led).await.unwrap().unwrap().leader, "old-node");
    take_all_shards(&LeaderCoordinator::join(led.clone(), node(), 4).await.unwrap(), &led).await;
    take_all_shards(&LeaseCoordinator::join(leased.clone(), node(), 4).await.unwrap(), &leased).await;
}

async fn take_all_shards(coordinator: &dyn ShardCoordinator, store: &Store) {
    let mut guards = Vec::new();
    while guards.len() < 4 {
        let ShardEvent::Assigned(guard) = coordinator.next_event().await.unwrap() else { continue };
        assert!(guard.token().get() > 1);
        let data = guard.fenced(store.clone()).get(format!("data/{}", guard.shard())).await.unwrap();
        assert_eq!(data.unwrap(), "shard data");
        guards.push(guard);
    }
}
