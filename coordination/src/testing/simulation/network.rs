//! The values of a simulated store, and the connections to it: slow, unreliable, and sometimes
//! interrupted.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    sync::{Arc, Weak},
    time::Duration,
};

use leasehold_core::{
    Body, Bytes, Entry, Error, ErrorKind, GetOptions, GetResult, Key, ListOptions, Metadata, Notifier,
    Object, Precondition, Result, Version, WatchScope,
};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::{
    executor::{DIRECTOR, Micros, Simulation, TraceEvent},
    records::HEARTBEATS,
};

/// The notification mode of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Notifications {
    Never,
    Always,
    /// Some notifications are lost, and some subscriptions fail or end.
    Unreliable,
}

/// The information about the holder of a lease that the store provides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HolderEvidence {
    Nothing,
    /// The store returns the age of a value, with errors of up to two seconds.
    Age,
    /// The store has a registry of processes.
    Process,
}

/// The stored values and the state of all connections.
pub(super) struct Network {
    values: BTreeMap<Key, (Bytes, Version)>,
    written_at: BTreeMap<Key, Micros>,
    pub(super) holder_evidence: HolderEvidence,
    pub(super) processes: BTreeMap<String, Weak<()>>,
    writes: u64,
    /// If `true`, equal contents have equal versions, as on S3.
    pub(super) has_content_versions: bool,
    pub(super) notifications: Notifications,
    pub(super) subscriptions: Vec<(WatchScope, Notifier, Weak<()>)>,
    disconnected: Vec<usize>,
    /// If `true`, requests fail at random.
    pub(super) has_faults: bool,
    /// The machines whose heartbeats are lost.
    pub(super) lost_heartbeats: Vec<usize>,
    /// The operations that are executed but never receive a response: `get`, `put`, `delete`,
    /// `list`, `watch`.
    pub(super) unanswered: Vec<&'static str>,
    pub(super) stats: NetworkStats,
}

/// Counts events, so that a test can check that they happened.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct NetworkStats {
    pub(super) calls: u64,
    /// Applied writes whose sender received no response.
    pub(super) unacknowledged_writes: u64,
}

#[derive(Clone)]
pub(super) enum NetworkRequest {
    Get(Key, GetOptions),
    Put(Key, Bytes, Precondition),
    Delete(Key, Precondition),
    List(ListOptions),
}

impl NetworkRequest {
    fn operation(&self) -> &'static str {
        match self {
            Self::Get(..) => "get",
            Self::Put(..) => "put",
            Self::Delete(..) => "delete",
            Self::List(..) => "list",
        }
    }

    fn is_write(&self) -> bool {
        matches!(self, Self::Put(..) | Self::Delete(..))
    }
}

pub(super) enum NetworkResponse {
    Get(GetResult),
    Put(Version),
    Delete,
    List(Vec<Entry>),
}

pub(super) type ResponseSender = oneshot::Sender<Result<NetworkResponse>>;

/// The delivery of one request.
enum Delivery {
    /// The request and its response take this long.
    Delivered { request: Micros, response: Micros },
    /// The store rejects the request without executing it.
    Rejected(ErrorKind),
    /// The response is lost. The request is executed after `arrival`, or never.
    Lost {
        arrival: Option<Micros>,
        /// If `true`, the connection stays open without a response. Otherwise it fails soon.
        hangs: bool,
    },
    /// The request is executed a second time, this long after the first.
    Duplicated { delay: Micros },
    /// A proxy retries the request, and the caller only receives the second response.
    Retried,
}

impl Default for Network {
    fn default() -> Self {
        Self {
            values: BTreeMap::new(),
            written_at: BTreeMap::new(),
            holder_evidence: HolderEvidence::Nothing,
            processes: BTreeMap::new(),
            writes: 0,
            has_content_versions: false,
            notifications: Notifications::Never,
            subscriptions: Vec::new(),
            disconnected: Vec::new(),
            has_faults: false,
            lost_heartbeats: Vec::new(),
            unanswered: Vec::new(),
            stats: NetworkStats::default(),
        }
    }
}

impl Network {
    pub(super) fn disconnect(&mut self, machine: usize) {
        self.connect(machine);
        self.disconnected.push(machine);
    }

    pub(super) fn connect(&mut self, machine: usize) {
        self.disconnected.retain(|other| *other != machine);
    }

    /// Returns all keys with a prefix, and their values.
    pub(super) fn values(&self, prefix: &str) -> Vec<(String, Bytes)> {
        let values = self.values.iter().filter(|(key, _)| key.starts_with(prefix));
        values.map(|(key, (bytes, _))| (key.as_str().to_owned(), bytes.clone())).collect()
    }

    fn next_version(&mut self, bytes: &Bytes) -> Version {
        self.writes += 1;
        if !self.has_content_versions {
            return Version::new(self.writes.to_string());
        }
        let mut hasher = DefaultHasher::new();
        bytes.hash(&mut hasher);
        Version::new(format!("{:x}", hasher.finish()))
    }
}

impl Simulation {
    pub(super) fn network(&self) -> Arc<Mutex<Network>> {
        self.extension()
    }

    /// Chooses at random what happens to a request.
    fn delivery(&self, machine: usize, request: &NetworkRequest) -> Delivery {
        let network = self.network();
        let (is_disconnected, has_faults) = {
            let network = network.lock();
            (network.disconnected.contains(&machine), network.has_faults)
        };
        if machine == DIRECTOR {
            return Delivery::Delivered { request: 0, response: 0 };
        }
        if is_disconnected {
            return match self.below(3) {
                0 => Delivery::Rejected(ErrorKind::Unavailable),
                number => Delivery::Lost { arrival: None, hangs: number == 1 },
            };
        }
        let is_heartbeat = matches!(request, NetworkRequest::Put(key, ..) if key.starts_with(HEARTBEATS));
        if is_heartbeat && network.lock().lost_heartbeats.contains(&machine) {
            return Delivery::Lost { arrival: None, hangs: true };
        }
        let (to_store, to_caller) = (1_000 + self.below(15_000), 1_000 + self.below(15_000));
        if network.lock().unanswered.contains(&request.operation()) {
            return Delivery::Lost { arrival: Some(to_store), hangs: true };
        }
        if !has_faults {
            return Delivery::Delivered { request: to_store, response: to_caller };
        }
        let hangs = self.chance(50);
        match (self.below(100), request.is_write()) {
            (0..3, _) => Delivery::Rejected(ErrorKind::Unavailable),
            (3..4, _) => Delivery::Rejected(ErrorKind::Throttled),
            (4..7, _) => Delivery::Lost { arrival: None, hangs },
            (7..12, true) => Delivery::Lost { arrival: Some(to_store), hangs },
            (12..17, true) => {
                // Either while the caller checks the outcome, or long after that.
                let max_delay = if self.chance(50) { 80_000 } else { 5_000_000 };
                Delivery::Lost { arrival: Some(self.below(max_delay)), hangs }
            }
            (17..20, true) => Delivery::Duplicated { delay: self.below(5_000_000) },
            (20..22, true) => Delivery::Retried,
            (22..25, _) => Delivery::Delivered { request: self.below(700_000), response: to_caller },
            (25..35, _) => Delivery::Delivered { request: to_store, response: self.below(700_000) },
            _ => Delivery::Delivered { request: to_store, response: to_caller },
        }
    }

    pub(super) fn send(&self, machine: usize, request: NetworkRequest, sender: ResponseSender) {
        self.network().lock().stats.calls += 1;
        match self.delivery(machine, &request) {
            Delivery::Delivered { request: 0, response: 0 } => {
                drop(sender.send(self.execute(machine, request, false)));
            }
            Delivery::Delivered { request: to_store, response: to_caller } => {
                self.after(to_store, move |simulation| {
                    let response = simulation.execute(machine, request, false);
                    simulation.respond(machine, sender, response, to_caller);
                });
            }
            Delivery::Rejected(kind) => {
                let error = Error::new(kind, "the simulated store rejects this request");
                self.after(2_000, move |_| drop(sender.send(Err(error))));
            }
            Delivery::Lost { arrival, hangs } => {
                let error = Error::new(ErrorKind::Timeout, "the simulated connection failed");
                let error = if request.is_write() { error.indeterminate() } else { error };
                if let Some(arrival) = arrival {
                    self.after(arrival, move |simulation| drop(simulation.execute(machine, request, true)));
                }
                if hangs {
                    // Keep the sender until the end of the run, so that the caller waits.
                    self.after(Micros::MAX / 2, move |_| drop(sender));
                } else {
                    let delay = 1_000 + self.below(40_000);
                    self.after(delay, move |_| drop(sender.send(Err(error))));
                }
            }
            Delivery::Duplicated { delay } => {
                let (to_store, to_caller) = (1_000 + self.below(15_000), 1_000 + self.below(15_000));
                let copy = request.clone();
                self.after(to_store, move |simulation| {
                    let response = simulation.execute(machine, request, false);
                    simulation.respond(machine, sender, response, to_caller);
                    simulation.after(delay, move |simulation| drop(simulation.execute(machine, copy, true)));
                });
            }
            Delivery::Retried => self.after(5_000, move |simulation| {
                let first = simulation.execute(machine, request.clone(), true);
                simulation.after(5_000, move |simulation| {
                    let response = match (simulation.execute(machine, request, false), first) {
                        // The first attempt may have caused the conflict of the second.
                        (Err(error), _) => Err(error.indeterminate()),
                        (response, _) => response,
                    };
                    simulation.respond(machine, sender, response, 5_000);
                });
            }),
        }
    }

    fn respond(
        &self,
        machine: usize,
        sender: ResponseSender,
        response: Result<NetworkResponse>,
        delay: Micros,
    ) {
        self.after(delay, move |simulation| {
            let is_disconnected = simulation.network().lock().disconnected.contains(&machine);
            if is_disconnected {
                simulation.after(Micros::MAX / 2, move |_| drop(sender));
            } else {
                drop(sender.send(response));
            }
        });
    }

    /// Executes a request in the store.
    fn execute(
        &self,
        machine: usize,
        request: NetworkRequest,
        is_unacknowledged: bool,
    ) -> Result<NetworkResponse> {
        let shared = self.network();
        let mut network = shared.lock();
        match request {
            NetworkRequest::Get(key, options) => {
                let Some((bytes, version)) = network.values.get(&key) else {
                    return Ok(NetworkResponse::Get(GetResult::NotFound));
                };
                if options.if_none_match.as_ref() == Some(version) {
                    return Ok(NetworkResponse::Get(GetResult::NotModified));
                }
                // Both times are rounded down to seconds, and one clock may be ahead.
                let age = (network.holder_evidence == HolderEvidence::Age).then(|| {
                    let written_at = network.written_at.get(&key).copied().unwrap_or_default();
                    let now = self.now() / 1_000_000 + self.below(2);
                    Duration::from_secs(now.saturating_sub(written_at / 1_000_000))
                });
                let metadata = Metadata::new(version.clone(), bytes.len() as u64).age(age);
                let object = Object::new(metadata, 0..bytes.len() as u64, Body::from_bytes(bytes.clone()));
                Ok(NetworkResponse::Get(GetResult::Found(object)))
            }
            NetworkRequest::Put(key, bytes, precondition) => {
                precondition.check(network.values.get(&key).map(|(_, version)| version))?;
                let version = network.next_version(&bytes);
                network.stats.unacknowledged_writes += u64::from(is_unacknowledged);
                network.values.insert(key.clone(), (bytes.clone(), version.clone()));
                network.written_at.insert(key.clone(), self.now());
                drop(network);
                self.trace_event(TraceEvent::Write {
                    machine,
                    key: key.clone(),
                    bytes: bytes.clone(),
                    is_unacknowledged,
                });
                self.check_write(machine, &key, Some(&bytes), &precondition);
                self.check_hints();
                self.notify_subscribers(&key);
                Ok(NetworkResponse::Put(version))
            }
            NetworkRequest::Delete(key, precondition) => {
                precondition
                    .check(network.values.get(&key).map(|(_, version)| version))
                    .or_else(|error| if precondition == Precondition::None { Ok(()) } else { Err(error) })?;
                let existed = network.values.remove(&key).is_some();
                drop(network);
                if existed {
                    self.note(format!("m{machine} deleted {key}"));
                    self.check_write(machine, &key, None, &precondition);
                    self.check_hints();
                    self.notify_subscribers(&key);
                }
                Ok(NetworkResponse::Delete)
            }
            NetworkRequest::List(ListOptions { prefix, start_after, .. }) => {
                let prefix = prefix.as_str();
                let is_listed = |key: &Key| {
                    key.starts_with(prefix) && start_after.as_ref().is_none_or(|after| key > after)
                };
                let entry = |(key, (bytes, version)): (&Key, &(Bytes, Version))| {
                    Entry::new(key.clone(), Metadata::new(version.clone(), bytes.len() as u64))
                };
                let listed = network.values.iter().filter(|(key, _)| is_listed(key));
                Ok(NetworkResponse::List(listed.map(entry).collect()))
            }
        }
    }

    fn notify_subscribers(&self, key: &Key) {
        let shared = self.network();
        let notifications = shared.lock().notifications;
        let (is_lost, ends_subscription) = match notifications {
            Notifications::Unreliable => (self.chance(30), self.chance(5)),
            Notifications::Never | Notifications::Always => (false, false),
        };
        let mut network = shared.lock();
        network.subscriptions.retain(|(_, _, subscriber)| subscriber.strong_count() > 0);
        if ends_subscription {
            network.subscriptions.retain(|(scope, ..)| !scope.covers(key));
        }
        if !is_lost {
            let subscriptions = network.subscriptions.iter().filter(|(scope, ..)| scope.covers(key));
            subscriptions.for_each(|(_, notifier, _)| notifier.notify());
        }
    }
}
