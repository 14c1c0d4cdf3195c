//! The router over both coordinators, on paused time.

use std::time::Duration;

use futures_util::{StreamExt, future::join_all, stream};
use leasehold_coordination::{FencedStore, Wait, membership::Members, shards::Route};
use leasehold_core::ErrorKind;
use tokio::time::{sleep, timeout};

use crate::{
    cluster::{Bucket, Kind, Requests, SECOND},
    service::{Service, assert_agree, keys, local},
};

#[tokio::test(start_paused = true)]
async fn routes_follow_joins_shutdowns_and_kills() {
    for kind in Kind::ALL {
        let service = Service::new(kind, 256, Bucket::with_ages(true));
        let [(a, network_of_a), (b, network_of_b), (c, _), (d, _)] = [
            service.start("a").await,
            service.start("b").await,
            service.start("c").await,
            service.start("d").await,
        ];
        sleep(120 * SECOND).await;
        service.bucket.take_requests();
        assert_agree(&[&a, &b, &c, &d]).await;
        assert_eq!(service.bucket.take_requests().gets, 0);

        a.shutdown().await.unwrap();
        network_of_a.set_disconnected(true);
        assert_eq!(a.route("key", Wait::Forever).await.unwrap_err().kind(), ErrorKind::Unavailable);
        sleep(4 * SECOND).await;
        assert_agree(&[&b, &c, &d]).await;

        sleep(120 * SECOND).await;
        network_of_b.set_disconnected(true);
        sleep(kind.default_ttl() + 6 * SECOND).await;
        assert_agree(&[&c, &d]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn routes_recover_from_lost_signals() {
    for kind in Kind::ALL {
        let service = Service::new(kind, 64, Bucket::losing_signals());
        let [(a, _), (b, _)] = [service.start("a").await, service.start("b").await];
        sleep(600 * SECOND).await;
        let (c, _) = service.start("c").await;
        sleep(60 * SECOND).await;
        assert_agree(&[&a, &b, &c]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn reads_of_leases_do_not_flood_a_small_server() {
    let service = Service::new(Kind::Lease, 256, Bucket::small());
    let mut routers = Vec::new();
    for names in [&["a", "b", "c", "d", "e"][..], &["f", "g", "h"]] {
        routers.extend(join_all(names.iter().map(|name| service.start(name))).await);
        sleep(90 * SECOND).await;
        assert_agree(&Vec::from_iter(routers.iter().map(|(router, _)| router))).await;
    }
    let wait = service.bucket.take_requests().longest_wait;
    assert!(wait < SECOND * 3 / 2, "{wait:?}");
    assert!(!service.calls.lock().iter().any(|call| call.ends_with("loses")));
}

#[tokio::test(start_paused = true)]
async fn idle_router_of_leases_reads_seldom() {
    let service = Service::new(Kind::Lease, 16, Bucket::default());
    let _node = service.start("a").await;
    sleep(300 * SECOND).await;
    service.bucket.take_requests();
    sleep(640 * SECOND).await;
    // One read a second for the signal, one in 4 s for the routes, and one for each heartbeat.
    let Requests { gets, lists, .. } = service.bucket.take_requests();
    assert!(gets <= 640 + 160 + 100 && lists <= 640 / 15 + 1, "{gets} gets and {lists} lists");
}

#[tokio::test(start_paused = true)]
async fn shutdown_waits_for_requests_and_hooks() {
    for kind in Kind::ALL {
        let service = Service::new(kind, 1, Bucket::default());
        let (a, network) = service.start("a").await;
        let request = local(&a).await;
        let (b, _) = service.start("b").await;
        let mut shutdown = Box::pin(a.shutdown());
        assert!(timeout(15 * SECOND, &mut shutdown).await.is_err());
        request.revoked().await;
        assert_eq!(a.route("key", Wait::For(SECOND)).await.unwrap_err().kind(), ErrorKind::Unavailable);
        request.store().put("key", "late").await.unwrap();
        assert_eq!(*service.calls.lock(), ["a gains"]);

        drop(request);
        shutdown.await.unwrap();
        network.set_disconnected(true);
        sleep(3 * SECOND).await;
        assert_eq!(*service.calls.lock(), ["a gains", "a saves", "b gains"]);
        assert_eq!(local(&b).await.store().get("key").await.unwrap().unwrap(), "late");
    }
}

#[tokio::test(start_paused = true)]
async fn request_that_hangs_does_not_block_an_expired_shard() {
    for kind in Kind::ALL {
        let service = Service::new(kind, 1, Bucket::default());
        let (a, network) = service.start("a").await;
        let request = local(&a).await;
        network.set_disconnected(true);
        request.revoked().await;
        network.set_disconnected(false);
        assert!(local(&a).await.token() > request.token() && !request.is_valid());
        assert_eq!(*service.calls.lock(), ["a gains", "a loses", "a gains"]);
    }
}

#[tokio::test(start_paused = true)]
async fn dead_node_is_removed_and_its_router_stops() {
    for kind in Kind::ALL {
        let service = Service::new(kind, 4, Bucket::default());
        let [(a, network), (_b, _)] = [service.start("a").await, service.start("b").await];
        let members = Members::observe(service.store()).await.unwrap();
        sleep(10 * SECOND).await;
        network.set_disconnected(true);
        for expected in [2, 1] {
            sleep(kind.default_ttl() * 7).await;
            assert_eq!(members.list().await.unwrap().members.len(), expected, "{kind:?}");
        }
        network.set_disconnected(false);
        timeout(60 * SECOND, a.stopped()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn dropped_router_releases_its_shards() {
    for kind in Kind::ALL {
        let service = Service::new(kind, 1, Bucket::default());
        let (a, _) = service.start("a").await;
        let request = local(&a).await;
        drop(a);
        timeout(Duration::from_millis(10), request.revoked()).await.unwrap();
        assert_eq!(request.store().put("key", "late").await.unwrap_err().kind(), ErrorKind::Fenced);
    }
}

#[tokio::test(start_paused = true)]
async fn fenced_namespaces_share_the_queue_and_keep_keys_apart() {
    let service = Service::new(Kind::Leader, 1, Bucket::default());
    let (a, _) = service.start("a").await;
    let shard = local(&a).await;
    service.bucket.take_requests();
    let add = async |number: u32| match number % 3 {
        0 => shard.store().namespace("one")?.increment("count", 1).await,
        1 => shard.store().increment("one/count", 1).await,
        _ => shard.store().namespace("two")?.increment("count", 1).await,
    };
    assert!(join_all((0..30).map(add)).await.iter().all(Result::is_ok));
    // The others are renewals and heartbeats.
    assert!(service.bucket.take_requests().puts < 40);
    for (key, count) in [("one/count", "20"), ("two/count", "10")] {
        let record = FencedStore::read_unfenced(&service.store(), key).await.unwrap().unwrap();
        assert_eq!((record.token, record.value.unwrap()), (shard.token(), count.into()));
    }
}

#[tokio::test(start_paused = true)]
async fn writers_that_are_not_polled_block_no_other() {
    let service = Service::new(Kind::Leader, 1, Bucket::default());
    let (a, _) = service.start("a").await;
    let shard = local(&a).await;
    let add = || shard.store().increment("count", 1);
    let mut sums = stream::iter(0..40).map(|_| add()).buffered(16);
    let run = async {
        while let Some(sum) = sums.next().await {
            sum.unwrap();
            add().await.unwrap();
        }
    };
    timeout(100 * SECOND, run).await.unwrap();
    assert_eq!(add().await.unwrap(), 81);
}

#[tokio::test(start_paused = true)]
async fn shards_of_a_router_share_one_limit_of_versions() {
    let service = Service::new(Kind::Leader, 2, Bucket::default());
    let (a, _) = service.start("a").await;
    let mut stores = Vec::new();
    for key in keys(2) {
        let Route::Local(shard) = a.route(&key, Wait::Forever).await.unwrap() else { panic!("remote") };
        stores.push(shard.store().namespace(key).unwrap());
    }
    let put_all = async |store: &FencedStore, keys| {
        let put = async |number: u32| store.put(number.to_string(), "").await.unwrap();
        stream::iter(0..keys).for_each_concurrent(256, put).await;
    };
    put_all(&stores[0], 33_000).await;
    put_all(&stores[1], 33_000).await;
    service.bucket.take_requests();
    // A put reads its key only if the version was evicted.
    put_all(&stores[0], 3_200).await;
    let gets = service.bucket.take_requests().gets;
    assert!((100..400).contains(&gets), "{gets}");
}

#[tokio::test(start_paused = true)]
async fn old_ownership_cannot_use_the_versions_of_the_new_one() {
    let service = Service::new(Kind::Leader, 1, Bucket::default());
    let (a, network) = service.start("a").await;
    let old = local(&a).await;
    network.set_disconnected(true);
    old.revoked().await;
    network.set_disconnected(false);
    local(&a).await.store().put("key", "new").await.unwrap();
    let late = old.store().without_local_expiry_check().put("key", "old").await;
    assert_eq!(late.unwrap_err().kind(), ErrorKind::Fenced);
}
