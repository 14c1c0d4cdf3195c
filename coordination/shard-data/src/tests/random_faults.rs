//! Counters stay exact although hosts lose connections, requests and responses at random.

use std::time::Duration;

use leasehold_core::{Change, ErrorKind};
use leasehold_layers::FaultInjection;

use super::Hosts;

const HOSTS: [&str; 3] = ["a", "b", "c"];

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn counter_with_random_faults_loses_no_acknowledged_increment() {
    let mut random = fastrand::Rng::with_seed(leasehold_testkit::effort::seed());
    let hosts = Hosts::default();
    for host in HOSTS {
        let link =
            FaultInjection::seeded(random.u64(..)).lose_request(0.02).lose_reply(0.02).apply_late(0.02);
        hosts.links.lock().insert(host.to_owned(), link.delay(0.1, Duration::from_millis(2)));
    }
    let (mut acknowledged, mut attempted, mut seen) = (0_u64, 0_u64, 0_u64);
    for round in 0..60 {
        let host = HOSTS[random.usize(0..3)];
        let guard = hosts.own(host).await;
        let stores = hosts.start(host);
        stores.set_copy_hosts(HOSTS);
        let mut opened = None;
        for _ in 0..random.u32(1..200) {
            let store = match &opened {
                Some(store) => store,
                None => match stores.open(&guard).await {
                    Ok(store) => opened.insert(store),
                    // The host of the data is disconnected.
                    Err(error) if error.kind() == ErrorKind::Unavailable => break,
                    Err(error) => panic!("{error}"),
                },
            };
            let next = |count: Option<u64>| Change::Put(count.unwrap_or(0) + 1);
            attempted += 1;
            let count = match random.bool() {
                true => store.update_json("count", next).await.inspect(|_| acknowledged += 1),
                false => {
                    attempted -= 1;
                    store.get_json("count").await
                }
            };
            match count {
                Ok(count) => {
                    let count = count.unwrap_or(0);
                    assert!(count >= seen.max(acknowledged), "{count} after {seen} in round {round}");
                    assert!(count <= attempted, "{count} after {attempted} attempts in round {round}");
                    seen = count;
                }
                Err(_) => opened = None,
            }
        }
        guard.release().await.unwrap();
        // At most one host is disconnected.
        let disconnected = random.usize(0..6);
        for (index, host) in HOSTS.iter().enumerate() {
            hosts.link(host).set_disconnected(index == disconnected);
        }
    }
    assert!(acknowledged > 500, "{acknowledged}");
}
