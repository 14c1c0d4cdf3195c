//! Consumer groups. The tests in this file use the real clock, so they only wait for events.

mod bucket;
mod callers;
mod idle;
mod jobs;
mod members;
mod simulation;
mod starts;

use std::{collections::BTreeMap, time::Duration};

use leasehold_coordination::{Node, Ttl};
use leasehold_core::{ErrorKind, Store};
use leasehold_memory::Memory;
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{FOLDER, append_numbers, assert_fails, at, backup::save, keys, log_with, numbers};
use crate::{Consumer, Join, Log, Message};

fn join(log: &Log, node: &str) -> Join {
    // No lease expires, however slow the machine is.
    let ttl = Ttl::new(Duration::from_secs(600)).unwrap();
    log.join("group", Node::new(node).unwrap())
        .ttl(ttl)
        .retry_delay(Duration::ZERO)
        .commit_interval(Duration::ZERO)
}

/// Returns the offsets of the next batch.
async fn receive(consumer: &mut Consumer, commits: bool) -> Vec<u64> {
    let batch = consumer.next().await.unwrap().unwrap();
    let offsets = batch.messages().iter().map(|message| message.position.offset).collect();
    if commits {
        batch.commit().await.unwrap();
    }
    offsets
}

#[tokio::test]
async fn group_continues_after_its_last_commit_also_in_a_backup() {
    let store = Store::new(Memory::new());
    let log = log_with(&store, 5).await;
    log.compact().await.unwrap();
    let mut consumer = join(&log, "a").max_batch(2).await.unwrap();
    assert_eq!(receive(&mut consumer, false).await, [0, 1]);
    assert_eq!(receive(&mut consumer, true).await, [0, 1]);
    assert_eq!(receive(&mut consumer, false).await, [2, 3]);
    consumer.leave().await.unwrap();
    let restored = save(&store).await.restore(&Store::new(Memory::new())).await;
    let offset = restored.store().get(format!("{FOLDER}0/groups/group/offsets/0")).await.unwrap().unwrap();
    assert!(offset.text().await.unwrap().contains(" token=1 "));
    for log in [log, restored] {
        let group = log.status().await.unwrap().groups.remove(0);
        assert_eq!((group.name.as_str(), group.lag, group.positions), ("group", 3, vec![at(2)]));
        assert_eq!(receive(&mut join(&log, "b").await.unwrap(), true).await, [2, 3, 4]);
    }
}

async fn lag(log: &Log) -> u64 {
    log.status().await.unwrap().groups[0].lag
}

#[tokio::test]
async fn commits_within_the_interval_are_stored_by_leaving() {
    let log = log_with(&Store::new(Memory::new()), 3).await;
    let mut consumer = join(&log, "a").max_batch(1).commit_interval(Duration::from_secs(3600)).await.unwrap();
    for offset in 0..2 {
        assert_eq!(receive(&mut consumer, true).await, [offset]);
        assert_eq!(lag(&log).await, 3);
    }
    consumer.leave().await.unwrap();
    assert_eq!(lag(&log).await, 1);
}

#[tokio::test]
async fn idle_consumer_stores_its_commits_after_the_interval() {
    let log = log_with(&Store::new(Memory::new()), 2).await;
    let mut consumer = join(&log, "a").commit_interval(Duration::from_millis(200)).await.unwrap();
    while !receive(&mut consumer, true).await.contains(&1) {}
    let stored = async {
        while lag(&log).await > 0 {
            sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        batch = consumer.next() => panic!("{batch:?}"),
        result = timeout(Duration::from_secs(60), stored) => result.unwrap(),
    }
}

#[tokio::test]
async fn state_counts_each_message_once_also_in_a_backup() {
    let store = Store::new(Memory::new());
    let log = log_with(&store, 6).await;
    let count = async |consumer: &mut Consumer| {
        let batch = consumer.next().await.unwrap().unwrap();
        let count = batch.state::<u64>().unwrap().unwrap_or(0) + 1;
        assert_eq!(batch.messages()[0].position, at(count - 1));
        batch.commit_with(&count).await.unwrap();
    };
    let mut consumer = join(&log, "a").max_batch(1).commit_interval(Duration::from_secs(3600)).await.unwrap();
    count(&mut consumer).await;
    consumer.flush().await.unwrap();
    // The backup lacks this commit, as the store would after a crash.
    count(&mut consumer).await;
    let restored = save(&store).await.restore(&Store::new(Memory::new())).await;
    let mut consumer = join(&restored, "b").max_batch(1).await.unwrap();
    count(&mut consumer).await;
    let batch = consumer.next().await.unwrap().unwrap();
    assert_fails(batch.state::<String>(), ErrorKind::InvalidInput, "another type");
    assert_fails(batch.commit_with(&"x".repeat(64 << 10)).await, ErrorKind::InvalidInput, "limit");
    assert_eq!(receive(&mut consumer, true).await, [2]);
    let group = restored.status().await.unwrap().groups.remove(0);
    assert_eq!((group.lag, group.states), (3, vec![Some("2".to_owned())]));
}

#[tokio::test]
async fn group_is_deleted_only_without_members_and_starts_again() {
    let log = log_with(&Store::new(Memory::new()), 1).await;
    for node in ["a", "b"] {
        let mut consumer = join(&log, node).await.unwrap();
        assert_eq!(receive(&mut consumer, true).await, [0]);
        assert_fails(log.delete_group("group").await, ErrorKind::Conflict, "is a member");
        consumer.leave().await.unwrap();
        log.delete_group("group").await.unwrap();
        assert_eq!(log.status().await.unwrap().groups, []);
    }
    assert_fails(log.delete_group("group").await, ErrorKind::InvalidInput, "has no group");
}

#[tokio::test]
async fn commit_after_a_newer_owner_is_fenced() {
    let store = Store::new(Memory::new());
    let log = log_with(&store, 1).await;
    let mut consumer = join(&log, "a").await.unwrap();
    let batch = consumer.next().await.unwrap().unwrap();
    // This is what the next owner does while the process is paused.
    let key = format!("{FOLDER}0/groups/group/offsets/0");
    let record = store.get(&key).await.unwrap().unwrap().text().await.unwrap();
    store.put(&key, record.replace("token=", "token=1")).await.unwrap();
    assert_eq!(batch.commit().await.unwrap_err().kind(), ErrorKind::Fenced);
    assert_eq!(log.status().await.unwrap().groups[0].lag, 1);
}

#[tokio::test]
async fn failing_message_becomes_a_dead_letter_across_restarts() {
    let store = Store::new(Memory::new());
    let (log, dead) = (log_with(&store, 2).await, Log::create(&store, "dead").await.unwrap());
    assert_fails(join(&log, "a").dead_letters(&log, 3).await, ErrorKind::InvalidInput, "another log");
    for expected in [0, 0, 0, 1] {
        let mut consumer = join(&log, "a").dead_letters(&dead, 3).await.unwrap();
        assert_eq!(receive(&mut consumer, false).await, [expected]);
        consumer.leave().await.unwrap();
    }
    assert_eq!(numbers(dead.read_all()).await.unwrap(), [0]);
}

#[tokio::test]
async fn removed_messages_are_skipped_only_on_request() {
    let log = log_with(&Store::new(Memory::new()), 1).await;
    let mut consumer = join(&log, "a").await.unwrap();
    receive(&mut consumer, true).await;
    append_numbers(&log.writer(), 1..2).await;
    // The consumer reads no further ahead while it has a message.
    let batch = consumer.next().await.unwrap().unwrap();
    append_numbers(&log.writer(), 2..5).await;
    log.trim(at(4)).await.unwrap();
    batch.commit().await.unwrap();
    for _ in 0..2 {
        assert_fails(consumer.next().await, ErrorKind::InvalidInput, "offsets 2 to 3");
    }
    assert_eq!(log.status().await.unwrap().groups[0].missed, 2);
    consumer.leave().await.unwrap();
    assert_eq!(receive(&mut join(&log, "a").skip_removed().await.unwrap(), true).await, [4]);
}

#[tokio::test]
async fn cut_moves_a_group_back_to_the_end() {
    let store = Store::new(Memory::new());
    let log = log_with(&store, 3).await;
    let mut consumer = join(&log, "a").await.unwrap();
    while !receive(&mut consumer, true).await.contains(&2) {}
    consumer.leave().await.unwrap();
    store.delete(&keys(&store, "slots/").await[2]).await.unwrap();
    assert_eq!(log.cut_at_gaps().await.unwrap()[0].groups, ["group"]);
    append_numbers(&log.writer(), 2..3).await;
    assert_eq!(receive(&mut join(&log, "a").await.unwrap(), true).await, [2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_members_keep_the_order_of_keys_across_a_resize() {
    let log = Log::create(&Store::new(Memory::new()), "log").partitions(3).await.unwrap();
    let writer = log.writer();
    for number in 0..60 {
        if number == 30 {
            log.resize(2).await.unwrap();
        }
        writer.append(Message::new(vec![number]).key(vec![number % 5])).await.unwrap();
    }
    let ((sender, mut received), mut members) = (mpsc::unbounded_channel(), JoinSet::new());
    for node in ["a", "b"] {
        let (join, sender) = (log.join("group", Node::new(node).unwrap()).max_batch(2), sender.clone());
        members.spawn(async move {
            let mut consumer = join.ttl(Ttl::new(Duration::from_secs(5)).unwrap()).await.unwrap();
            while let Some(batch) = consumer.next().await.unwrap() {
                batch.messages().iter().for_each(|message| sender.send(message.value[0]).unwrap());
                // On a slow machine, a lease may expire.
                let _ = batch.commit().await;
            }
        });
    }
    drop(sender);
    let mut next: BTreeMap<u8, u8> = (0..5).map(|key| (key, key)).collect();
    while next.values().any(|next| *next < 60) {
        let number = received.recv().await.unwrap();
        let next = next.get_mut(&(number % 5)).unwrap();
        assert!(number <= *next, "{number} is delivered before {next}");
        *next = (*next).max(number + 5);
    }
    members.shutdown().await;
}
