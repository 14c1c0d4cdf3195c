//! A program on a simulated machine, as workloads use it.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    sync::Arc,
    time::{Duration, SystemTime},
};

use leasehold_core::{BoxFuture, Clock, Result, Store};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::executor::{Micros, Process, SimulatedThread, Simulation};
use crate::{Node, Ttl};

/// The time to live in all simulations. It is short compared with a run.
pub(super) const TTL: Duration = Duration::from_secs(1);

pub(super) fn ttl() -> Ttl {
    Ttl::new(TTL).expect("it is within the limits")
}

/// A clock whose wall time is ahead.
#[derive(Debug)]
struct Skewed(Arc<dyn Clock>, Duration);

impl Clock for Skewed {
    fn monotonic(&self) -> Duration {
        self.0.monotonic()
    }

    fn boottime(&self) -> Duration {
        self.0.boottime()
    }

    fn wall(&self) -> SystemTime {
        self.0.wall() + self.1
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.0.sleep(duration)
    }
}

/// The progress of a run.
#[derive(Default)]
pub(super) struct RunState {
    /// The machines whose workload has not finished.
    pub(super) running: BTreeSet<usize>,
    /// The process of each incarnation.
    incarnations: BTreeMap<String, Process>,
    /// `true` if the workloads have to finish.
    pub(super) is_stopping: bool,
    /// The time at which all faults were repaired.
    pub(super) repaired_at: Option<Micros>,
}

impl Simulation {
    pub(super) fn run_state(&self) -> Arc<Mutex<RunState>> {
        self.extension()
    }

    /// Returns the program that currently runs on a machine.
    pub(super) fn program(&self, machine: usize) -> Program {
        Program { simulation: self.clone(), process: self.process(machine) }
    }

    /// Starts a workload on a machine.
    pub(super) fn start_workload(&self, machine: usize, workload: Workload) {
        let program = self.program(machine);
        let (simulation, process) = (self.clone(), program.process);
        self.run_state().lock().running.insert(machine);
        self.note(format!("m{machine} starts"));
        let task = async move {
            workload(program).await;
            simulation.run_state().lock().running.remove(&machine);
        };
        self.spawn(process, SimulatedThread::User, Box::pin(task));
    }
}

/// The program of one process.
#[derive(Clone)]
pub(super) struct Program {
    pub(super) simulation: Simulation,
    process: Process,
}

/// The code that runs on every machine.
pub(super) type Workload = fn(Program) -> BoxFuture<'static, ()>;

impl Program {
    pub(super) fn store(&self) -> Store {
        self.simulation.store(self.process.machine)
    }

    /// Returns the store with a wall clock that is up to three seconds ahead.
    pub(super) fn store_with_wrong_time(&self) -> Store {
        let (store, error) = (self.store(), Duration::from_millis(self.simulation.below(3_000)));
        let clock = Skewed(store.environment().clock.clone(), error);
        store.with_clock(clock)
    }

    /// Returns the name of the machine.
    pub(super) fn name(&self) -> String {
        format!("m{}", self.process.machine)
    }

    /// Returns a node with a new incarnation.
    pub(super) fn node(&self) -> Node {
        let random = self.store().environment().random.clone();
        let node = Node::with_random(self.name(), &*random).expect("the name is valid");
        let incarnation = node.incarnation().to_owned();
        self.simulation.run_state().lock().incarnations.insert(incarnation, self.process);
        node
    }

    /// Returns whether a record contains an incarnation of this process.
    pub(super) fn is_mentioned_in(&self, record: &str) -> bool {
        let state = self.simulation.run_state();
        let state = state.lock();
        let mut incarnations = state.incarnations.iter();
        incarnations.any(|(incarnation, process)| *process == self.process && record.contains(incarnation))
    }

    /// Returns whether a record contains an incarnation of a crashed process.
    pub(super) fn mentions_crashed_process(&self, record: &str) -> bool {
        let incarnations = self.simulation.run_state().lock().incarnations.clone();
        incarnations.iter().any(|(incarnation, process)| {
            record.contains(incarnation.as_str()) && self.simulation.process(process.machine) != *process
        })
    }

    /// Returns whether a workload runs on the machine with this name.
    pub(super) fn is_workload_running(&self, name: &str) -> bool {
        let machine = name.strip_prefix('m').and_then(|number| number.parse().ok());
        machine.is_some_and(|machine| self.simulation.run_state().lock().running.contains(&machine))
    }

    /// Returns whether the workload has to finish.
    pub(super) fn is_stopping(&self) -> bool {
        self.simulation.run_state().lock().is_stopping
    }

    /// Returns whether the process has not crashed.
    pub(super) fn is_alive(&self) -> bool {
        self.simulation.process(self.process.machine) == self.process
    }

    /// Returns whether all faults were repaired before `time`.
    pub(super) fn was_repaired_before(&self, time: Micros) -> bool {
        self.simulation.run_state().lock().repaired_at.is_some_and(|repaired_at| repaired_at <= time)
    }

    /// Runs another task in this process.
    pub(super) fn spawn<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, output) = oneshot::channel();
        let task = async move { drop(sender.send(future.await)) };
        self.simulation.spawn(self.process, SimulatedThread::User, Box::pin(task));
        output
    }

    /// Sleeps for a random time by the clock of the machine.
    pub(super) async fn sleep_up_to(&self, max_millis: u64) {
        let duration = Duration::from_millis(self.simulation.below(max_millis + 1));
        self.store().environment().clock.sleep(duration).await;
    }

    /// Awaits a future, or cancels it after a random time. `percent` is the probability that it may
    /// be cancelled.
    pub(super) async fn maybe_cancel<T>(&self, percent: u64, future: impl Future<Output = T>) -> Option<T> {
        if !self.simulation.chance(percent) {
            return Some(future.await);
        }
        tokio::select! {
            biased;
            output = future => Some(output),
            () = self.sleep_up_to(1_500) => None,
        }
    }

    /// Retries a call until it succeeds. Returns `None` if the workload has to finish before.
    pub(super) async fn retry<T, F>(&self, mut call: impl FnMut() -> F) -> Option<T>
    where
        F: Future<Output = Result<T>>,
    {
        loop {
            match call().await {
                Ok(value) => return Some(value),
                Err(error) => self.simulation.note(format!("{} failed: {error}", self.name())),
            }
            if self.is_stopping() {
                return None;
            }
            self.sleep_up_to(300).await;
        }
    }
}
