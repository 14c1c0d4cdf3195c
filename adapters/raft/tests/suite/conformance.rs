//! The suite on groups of one and of three members.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use leasehold_conformance::{Effort, Fixture, Options, Subject, run};
use leasehold_testkit::raft::Cluster;

/// Runs the suite on one group. Each handle belongs to another member, so most calls pass through
/// the network.
async fn test_group(members: usize, filter: &str) {
    let cluster = Arc::new(Cluster::start(members).await);
    let next_case = AtomicUsize::new(0);
    let subject = Subject::new(format!("group of {members}"), move || {
        let case = next_case.fetch_add(1, Ordering::Relaxed).to_string();
        let stores: Vec<_> =
            (0..members).map(|index| cluster.store(index).namespace(&case).unwrap()).collect();
        let next = AtomicUsize::new(0);
        let open = move || {
            let index = next.fetch_add(1, Ordering::Relaxed) % members;
            std::future::ready(Ok(stores[index].clone()))
        };
        std::future::ready(Ok(Fixture::new(open)))
    });
    let report = run(&subject, &Options::default().effort(Effort::Light).filter(filter)).await;
    assert!(report.passed(), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn group_of_one_passes_the_suite() {
    test_group(1, "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn group_of_three_passes_the_suite() {
    // The other cases hardly depend on the number of members.
    let filter = if Effort::from_environment() == Effort::Full { "" } else { "concurrent" };
    test_group(3, filter).await;
}
