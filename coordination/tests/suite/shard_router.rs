//! The router over both coordinators, on paused time.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use leasehold_coordination::{
    FencedStore, Node, TokioClock, Wait,
    membership::{Members, NodeMetadata},
    shards::{LeaderCoordinator, LeaseCoordinator, LocalShard, Route, ShardRouter},
};
use leasehold_core::{ErrorKind, Store};
use leasehold_layers::FaultInjection;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use crate::cluster::{Bucket, Kind, Requests, SECOND};

struct Service {
    kind: Kind,
    shards: u32,
    bucket: Bucket,
    clock: TokioClock,
    /// The calls of the hooks, such as `a gains`.
    calls: Arc<Mutex<Vec<String>>>,
}

impl Service {
    fn new(kind: Kind, shards: u32, bucket: Bucket) -> Self {
        Self { kind, shards, bucket, clock: TokioClock::new(), calls: Arc::default() }
    }

    fn store(&self) -> Store {
        self.bucket.connect(&self.clock).0
    }

    /// Starts a node whose hook for a loss takes a second, and then writes the key `saved/SHARD`.
    async fn start(&self, name: &'static str) -> (ShardRouter, FaultInjection) {
        let (store, network) = self.bucket.connect(&self.clock);
        let (node, metadata) =
            (Node::new(name).unwrap(), NodeMetadata::default().address(format!("{name}:80")));
        let start = match self.kind {
            Kind::Lease => {
                let join = LeaseCoordinator::join(store.clone(), node, self.shards).metadata(metadata);
                ShardRouter::start(join.remove_dead_nodes().await.unwrap(), store)
            }
            Kind::Leader => {
                let join = LeaderCoordinator::join(store.clone(), node, self.shards).metadata(metadata);
                ShardRouter::start(join.remove_dead_nodes().await.unwrap(), store)
            }
        };
        let (gains, losses) = (self.calls.clone(), self.calls.clone());
        let start = start.on_gain(move |_| {
            gains.lock().push(format!("{name} gains"));
            async {}
        });
        let start = start.on_loss(move |shard| {
            let losses = losses.clone();
            async move {
                sleep(SECOND).await;
                let saved = shard.store().put(format!("saved/{}", shard.id()), name).await;
                losses.lock().push(format!("{name} {}", if saved.is_ok() { "saves" } else { "loses" }));
            }
        });
        (start.await, network)
    }
}

async fn local(router: &ShardRouter) -> LocalShard {
    match router.route("key", Wait::For(120 * SECOND)).await.unwrap() {
        Route::Local(shard) => shard,
        route => panic!("{route:?}"),
    }
}

/// Checks that each key has one local route, to which all other routers point.
async fn assert_agree(routers: &[&ShardRouter]) {
    for key in (0..1000).map(|number| number.to_string()) {
        let (mut local, mut remote) = (Vec::new(), Vec::new());
        for router in routers {
            match router.route(&key, Wait::Try).await.unwrap() {
                Route::Local(_) => local.push(format!("{}:80", router.coordinator().node().name())),
                Route::Remote(owner) => remote.push(owner.address().unwrap().to_owned()),
            }
        }
        assert!(local.len() == 1 && remote.iter().all(|it| *it == local[0]), "{key}: {local:?}, {remote:?}");
    }
}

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
        assert!(timeout(100 * SECOND, &mut shutdown).await.is_err());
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
