//! Callers that drop a call at a deadline or a tick, and call again.

use std::time::Duration;

use leasehold_coordination::{
    Counter, Elections, IdAllocator, Latch, Leases, Locks, Node, TokioClock, Wait, Watch,
    membership::{MemberState, Members},
    shards::{LeaderCoordinator, LeaseCoordinator, ShardCoordinator, ShardEvent, ShardId},
};
use leasehold_core::Store;
use leasehold_layers::{Fault, FaultInjection, OperationKind};
use leasehold_memory::Memory;
use leasehold_testkit::callers::Ticks;
use tokio::time::{sleep, timeout};

use crate::support::{TTL, ttl};

const SECOND: Duration = Duration::from_secs(1);

/// The time in which a dead holder must be replaced.
const TAKEOVER: Duration = Duration::from_secs(2 * TTL.as_secs());

/// A store, and two connections to it.
struct Network {
    store: Store,
    /// The connection of the caller that has a deadline.
    caller: Store,
    /// The connection of a node that [dies](Self::kill).
    mortal: Store,
    faults: FaultInjection,
}

impl Network {
    fn new(ticks: Ticks) -> Self {
        let (store, faults) =
            (Store::new(Memory::new()).with_clock(TokioClock::new()), FaultInjection::new());
        Self { caller: ticks.connect(&store), mortal: store.clone().layer(faults.clone()), store, faults }
    }

    fn kill(&self) {
        self.faults.set_disconnected(true);
    }
}

fn node(name: &str) -> Node {
    Node::new(name).unwrap()
}

async fn locks(store: &Store, name: &str) -> Locks {
    Locks::connect(store.clone(), node(name)).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn lease_of_a_dead_holder_is_taken_over() {
    for ticks in Ticks::covering(2) {
        let network = Network::new(ticks);
        let holder = Leases::connect(network.mortal.clone(), node("a")).await.unwrap();
        let old = holder.acquire("l").await.unwrap();
        let leases = Leases::connect(network.caller.clone(), node("b")).await.unwrap();
        network.kill();
        let new = ticks.until_ok(TAKEOVER, async || leases.acquire("l").await).await;
        assert!(new.is_valid() && new.token() > old.token() && !old.is_valid());
    }
}

#[tokio::test(start_paused = true)]
async fn dead_leader_is_replaced_and_the_change_is_observed() {
    for ticks in Ticks::covering(2) {
        let network = Network::new(ticks);
        let leader = Elections::connect(network.mortal.clone(), node("a")).await.unwrap();
        let old = leader.campaign("e").await.unwrap();
        let known = leader.observe("e").await.unwrap();
        let elections = Elections::connect(network.caller.clone(), node("b")).await.unwrap();
        network.kill();
        let (new, seen) = tokio::join!(
            ticks.until_ok(TAKEOVER, async || elections.campaign("e").await),
            ticks.until_ok(TAKEOVER, async || elections.changed("e", known.as_ref(), Wait::Forever).await),
        );
        assert!(new.term() > old.term() && !old.is_valid());
        assert_eq!(seen.unwrap().node.name(), "b");
    }
}

#[tokio::test(start_paused = true)]
async fn lock_and_permit_of_a_dead_holder_are_taken_over() {
    for (index, ticks) in Ticks::covering(6).enumerate() {
        let request =
            |locks: &Locks| if index % 2 == 0 { locks.exclusive("l") } else { locks.semaphore("l", 1) };
        let network = Network::new(ticks);
        let old = request(&locks(&network.mortal, "a").await).await.unwrap();
        let caller = locks(&network.caller, "b").await;
        network.kill();
        let new = ticks.until_ok(TAKEOVER, async || request(&caller).await).await;
        assert!(new.is_valid() && new.token() > old.token() && !old.is_valid());
    }
}

#[tokio::test(start_paused = true)]
async fn lock_of_a_dead_holder_is_taken_over_by_short_waits() {
    for ticks in Ticks::all().filter(|ticks| ticks.period < SECOND / 10) {
        let network = Network::new(ticks);
        let old = locks(&network.mortal, "a").await.exclusive("l").await.unwrap();
        let caller = locks(&network.caller, "b").await;
        network.kill();
        let wait = async {
            while caller.exclusive("l").within(ticks.period).await.unwrap().is_none() {
                sleep(SECOND).await;
            }
        };
        timeout(TAKEOVER, wait).await.unwrap();
        assert!(!old.is_valid());
    }
}

#[tokio::test(start_paused = true)]
async fn dropped_lock_requests_are_withdrawn_as_fast_as_they_come() {
    for ticks in Ticks::all() {
        let network = Network::new(ticks);
        let other = locks(&network.store, "a").await;
        let held = other.exclusive("l").await.unwrap();
        let caller = locks(&network.caller, "b").await;
        let requests = ticks.until_done(TAKEOVER, async || caller.all(["k", "l"]).await);
        assert!(timeout(3 * SECOND, requests).await.is_err());
        sleep(2 * SECOND).await;

        // No dropped request has a lock or a place in a queue, and none still writes.
        held.release().await.unwrap();
        let _all = other.all(["k", "l"]).try_now().await.unwrap().unwrap();
        let version = async |key| network.store.head(key).await.unwrap().unwrap().version;
        let versions = async || (version("_locks/k").await, version("_locks/l").await);
        let before = versions().await;
        sleep(2 * SECOND).await;
        assert_eq!(versions().await, before);
    }
}

#[tokio::test(start_paused = true)]
async fn barrier_counts_a_party_once_however_often_it_is_dropped() {
    for ticks in Ticks::all() {
        let network = Network::new(ticks);
        let caller = locks(&network.caller, "a").await;
        let alone = ticks.until_done(TAKEOVER, async || caller.barrier("b", 2).await);
        assert!(timeout(3 * SECOND, alone).await.is_err(), "the barrier has opened for one party");

        let other = locks(&network.store, "b").await;
        let last = async {
            sleep(SECOND).await;
            other.barrier("b", 2).await
        };
        let (first, last) = tokio::join!(caller.barrier("b", 2).into_future(), last);
        assert_eq!((first.unwrap(), last.unwrap()), (1, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn latch_that_opens_ends_the_wait() {
    for ticks in Ticks::covering(1) {
        let network = Network::new(ticks);
        let other = Latch::connect(network.store.clone(), "l", 1).await.unwrap();
        let latch = Latch::connect(network.caller.clone(), "l", 1).await.unwrap();
        let open = async {
            sleep(SECOND).await;
            other.count_down(1).await.unwrap()
        };
        let wait = ticks.until_ok(TTL, async || latch.wait(Wait::Forever).await);
        assert_eq!(tokio::join!(wait, open), (true, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn ids_are_unique_and_each_addition_counts_at_most_once() {
    for ticks in Ticks::covering(2) {
        let network = Network::new(ticks);
        let ids = IdAllocator::connect(network.caller.clone(), "i").await.unwrap();
        let counter = Counter::connect(network.caller.clone(), "c").await.unwrap();
        let (mut end, mut calls) = (0, 0);
        for successes in 1..=10 {
            let range = ticks.until_ok(TTL, async || ids.allocate(10).await).await;
            assert!(range.start() >= end);
            end = range.end();
            let next = async || {
                calls += 1;
                counter.next().await
            };
            let sum = ticks.until_ok(TTL, next).await;
            assert!((successes..=calls).contains(&sum), "{sum} after {calls} calls");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn watches_return_each_state_once() {
    for ticks in Ticks::all() {
        let network = Network::new(ticks);
        let mut key = Watch::key(&network.caller, "jobs/1").unwrap();
        let mut prefix = Watch::prefix(&network.caller, "jobs/").unwrap();
        for value in ["a", "b"] {
            let version = network.store.put("jobs/1", value).await.unwrap();
            assert_eq!(*ticks.until_ok(TTL, async || key.next().await).await.unwrap().version(), version);
            let changes = ticks.until_ok(TTL, async || prefix.next().await).await;
            let entries = [changes.added, changes.changed].concat();
            assert!(entries.len() == 1 && entries[0].metadata.version == version, "{entries:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn member_that_dies_is_noticed() {
    for ticks in Ticks::covering(3) {
        let network = Network::new(ticks);
        let _member = Members::join(network.mortal.clone(), node("a")).ttl(ttl()).await.unwrap();
        let members = Members::observe(network.caller.clone()).await.unwrap();
        let mut view = ticks.until_ok(TTL, async || members.list().await).await;
        network.kill();
        while view.members[0].state != MemberState::Dead {
            let changed = async || members.changed(view.generation, Wait::Forever).await;
            view = ticks.until_ok(TAKEOVER, changed).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn shard_of_a_dead_node_arrives_as_an_event() {
    for (index, ticks) in Ticks::all().enumerate() {
        let join = async |store: &Store, name| {
            let (store, node) = (store.clone(), node(name));
            match index % 3 {
                0 => Box::new(LeaseCoordinator::join(store, node, 1).ttl(ttl()).await.unwrap())
                    as Box<dyn ShardCoordinator>,
                _ => Box::new(LeaderCoordinator::join(store, node, 1).await.unwrap()),
            }
        };
        let network = Network::new(ticks);
        let first = join(&network.mortal, "a").await;
        let Some(ShardEvent::Assigned(old)) = first.next_event().await else { panic!() };
        network.kill();
        let second = join(&network.caller, "b").await;
        let event = ticks.until_done(3 * TAKEOVER, async || second.next_event().await).await;
        assert!(matches!(event, Some(ShardEvent::Assigned(new)) if new.token() > old.token()));
    }
}

#[tokio::test(start_paused = true)]
async fn shard_of_a_dead_node_is_acquired_on_request() {
    for ticks in Ticks::covering(2) {
        let join = |store: &Store, name| LeaseCoordinator::join(store.clone(), node(name), 1).ttl(ttl());
        let (network, shard) = (Network::new(ticks), ShardId::new(0));
        let first = join(&network.mortal, "a").on_request_only().await.unwrap();
        let old = first.acquire(shard, Wait::Try).await.unwrap().unwrap();
        let second = join(&network.caller, "b").on_request_only().await.unwrap();
        network.kill();
        let new = ticks.until_ok(TAKEOVER, async || second.acquire(shard, Wait::Forever).await).await;
        assert!(new.unwrap().token() > old.token() && !old.is_valid());
    }
}

#[tokio::test(start_paused = true)]
async fn shard_of_a_dropped_request_to_the_leader_arrives_as_an_event() {
    let ticks = Ticks::all().find(|ticks| !ticks.latency.is_zero()).unwrap();
    let (network, shard) = (Network::new(ticks), ShardId::new(0));
    let leader = LeaderCoordinator::join(network.store.clone(), node("a"), 1).await.unwrap();
    let Some(ShardEvent::Assigned(old)) = leader.next_event().await else { panic!() };
    let caller = LeaderCoordinator::join(network.caller.clone(), node("b"), 1).await.unwrap();
    // The request is stored after one and a half of these times.
    assert!(timeout(2 * ticks.latency, caller.acquire(shard, Wait::Forever)).await.is_err());
    timeout(TTL, old.revoked()).await.unwrap();
    old.release().await.unwrap();
    assert!(matches!(timeout(TTL, caller.next_event()).await.unwrap(), Some(ShardEvent::Assigned(_))));
}

#[tokio::test(start_paused = true)]
async fn join_repeats_a_first_heartbeat_that_is_lost() {
    let network = Network::new(Ticks::all().next().unwrap());
    network.faults.next_on("_cluster/members/heartbeats/a", OperationKind::Put, Fault::LoseRequest).unwrap();
    Members::join(network.mortal.clone(), node("a")).await.unwrap();
    assert_eq!(network.faults.injected().lost_requests, 1);
}
