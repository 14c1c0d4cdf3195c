//! Routers that load and save a state, on paused time.

use std::{
    future::pending,
    panic::resume_unwind,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::future::{join_all, try_join_all};
use leasehold_coordination::{
    Wait,
    shards::{LocalShard, ShardRouter},
};
use leasehold_core::{Error, ErrorKind, Result};
use leasehold_layers::FaultInjection;
use leasehold_testkit::CapturedLog;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tracing::Level;

use crate::{
    cluster::{Bucket, Kind, SECOND},
    service::{Service, assert_agree, keys, local},
};

/// Starts a node that counts in memory, and saves the count at the loss.
async fn counter(service: &Service, name: &str) -> (ShardRouter<AtomicU32>, FaultInjection) {
    let (start, network) = service.join(name).await;
    let start = start
        .load(async |shard| Ok(AtomicU32::new(shard.store().get_json("count").await?.unwrap_or(0))))
        .save(async |shard| shard.store().put_json("count", &shard.state().load(Relaxed)).await);
    (start.await, network)
}

/// Returns the time that a shutdown takes, in whole seconds.
async fn time_shutdown<S>(router: &ShardRouter<S>) -> u64 {
    let start = Instant::now();
    timeout(600 * SECOND, router.shutdown()).await.unwrap().unwrap();
    start.elapsed().as_secs()
}

#[tokio::test(start_paused = true)]
async fn state_is_saved_beside_a_stuck_request() {
    for kind in Kind::ALL {
        let (service, log) = (Service::new(kind, 1, Bucket::default()), CapturedLog::start(Level::WARN));
        let (a, _) = counter(&service, "a").await;
        let stuck = local(&a).await;
        let (b, _) = counter(&service, "b").await;
        let count_late = async {
            sleep(19 * SECOND).await;
            stuck.state().store(7, Relaxed);
            stuck.store().put("key", "late").await.unwrap();
        };
        assert_eq!(tokio::join!(time_shutdown(&a), count_late).0, 20);
        assert_eq!(stuck.store().put("key", "later").await.unwrap_err().kind(), ErrorKind::Fenced);
        assert!(log.text().contains("still holds a LocalShard shard=0"), "{}", log.text());
        sleep(3 * SECOND).await;
        assert_eq!(local(&b).await.state().load(Relaxed), 7);
        assert_eq!(time_shutdown(&b).await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn state_of_an_expired_ownership_serves_no_new_one() {
    for kind in Kind::ALL {
        let service = Service::new(kind, 1, Bucket::default());
        let (a, network) = counter(&service, "a").await;
        let old = local(&a).await;
        old.state().store(7, Relaxed);
        network.set_disconnected(true);
        old.revoked().await;
        network.set_disconnected(false);
        let new = local(&a).await;
        assert_eq!((new.state().load(Relaxed), old.state().load(Relaxed)), (0, 7));
    }
}

#[tokio::test(start_paused = true)]
async fn handover_ends_within_its_limits() {
    for (limits, expected) in [(None, 30), (Some((2 * SECOND, 3 * SECOND)), 5)] {
        let service = Service::new(Kind::Lease, 1, Bucket::default());
        let log = CapturedLog::start(Level::WARN);
        // The order of the calls does not matter.
        let mut start = service.join("a").await.0.save(|_| pending());
        if let Some((drain, save)) = limits {
            start = start.drain_timeout(drain).save_timeout(save);
        }
        let a = start.load(async |_| Ok(1)).await;
        let _stuck = local(&a).await;
        assert_eq!(time_shutdown(&a).await, expected);
        assert!(log.text().contains("its save has not ended in time"), "{}", log.text());
    }
}

#[tokio::test(start_paused = true)]
async fn load_is_cancelled_at_the_loss_and_not_saved() {
    for kind in Kind::ALL {
        let service = Service::new(kind, 40, Bucket::default());
        let a = service.join("a").await.0.load(|_| pending::<Result<()>>()).save(|_| pending()).await;
        let error = a.route("key", Wait::For(5 * SECOND)).await.unwrap_err();
        assert!(error.message().contains("is still loading"), "{error}");
        assert_eq!(time_shutdown(&a).await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn failed_load_is_returned_and_retried_with_a_backoff() {
    for (kind, panics) in [(Kind::Leader, false), (Kind::Lease, true)] {
        let (service, keys) = (Service::new(kind, 4, Bucket::default()), keys(4));
        let (attempts, is_repaired) = (Arc::new(AtomicU32::new(0)), Arc::new(AtomicBool::new(false)));
        let (counted, repaired) = (attempts.clone(), is_repaired.clone());
        let start = service.join("a").await.0.max_loads(1).load(move |shard| {
            let is_damaged = shard.id().get() == 0 && !repaired.load(Relaxed);
            counted.fetch_add(is_damaged.into(), Relaxed);
            async move {
                sleep(SECOND / 10).await;
                match (is_damaged, panics) {
                    (false, _) => Ok(()),
                    (true, false) => Err(Error::new(ErrorKind::Corrupt, "damaged")),
                    (true, true) => resume_unwind(Box::new(())),
                }
            }
        });
        let a = start.await;
        for time in [0, 300] {
            sleep(time * SECOND).await;
            let error = a.route(&keys[0], Wait::Forever).await.unwrap_err();
            assert_eq!(error.kind(), if panics { ErrorKind::Unexpected } else { ErrorKind::Corrupt });
            try_join_all(keys[1..].iter().map(|key| a.route(key, Wait::For(SECOND)))).await.unwrap();
        }
        assert!((15..30).contains(&attempts.load(Relaxed)), "{attempts:?}");
        is_repaired.store(true, Relaxed);
        sleep(31 * SECOND).await;
        assert_agree(&[&a]).await;
    }
}

/// Starts a node with 256 shards whose loads take `time`. Returns the shards whose load has
/// started.
async fn slow_loads(service: &Service, time: Duration) -> (ShardRouter, Arc<Mutex<Vec<u32>>>) {
    let started = Arc::<Mutex<Vec<_>>>::default();
    let recorded = started.clone();
    let start = service.join("a").await.0.load(move |shard| {
        recorded.lock().push(shard.id().get());
        async move {
            sleep(time).await;
            Ok(())
        }
    });
    (start.await, started)
}

#[tokio::test(start_paused = true)]
async fn shards_with_requests_are_loaded_first() {
    let (service, keys) = (Service::new(Kind::Leader, 256, Bucket::default()), keys(256));
    let (a, started) = slow_loads(&service, 10 * SECOND).await;
    sleep(5 * SECOND).await;
    assert_eq!(started.lock().len(), 16);
    // Requests that do not wait come after those that do, and before shards without any.
    for key in &keys[200..231] {
        a.route(key, Wait::Try).await.unwrap_err();
    }
    a.route(&keys[100], Wait::For(16 * SECOND)).await.unwrap();
    sleep(SECOND).await;
    started.lock()[17..].sort_unstable();
    assert_eq!(started.lock()[16..], Vec::from_iter([100].into_iter().chain(200..231)));
    sleep(140 * SECOND).await;
    assert_agree(&[&a]).await;
}

#[tokio::test(start_paused = true)]
async fn slow_loads_continue_and_block_no_others() {
    let service = Service::new(Kind::Leader, 256, Bucket::default());
    let (a, started) = slow_loads(&service, 1000 * SECOND).await;
    for expected in [16, 32, 48] {
        sleep(29 * SECOND).await;
        assert_eq!(started.lock().len(), expected);
    }
    sleep(1400 * SECOND).await;
    assert_agree(&[&a]).await;
    assert_eq!(started.lock().len(), 256);
}

#[tokio::test(start_paused = true)]
async fn loads_on_a_small_server_do_not_starve_the_renewals() {
    for kind in Kind::ALL {
        let service = Service::new(kind, 256, Bucket::small());
        let load = async |shard: LocalShard| {
            try_join_all((0..8).map(|key| shard.store().get(format!("{}/{key}", shard.id())))).await
        };
        let a = service.join("a").await.0.load(load).await;
        let routes = join_all(keys(256).into_iter().map(|key| a.route(key, Wait::For(30 * SECOND)))).await;
        assert!(routes.iter().all(Result::is_ok), "{kind:?}");
    }
}
