//! The requests of processes that have waited for a minute, on a store without notifications.

use std::time::Duration;

use leasehold_coordination::{Elections, Locks, Node, TokioClock};
use tokio::time::{Instant, sleep};

use crate::support::Probe;

const MINUTE: Duration = Duration::from_secs(60);

/// Checks that each process sends at most 60 requests a minute, on average.
async fn expect_few_requests(probes: &[Probe]) {
    const MINUTES: u32 = 60;
    sleep(MINUTE).await;
    for probe in probes {
        probe.take();
    }
    sleep(MINUTES * MINUTE).await;
    for counts in probes.iter().map(Probe::take) {
        assert!(counts.gets + counts.puts + counts.other <= 60 * MINUTES as usize, "{counts:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn waiters_for_a_lock_send_a_request_a_second() {
    let (probe, clock) = (Probe::new(), TokioClock::new());
    let connect = async |probe: &Probe| {
        let locks = Locks::connect(probe.store().with_clock(clock.clone()), Node::new("node").unwrap());
        locks.await.unwrap()
    };
    let lock = connect(&probe).await.exclusive("l").await.unwrap();
    let probes = [probe.beside(), probe.beside()];
    let first = tokio::spawn(connect(&probes[0]).await.exclusive("l").into_future());
    sleep(Duration::from_secs(1)).await;
    let _second = tokio::spawn(connect(&probes[1]).await.exclusive("l").into_future());
    expect_few_requests(&probes).await;

    let start = Instant::now();
    lock.release().await.unwrap();
    assert!(first.await.unwrap().unwrap().is_valid());
    assert!(start.elapsed() <= Duration::from_millis(4510), "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn standby_sends_a_request_a_second() {
    let (probe, clock) = (Probe::new(), TokioClock::new());
    let connect = async |probe: &Probe| {
        let elections =
            Elections::connect(probe.store().with_clock(clock.clone()), Node::new("node").unwrap());
        elections.await.unwrap()
    };
    let leadership = connect(&probe).await.campaign("e").await.unwrap();
    let probes = [probe.beside()];
    let standby = tokio::spawn(connect(&probes[0]).await.campaign("e").into_future());
    expect_few_requests(&probes).await;

    let start = Instant::now();
    leadership.resign().await.unwrap();
    assert!(standby.await.unwrap().unwrap().is_valid());
    assert!(start.elapsed() <= Duration::from_millis(1510), "{:?}", start.elapsed());
}
