//! Routers with unfriendly programs: requests, loads and saves that hang, fail or panic, and
//! outages of the store. Each shard has one owner, and is served in time after the trouble ends.

use std::{
    collections::BTreeMap,
    future::pending,
    panic::resume_unwind,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::FutureExt;
use leasehold_core::{Error, ErrorKind, Result};

use super::{
    exclusion::{SharedGuard, shared_guard},
    executor::{Micros, Simulation},
    fenced::update_data,
    program::{Program, TTL, ttl},
    scenario::{run_seed, seeds},
};
use crate::{
    FencedStore, Token, Wait,
    shards::{LeaderCoordinator, LeaseCoordinator, LocalShard, Route, ShardId, ShardRouter},
};

const SHARDS: u32 = 256;
const MACHINES: usize = 4;

/// The loads of each tenth shard are unfriendly during the trouble. Those of the shard 0 never
/// succeed, and a load that hangs blocks its own shard until the ownership ends.
const UNFRIENDLY_EVERY: u32 = 10;

/// The time after the trouble in which all healthy shards must be served, and stay so. A leader
/// moves 16 shards at a time, and each group can wait for a stuck request and a stuck save.
const MAX_RECOVERY: Micros = 20_000_000;

#[derive(Clone, Copy)]
enum Coordinator {
    Leader,
    Lease,
}

/// The state of one ownership.
struct State {
    token: Token,
    updates: tokio::sync::Mutex<()>,
    /// Lets the check of the exclusion see this owner.
    _holder: SharedGuard<FencedStore>,
}

/// The shards whose load hangs at the moment.
#[derive(Default)]
struct HangingLoads(Vec<Weak<ShardId>>);

async fn load(program: Program, shard: LocalShard) -> Result<State> {
    let (simulation, id) = (&program.simulation, shard.id());
    let (holder, owner) =
        (shared_guard(shard.store().clone()), format!("{} {}", program.name(), shard.token()));
    let remaining = |store: &FencedStore| store.time_left().unwrap_or_default();
    simulation.add_holder(&format!("shard-{id}"), &owner, 1, &holder, remaining);
    program.sleep_up_to(50).await;
    let is_unfriendly = id.get().is_multiple_of(UNFRIENDLY_EVERY) && !program.is_stopping();
    match simulation.below(if is_unfriendly { 4 } else { 1 }) {
        0 if id.get() > 0 => Ok(State { token: shard.token(), updates: ().into(), _holder: holder }),
        1 => {
            let hanging = Arc::new(id);
            simulation.extension::<HangingLoads>().lock().0.push(Arc::downgrade(&hanging));
            simulation.count("hanging loads");
            pending().await
        }
        2 => {
            simulation.count("panics");
            resume_unwind(Box::new(()))
        }
        _ => {
            simulation.count("failed loads");
            Err(Error::new(ErrorKind::Corrupt, "a value is damaged"))
        }
    }
}

async fn save(program: Program, shard: LocalShard<State>) -> Result<()> {
    program.simulation.count("saves");
    match program.simulation.below(20) {
        0 => pending().await,
        1 => resume_unwind(Box::new(())),
        2 => update(&program, &shard).await,
        _ => program.sleep_up_to(50).await,
    }
    Ok(())
}

async fn update(program: &Program, shard: &LocalShard<State>) {
    let Ok(_turn) = shard.state().updates.try_lock() else { return };
    update_data(program, shard.store().clone(), &format!("shard-{}", shard.id())).await;
}

/// Starts a router whose limits are a tenth of the defaults, like the time to live.
async fn start(program: Program, coordinator: Coordinator) -> ShardRouter<State> {
    let join = async || -> Result<_> {
        let (store, node) = (program.store(), program.node());
        Ok(match coordinator {
            Coordinator::Leader => {
                let join = LeaderCoordinator::join(store.clone(), node, SHARDS);
                ShardRouter::start(join.ttl(ttl()).remove_dead_nodes().await?, store)
            }
            Coordinator::Lease => {
                let join = LeaseCoordinator::join(store.clone(), node, SHARDS);
                ShardRouter::start(join.ttl(ttl()).remove_dead_nodes().await?, store)
            }
        })
    };
    let start = join().await.expect("the store is available");
    let (loading, saving) = (program.clone(), program.clone());
    let start = start.load(move |shard| load(loading.clone(), shard));
    let start = start.save(move |shard| save(saving.clone(), shard));
    let start = start.drain_timeout(TTL * 2).save_timeout(TTL).slow_load_after(TTL * 3);
    let router = start.max_load_backoff(TTL * 3).await;
    program.spawn(send_requests(program.clone(), router.clone()));
    router
}

/// Sends requests until the trouble ends. Some of them never end.
async fn send_requests(program: Program, router: ShardRouter<State>) {
    while !program.is_stopping() {
        program.sleep_up_to(100).await;
        let (key, wait) = (program.simulation.next_u64().to_string(), Wait::For(Duration::from_millis(200)));
        let Ok(Route::Local(shard)) = router.route(key, wait).await else { continue };
        assert_eq!(shard.state().token, shard.token(), "the state belongs to another ownership");
        let request = program.clone();
        program.spawn(async move {
            update(&request, &shard).await;
            if request.simulation.chance(20) {
                request.simulation.count("stuck requests");
                pending().await
            }
        });
    }
}

/// Returns the first healthy shard that not exactly one router serves, or whose owner a router does
/// not know.
fn first_unserved(simulation: &Simulation, routers: &[ShardRouter<State>]) -> Option<String> {
    let hanging = simulation.extension::<HangingLoads>();
    let hanging: Vec<_> = hanging.lock().0.iter().filter_map(|shard| Some(*shard.upgrade()?)).collect();
    let mut keys = BTreeMap::new();
    keys.extend((0..SHARDS * 20).map(|key| (ShardId::of(key.to_string(), SHARDS), key.to_string())));
    assert_eq!(keys.len(), SHARDS as usize);
    keys.into_iter().filter(|(shard, _)| shard.get() > 0 && !hanging.contains(shard)).find_map(
        |(shard, key)| {
            let owner = |router: &ShardRouter<State>| match router.route(&key, Wait::Try).now_or_never()? {
                Ok(Route::Local(_)) => Some(router.coordinator().node().name().to_owned()),
                Ok(Route::Remote(owner)) => Some(owner.name().to_owned()),
                Err(_) => None,
            };
            // A router never names itself as a remote owner.
            let owners: Vec<_> = routers.iter().map(owner).collect();
            let is_served =
                routers.iter().any(|it| owners[0].as_deref() == Some(it.coordinator().node().name()));
            (!is_served || owners.iter().any(|it| *it != owners[0]))
                .then(|| format!("shard {shard}: {owners:?}"))
        },
    )
}

async fn direct(simulation: Simulation, coordinator: Coordinator) {
    let start_on = async |machine| {
        let program = simulation.program(machine);
        program.spawn(start(program.clone(), coordinator)).await.expect("the machine does not crash")
    };
    let set_faults = |has_faults| simulation.network().lock().has_faults = has_faults;
    set_faults(false);
    let mut routers = Vec::new();
    for machine in 1..=MACHINES {
        routers.push(start_on(machine).await);
    }
    for _ in 0..2 {
        // A restart moves shards, and an outage can begin in the middle of their handovers.
        simulation.sleep(simulation.below(4_000_000)).await;
        let index = simulation.below(MACHINES as u64) as usize;
        let old = routers.remove(index);
        let shutdown = simulation.program(index + 1).spawn(async move { old.shutdown().await });
        shutdown.await.expect("the machine does not crash").expect("the store is available");
        routers.insert(index, start_on(index + 1).await);
        set_faults(true);
        simulation.sleep(simulation.below(2_000_000)).await;
        let ttls = [simulation.below(3), 11 + simulation.below(9)][usize::from(simulation.chance(60))];
        simulation.note(format!("an outage of {ttls} times to live starts"));
        (1..=MACHINES).for_each(|machine| simulation.network().lock().disconnect(machine));
        simulation.sleep(ttls * 1_000_000 + simulation.below(1_000_000)).await;
        (1..=MACHINES).for_each(|machine| simulation.network().lock().connect(machine));
        set_faults(false);
    }
    simulation.note("the trouble ends");
    simulation.run_state().lock().is_stopping = true;
    let (deadline, mut served_for) = (simulation.now() + MAX_RECOVERY, 0);
    while served_for < 3 {
        simulation.sleep(1_000_000).await;
        served_for = match first_unserved(&simulation, &routers) {
            Some(shard) if simulation.now() > deadline => simulation.fail(format_args!("progress: {shard}")),
            Some(_) => 0,
            None => served_for + 1,
        };
    }
    assert!(routers.iter().all(|router| router.stopped().now_or_never().is_none()), "a node has stopped");
}

/// Runs a seed for each kind of store, starting with one without ages and notifications.
fn run(coordinator: Coordinator, first_seed: u64) {
    for seed in seeds(first_seed, 18) {
        let simulation = Simulation::new(seed, MACHINES, 0.01);
        let stats = run_seed(&simulation, 200_000_000, direct(simulation.clone(), coordinator));
        for event in ["hanging loads", "panics", "failed loads", "saves", "stuck requests"] {
            assert!(stats.count(event) > 0, "the seed {seed} has no {event}");
        }
    }
}

#[test]
fn routers_with_a_leader_survive_outages_and_their_programs() {
    run(Coordinator::Leader, 144_000);
}

#[test]
fn routers_with_leases_survive_outages_and_their_programs() {
    run(Coordinator::Lease, 180_000);
}
