//! Runs a workload on several machines, injects faults, repairs them, and checks that all machines
//! finish.

use std::{
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
};

use leasehold_testkit::effort;

use super::{
    executor::{DIRECTOR, Micros, Pause, SimulatedThread, Simulation},
    invariants::DATA,
    network::{HolderEvidence, NetworkStats, Notifications},
    program::Workload,
};
use crate::{Leases, Node};

/// The machines that run the workload by default. One more machine runs the final check.
pub(super) const MACHINES: usize = 3;

/// The time for which faults are injected.
const FAULT_PERIOD: Micros = 7_000_000;

/// The maximum time that the workloads may need to finish after the repair. A call that failed just
/// before is retried for 10 s, and a waiter whose notification was lost reads every 10 s.
const MAX_RECOVERY: Micros = 45_000_000;

/// Checks the final state, on a machine that did not run the workload.
pub(super) type FinalCheck = Workload;

/// A kind of simulation.
#[derive(Clone, Copy)]
pub(super) struct Scenario {
    pub(super) workload: Workload,
    pub(super) final_check: FinalCheck,
    /// The maximum difference between the clock rates and true time.
    pub(super) drift: f64,
}

/// The events of one or more runs.
#[derive(Debug, Default)]
pub(super) struct RunStats {
    pub(super) events: BTreeMap<&'static str, u64>,
    pub(super) unacknowledged_writes: u64,
    /// The share of the scenario's seeds that have run, in tenths.
    tenths_run: u64,
}

impl RunStats {
    pub(super) fn count(&self, event: &str) -> u64 {
        self.events.get(event).copied().unwrap_or_default()
    }

    /// Fails if an event was too rare, because the runs then prove little.
    pub(super) fn assert_happened(&self, events: &[&str]) {
        if effort::given_seed().is_none() {
            let minimum = self.tenths_run.max(1);
            let rare: Vec<_> = events.iter().filter(|event| self.count(event) < minimum).collect();
            assert!(
                rare.is_empty() && self.unacknowledged_writes > minimum,
                "these events were too rare: {rare:?} in {self:?}"
            );
        }
    }
}

impl Scenario {
    /// Runs the scenario with each of the [`seeds`].
    pub(super) fn run_seeds(self, first: u64, count: usize) -> RunStats {
        self.run_seeds_on(MACHINES, first, count)
    }

    /// Works like [`run_seeds`](Self::run_seeds), with the workload on this number of machines.
    pub(super) fn run_seeds_on(self, machines: usize, first: u64, count: usize) -> RunStats {
        let mut total = RunStats::default();
        for (runs, seed) in (1..).zip(seeds(first, count)) {
            total.tenths_run = 10 * runs / count as u64;
            let (stats, _) = self.run_on(machines, seed);
            for (event, count) in stats.events {
                *total.events.entry(event).or_default() += count;
            }
            total.unacknowledged_writes += stats.unacknowledged_writes;
        }
        total
    }

    /// Runs one seed. Returns its events and the end of its trace.
    pub(super) fn run(self, seed: u64) -> (RunStats, String) {
        self.run_on(MACHINES, seed)
    }

    fn run_on(self, machines: usize, seed: u64) -> (RunStats, String) {
        let simulation = Simulation::new(seed, machines + 1, self.drift);
        let root = direct(simulation.clone(), self, machines);
        (run_seed(&simulation, FAULT_PERIOD + 10 * MAX_RECOVERY, root), simulation.trace())
    }
}

/// Returns `count` seeds, or a tenth of them without full effort.
pub(super) fn seeds(first: u64, count: usize) -> impl Iterator<Item = u64> {
    effort::seeds(first, count.div_ceil(10), count)
}

/// Runs `root` on the kind of store that the seed selects. Prints the last events if it fails.
pub(super) fn run_seed(
    simulation: &Simulation,
    time_limit: Micros,
    root: impl Future<Output = ()> + Send + 'static,
) -> RunStats {
    let seed = simulation.seed();
    {
        let network = simulation.network();
        let mut network = network.lock();
        network.has_content_versions = seed.is_multiple_of(2);
        network.notifications =
            [Notifications::Never, Notifications::Always, Notifications::Unreliable][(seed / 2 % 3) as usize];
        network.holder_evidence =
            [HolderEvidence::Nothing, HolderEvidence::Age, HolderEvidence::Process][(seed / 6 % 3) as usize];
        network.has_faults = true;
    }
    let result = catch_unwind(AssertUnwindSafe(|| simulation.run(time_limit, root)));
    let NetworkStats { unacknowledged_writes, .. } = simulation.network().lock().stats;
    simulation.end();
    if let Err(panic) = result {
        eprintln!("{}these are the last events; LEASEHOLD_SEED={seed} repeats the run", simulation.trace());
        resume_unwind(panic);
    }
    let events = std::mem::take(&mut simulation.invariants().lock().events);
    RunStats { events, unacknowledged_writes, ..RunStats::default() }
}

/// Controls one run: starts the workloads, injects faults, repairs them, and starts the final
/// check.
async fn direct(simulation: Simulation, scenario: Scenario, machines: usize) {
    if simulation.chance(90) {
        // Check the store before the faults start. In the other runs, the workloads do it.
        let store = simulation.store(DIRECTOR);
        let random = store.environment().random.clone();
        let node = Node::with_random("director", &*random).expect("the name is valid");
        Leases::connect(store, node).await.expect("there are no faults yet");
    }
    for machine in 1..=machines {
        simulation.start_workload(machine, scenario.workload);
    }
    while simulation.now() < FAULT_PERIOD {
        simulation.sleep(100_000 + simulation.below(900_000)).await;
        simulation.inject_fault(scenario.workload, machines);
    }
    simulation.repair(machines);
    wait_for_workloads(&simulation).await;
    // Wait until all delayed requests have arrived.
    simulation.sleep(6_000_000).await;
    let program = simulation.program(machines + 1);
    let final_check = (scenario.final_check)(program.clone());
    program.spawn(final_check).await.expect("the last machine does not crash");
}

/// Fails if a workload does not finish in time.
async fn wait_for_workloads(simulation: &Simulation) {
    let start = simulation.now();
    // With the slowest clocks, everything takes up to three times as long.
    let max_recovery = if simulation.has_bounded_drift() { MAX_RECOVERY } else { 3 * MAX_RECOVERY };
    loop {
        let running = simulation.run_state().lock().running.clone();
        if running.is_empty() {
            return;
        }
        simulation.sleep(50_000).await;
        if simulation.now() > start + max_recovery {
            let values = simulation.network().lock().values("");
            for (key, bytes) in values.iter().filter(|(key, _)| !key.starts_with(DATA)) {
                simulation.note(format!("final value of {key}: {}", String::from_utf8_lossy(bytes)));
            }
            simulation.fail(format_args!("progress: the workloads on {running:?} did not finish"));
        }
    }
}

impl Simulation {
    /// Crashes, pauses or disconnects a random machine for a random time.
    fn inject_fault(&self, workload: Workload, machines: usize) {
        let machine = 1 + self.below(machines as u64) as usize;
        let duration = match self.below(4) {
            0 => self.below(6_000_000),
            1 => 1_000_000 + self.below(1_000_000),
            _ => self.below(1_500_000),
        };
        match self.below(10) {
            0..2 => {
                self.note(format!("m{machine} crashes"));
                self.crash(machine);
                self.resume(machine);
                self.run_state().lock().running.remove(&machine);
                let crashed = self.process(machine);
                self.count("crashes");
                self.after(duration, move |simulation| {
                    let is_stopping = simulation.run_state().lock().is_stopping;
                    if simulation.process(machine) == crashed && !is_stopping {
                        simulation.start_workload(machine, workload);
                    }
                });
            }
            kind @ 2..7 => {
                let pause = match kind {
                    2 | 3 => Pause::Process,
                    4 => Pause::Thread(SimulatedThread::User),
                    5 => Pause::Thread(SimulatedThread::Renewal),
                    _ => Pause::Machine,
                };
                self.note(format!("m{machine} is paused: {pause:?}"));
                self.resume(machine);
                self.pause(machine, pause);
                self.count("pauses");
                self.after(duration, move |simulation| {
                    simulation.resume(machine);
                    simulation.note(format!("m{machine} is resumed"));
                });
            }
            _ => {
                self.note(format!("m{machine} is disconnected"));
                self.network().lock().disconnect(machine);
                self.count("partitions");
                self.after(duration, move |simulation| {
                    simulation.network().lock().connect(machine);
                    simulation.note(format!("m{machine} is connected again"));
                });
            }
        }
    }

    /// Ends all faults and asks the workloads to finish.
    fn repair(&self, machines: usize) {
        self.note("all faults are repaired");
        self.network().lock().has_faults = false;
        for machine in 1..=machines {
            self.network().lock().connect(machine);
            self.resume(machine);
        }
        let now = self.now();
        let state = self.run_state();
        let mut state = state.lock();
        state.is_stopping = true;
        state.repaired_at = Some(now);
    }
}
