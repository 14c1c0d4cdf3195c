//! The records of dead members, and the price of idle ones.

use std::time::Duration;

use leasehold_coordination::Ttl;
use tokio::{task::JoinSet, time::Instant};

use super::bucket::{Bucket, Requests, TTL, append_to_each, join, next, seconds, status};
use crate::{Log, Message, progress::group_namespace};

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

const DEFAULT_TTL: Duration = Duration::from_secs(10);

/// Starts workers whose jobs all fail.
async fn start_workers(log: &Log, count: u32, ttl: Duration) -> JoinSet<()> {
    let mut workers = JoinSet::new();
    for number in 0..count {
        let mut consumer = join(log, &number.to_string()).ttl(Ttl::new(ttl).unwrap()).await.unwrap();
        workers.spawn(async move { while consumer.next().await.unwrap().is_some() {} });
    }
    workers
}

/// Returns the dollars that the running requests cost on S3 in 30 days.
async fn monthly_price(bucket: &Bucket, case: &str) -> f64 {
    const MINUTES: u32 = 10;
    seconds(120).await;
    *bucket.requests.lock() = Requests::default();
    seconds(u64::from(MINUTES) * 60).await;
    let Requests { puts, lists, gets } = *bucket.requests.lock();
    let [puts, lists, gets] = [puts, lists, gets].map(|count| f64::from(count) / f64::from(MINUTES));
    let price = ((puts + lists) * 5.0 + gets * 0.4) * 43_200.0 / 1e6;
    println!("{case}: {puts} puts, {lists} lists and {gets} gets a minute, ${price:.2} a month");
    price
}

#[tokio::test(start_paused = true)]
async fn idle_workers_stay_within_their_price() {
    for (count, partitions, limits) in [(1, 1, [14.0, 5.0]), (1, 8, [48.0, 19.0]), (8, 8, [110.0, 40.0])] {
        for (ttl, limit) in [DEFAULT_TTL, TTL].into_iter().zip(limits) {
            let (bucket, log) = Bucket::with_log(partitions).await;
            let _workers = start_workers(&log, count, ttl).await;
            assert!(monthly_price(&bucket, &format!("{count} on {partitions}, {ttl:?}")).await <= limit);
            assert!(status(&log).await.owners.iter().all(Option::is_some));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn workers_behind_a_resize_cost_no_more() {
    for (ttl, limit) in [(DEFAULT_TTL, 110.0), (TTL, 40.0)] {
        let (bucket, log) = Bucket::with_log(8).await;
        log.writer().append(Message::new("fails")).partition(7).await.unwrap();
        log.resize(4).await.unwrap();
        let _workers = start_workers(&log, 8, ttl).await;
        assert!(monthly_price(&bucket, &format!("8 behind a resize, {ttl:?}")).await <= limit);
    }
}

#[tokio::test(start_paused = true)]
async fn first_message_waits_at_most_the_poll_interval() {
    let (_, log) = Bucket::with_log(1).await;
    let mut consumer = join(&log, "a").await.unwrap();
    for (idle, limit) in [(3, 1000), (20, 2100), (300, 5000), (302, 5000)] {
        seconds(idle).await;
        append_to_each(&log, "job").await;
        let (appended, batch) = (Instant::now(), next(&mut consumer).await);
        assert!(appended.elapsed() <= Duration::from_millis(limit), "{:?}", appended.elapsed());
        batch.commit().await.unwrap();
    }
}
