//! The records of dead members.

use std::time::Duration;

use tokio::time::Instant;

use super::bucket::{Bucket, append_to_each, join, next, seconds};
use crate::{Log, progress::group_namespace};

fn members(log: &Log) -> String {
    format!("{}/_cluster/members/", group_namespace(log, 0, "group"))
}

async fn member_keys(log: &Log) -> usize {
    log.store().list(members(log)).await.unwrap().len()
}

#[tokio::test(start_paused = true)]
async fn long_dead_member_is_removed_and_a_paused_one_returns() {
    let (bucket, log) = Bucket::with_log(1).await;
    let (client, own_log) = bucket.client().await;
    let (mut paused, other) = (join(&own_log, "a").await.unwrap(), join(&log, "b").await.unwrap());
    client.cut_off(true);
    seconds(200).await;
    assert_eq!(member_keys(&log).await, 4);
    seconds(150).await;
    assert_eq!(member_keys(&log).await, 2);
    other.leave().await.unwrap();
    client.cut_off(false);
    seconds(20).await;
    append_to_each(&log, "job").await;
    next(&mut paused).await.commit().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn member_ends_if_another_process_has_its_name() {
    let (_, log) = Bucket::with_log(1).await;
    let (mut old, mut new) = (join(&log, "a").await.unwrap(), join(&log, "a").await.unwrap());
    assert!(old.next().await.unwrap().is_none() && !old.has_finished());
    old.leave().await.unwrap();
    append_to_each(&log, "job").await;
    next(&mut new).await.commit().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn many_dead_members_are_removed_at_once() {
    start_after_crashes(150).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "it needs 5 s of CPU time"]
async fn more_dead_members_than_the_limit_stop_no_group() {
    start_after_crashes(10_010).await;
}

async fn start_after_crashes(count: u32) {
    let (_, log) = Bucket::with_log(1).await;
    let (store, members) = (log.store(), members(&log));
    drop(join(&log, "a").await.unwrap());
    let record = store.get(format!("{members}nodes/a")).await.unwrap().unwrap().bytes().await.unwrap();
    for number in 0..count {
        store.put(format!("{members}nodes/a{number}"), record.clone()).await.unwrap();
        store.put(format!("{members}heartbeats/a{number}"), "").await.unwrap();
    }
    append_to_each(&log, "job").await;
    seconds(40).await;
    // Its name comes after all that a list returns.
    let (mut consumer, start) = (join(&log, "z").await.unwrap(), Instant::now());
    next(&mut consumer).await.commit().await.unwrap();
    assert!(start.elapsed() < Duration::from_secs(5), "the store knows that the others are dead");
    seconds(15).await;
    assert_eq!(member_keys(&log).await, 2);
}

#[tokio::test(start_paused = true)]
async fn deleted_group_leaves_no_record_of_a_member() {
    let (_, log) = Bucket::with_log(1).await;
    drop(join(&log, "a").await.unwrap());
    log.delete_group("group").await.unwrap();
    assert_eq!(member_keys(&log).await, 0);
}
