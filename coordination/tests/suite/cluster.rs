//! A cluster on paused time, over a store like a bucket: 30 ms for a request, and no notifications.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use leasehold_coordination::{
    Node, TokioClock,
    shards::{LeaderCoordinator, LeaseCoordinator, ShardCoordinator, ShardEvent, ShardGuard},
};
use leasehold_core::{
    Body, BoxStream, Entry, Environment, Error, ErrorKind, GetOptions, GetResult, Key, ListOptions, Metadata,
    PutOptions, Result, StorageAdapter, Store, Version, async_trait,
};
use leasehold_layers::FaultInjection;
use leasehold_memory::Memory;
use leasehold_testkit::{Hooked, Hooks, SeededRandom};
use parking_lot::Mutex;
use tokio::{
    task::{JoinHandle, JoinSet},
    time::{Instant, sleep, sleep_until},
};

pub(crate) const SECOND: Duration = Duration::from_secs(1);
const LATENCY: Duration = Duration::from_millis(30);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Kind {
    Lease,
    Leader,
}

impl Kind {
    pub(crate) const ALL: [Self; 2] = [Self::Leader, Self::Lease];

    pub(crate) fn default_ttl(self) -> Duration {
        SECOND * if self == Self::Lease { 30 } else { 10 }
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Requests {
    pub(crate) gets: u32,
    pub(crate) puts: u32,
    pub(crate) lists: u32,
    /// The longest time for which a request has waited for the server.
    pub(crate) longest_wait: Duration,
}

/// A store in memory that counts requests, and can report ages.
#[derive(Clone, Default)]
pub(crate) struct Bucket {
    memory: Memory,
    has_ages: bool,
    loses_signals: bool,
    is_full: Arc<AtomicBool>,
    /// The time for which each get or put occupies the server.
    service_time: Arc<Mutex<Duration>>,
    busy_until: Arc<Mutex<Option<Instant>>>,
    paused_until: Arc<Mutex<Option<Instant>>>,
    /// The number of connections, which is the seed of the last one.
    connections: Arc<AtomicU64>,
    written: Arc<Mutex<HashMap<Key, Instant>>>,
    requests: Arc<Mutex<Requests>>,
}

impl Bucket {
    pub(crate) fn with_ages(has_ages: bool) -> Self {
        Self { has_ages, ..Self::default() }
    }

    pub(crate) fn losing_signals() -> Self {
        Self { loses_signals: true, ..Self::default() }
    }

    /// Creates a store that serves 250 requests in a second.
    pub(crate) fn small() -> Self {
        let bucket = Self::default();
        bucket.set_service_time(Duration::from_millis(4));
        bucket
    }

    pub(crate) fn set_service_time(&self, time: Duration) {
        *self.service_time.lock() = time;
    }

    /// Sets whether all puts fail.
    pub(crate) fn set_full(&self, is_full: bool) {
        self.is_full.store(is_full, Ordering::Relaxed);
    }

    /// Delays all gets and puts until `time` has passed, as a stopped process does.
    pub(crate) fn pause(&self, time: Duration) {
        *self.paused_until.lock() = Some(Instant::now() + time);
    }

    async fn wait_for_server(&self) {
        let paused_until = self.paused_until.lock().filter(|end| *end > Instant::now());
        if let Some(end) = paused_until {
            sleep_until(end).await;
        }
        let service_time = *self.service_time.lock();
        if !service_time.is_zero() {
            let now = Instant::now();
            let end = self.busy_until.lock().unwrap_or(now).max(now) + service_time;
            *self.busy_until.lock() = Some(end);
            let longest_wait = self.requests.lock().longest_wait.max(end - now);
            self.requests.lock().longest_wait = longest_wait;
            sleep_until(end).await;
        }
    }

    /// Returns the requests since the last call.
    pub(crate) fn take_requests(&self) -> Requests {
        std::mem::take(&mut *self.requests.lock())
    }

    /// Returns the store of one process, and its network.
    pub(crate) fn connect(&self, clock: &TokioClock) -> (Store, FaultInjection) {
        let random = SeededRandom::new(self.connections.fetch_add(1, Ordering::Relaxed));
        let environment = Environment { clock: Arc::new(clock.clone()), random };
        let store = Store::new(Hooked(self.clone())).with_environment(environment);
        let network = FaultInjection::new().latency(LATENCY).without_notifications();
        let network = network.with_environment(store.environment().clone());
        (store.layer(network.clone()), network)
    }
}

#[async_trait]
impl Hooks for Bucket {
    fn inner(&self) -> &dyn StorageAdapter {
        &self.memory
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.requests.lock().gets += 1;
        self.memory.head(key).await
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.requests.lock().gets += 1;
        self.wait_for_server().await;
        let mut result = self.memory.get(key, options).await?;
        if let GetResult::Found(object) = &mut result {
            object.metadata.age =
                self.written.lock().get(key).filter(|_| self.has_ages).map(Instant::elapsed);
        }
        Ok(result)
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.requests.lock().puts += 1;
        self.wait_for_server().await;
        if self.loses_signals && key.ends_with("/signal") {
            return Err(Error::new(ErrorKind::Throttled, "one write a second"));
        }
        if self.is_full.load(Ordering::Relaxed) {
            return Err(Error::new(ErrorKind::Unavailable, "the disk is full"));
        }
        let version = self.memory.put(key, body, options).await?;
        self.written.lock().insert(key.clone(), Instant::now());
        Ok(version)
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        self.requests.lock().lists += 1;
        self.memory.list(options)
    }
}

/// The node that serves each shard, or the time since which none does.
struct Ledger {
    shards: Vec<Result<String, Instant>>,
    longest_gap: Duration,
}

struct Process {
    coordinator: Arc<dyn ShardCoordinator>,
    network: FaultInjection,
    task: JoinHandle<()>,
}

pub(crate) struct Cluster {
    pub(crate) bucket: Bucket,
    /// On nodes that join later, the work on the shard `n` ends `n % 8` times this long after its
    /// revocation.
    pub(crate) drain_time: Duration,
    kind: Kind,
    clock: TokioClock,
    ledger: Arc<Mutex<Ledger>>,
    processes: BTreeMap<String, Process>,
    started: u32,
}

impl Cluster {
    /// Starts `nodes` one after the other, and waits until each has its share.
    pub(crate) async fn start(kind: Kind, bucket: Bucket, shards: u32, nodes: u32) -> Self {
        let ledger =
            Ledger { shards: vec![Err(Instant::now()); shards as usize], longest_gap: Duration::ZERO };
        let (ledger, clock) = (Arc::new(Mutex::new(ledger)), TokioClock::new());
        let (processes, drain_time, started) = Default::default();
        let mut cluster = Self { bucket, drain_time, kind, clock, ledger, processes, started };
        for _ in 0..nodes {
            cluster.join().await;
            sleep(2 * SECOND).await;
        }
        cluster.settle().await;
        cluster
    }

    pub(crate) fn store(&self) -> Store {
        self.bucket.connect(&self.clock).0
    }

    pub(crate) fn nodes(&self) -> usize {
        self.processes.len()
    }

    /// Starts a node with a new name and default settings.
    pub(crate) async fn join(&mut self) {
        self.started += 1;
        let (name, (store, network)) = (format!("node-{}", self.started), self.bucket.connect(&self.clock));
        let (node, count) = (Node::new(&name).unwrap(), self.ledger.lock().shards.len() as u32);
        let coordinator: Arc<dyn ShardCoordinator> = match self.kind {
            Kind::Lease => Arc::new(LeaseCoordinator::join(store, node, count).await.unwrap()),
            Kind::Leader => Arc::new(LeaderCoordinator::join(store, node, count).await.unwrap()),
        };
        let task = tokio::spawn(serve(coordinator.clone(), self.ledger.clone(), self.drain_time));
        self.processes.insert(name, Process { coordinator, network, task });
    }

    /// Returns the name of the leader, or of another node. Without a leader, returns the first or
    /// the last name.
    pub(crate) async fn pick(&self, is_leader: bool) -> String {
        let leader = LeaderCoordinator::topology(&self.store()).await.unwrap().map(|it| it.leader);
        let leader = leader.as_ref().or(self.processes.keys().next()).unwrap();
        self.processes.keys().rfind(|name| (*name == leader) == is_leader).unwrap().clone()
    }

    /// Lets a node leave and release its shards. It sends no request afterwards.
    pub(crate) async fn stop(&mut self, name: &str) {
        let process = self.processes.remove(name).unwrap();
        process.coordinator.leave().await.unwrap();
        process.task.await.unwrap();
        process.network.set_disconnected(true);
    }

    pub(crate) fn kill(&mut self, name: &str) {
        let process = self.processes.remove(name).unwrap();
        process.network.set_disconnected(true);
        process.task.abort();
        let mut ledger = self.ledger.lock();
        let owned = ledger.shards.iter_mut().filter(|owner| owner.as_deref() == Ok(name));
        owned.for_each(|owner| *owner = Err(Instant::now()));
    }

    /// Waits until each node has its share. Returns the longest time for which a shard had no owner
    /// since the last call.
    pub(crate) async fn settle(&self) -> Duration {
        let mut counts = BTreeMap::new();
        for _ in 0..600 {
            sleep(SECOND).await;
            let mut ledger = self.ledger.lock();
            counts.clear();
            ledger.shards.iter().for_each(|owner| *counts.entry(owner.clone().ok()).or_insert(0) += 1);
            let share = ledger.shards.len() / self.processes.len();
            let count = |name: &String| counts.get(&Some(name.clone())).copied().unwrap_or(0);
            let has_share = |name| (share..=share + 1).contains(&count(name));
            if !counts.contains_key(&None) && self.processes.keys().all(has_share) {
                return std::mem::take(&mut ledger.longest_gap);
            }
        }
        panic!("{:?}: after ten minutes, the shards by their owner are {counts:?}", self.kind);
    }
}

/// Serves the shards of a node until it has left and released them.
async fn serve(coordinator: Arc<dyn ShardCoordinator>, ledger: Arc<Mutex<Ledger>>, drain_time: Duration) {
    let mut tasks = JoinSet::new();
    while let Some(event) = coordinator.next_event().await {
        if let ShardEvent::Assigned(guard) = event {
            tasks.spawn(serve_shard(guard, coordinator.node().name().to_owned(), ledger.clone(), drain_time));
        }
    }
    tasks.join_all().await;
}

async fn serve_shard(guard: ShardGuard, name: String, ledger: Arc<Mutex<Ledger>>, drain_time: Duration) {
    let shard = guard.shard().get();
    {
        let mut ledger = ledger.lock();
        let former = std::mem::replace(&mut ledger.shards[shard as usize], Ok(name));
        ledger.longest_gap = ledger.longest_gap.max(former.expect_err("two owners").elapsed());
    }
    guard.revoked().await;
    sleep(drain_time * (shard % 8)).await;
    ledger.lock().shards[shard as usize] = Err(Instant::now());
    guard.release().await.unwrap();
}
