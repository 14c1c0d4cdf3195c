//! The matrix of mistakes: each command that deletes or overwrites, after each mistake with each
//! of its stores, in directories and in buckets without conditional deletes.
//!
//! Each cell checks two promises about the latest acknowledged values that a store still had:
//!
//! 1. Documented commands recover them after the command.
//! 2. If the command exits with 0, its result has them all, and no value that was never written.
//!
//! `LEASEHOLD_EFFORT=light` runs a part of the cells. `MISTAKES_CELL=TEXT` runs those whose name
//! contains the text, and `--nocapture` prints their commands. `MISTAKES_COMMAND=PATH` tests
//! another build, which shows whether the matrix finds the faults of that build.

mod mistake;
mod operator;
mod scenarios;
mod search;
mod world;

use std::{env, sync::Mutex, thread};

use leasehold_testkit::effort;
use mistake::Mistake;
use scenarios::{OVERWRITTEN_ON_REQUEST, SCENARIOS, Scenario, UNDETECTABLE};
use search::Search;
use world::{Server, World};

/// The number of cells that run at the same time. Some of them mostly wait.
const THREADS: usize = 6;

/// Light effort runs one of this many cells. It shares no factor with the number of mistakes.
const LIGHT_STEP: usize = 17;

/// The same on buckets, where each command takes longer.
const LIGHT_STEP_ON_BUCKETS: usize = 47;

#[test]
fn mistakes_with_directories_lose_no_value() {
    check_all(None);
}

#[test]
fn mistakes_with_buckets_lose_no_value() {
    let (server, _running) = Server::start();
    check_all(Some(&server));
}

fn check_all(server: Option<&Server>) {
    let (cells, failures) = (Mutex::new(cells(server.is_some())), Mutex::new(Vec::new()));
    let next = || cells.lock().unwrap().next();
    thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                while let Some(cell) = next() {
                    let mut world = cell.prepare(server);
                    let result = cell.check(&mut world, server);
                    println!("## {}: {result:?}\n{}", cell.name(), world.transcript);
                    failures
                        .lock()
                        .unwrap()
                        .extend(result.err().map(|why| format!("{}: {why}", cell.name())));
                }
            });
        }
    });
    let failures = failures.into_inner().unwrap();
    assert!(failures.is_empty(), "{} cells failed:\n{}", failures.len(), failures.join("\n"));
}

/// Returns the cells to run. On directories, each scenario always runs without a mistake, too.
fn cells(on_buckets: bool) -> impl Iterator<Item = Cell> {
    let mut cells = Vec::new();
    for scenario in SCENARIOS {
        cells.push(Cell { scenario, member: scenario.members[0], mistake: Mistake::None });
        for member in scenario.members {
            cells.extend(Mistake::ALL.map(|mistake| Cell { scenario, member, mistake }));
        }
        for member in scenario.added {
            cells.extend(Mistake::WITH_NEW_STORE.map(|mistake| Cell { scenario, member, mistake }));
        }
    }
    cells.retain(|cell| !OVERWRITTEN_ON_REQUEST.contains(&&*cell.name()));
    let (only, step) =
        (env::var("MISTAKES_CELL"), if on_buckets { LIGHT_STEP_ON_BUCKETS } else { LIGHT_STEP });
    cells.retain(|cell| only.as_ref().ok().is_none_or(|text| cell.name().contains(text)));
    effort::cells(cells, move |index, cell| {
        only.is_ok() || index % step == 0 || !on_buckets && cell.mistake == Mistake::None
    })
}

/// One command after one mistake with one of its stores.
struct Cell {
    scenario: &'static Scenario,
    member: &'static str,
    mistake: Mistake,
}

impl Cell {
    fn name(&self) -> String {
        format!("{}, {}, {:?}", self.scenario.name, self.member, self.mistake)
    }

    /// Returns the stores as they are before the mistake.
    fn prepare(&self, server: Option<&Server>) -> World {
        let mut world = World::new(server, self.scenario.stores(), self.member, self.mistake);
        (self.scenario.prepare)(&mut world);
        world
    }

    fn check(&self, world: &mut World, server: Option<&Server>) -> Result<(), String> {
        let mut neighbor = (self.mistake == Mistake::OfAnotherApplication).then(|| self.prepare(server));
        self.mistake.make(world, neighbor.as_ref());
        let (had, neighbor_had) = (world.surviving(), neighbor.as_ref().map(World::surviving));

        let codes: Vec<_> = self.scenario.commands.iter().map(|line| world.run_tested(line)).collect();
        let has_succeeded = codes.iter().all(|code| *code == 0);
        if codes.iter().any(|code| !(0..=4).contains(code)) || self.mistake == Mistake::None && !has_succeeded
        {
            return Err(format!("the exit codes are {codes:?}"));
        }

        world.use_right_key();
        let mut search = Search::new(world, had);
        let mut result = Ok(());
        if has_succeeded {
            (self.scenario.read_result)(&mut search);
            if !UNDETECTABLE.iter().any(|(name, _)| self.name().starts_with(name)) {
                result = search.result().map_err(|why| format!("exit code 0, but {why}"));
            }
        }
        self.mistake.correct(search.world);
        (self.scenario.recover)(&mut search);
        search.missing().map_err(|why| format!("LOST: {why}"))?;

        if let (Some(neighbor), Some(had)) = (&mut neighbor, neighbor_had) {
            let mut search = Search::new(neighbor, had);
            (self.scenario.recover)(&mut search);
            let missing = search.missing();
            world.transcript += &format!("# the other application\n{}", neighbor.transcript);
            missing.map_err(|why| format!("LOST in the other application: {why}"))?;
        }
        self.mistake.check_foreign_value(world).and(result)
    }
}
