//! A simulated network with a simulated clock. The seed decides everything that happens in it.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, BinaryHeap},
    net::{Ipv4Addr, SocketAddr},
    ops::Range,
    time::Duration,
};

use foca::State;
use leasehold_coordination::{
    Ttl,
    membership::{MemberState, MemberView},
};
use leasehold_testkit::effort;

use crate::{
    identity::{Details, Identity, Profile, Start, Version, hash_name},
    machine::Machine,
    seal::MAX_CONTENT_BYTES,
};

/// The time that a datagram takes on a link without its own delay. A random tenth is added.
pub(super) const LATENCY: Duration = Duration::from_millis(5);

pub(super) const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// Returns the seeds of a test with small clusters.
pub(super) fn seeds() -> impl Iterator<Item = u64> {
    effort::seeds(0, 2, 20)
}

pub(super) fn name(host: usize) -> String {
    format!("node-{host}")
}

pub(super) fn address(host: usize) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, host as u16).into()
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Transmission {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) content: Vec<u8>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Arrival(Transmission),
    Timer(usize),
}

#[derive(Default)]
pub(super) struct Host {
    /// `None` after the process was killed.
    pub(super) machine: Option<Machine>,
    /// Datagrams arrive only from hosts on the same side.
    pub(super) side: u8,
    /// The address that the next process advertises, if it is not that of the host.
    pub(super) advertised: Option<SocketAddr>,
    pub(super) sent_datagrams: usize,
    pub(super) sent_bytes: usize,
    timer: Option<Duration>,
}

pub(super) struct Simulation {
    pub(super) now: Duration,
    pub(super) hosts: Vec<Host>,
    /// The share of datagrams that is lost.
    pub(super) loss: f64,
    /// The delay from one host to another. The way back has its own.
    pub(super) delays: BTreeMap<(usize, usize), Duration>,
    /// The links that lose all datagrams from the first host to the second.
    pub(super) cuts: BTreeSet<(usize, usize)>,
    /// Further addresses of hosts, as a port mapping creates them.
    pub(super) mappings: BTreeMap<SocketAddr, usize>,
    /// All datagrams since this was set, also the lost ones.
    pub(super) recording: Option<Vec<Transmission>>,
    events: BinaryHeap<Reverse<(Duration, Event)>>,
    random: fastrand::Rng,
}

impl Simulation {
    /// Creates a cluster with 5 % loss whose nodes all join through the first one at once.
    pub(super) fn joined(size: usize, seed: u64) -> Self {
        let mut simulation = Self::empty(seed);
        (0..size).for_each(|_| _ = simulation.add());
        simulation.run_until("all nodes know each other", seconds(30), |all| all.agree_on_alive(0..size));
        simulation.run(seconds(10));
        simulation
    }

    /// Creates a cluster with 5 % loss whose nodes know each other from the start.
    pub(super) fn established(size: usize, seed: u64) -> Self {
        let mut simulation = Self::empty(seed);
        let identities: Vec<_> = (0..size).map(|host| simulation.identity(host, &name(host), 0)).collect();
        for (host, identity) in identities.iter().enumerate() {
            let start = Duration::from_millis(simulation.random.u64(..1000));
            let mut machine =
                Machine::new(identity.clone(), seeds_of(host), simulation.random.u64(..), start);
            machine.preload(identities.iter().filter(|other| *other != identity).cloned(), start);
            simulation.hosts.push(Host { machine: Some(machine), ..Host::default() });
            simulation.perform(host);
        }
        simulation
    }

    /// Creates a network with 5 % loss and no hosts.
    pub(super) fn empty(seed: u64) -> Self {
        println!("seed {seed}");
        Self {
            now: Duration::ZERO,
            hosts: Vec::new(),
            loss: 0.05,
            delays: BTreeMap::new(),
            cuts: BTreeSet::new(),
            mappings: BTreeMap::new(),
            recording: None,
            events: BinaryHeap::new(),
            random: fastrand::Rng::with_seed(seed),
        }
    }

    /// Returns a host, and adds it if it is new.
    pub(super) fn host(&mut self, host: usize) -> &mut Host {
        self.hosts.resize_with(self.hosts.len().max(host + 1), Host::default);
        &mut self.hosts[host]
    }

    /// Starts a node on a new host, and returns the host.
    pub(super) fn add(&mut self) -> usize {
        let host = self.hosts.len();
        self.start(host, &name(host), self.now.as_millis() as u64);
        host
    }

    /// Starts a process whose clock shows `wall`. Its seed is the first host.
    pub(super) fn start(&mut self, host: usize, name: &str, wall: u64) {
        self.start_with_seeds(host, name, wall, seeds_of(host));
    }

    pub(super) fn start_with_seeds(&mut self, host: usize, name: &str, wall: u64, seeds: Vec<SocketAddr>) {
        let identity = self.identity(host, name, wall);
        self.host(host).machine = Some(Machine::new(identity, seeds, self.random.u64(..), self.now));
        self.perform(host);
    }

    pub(super) fn kill(&mut self, host: usize) {
        self.hosts[host].machine = None;
    }

    pub(super) fn machine(&self, host: usize) -> &Machine {
        self.hosts[host].machine.as_ref().unwrap()
    }

    /// Calls a method of a machine, and sends the datagrams that this causes.
    pub(super) fn call(&mut self, host: usize, call: impl FnOnce(&mut Machine, Duration)) {
        if let Some(machine) = &mut self.hosts[host].machine {
            call(machine, self.now);
            self.perform(host);
        }
    }

    pub(super) fn deliver(&mut self, Transmission { from, to, content }: &Transmission) {
        self.call(*to, |machine, now| machine.receive(address(*from), content, now));
    }

    pub(super) fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.events.peek().is_some_and(|Reverse((time, _))| *time <= end) {
            let Reverse((time, event)) = self.events.pop().unwrap();
            self.now = time;
            match event {
                Event::Arrival(transmission) => self.deliver(&transmission),
                Event::Timer(host) if self.hosts[host].timer == Some(time) => {
                    self.hosts[host].timer = None;
                    self.call(host, Machine::advance);
                }
                Event::Timer(_) => {}
            }
        }
        self.now = end;
    }

    /// Runs until `is_true` holds, and returns the time that this took. Panics after `limit`.
    #[track_caller]
    pub(super) fn run_until(
        &mut self,
        what: &str,
        limit: Duration,
        is_true: impl Fn(&Self) -> bool,
    ) -> Duration {
        let mut elapsed = Duration::ZERO;
        while !is_true(self) {
            assert!(elapsed < limit, "not true after {limit:?}: {what}");
            self.run(seconds(1) / 2);
            elapsed += seconds(1) / 2;
        }
        elapsed
    }

    /// Runs for `duration`, and panics as soon as `is_true` does not hold.
    #[track_caller]
    pub(super) fn run_while(&mut self, what: &str, duration: Duration, is_true: impl Fn(&Self) -> bool) {
        let start = self.now;
        while self.now < start + duration {
            self.run(seconds(1) / 100);
            assert!(is_true(self), "no longer true after {:?}: {what}", self.now.saturating_sub(start));
        }
    }

    /// Returns the state of `subject` in the list of `observer`.
    pub(super) fn state(&self, observer: usize, subject: usize) -> Option<MemberState> {
        let member = self.hosts[observer].machine.as_ref()?.swim().member(hash_name(&name(subject)))?;
        Some(if member.state() == State::Down { MemberState::Dead } else { MemberState::Alive })
    }

    /// Returns how many other nodes have `subject` in this state.
    pub(super) fn count(&self, subject: usize, state: MemberState) -> usize {
        (0..self.hosts.len()).filter(|observer| self.state(*observer, subject) == Some(state)).count()
    }

    /// Returns whether each of `hosts` considers all others of them alive.
    pub(super) fn agree_on_alive(&self, hosts: Range<usize>) -> bool {
        let is_alive = |a, b| a == b || self.state(a, b) == Some(MemberState::Alive);
        hosts.clone().all(|a| hosts.clone().all(|b| is_alive(a, b)))
    }

    /// Returns whether each of `hosts` lists the running process of all others as alive.
    pub(super) fn agree_on_processes(&self, hosts: Range<usize>) -> bool {
        let start = |host| self.machine(host).swim().identity().version.start;
        let known_start = |a, b| Some(self.machine(a).swim().member(hash_name(&name(b)))?.id().version.start);
        self.agree_on_alive(hosts.clone())
            && hosts.clone().all(|a| hosts.clone().all(|b| a == b || known_start(a, b) == Some(start(b))))
    }

    /// Returns `subject` as the application of `observer` sees it.
    pub(super) fn view(&self, observer: usize, subject: usize) -> Option<MemberView> {
        let members = self.machine(observer).view(self.now).members;
        members.into_iter().find(|member| member.node.name() == name(subject))
    }

    /// Returns the generation of each running node. It shows every change, however short.
    pub(super) fn generations(&self) -> Vec<u64> {
        self.hosts.iter().filter_map(|host| Some(host.machine.as_ref()?.status.generation)).collect()
    }

    fn identity(&mut self, host: usize, name: &str, wall: u64) -> Identity {
        let start = Start { number: wall, incarnation: self.random.u128(..) };
        let metadata = br#"{"address":"10.0.0.1:8080","zone":"a"}"#.to_vec();
        let details = Details { ttl: Ttl::new(seconds(30)).unwrap(), metadata, ..Details::default() };
        let version = Version { start, revision: 0 };
        let address = self.hosts.get(host).and_then(|host| host.advertised).unwrap_or(address(host));
        Identity::new(Profile { name: name.to_owned(), version, address, details })
    }

    /// Sends the datagrams of a machine, and sets its timer.
    fn perform(&mut self, from: usize) {
        let machine = self.hosts[from].machine.as_mut().unwrap();
        let (datagrams, deadline) = (machine.take_datagrams(), machine.deadline());
        if machine.status.left.is_none() && self.hosts[from].timer.replace(deadline) != Some(deadline) {
            self.events.push(Reverse((deadline, Event::Timer(from))));
        }
        for (to, content) in datagrams {
            assert!(content.len() <= MAX_CONTENT_BYTES);
            self.hosts[from].sent_datagrams += 1;
            self.hosts[from].sent_bytes += content.len();
            let to = self.mappings.get(&to).copied().unwrap_or(to.port().into());
            let transmission = Transmission { from, to, content };
            if let Some(recording) = &mut self.recording {
                recording.push(transmission.clone());
            }
            let is_connected = self.hosts.get(to).is_some_and(|to| to.side == self.hosts[from].side);
            if is_connected && !self.cuts.contains(&(from, to)) && self.random.f64() >= self.loss {
                let delay = self.delays.get(&(from, to)).unwrap_or(&LATENCY);
                let arrival = self.now + delay.mul_f64(1.0 + self.random.f64() / 10.0);
                self.events.push(Reverse((arrival, Event::Arrival(transmission))));
            }
        }
    }
}

fn seeds_of(host: usize) -> Vec<SocketAddr> {
    if host == 0 { Vec::new() } else { vec![address(0)] }
}
