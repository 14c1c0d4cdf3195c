//! Workload for cells: nodes restart all the time, while their clients read, update and delete.
//! The history of each cell must be linearizable.

use std::{panic::resume_unwind, sync::Arc};

use futures_util::{FutureExt, future::join_all};
use leasehold_conformance::history::{Action, CheckResult, Pending, Recorder, Reply, check};
use leasehold_core::{
    Body, Change, Error, ErrorKind, Key, Middleware, PutOptions, Result, StorageAdapter, Version, async_trait,
};
use parking_lot::Mutex;

use super::{
    invariants::CELLS,
    program::{Program, TTL, Workload, ttl},
    scenario::Scenario,
};
use crate::{
    Cell, FencedStore, Wait,
    shards::{LeaderCoordinator, LeaseCoordinator, Route, ShardRouter},
};

const SHARDS: u32 = 3;
const CLIENTS: usize = 8;

/// Only the first one is deleted: a delete with an unknown outcome explains many wrong reads.
const NAMES: [&str; 5] = ["deleted", "a", "b", "c", "d"];

/// A counter that shows whether it exists.
type Count = Option<i64>;

/// Delays some puts for longer than a handover takes.
struct SlowPuts(Program);

#[async_trait]
impl Middleware for SlowPuts {
    async fn put(
        &self,
        inner: &dyn StorageAdapter,
        key: &Key,
        body: Body,
        options: PutOptions,
    ) -> Result<Version> {
        if self.0.simulation.chance(30) {
            self.0.sleep_up_to(700).await;
        }
        inner.put(key, body, options).await
    }
}

async fn start(program: &Program, has_leader: bool) -> Result<ShardRouter> {
    let (store, node) = (program.store(), program.node());
    let cells = store.namespace(CELLS)?.layer(SlowPuts(program.clone()).into_layer());
    let start = match has_leader {
        true => ShardRouter::start(LeaderCoordinator::join(store, node, SHARDS).ttl(ttl()).await?, cells),
        false => ShardRouter::start(LeaseCoordinator::join(store, node, SHARDS).ttl(ttl()).await?, cells),
    };
    // These keep no cell, two cells, and all of them.
    let max_bytes = [0, 3_000, 1 << 20, 1 << 20][program.simulation.below(4) as usize];
    Ok(start.max_cell_bytes(max_bytes).drain_timeout(TTL / 10).await)
}

async fn run_node(program: Program, has_leader: bool) {
    // Without lost requests, a run has many more calls, and its handovers are fast.
    if program.simulation.seed() % 5 < 3 {
        program.simulation.network().lock().has_faults = false;
    }
    let mut clients = Vec::new();
    while !program.is_stopping() {
        let Some(router) = program.retry(|| start(&program, has_leader)).await else { break };
        let start_client =
            |number| program.spawn(run_client(program.clone(), router.clone(), number % 2 == 0));
        clients.extend((0..CLIENTS).map(start_client));
        program.sleep_up_to(4_000).await;
        // If this fails, the shards are free after their time to live.
        let _ = router.shutdown().await;
        program.simulation.count("handovers");
    }
    // The history lacks a call until it has ended.
    join_all(clients).await;
}

/// Uses the cells of this node until its router has stopped.
async fn run_client(program: Program, router: ShardRouter, reads: bool) {
    let simulation = &program.simulation;
    while router.stopped().now_or_never().is_none() {
        program.sleep_up_to(30).await;
        let name = NAMES[simulation.below(NAMES.len() as u64) as usize];
        let Ok(Route::Local(shard)) = router.route(name, Wait::Try).await else { continue };
        let Ok(cell) = shard.cell(name) else { continue };
        let store = shard.store().clone();
        // Without its shard, a call can run during the handover and after it.
        let _request = simulation.chance(30).then_some(shard);
        // A reader waits for no put, and still has its cell long after the ownership.
        let only_reads = reads && simulation.has_bounded_drift();
        for _ in 0..=simulation.below(if only_reads { 30 } else { 4 }) {
            if only_reads {
                let call = recorder(&program).begin(0, name, Action::Get);
                end(&program, call, cell.read(|count| *count).await.map(found));
            } else if program.maybe_cancel(10, call(&program, &store, &cell, name)).await.is_none() {
                simulation.count("cancelled calls");
            }
            program.sleep_up_to(60).await;
        }
    }
}

/// Makes a random call, and records it. With wrong clocks, only the writes must be linearizable.
async fn call(program: &Program, store: &FencedStore, cell: &Cell<Count>, name: &str) {
    let simulation = &program.simulation;
    let begin = |action| recorder(program).begin(0, name, action);
    let increment = |count: &mut Count| *count.insert(count.unwrap_or(0) + 1);
    match simulation.below(if simulation.has_bounded_drift() { 14 } else { 7 }) {
        0..5 => end(program, begin(Action::Increment(1)), cell.update(increment).await.map(Reply::Sum)),
        5 => {
            let (call, unchecked) = (begin(Action::Increment(1)), store.without_local_expiry_check());
            // Its success does not show that the next owner has not read the former value.
            let result = unchecked.cell(name).expect("the name is valid").update(increment).await;
            end(program, call, confirmed(store, result.map(Reply::Sum)));
        }
        6 => {
            let call = begin(Action::Increment(1));
            let next = |count: Option<Count>| Change::Put(Some(count.flatten().unwrap_or(0) + 1));
            let result = store.update_json(name, next).await;
            end(program, call, confirmed(store, result.map(|sum| Reply::Sum(sum.flatten().unwrap_or(0)))));
        }
        7 if name == NAMES[0] => {
            end(program, begin(Action::Delete), cell.delete().await.map(|()| Reply::Deleted))
        }
        8 => end(program, begin(Action::Get), cell.update(|count| *count).await.map(found)),
        9 => {
            let (call, seen) = (begin(Action::Get), Arc::new(Mutex::new(None)));
            let (last, panics) = (seen.clone(), simulation.chance(50));
            let result = cell.try_update(move |count| -> Result<()> {
                *last.lock() = count.replace(-1);
                if panics { resume_unwind(Box::new(())) } else { Err(Error::invalid_input("it fails")) }
            });
            let error = result.await.expect_err("the function fails");
            let has_run = matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unexpected);
            let seen = *seen.lock();
            end(program, call, if has_run { Ok(found(seen)) } else { Err(error) });
        }
        _ => end(program, begin(Action::Get), cell.read(|count| *count).await.map(found)),
    }
}

/// Adds the check of the ownership that only a cell with the local check of expiry makes.
fn confirmed(store: &FencedStore, result: Result<Reply>) -> Result<Reply> {
    result.and_then(|reply| store.time_left().map(|_| reply).map_err(Error::indeterminate))
}

fn found(count: Count) -> Reply {
    count.map_or(Reply::Absent, |count| Reply::Found(count, count.to_string()))
}

fn end(program: &Program, call: Pending, result: Result<Reply>) {
    match result {
        Ok(reply) => {
            program.simulation.count(if matches!(reply, Reply::Sum(_)) { "updates" } else { "other calls" });
            call.end(reply);
        }
        Err(error) if error.is_indeterminate() => program.simulation.count("unknown outcomes"),
        Err(_) => call.withdraw(),
    }
}

fn recorder(program: &Program) -> Recorder {
    program.simulation.extension::<Recorder>().lock().clone()
}

/// Adds the stored values to the history, and checks it.
async fn check_history(program: Program) {
    let store = program.store().namespace(CELLS).expect("the name is valid");
    for name in NAMES {
        let call = recorder(&program).begin(0, name, Action::Get);
        let record = FencedStore::read_unfenced(&store, name).await.expect("the faults have ended");
        let json = record.and_then(|record| record.value);
        call.end(found(json.and_then(|json| serde_json::from_slice(&json).expect("it is a count"))));
    }
    let result = check(&recorder(&program).records());
    if result != CheckResult::Linearizable {
        program.simulation.fail(result);
    }
}

fn run(has_leader: bool, drift: f64, first_seed: u64) {
    let workload: Workload = match has_leader {
        true => |program| Box::pin(run_node(program, true)),
        false => |program| Box::pin(run_node(program, false)),
    };
    let scenario = Scenario { workload, final_check: |program| Box::pin(check_history(program)), drift };
    let events = ["updates", "unknown outcomes", "cancelled calls", "handovers", "crashes", "pauses"];
    scenario.run_seeds(first_seed, 400).assert_happened(&events);
}

#[test]
fn cells_with_a_leader_are_linearizable() {
    run(true, 0.01, 200_000);
}

#[test]
fn cells_with_leases_are_linearizable() {
    run(false, 0.01, 210_000);
}

#[test]
fn cells_with_wrong_clocks_lose_no_update() {
    run(true, 0.7, 220_000);
    run(false, 0.7, 230_000);
}
