//! Clusters of real sizes: each shard gets an owner in time, at the documented price.

use std::time::Duration;

use futures_util::future::join_all;
use leasehold_coordination::{Leases, Node, TokioClock};
use leasehold_core::metrics::v24::set_default_local_recorder;
use leasehold_testkit::effort;
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use tokio::time::sleep;

use crate::cluster::{Bucket, Cluster, Kind, Requests, SECOND};

#[tokio::test(start_paused = true)]
async fn each_shard_gets_an_owner_around_each_batch_limit() {
    // The limits are 16 moves, 128 concurrent requests, and 4,096 cached leases.
    for shards in [15, 16, 17, 127, 128, 129, 256, 387] {
        for kind in Kind::ALL {
            let mut cluster = Cluster::start(kind, Bucket::default(), shards, 3).await;
            cluster.stop(&cluster.pick(true).await).await;
            assert!(cluster.settle().await <= 3 * SECOND, "{kind:?} with {shards} shards");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_of_4096_shards_gets_an_owner() {
    for kind in Kind::ALL {
        // A leader moves 16 shards at a time, so the last node must not wait for its share.
        let nodes = if kind == Kind::Lease || effort::is_full() { 3 } else { 1 };
        let mut cluster = Cluster::start(kind, Bucket::default(), 4096, nodes).await;
        cluster.join().await;
        while cluster.nodes() > 1 {
            sleep(5 * SECOND).await;
            cluster.stop(&cluster.pick(true).await).await;
        }
        let gap = cluster.settle().await;
        assert!(gap <= 5 * SECOND, "{kind:?}: {gap:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn dead_node_with_over_4096_leases_is_replaced() {
    let mut cluster = Cluster::start(Kind::Lease, Bucket::default(), 4200, 1).await;
    cluster.kill("node-1");
    cluster.join().await;
    assert!(cluster.settle().await <= 65 * SECOND);
}

/// Stops, starts and kills followers and leaders, and checks the longest time without an owner.
async fn check_handovers(kind: Kind, shards: u32, nodes: u32, rounds: u32) {
    let (ttl, rounds) = (kind.default_ttl(), if effort::is_full() { rounds * 5 } else { rounds });
    let (mut stop, mut join, mut kills) = (Duration::ZERO, Duration::ZERO, [Duration::ZERO; 2]);
    for (has_ages, kill) in [true, false].into_iter().zip(&mut kills) {
        let mut cluster = Cluster::start(kind, Bucket::with_ages(has_ages), shards, nodes).await;
        // The polls of an idle node are rare, and each event meets another phase of them.
        let mut phases = fastrand::Rng::with_seed(shards.into());
        let mut idle = || sleep(ttl / 2 + ttl.mul_f64(phases.f64() / 2.0));
        for round in 0..rounds {
            let is_leader = (round % 2 == 0) == has_ages;
            cluster.drain_time = Duration::from_millis(u64::from(round % 3) * 200);
            idle().await;
            cluster.stop(&cluster.pick(is_leader).await).await;
            stop = stop.max(cluster.settle().await);
            idle().await;
            cluster.join().await;
            join = join.max(cluster.settle().await);
            idle().await;
            cluster.kill(&cluster.pick(is_leader).await);
            *kill = cluster.settle().await.max(*kill);
            cluster.join().await;
            join = join.max(cluster.settle().await);
        }
    }
    let [kill, without_ages] = kills;
    let times = format!("stop {stop:.1?}, join {join:.1?}, kill {kill:.1?}, without ages {without_ages:.1?}");
    println!("{kind:?}, {shards} shards on {nodes} nodes: {times}");
    assert!(stop.max(join) <= 3 * SECOND, "{times}");
    assert!(kill <= ttl + 5 * SECOND && without_ages <= 2 * ttl + 5 * SECOND, "{times}");
}

#[tokio::test(start_paused = true)]
async fn handovers_of_64_shards_with_a_leader_are_fast() {
    check_handovers(Kind::Leader, 64, 3, 6).await;
}

#[tokio::test(start_paused = true)]
async fn handovers_of_64_leases_are_fast() {
    check_handovers(Kind::Lease, 64, 3, 6).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn handovers_of_1024_shards_with_a_leader_are_fast() {
    check_handovers(Kind::Leader, 1024, 10, 1).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn handovers_of_1024_leases_are_fast() {
    check_handovers(Kind::Lease, 1024, 10, 1).await;
}

#[tokio::test(start_paused = true)]
async fn metric_counts_the_shards_of_each_node() {
    for kind in Kind::ALL {
        let recorder = DebuggingRecorder::new();
        let _installed = set_default_local_recorder(&recorder);
        let _cluster = Cluster::start(kind, Bucket::default(), 6, 2).await;
        let metrics = recorder.snapshotter().snapshot().into_vec().into_iter();
        let gauges = metrics.filter(|(key, ..)| key.key().name() == "leasehold_shards_owned");
        let three = || DebugValue::Gauge(3.0.into());
        assert_eq!(Vec::from_iter(gauges.map(|(.., value)| value)), [three(), three()]);
    }
}

// Nodes of 0.1.2 send no signals either.
#[tokio::test(start_paused = true)]
async fn lost_signals_only_delay_a_handover() {
    for kind in Kind::ALL {
        let mut cluster = Cluster::start(kind, Bucket::losing_signals(), 64, 3).await;
        for is_leader in [false, true] {
            sleep(60 * SECOND).await;
            cluster.stop(&cluster.pick(is_leader).await).await;
            cluster.settle().await;
            cluster.join().await;
            let gap = cluster.settle().await;
            assert!(gap <= kind.default_ttl() / 2 + 2 * SECOND, "{kind:?}: {gap:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn node_that_waits_for_a_stuck_shard_reads_seldom() {
    let mut cluster = Cluster::start(Kind::Lease, Bucket::default(), 64, 1).await;
    cluster.drain_time = 3600 * SECOND;
    cluster.join().await;
    cluster.settle().await;
    cluster.join().await;
    sleep(120 * SECOND).await;
    cluster.bucket.take_requests();
    sleep(60 * SECOND).await;
    // Three nodes poll the signal and send heartbeats, and one reads the leases four times.
    let gets = cluster.bucket.take_requests().gets;
    assert!((3 * 60 + 3 * 40..3 * 70 + 5 * 64).contains(&gets), "{gets}");
}

#[tokio::test(start_paused = true)]
async fn idle_clusters_have_the_documented_price() {
    let large = effort::is_full().then_some((10, 1024, [145.0, 1600.0]));
    for (nodes, shards, limits) in [(3, 16, [55.0, 36.0]), (3, 256, [55.0, 395.0])].into_iter().chain(large) {
        for (kind, limit) in Kind::ALL.into_iter().zip(limits) {
            let cluster = Cluster::start(kind, Bucket::with_ages(true), shards, nodes).await;
            sleep(60 * SECOND).await;
            cluster.bucket.take_requests();
            sleep(300 * SECOND).await;
            let Requests { gets, puts, lists, .. } = cluster.bucket.take_requests();
            let price = (f64::from(puts + lists) * 5.0 + f64::from(gets) * 0.4) * 43_200.0 / 5e6;
            println!("{kind:?}, {shards} shards on {nodes} nodes: ${price:.2} a month");
            assert!(price <= limit, "{gets} gets, {puts} puts and {lists} lists in five minutes");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_fenced_increments_need_two_requests_each() {
    let bucket = Bucket::default();
    let (store, _) = bucket.connect(&TokioClock::new());
    let leases = Leases::connect(store.clone(), Node::new("a").unwrap()).await.unwrap();
    let lease = leases.acquire("l").ttl("1h".parse().unwrap()).await.unwrap();
    let fenced = lease.fenced(store);
    bucket.take_requests();
    let sums = join_all((0..256).map(async |_| fenced.clone().increment("count", 1).await.unwrap())).await;
    assert_eq!(sums, Vec::from_iter(1..=256));
    let Requests { gets, puts, .. } = bucket.take_requests();
    assert_eq!((gets, puts), (256, 256));
}
