//! Workload for both shard coordinators: each shard has one owner, and all live nodes get their
//! share.

use std::{collections::BTreeMap, future::Future, sync::Arc, time::Duration};

use leasehold_core::Result;

use super::{
    exclusion::shared_guard,
    executor::Simulation,
    fenced::update_data,
    leases::random_wait,
    program::{Program, TTL, ttl},
    scenario::{RunStats, Scenario},
};
use crate::{
    Wait,
    shards::{
        Assignments, LeaderCoordinator, LeaseCoordinator, ShardCoordinator, ShardEvent, ShardGuard, ShardId,
        ShardOwner,
    },
};

const SHARDS: u32 = 4;

type Coordinator = Arc<dyn ShardCoordinator>;

async fn join_with_leases(program: &Program, count: u32) -> Result<Coordinator> {
    let shards = LeaseCoordinator::join(program.store(), program.node(), count).ttl(ttl()).await?;
    Ok(Arc::new(shards))
}

async fn join_with_leader(program: &Program, count: u32) -> Result<Coordinator> {
    let shards = LeaderCoordinator::join(program.store(), program.node(), count).ttl(ttl()).await?;
    Ok(Arc::new(shards))
}

/// Serves shards until the faults are repaired and live nodes own all shards. Then leaves the
/// cluster.
async fn run_node<F>(program: Program, join: impl Fn() -> F)
where
    F: Future<Output = Result<Coordinator>>,
{
    let Some(shards) = program.retry(join).await else { return };
    let assigned = program.spawn(serve_assigned(program.clone(), shards.clone()));
    let requested = program.spawn(serve_requested(program.clone(), shards.clone()));
    wait_for_assignments(&program, &*shards).await;
    requested.await.expect("all tasks run in this process");
    program.simulation.note(format!("{} leaves", program.name()));
    // If this fails, other nodes treat the node as dead after its time to live.
    let _ = shards.leave().await;
    assigned.await.expect("all tasks run in this process");
    program.simulation.count("left");
}

/// Serves all assigned shards until the node has left and released them.
async fn serve_assigned(program: Program, shards: Coordinator) {
    let mut tasks = Vec::new();
    while let Some(event) = shards.next_event().await {
        match event {
            ShardEvent::Assigned(guard) => tasks.push(program.spawn(serve(program.clone(), guard, false))),
            ShardEvent::Revoked(_) => program.simulation.count("revoked"),
            ShardEvent::Failed(error) => panic!("no fault is permanent: {error}"),
        }
    }
    for task in tasks {
        task.await.expect("all tasks run in this process");
    }
}

/// Requests random shards and serves them.
async fn serve_requested(program: Program, shards: Coordinator) {
    while !program.is_stopping() {
        program.sleep_up_to(4_000).await;
        let shard = ShardId::new(program.simulation.below(u64::from(shards.count())) as u32);
        let request = shards.acquire(shard, random_wait(&program));
        // Without a limit, two nodes could wait for each other's shards permanently.
        let request = async {
            tokio::select! {
                biased;
                result = request => result.ok().flatten(),
                () = program.sleep_up_to(6_000) => None,
            }
        };
        if let Some(Some(guard)) = program.maybe_cancel(15, request).await {
            program.simulation.count("requested");
            serve(program.clone(), guard, true).await;
        }
    }
}

/// Updates the data of a shard until it is revoked or lost. With `once`, stops after the first
/// update.
async fn serve(program: Program, guard: ShardGuard, once: bool) {
    let simulation = &program.simulation;
    let name = format!("shard-{}", guard.shard());
    let owner = format!("{} token {}", program.name(), guard.token());
    simulation.note(format!("{owner} serves {name}"));
    simulation.count("served");
    let store = guard.fenced(program.store());
    let (ended, revoked) = (guard.ended(), guard.revoked());
    // A stale owner neither checks its guard nor its clock, so its late writes reach the store.
    let is_stale = simulation.chance(30) && !program.is_stopping();
    let store = if is_stale { store.without_local_expiry_check() } else { store };
    let guard = shared_guard(guard);
    simulation.add_holder(&name, &owner, 1, &guard, ShardGuard::remaining);
    tokio::select! {
        biased;
        reason = ended, if !is_stale => {
            if guard.lock().as_ref().is_some_and(ShardGuard::is_valid) {
                simulation.fail(format_args!("{name} of {owner} has ended ({reason}), but is still valid"));
            }
            simulation.count("lost");
        }
        () = revoked => program.sleep_up_to(300).await,
        () = async {
            loop {
                update_data(&program, store.clone(), &name).await;
                program.sleep_up_to(1_000).await;
                // With releases after the repair, one of many shards would always lack an owner.
                let is_done = if program.is_stopping() { is_stale } else { simulation.chance(10) };
                if once || is_done {
                    break;
                }
            }
        } => {}
    }
    simulation.check_exclusion(&name);
    let Some(guard) = guard.lock().take() else { return };
    simulation.note(format!("{owner} releases {name}"));
    if simulation.chance(30) {
        return drop(guard);
    }
    if let Some(Ok(())) = program.maybe_cancel(20, guard.release()).await {
        simulation.count("released");
    }
}

/// Observes the assignments until the faults are repaired and live nodes own all shards. Checks
/// that the token of a shard never decreases.
async fn wait_for_assignments(program: &Program, shards: &dyn ShardCoordinator) {
    let simulation = &program.simulation;
    let mut known: Option<Assignments> = None;
    loop {
        let wait = Wait::For(Duration::from_millis(simulation.below(2_000)));
        let change = shards.watch(known.as_ref(), wait);
        if let Some(Ok(Some(assignments))) = program.maybe_cancel(20, change).await {
            let has_older_token = |owner: &ShardOwner| {
                let known = known.iter().flat_map(|known| &known.shards);
                known.filter(|known| known.shard == owner.shard).any(|known| known.token > owner.token)
            };
            if let Some(owner) = assignments.shards.iter().find(|owner| has_older_token(owner)) {
                simulation.fail(format_args!("L1: the token decreased to {owner:?}, after {known:?}"));
            }
            simulation.count("observed");
            known = Some(assignments);
        }
        let is_complete = known.as_ref().is_some_and(|known| {
            known.shards.len() == shards.count() as usize
                && known.shards.iter().all(|owner| program.is_workload_running(&owner.node))
        });
        if program.is_stopping() && is_complete {
            return simulation.count("completely assigned");
        }
        program.sleep_up_to(100).await;
    }
}

/// Joins as the only live node, and waits until it owns all shards.
async fn own_all_shards(program: Program, join: impl Future<Output = Result<Coordinator>>) {
    let simulation = program.simulation.clone();
    let start = simulation.now();
    let shards = join.await.expect("there are no faults");
    let mut tasks = BTreeMap::new();
    while tasks.len() < shards.count() as usize {
        match shards.next_event().await.expect("it has not left") {
            ShardEvent::Assigned(guard) => {
                tasks.insert(guard.shard(), program.spawn(serve_until_revoked(program.clone(), guard)));
            }
            // Until dead nodes are detected, the coordinator may assign shards to them.
            ShardEvent::Revoked(shard) => drop(tasks.remove(&shard)),
            ShardEvent::Failed(error) => panic!("no fault is permanent: {error}"),
        }
    }
    let duration = Duration::from_micros(simulation.now() - start);
    if duration > TTL * if simulation.has_bounded_drift() { 20 } else { 60 } {
        simulation.fail(format_args!("progress: owning all shards took {duration:?}"));
    }
    shards.leave().await.expect("there are no faults");
    for task in tasks.into_values() {
        task.await.expect("the machine does not crash");
    }
}

async fn serve_until_revoked(program: Program, guard: ShardGuard) {
    let name = format!("shard-{}", guard.shard());
    update_data(&program, guard.fenced(program.store()), &name).await;
    assert!(guard.is_valid(), "there is no other owner");
    guard.revoked().await;
    guard.release().await.expect("there are no faults");
}

const fn with_leases<const COUNT: u32>() -> Scenario {
    Scenario {
        workload: |it| Box::pin(async move { run_node(it.clone(), || join_with_leases(&it, COUNT)).await }),
        final_check: |it| {
            Box::pin(async move { own_all_shards(it.clone(), join_with_leases(&it, COUNT)).await })
        },
        drift: 0.01,
    }
}

const fn with_leader<const COUNT: u32>() -> Scenario {
    Scenario {
        workload: |it| Box::pin(async move { run_node(it.clone(), || join_with_leader(&it, COUNT)).await }),
        final_check: |it| {
            Box::pin(async move { own_all_shards(it.clone(), join_with_leader(&it, COUNT)).await })
        },
        drift: 0.01,
    }
}

const LEASE_SCENARIO: Scenario = with_leases::<SHARDS>();
const LEADER_SCENARIO: Scenario = with_leader::<SHARDS>();

fn assert_all_happened(stats: &RunStats) {
    stats.assert_happened(&[
        "served",
        "released",
        "revoked",
        "lost",
        "requested",
        "observed",
        "completely assigned",
        "left",
        "acknowledged writes",
        "crashes",
        "pauses",
        "partitions",
    ]);
}

#[test]
fn lease_coordinator_assigns_each_shard_once() {
    let stats = LEASE_SCENARIO.run_seeds(60_000, 300);
    assert_all_happened(&stats);
    assert_eq!(stats.count("overlaps"), 0);
}

#[test]
fn lease_coordinator_fences_old_owners_with_unbounded_drift() {
    assert_all_happened(&Scenario { drift: 0.7, ..LEASE_SCENARIO }.run_seeds(70_000, 100));
}

#[test]
fn leader_coordinator_assigns_each_shard_once() {
    let stats = LEADER_SCENARIO.run_seeds(80_000, 300);
    assert_all_happened(&stats);
    stats.assert_happened(&["maps"]);
    assert_eq!(stats.count("overlaps"), 0);
}

#[test]
fn leader_coordinator_fences_old_owners_with_unbounded_drift() {
    assert_all_happened(&Scenario { drift: 0.7, ..LEADER_SCENARIO }.run_seeds(90_000, 300));
}

#[test]
fn lease_coordinator_assigns_256_shards_to_10_nodes() {
    with_leases::<256>().run_seeds_on(10, 100_000, 10);
}

#[test]
fn leader_coordinator_assigns_256_shards_to_10_nodes() {
    with_leader::<256>().run_seeds_on(10, 110_000, 10);
}

// A leader moves 16 shards at a time, and a node sends 128 requests at a time.
#[test]
fn coordinators_assign_all_shards_around_their_batch_limits() {
    for scenario in [with_leases::<127>(), with_leases::<129>(), with_leader::<159>(), with_leader::<171>()] {
        scenario.run_seeds(120_000, 10);
    }
}

/// Keeps all assigned shards until they are revoked.
async fn keep_assigned(shards: Coordinator) {
    let mut guards = BTreeMap::new();
    while let Some(event) = shards.next_event().await {
        match event {
            ShardEvent::Assigned(guard) => drop(guards.insert(guard.shard(), guard)),
            ShardEvent::Revoked(shard) => drop(guards.remove(&shard)),
            ShardEvent::Failed(error) => panic!("no fault is permanent: {error}"),
        }
    }
}

#[test]
fn leader_without_heartbeats_keeps_its_shards() {
    let simulation = Simulation::new(0, 2, 0.0);
    let root = {
        let simulation = simulation.clone();
        async move {
            let mut nodes = Vec::new();
            for machine in [1, 2] {
                let program = simulation.program(machine);
                let node = program.clone();
                let join = async move { join_with_leader(&node, SHARDS).await.expect("there are no faults") };
                let shards = program.spawn(join).await.expect("the machine does not crash");
                program.spawn(keep_assigned(shards.clone()));
                nodes.push(shards);
                simulation.sleep(5_000_000).await;
            }
            simulation.network().lock().lost_heartbeats = vec![1];
            simulation.sleep(10_000_000).await;
            let shards = nodes[1].clone();
            let read = simulation.program(2).spawn(async move { shards.watch(None, Wait::Try).await });
            let assignments = read.await.expect("the machine does not crash").expect("there are no faults");
            let assignments = assignments.expect("there is a map");
            assert_eq!(assignments.per_node(), BTreeMap::from([("m1", 2), ("m2", 2)]));
        }
    };
    simulation.run(120_000_000, root);
    simulation.end();
}
