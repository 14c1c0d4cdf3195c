//! Simulates several nodes that share one lease record.
//!
//! The record loses replies and applies writes late. The nodes are paused, crash and restart, and
//! their clocks run at different rates. Each run depends only on its seed.

use std::{
    collections::{BTreeMap, HashMap},
    hash::{DefaultHasher, Hash, Hasher},
    time::{Duration, SystemTime},
};

use fastrand::Rng;
use leasehold_core::{Bytes, Error, ErrorKind, Precondition, ProcessStatus, Version};

use super::*;
use crate::{LeaseState, Node, Ttl, lease::record::Record};

const NODES: usize = 4;
const TTL_MILLIS: u64 = 1000;
/// The simulated time of a run in microseconds.
const RUN_MICROS: u64 = 60_000_000;

enum SimulatedRole {
    Idle(Option<ObservedRecord>),
    Acquiring(AcquireMachine),
    Holding(RenewMachine, u64),
}

struct SimulatedNode {
    name: String,
    node: Node,
    role: SimulatedRole,
    /// Incremented by a crash or an early wake-up. Tasks with an older epoch are ignored.
    epoch: u64,
    sleeping: bool,
    paused_until: u64,
    /// The rate of this node's clock. 1 is real time.
    rate: f64,
    offset: f64,
    /// The real time until which the node assumes that it holds the lease.
    valid_until: f64,
}

impl SimulatedNode {
    fn clock(&self, now: u64) -> Duration {
        Duration::from_secs_f64(self.offset + now as f64 / 1e6 * self.rate)
    }

    /// Converts a clock reading of this node to real time in microseconds.
    fn real_time(&self, clock: Duration) -> f64 {
        (clock.as_secs_f64() - self.offset) / self.rate * 1e6
    }

    fn real_micros(&self, duration: Duration) -> u64 {
        (duration.as_secs_f64() / self.rate * 1e6) as u64 + 1
    }
}

enum SimulatedTask {
    Step(usize, u64, Event),
    /// A read arrives at the store. The last field is the delay of the reply, or `None` if it is
    /// lost.
    Read(usize, u64, Option<Version>, Option<u64>),
    /// A write arrives at the store.
    Write(usize, u64, Bytes, Precondition, Option<u64>),
    Start(usize),
    Release(usize, u64),
    Crash(usize),
    Pause(usize),
}

/// The information about a holder that the store provides.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Evidence {
    None,
    /// The store reports the age of the record, with errors of up to two seconds.
    Age,
    /// The store knows which processes have ended.
    Process,
}

#[derive(Debug, Default)]
struct Statistics {
    grants: usize,
    takeovers: usize,
    renewals: usize,
    releases: usize,
    unacknowledged: usize,
    superseded: usize,
    overlaps: usize,
}

struct LeaseSimulation {
    seed: u64,
    random: Rng,
    now: u64,
    order: u64,
    queue: BTreeMap<(u64, u64), SimulatedTask>,
    nodes: Vec<SimulatedNode>,
    record: Option<(Bytes, Version)>,
    /// The time of the last write in microseconds.
    written_at: u64,
    evidence: Evidence,
    writes: u64,
    content_versions: bool,
    reliable: bool,
    holders: HashMap<u64, Node>,
    granted: HashMap<u64, Node>,
    statistics: Statistics,
}

impl LeaseSimulation {
    fn new(seed: u64, drift: f64, content_versions: bool, reliable: bool) -> Self {
        let mut random = Rng::with_seed(seed);
        let nodes = (0..NODES)
            .map(|index| {
                let name = format!("node-{index}");
                let spread = (random.u64(..2001) as f64 / 1000.0 - 1.0) * drift;
                SimulatedNode {
                    node: Node::recorded(name.clone(), format!("{:x}", random.u64(..))),
                    name,
                    role: SimulatedRole::Idle(None),
                    epoch: 0,
                    sleeping: false,
                    paused_until: 0,
                    rate: 1.0 + spread,
                    offset: random.u64(..1_000_000) as f64,
                    valid_until: 0.0,
                }
            })
            .collect();
        let mut simulation = Self {
            seed,
            random,
            now: 0,
            order: 0,
            queue: BTreeMap::new(),
            nodes,
            record: None,
            written_at: 0,
            evidence: [Evidence::None, Evidence::Age, Evidence::Process][(seed / 2 % 3) as usize],
            writes: 0,
            content_versions,
            reliable,
            holders: HashMap::new(),
            granted: HashMap::new(),
            statistics: Statistics::default(),
        };
        for node in 0..NODES {
            let delay = simulation.random.u64(..500_000);
            simulation.after(delay, SimulatedTask::Start(node));
            let delay = simulation.random.u64(..20_000_000);
            simulation.after(delay, SimulatedTask::Crash(node));
            let delay = simulation.random.u64(..10_000_000);
            simulation.after(delay, SimulatedTask::Pause(node));
        }
        simulation
    }

    fn after(&mut self, delay: u64, task: SimulatedTask) {
        self.order += 1;
        self.queue.insert((self.now + delay, self.order), task);
    }

    fn run(mut self) -> Statistics {
        while let Some(((at, _), task)) = self.queue.pop_first() {
            if at > RUN_MICROS {
                break;
            }
            self.now = at;
            self.execute(task);
        }
        self.statistics
    }

    fn execute(&mut self, task: SimulatedTask) {
        match task {
            SimulatedTask::Step(node, epoch, event) => {
                if self.nodes[node].epoch == epoch {
                    let paused_until = self.nodes[node].paused_until;
                    match paused_until.checked_sub(self.now).filter(|left| *left > 0) {
                        Some(left) => self.after(left, SimulatedTask::Step(node, epoch, event)),
                        None => self.step(node, event),
                    }
                }
            }
            SimulatedTask::Read(node, epoch, if_none_match, reply) => {
                let event = match &self.record {
                    None => Event::Absent,
                    Some((_, version)) if Some(version) == if_none_match.as_ref() => Event::Unchanged,
                    Some((bytes, version)) => {
                        // Both times are rounded down to seconds, and one clock may be ahead.
                        let age = (self.now / 1_000_000 + self.random.u64(..2))
                            .saturating_sub(self.written_at / 1_000_000);
                        let age = (self.evidence == Evidence::Age).then(|| Duration::from_secs(age));
                        Event::Found(Box::new(Record::decode(bytes).unwrap()), version.clone(), age)
                    }
                };
                if let Some(delay) = reply {
                    self.after(delay, SimulatedTask::Step(node, epoch, event));
                }
            }
            SimulatedTask::Write(node, epoch, bytes, precondition, reply) => {
                let event = match precondition.check(self.record.as_ref().map(|(_, version)| version)) {
                    Err(error) => Event::Failed(error),
                    Ok(()) => Event::Written(self.apply(bytes, &precondition, reply.is_none())),
                };
                if let Some(delay) = reply {
                    self.after(delay, SimulatedTask::Step(node, epoch, event));
                }
            }
            SimulatedTask::Start(node) => self.start(node),
            SimulatedTask::Release(node, epoch) => self.release(node, epoch),
            SimulatedTask::Crash(node) => {
                let incarnation = format!("{:x}", self.random.u64(..));
                let state = &mut self.nodes[node];
                state.node = Node::recorded(state.name.clone(), incarnation);
                state.epoch += 1;
                state.role = SimulatedRole::Idle(None);
                state.valid_until = 0.0;
                let (start, crash) = (self.random.u64(..1_000_000), self.random.u64(..20_000_000));
                self.after(start, SimulatedTask::Start(node));
                self.after(crash, SimulatedTask::Crash(node));
            }
            SimulatedTask::Pause(node) => {
                self.nodes[node].paused_until = self.now + self.random.u64(..3 * TTL_MILLIS * 1000);
                let next = self.random.u64(..10_000_000);
                self.after(next, SimulatedTask::Pause(node));
            }
        }
    }

    /// Applies a write, and checks L1 to L3.
    fn apply(&mut self, bytes: Bytes, precondition: &Precondition, unacknowledged: bool) -> Version {
        let new = Record::decode(&bytes).unwrap();
        assert_ne!(*precondition, Precondition::None, "L3, seed {}", self.seed);
        if let Some((old, _)) = &self.record {
            let old = Record::decode(old).unwrap();
            assert!(new.token >= old.token, "L1: a token went reply, seed {}", self.seed);
            if new.holder != old.holder || (old.state != LeaseState::Held && new.state == LeaseState::Held) {
                assert!(new.token > old.token, "L1: a new holder with an old token, seed {}", self.seed);
                self.statistics.takeovers += usize::from(old.state == LeaseState::Held);
            }
        }
        let holder = self.holders.entry(new.token.get()).or_insert_with(|| new.holder.clone());
        assert_eq!(*holder, new.holder, "L2: a token with two holders, seed {}", self.seed);
        self.statistics.unacknowledged += usize::from(unacknowledged);
        self.statistics.releases += usize::from(new.state != LeaseState::Held);
        self.writes += 1;
        let version = if self.content_versions {
            let mut hasher = DefaultHasher::new();
            bytes.hash(&mut hasher);
            Version::new(format!("{:x}", hasher.finish()))
        } else {
            Version::new(self.writes.to_string())
        };
        self.record = Some((bytes, version.clone()));
        self.written_at = self.now;
        version
    }

    fn start(&mut self, node: usize) {
        let SimulatedRole::Idle(observed) = &mut self.nodes[node].role else { return };
        let observed = observed.take().filter(|_| self.random.u64(..4) > 0);
        let end = self.nodes[node].clock(self.now + self.random.u64(..5_000_000));
        let wait = [WaitLimit::Try, WaitLimit::Until(end), WaitLimit::Forever][self.random.u64(..3) as usize];
        let ttl = Ttl::new(Duration::from_millis(TTL_MILLIS)).unwrap();
        let holder = &self.nodes[node].node;
        let mut machine = AcquireMachine::new(holder.clone(), ttl, wait, observed);
        let process = (self.evidence == Evidence::Process).then(|| holder.incarnation().to_owned());
        machine.set_process(process);
        self.nodes[node].role = SimulatedRole::Acquiring(machine);
        self.step(node, Event::Woke);
    }

    fn release(&mut self, node: usize, epoch: u64) {
        let to = format!("node-{}", self.random.u64(..NODES as u64));
        let released =
            if self.random.u64(..100) < 70 { LeaseState::Released } else { LeaseState::Transferred { to } };
        let state = &mut self.nodes[node];
        let SimulatedRole::Holding(machine, id) = &mut state.role else { return };
        if *id != epoch {
            return;
        }
        state.valid_until = 0.0;
        machine.leave(released);
        if state.sleeping {
            state.epoch += 1;
            let epoch = state.epoch;
            self.after(0, SimulatedTask::Step(node, epoch, Event::Woke));
        }
    }

    fn step(&mut self, node: usize, event: Event) {
        let nonce = u128::from(self.random.u64(..)) << 64 | u128::from(self.random.u64(..));
        let state = &mut self.nodes[node];
        state.sleeping = false;
        let clock = state.clock(self.now);
        let now = Now { monotonic: clock, boottime: clock, wall: SystemTime::UNIX_EPOCH, nonce };
        match std::mem::replace(&mut state.role, SimulatedRole::Idle(None)) {
            SimulatedRole::Idle(observed) => state.role = SimulatedRole::Idle(observed),
            SimulatedRole::Acquiring(mut machine) => match machine.step(&now, event) {
                Command::Done(Ok(Some(grant))) => self.granted(node, &now, grant),
                Command::Done(result) => {
                    let observed = result.ok().and_then(|_| machine.into_observed());
                    self.set_idle(node, observed);
                }
                command => {
                    self.nodes[node].role = SimulatedRole::Acquiring(machine);
                    self.perform(node, command);
                }
            },
            SimulatedRole::Holding(mut machine, id) => {
                let written = matches!(event, Event::Written(_));
                match machine.step(&now, event) {
                    Command::Done(end) => {
                        self.nodes[node].valid_until = 0.0;
                        let observed = match end {
                            End::Released(record, version) => {
                                let (since, age) = (now.monotonic, None);
                                Some(ObservedRecord { record: *record, version, since, age })
                            }
                            End::Superseded(_) => {
                                self.statistics.superseded += 1;
                                None
                            }
                            End::Expired | End::Removed | End::ReleaseFailed(_) => None,
                        };
                        self.set_idle(node, observed);
                    }
                    command => {
                        self.statistics.renewals += usize::from(written);
                        let until = machine.valid_until();
                        self.nodes[node].role = SimulatedRole::Holding(machine, id);
                        // A node that is releasing the lease no longer acts under it.
                        if self.nodes[node].valid_until > 0.0 {
                            self.set_valid_until(node, until);
                        }
                        self.perform(node, command);
                    }
                }
            }
        }
    }

    fn granted(&mut self, node: usize, now: &Now, grant: Grant) {
        let holder = self.nodes[node].node.clone();
        assert_eq!(grant.record.holder, holder, "L2: another node is in the record, seed {}", self.seed);
        let taken = self.granted.insert(grant.record.token.get(), holder);
        assert!(taken.is_none(), "L2: a token was granted twice, seed {}", self.seed);
        self.statistics.grants += 1;
        let mut machine = RenewMachine::new(grant);
        self.set_valid_until(node, machine.valid_until());
        let command = machine.step(now, Event::Woke);
        let id = self.random.u64(..);
        self.nodes[node].role = SimulatedRole::Holding(machine, id);
        let delay = self.random.u64(..4_000_000);
        self.after(delay, SimulatedTask::Release(node, id));
        self.perform(node, command);
    }

    /// Sets until when a node assumes that it holds the lease, and counts violations of L4.
    fn set_valid_until(&mut self, node: usize, until: Duration) {
        self.nodes[node].valid_until = self.nodes[node].real_time(until);
        let now = self.now as f64;
        let others = self.nodes.iter().enumerate();
        self.statistics.overlaps +=
            others.filter(|(other, state)| *other != node && state.valid_until > now).count();
    }

    fn set_idle(&mut self, node: usize, observed: Option<ObservedRecord>) {
        self.nodes[node].role = SimulatedRole::Idle(observed);
        let delay = self.random.u64(..300_000);
        self.after(delay, SimulatedTask::Start(node));
    }

    fn perform<T>(&mut self, node: usize, command: Command<T>) {
        let epoch = self.nodes[node].epoch;
        let lost = |what| Event::Failed(Error::new(ErrorKind::Timeout, what).indeterminate());
        let (arrival, reply) = (self.random.u64(..30_000), self.random.u64(..30_000));
        let outcome = if self.reliable { 99 } else { self.random.u64(..100) };
        match command {
            Command::Done(_) => {}
            Command::CheckProcess(id) => {
                let is_running = self.nodes.iter().any(|state| state.node.incarnation() == id);
                let status = if is_running { ProcessStatus::Running } else { ProcessStatus::Ended };
                self.after(100, SimulatedTask::Step(node, epoch, Event::Process(status)));
            }
            Command::Sleep(duration) | Command::Watch(duration) => {
                self.nodes[node].sleeping = true;
                let late = self.random.u64(..2_000);
                let delay = self.nodes[node].real_micros(duration) + late;
                self.after(delay, SimulatedTask::Step(node, epoch, Event::Woke));
            }
            Command::Read { if_none_match, within } => {
                let limit = self.nodes[node].real_micros(within);
                if outcome < 5 || arrival + reply > limit {
                    let error = Error::new(ErrorKind::Timeout, "no reply");
                    self.after(limit, SimulatedTask::Step(node, epoch, Event::Failed(error)));
                } else {
                    self.after(arrival, SimulatedTask::Read(node, epoch, if_none_match, Some(reply)));
                }
            }
            Command::Write { bytes, precondition, within } => {
                let limit = self.nodes[node].real_micros(within);
                match outcome {
                    // Rejected before it reaches the store.
                    0..5 => {
                        let error = Error::new(ErrorKind::Unavailable, "refused");
                        self.after(arrival + reply, SimulatedTask::Step(node, epoch, Event::Failed(error)));
                    }
                    // Applied, but the reply is lost.
                    5..15 => {
                        self.after(arrival, SimulatedTask::Write(node, epoch, bytes, precondition, None));
                        self.after(arrival + reply, SimulatedTask::Step(node, epoch, lost("reset")));
                    }
                    // The node times out first, and the write is applied at any later time.
                    15..25 => {
                        let late = self.random.u64(..4 * TTL_MILLIS * 1000);
                        self.after(late, SimulatedTask::Write(node, epoch, bytes, precondition, None));
                        let timeout = if outcome < 20 { limit } else { arrival };
                        self.after(timeout, SimulatedTask::Step(node, epoch, lost("timeout")));
                    }
                    _ if arrival + reply > limit => {
                        self.after(arrival, SimulatedTask::Write(node, epoch, bytes, precondition, None));
                        self.after(limit, SimulatedTask::Step(node, epoch, lost("slow")));
                    }
                    _ => {
                        self.after(
                            arrival,
                            SimulatedTask::Write(node, epoch, bytes, precondition, Some(reply)),
                        );
                    }
                }
            }
        }
    }
}

fn run_all(seeds: std::ops::Range<u64>, drift: f64, reliable: bool) -> Statistics {
    let mut all = Statistics::default();
    for seed in seeds {
        let statistics = LeaseSimulation::new(seed, drift, seed % 2 == 0, reliable).run();
        assert!(drift > 0.01 || statistics.overlaps == 0, "L4: two holders at once, seed {seed}");
        all.grants += statistics.grants;
        all.takeovers += statistics.takeovers;
        all.renewals += statistics.renewals;
        all.releases += statistics.releases;
        all.unacknowledged += statistics.unacknowledged;
        all.superseded += statistics.superseded;
        all.overlaps += statistics.overlaps;
    }
    all
}

#[test]
fn leases_never_overlap_with_clock_rates_within_bound() {
    let statistics = run_all(0..150, 0.01, false);
    // Without these events the simulation would prove nothing.
    assert!(
        statistics.grants > 1000 && statistics.takeovers > 100 && statistics.renewals > 1000,
        "{statistics:?}"
    );
    assert!(statistics.releases > 500 && statistics.unacknowledged > 500, "{statistics:?}");
}

#[test]
fn tokens_increase_with_clock_rates_beyond_bound() {
    let statistics = run_all(1000..1100, 0.6, false);
    assert!(statistics.grants > 1000 && statistics.superseded > 10, "{statistics:?}");
    assert!(
        statistics.overlaps > 0,
        "clocks beyond the bound do break L4, which is why arrival is a guard: {statistics:?}"
    );
}

#[test]
fn lease_changes_holders_on_a_reliable_store() {
    let statistics = run_all(2000..2020, 0.01, true);
    assert!(statistics.grants > 300, "{statistics:?}");
}
