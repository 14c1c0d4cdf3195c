//! Requests that a router brings to their owner, and the status of its shards.

use std::{
    collections::BTreeMap,
    future::pending,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use futures_util::future::join_all;
use leasehold_coordination::{
    Node,
    shards::{Forwarded, LeaderCoordinator, LocalShard, Peer, ShardId, ShardRouter},
};
use leasehold_core::{Error, ErrorKind, Result, metrics::v24::set_default_local_recorder};
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::{
    cluster::{Bucket, Kind, SECOND},
    service::{Service, keys},
};

const TIMEOUT: Duration = Duration::from_secs(20);

async fn increment(shard: LocalShard, key: &str) -> Result<u64> {
    let next = |count: &mut u64| std::mem::replace(count, *count + 1);
    shard.cell(key)?.update(next).await
}

#[tokio::test(start_paused = true)]
async fn calls_in_a_rolling_restart_each_run_once() {
    for kind in Kind::ALL {
        let (service, has_ended) = (Service::new(kind, 64, Bucket::default()), AtomicBool::new(false));
        let nodes = Mutex::new(BTreeMap::new());
        let start = async |name: &'static str| {
            let router = service.join(name).await.0.await;
            nodes.lock().insert(name, router);
        };
        join_all(["a", "b", "c", "entry"].map(start)).await;
        let forward = async |owner: Peer, key: &str| {
            let Some(router) = nodes.lock().get(owner.name()).cloned() else {
                return Ok(Forwarded::ConnectFailed);
            };
            let Some(shard) = router.local(key)? else { return Ok(Forwarded::NotOwner) };
            increment(shard, key).await.map(Forwarded::Response)
        };
        let client = async |key: String| {
            let entry = nodes.lock()["entry"].clone();
            for expected in (0..).take_while(|_| !has_ended.load(Relaxed)) {
                let call =
                    entry.call(&key, TIMEOUT, |shard| increment(shard, &key), |owner| forward(owner, &key));
                assert_eq!(call.await.unwrap(), expected, "{kind:?}");
                sleep(SECOND / 2).await;
            }
        };
        let restart = async {
            for (old, new) in [("a", "d"), ("b", "e"), ("c", "f")] {
                sleep(10 * SECOND).await;
                let router = nodes.lock()[old].clone();
                router.shutdown().await.unwrap();
                nodes.lock().remove(old);
                start(new).await;
            }
            sleep(10 * SECOND).await;
            has_ended.store(true, Relaxed);
        };
        tokio::join!(restart, join_all(keys(64).into_iter().map(client)));
    }
}

/// Returns the owner of the only shard, and another node.
async fn owner_and_other() -> (ShardRouter, ShardRouter) {
    let service = Service::new(Kind::Leader, 1, Bucket::default());
    let owner = service.join("a").await.0.await;
    sleep(10 * SECOND).await;
    let other = service.join("b").await.0.await;
    sleep(10 * SECOND).await;
    (owner, other)
}

#[tokio::test(start_paused = true)]
async fn call_repeats_only_what_has_not_started() {
    let (_owner, other) = owner_and_other().await;
    let unavailable = || Error::new(ErrorKind::Unavailable, "the connection broke");
    for (response, repeats) in
        [(Ok(Forwarded::NotOwner), true), (Ok(Forwarded::ConnectFailed), true), (Err(unavailable()), false)]
    {
        let (attempts, start) = (AtomicU64::new(0), Instant::now());
        let forward = async |_| {
            attempts.fetch_add(1, Relaxed);
            response.clone()
        };
        let error = other.call("k", TIMEOUT, async |_| Ok(()), forward).await.unwrap_err();
        assert!(error.is_retryable() && start.elapsed() <= TIMEOUT, "{error}");
        assert_eq!((attempts.into_inner() > 1, start.elapsed() + SECOND > TIMEOUT), (repeats, repeats));
    }
}

#[tokio::test(start_paused = true)]
async fn call_that_runs_at_its_deadline_has_an_unknown_outcome() {
    let (owner, other) = owner_and_other().await;
    for router in [owner, other] {
        let start = Instant::now();
        let error: Error =
            router.call("k", TIMEOUT, |_| pending::<Result<()>>(), |_| pending()).await.unwrap_err();
        assert_eq!(
            (error.kind(), error.is_indeterminate(), start.elapsed()),
            (ErrorKind::Timeout, true, TIMEOUT)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn status_and_gauges_name_the_state_of_each_shard() {
    let recorder = DebuggingRecorder::new();
    let _installed = set_default_local_recorder(&recorder);
    let gauge = |state: &str| {
        let mut metrics = recorder.snapshotter().snapshot().into_vec().into_iter();
        metrics.find(|(key, ..)| key.key().labels().any(|label| label.value() == state)).unwrap().3
    };
    let service = Service::new(Kind::Leader, 4, Bucket::default());
    let start = service.join("a").await.0.load(async |shard| match shard.id().get() {
        0 => Err(Error::new(ErrorKind::Corrupt, "damaged")),
        1 => pending().await,
        _ => Ok(()),
    });
    let a = start.await;
    assert_eq!((a.status().unrouted.len(), a.status().is_ready()), (4, false));
    sleep(10 * SECOND).await;
    let (status, keys) = (a.status(), keys(4));
    assert_eq!(
        (&status.loading[..], &status.ready[..]),
        (&[ShardId::new(1)][..], &[2, 3].map(ShardId::new)[..])
    );
    assert!(status.is_ready() && status.failed[0].0.get() == 0 && status.failed[0].1.message() == "damaged");
    assert!(a.local(&keys[0]).is_err() && a.local(&keys[1]).unwrap().is_none());
    for (state, count) in [("ready", 2.0), ("loading", 1.0), ("failed", 1.0), ("unrouted", 0.0)] {
        // Each snapshot resets the gauges.
        sleep(2 * SECOND).await;
        assert_eq!(gauge(state), DebugValue::Gauge(count.into()), "{state}");
    }
    let _b = service.join("b").await.0.await;
    sleep(10 * SECOND).await;
    assert_eq!(a.status().remote.len(), 2);
    a.shutdown().await.unwrap();
    assert!(!a.status().is_ready() && a.local(&keys[2]).unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn handlers_that_call_each_other_delay_no_handover() {
    for kind in Kind::ALL {
        let (service, keys) = (Service::new(kind, 2, Bucket::default()), keys(2));
        let router = service.join("a").await.0.await;
        sleep(60 * SECOND).await;
        let call = async |own: &str, other: &str| {
            let shard = router.local(own).unwrap().unwrap();
            let call = async |key| {
                shard
                    .call(key, TIMEOUT, |shard| increment(shard, key), async |_| Ok(Forwarded::NotOwner))
                    .await
            };
            call(other).await.unwrap();
            shard.revoked().await;
            sleep(SECOND).await;
            // Its own shard still serves it.
            assert_eq!(call(own).await.unwrap(), 1);
            call(other).await.unwrap_err()
        };
        let stop = async {
            sleep(SECOND).await;
            router.shutdown().await.unwrap();
        };
        let start = Instant::now();
        let (first, second, ()) = tokio::join!(call(&keys[0], &keys[1]), call(&keys[1], &keys[0]), stop);
        assert!(first.is_retryable() && second.is_retryable() && start.elapsed() < 3 * SECOND, "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn node_without_its_store_is_not_ready_and_stops_in_time() {
    for kind in Kind::ALL {
        let service = Service::new(kind, 4, Bucket::default());
        let (a, b) = (service.join("a").await.0.await, service.join("b").await.0.await);
        sleep(90 * SECOND).await;
        assert!(a.status().is_ready() && b.status().is_ready());
        service.bucket.pause(1000 * SECOND);
        let start = Instant::now();
        b.shutdown().await.unwrap_err();
        assert!(start.elapsed() < kind.default_ttl() + 10 * SECOND, "{kind:?}: {:?}", start.elapsed());
        sleep(600 * SECOND).await;
        assert!(!a.status().is_ready(), "{kind:?}");
        sleep(500 * SECOND).await;
        assert!(a.status().is_ready(), "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn observer_is_not_ready_after_all_owners_have_died() {
    let service = Service::new(Kind::Leader, 4, Bucket::default());
    let (start, network) = service.join("a").await;
    let join = LeaderCoordinator::join(service.store(), Node::new("b").unwrap(), 4).observer();
    let (_owner, observer) = (start.await, ShardRouter::start(join.await.unwrap(), service.store()).await);
    sleep(60 * SECOND).await;
    assert!(observer.status().is_ready());
    network.set_disconnected(true);
    sleep(60 * SECOND).await;
    assert!(!observer.status().is_ready());
}
