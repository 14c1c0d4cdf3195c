//! A program for 0.1.3 that uses `ShardRouter`, and the shards that it has left.

use std::time::Duration;

use leasehold::{
    Store,
    coordination::{TokioClock, shards::owners},
    memory::Memory,
};
use tokio::time::{sleep, timeout};

use super::{
    router_program::{Coordinator, Reply, Service},
    sample::{Sample, TIMEOUT},
};

const PAUSE: Duration = Duration::from_millis(50);

/// Visits keys of all shards, follows redirects, and checks each count.
async fn visit_all(nodes: &[(&str, &Service)], expected: u64) {
    for key in (0..32).map(|number| format!("user-{number}")) {
        let mut node = nodes[0].1;
        loop {
            match node.visit(&key).await.unwrap() {
                Reply::Count(count) => break assert_eq!(count, expected, "{key}"),
                Reply::Redirect(owner) => {
                    node = nodes.iter().find(|(address, _)| *address == owner).unwrap_or(&nodes[0]).1;
                    sleep(PAUSE).await;
                }
            }
        }
    }
}

/// Replaces a node with another one. Each key has had `visits`, and gets three more.
async fn replace_node(store: &Store, coordinator: Coordinator, visits: u64) {
    let [first, second] = [1, 2].map(|number| format!("10.0.{visits}.{number}:80"));
    let old = Service::start(store, coordinator, &first).await.unwrap();
    visit_all(&[(&first, &old)], visits + 1).await;

    let new = Service::start(store, coordinator, &second).await.unwrap();
    while owners(store).await.unwrap().per_node().len() < 2 {
        sleep(PAUSE).await;
    }
    visit_all(&[(&first, &old), (&second, &new)], visits + 2).await;

    old.stop().await.unwrap();
    visit_all(&[(&second, &new)], visits + 3).await;
    new.stop().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn program_keeps_its_counts_across_handovers() {
    for coordinator in [Coordinator::Leader, Coordinator::Lease] {
        let store = Store::new(Memory::new()).with_clock(TokioClock::new());
        timeout(TIMEOUT, replace_node(&store, coordinator, 0)).await.unwrap();
    }
}

#[tokio::test]
async fn program_continues_the_counts_of_its_release() {
    let sample = Sample::unpack("0.1.3/routed");
    for (name, coordinator) in [("led", Coordinator::Leader), ("leased", Coordinator::Lease)] {
        let store = sample.directory(name).await;
        timeout(TIMEOUT, replace_node(&store, coordinator, 3)).await.unwrap();
    }
}
