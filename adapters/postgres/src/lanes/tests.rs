//! The concurrent calls of real waiters and workers, in simulated time.

use std::{
    future::IntoFuture,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use futures_util::{StreamExt, future::join_all, stream};
use leasehold_coordination::{Leases, Locks, Node, TokioClock, Ttl};
use leasehold_core::{
    Body, BoxStream, DeleteOptions, Entry, GetOptions, GetResult, ListOptions, Metadata, PutOptions, Result,
    StorageAdapter, Store, Version, async_trait,
};
use leasehold_layers::FaultInjection;
use leasehold_log::Log;
use leasehold_memory::Memory;
use leasehold_testkit::{Hooked, Hooks};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::*;

const SECOND: Duration = Duration::from_secs(1);
const LATENCY: Duration = Duration::from_millis(30);

/// The store of one process, without notifications. Each call in flight stands for a connection.
#[derive(Clone)]
struct Client {
    server: Memory,
    lanes: Arc<Lanes>,
    /// Has a receiver for each call in flight.
    in_flight: watch::Sender<()>,
    most: Arc<AtomicUsize>,
}

impl Client {
    fn connect(server: &Memory, clock: &TokioClock) -> (Self, Store) {
        let lanes = Arc::new(Lanes::new());
        let client =
            Self { server: server.clone(), lanes, in_flight: watch::Sender::new(()), most: Arc::default() };
        let store = Store::new(Hooked(client.clone())).with_clock(clock.clone());
        (client, store.layer(FaultInjection::new().without_notifications()))
    }

    async fn call(&self, key: Option<&Key>, access: Access) {
        let _admitted = self.lanes.admit(key, access).await;
        let _connection = self.in_flight.subscribe();
        self.most.fetch_max(self.in_flight.receiver_count(), Relaxed);
        sleep(LATENCY).await;
    }

    /// Returns the most connections in five minutes, from the time at which idle ones start to
    /// count for the 15th second.
    async fn connections(&self) -> usize {
        sleep(9 * SECOND).await;
        self.most.store(0, Relaxed);
        sleep(300 * SECOND).await;
        self.most.load(Relaxed)
    }
}

#[async_trait]
impl Hooks for Client {
    fn inner(&self) -> &dyn StorageAdapter {
        &self.server
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.call(Some(key), Access::Read).await;
        self.server.head(key).await
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.call(Some(key), Access::Read).await;
        self.server.get(key, options).await
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.call(Some(key), Access::Write).await;
        self.server.put(key, body, options).await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.call(Some(key), Access::Write).await;
        self.server.delete(key, options).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let client = self.clone();
        let entries = async move {
            client.call(None, Access::Read).await;
            client.server.list(options)
        };
        stream::once(entries).flatten().boxed()
    }
}

fn node(number: u32) -> Node {
    Node::new(format!("node-{number}")).unwrap()
}

#[tokio::test(start_paused = true)]
async fn waiter_behind_many_holders_needs_two_connections() {
    for holders in [1, 10, 100] {
        let (server, clock, mut held) = (Memory::new(), TokioClock::new(), Vec::new());
        for number in 0..holders {
            let locks = Locks::connect(Client::connect(&server, &clock).1, node(number)).await.unwrap();
            held.push((locks.semaphore("pool", holders).await.unwrap(), locks));
        }
        let (client, store) = Client::connect(&server, &clock);
        let waiter = Locks::connect(store, node(holders)).await.unwrap();
        tokio::select! {
            result = waiter.semaphore("pool", holders).into_future() => panic!("{result:?}"),
            connections = client.connections() => assert!(connections <= 2, "{holders}: {connections}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn many_holders_do_not_extend_a_short_wait() {
    let (server, clock, mut held) = (Memory::new(), TokioClock::new(), Vec::new());
    for number in 0..65 {
        let locks = Locks::connect(Client::connect(&server, &clock).1, node(number)).await.unwrap();
        held.push((locks.semaphore("pool", 65).await.unwrap(), locks));
    }
    let waiter = Locks::connect(Client::connect(&server, &clock).1, node(65)).await.unwrap();
    for _ in 0..2 {
        let start = Instant::now();
        assert!(waiter.semaphore("pool", 65).within(SECOND).await.unwrap().is_none());
        assert!(start.elapsed() < SECOND * 3 / 2, "{:?}", start.elapsed());
        sleep(60 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn idle_worker_needs_three_connections() {
    for (workers, partitions) in [(1, 12), (3, 12), (12, 12), (30, 12), (12, 64)] {
        let (server, clock) = (Memory::new(), TokioClock::new());
        Log::create(&Client::connect(&server, &clock).1, "jobs").partitions(partitions).await.unwrap();
        let (mut clients, mut tasks) = (Vec::new(), tokio::task::JoinSet::new());
        for number in 0..workers {
            let (client, store) = Client::connect(&server, &clock);
            let mut worker =
                Log::open(&store, "jobs").await.unwrap().join("group", node(number)).await.unwrap();
            tasks.spawn(async move { drop(worker.next().await) });
            clients.push(client);
        }
        let connections = join_all(clients.iter().map(Client::connections)).await;
        assert!(connections.iter().all(|it| *it <= 3), "{partitions} partitions: {connections:?}");
        assert!(tasks.try_join_next().is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn calls_of_the_program_have_the_pool_beside_polls() {
    let (_, store) = Client::connect(&Memory::new(), &TokioClock::new());
    let gets = |prefix| {
        join_all((0..10).map(|key| store.get(format!("{prefix}/{key}")).into_future()).collect::<Vec<_>>())
    };
    let time = async |prefix, routine| {
        let start = Instant::now();
        Routine::mark(routine, gets(prefix)).await;
        start.elapsed()
    };
    for prefix in ["values", "_locks", "_cluster/counters"] {
        let times = tokio::join!(time(prefix, Some(Routine::Poll)), time(prefix, None));
        assert_eq!(times, (5 * LATENCY, LATENCY));
        sleep(10 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn many_leases_with_a_short_ttl_stay_valid() {
    let (_, store) = Client::connect(&Memory::new(), &TokioClock::new());
    let leases = Leases::connect(store, node(0)).await.unwrap();
    let acquire =
        |number| leases.acquire(format!("lease-{number}")).ttl(Ttl::new(SECOND).unwrap()).into_future();
    let held = join_all((0..30).map(acquire)).await;
    sleep(60 * SECOND).await;
    assert!(held.into_iter().all(|lease| lease.unwrap().is_valid()));
}

#[tokio::test(start_paused = true)]
async fn busy_locks_have_the_pool() {
    let (_, store) = Client::connect(&Memory::new(), &TokioClock::new());
    let locks = Locks::connect(store, node(0)).await.unwrap();
    let time = async |tasks: u32| {
        let work = async |task| {
            for _ in 0..100 {
                locks.exclusive(format!("{tasks}-{task}")).await.unwrap().release().await.unwrap();
            }
        };
        let start = Instant::now();
        join_all((0..tasks).map(work)).await;
        start.elapsed()
    };
    assert!(time(1).await >= time(10).await);
}

#[tokio::test(start_paused = true)]
async fn call_that_hangs_delays_only_its_lane_and_not_for_long() {
    let (lanes, session) = (Lanes::new(), Key::new("_locks/.sessions/a").unwrap());
    let admit = async |routine, access| {
        let start = Instant::now();
        (Routine::mark(Some(routine), lanes.admit(Some(&session), access)).await, start.elapsed())
    };
    let _hanging_read = admit(Routine::Poll, Access::Read).await;
    assert_eq!(admit(Routine::Poll, Access::Read).await.1, MAX_POLL_WAIT);
    let (_hanging_write, wait) = admit(Routine::Renewal(30 * SECOND), Access::Write).await;
    assert_eq!(
        (wait, admit(Routine::Renewal(30 * SECOND), Access::Write).await.1),
        (Duration::ZERO, MAX_RENEWAL_WAIT)
    );
}
