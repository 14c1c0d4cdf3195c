//! The concurrent calls of real waiters and workers, in simulated time.

use std::{
    future::IntoFuture,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use futures_util::{StreamExt, future::join_all, stream};
use leasehold_coordination::{Locks, Node, TokioClock};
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
        let lanes = Arc::new(Lanes::new(Arc::new(clock.clone())));
        let client =
            Self { server: server.clone(), lanes, in_flight: watch::Sender::new(()), most: Arc::default() };
        let store = Store::new(Hooked(client.clone())).with_clock(clock.clone());
        (client, store.layer(FaultInjection::new().without_notifications()))
    }

    async fn call(&self, target: Target<'_>, access: Access) {
        let _admitted = self.lanes.admit(target, access).await;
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
        self.call(Target::Key(key), Access::Read).await;
        self.server.head(key).await
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.call(Target::Key(key), Access::Read).await;
        self.server.get(key, options).await
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.call(Target::Key(key), Access::Write).await;
        self.server.put(key, body, options).await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.call(Target::Key(key), Access::Write).await;
        self.server.delete(key, options).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let client = self.clone();
        let entries = async move {
            client.call(Target::List, Access::Read).await;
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
        sleep(PAUSE).await;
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
async fn lasting_load_lifts_the_limit_until_it_ends() {
    for tasks in [3, 16] {
        let (client, _) = Client::connect(&Memory::new(), &TokioClock::new());
        let run = async |calls| {
            let task = async |_| {
                for _ in 0..calls {
                    client.call(Target::Other, Access::Write).await;
                }
            };
            let start = Instant::now();
            client.most.store(0, Relaxed);
            join_all((0..tasks).map(task)).await;
            (client.most.load(Relaxed), start.elapsed())
        };
        let (connections, time) = run(200).await;
        assert!(connections == tasks && time <= LATENCY * 200 + SHORT_BURST, "{connections}, {time:?}");
        assert_eq!(run(1).await.0, tasks);
        sleep(UNLIMITED_FOR).await;
        assert_eq!(run(1).await.0, 2);
    }
}

#[tokio::test(start_paused = true)]
async fn call_that_hangs_delays_only_its_lane_and_not_for_long() {
    let (lanes, session) = (Lanes::new(Arc::new(TokioClock::new())), Key::new("_locks/.sessions/a").unwrap());
    let admit = async |access| {
        let start = Instant::now();
        (lanes.admit(Target::Key(&session), access).await, start.elapsed())
    };
    drop((admit(Access::Read).await, admit(Access::Write).await));
    sleep(START).await;
    let _hanging_read = admit(Access::Read).await;
    assert_eq!(admit(Access::Read).await.1, MAX_WAIT);
    let (_hanging_write, wait) = admit(Access::Write).await;
    assert_eq!((wait, admit(Access::Write).await.1), (Duration::ZERO, SHORT_BURST * 2));
}
