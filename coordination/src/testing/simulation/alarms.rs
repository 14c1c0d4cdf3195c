//! Workload for alarms: nodes restart all the time, while their clients move the due times of
//! cells.
//!
//! After each write, each stored cell with a due time must have a hint. In the end, a cluster with
//! another number of shards must handle all due cells, and leave no hint.

use std::{
    collections::BTreeSet,
    future::pending,
    panic::resume_unwind,
    sync::{Arc, Weak},
    time::{Duration, UNIX_EPOCH},
};

use futures_util::FutureExt;
use leasehold_core::{Error, Result, Store};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    executor::Simulation,
    invariants::CELLS,
    program::{Program, TTL, Workload, ttl},
    scenario::Scenario,
};
use crate::{
    Cell, Token, Wait,
    fenced::alarm::Periods,
    shards::{LeaderCoordinator, LeaseCoordinator, LocalShard, Route, ShardRouter},
};

const SHARDS: u32 = 3;
const TIMERS: &str = "timers";

/// It is longer than a request is late, and than the wall clocks differ.
const HORIZON: Duration = Duration::from_secs(25);

#[derive(Default, Serialize, Deserialize)]
struct Timer {
    /// In milliseconds.
    due: Option<u64>,
}

#[derive(Default)]
struct Run {
    /// Whether some nodes lack the alarm, so that only the sweep finds their cells.
    needs_sweeps: bool,
    handlers: Vec<Weak<(String, Token)>>,
    /// The names that a handler may erase are used once.
    names: u64,
}

fn now(store: &Store) -> u64 {
    store.environment().clock.wall().duration_since(UNIX_EPOCH).expect("it starts there").as_millis() as u64
}

fn needs_sweeps(simulation: &Simulation) -> bool {
    simulation.extension::<Run>().lock().needs_sweeps
}

async fn start(program: &Program, shards: u32, has_alarm: bool) -> Result<(ShardRouter, Store)> {
    let (simulation, store, node) = (&program.simulation, program.store(), program.node());
    let cells = program.store_with_wrong_time().namespace(CELLS)?;
    let start = match simulation.seed() % 7 < 4 {
        true => {
            let join = LeaderCoordinator::join(store, node, shards).reshard_from(SHARDS);
            ShardRouter::start(join.ttl(ttl()).await?, cells.clone())
        }
        false => {
            let join = LeaseCoordinator::join(store, node, shards).reshard_from(SHARDS);
            ShardRouter::start(join.ttl(ttl()).await?, cells.clone())
        }
    };
    let sweep = if needs_sweeps(simulation) { TTL * 5 } else { TTL * 10_000 };
    let mut start = start.periods(Periods { horizon: HORIZON, list: TTL * 2, sweep });
    if has_alarm {
        let (program, cells) = (program.clone(), cells.clone());
        let due = |timer: &Timer| timer.due.map(|due| UNIX_EPOCH + Duration::from_millis(due));
        start =
            start.alarm(TIMERS, due, move |shard, cell| handle(program.clone(), now(&cells), shard, cell));
    }
    // These keep no cell, two cells, and all of them.
    let max_bytes = [0, 3_000, 1 << 20, 1 << 20][simulation.below(4) as usize];
    Ok((start.max_cell_bytes(max_bytes).drain_timeout(TTL / 10).alarm_timeout(TTL * 2).await, cells))
}

async fn handle(program: Program, now: u64, shard: LocalShard, cell: Cell<Timer>) -> Result<()> {
    let (simulation, running) = (&program.simulation, Arc::new((cell.name().to_string(), shard.token())));
    {
        let run = simulation.extension::<Run>();
        let handlers = &mut run.lock().handlers;
        if handlers.iter().any(|other| other.upgrade().as_ref() == Some(&running)) {
            simulation.fail(format_args!("two handlers run for {running:?}"));
        }
        handlers.push(Arc::downgrade(&running));
    }
    program.sleep_up_to(100).await;
    match simulation.below(if program.is_stopping() { 1 } else { 12 }) {
        1 => pending().await,
        2 => resume_unwind(Box::new(())),
        3 => return Err(Error::invalid_input("it fails")),
        4 => return Ok(()),
        _ => simulation.count("handlers"),
    }
    let is_due = move |timer: &Timer| timer.due.is_some_and(|due| due <= now);
    if cell.name().starts_with("once") {
        return cell.erase_if(is_due).await.map(|_| simulation.count("erasures"));
    }
    cell.update(move |timer| timer.due = timer.due.filter(|_| !is_due(timer))).await
}

async fn run_node(program: Program, needs_sweeps: bool) {
    program.simulation.extension::<Run>().lock().needs_sweeps = needs_sweeps;
    if program.simulation.seed() % 5 < 2 {
        program.simulation.network().lock().has_faults = false;
    }
    while !program.is_stopping() {
        let has_alarm = !needs_sweeps || program.simulation.chance(50);
        let Some((router, store)) = program.retry(|| start(&program, SHARDS, has_alarm)).await else { break };
        for _ in 0..4 {
            program.spawn(run_client(program.clone(), router.clone(), store.clone()));
        }
        program.sleep_up_to(4_000).await;
        // If this fails, the shards are free after their time to live.
        let _ = router.shutdown().await;
    }
}

async fn run_client(program: Program, router: ShardRouter, store: Store) {
    let simulation = &program.simulation;
    while router.stopped().now_or_never().is_none() && !program.is_stopping() {
        program.sleep_up_to(60).await;
        let name = match simulation.below(8) {
            0 => {
                let run = simulation.extension::<Run>();
                run.lock().names += 1;
                format!("once-{}", run.lock().names)
            }
            number => number.to_string(),
        };
        let Ok(Route::Local(shard)) = router.route(&name, Wait::Try).await else { continue };
        let Ok(cell) = shard.store().namespace(TIMERS).and_then(|it| it.cell::<Timer>(name)) else {
            continue;
        };
        // Without its shard, a call can run during the handover and after it.
        let _request = simulation.chance(30).then_some(shard);
        let due =
            now(&store) + [0, simulation.below(300), simulation.below(4_000)][simulation.below(3) as usize];
        let result = match simulation.below(if cell.name().starts_with("once") { 1 } else { 8 }) {
            1 => cell.delete().await,
            2 => cell.update(|timer| timer.due = None).await,
            _ => cell.update(move |timer| timer.due = Some(due)).await,
        };
        simulation.count(if result.is_ok() { "updates" } else { "failed updates" });
    }
}

/// Returns the stored cells that have a due time.
fn due_cells(simulation: &Simulation) -> Vec<(String, u64)> {
    let prefix = format!("{CELLS}/{TIMERS}/");
    let due = |(key, record): (String, leasehold_core::Bytes)| {
        let json = record.split(|byte| *byte == b'\n').nth(1)?;
        Some((key[prefix.len()..].to_owned(), serde_json::from_slice::<Timer>(json).ok()?.due?))
    };
    simulation.network().lock().values(&prefix).into_iter().filter_map(due).collect()
}

/// Returns the cell and the time of each hint. That of a missing cell counts for each due time.
fn hints(simulation: &Simulation) -> BTreeSet<(String, u64)> {
    let prefix = format!("{CELLS}/_cluster/alarms/@{TIMERS}/hints/");
    let parse = |(key, json): (String, leasehold_core::Bytes)| {
        let (hint, time): (Value, _) =
            (serde_json::from_slice(&json).ok()?, key[prefix.len()..][..14].parse());
        Some((hint["cell"].as_str()?.to_owned(), if hint["last"] == true { 0 } else { time.ok()? }))
    };
    simulation.network().lock().values(&prefix).into_iter().filter_map(parse).collect()
}

impl Simulation {
    /// Fails if a cell has a due time, and no hint up to that time.
    pub(super) fn check_hints(&self) {
        let cells = due_cells(self);
        if cells.is_empty() || needs_sweeps(self) {
            return;
        }
        let hints = hints(self);
        for (name, due) in cells {
            if hints.range((name.clone(), 0)..=(name.clone(), due)).next().is_none() {
                self.fail(format_args!("the cell {name} is due at {due}, and has no hint: {hints:?}"));
            }
        }
    }
}

async fn check_all_are_handled(program: Program) {
    let simulation = &program.simulation;
    let _router = start(&program, 5, true).await.expect("the faults have ended");
    for _ in 0..120 {
        if due_cells(simulation).is_empty() && hints(simulation).is_empty() {
            return;
        }
        simulation.sleep(1_000_000).await;
    }
    simulation.fail(format_args!(
        "progress: {:?} are due, with {:?}",
        due_cells(simulation),
        hints(simulation)
    ));
}

fn run(workload: Workload, drift: f64, first_seed: u64) {
    let scenario =
        Scenario { workload, final_check: |program| Box::pin(check_all_are_handled(program)), drift };
    let events = ["updates", "failed updates", "handlers", "erasures", "crashes", "pauses"];
    scenario.run_seeds(first_seed, 300).assert_happened(&events);
}

#[test]
fn each_due_cell_has_a_hint_and_gets_its_handler() {
    run(|program| Box::pin(run_node(program, false)), 0.01, 240_000);
}

#[test]
fn wrong_clocks_lose_no_hint() {
    run(|program| Box::pin(run_node(program, false)), 0.7, 250_000);
}

#[test]
fn sweep_finds_the_cells_of_a_release_without_the_alarm() {
    run(|program| Box::pin(run_node(program, true)), 0.01, 260_000);
}
