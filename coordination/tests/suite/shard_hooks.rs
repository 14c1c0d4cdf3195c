//! Handovers and shutdowns of routers whose programs hang or panic.

use std::{future::pending, panic::resume_unwind, time::Duration};

use futures_util::future::join_all;
use leasehold_coordination::Wait;
use leasehold_core::metrics::v24::set_default_local_recorder;
use leasehold_testkit::CapturedLog;
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use tokio::time::{sleep, timeout};
use tracing::Level;

use crate::{
    cluster::{Bucket, Kind, SECOND},
    service::{Service, assert_agree, keys, local},
};

#[tokio::test(start_paused = true)]
async fn aborted_join_lets_each_hook_save() {
    for kind in Kind::ALL {
        let service = Service::new(kind, 256, Bucket::default());
        let [(a, _), (b, _)] = [service.start("a").await, service.start("b").await];
        sleep(90 * SECOND).await;
        for tenths in (5..30).step_by(4) {
            let (c, _) = service.start("c").await;
            sleep(SECOND * tenths / 10).await;
            c.shutdown().await.unwrap();
            sleep(30 * SECOND).await;
            assert_agree(&[&a, &b]).await;
        }
        assert_eq!(service.calls.lock().iter().filter(|call| call.ends_with("loses")).count(), 0, "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn shutdown_releases_the_shard_if_save_panics() {
    for kind in Kind::ALL {
        let service = Service::new(kind, 1, Bucket::default());
        let (a, network) = service.join("a").await;
        let a = a.save(async |_| {
            sleep(SECOND).await;
            resume_unwind(Box::new(()))
        });
        let a = a.await;
        drop(local(&a).await);
        a.shutdown().await.unwrap();
        network.set_disconnected(true);
        service.start("b").await.0.route("key", Wait::For(3 * SECOND)).await.unwrap();
        assert_eq!(*service.calls.lock(), ["b gains"], "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn cancelled_shutdown_still_leaves_the_cluster() {
    for (kind, is_repeated) in Kind::ALL.into_iter().flat_map(|kind| [(kind, true), (kind, false)]) {
        let service = Service::new(kind, 4, Bucket::default());
        let (a, network) = service.join("a").await;
        let a = a.await;
        sleep(5 * SECOND).await;
        timeout(SECOND / 100, a.shutdown()).await.unwrap_err();
        if is_repeated {
            a.shutdown().await.unwrap()
        } else {
            a.stopped().await
        }
        network.set_disconnected(true);
        assert_eq!(service.store().list("_cluster/members/nodes/").await.unwrap(), [], "{kind:?}");
        let (b, _) = service.start("b").await;
        sleep(3 * SECOND).await;
        assert_agree(&[&b]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn save_that_hangs_does_not_close_its_shard() {
    for kind in Kind::ALL {
        let service = Service::new(kind, 2, Bucket::default());
        let a = service.join("a").await.0.save(|_| pending()).await;
        sleep(5 * SECOND).await;
        let (b, _) = service.start("b").await;
        sleep(20 * SECOND).await;
        assert_agree(&[&a, &b]).await;
        timeout(11 * SECOND, a.shutdown()).await.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn slow_save_ends_if_its_limit_is_raised() {
    let service = Service::new(Kind::Leader, 1, Bucket::default());
    let a = service.join("a").await.0.save_timeout(Duration::MAX).save(async |shard| {
        sleep(100 * SECOND).await;
        shard.store().put("saved", "late").await
    });
    let a = a.await;
    drop(local(&a).await);
    a.shutdown().await.unwrap();
    let (b, _) = service.start("b").await;
    assert_eq!(local(&b).await.store().get("saved").await.unwrap().unwrap(), "late");
}

#[tokio::test(start_paused = true)]
async fn handover_that_waits_is_logged_and_counted() {
    let (recorder, log) = (DebuggingRecorder::new(), CapturedLog::start(Level::WARN));
    let _installed = set_default_local_recorder(&recorder);
    // Each snapshot resets the gauge.
    let change_of_stuck_shards = || {
        let mut metrics = recorder.snapshotter().snapshot().into_vec().into_iter();
        metrics.find(|(key, ..)| key.key().name() == "leasehold_shards_stuck").unwrap().3
    };
    let service = Service::new(Kind::Leader, 1, Bucket::default());
    let a = service.join("a").await.0.drain_timeout(600 * SECOND).await;
    let request = local(&a).await;
    timeout(29 * SECOND, a.shutdown()).await.unwrap_err();
    assert_eq!((change_of_stuck_shards(), log.text()), (DebugValue::Gauge(0.0.into()), String::new()));
    sleep(62 * SECOND).await;
    assert_eq!(change_of_stuck_shards(), DebugValue::Gauge(1.0.into()));
    assert_eq!(log.text().matches("is dropped shard=0 holders=1").count(), 3, "{}", log.text());
    drop(request);
    a.shutdown().await.unwrap();
    assert_eq!(change_of_stuck_shards(), DebugValue::Gauge((-1.0).into()));
}

#[tokio::test(start_paused = true)]
async fn cancelled_move_opens_a_shard_with_a_stuck_request() {
    let service = Service::new(Kind::Leader, 2, Bucket::default());
    let (a, _) = service.start("a").await;
    let _stuck = join_all(keys(2).into_iter().map(|key| a.route(key, Wait::Forever))).await;
    let (b, _) = service.start("b").await;
    sleep(5 * SECOND).await;
    b.shutdown().await.unwrap();
    sleep(35 * SECOND).await;
    assert_agree(&[&a]).await;
}

#[tokio::test(start_paused = true)]
async fn retry_of_a_failed_shutdown_ends() {
    let service = Service::new(Kind::Lease, 1, Bucket::default());
    let (a, network) = service.start("a").await;
    network.set_disconnected(true);
    a.shutdown().await.unwrap_err();
    a.shutdown().await.unwrap();
}
