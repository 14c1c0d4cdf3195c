//! Processes that run with a copy of a member's directory.

use std::{fs, path::Path, time::Duration};

use leasehold_core::Error;
use leasehold_testkit::raft::{Cluster, wait_until};
use prost::Message;

use crate::damage::copy_directory;

/// Returns the error with which a member does not start, or stops soon afterwards.
pub(crate) async fn refusal(cluster: &mut Cluster, member: usize) -> Error {
    match cluster.try_restart(member).await {
        Err(error) => error,
        Ok(()) => {
            let failure = tokio::time::timeout(Duration::from_secs(120), cluster.node(member).failure());
            failure.await.expect("the member stops")
        }
    }
}

#[derive(Message)]
struct Incarnations {
    #[prost(message, repeated, tag = "3")]
    seen: Vec<Incarnation>,
}

#[derive(Message)]
struct Incarnation {
    #[prost(uint64, tag = "4")]
    position: u64,
}

/// Returns the position that a member has stored for the only other one.
fn seen_position(directory: &Path) -> u64 {
    let Ok(file) = fs::read(directory.join("state/incarnations")) else { return 0 };
    Incarnations::decode(&file[4..]).unwrap().seen.first().map_or(0, |seen| seen.position)
}

/// Returns the length of a log that has one file.
fn log_end(directory: &Path) -> u64 {
    fs::metadata(directory.join("log/r-00_000_000_000_000_000_000.wal")).unwrap().len()
}

#[tokio::test(flavor = "multi_thread")]
async fn second_process_of_a_member_does_not_start() {
    // On a busy machine, the original can respond too late. It then counts as stopped.
    for _ in 0..10 {
        let mut cluster = Cluster::start_with(1, 1, |builder| builder).await;
        cluster.store(1).put("key", "value").await.unwrap();
        cluster.stop(0).await;
        copy_directory(&cluster.path(0), &cluster.path(2));
        cluster.restart(0).await;
        let copy = leasehold_raft::Node::builder("node-0", cluster.path(2)).listen("127.0.0.1:0").anonymous();
        let Err(error) = copy.start().await else { continue };
        if error.message().contains("another process runs as this member") {
            cluster.store(1).put("key", "new").await.unwrap();
            return assert_eq!(cluster.node(1).status().members[0].address, cluster.address(0));
        }
    }
    panic!("the copy was never refused");
}

#[tokio::test(flavor = "multi_thread")]
async fn old_directory_is_refused_also_after_restarts() {
    let mut cluster = Cluster::start_with(1, 1, |builder| builder).await;
    cluster.store(1).get("key").await.unwrap();
    let [directory, copy, newest] = [1, 2, 3].map(|index| cluster.path(index));
    cluster.stop(1).await;
    copy_directory(&directory, &copy);
    cluster.restart(1).await;
    cluster.store(1).put("key", "value").await.unwrap();
    cluster.store(1).get("key").await.unwrap();
    let is_seen_as_newer = || seen_position(&cluster.path(0)) > log_end(&copy);
    wait_until("the leader has stored a later position", is_seen_as_newer).await;
    cluster.kill(1);
    cluster.restart(0).await;

    fs::rename(&directory, &newest).unwrap();
    fs::rename(&copy, &directory).unwrap();
    let error = refusal(&mut cluster, 1).await;
    assert!(error.message().contains("is older than the cluster has seen it"), "{error}");
    cluster.kill(1);
    copy_directory(&newest, &directory);
    cluster.restart(1).await;
    assert!(cluster.store(1).get("key").await.unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn member_whose_files_are_replaced_acknowledges_no_write() {
    const LOG: &str = "log/r-00_000_000_000_000_000_000.wal";
    // Each receives the directory of the member, and an older copy of it.
    let changes: [fn(&Path, &Path); 7] = [
        |own, old| copy_directory(&old.join("log"), &own.join("log")),
        |own, _| fs::remove_file(own.join(LOG)).unwrap(),
        |own, old| _ = fs::copy(old.join(LOG), own.join(LOG)).unwrap(),
        |own, old| {
            fs::copy(own.join(LOG), old.join(LOG)).unwrap();
            fs::rename(old.join(LOG), own.join(LOG)).unwrap();
        },
        |own, old| fs::rename(own.join("state"), old.join("moved")).unwrap(),
        |own, old| fs::rename(old.join("state/identity"), own.join("state/identity")).unwrap(),
        |own, _| fs::remove_file(own.join("state/identity")).unwrap(),
    ];
    for (case, change) in changes.into_iter().enumerate() {
        let mut cluster = Cluster::start(1).await;
        cluster.stop(0).await;
        copy_directory(&cluster.path(0), &cluster.path(1));
        cluster.builders[0] = cluster.builders[0].clone().retry_time(Duration::from_millis(300));
        cluster.restart(0).await;
        while cluster.store(0).put("key", "value").await.is_err() {}
        change(&cluster.path(0), &cluster.path(1));

        assert!(cluster.store(0).put("key", "lost").await.is_err(), "case {case}");
        let failure = cluster.node(0).failure().await;
        assert!(failure.message().contains("removed or replaced"), "case {case}: {failure}");
    }
}
