//! Workloads of the cells of a router.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::{Duration, SystemTime},
};

use futures_util::future::join_all;
use leasehold::{
    Body, Environment, GetOptions, GetResult, Key, Middleware, PutOptions, Result, StorageAdapter, Store,
    Version, async_trait,
    coordination::{
        Cell, Node, TokioClock,
        shards::{LeaderCoordinator, ShardRouter, StartShardRouter},
    },
};
use leasehold_testkit::TestClock;
use tokio::time::{Instant, sleep, sleep_until};

use crate::{
    simulated::{Kind, Meter, Server, environment},
    table::Cost,
};

const HOUR: Duration = Duration::from_secs(3600);

type Timer = Option<SystemTime>;

/// Serves 400 gets and puts in a second, in order. It has the time at which it is idle.
struct Queue(Arc<Mutex<Instant>>);

impl Queue {
    async fn wait(&self) {
        let end = {
            let mut idle = self.0.lock().unwrap();
            *idle = Instant::now().max(*idle) + Duration::from_micros(2500);
            *idle
        };
        sleep_until(end).await;
    }
}

#[async_trait]
impl Middleware for Queue {
    const CONDITIONS: bool = true;

    async fn get(&self, inner: &dyn StorageAdapter, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.wait().await;
        inner.get(key, options).await
    }

    async fn put(
        &self,
        inner: &dyn StorageAdapter,
        key: &Key,
        body: Body,
        options: PutOptions,
    ) -> Result<Version> {
        self.wait().await;
        inner.put(key, body, options).await
    }
}

/// Returns a router, and the meter of its requests for data. Both handles pass through `layer`.
async fn join(environment: Environment, layer: impl Fn(Store) -> Store) -> (StartShardRouter, Store, Meter) {
    let (server, meter) = (Server::new("store", Kind::Bucket, &environment), Meter::default());
    let join = LeaderCoordinator::join(layer(Meter::default().connect(&server)), Node::new("a").unwrap(), 16);
    let store = layer(meter.connect(&server));
    (ShardRouter::start(join.await.unwrap(), store.clone()), store, meter)
}

async fn start_with_alarm(environment: Environment) -> (ShardRouter, SystemTime, Meter) {
    let (start, store, meter) = join(environment, |store| store).await;
    let router = start.alarm("", Timer::clone, async |_, cell| cell.delete().await).await;
    sleep(Duration::from_secs(60)).await;
    (router, store.environment().clock.wall(), meter)
}

fn cell<T>(router: &ShardRouter, number: u32) -> Cell<T> {
    router.local(number.to_string()).unwrap().unwrap().cell(number.to_string()).unwrap()
}

async fn set(router: &ShardRouter, number: u32, time: SystemTime) {
    cell::<Timer>(router, number).update(move |due| *due = Some(time)).await.unwrap();
}

pub(crate) async fn burst() -> Cost {
    let idle = Arc::new(Mutex::new(Instant::now()));
    let (start, _, meter) = join(environment(), |store| store.layer(Queue(idle.clone()).into_layer())).await;
    let router = start.await;
    sleep(Duration::from_secs(60)).await;
    let update = async |number| cell::<u64>(&router, number).update(|count| *count += 1).await.unwrap();
    meter.measure(async { drop(join_all((0..3000).map(update)).await) }).await
}

pub(crate) async fn later_alarms() -> Cost {
    let (router, now, meter) = start_with_alarm(environment()).await;
    set(&router, 0, now + HOUR).await;
    let updates = async {
        for hours in 1..=100 {
            set(&router, 0, now + HOUR * hours + Duration::from_secs(1)).await;
        }
    };
    meter.measure(updates).await
}

/// Measures the ten minutes in which a sweep starts. The wall clock skips the days between them.
pub(crate) async fn sweep() -> Cost {
    let (days, start) = (Arc::new(AtomicU32::new(0)), environment().clock.wall());
    let skipped = days.clone();
    let clock = TestClock::following(TokioClock::new());
    let clock = clock.with_wall(move |time| start + time + HOUR * 24 * skipped.load(Relaxed));
    let (router, now, meter) =
        start_with_alarm(Environment { clock: Arc::new(clock), ..environment() }).await;
    let mut cost = None;
    for (cells, hours) in [(2500, 100), (100, 200)] {
        join_all((0..cells).map(|number| set(&router, number, now + HOUR * hours))).await;
        days.fetch_add(1, Relaxed);
        cost = Some(meter.measure(sleep(HOUR / 6)).await);
    }
    cost.unwrap()
}
