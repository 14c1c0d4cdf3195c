//! The limit of the requests of all loads of a router.

use futures_util::{StreamExt, future::join_all, stream};
use leasehold_coordination::{
    Node,
    shards::{LeaderCoordinator, ShardRouter},
};
use leasehold_core::Result;
use leasehold_layers::FaultInjection;
use tokio::time::{Instant, sleep};

use crate::{
    cluster::{Bucket, Kind, SECOND},
    service::{Service, local},
};

// The server answers 125 requests in a second, and each load lists 20 values.
#[tokio::test(start_paused = true)]
async fn loads_that_list_do_not_starve_the_renewals() {
    let service = Service::new(Kind::Leader, 256, Bucket::default());
    let start = async |name| {
        let load = service.join(name).await.0.load(async |shard| {
            let store = shard.store().namespace(shard.id().to_string())?;
            if store.list("").await?.is_empty() {
                join_all((0..20).map(|number| store.put(number.to_string(), "v").into_future())).await;
            }
            Ok(())
        });
        load.await
    };
    let first = start("first").await;
    sleep(60 * SECOND).await;
    assert_eq!(first.status().ready.len(), 256);
    first.shutdown().await.unwrap();
    service.bucket.set_service_time(SECOND / 125);
    let routers = join_all(["a", "b", "c", "d", "e"].map(start)).await;
    sleep(300 * SECOND).await;
    assert_eq!(routers.iter().map(|router| router.status().ready.len()).sum::<usize>(), 256);
    let longest_wait = service.bucket.take_requests().longest_wait;
    assert!(longest_wait < 3 * SECOND, "{longest_wait:?}");
}

#[tokio::test(start_paused = true)]
async fn limit_of_a_load_spares_nested_reads() {
    let service = Service::new(Kind::Leader, 1, Bucket::default());
    let start = service.join("a").await.0.load(async |shard| {
        let (store, start) = (shard.store().clone(), Instant::now());
        let mut reads = stream::iter(0..200).map(|number| store.get(format!("a{number}"))).buffered(200);
        reads.next().await.unwrap()?;
        // The other reads are not polled meanwhile.
        store.get("b").await?;
        assert!(start.elapsed() < SECOND);
        Ok(shard.store().clone())
    });
    let router = start.await;
    let (shard, start) = (local(&router).await, Instant::now());
    let reads = (0..1000).map(|number| shard.state().get(format!("c{number}")));
    assert!(join_all(reads).await.iter().all(Result::is_ok));
    assert!(start.elapsed() < SECOND / 4, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn limit_grows_on_a_distant_store() {
    let service = Service::new(Kind::Leader, 1, Bucket::default());
    let (store, node) = (service.store(), Node::new("a").unwrap());
    let network = FaultInjection::new().latency(SECOND / 2).with_environment(store.environment().clone());
    let shards = LeaderCoordinator::join(store.clone(), node, 1).await.unwrap();
    let start = ShardRouter::start(shards, store.layer(network)).load(async |shard| {
        let start = Instant::now();
        join_all((0..2560).map(|number| shard.store().get(number.to_string()))).await;
        Ok(start.elapsed())
    });
    let time = *local(&start.await).await.state();
    assert!(time < 6 * SECOND, "{time:?}");
}
