//! Model of a lease: the tested [`AcquireMachine`] and [`RenewMachine`] of two nodes, and one
//! record.
//!
//! A node can be paused, crash or lose a response at any point. A write whose response was lost can
//! arrive later, and a write can be applied again. The version of the record depends on its
//! content.
//!
//! Time advances in steps of a third of the takeover delay. A waiter with the fastest allowed clock
//! therefore takes over at the earliest possible moment.

use std::{
    collections::BTreeMap,
    hash::{Hash, Hasher},
    time::{Duration, SystemTime},
};

use leasehold_core::{Bytes, Error, ErrorKind, Precondition, ProcessStatus, Version};
use stateright::{Model, Property};

use super::{content_version, debug_hash, explore};
use crate::{
    LeaseState, Node, Ttl,
    lease::{
        machine::{AcquireMachine, Command, End, Event, Grant, Now, ObservedRecord, RenewMachine, WaitLimit},
        record::Record,
    },
};

const NODES: usize = 2;

/// The limits of the model.
#[derive(Clone, Debug)]
struct LeaseModel {
    /// The progress of each node's clock in one step of time.
    clock_step: [Duration; NODES],
    steps: u8,
    /// The number of reads and writes that fail.
    faults: u8,
    crashes: u8,
    releases: u8,
    /// `true` if the clock rates are within their bound, so that L4 must hold.
    has_bounded_drift: bool,
    /// `true` if a node can find out that the holder has crashed.
    has_process_registry: bool,
}

#[derive(Clone, Debug, PartialEq, Hash)]
struct LeaseModelState {
    now: u8,
    stored: Option<(Bytes, Version)>,
    /// Writes that can arrive at any time, and more than once.
    delayed: Vec<(Bytes, Precondition)>,
    nodes: Vec<LeaseNode>,
    /// The holder that the record contained for each token, as node and incarnation.
    recorded: BTreeMap<u64, (usize, u8)>,
    /// The holder that acquired the lease with each token.
    granted: BTreeMap<u64, (usize, u8)>,
    faults: u8,
    crashes: u8,
    releases: u8,
    violation: Option<&'static str>,
}

#[derive(Clone, Debug, PartialEq, Hash)]
struct LeaseNode {
    incarnation: u8,
    /// The number of different writes that the node has sent.
    operations: u32,
    machine: HashedMachine,
    request: MachineRequest,
    /// The version that the node read last. The inner `None` means that there was no record.
    last_read: Option<Option<Version>>,
}

#[derive(Clone, Debug)]
enum LeaseMachine {
    Acquiring(AcquireMachine),
    Holding { machine: RenewMachine, is_releasing: bool },
}

/// A machine with the hash of its debug output, because it implements neither `Eq` nor `Hash`.
#[derive(Clone, Debug)]
struct HashedMachine {
    machine: LeaseMachine,
    hash: u64,
}

impl From<LeaseMachine> for HashedMachine {
    fn from(machine: LeaseMachine) -> Self {
        Self { hash: debug_hash(&machine), machine }
    }
}

impl PartialEq for HashedMachine {
    fn eq(&self, other: &Self) -> bool {
        self.hash == other.hash
    }
}

impl Hash for HashedMachine {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.hash.hash(state);
    }
}

/// The pending request of a machine.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum MachineRequest {
    Sleep(Duration),
    Read(Option<Version>),
    Write(Bytes, Precondition),
    CheckProcess(String),
    Completed(MachineResponse),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum MachineResponse {
    Absent,
    Unchanged,
    Found(Bytes, Version),
    Written(Version),
    Conflict,
    Unavailable,
    Unknown,
    Process { is_running: bool },
}

#[derive(Clone, Debug, PartialEq)]
enum LeaseAction {
    AdvanceTime,
    /// The machine processes the end of its sleep or a response.
    Step(usize),
    /// The store executes the request of a node.
    Execute(usize),
    /// The request gets no response. A write may still arrive later.
    LoseResponse(usize),
    /// Applies a delayed write.
    Deliver(usize),
    Crash(usize),
    Release(usize),
}

fn ttl() -> Ttl {
    Ttl::MIN
}

fn node(index: usize, incarnation: u8) -> Node {
    Node::recorded(format!("node-{index}"), incarnation.to_string())
}

impl LeaseModel {
    /// Returns the clock of a node.
    fn clock(&self, state: &LeaseModelState, index: usize) -> Duration {
        self.clock_step[index] * u32::from(state.now)
    }

    /// Returns a node that starts to acquire the lease.
    fn acquiring_node(
        &self,
        index: usize,
        incarnation: u8,
        operations: u32,
        known: Option<ObservedRecord>,
        clock: Duration,
    ) -> LeaseNode {
        let last_read = known.as_ref().map(|known| Some(known.version.clone()));
        let mut machine = AcquireMachine::new(node(index, incarnation), ttl(), WaitLimit::Forever, known);
        machine.set_process(self.has_process_registry.then(|| format!("{index}-{incarnation}")));
        LeaseNode {
            incarnation,
            operations,
            machine: LeaseMachine::Acquiring(machine).into(),
            request: MachineRequest::Sleep(clock),
            last_read,
        }
    }

    /// Returns whether a node holds a valid lease, by its own clock.
    fn is_valid_holder(&self, state: &LeaseModelState, index: usize) -> bool {
        match &state.nodes[index].machine.machine {
            LeaseMachine::Holding { machine, is_releasing } => {
                !is_releasing && self.clock(state, index) < machine.valid_until()
            }
            LeaseMachine::Acquiring(_) => false,
        }
    }

    fn has_two_valid_holders(&self, state: &LeaseModelState) -> bool {
        (0..NODES).all(|index| self.is_valid_holder(state, index))
    }

    fn step(&self, state: &mut LeaseModelState, index: usize) -> Option<()> {
        let clock = self.clock(state, index);
        let node = &mut state.nodes[index];
        let event = match &node.request {
            MachineRequest::Sleep(until) if *until <= clock => Event::Woke,
            MachineRequest::Completed(response) => response.event(),
            _ => return None,
        };
        match &event {
            Event::Absent => node.last_read = Some(None),
            Event::Found(_, version, _) | Event::Written(version) => {
                node.last_read = Some(Some(version.clone()));
            }
            _ => {}
        }
        // The upper digits make each nonce unique. The lower ones determine the jitter, so they are
        // constant.
        let number = u128::from(node.operations + 1) << 8 | u128::from(index as u8);
        let now = Now {
            monotonic: clock,
            boottime: clock,
            wall: SystemTime::UNIX_EPOCH,
            nonce: number << 32 | u128::from(u32::MAX),
        };
        match &mut node.machine.machine {
            LeaseMachine::Acquiring(machine) => match machine.step(&now, event) {
                Command::Done(Ok(Some(grant))) => self.grant(state, index, grant, clock),
                Command::Done(_) => {
                    let known = machine.clone().into_observed();
                    state.nodes[index] =
                        self.acquiring_node(index, node.incarnation, node.operations, known, clock);
                }
                command => Self::start(state, index, command, clock, &now),
            },
            LeaseMachine::Holding { machine, .. } => match machine.step(&now, event) {
                Command::Done(end) => {
                    let known = match end {
                        End::Released(record, version) => {
                            Some(ObservedRecord { record: *record, version, since: clock, age: None })
                        }
                        _ => None,
                    };
                    state.nodes[index] =
                        self.acquiring_node(index, node.incarnation, node.operations, known, clock);
                }
                command => Self::start(state, index, command, clock, &now),
            },
        }
        let machine = &mut state.nodes[index].machine;
        machine.hash = debug_hash(&machine.machine);
        Some(())
    }

    /// Starts the command of a machine.
    fn start<T>(state: &mut LeaseModelState, index: usize, command: Command<T>, clock: Duration, now: &Now) {
        let node = &mut state.nodes[index];
        node.request = match command {
            Command::Read { if_none_match, .. } => MachineRequest::Read(if_none_match),
            Command::Write { bytes, precondition, .. } => {
                let is_new = Record::decode(&bytes).is_ok_and(|record| record.operation == now.operation());
                if is_new {
                    node.operations += 1;
                    let base = match &precondition {
                        Precondition::Matches(version) => Some(Some(version.clone())),
                        Precondition::Absent => Some(None),
                        _ => None,
                    };
                    if base.is_none() || base != node.last_read {
                        state.violation = Some("L3: a write replaces another version than the one read");
                    }
                }
                state.nodes[index].request = MachineRequest::Write(bytes, precondition);
                return;
            }
            Command::CheckProcess(id) => MachineRequest::CheckProcess(id),
            Command::Sleep(pause) | Command::Watch(pause) => MachineRequest::Sleep(clock + pause),
            Command::Done(_) => return,
        };
    }

    fn grant(&self, state: &mut LeaseModelState, index: usize, grant: Grant, clock: Duration) {
        let token = grant.record.token.get();
        let node = &mut state.nodes[index];
        let holder = (index, node.incarnation);
        let machine = RenewMachine::new(grant);
        node.machine = LeaseMachine::Holding { machine, is_releasing: false }.into();
        node.request = MachineRequest::Sleep(clock);
        if state.granted.insert(token, holder).is_some() || state.recorded.get(&token) != Some(&holder) {
            state.violation = Some("L2: a token was granted twice, or to another holder than recorded");
        }
    }
}

impl MachineResponse {
    fn event(&self) -> Event {
        match self {
            Self::Absent => Event::Absent,
            Self::Unchanged => Event::Unchanged,
            Self::Found(bytes, version) => {
                let record = Record::decode(bytes).expect("the machines write valid records");
                Event::Found(Box::new(record), version.clone(), None)
            }
            Self::Written(version) => Event::Written(version.clone()),
            Self::Conflict => Event::Failed(Error::conflict("the version has changed")),
            Self::Unavailable => Event::Failed(Error::new(ErrorKind::Unavailable, "the read failed")),
            Self::Unknown => {
                Event::Failed(Error::new(ErrorKind::Timeout, "the response was lost").indeterminate())
            }
            Self::Process { is_running: true } => Event::Process(ProcessStatus::Running),
            Self::Process { is_running: false } => Event::Process(ProcessStatus::Ended),
        }
    }
}

impl LeaseModelState {
    /// Applies a write if its precondition holds.
    fn apply(&mut self, bytes: &Bytes, precondition: &Precondition) -> Option<Version> {
        precondition.check(self.stored.as_ref().map(|(_, version)| version)).ok()?;
        let new = Record::decode(bytes).expect("the machines write valid records");
        if let Some((old, _)) = &self.stored {
            let old = Record::decode(old).expect("the machines write valid records");
            let has_new_holder =
                new.holder != old.holder || (old.state != LeaseState::Held && new.state == LeaseState::Held);
            if new.token < old.token || (has_new_holder && new.token == old.token) {
                self.violation = Some("L1: the holder changed without a greater token");
            }
        }
        let index = new.holder.name().trim_start_matches("node-").parse().expect("the name has a number");
        let holder = (index, new.holder.incarnation().parse().expect("the incarnation is a number"));
        if *self.recorded.entry(new.token.get()).or_insert(holder) != holder {
            self.violation = Some("L2: a token has two holders");
        }
        let version = content_version(bytes);
        self.stored = Some((bytes.clone(), version.clone()));
        Some(version)
    }

    fn delay(&mut self, bytes: Bytes, precondition: Precondition) {
        let write = (bytes, precondition);
        if !self.delayed.contains(&write) {
            self.delayed.push(write);
            self.delayed.sort_by(|a, b| a.0.cmp(&b.0));
        }
    }

    fn execute(&mut self, index: usize) -> Option<()> {
        let response = match self.nodes[index].request.clone() {
            MachineRequest::Read(if_none_match) => match &self.stored {
                None => MachineResponse::Absent,
                Some((_, version)) if Some(version) == if_none_match.as_ref() => MachineResponse::Unchanged,
                Some((bytes, version)) => MachineResponse::Found(bytes.clone(), version.clone()),
            },
            MachineRequest::Write(bytes, precondition) => match self.apply(&bytes, &precondition) {
                Some(version) => {
                    self.delay(bytes, precondition);
                    MachineResponse::Written(version)
                }
                None => MachineResponse::Conflict,
            },
            MachineRequest::CheckProcess(id) => {
                let mut nodes = self.nodes.iter().enumerate();
                let is_running = nodes.any(|(index, node)| id == format!("{index}-{}", node.incarnation));
                MachineResponse::Process { is_running }
            }
            _ => return None,
        };
        self.nodes[index].request = MachineRequest::Completed(response);
        Some(())
    }

    fn lose_response(&mut self, index: usize) -> Option<()> {
        self.faults = self.faults.checked_sub(1)?;
        let response = match self.nodes[index].request.clone() {
            MachineRequest::Read(_) => MachineResponse::Unavailable,
            MachineRequest::Write(bytes, precondition) => {
                self.delay(bytes, precondition);
                MachineResponse::Unknown
            }
            _ => return None,
        };
        self.nodes[index].request = MachineRequest::Completed(response);
        Some(())
    }
}

impl Model for LeaseModel {
    type State = LeaseModelState;
    type Action = LeaseAction;

    fn init_states(&self) -> Vec<LeaseModelState> {
        let node = |index| self.acquiring_node(index, 0, 0, None, Duration::ZERO);
        vec![LeaseModelState {
            now: 0,
            stored: None,
            delayed: Vec::new(),
            nodes: (0..NODES).map(node).collect(),
            recorded: BTreeMap::new(),
            granted: BTreeMap::new(),
            faults: self.faults,
            crashes: self.crashes,
            releases: self.releases,
            violation: None,
        }]
    }

    fn actions(&self, state: &LeaseModelState, actions: &mut Vec<LeaseAction>) {
        actions.push(LeaseAction::AdvanceTime);
        for index in 0..NODES {
            actions.push(LeaseAction::Step(index));
            actions.push(LeaseAction::Execute(index));
            actions.push(LeaseAction::LoseResponse(index));
            actions.push(LeaseAction::Crash(index));
            actions.push(LeaseAction::Release(index));
        }
        actions.extend((0..state.delayed.len()).map(LeaseAction::Deliver));
    }

    fn next_state(&self, last: &LeaseModelState, action: LeaseAction) -> Option<LeaseModelState> {
        let mut next = last.clone();
        match action {
            LeaseAction::AdvanceTime => {
                next.now = (next.now < self.steps).then_some(next.now + 1)?;
            }
            LeaseAction::Step(index) => self.step(&mut next, index)?,
            LeaseAction::Execute(index) => next.execute(index)?,
            LeaseAction::LoseResponse(index) => next.lose_response(index)?,
            LeaseAction::Deliver(index) => {
                let (bytes, precondition) = next.delayed[index].clone();
                next.apply(&bytes, &precondition)?;
            }
            LeaseAction::Crash(index) => {
                next.crashes = next.crashes.checked_sub(1)?;
                if let MachineRequest::Write(bytes, precondition) = next.nodes[index].request.clone() {
                    next.delay(bytes, precondition);
                }
                let LeaseNode { incarnation, operations, .. } = next.nodes[index];
                let clock = self.clock(last, index);
                next.nodes[index] = self.acquiring_node(index, incarnation + 1, operations, None, clock);
            }
            LeaseAction::Release(index) => {
                next.releases = next.releases.checked_sub(1)?;
                let clock = self.clock(last, index);
                let LeaseNode { machine: hashed, request, .. } = &mut next.nodes[index];
                let LeaseMachine::Holding { machine, is_releasing: is_releasing @ false } =
                    &mut hashed.machine
                else {
                    return None;
                };
                *is_releasing = true;
                machine.leave(LeaseState::Released);
                hashed.hash = debug_hash(&hashed.machine);
                if let MachineRequest::Sleep(until) = request {
                    *until = clock.min(*until);
                }
            }
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::always("L1, L2 and L3 hold", |_, state: &LeaseModelState| state.violation.is_none()),
            Property::sometimes("a lease is taken over", |_, state: &LeaseModelState| {
                (0..NODES).all(|index| state.granted.values().any(|holder| holder.0 == index))
            }),
        ];
        if self.has_bounded_drift {
            properties.push(Property::always("L4: only one holder is valid", |model: &Self, state| {
                !model.has_two_valid_holders(state)
            }));
        } else {
            properties.push(Property::sometimes("two holders are valid", Self::has_two_valid_holders));
        }
        properties
    }
}

/// A holder with the slowest and a waiter with the fastest clock that the bound of 1 % allows. The
/// waiter reaches the end of its takeover delay in three steps.
const MAX_DRIFT: [Duration; NODES] = [Duration::from_micros(36_267), Duration::from_micros(37_000)];

/// The clock of the waiter runs at twice the rate.
const EXCESSIVE_DRIFT: [Duration; NODES] = [Duration::from_micros(36_634), Duration::from_micros(73_268)];

fn model() -> LeaseModel {
    LeaseModel {
        clock_step: MAX_DRIFT,
        steps: 4,
        faults: 0,
        crashes: 0,
        releases: 0,
        has_bounded_drift: true,
        has_process_registry: false,
    }
}

#[test]
fn l1_to_l4_hold_with_lost_responses() {
    explore(LeaseModel { faults: 1, ..model() });
}

#[test]
fn l1_to_l4_hold_with_crashes_and_releases() {
    explore(LeaseModel { crashes: 1, releases: 1, steps: 2, ..model() });
}

#[test]
fn l1_to_l4_hold_with_process_registry() {
    explore(LeaseModel { crashes: 1, faults: 1, steps: 1, has_process_registry: true, ..model() });
}

#[test]
fn only_l4_is_violated_with_excessive_drift() {
    explore(LeaseModel {
        clock_step: EXCESSIVE_DRIFT,
        steps: 3,
        faults: 1,
        has_bounded_drift: false,
        ..model()
    });
}
