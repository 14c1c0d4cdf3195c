//! Routers after an outage of the store, and on a slow store.

use std::time::Duration;

use futures_util::{FutureExt, future::join_all};
use leasehold_coordination::{
    Wait,
    membership::Members,
    shards::{Route, ShardRouter},
};
use leasehold_layers::FaultInjection;
use tokio::time::{Instant, sleep};

use crate::{
    cluster::{Bucket, Kind, SECOND},
    service::{Service, assert_agree, keys},
};

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

type Nodes = Vec<(ShardRouter, FaultInjection)>;

async fn start_all(service: &Service) -> Nodes {
    let nodes = join_all(NAMES.map(|name| service.start(name))).await;
    sleep(90 * SECOND).await;
    nodes
}

fn routers(nodes: &Nodes) -> Vec<&ShardRouter> {
    nodes.iter().map(|(router, _)| router).collect()
}

async fn outage(nodes: &Nodes, time: Duration) {
    nodes.iter().for_each(|(_, network)| network.set_disconnected(true));
    sleep(time).await;
    nodes.iter().for_each(|(_, network)| network.set_disconnected(false));
}

fn stopped(nodes: &Nodes) -> usize {
    nodes.iter().filter_map(|(router, _)| router.stopped().now_or_never()).count()
}

#[tokio::test(start_paused = true)]
async fn long_outage_removes_only_dead_nodes() {
    for (kind, has_ages) in Kind::ALL.into_iter().flat_map(|kind| [(kind, false), (kind, true)]) {
        let (service, ttl) = (Service::new(kind, 16, Bucket::with_ages(has_ages)), kind.default_ttl());
        let mut nodes = start_all(&service).await;
        nodes.pop().unwrap().1.set_disconnected(true);
        for ttls in [11, 20, 12] {
            outage(&nodes, ttl * ttls).await;
            sleep(ttl * 4).await;
            assert_eq!(stopped(&nodes), 0, "{kind:?}");
            assert_agree(&routers(&nodes)).await;
        }
        let members = Members::observe(service.store()).await.unwrap().list().await.unwrap().members;
        assert_eq!(members.len(), 4, "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn outage_that_returns_for_moments_removes_no_node() {
    for kind in Kind::ALL {
        let (service, ttl) = (Service::new(kind, 16, Bucket::default()), kind.default_ttl());
        let nodes = start_all(&service).await;
        nodes.iter().for_each(|(_, network)| network.set_disconnected(true));
        for _ in 0..6 {
            sleep(ttl * 11).await;
            nodes[0].1.set_disconnected(false);
            sleep(ttl * 3 / 4).await;
            nodes[0].1.set_disconnected(true);
        }
        outage(&nodes, ttl).await;
        sleep(ttl * 4).await;
        assert_eq!(stopped(&nodes), 0, "{kind:?}");
    }
}

// Lists and deletes succeed, as on a full disk.
#[tokio::test(start_paused = true)]
async fn outage_of_puts_removes_no_node() {
    for kind in Kind::ALL {
        let (service, ttl) = (Service::new(kind, 16, Bucket::default()), kind.default_ttl());
        let nodes = start_all(&service).await;
        service.bucket.set_full(true);
        sleep(ttl * 15).await;
        service.bucket.set_full(false);
        sleep(ttl * 4).await;
        assert_eq!(stopped(&nodes), 0, "{kind:?}");
        assert_agree(&routers(&nodes)).await;
    }
}

// The ages of the store tell it that all others are long dead.
#[tokio::test(start_paused = true)]
async fn node_that_joins_after_an_outage_removes_no_other() {
    for kind in Kind::ALL {
        let (service, ttl) = (Service::new(kind, 16, Bucket::with_ages(true)), kind.default_ttl());
        let nodes = start_all(&service).await;
        let join = async {
            sleep(ttl * 35 / 3).await;
            service.start("f").await
        };
        let ((), _new) = tokio::join!(outage(&nodes, ttl * 12), join);
        sleep(ttl * 4).await;
        assert_eq!(stopped(&nodes), 0, "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn short_lived_nodes_limit_the_records_of_dead_ones() {
    let service = Service::new(Kind::Lease, 1, Bucket::with_ages(true));
    for number in 0..120 {
        let (_router, network) = service.join(&format!("job-{number}")).await;
        sleep(5 * SECOND).await;
        network.set_disconnected(true);
        sleep(60 * SECOND).await;
    }
    let records = service.store().list("_cluster/members/nodes/").await.unwrap().len();
    assert!(records <= 103, "{records}");
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn routers_know_each_owner_in_3_s_after_an_outage() {
    for (kind, has_ages) in [(Kind::Lease, true), (Kind::Lease, false), (Kind::Leader, true)] {
        let service = Service::new(kind, 256, Bucket::with_ages(has_ages));
        let nodes = start_all(&service).await;
        for (seconds, hangs) in [(40, false), (25, false), (60, true)] {
            if hangs {
                service.bucket.pause(seconds * SECOND);
                sleep(seconds * SECOND).await;
            } else {
                outage(&nodes, seconds * SECOND).await;
            }
            let lag = longest_lag(&routers(&nodes), 70 * SECOND).await;
            assert!(lag <= 3 * SECOND, "{kind:?}, ages: {has_ages}, after {seconds} s: {lag:?}");
            assert_agree(&routers(&nodes)).await;
        }
    }
}

// The server needs 5 s for one read of all leases by each node.
#[tokio::test(start_paused = true)]
async fn routes_follow_a_shutdown_on_a_small_server() {
    let service = Service::new(Kind::Lease, 256, Bucket::small());
    let mut nodes = start_all(&service).await;
    let (old, _) = nodes.remove(0);
    let others = routers(&nodes);
    let (stop, stopped) = tokio::join!(longest_lag(&others, 40 * SECOND), old.shutdown());
    stopped.unwrap();
    assert!(stop <= 10 * SECOND, "{stop:?}");
    assert_agree(&others).await;
}

#[tokio::test(start_paused = true)]
async fn routes_follow_a_shutdown_after_a_slow_period() {
    let service = Service::new(Kind::Lease, 256, Bucket::default());
    let mut nodes = start_all(&service).await;
    // After this change, each node reads all leases on the slow store.
    service.bucket.set_service_time(SECOND / 100);
    nodes.push(service.start("f").await);
    sleep(20 * SECOND).await;
    service.bucket.set_service_time(Duration::ZERO);
    let (old, _) = nodes.remove(0);
    let others = routers(&nodes);
    let (lag, stopped) = tokio::join!(longest_lag(&others, 70 * SECOND), old.shutdown());
    stopped.unwrap();
    assert!(lag <= 4 * SECOND, "{lag:?}");
}

/// Returns the longest part of `time` in which a shard had one owner, and a router did not know it.
async fn longest_lag(routers: &[&ShardRouter], time: Duration) -> Duration {
    let keys = keys(routers[0].coordinator().count());
    let (mut unknown_since, mut longest) = (vec![None; keys.len()], Duration::ZERO);
    for _ in 0..time.as_secs() * 5 {
        for (key, since) in keys.iter().zip(&mut unknown_since) {
            let (mut owner, mut named) = (None, Vec::new());
            for router in routers {
                match router.route(key, Wait::Try).await {
                    Ok(Route::Local(_)) => owner = Some(router.coordinator().node().name()),
                    Ok(Route::Remote(peer)) => named.push(peer),
                    Err(_) => {}
                }
            }
            let is_known = |owner| 1 + named.iter().filter(|it| it.name() == owner).count() == routers.len();
            let unknown = owner.filter(|owner| !is_known(*owner));
            *since = unknown.map(|it| since.filter(|(last, _)| *last == it).unwrap_or((it, Instant::now())));
            longest = since.iter().map(|(_, since)| since.elapsed()).fold(longest, Ord::max);
        }
        sleep(SECOND / 5).await;
    }
    longest
}
