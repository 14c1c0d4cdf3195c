//! Locks, tenants and metrics in a service that does bulk work.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use leasehold::{
    Body, Store,
    coordination::{Locks, Node, Ttl},
    layers::{Batch, Cache, Compress, FaultInjection, Geo, Metrics, Mirror, OperationKind, Tiered},
    memory::Memory,
};

fn memory() -> Store {
    Store::new(Memory::new())
}

async fn connect(store: &Store, node: &str) -> Locks {
    let ttl = Ttl::new(Duration::from_secs(60)).unwrap();
    Locks::connect(store.clone(), Node::new(node).unwrap()).ttl(ttl).await.unwrap()
}

#[cfg(all(unix, feature = "remote"))]
#[tokio::test]
async fn lock_works_beside_a_load_that_saturates_all_limits() {
    use leasehold::{
        fs::Fs,
        layers::Limit,
        remote::{Remote, StoreServer},
        s3::S3,
    };

    let directory = tempfile::tempdir().unwrap();
    let s3 = leasehold_s3_server::S3Server::new(memory()).anonymous().bucket("bucket");
    let s3 = s3.bind("127.0.0.1:0").await.unwrap();
    let bucket = S3::bucket("bucket").region("us-east-1").endpoint(s3.url()).anonymous();
    for stored in [
        Store::new(Fs::open(directory.path()).create(true).await.unwrap()),
        Store::new(bucket.await.unwrap()),
    ] {
        let (limit, calls) = (|| Limit::new().max_concurrent(2).per_second(100, 10), Metrics::new());
        let served = stored.layer(calls.clone()).layer(limit().max_wait(Duration::MAX));
        let server = StoreServer::new(served).anonymous().bind("127.0.0.1:0").await.unwrap();
        let remote = Store::new(Remote::connect([server.address().to_string()]).await.unwrap());
        let batch = Batch::group_commit();
        let store = remote.clone().layer(limit().max_wait(Duration::MAX)).layer(batch.clone());

        // Two streams without an end occupy the server, so none of the other writes can finish.
        let endless = |key| remote.put(key, Body::from_stream(stream::pending().boxed(), None)).into_future();
        let bulk = async {
            leasehold_testkit::wait_until("the streams run", || {
                calls.snapshot().requests(OperationKind::Put) == 2
            })
            .await;
            let puts = (0..5_000).map(|key| store.put(key.to_string(), "v").into_future());
            let lock = async {
                let locks = connect(&store, "service").await;
                locks.exclusive("job").await.unwrap().release().await.unwrap();
                locks.close().await.unwrap();
            };
            tokio::select! {
                biased;
                _ = futures_util::future::join_all(puts) => panic!("the load has ended"),
                () = lock => {}
            }
        };
        tokio::select! {
            _ = futures_util::future::join(endless("a"), endless("b")) => panic!("the streams have ended"),
            ended = tokio::time::timeout(Duration::from_secs(40), bulk) => ended.unwrap(),
        }
    }
}

#[tokio::test]
async fn lock_is_released_after_the_batch_is_closed() {
    let batch = Batch::group_commit();
    let locks = connect(&memory().layer(batch.clone()), "service").await;
    let lock = locks.exclusive("job").await.unwrap();
    batch.close().await.unwrap();
    lock.release().await.unwrap();
}

#[tokio::test]
async fn deleted_tenant_keeps_its_locks() {
    let store = memory();
    let tenant = store.namespace("acme").unwrap();
    let locks = connect(&tenant, "first").await;
    let _lock = locks.exclusive("job").await.unwrap();
    assert!(tenant.put_many((0..2_500).map(|key| (format!("k/{key}"), "v"))).await.iter().all(Result::is_ok));
    store.put("acme-2", "v").await.unwrap();
    assert_eq!(tenant.list("").without_internal().limit(1).await.unwrap()[0].key.as_str(), "k/0");
    assert_eq!(tenant.list("").without_internal().delimiter('/').await.unwrap().len(), 1);

    assert_eq!(store.delete_prefix("acme/").await.unwrap(), 2_500);
    assert_eq!(store.list("").without_internal().await.unwrap().len(), 1);
    assert_eq!(connect(&tenant, "second").await.observe("job").await.unwrap().unwrap().holders.len(), 1);
}

#[tokio::test]
async fn tier_run_uploads_each_value_once_to_a_slow_replica() {
    const VALUES: u64 = 60;
    const VALUE_BYTES: u64 = 100_000;
    let uploads = Metrics::new();
    let slow = FaultInjection::seeded(1).delay(1.0, Duration::from_millis(100)).only([OperationKind::Put]);
    let cold = Mirror::new(memory()).copy(memory().layer(slow).layer(uploads.clone())).open().await.unwrap();
    let tiered = Tiered::new(memory(), cold.store().clone()).min_idle(Duration::ZERO).min_bytes(1);
    let tiered = tiered.open().await.unwrap();
    for key in 0..VALUES {
        tiered.store().put(key.to_string(), vec![key as u8; VALUE_BYTES as usize]).await.unwrap();
    }
    assert_eq!(tiered.run().await.unwrap().moved, VALUES);
    assert_eq!(uploads.snapshot().bytes_in / VALUE_BYTES, VALUES);
}

#[tokio::test]
async fn whole_stack_has_a_short_debug_form() {
    let geo = Geo::at("eu").region("eu", memory()).region("us", memory()).open().await.unwrap();
    let tiered = Tiered::new(memory(), geo.store().clone()).open().await.unwrap();
    let store = tiered.store().clone().layer(Batch::group_commit());
    let store = store.layer("lz4".parse::<Compress>().unwrap()).layer(Cache::revalidate(1 << 20));
    assert!(format!("{store:?}").len() < 1_500, "{store:?}");
}
