//! Takeovers and removals on servers whose ages are right, and on those whose ages are wrong.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicU32, Ordering},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use leasehold_coordination::{Elections, Leases, Locks, Node, TokioClock, membership::Members};
use leasehold_core::{
    Body, Clock as _, GetOptions, GetResult, Key, Metadata, PutOptions, Result, StorageAdapter, Store,
    Version, async_trait,
};
use leasehold_layers::FaultInjection;
use leasehold_memory::Memory;
use leasehold_testkit::{Hooked, Hooks, TestClock};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

const MINUTE: Duration = Duration::from_secs(60);

/// The errors of a server and of the clocks of two machines. Offsets are in seconds.
#[derive(Clone, Copy, Debug, Default)]
struct Errors {
    /// The time after the creation of a key from which overwrites keep its time.
    freezes_after: Option<u64>,
    /// The offset of the current time in responses.
    date: i64,
    /// The offset of all times of the server.
    server: i64,
    holder: i64,
    taker: i64,
}

const FROZEN: Errors = Errors { freezes_after: Some(0), date: 0, server: 0, holder: 0, taker: 0 };

fn shifted(time: SystemTime, seconds: i64) -> SystemTime {
    let offset = Duration::from_secs(seconds.unsigned_abs());
    if seconds < 0 { time - offset } else { time + offset }
}

/// A server with times in whole seconds, as on S3.
#[derive(Clone)]
struct Server {
    memory: Memory,
    clock: TokioClock,
    errors: Errors,
    /// The times of the creation and of the last write of each key.
    times: Arc<Mutex<HashMap<Key, (SystemTime, SystemTime)>>>,
    /// The current value of [`Errors::date`].
    date: Arc<AtomicI64>,
    requests: Arc<AtomicU32>,
}

impl Server {
    fn new(errors: Errors) -> Self {
        let (times, requests) = Default::default();
        let date = Arc::new(AtomicI64::new(errors.date));
        Self { memory: Memory::new(), clock: TokioClock::new(), errors, times, date, requests }
    }

    fn store(&self, offset: i64) -> Store {
        let right = self.clock.clone();
        let skewed = TestClock::following(right.clone()).with_wall(move |_| shifted(right.wall(), offset));
        Store::new(Hooked(self.clone())).with_clock(skewed)
    }

    fn holder(&self) -> Store {
        self.store(self.errors.holder)
    }

    fn taker(&self) -> Store {
        self.store(self.errors.taker)
    }

    /// Returns the leases of a new process, which has observed nothing.
    async fn new_taker(&self) -> Leases {
        Leases::connect(self.taker(), node("b")).await.unwrap()
    }

    /// Leaves the lease `l` to a holder that has been cut off for a minute.
    async fn abandon(&self) {
        let network = FaultInjection::new();
        let leases = Leases::connect(self.holder().layer(network.clone()), node("dead")).await.unwrap();
        let _lease = leases.acquire("l").await.unwrap();
        network.set_disconnected(true);
        sleep(MINUTE).await;
    }

    fn take_requests(&self) -> u32 {
        self.requests.swap(0, Ordering::Relaxed)
    }

    fn now(&self) -> SystemTime {
        let now = shifted(self.clock.wall(), self.errors.server);
        UNIX_EPOCH + Duration::from_secs(now.duration_since(UNIX_EPOCH).unwrap().as_secs())
    }

    fn set_times(&self, key: &Key, metadata: &mut Metadata) {
        let (_, modified) = self.times.lock()[key];
        metadata.modified = Some(modified);
        let date = shifted(self.now(), self.date.load(Ordering::Relaxed));
        metadata.age = Some(date.duration_since(modified).unwrap_or_default());
    }
}

#[async_trait]
impl Hooks for Server {
    fn inner(&self) -> &dyn StorageAdapter {
        &self.memory
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        let mut head = self.memory.head(key).await?;
        head.iter_mut().for_each(|metadata| self.set_times(key, metadata));
        Ok(head)
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        let mut result = self.memory.get(key, options).await?;
        if let GetResult::Found(object) = &mut result {
            self.set_times(key, &mut object.metadata);
        }
        Ok(result)
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        let version = self.memory.put(key, body, options).await?;
        let (mut times, now) = (self.times.lock(), self.now());
        let (created, modified) = times.entry(key.clone()).or_insert((now, now));
        if self.errors.freezes_after.is_none_or(|time| now < *created + Duration::from_secs(time)) {
            *modified = now;
        }
        Ok(version)
    }
}

fn node(name: &str) -> Node {
    Node::new(name).unwrap()
}

/// Returns servers whose ages are too high, alone and together with a wrong clock.
fn wrong_servers() -> [Errors; 7] {
    let late = Errors { freezes_after: Some(6), ..FROZEN };
    let wrong_date = Errors { date: 60, ..Errors::default() };
    [
        FROZEN,
        late,
        wrong_date,
        Errors { freezes_after: Some(20), ..FROZEN },
        Errors { holder: -3600, ..late },
        Errors { taker: 3600, ..late },
        Errors { holder: -3600, ..wrong_date },
    ]
}

/// Returns a sound server with each of the wrong clocks.
fn wrong_clocks() -> impl Iterator<Item = Errors> {
    [-3600, 3600].into_iter().flat_map(|offset| {
        let right = Errors::default();
        [
            Errors { server: offset, ..right },
            Errors { holder: offset, ..right },
            Errors { taker: offset, ..right },
        ]
    })
}

#[tokio::test(start_paused = true)]
async fn wrong_times_give_no_lock_or_leadership_two_holders() {
    for errors in wrong_servers().into_iter().chain(wrong_clocks()) {
        let server = Server::new(errors);
        let locks = Locks::connect(server.holder(), node("a")).await.unwrap();
        let elections = Elections::connect(server.holder(), node("a")).await.unwrap();
        let (lock, leadership) =
            (locks.exclusive("l").await.unwrap(), elections.campaign("e").await.unwrap());
        // A test of the store's ages that starts now would pass on a server that freezes late.
        sleep(MINUTE).await;
        for _ in 0..10 {
            let locks = Locks::connect(server.taker(), node("b")).await.unwrap();
            assert!(locks.exclusive("l").try_now().await.unwrap().is_none(), "{errors:?}");
            let elections = Elections::connect(server.taker(), node("b")).await.unwrap();
            assert!(elections.campaign("e").try_now().await.unwrap().is_none(), "{errors:?}");
            sleep(Duration::from_secs(1)).await;
        }
        assert!(lock.is_valid() && leadership.is_valid(), "{errors:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn dead_holder_is_replaced_after_its_ttl_with_any_times() {
    for errors in wrong_servers().into_iter().chain(wrong_clocks()) {
        let server = Server::new(errors);
        server.abandon().await;
        let start = Instant::now();
        let lease = server.new_taker().await.acquire("l").within(MINUTE).await.unwrap().unwrap();
        assert!(start.elapsed() <= lease.ttl().takeover_delay() + Duration::from_secs(1), "{errors:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn confirmed_age_replaces_a_dead_holder_with_two_requests() {
    let right = Errors::default();
    for errors in [right, Errors { server: 3600, ..right }, Errors { taker: 3600, ..right }] {
        let server = Server::new(errors);
        server.abandon().await;
        let leases = server.new_taker().await;
        server.take_requests();
        let lease = leases.acquire("l").try_now().await.unwrap();
        assert_eq!((lease.is_some(), server.take_requests()), (true, 2), "{errors:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn record_of_an_earlier_release_is_observed_for_its_ttl() {
    let server = Server::new(Errors::default());
    let record = concat!(
        r#"{"format":1,"kind":"lease","token":7,"state":"held","holder":{"node":"a","incarnation":"0a"},"#,
        r#""sequence":3,"ttl_ms":10000,"op_id":"b","recent":["a"]}"#
    );
    server.holder().put(Key::new("_locks/l").unwrap(), record).await.unwrap();
    sleep(MINUTE).await;
    let leases = server.new_taker().await;
    let start = Instant::now();
    assert!(leases.acquire("l").try_now().await.unwrap().is_some());
    assert!(start.elapsed() > Duration::from_secs(10));
}

#[tokio::test(start_paused = true)]
async fn claim_that_an_outage_has_delayed_is_not_old() {
    let (server, network) = (Server::new(FROZEN), FaultInjection::new());
    let leases = Leases::connect(server.holder().layer(network.clone()), node("a")).await.unwrap();
    leases.acquire("l").await.unwrap().release().await.unwrap();
    // The claim needs no read, so it is repeated until the outage ends.
    network.set_disconnected(true);
    let outage = async {
        sleep(MINUTE).await;
        network.set_disconnected(false);
    };
    let (lease, ()) = tokio::join!(leases.acquire("l").into_future(), outage);
    assert!(server.new_taker().await.acquire("l").try_now().await.unwrap().is_none());
    assert!(lease.unwrap().is_valid());
}

#[tokio::test(start_paused = true)]
async fn waiter_uses_no_age_of_a_renewal_that_it_has_seen() {
    let server = Server::new(Errors { taker: 3600, ..Errors::default() });
    let leases = Leases::connect(server.holder(), node("a")).await.unwrap();
    let lease = leases.acquire("l").await.unwrap();
    let leases = server.new_taker().await;
    // After the first read, both sources of the age are wrong.
    let waiting = tokio::time::timeout(MINUTE, leases.acquire("l").into_future());
    let failure = async {
        sleep(Duration::from_secs(1)).await;
        server.date.store(3600, Ordering::Relaxed);
    };
    assert!(tokio::join!(waiting, failure).0.is_err() && lease.is_valid());
}

#[tokio::test(start_paused = true)]
async fn wrong_times_remove_no_live_member() {
    for errors in wrong_servers().into_iter().chain(wrong_clocks()) {
        let server = Server::new(errors);
        let _member = Members::join(server.holder(), node("a")).await.unwrap();
        sleep(MINUTE).await;
        for has_listed in [false, true] {
            let observer = Members::observe(server.taker()).await.unwrap();
            if has_listed {
                observer.list().await.unwrap();
            }
            observer.remove_dead().await.unwrap();
            assert_eq!(observer.list().await.unwrap().members.len(), 1, "{errors:?}");
        }
    }
}
