//! [`World`]: the time, the random decisions and the network of a run.

use std::{
    collections::HashSet,
    future::Future,
    ops::Range,
    sync::{Arc, atomic::AtomicU64},
    time::{Duration, SystemTime},
};

use leasehold_core::{BoxFuture, Clock, Environment, Random};
use parking_lot::Mutex;
use tokio::{task::JoinSet, time::Instant};

use crate::{engine::Runtime, group::Group};

/// What all machines share. Clones are the same world.
#[derive(Clone, Debug)]
pub(super) struct World(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    start: Instant,
    random: Mutex<fastrand::Rng>,
    pub(super) network: Mutex<Network>,
    /// The running process of each machine.
    processes: Mutex<Vec<Option<Arc<Group>>>>,
    pub(super) clients: AtomicU64,
}

/// The faults of the network. The default has none.
#[derive(Debug, Default)]
pub(super) struct Network {
    /// The pairs of a sender and a receiver between which no message arrives.
    pub(super) cuts: HashSet<(usize, usize)>,
    /// The part of the other messages that is lost.
    pub(super) loss: f64,
    /// The part of the messages that takes up to four heartbeats.
    pub(super) delayed: f64,
    /// The part of the requests that arrives twice.
    pub(super) repeated: f64,
    /// The time that the transfer of a snapshot takes.
    pub(super) snapshot_time: Duration,
}

impl Network {
    /// Returns a network that loses nothing, but can still cause elections and timeouts.
    pub(super) fn unsteady() -> Self {
        Self { delayed: 0.03, repeated: 0.02, ..Self::default() }
    }
}

impl World {
    pub(super) fn new(seed: u64, machines: usize) -> Self {
        Self(Arc::new(Inner {
            start: Instant::now(),
            random: Mutex::new(fastrand::Rng::with_seed(seed)),
            network: Mutex::default(),
            processes: Mutex::new(vec![None; machines]),
            clients: AtomicU64::new(0),
        }))
    }

    pub(super) fn environment(&self) -> Environment {
        Environment { clock: Arc::new(self.clone()), random: Arc::new(self.clone()) }
    }

    pub(super) fn below(&self, limit: usize) -> usize {
        self.0.random.lock().usize(..limit)
    }

    pub(super) fn chance(&self, probability: f64) -> bool {
        self.0.random.lock().f64() < probability
    }

    pub(super) async fn sleep_millis(&self, range: Range<u64>) {
        let millis = self.0.random.lock().u64(range);
        tokio::time::sleep(Duration::from_millis(millis)).await;
    }

    pub(super) fn network(&self) -> parking_lot::MutexGuard<'_, Network> {
        self.0.network.lock()
    }

    pub(super) fn next_client(&self) -> u64 {
        self.0.clients.fetch_add(1, std::sync::atomic::Ordering::Relaxed)
    }

    /// Returns the process that runs on a machine now.
    pub(super) fn process(&self, machine: usize) -> Option<Arc<Group>> {
        self.0.processes.lock()[machine].clone()
    }

    pub(super) fn set_process(&self, machine: usize, process: Option<Arc<Group>>) {
        self.0.processes.lock()[machine] = process;
    }

    /// Starts a task. Random timeouts of openraft in it depend on the seed.
    pub(super) fn spawn(&self, tasks: &mut JoinSet<()>, task: impl Future<Output = ()> + Send + 'static) {
        tasks.spawn(Runtime::scope(self.next_u64(), task));
    }

    /// Starts a task that ends with the run.
    pub(super) fn spawn_detached(&self, task: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(Runtime::scope(self.next_u64(), task));
    }
}

impl Random for World {
    fn next_u64(&self) -> u64 {
        self.0.random.lock().u64(..)
    }
}

impl Clock for World {
    fn monotonic(&self) -> Duration {
        self.0.start.elapsed()
    }

    fn boottime(&self) -> Duration {
        self.monotonic()
    }

    fn wall(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + self.monotonic()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(duration))
    }
}
