//! The rules of the retention: the age, the size, and the offsets of groups.

use std::time::Duration;

use leasehold_coordination::{Node, Token};
use leasehold_core::Store;
use leasehold_memory::Memory;
use leasehold_testkit::with_wall_time;
use tokio::time::sleep;

use super::{
    FOLDER, append_numbers, keys, log_with,
    network::{Network, Weather, store},
    numbers,
};
use crate::{Log, Message, Retention};

const HOUR: Duration = Duration::from_secs(3600);

#[tokio::test(start_paused = true)]
async fn max_age_counts_from_the_append() {
    let log = log_with(&store(), 2).await;
    log.set_retention(Retention::default().with_max_age(HOUR)).await.unwrap();
    sleep(HOUR).await;
    append_numbers(&log.writer(), 2..4).await;
    for remaining in [&[2, 3][..], &[]] {
        sleep(HOUR * 2 / 3).await;
        log.compact().await.unwrap();
        assert_eq!(numbers(log.read_all()).await.unwrap(), remaining);
    }
    assert_eq!(keys(log.store(), "segments/").await, [""; 0]);
}

#[tokio::test]
async fn compaction_whose_clock_is_ahead_removes_nothing() {
    let store = store();
    let tomorrow = store.environment().clock.wall() + 24 * HOUR;
    log_with(&store, 2).await.set_retention(Retention::default().with_max_age(HOUR)).await.unwrap();
    let ahead = store.with_environment(with_wall_time(move || tomorrow));
    let log = Log::open(&ahead, "log").await.unwrap();
    log.compact().await.unwrap();
    assert_eq!(numbers(log.read_all()).await.unwrap(), [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn max_bytes_limits_a_partition_with_few_large_puts() {
    const LIMIT: u64 = 1 << 20;
    for (is_exclusive, appends_per_writer) in [(false, 1), (false, 60), (true, 60)] {
        let network = Network::new(0, u64::MAX);
        let store = network.store();
        let create = Log::create(&store, "log").retention(Retention::default().with_max_bytes(LIMIT));
        let log = if is_exclusive { create.exclusive() } else { create }.await.unwrap();
        network.set_weather(Weather::Even);
        for _ in 0..60 / appends_per_writer {
            let writer = match is_exclusive {
                true => log.take_over(0, Token::new(1)).await.unwrap(),
                false => log.writer(),
            };
            for _ in 0..appends_per_writer {
                writer.append(Message::new(vec![0; 100 << 10])).await.unwrap();
            }
            writer.close().await;
        }
        let size: u64 = store.list(FOLDER).await.unwrap().iter().map(|entry| entry.metadata.size).sum();
        assert!((LIMIT..3 * LIMIT).contains(&size), "{size}");
    }
}

#[tokio::test]
async fn remove_consumed_keeps_what_any_group_needs() {
    let log = log_with(&Store::new(Memory::new()), 4).await;
    log.set_retention(Retention::default().with_remove_consumed()).await.unwrap();
    let consume = async |group, count| {
        let mut consumer = log.join(group, Node::new("a").unwrap()).max_batch(1).await.unwrap();
        for _ in 0..count {
            consumer.next().await.unwrap().unwrap().commit().await.unwrap();
        }
        consumer.leave().await.unwrap();
    };
    let remaining = async || {
        log.compact().await.unwrap();
        numbers(log.read_all()).await.unwrap()
    };
    assert_eq!(remaining().await, [0, 1, 2, 3], "the log has no group");
    consume("fast", 4).await;
    consume("slow", 1).await;
    assert_eq!(remaining().await, [1, 2, 3]);
    log.resize(2).await.unwrap();
    append_numbers(&log.writer(), 4..5).await;
    consume("fast", 1).await;
    assert_eq!(remaining().await, [1, 2, 3, 4], "a group has no offset in the new generation");
    log.delete_group("slow").await.unwrap();
    assert_eq!(remaining().await, [0; 0]);
    // Programs that do not know the rule would drop it from the settings.
    let settings = log.store().get_json::<serde_json::Value>(format!("{FOLDER}settings")).await.unwrap();
    assert_eq!(settings.unwrap()["format"], 3);
}

#[tokio::test(start_paused = true)]
async fn damaged_partitions_stop_the_retention_of_no_other() {
    let retention = Retention::default().with_max_age(HOUR);
    let log = Log::create(&store(), "log").partitions(40).retention(retention).await.unwrap();
    let writer = log.writer();
    for partition in 0..40 {
        writer.append(Message::new("0")).partition(partition).await.unwrap();
    }
    for partition in [0, 20] {
        log.store().put(log.partition(0, partition).slot_key(0), "damaged").await.unwrap();
    }
    sleep(2 * HOUR).await;
    let error = log.maintain().await.unwrap_err().to_string();
    assert!(error.contains("partition 0/0 ") && error.contains("partition 0/20 "), "{error}");
    for partition in 0..40 {
        let (root, _) = log.partition(0, partition).read_root().await.unwrap();
        assert_eq!(root.first, u64::from(partition % 20 != 0));
    }
}
