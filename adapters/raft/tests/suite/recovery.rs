//! Groups that have lost their majority, and continue with the directory of one member.

use std::{fs, time::Duration};

use leasehold_coordination::{Counter, IdAllocator};
use leasehold_core::{Error, Result, Version};
use leasehold_raft::{Node, NodeBuilder, Recovery};
use leasehold_testkit::raft::Cluster;

use crate::{copies::refusal, damage::copy_directory};

/// Waits until the stopped member has released its directory.
async fn prepare(builder: &NodeBuilder) -> Result<Recovery> {
    loop {
        match builder.prepare_recovery(None).await {
            Err(error) if error.message().contains("locked") => {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            result => return result,
        }
    }
}

#[track_caller]
fn assert_words(error: &Error, words: &str) {
    assert!(error.message().contains(words), "{error}");
}

/// Returns a stopped group of a voter and an observer, which both have the value `key`.
async fn stopped_group(value: &[u8]) -> Cluster {
    let mut cluster = Cluster::start_with(1, 1, |builder| builder).await;
    cluster.store(1).put("key", value.to_vec()).await.unwrap();
    cluster.store(1).get("key").await.unwrap();
    cluster.stop(1).await;
    cluster.stop(0).await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn recovered_group_repeats_no_version_and_no_id() {
    let mut cluster = Cluster::start_with(3, 0, |builder| builder.snapshot_interval(10)).await;
    let store = cluster.store(0);
    let allocate = async |store, name| {
        IdAllocator::connect(store, name).await.unwrap().allocate(10).await.unwrap().start()
    };
    let count = async |store| Counter::connect(store, "c").await.unwrap().next().await.unwrap();
    allocate(store.namespace("app").unwrap(), "known").await;
    count(store.clone()).await;
    store.put("_cluster/shard-data-id", "7").await.unwrap();
    let kept = store.put("key", "kept").await.unwrap();
    store.get("key").await.unwrap();
    cluster.kill(0);
    drop(store);
    let store = cluster.store(1);
    let lost = store.put("key", "lost").await.unwrap();
    let known = allocate(store.namespace("app").unwrap(), "known").await;
    let (unknown, counted) = (allocate(store.clone(), "unknown").await, count(store.clone()).await);
    drop(store);
    cluster.kill(1);
    cluster.kill(2);

    let recovery = prepare(&cluster.builders[0]).await.unwrap();
    assert_eq!(recovery.summary().other_members, ["node-1", "node-2"]);
    recovery.finish().await.unwrap();
    cluster.restart(0).await;
    let store = cluster.store(0);
    assert_eq!(store.head("key").await.unwrap().unwrap().version, kept);
    let number = |version: Version| version.as_str().parse::<u64>().unwrap();
    assert!(number(store.put("key", "new").await.unwrap()) > number(lost) + 1_000);
    assert!(allocate(store.namespace("app").unwrap(), "known").await > known + 10);
    assert!(allocate(store.clone(), "unknown").await > unknown + 10);
    assert!(count(store.clone()).await > counted);
    let cluster_id = store.get("_cluster/shard-data-id").await.unwrap().unwrap().text().await.unwrap();
    assert!(cluster_id.starts_with("7 restored "), "{cluster_id}");

    // Together, the old members would be a majority of the old group.
    for member in [1, 2] {
        assert_words(&refusal(&mut cluster, member).await, "was replaced with `leasehold node recover`");
        cluster.kill(member);
        fs::remove_dir_all(cluster.path(member)).unwrap();
        cluster.restart(member).await;
    }
    cluster.wait_for_voters(3).await;
    assert_eq!(cluster.store(2).get("key").await.unwrap().unwrap().text().await.unwrap(), "new");
}

#[tokio::test(flavor = "multi_thread")]
async fn replaced_member_does_not_start_again() {
    let mut cluster = stopped_group(b"value").await;
    prepare(&cluster.builders[1]).await.unwrap().finish().await.unwrap();
    cluster.restart(1).await;
    assert_words(&refusal(&mut cluster, 0).await, "was replaced");
    // The only voter of the old cluster would be its majority.
    cluster.kill(1);
    assert_words(&cluster.try_restart(0).await.unwrap_err(), "was replaced");

    // Its directory is the last resort if the new cluster is lost, too.
    prepare(&cluster.builders[0]).await.unwrap().finish().await.unwrap();
    cluster.restart(0).await;
    assert!(cluster.store(0).get("key").await.unwrap().is_some());
}

/// The leader has acknowledged the write. The member may not have learned that it is committed.
#[tokio::test(flavor = "multi_thread")]
async fn recovery_keeps_the_last_acknowledged_write() {
    let mut cluster = Cluster::start(3).await;
    cluster.kill(2);
    let leader = cluster.leader().await;
    cluster.store(leader).put("key", "value").await.unwrap();
    cluster.kill(leader);
    cluster.kill(1 - leader);
    prepare(&cluster.builders[1 - leader]).await.unwrap().finish().await.unwrap();
    cluster.restart(1 - leader).await;
    assert!(cluster.store(1 - leader).get("key").await.unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn mistaken_recovery_is_refused() {
    let mut cluster = stopped_group(b"value").await;
    let missing = cluster.path(7);
    assert_words(&prepare(&Node::builder("node-0", &missing)).await.unwrap_err(), "has no log of a member");
    assert!(!missing.exists());
    let other = Node::builder("node-1", cluster.path(0));
    assert_words(&prepare(&other).await.unwrap_err(), "belongs to the member \"node-0\"");

    cluster.restart(0).await;
    assert_words(&cluster.builders[0].prepare_recovery(None).await.unwrap_err(), "the member is running");
    // On a busy machine, the running member can respond too late.
    let refused = async {
        loop {
            if let Err(error) = prepare(&cluster.builders[1]).await {
                break error;
            }
        }
    };
    assert_words(&tokio::time::timeout(Duration::from_secs(120), refused).await.unwrap(), "a member runs at");

    cluster.kill(0);
    prepare(&cluster.builders[1]).await.unwrap().finish().await.unwrap();
    assert_words(&prepare(&cluster.builders[1]).await.unwrap_err(), "needs no recovery");
}

/// Each case has the files that a recovery has written before it was killed.
#[tokio::test(flavor = "multi_thread")]
async fn interrupted_recovery_can_be_repeated() {
    let mut cluster = stopped_group(b"value").await;
    let [directory, before, after] = [1, 2, 3].map(|index| cluster.path(index));
    copy_directory(&directory, &before);
    prepare(&cluster.builders[1]).await.unwrap().finish().await.unwrap();
    copy_directory(&directory, &after);
    for written in [&[][..], &["state"], &["state", "log"]] {
        cluster.kill(1);
        copy_directory(&before, &directory);
        written.iter().for_each(|part| copy_directory(&after.join(part), &directory.join(part)));
        fs::write(directory.join("state/recovery"), r#"{"former_groups":[],"is_incomplete":true}"#).unwrap();
        assert_words(&cluster.try_restart(1).await.unwrap_err(), "run `leasehold node recover` again");
        prepare(&cluster.builders[1]).await.unwrap().finish().await.unwrap();
        cluster.restart(1).await;
        assert!(cluster.store(1).get("key").await.unwrap().is_some(), "{written:?}");
    }
}

/// `Encrypt` would refuse a plain record, so no sequence could be used any more.
#[tokio::test(flavor = "multi_thread")]
async fn recovery_adds_no_record_to_an_encrypted_store() {
    let mut cluster = stopped_group(&[0xfb, 0x1e, 0xf5, 0x10, 0xc1, 0x19, 0xfd, 0x07, 1]).await;
    let recovery = prepare(&cluster.builders[1]).await.unwrap();
    assert_eq!(recovery.summary().unreadable_namespaces, [""]);
    recovery.finish().await.unwrap();
    cluster.restart(1).await;
    assert_eq!(cluster.store(1).list("").all().await.unwrap().len(), 1);
}
