//! The limit of the requests of a holder, on a store that serves 400 requests in a second.

use std::time::Duration;

use futures_util::future::join_all;
use leasehold_coordination::{
    Locks, Node,
    shards::{Forwarded, LocalShard, ShardRouter},
};
use leasehold_core::{ErrorKind, Result};
use tokio::time::{Instant, sleep};

use crate::{
    cluster::{Bucket, Kind, SECOND},
    service::Service,
    support::{connect, take},
};

const SERVICE_TIME: Duration = Duration::from_micros(2500);

async fn increment(router: &ShardRouter, number: u32) -> Result<()> {
    let name = number.to_string();
    let handle = async |shard: LocalShard| shard.cell::<u64>(&name)?.update(|count| *count += 1).await;
    router.call(&name, 20 * SECOND, handle, async |_| Ok(Forwarded::NotOwner)).await
}

async fn start(kind: Kind) -> (Service, ShardRouter) {
    let service = Service::new(kind, 64, Bucket::default());
    let router = service.join("a").await.0.await;
    sleep(60 * SECOND).await;
    (service, router)
}

#[tokio::test(start_paused = true)]
async fn burst_of_updates_runs_at_the_rate_of_the_store() {
    for kind in Kind::ALL {
        let (service, router) = start(kind).await;
        // The first burst finds a fast store, and must leave no high limit for the second one.
        for (first, service_time, max_time) in
            [(0, Duration::ZERO, SECOND / 4), (3000, SERVICE_TIME, SERVICE_TIME * 6000 * 11 / 10)]
        {
            service.bucket.set_service_time(service_time);
            let start = Instant::now();
            let results = join_all((first..first + 3000).map(|number| increment(&router, number))).await;
            assert!(results.iter().all(Result::is_ok), "{kind:?}");
            assert!(start.elapsed() < max_time, "{kind:?}: {:?}", start.elapsed());
            sleep(5 * SECOND).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn calls_succeed_soon_after_an_outage_under_load() {
    let (service, router) = start(Kind::Leader).await;
    service.bucket.set_service_time(SERVICE_TIME);
    service.bucket.pause(12 * SECOND);
    let end = Instant::now() + 12 * SECOND;
    // Each call reads and writes, so 120 in a second are 60 % of the capacity.
    let client = |number| {
        let router = router.clone();
        tokio::spawn(async move {
            sleep(SECOND * number / 120).await;
            increment(&router, number).await.err().map(|_| end.elapsed())
        })
    };
    let last_failure = join_all((0..120 * 45).map(client)).await.into_iter().flatten().flatten().max();
    println!("{last_failure:?}");
    assert!(last_failure < Some(15 * SECOND), "{last_failure:?}");
}

#[tokio::test(start_paused = true)]
async fn burst_of_fenced_calls_ends_no_lease_and_no_lock() {
    let service = Service::new(Kind::Leader, 1, Bucket::default());
    let (store, node) = (service.store(), Node::new("a").unwrap());
    let lease = take(&connect(&store, "a").await, "l").await;
    let client = Locks::connect(store.clone(), node).await.unwrap();
    let locks = join_all((0..300).map(|number| client.exclusive(format!("m{number}")).into_future())).await;
    service.bucket.set_service_time(SERVICE_TIME);
    let fenced = lease.fenced(store.clone());
    let puts = join_all((0..3000).map(|number| fenced.put(format!("a{number}"), "v").into_future())).await;
    assert!(puts.iter().all(Result::is_ok));
    let get = async |number: usize| {
        locks[number % 300].as_ref().unwrap().fenced(store.clone())?.get(format!("b{number}")).await
    };
    assert!(join_all((0..6000).map(get)).await.iter().all(Result::is_ok));
}

#[tokio::test(start_paused = true)]
async fn calls_that_were_not_sent_have_a_certain_outcome() {
    let service = Service::new(Kind::Leader, 1, Bucket::default());
    let lease = take(&connect(&service.store(), "a").await, "l").await;
    let fenced = lease.fenced(service.store());
    let cells = Vec::from_iter((0..500).map(|number| fenced.cell::<u8>(number.to_string()).unwrap()));
    join_all(cells.iter().map(|cell| cell.read(|_| ()))).await;
    service.bucket.pause(60 * SECOND);
    let errors = join_all(cells.iter().map(async |cell| cell.update(|it| *it = 1).await.unwrap_err())).await;
    assert!(errors.iter().all(|error| error.kind() == ErrorKind::Fenced));
    assert!((32..100).contains(&errors.iter().filter(|error| error.is_indeterminate()).count()));
}
