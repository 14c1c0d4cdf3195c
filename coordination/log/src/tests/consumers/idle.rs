//! Idle members: their price, and the partitions that they have parked.

use std::time::Duration;

use leasehold_coordination::{
    Node, Ttl, Wait,
    shards::{LeaseCoordinator, ShardCoordinator, ShardEvent, ShardId},
};
use leasehold_core::ErrorKind;
use tokio::{
    task::JoinSet,
    time::{Instant, timeout},
};

use super::bucket::{Bucket, Requests, TTL, append_to_each, join, next, seconds, status};
use crate::{
    Consumer, Log, Message, Position,
    progress::group_namespace,
    tests::{assert_fails, at},
};

const DEFAULT_TTL: Duration = Duration::from_secs(10);
/// The time for which requests are counted. All timers of an idle member divide it.
const MINUTES: u32 = 15;

async fn member(log: &Log, node: &str) -> Consumer {
    log.join("group", Node::new(node).unwrap()).await.unwrap()
}

/// Returns the owners of all partitions, with `-` for none.
async fn owners(log: &Log) -> String {
    status(log).await.owners.iter().map(|owner| owner.as_deref().unwrap_or("-")).collect()
}

/// Commits the next `count` batches.
async fn commit(consumer: &mut Consumer, count: usize) {
    for _ in 0..count {
        next(consumer).await.commit().await.unwrap();
    }
}

/// Starts workers whose jobs all fail.
async fn start_workers(log: &Log, count: u32, ttl: Duration) -> JoinSet<()> {
    let mut workers = JoinSet::new();
    for number in 0..count {
        let mut consumer = join(log, &number.to_string()).ttl(Ttl::new(ttl).unwrap()).await.unwrap();
        workers.spawn(async move { while consumer.next().await.unwrap().is_some() {} });
    }
    workers
}

/// Returns the puts, lists and gets in [`MINUTES`], and their price on S3 for 30 days.
async fn count_requests(bucket: &Bucket, case: &str) -> ([u32; 3], f64) {
    seconds(240).await;
    *bucket.requests.lock() = Requests::default();
    seconds(u64::from(MINUTES) * 60).await;
    let Requests { puts, lists, gets } = *bucket.requests.lock();
    let counts = [puts, lists, gets];
    let [puts, lists, gets] = counts.map(|count| f64::from(count) / f64::from(MINUTES));
    let price = ((puts + lists) * 5.0 + gets * 0.4) * 43_200.0 / 1e6;
    println!("{case}: {puts:.1} puts, {lists:.1} lists and {gets:.1} gets a minute, ${price:.2} a month");
    (counts, price)
}

#[tokio::test(start_paused = true)]
async fn idle_workers_send_the_documented_requests() {
    for (count, partitions, ttl, expected, limit) in [
        (1, 1, DEFAULT_TTL, [120, 3, 570], 8.0),
        (1, 8, DEFAULT_TTL, [120, 3, 3720], 8.0),
        (8, 8, DEFAULT_TTL, [960, 24, 14_472], 40.0),
        (8, 8, TTL, [320, 8, 6264], 15.0),
    ] {
        let (bucket, log) = Bucket::with_log(partitions).await;
        let _workers = start_workers(&log, count, ttl).await;
        let (counts, price) = count_requests(&bucket, &format!("{count} on {partitions}, {ttl:?}")).await;
        assert_eq!(counts, expected);
        assert!(price <= limit && !owners(&log).await.contains('-'));
    }
}

#[tokio::test(start_paused = true)]
async fn workers_behind_a_resize_stay_within_the_price() {
    let (bucket, log) = Bucket::with_log(8).await;
    log.writer().append(Message::new("fails")).partition(7).await.unwrap();
    log.resize(4).await.unwrap();
    let _workers = start_workers(&log, 8, DEFAULT_TTL).await;
    assert!(count_requests(&bucket, "8 behind a resize").await.1 <= 40.0);
}

#[tokio::test(start_paused = true)]
async fn first_message_waits_at_most_the_poll_interval() {
    let (_, log) = Bucket::with_log(1).await;
    let (mut consumer, mut token) = (member(&log, "a").await, None);
    for (idle, limit) in [(3, 1000), (20, 2100), (300, 5000), (302, 5000)] {
        seconds(idle).await;
        append_to_each(&log, "job").await;
        let (appended, batch) = (Instant::now(), next(&mut consumer).await);
        assert!(appended.elapsed() <= Duration::from_millis(limit), "{:?}", appended.elapsed());
        assert!(token.replace(batch.token()) < Some(batch.token()));
        batch.commit().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn parked_partition_resumes_with_few_requests() {
    let (bucket, log) = Bucket::with_log(1).await;
    let mut consumer = member(&log, "a").await;
    append_to_each(&log, "job").await;
    commit(&mut consumer, 1).await;
    seconds(100).await;
    append_to_each(&log, "job").await;
    *bucket.requests.lock() = Requests::default();
    let _batch = next(&mut consumer).await;
    let Requests { puts, lists, gets } = *bucket.requests.lock();
    assert!(puts + lists + gets <= 30, "{puts} puts, {lists} lists and {gets} gets");
}

#[tokio::test(start_paused = true)]
async fn idle_group_continues_after_a_resize() {
    let (_, log) = Bucket::with_log(2).await;
    let mut consumer = member(&log, "a").await;
    seconds(100).await;
    log.resize(3).await.unwrap();
    append_to_each(&log, "job").await;
    timeout(Duration::from_secs(10), commit(&mut consumer, 3)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn parked_partitions_follow_joins_and_leaves() {
    let (_, log) = Bucket::with_log(6).await;
    let (mut first, second) = (member(&log, "a").await, member(&log, "b").await);
    seconds(100).await;
    let third = member(&log, "c").await;
    seconds(1).await;
    let shared = owners(&log).await;
    assert_eq!(["a", "b", "c"].map(|name| shared.matches(name).count()), [2, 2, 2]);
    seconds(100).await;
    assert_eq!(owners(&log).await, shared);
    second.leave().await.unwrap();
    third.leave().await.unwrap();
    assert_eq!(owners(&log).await, shared.replace(['b', 'c'], "-"));
    append_to_each(&log, "job").await;
    timeout(DEFAULT_TTL / 2, commit(&mut first, 6)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn dead_idle_member_is_replaced_in_time() {
    // The death has each phase of the heartbeats and of the reads.
    for idle in 100..115 {
        let (bucket, log) = Bucket::with_log(6).await;
        let (client, own_log) = bucket.client().await;
        let _members = [member(&log, "a").await, member(&own_log, "b").await, member(&log, "c").await];
        seconds(idle).await;
        let before = owners(&log).await;
        client.cut_off(true);
        seconds(16).await;
        let after = owners(&log).await;
        let has_moved_rightly = |(old, new)| if old == 'b' { "ac".contains(new) } else { old == new };
        assert!(before.chars().zip(after.chars()).all(has_moved_rightly), "{before} became {after}");
    }
}

#[tokio::test(start_paused = true)]
async fn dead_idle_member_is_not_shown_as_owner() {
    let (bucket, log) = Bucket::with_log(1).await;
    let (client, own_log) = bucket.client().await;
    let _member = member(&own_log, "a").await;
    seconds(100).await;
    assert_eq!(owners(&log).await, "a");
    client.cut_off(true);
    seconds(11).await;
    assert_eq!(owners(&log).await, "-");
}

#[tokio::test(start_paused = true)]
async fn each_of_256_busy_partitions_gets_a_worker() {
    let (_, log) = Bucket::with_log(256).await;
    append_to_each(&log, "job").await;
    let mut workers = JoinSet::new();
    for name in ["a", "b", "c"] {
        // The jobs fail, so no partition is parked.
        let mut consumer = join(&log, name).retry_delay(TTL).await.unwrap();
        workers.spawn(async move { while consumer.next().await.unwrap().is_some() {} });
        seconds(20).await;
    }
    seconds(40).await;
    let group = log.store().namespace(group_namespace(&log, 0, "group")).unwrap();
    let held = leasehold_coordination::shards::owners(&group).await.unwrap();
    assert_eq!(Vec::from_iter(held.per_node()), [("a", 86), ("b", 85), ("c", 85)]);
}

#[tokio::test(start_paused = true)]
async fn released_partition_with_messages_shows_no_owner() {
    let (_, log) = Bucket::with_log(1).await;
    append_to_each(&log, "job").await;
    let group = log.store().namespace(group_namespace(&log, 0, "group")).unwrap();
    member(&log, "a").await.leave().await.unwrap();
    let node = LeaseCoordinator::join(group, Node::new("b").unwrap(), 1).on_request_only().await.unwrap();
    let guard = node.acquire(ShardId::new(0), Wait::Forever).await.unwrap().unwrap();
    assert_eq!(owners(&log).await, "b");
    guard.release().await.unwrap();
    assert_eq!(owners(&log).await, "-");
}

#[tokio::test(start_paused = true)]
async fn returning_member_forgets_its_parked_partitions() {
    let (bucket, log) = Bucket::with_log(2).await;
    let (client, own_log) = bucket.client().await;
    let (mut absent, mut other) = (member(&own_log, "a").await, member(&log, "b").await);
    seconds(100).await;
    client.cut_off(true);
    append_to_each(&log, "job").await;
    commit(&mut other, 2).await;
    other.flush().await.unwrap();
    // The offset at which the absent member waits is removed. The group has missed nothing.
    for partition in 0..2 {
        log.trim(Position::new(0, partition, 1)).await.unwrap();
    }
    client.cut_off(false);
    seconds(30).await;
    append_to_each(&log, "later").await;
    for consumer in [&mut absent, &mut other] {
        assert_eq!(next(consumer).await.messages()[0].value, "later");
    }
}

#[tokio::test(start_paused = true)]
async fn parked_partition_reports_removed_messages() {
    let (_, log) = Bucket::with_log(1).await;
    let mut consumer = member(&log, "a").await;
    seconds(100).await;
    append_to_each(&log, "job").await;
    log.trim(at(1)).await.unwrap();
    for _ in 0..2 {
        let batch = timeout(Duration::from_secs(20), consumer.next()).await.unwrap();
        assert_fails(batch, ErrorKind::InvalidInput, "offsets 0 to 0");
        seconds(100).await;
    }
}

// A coordinator without `parking` acquires, renews and releases leases as preview 3 does.
#[tokio::test(start_paused = true)]
async fn parked_partition_is_a_released_lease_for_preview_3() {
    let (_, log) = Bucket::with_log(2).await;
    let mut consumer = member(&log, "a").await;
    seconds(100).await;
    let group = log.store().namespace(group_namespace(&log, 0, "group")).unwrap();
    let record = group.get("_locks/shard-0").await.unwrap().unwrap().text().await.unwrap();
    assert!(record.starts_with(r#"{"format":1,"kind":"lease","token":"#), "{record}");
    assert!(record.contains(r#","state":"released","holder":{"node":"a","incarnation":"#), "{record}");

    let old = LeaseCoordinator::join(group, Node::new("b").unwrap(), 2).await.unwrap();
    let Some(ShardEvent::Assigned(guard)) = old.next_event().await else { panic!("no shard") };
    append_to_each(&log, "job").await;
    let batch = next(&mut consumer).await;
    assert_ne!(batch.messages()[0].position.partition, guard.shard().get());
    batch.commit().await.unwrap();
    assert!(timeout(Duration::from_secs(100), consumer.next()).await.is_err());
    assert!(guard.is_valid() && old.members().list().await.unwrap().members[0].is_available());

    let token = guard.token();
    guard.release().await.unwrap();
    old.leave().await.unwrap();
    assert!(next(&mut consumer).await.token() > token);
}
