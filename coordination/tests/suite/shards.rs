//! Both shard coordinators: every node gets its share, each shard has one owner, and dead or
//! draining nodes lose their shards.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use leasehold_coordination::{
    FencedStore, Node, Token, Wait,
    membership::Members,
    shards::{
        Assignments, LeaderCoordinator, LeaderRequest, LeaderResponse, LeaseCoordinator, ShardCoordinator,
        ShardEvent, ShardGuard, ShardId,
    },
};
use leasehold_core::{ErrorKind, Store};
use leasehold_fs::Fs;
use leasehold_memory::Memory;
use leasehold_testkit::wait_until;
use parking_lot::Mutex;

use crate::support::{Fault, Probe};

const SHARDS: u32 = 12;

#[derive(Clone, Copy, Debug)]
enum CoordinatorKind {
    Lease,
    Leader,
}

const KINDS: [CoordinatorKind; 2] = [CoordinatorKind::Lease, CoordinatorKind::Leader];

async fn join(kind: CoordinatorKind, store: &Store, node: &str) -> Arc<dyn ShardCoordinator> {
    join_with(kind, store, node, "600ms").await
}

/// Joins with a longer time to live, for tests in which no node may seem dead.
async fn join_for_long(kind: CoordinatorKind, store: &Store, node: &str) -> Arc<dyn ShardCoordinator> {
    join_with(kind, store, node, "3s").await
}

async fn join_with(kind: CoordinatorKind, store: &Store, node: &str, ttl: &str) -> Arc<dyn ShardCoordinator> {
    let (store, node, ttl) = (store.clone(), Node::new(node).unwrap(), ttl.parse().unwrap());
    match kind {
        CoordinatorKind::Lease => {
            Arc::new(LeaseCoordinator::join(store, node, SHARDS).ttl(ttl).await.unwrap())
        }
        CoordinatorKind::Leader => {
            Arc::new(LeaderCoordinator::join(store, node, SHARDS).ttl(ttl).await.unwrap())
        }
    }
}

/// The shards that all nodes serve.
#[derive(Default)]
struct ServedShards {
    serving: Mutex<BTreeMap<ShardId, (String, Arc<ShardGuard>)>>,
    tokens: Mutex<BTreeMap<ShardId, Token>>,
    /// The number of assignments so far.
    assignments: AtomicU64,
}

impl ServedShards {
    fn counts(&self) -> BTreeMap<String, usize> {
        let mut counts = BTreeMap::new();
        for (node, guard) in self.serving.lock().values() {
            if guard.is_valid() {
                *counts.entry(node.clone()).or_default() += 1;
            }
        }
        counts
    }

    fn remove(&self, shard: ShardId, token: Token) {
        let mut serving = self.serving.lock();
        if serving.get(&shard).is_some_and(|(_, guard)| guard.token() == token) {
            serving.remove(&shard);
        }
    }

    /// Waits until each node serves the given number of shards.
    async fn wait_for(&self, nodes: &[(&str, usize)]) {
        let expected: BTreeMap<_, _> =
            nodes.iter().map(|(node, count)| ((*node).to_owned(), *count)).collect();
        for _ in 0..3000 {
            if self.counts() == expected {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("expected {expected:?}, but the nodes serve {:?}", self.counts());
    }
}

/// Serves the assigned shards of a node, and writes the data of each through its guard.
fn serve(
    shards: Arc<dyn ShardCoordinator>,
    served: Arc<ServedShards>,
    data: Store,
) -> tokio::task::JoinHandle<()> {
    tokio::spawn(async move {
        while let Some(event) = shards.next_event().await {
            let ShardEvent::Assigned(guard) = event else { continue };
            let (node, served, data) = (shards.node().name().to_owned(), served.clone(), data.clone());
            tokio::spawn(async move {
                let (shard, guard) = (guard.shard(), Arc::new(guard));
                served.assignments.fetch_add(1, Ordering::SeqCst);
                let before = served.serving.lock().insert(shard, (node.clone(), guard.clone()));
                if let Some((other, before)) = &before {
                    assert!(!before.is_valid(), "shard {shard} is served by {other} and {node}");
                }
                let last = served.tokens.lock().insert(shard, guard.token());
                assert!(last.is_none_or(|last| last < guard.token()), "the token of shard {shard} decreased");
                // The shard may be lost before the first write.
                let _ = guard.fenced(data).put(format!("shard-{shard}"), node.clone()).await;
                tokio::select! {
                    () = guard.revoked() => {}
                    _ = guard.ended() => {}
                }
                served.remove(shard, guard.token());
                // If a test still uses the guard, dropping that reference releases the shard.
                if let Some(guard) = Arc::into_inner(guard) {
                    let _ = guard.release().await;
                }
            });
        }
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shards_are_rebalanced_when_nodes_join_leave_or_drain() {
    for kind in KINDS {
        let store = Store::new(Memory::new());
        let served = Arc::new(ServedShards::default());
        let data = store.namespace("data").unwrap();
        let a = join_for_long(kind, &store, "a").await;
        let first = serve(a.clone(), served.clone(), data.clone());
        served.wait_for(&[("a", 12)]).await;
        let b = join_for_long(kind, &store, "b").await;
        serve(b.clone(), served.clone(), data.clone());
        served.wait_for(&[("a", 6), ("b", 6)]).await;
        let c = join_for_long(kind, &store, "c").await;
        serve(c.clone(), served.clone(), data.clone());
        served.wait_for(&[("a", 4), ("b", 4), ("c", 4)]).await;
        let before = served.assignments.load(Ordering::SeqCst);
        a.leave().await.unwrap();
        first.await.unwrap();
        served.wait_for(&[("b", 6), ("c", 6)]).await;
        assert_eq!(
            served.assignments.load(Ordering::SeqCst) - before,
            4,
            "{kind:?}: only the shards of the leaving node moved"
        );
        let operator = Members::observe(store.clone()).await.unwrap();
        assert!(operator.drain("b", true).await.unwrap());
        served.wait_for(&[("c", 12)]).await;
        assert!(operator.drain("b", false).await.unwrap());
        served.wait_for(&[("b", 6), ("c", 6)]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_node_loses_its_shards_and_its_writes_are_fenced() {
    for kind in KINDS {
        let memory = Probe::new();
        let (a_probe, b_probe) = (memory.beside(), memory.beside());
        let (a_store, b_store) = (a_probe.store(), b_probe.store());
        let data = b_store.namespace("data").unwrap();
        let served = Arc::new(ServedShards::default());
        let a = join(kind, &a_store, "a").await;
        serve(a.clone(), served.clone(), data.clone());
        served.wait_for(&[("a", 12)]).await;
        let b = join(kind, &b_store, "b").await;
        serve(b.clone(), served.clone(), data.clone());
        served.wait_for(&[("a", 6), ("b", 6)]).await;
        let stale: Vec<_> = {
            let serving = served.serving.lock();
            let of_a = serving.values().filter(|(node, _)| node == "a");
            of_a.map(|(_, guard)| (guard.shard(), guard.token(), guard.fenced(data.clone()))).collect()
        };
        a_probe.all_puts(Some(Fault::Refused));
        served.wait_for(&[("b", 12)]).await;
        for (shard, token, fenced) in stale {
            let key = format!("shard-{shard}");
            assert_eq!(fenced.put(&key, "late").await.unwrap_err().kind(), ErrorKind::Fenced);
            // The new owner writes as soon as it serves the shard.
            for _ in 0..500 {
                if FencedStore::read_unfenced(&data, &key).await.unwrap().unwrap().token > token {
                    break;
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            let record = FencedStore::read_unfenced(&data, &key).await.unwrap().unwrap();
            assert!(record.token > token && record.value.unwrap() == "b");
        }
        // The node reconnects on its own and gets its share again.
        a_probe.all_puts(None);
        served.wait_for(&[("a", 6), ("b", 6)]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn assignments_are_visible_and_a_shard_can_be_requested() {
    for kind in KINDS {
        let store = Store::new(Memory::new());
        let served = Arc::new(ServedShards::default());
        let data = store.namespace("data").unwrap();
        let (a, b) = (join_for_long(kind, &store, "a").await, join_for_long(kind, &store, "b").await);
        serve(a.clone(), served.clone(), data.clone());
        serve(b.clone(), served.clone(), data.clone());
        served.wait_for(&[("a", 6), ("b", 6)]).await;
        let mut known: Option<Assignments> = None;
        let owners = loop {
            let owners = a.watch(known.as_ref(), Wait::Forever).await.unwrap().unwrap();
            if owners.per_node() == BTreeMap::from([("a", 6), ("b", 6)]) {
                break owners;
            }
            known = Some(owners);
        };
        assert!(a.watch(Some(&owners), Wait::Try).await.unwrap().is_none());
        assert_eq!(leasehold_coordination::shards::owners(&store).await.unwrap(), owners, "without joining");
        for owner in &owners.shards {
            assert_eq!(b.owner(owner.shard).await.unwrap().as_ref(), Some(owner));
        }
        for error in [
            a.owner(ShardId::new(SHARDS)).await.map(drop).unwrap_err(),
            a.acquire(ShardId::new(SHARDS), Wait::Try).await.map(drop).unwrap_err(),
        ] {
            assert_eq!(error.kind(), ErrorKind::InvalidInput);
        }
        let of_a = owners.shards.iter().find(|owner| owner.node == "a").unwrap().shard;
        assert_eq!(
            a.acquire(of_a, Wait::Try).await.unwrap_err().kind(),
            ErrorKind::InvalidInput,
            "the node already owns the shard"
        );
        if matches!(kind, CoordinatorKind::Leader) {
            // The leader revokes it from its owner.
            let guard = b.acquire(of_a, Wait::For(Duration::from_secs(20))).await.unwrap().expect("in time");
            assert_eq!((guard.shard(), b.owner(of_a).await.unwrap().unwrap().node.as_str()), (of_a, "b"));
            served.wait_for(&[("a", 6), ("b", 5)]).await;
            b.release(guard).await.unwrap();
            served.wait_for(&[("a", 6), ("b", 6)]).await;
        } else {
            assert!(b.acquire(of_a, Wait::Try).await.unwrap().is_none());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_leader_is_replaced_and_the_map_is_kept() {
    let memory = Probe::new();
    let served = Arc::new(ServedShards::default());
    let probes: Vec<_> = (0..3).map(|_| memory.beside()).collect();
    let names = ["a", "b", "c"];
    let data = memory.beside().store().namespace("data").unwrap();
    let mut nodes = Vec::new();
    for (probe, name) in probes.iter().zip(names) {
        let node = LeaderCoordinator::join(probe.store(), Node::new(name).unwrap(), SHARDS);
        let node = node.ttl("600ms".parse().unwrap()).await.unwrap();
        serve(Arc::new(node.clone()), served.clone(), data.clone());
        nodes.push(node);
    }
    served.wait_for(&[("a", 4), ("b", 4), ("c", 4)]).await;
    let store = memory.beside().store();
    let map = LeaderCoordinator::map(&store).await.unwrap().unwrap();
    let leader = nodes[1].leader().await.unwrap().unwrap();
    let dead = names.iter().position(|name| *name == leader.node.name()).unwrap();
    let topology = LeaderCoordinator::topology(&store).await.unwrap().unwrap();
    assert_eq!((topology.leader.as_str(), topology.nodes.len()), (names[dead], 3));
    probes[dead].all_puts(Some(Fault::Refused));
    let rest: Vec<_> = names.iter().filter(|name| **name != names[dead]).map(|name| (*name, 6)).collect();
    served.wait_for(&rest).await;
    let after = LeaderCoordinator::map(&store).await.unwrap().unwrap();
    assert!(after.token() > map.token() && after.version() > map.version());
    let node = &nodes[(dead + 1) % 3];
    let to = after.shards()[0].owner().unwrap().to_string();
    let request = LeaderRequest::Acquire { shard: ShardId::new(0), to };
    let timeout = Duration::from_secs(20);
    assert_eq!(node.request("key-1", request.clone(), timeout).await.unwrap(), LeaderResponse::Done);
    let request = LeaderRequest::Release { shard: ShardId::new(0), epoch: 0, owner: "unknown".into() };
    assert!(matches!(node.request("key-2", request, timeout).await.unwrap(), LeaderResponse::Refused(_)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_without_a_leader_times_out_and_can_be_retried() {
    let store = Store::new(Memory::new());
    let observer = LeaderCoordinator::join(store, Node::new("o").unwrap(), SHARDS).observer().await.unwrap();
    let request =
        |number| LeaderRequest::Release { shard: ShardId::new(number), epoch: 0, owner: "unknown".into() };
    let timeout = Duration::from_millis(30);
    for _ in 0..2 {
        let error = observer.request("key", request(0), timeout).await.unwrap_err();
        assert!(error.kind() == ErrorKind::Timeout && error.is_indeterminate(), "{error}");
    }
    assert_eq!(
        observer.request("key", request(1), timeout).await.unwrap_err().kind(),
        ErrorKind::InvalidInput
    );
    observer.leave().await.unwrap();
    assert!(observer.next_event().await.is_none());
}

/// Holds the guards of a node until its shards are revoked.
fn hold_guards(shards: &Arc<dyn ShardCoordinator>) -> Arc<Mutex<BTreeMap<ShardId, ShardGuard>>> {
    let guards = Arc::new(Mutex::new(BTreeMap::new()));
    let (shards, held) = (shards.clone(), guards.clone());
    tokio::spawn(async move {
        while let Some(event) = shards.next_event().await {
            match event {
                ShardEvent::Assigned(guard) => drop(held.lock().insert(guard.shard(), guard)),
                ShardEvent::Revoked(shard) => drop(held.lock().remove(&shard)),
                _ => {}
            }
        }
        // There are no more events.
        shards.leave().await.unwrap_or_default();
        held.lock().clear();
    });
    guards
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_shards_are_assigned_again_although_their_guards_exist() {
    for kind in KINDS {
        let probe = Probe::new();
        let node = join(kind, &probe.store(), "a").await;
        let guards = hold_guards(&node);
        let count = || guards.lock().values().filter(|guard| guard.is_valid()).count();
        wait_until("the node serves all shards", || count() == 12).await;
        probe.all_puts(Some(Fault::Refused));
        wait_until("all leases are lost", || count() == 0).await;
        probe.all_puts(None);
        wait_until("the node serves all shards again", || count() == 12).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_node_loses_its_shards_and_learns_it() {
    for kind in KINDS {
        let store = Store::new(Memory::new());
        let node = join(kind, &store, "a").await;
        let guards = hold_guards(&node);
        wait_until("the node serves all shards", || guards.lock().len() == 12).await;
        Members::observe(store).await.unwrap().remove("a").await.unwrap();
        wait_until("the node knows that it was removed", || Arc::strong_count(&guards) == 1).await;
        assert!(guards.lock().is_empty());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shards_are_assigned_in_a_directory() {
    for kind in KINDS {
        let directory = tempfile::tempdir().unwrap();
        let served = Arc::new(ServedShards::default());
        for name in ["a", "b"] {
            let store = Store::new(Fs::open(directory.path()).create(true).await.unwrap());
            let node = join(kind, &store, name).await;
            serve(node, served.clone(), store.namespace("data").unwrap());
        }
        served.wait_for(&[("a", 6), ("b", 6)]).await;
    }
}

#[tokio::test]
async fn join_invalid_shard_count_or_node_name_fails() {
    let store = Store::new(Memory::new());
    let node = || Node::new("a").unwrap();
    for count in [0, 65_537] {
        let lease_error = LeaseCoordinator::join(store.clone(), node(), count).await.map(drop).unwrap_err();
        let leader_error = LeaderCoordinator::join(store.clone(), node(), count).await.map(drop).unwrap_err();
        assert_eq!(
            (lease_error.kind(), leader_error.kind()),
            (ErrorKind::InvalidInput, ErrorKind::InvalidInput)
        );
    }
    let long_name = Node::new("n".repeat(96)).unwrap();
    assert_eq!(
        LeaderCoordinator::join(store, long_name, 1).await.map(drop).unwrap_err().kind(),
        ErrorKind::InvalidInput
    );
}
