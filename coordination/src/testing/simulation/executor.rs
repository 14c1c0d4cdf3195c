//! A single-threaded executor with virtual time and one random generator. The seed determines every
//! run.

mod clocks;

use std::{
    any::{Any, TypeId},
    cell::RefCell,
    collections::{BTreeMap, BTreeSet, HashMap, VecDeque},
    fmt,
    future::Future,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
    time::Duration,
};

use clocks::MachineEnvironment;
use leasehold_core::{BoxFuture, Bytes, Environment, Key};
use parking_lot::Mutex;

use super::records;

/// Microseconds of true time.
pub(super) type Micros = u64;

/// Number of events that a failure prints.
const MAX_TRACE_EVENTS: usize = 200;

/// Maximum number of polls without progress of time. More polls mean that tasks loop.
const MAX_POLLS_PER_INSTANT: u32 = 100_000;

/// The SplitMix64 generator: small, and the same on all platforms.
struct SplitMix64(u64);

impl SplitMix64 {
    fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

/// One process on one machine. A process that starts after a crash is another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Process {
    pub(super) machine: usize,
    start: u64,
}

/// The machine of the test itself. It never fails, and its clocks show true time.
pub(super) const DIRECTOR: usize = 0;

/// The thread of a process that a task runs on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SimulatedThread {
    /// The runtime of the application.
    User,
    /// The thread that renews leases.
    Renewal,
}

/// The part of a machine that does not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pause {
    /// The process is stopped.
    Process,
    /// One thread of the process is blocked.
    Thread(SimulatedThread),
    /// The machine is suspended, which stops its monotonic clock.
    Machine,
}

#[derive(Default)]
struct Machine {
    /// The number of the current process.
    start: u64,
    rate: f64,
    monotonic_offset: f64,
    boottime_offset: f64,
    pause: Option<Pause>,
    suspended: Micros,
    suspended_since: Option<Micros>,
    /// Tasks that are ready, but paused.
    paused_tasks: Vec<u64>,
}

struct SimulatedTask {
    process: Process,
    thread: SimulatedThread,
    future: Option<BoxFuture<'static, ()>>,
    waker: Waker,
}

enum TimedAction {
    Wake(Waker),
    Run(Box<dyn FnOnce(&Simulation) + Send>),
}

struct ExecutorState {
    now: Micros,
    /// Distinguishes actions with the same time.
    last_action: u64,
    random: SplitMix64,
    actions: BTreeMap<(Micros, u64), TimedAction>,
    tasks: BTreeMap<u64, SimulatedTask>,
    next_task: u64,
    machines: Vec<Machine>,
    polls: u32,
}

/// The tasks that can continue. A set, so that the order of their wake-ups does not matter.
type ReadyTasks = Arc<Mutex<BTreeSet<u64>>>;

struct TaskWaker {
    task: u64,
    ready: ReadyTasks,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.ready.lock().insert(self.task);
    }
}

/// An event that is printed after a failure. It is only formatted then.
pub(super) enum TraceEvent {
    Text(String),
    Write {
        machine: usize,
        key: Key,
        bytes: Bytes,
        /// The sender receives no response for this write.
        is_unacknowledged: bool,
    },
}

impl fmt::Display for TraceEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::Write { machine, key, bytes, is_unacknowledged } => {
                let suffix = if *is_unacknowledged { " (unacknowledged)" } else { "" };
                write!(f, "m{machine} wrote {}{suffix}", records::summary(key, bytes))
            }
        }
    }
}

/// A simulation. All clones share its state.
#[derive(Clone)]
pub(super) struct Simulation(Arc<SimulationInner>);

struct SimulationInner {
    seed: u64,
    drift: f64,
    ready: ReadyTasks,
    state: Mutex<ExecutorState>,
    trace: Mutex<VecDeque<(Micros, TraceEvent)>>,
    /// The state of the other modules, one value of each type.
    extensions: Mutex<HashMap<TypeId, Arc<dyn Any + Send + Sync>>>,
}

thread_local! {
    /// The process whose task is being polled.
    static CURRENT: RefCell<Option<(Simulation, Process)>> = const { RefCell::new(None) };
}

/// Runs a task of the renewal thread in the current simulation. Returns the task if there is none.
pub(crate) fn adopt(task: BoxFuture<'static, ()>) -> Option<BoxFuture<'static, ()>> {
    adopt_on(SimulatedThread::Renewal, task)
}

/// Works like [`adopt`] for a task of the application's runtime.
pub(crate) fn adopt_user_task(task: BoxFuture<'static, ()>) -> Option<BoxFuture<'static, ()>> {
    adopt_on(SimulatedThread::User, task)
}

fn adopt_on(thread: SimulatedThread, task: BoxFuture<'static, ()>) -> Option<BoxFuture<'static, ()>> {
    let current = CURRENT.with_borrow(Clone::clone);
    match current {
        Some((simulation, process)) => {
            simulation.spawn(process, thread, task);
            None
        }
        None => Some(task),
    }
}

/// Sets the current process until it is dropped.
struct CurrentProcess(Option<(Simulation, Process)>);

impl CurrentProcess {
    fn set(simulation: &Simulation, process: Process) -> Self {
        Self(CURRENT.replace(Some((simulation.clone(), process))))
    }
}

impl Drop for CurrentProcess {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

impl Simulation {
    /// Creates a simulation with the director and `machines` other machines, whose clock rates
    /// differ from true time by up to `drift`.
    pub(super) fn new(seed: u64, machines: usize, drift: f64) -> Self {
        let mut random = SplitMix64(seed);
        let machine = |max_drift: f64, random: &mut SplitMix64| {
            let fraction = |random: &mut SplitMix64| (random.next_u64() >> 11) as f64 / (1u64 << 53) as f64;
            Machine {
                rate: 1.0 + (fraction(random) * 2.0 - 1.0) * max_drift,
                monotonic_offset: fraction(random) * 1e6,
                boottime_offset: fraction(random) * 1e6,
                ..Machine::default()
            }
        };
        let machines = (0..=machines)
            .map(|index| machine(if index == DIRECTOR { 0.0 } else { drift }, &mut random))
            .collect();
        let state = ExecutorState {
            now: 0,
            last_action: 0,
            random,
            actions: BTreeMap::new(),
            tasks: BTreeMap::new(),
            next_task: 0,
            machines,
            polls: 0,
        };
        Self(Arc::new(SimulationInner {
            seed,
            drift,
            ready: ReadyTasks::default(),
            state: Mutex::new(state),
            trace: Mutex::default(),
            extensions: Mutex::default(),
        }))
    }

    /// Returns the state of type `T`, and creates it on the first call.
    pub(super) fn extension<T: Default + Send + 'static>(&self) -> Arc<Mutex<T>> {
        let mut extensions = self.0.extensions.lock();
        let extension =
            extensions.entry(TypeId::of::<T>()).or_insert_with(|| Arc::new(Mutex::new(T::default())));
        extension.clone().downcast().expect("the type is the key")
    }

    /// Returns the true time.
    pub(super) fn now(&self) -> Micros {
        self.0.state.lock().now
    }

    pub(super) fn next_u64(&self) -> u64 {
        self.0.state.lock().random.next_u64()
    }

    /// Returns a random number from 0 to `end`, exclusive.
    pub(super) fn below(&self, end: u64) -> u64 {
        self.next_u64() % end
    }

    /// Returns `true` with a probability of `percent`.
    pub(super) fn chance(&self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// Adds a text to the trace.
    pub(super) fn note(&self, event: impl Into<String>) {
        self.trace_event(TraceEvent::Text(event.into()));
    }

    /// Adds an event to the trace. Renewals are omitted, because there are too many.
    pub(super) fn trace_event(&self, event: TraceEvent) {
        if matches!(&event, TraceEvent::Write { key, bytes, .. } if records::is_renewal(key, bytes)) {
            return;
        }
        let now = self.now();
        let mut trace = self.0.trace.lock();
        if trace.len() == MAX_TRACE_EVENTS {
            trace.pop_front();
        }
        trace.push_back((now, event));
    }

    /// Ends the run, because an invariant is violated.
    pub(super) fn fail(&self, message: impl fmt::Display) -> ! {
        let now = self.now() as f64 / 1e6;
        panic!("at {now:.6}: {message}")
    }

    /// Returns the last events as text.
    pub(super) fn trace(&self) -> String {
        let trace = self.0.trace.lock();
        trace.iter().map(|(time, event)| format!("{:>10.6} {event}\n", *time as f64 / 1e6)).collect()
    }

    pub(super) fn seed(&self) -> u64 {
        self.0.seed
    }

    /// Returns whether all clock rates are within 1 % of true time, as invariant L4 requires.
    pub(super) fn has_bounded_drift(&self) -> bool {
        self.0.drift <= 0.01
    }

    /// Returns the current process of a machine.
    pub(super) fn process(&self, machine: usize) -> Process {
        Process { machine, start: self.0.state.lock().machines[machine].start }
    }

    /// Runs a task until it ends or its process crashes.
    pub(super) fn spawn(&self, process: Process, thread: SimulatedThread, future: BoxFuture<'static, ()>) {
        let mut state = self.0.state.lock();
        if state.machines[process.machine].start != process.start {
            drop(state);
            drop(future);
            return;
        }
        let task = state.next_task;
        state.next_task += 1;
        let waker = Waker::from(Arc::new(TaskWaker { task, ready: self.0.ready.clone() }));
        state.tasks.insert(task, SimulatedTask { process, thread, future: Some(future), waker });
        drop(state);
        self.0.ready.lock().insert(task);
    }

    /// Runs `action` after `delay`.
    pub(super) fn after(&self, delay: Micros, action: impl FnOnce(&Self) + Send + 'static) {
        let mut state = self.0.state.lock();
        state.last_action += 1;
        let time = (state.now + delay, state.last_action);
        state.actions.insert(time, TimedAction::Run(Box::new(action)));
    }

    /// Crashes the process of a machine, which drops all of its tasks.
    pub(super) fn crash(&self, machine: usize) {
        let crashed = self.process(machine);
        let mut state = self.0.state.lock();
        state.machines[machine].start += 1;
        state.machines[machine].paused_tasks.clear();
        let ids: Vec<u64> =
            state.tasks.iter().filter(|(_, task)| task.process == crashed).map(|(id, _)| *id).collect();
        let tasks: Vec<SimulatedTask> = ids.iter().filter_map(|id| state.tasks.remove(id)).collect();
        drop(state);
        let _current = CurrentProcess::set(self, crashed);
        drop(tasks);
    }

    /// Pauses a machine or a part of it.
    pub(super) fn pause(&self, machine: usize, pause: Pause) {
        let mut state = self.0.state.lock();
        let now = state.now;
        let machine = &mut state.machines[machine];
        machine.pause = Some(pause);
        machine.suspended_since = (pause == Pause::Machine).then_some(now);
    }

    pub(super) fn resume(&self, machine: usize) {
        let mut state = self.0.state.lock();
        let now = state.now;
        let machine = &mut state.machines[machine];
        machine.pause = None;
        if let Some(since) = machine.suspended_since.take() {
            machine.suspended += now - since;
        }
        self.0.ready.lock().extend(machine.paused_tasks.drain(..));
    }

    /// Returns the clocks of a machine and the random generator.
    pub(super) fn environment(&self, machine: usize) -> Environment {
        let environment = MachineEnvironment { simulation: self.clone(), machine };
        Environment { clock: Arc::new(environment.clone()), random: Arc::new(environment) }
    }

    /// Sleeps by the true clock.
    pub(super) async fn sleep(&self, micros: Micros) {
        self.environment(DIRECTOR).clock.sleep(Duration::from_micros(micros)).await;
    }

    /// Runs all tasks until `root` has finished. Fails if that takes longer than `time_limit`.
    pub(super) fn run(&self, time_limit: Micros, root: impl Future<Output = ()> + Send + 'static) {
        let is_finished = Arc::new(Mutex::new(false));
        let finished = is_finished.clone();
        let root = async move {
            root.await;
            *finished.lock() = true;
        };
        self.spawn(self.process(DIRECTOR), SimulatedThread::User, Box::pin(root));
        while !*is_finished.lock() {
            if let Some(task) = self.next_ready() {
                self.poll(task);
            } else if !self.advance(time_limit) {
                self.fail("progress: the run did not finish");
            }
        }
    }

    /// Drops all tasks and actions.
    pub(super) fn end(&self) {
        let machines = self.0.state.lock().machines.len();
        for machine in 0..machines {
            self.crash(machine);
        }
        let actions = std::mem::take(&mut self.0.state.lock().actions);
        let _current = CurrentProcess::set(self, Process { machine: DIRECTOR, start: u64::MAX });
        drop(actions);
    }

    /// Chooses one of the ready tasks at random.
    fn next_ready(&self) -> Option<u64> {
        let mut state = self.0.state.lock();
        loop {
            let mut ready = self.0.ready.lock();
            if ready.is_empty() {
                return None;
            }
            let chosen = (state.random.next_u64() % ready.len() as u64) as usize;
            let id = *ready.iter().nth(chosen)?;
            ready.remove(&id);
            let Some(task) = state.tasks.get(&id) else { continue };
            let (machine, thread) = (task.process.machine, task.thread);
            let machine = &mut state.machines[machine];
            match machine.pause {
                Some(Pause::Thread(blocked)) if blocked != thread => return Some(id),
                Some(_) => machine.paused_tasks.push(id),
                None => return Some(id),
            }
        }
    }

    fn poll(&self, id: u64) {
        let mut state = self.0.state.lock();
        state.polls += 1;
        let is_looping = state.polls > MAX_POLLS_PER_INSTANT;
        let Some(task) = state.tasks.get_mut(&id) else { return };
        let (process, waker) = (task.process, task.waker.clone());
        let Some(mut future) = task.future.take() else { return };
        drop(state);
        if is_looping {
            self.fail("progress: tasks loop without waiting");
        }
        let _current = CurrentProcess::set(self, process);
        let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
        let mut state = self.0.state.lock();
        match polled {
            Poll::Ready(()) => drop(state.tasks.remove(&id)),
            Poll::Pending => {
                if let Some(task) = state.tasks.get_mut(&id) {
                    task.future = Some(future);
                    return;
                }
            }
        }
        drop(state);
        // The task has finished, or it has crashed its own process. Its destructors may use the
        // state, so the lock must be released.
        drop(future);
    }

    /// Advances the time to the next action and runs it. Returns `false` if there is none before
    /// `time_limit`.
    fn advance(&self, time_limit: Micros) -> bool {
        let mut state = self.0.state.lock();
        let Some(((time, _), action)) = state.actions.pop_first() else { return false };
        if time > time_limit {
            return false;
        }
        if time > state.now {
            state.now = time;
            state.polls = 0;
        }
        drop(state);
        match action {
            TimedAction::Wake(waker) => waker.wake(),
            TimedAction::Run(action) => action(self),
        }
        true
    }
}
