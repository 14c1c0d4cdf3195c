//! The start of a group, and what it owes afterwards.

use std::{collections::BTreeMap, fs, time::Duration};

use leasehold_coordination::TokioClock;
use leasehold_core::{ErrorKind, Store};
use leasehold_memory::Memory;

use super::bucket::{Bucket, append_to_each, drain, join, next, seconds, status};
use crate::{
    Log, Position, Start,
    progress::{self, FencedProgress, Progress, progress_key},
    tests::{assert_fails, at, backup::save},
};

/// Stores an offset as preview 3 does.
async fn store_old_offset(log: &Log, position: Position) {
    let old = |_| Progress { offset: position.offset, ..Progress::default() };
    progress::update(log, "group", position, old).await.unwrap();
}

/// Resizes the log to two partitions with two messages each, and removes one of them.
async fn resize_and_remove(log: &Log) {
    log.resize(2).await.unwrap();
    append_to_each(log, "first").await;
    append_to_each(log, "second").await;
    log.trim(Position::new(1, 1, 1)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn stopped_group_reports_removals_after_a_resize() {
    let (_, log) = Bucket::with_log(1).await;
    assert_eq!(drain(join(&log, "a")).await.unwrap(), [""; 0]);
    resize_and_remove(&log).await;
    let restored = save(log.store()).await.restore(&Store::new(Memory::new())).await;
    for log in [&log, &restored] {
        let group = status(log).await;
        assert_eq!((group.missed, group.lag), (1, 3));
    }
    assert_fails(drain(join(&log, "a")).await, ErrorKind::InvalidInput, "offsets 0 to 0 of partition 1/1");
    drain(join(&log, "a").skip_removed()).await.unwrap();
    assert_eq!(status(&log).await.missed, 0);
}

#[tokio::test(start_paused = true)]
async fn new_group_owes_partitions_that_it_has_not_reached() {
    let (_, log) = Bucket::with_log(1).await;
    append_to_each(&log, "old").await;
    resize_and_remove(&log).await;
    join(&log, "a").await.unwrap().leave().await.unwrap();
    assert_eq!(status(&log).await.missed, 0, "it was removed before the start");
    log.trim(Position::new(1, 1, 2)).await.unwrap();
    assert_eq!(status(&log).await.missed, 1);
}

#[tokio::test(start_paused = true)]
async fn group_of_preview_3_gets_no_false_report_and_no_start() {
    let (_, log) = Bucket::with_log(1).await;
    append_to_each(&log, "old").await;
    resize_and_remove(&log).await;
    store_old_offset(&log, at(0)).await;
    // A worker has sealed this key, and has crashed before it stored an offset.
    let tombstone = "leasehold-fenced/1 lease=shard-1 token=1 sequence=1 op=a recent= state=tombstone\n";
    log.store().put(progress_key(&log, 1, "group", 1), tombstone).await.unwrap();
    assert_eq!(status(&log).await.missed, 0);
    assert_eq!(drain(join(&log, "a").start(Start::End)).await.unwrap().len(), 4);
}

#[tokio::test(start_paused = true)]
async fn group_of_preview_3_owes_all_after_a_newer_member() {
    let (_, log) = Bucket::with_log(1).await;
    store_old_offset(&log, at(0)).await;
    let consumer = join(&log, "a").await.unwrap();
    seconds(1).await;
    drop(consumer);
    resize_and_remove(&log).await;
    assert_eq!(status(&log).await.missed, 1);
}

#[tokio::test(start_paused = true)]
async fn group_starts_and_moves_to_each_kind_of_place() {
    let (_, log) = Bucket::with_log(1).await;
    append_to_each(&log, "a").await;
    log.resize(2).await.unwrap();
    append_to_each(&log, "b").await;
    seconds(1).await;
    let time = log.store().environment().clock.wall();
    append_to_each(&log, "c").await;
    let received = async |start| {
        let mut values = drain(join(&log, "a").start(start)).await.unwrap();
        values.sort();
        values.concat()
    };
    let position = Start::Position(Position::new(1, 1, 1));
    for (start, of_new, after_move) in [
        (Start::First, "abbcc", "abbcc"),
        (Start::End, "", ""),
        (Start::Time(time), "cc", "cc"),
        (position, "bcc", "c"),
    ] {
        assert_eq!(received(start).await, of_new, "{start:?}");
        assert_eq!(received(Start::First).await, "", "a group starts once");
        log.move_group("group", start).await.unwrap();
        assert_eq!(received(Start::End).await, after_move, "{start:?}");
        log.delete_group("group").await.unwrap();
        log.move_group("group", start).await.unwrap();
        assert_eq!(received(Start::End).await, of_new, "{start:?}");
        log.delete_group("group").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn move_is_refused_for_a_member_or_a_wrong_position() {
    let (_, log) = Bucket::with_log(1).await;
    append_to_each(&log, "job").await;
    for (position, words) in [(at(2), "use one from 0 to 1"), (Position::new(0, 1, 0), "no partition")] {
        let start = Start::Position(position);
        assert_fails(log.move_group("group", start).await, ErrorKind::InvalidInput, words);
        assert_fails(join(&log, "a").start(start).await, ErrorKind::InvalidInput, words);
    }
    assert_eq!(log.status().await.unwrap().groups, []);
    let mut consumer = join(&log, "a").await.unwrap();
    next(&mut consumer).await.commit_with(&7).await.unwrap();
    assert_fails(log.move_group("group", Start::First).await, ErrorKind::Conflict, "is a member");
    // The move waits for the time to live of a dead member.
    consumer.flush().await.unwrap();
    drop(consumer);
    log.move_group("group", Start::First).await.unwrap();
    let group = status(&log).await;
    assert_eq!((group.lag, group.states), (1, vec![Some("7".to_owned())]));
}

#[tokio::test(start_paused = true)]
async fn sample_keeps_its_note_cause_and_start() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/samples/0.1.1/log-group.json");
    let sample: BTreeMap<String, String> = serde_json::from_slice(&fs::read(path).unwrap()).unwrap();
    let store = Store::new(Memory::new()).with_clock(TokioClock::new());
    for (key, text) in sample {
        store.put(key, Vec::from_iter(text.chars().map(|byte| byte as u8))).await.unwrap();
    }
    let (log, dead) = (Log::open(&store, "log").await.unwrap(), Log::open(&store, "dead").await.unwrap());
    resize_and_remove(&log).await;
    assert_eq!(status(&log).await.missed, 1);
    // The leases are not in the sample, so its token could exceed that of a slow clock.
    let key = progress_key(&log, 0, "group", 0);
    let stored = FencedProgress::read(&store, &key).await.unwrap().unwrap();
    store.delete(&key).await.unwrap();
    stored.restore(&store, &key).await.unwrap();
    drain(join(&log, "a").dead_letters(&dead, 1).skip_removed()).await.unwrap();
    let mut reader = dead.read_all();
    for (offset, attempts) in [(0, 2), (1, 1)] {
        let note = reader.next().await.unwrap().unwrap().dead_letter.unwrap();
        assert_eq!(
            (note.position, note.attempts, note.cause.as_deref()),
            (at(offset), attempts, Some("exit code 1"))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn status_has_live_owners_and_the_oldest_waiting_time() {
    let (bucket, log) = Bucket::with_log(1).await;
    let clock = log.store().environment().clock.clone();
    for _ in 0..2 {
        append_to_each(&log, "job").await;
        seconds(100).await;
    }
    let (client, own_log) = bucket.client().await;
    let mut consumer = join(&own_log, "a").max_batch(1).commit_interval(Duration::ZERO).await.unwrap();
    for age in [Some(200), Some(100), None] {
        let oldest = status(&log).await.oldest_waiting();
        assert_eq!(oldest.map(|time| clock.wall().duration_since(time).unwrap().as_secs()), age);
        if age.is_some() {
            next(&mut consumer).await.commit().await.unwrap();
        }
    }
    assert_eq!(status(&log).await.owners, [Some("a".to_owned())]);
    client.cut_off(true);
    seconds(40).await;
    assert_eq!(status(&log).await.owners, [None]);
}
