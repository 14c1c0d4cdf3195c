//! The work of a consumer while its caller runs a job, and the ways in which a job ends.

use std::time::Duration;

use futures_util::FutureExt;
use leasehold_coordination::EndReason;
use leasehold_core::ErrorKind;
use tokio::time::{Instant, timeout};

use super::bucket::{Bucket, TTL, append_to_each, drain, join, next, seconds, status};
use crate::{
    DeadLetter, Log, Message, StoredMessage,
    body::MESSAGE_OVERHEAD,
    partition::max_body_bytes,
    tests::{assert_fails, at},
};

async fn dead_letters(log: &Log) -> Vec<StoredMessage> {
    let (mut reader, mut messages) = (log.read_all(), Vec::new());
    while let Some(message) = reader.next().await.unwrap() {
        messages.push(message);
    }
    messages
}

#[tokio::test(start_paused = true)]
async fn commit_is_stored_while_the_next_job_runs() {
    let (_, log) = Bucket::with_log(2).await;
    append_to_each(&log, "job").await;
    let mut consumer = join(&log, "a").await.unwrap();
    next(&mut consumer).await.commit().await.unwrap();
    let _running = consumer.next().await.unwrap();
    assert_eq!(status(&log).await.lag, 2);
    seconds(2).await;
    assert_eq!(status(&log).await.lag, 1);
}

#[tokio::test(start_paused = true)]
async fn hung_job_keeps_only_its_own_partition() {
    // The hung partition is each of the four in turn, so no score favours it.
    for hung in 0..4 {
        let (_, log) = Bucket::with_log(4).await;
        log.writer().append(Message::new("hangs")).partition(hung).await.unwrap();
        let mut first = join(&log, "a").await.unwrap();
        let _running = first.next().await.unwrap();
        append_to_each(&log, "job").await;
        let mut others = Vec::new();
        for node in ["b", "c", "d"] {
            others.push(join(&log, node).await.unwrap());
        }
        for other in &mut others {
            next(other).await.commit().await.unwrap();
        }
        assert_eq!(status(&log).await.owners[hung as usize].as_deref(), Some("a"));
    }
}

#[tokio::test(start_paused = true)]
async fn busy_partition_moves_only_after_its_batch() {
    let (_, log) = Bucket::with_log(2).await;
    append_to_each(&log, "job").await;
    let mut first = join(&log, "a").await.unwrap();
    let running = [next(&mut first).await, next(&mut first).await];
    append_to_each(&log, "later").await;
    let mut second = join(&log, "b").await.unwrap();
    assert!(timeout(Duration::from_secs(60), second.next()).await.is_err());
    assert!(timeout(Duration::from_secs(1), first.next()).await.is_err(), "one batch for each partition");
    let old_token = running[0].token();
    for batch in running {
        tokio::spawn(batch.commit()).await.unwrap().unwrap();
    }
    let batch = next(&mut second).await;
    assert_eq!(batch.messages()[0].value, "later");
    assert!(batch.token() > old_token);
}

#[tokio::test(start_paused = true)]
async fn cut_off_job_is_warned_before_its_partition_moves() {
    let (bucket, log) = Bucket::with_log(1).await;
    append_to_each(&log, "job").await;
    let (client, own_log) = bucket.client().await;
    let mut first = join(&own_log, "a").await.unwrap();
    let old = next(&mut first).await;
    let (mut second, margin) = (join(&log, "b").await.unwrap(), TTL / 4);
    // The partition stays, whichever of the two members has the greater share.
    assert!(timeout(Duration::from_secs(120), old.expiring(margin)).await.is_err());
    client.cut_off(true);
    let start = Instant::now();
    let job = async {
        old.expiring(margin).await;
        assert!(old.is_valid() && old.renewal_error().is_some());
        assert_eq!(old.ended().await, EndReason::Expired);
        Instant::now()
    };
    let (ended, (new, taken)) = tokio::join!(job, async { (next(&mut second).await, Instant::now()) });
    assert!(ended < taken && taken < start + Duration::from_secs(50), "{:?}", start.elapsed());
    assert!(new.token() > old.token());
    client.cut_off(false);
    assert_eq!(old.commit().await.unwrap_err().kind(), ErrorKind::Fenced);
    assert_eq!(status(&log).await.lag, 1);
}

#[tokio::test(start_paused = true)]
async fn regained_partition_waits_for_its_old_batch() {
    let (bucket, log) = Bucket::with_log(1).await;
    append_to_each(&log, "job").await;
    let mut consumer = join(&log, "a").await.unwrap();
    let old = next(&mut consumer).await;
    bucket.cut_off(true);
    old.ended().await;
    bucket.cut_off(false);
    seconds(5).await;
    assert!(timeout(Duration::from_secs(120), consumer.next()).await.is_err());
    let token = old.token();
    drop(old);
    assert!(next(&mut consumer).await.token() > token);
}

#[tokio::test(start_paused = true)]
async fn leave_during_a_job_uses_no_attempt() {
    let (_, log) = Bucket::with_log(1).await;
    let dead = Log::create(log.store(), "dead").await.unwrap();
    append_to_each(&log, "job").await;
    for node in ["a", "b", "c"] {
        let mut consumer = join(&log, node).dead_letters(&dead, 2).await.unwrap();
        let batch = next(&mut consumer).await;
        assert_eq!(batch.attempt(), 1);
        consumer.leave().await.unwrap();
        batch.give_back();
    }
}

#[tokio::test(start_paused = true)]
async fn flush_reports_the_commits_of_a_lost_partition() {
    let (bucket, log) = Bucket::with_log(1).await;
    append_to_each(&log, "job").await;
    let mut consumer = join(&log, "a").await.unwrap();
    next(&mut consumer).await.commit().await.unwrap();
    bucket.cut_off(true);
    seconds(40).await;
    assert_fails(consumer.flush().await, ErrorKind::Fenced, "has ended");
}

#[tokio::test(start_paused = true)]
async fn outage_during_a_job_is_no_error_afterwards() {
    let (bucket, log) = Bucket::with_log(1).await;
    let mut consumer = join(&log, "a").ttl("10m".parse().unwrap()).await.unwrap();
    bucket.cut_off(true);
    seconds(60).await;
    bucket.cut_off(false);
    seconds(5).await;
    append_to_each(&log, "job").await;
    next(&mut consumer).await.commit().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn token_grows_across_a_resize() {
    let (_, log) = Bucket::with_log(1).await;
    let mut tokens = Vec::new();
    for partitions in [1, 1, 2] {
        log.resize(partitions).await.unwrap();
        log.writer().append(Message::new("job")).await.unwrap();
        let mut consumer = join(&log, "a").await.unwrap();
        let batch = next(&mut consumer).await;
        tokens.push(batch.token());
        batch.commit().await.unwrap();
        consumer.leave().await.unwrap();
        seconds(1).await;
    }
    assert!(tokens.is_sorted_by(|old, new| old < new), "{tokens:?}");
}

#[tokio::test(start_paused = true)]
async fn retry_delay_grows_and_blocks_no_other_partition() {
    let (_, log) = Bucket::with_log(2).await;
    let writer = log.writer();
    writer.append(Message::new("fails")).partition(0).await.unwrap();
    let mut consumer = join(&log, "a").max_retry_delay(Duration::from_secs(6)).await.unwrap();
    next(&mut consumer).await.fail("no");
    for (attempt, delay) in [(2, 1), (3, 2), (4, 4), (5, 6), (6, 6)] {
        let (failed, batch) = (Instant::now(), next(&mut consumer).await);
        assert_eq!((batch.attempt(), failed.elapsed().as_secs()), (attempt, delay));
        batch.fail("no");
    }
    writer.append(Message::new("other")).partition(1).await.unwrap();
    let other = next(&mut consumer).await;
    assert_eq!((other.attempt(), &*other.messages()[0].value), (1, &b"other"[..]));
}

#[tokio::test(start_paused = true)]
async fn stop_uses_no_attempt_and_a_crash_does() {
    let (bucket, log) = Bucket::with_log(1).await;
    let dead = Log::create(log.store(), "dead").await.unwrap();
    append_to_each(&log, "job").await;
    for _ in 0..3 {
        let mut consumer = join(&log, "a").dead_letters(&dead, 2).await.unwrap();
        let batch = next(&mut consumer).await;
        assert_eq!(batch.attempt(), 1);
        batch.give_back();
        // This call counts an attempt, and is cancelled before it delivers the message.
        assert!(consumer.next().now_or_never().is_none());
        seconds(1).await;
        consumer.leave().await.unwrap();
    }
    for attempt in 1..=2 {
        let (client, own_log) = bucket.client().await;
        let mut consumer = join(&own_log, "a").dead_letters(&dead, 2).await.unwrap();
        let batch = next(&mut consumer).await;
        assert_eq!(batch.attempt(), attempt);
        client.cut_off(true);
    }
    assert_eq!(drain(join(&log, "b").dead_letters(&dead, 2)).await.unwrap(), [""; 0]);
    assert_eq!(dead_letters(&dead).await[0].dead_letter.as_ref().unwrap().cause, None);
}

#[tokio::test(start_paused = true)]
async fn success_in_the_last_attempt_survives_a_crash() {
    let (bucket, log) = Bucket::with_log(1).await;
    let dead = Log::create(log.store(), "dead").await.unwrap();
    append_to_each(&log, "job").await;
    let (client, own_log) = bucket.client().await;
    let mut consumer = join(&own_log, "a").dead_letters(&dead, 1).await.unwrap();
    next(&mut consumer).await.commit().await.unwrap();
    client.cut_off(true);
    assert_eq!(status(&log).await.lag, 0);
}

#[tokio::test(start_paused = true)]
async fn dead_letter_keeps_origin_and_cause_in_a_segment() {
    let (_, log) = Bucket::with_log(1).await;
    let dead = Log::create(log.store(), "dead").await.unwrap();
    let largest = vec![0; max_body_bytes(log.store()) - MESSAGE_OVERHEAD];
    for message in [Message::new("bad").key("cat"), Message::new(largest.clone())] {
        log.writer().append(message).await.unwrap();
    }
    let mut consumer = join(&log, "a").dead_letters(&dead, 2).until_empty().await.unwrap();
    while let Some(batch) = consumer.next().await.unwrap() {
        let attempt = batch.attempt();
        batch.fail(format_args!("{attempt}{}", "é".repeat(600)));
    }
    dead.compact().await.unwrap();
    let [small, large] = dead_letters(&dead).await.try_into().unwrap();
    assert_eq!(Message::from(small.clone()), Message::new("bad").key("cat"));
    let cause = Some(format!("2{}", "é".repeat(511)));
    let note = DeadLetter { log: "log".into(), group: "group".into(), position: at(0), attempts: 2, cause };
    assert_eq!(small.dead_letter.as_deref(), Some(&note));
    assert!(large.value == largest && large.dead_letter.is_none());
}

#[tokio::test(start_paused = true)]
async fn until_empty_waits_for_other_members_and_generations() {
    let (_, log) = Bucket::with_log(1).await;
    append_to_each(&log, "old").await;
    log.resize(2).await.unwrap();
    append_to_each(&log, "new").await;
    let mut slow = join(&log, "a").await.unwrap();
    let running = next(&mut slow).await;
    let waiting = tokio::spawn(drain(join(&log, "b").commit_interval(Duration::from_secs(3600))));
    seconds(100).await;
    assert!(!waiting.is_finished());
    running.commit().await.unwrap();
    slow.leave().await.unwrap();
    assert_eq!(waiting.await.unwrap().unwrap(), ["new", "new"]);
    assert_eq!(status(&log).await.lag, 0);
}
