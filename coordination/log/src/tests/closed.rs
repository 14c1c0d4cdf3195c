//! The size and the cost of the generations that resizes have closed.

use leasehold_coordination::Node;
use leasehold_core::{ErrorKind, Store};
use leasehold_memory::Memory;

use super::{FOLDER, append_numbers, assert_fails, log_with, network::Network, numbers};
use crate::{Log, Message, Position, Retention, Scaling, Start};

async fn size(store: &Store) -> u64 {
    store.list(FOLDER).await.unwrap().iter().map(|entry| entry.metadata.size).sum()
}

/// Returns a log whose generation 0 has lost its two messages, and whose generation 2 is open.
async fn trimmed_log(before: impl AsyncFnOnce(&Log)) -> Log {
    let log = log_with(&Store::new(Memory::new()), 2).await;
    before(&log).await;
    log.resize(2).await.unwrap();
    log.resize(1).await.unwrap();
    log.trim(Position::new(0, 0, 2)).await.unwrap();
    log.maintain().await.unwrap();
    log
}

async fn first_generation(log: &Log) -> u32 {
    log.status().await.unwrap().partitions[0].end.generation
}

#[tokio::test(start_paused = true)]
async fn max_bytes_bounds_only_a_log_that_resizes_itself() {
    const LIMIT: u64 = 100 << 10;
    for has_scaling in [false, true] {
        let store = Network::new(0, u64::MAX).store();
        let log =
            Log::create(&store, "log").retention(Retention::default().with_max_bytes(LIMIT)).await.unwrap();
        log.set_scaling(has_scaling.then(|| Scaling::new(1, 4).with_max_rate(1000))).await.unwrap();
        let mut removed = 0;
        for cycle in 0..20 {
            log.resize(1 + cycle % 2).await.unwrap();
            let writer = log.writer();
            for number in 0..9 {
                writer.append(Message::new(format!("{:10240}", cycle * 9 + number))).await.unwrap();
            }
            writer.close().await;
            removed += log.maintain().await.unwrap();
        }
        let mut remaining = numbers(log.read_all()).await.unwrap();
        remaining.sort_unstable();
        assert_eq!(remaining.len() as u64 + removed, 180);
        assert!(remaining.ends_with(&Vec::from_iter(144..180)), "{remaining:?}");
        match has_scaling {
            true => assert!((4 * LIMIT..6 * LIMIT).contains(&size(&store).await)),
            false => assert_eq!(removed, 0),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn empty_log_costs_the_same_after_100_resizes() {
    let network = Network::new(0, u64::MAX);
    let log = log_with(&network.store(), 0).await;
    log.set_retention(Retention::default().with_remove_consumed()).await.unwrap();
    log.move_group("idle", Start::First).await.unwrap();
    let costs = async || {
        log.maintain().await.unwrap();
        network.take_requests();
        log.maintain().await.unwrap();
        let maintain = network.take_requests();
        let settings = log.settings().await.unwrap();
        network.take_requests();
        log.status().await.unwrap();
        (maintain, network.take_requests(), settings.generations.len() - settings.empty_generations)
    };
    let before = costs().await;
    for count in (0..100).map(|step| 2 - step % 2) {
        log.resize(count).await.unwrap();
    }
    let keys = log.store().list(FOLDER).await.unwrap();
    assert_eq!(costs().await, before);
    for entry in keys {
        assert!(log.store().head(&entry.key).await.unwrap().is_some(), "{} was deleted", entry.key);
    }
}

#[tokio::test]
async fn worker_starts_after_the_empty_generations() {
    let log = trimmed_log(async |log| log.move_group("workers", Start::End).await.unwrap()).await;
    append_numbers(&log.writer(), 2..3).await;
    // Any visit of that generation would fail.
    log.store().put(format!("{FOLDER}1/0/root"), "damaged").await.unwrap();
    for group in ["workers", "new"] {
        let mut consumer = log.join(group, Node::new("a").unwrap()).await.unwrap();
        assert_eq!(consumer.next().await.unwrap().unwrap().messages()[0].position, Position::new(2, 0, 0));
    }
}

#[tokio::test]
async fn group_that_has_missed_messages_keeps_its_generation() {
    let log = trimmed_log(async |log| log.move_group("late", Start::First).await.unwrap()).await;
    assert_eq!(log.status().await.unwrap().groups[0].missed, 2);
    let mut consumer = log.join("late", Node::new("a").unwrap()).await.unwrap();
    assert_fails(consumer.next().await, ErrorKind::InvalidInput, "were removed");
    consumer.leave().await.unwrap();
    log.move_group("late", Start::First).await.unwrap();
    log.maintain().await.unwrap();
    assert_eq!(first_generation(&log).await, 2);
}

#[tokio::test]
async fn idle_group_still_owes_the_messages_after_a_skip() {
    let log = trimmed_log(async |log| log.move_group("idle", Start::End).await.unwrap()).await;
    assert_eq!(first_generation(&log).await, 2);
    log.resize(2).await.unwrap();
    log.resize(1).await.unwrap();
    append_numbers(&log.writer(), 2..3).await;
    log.trim(Position::new(4, 0, 1)).await.unwrap();
    log.maintain().await.unwrap();
    assert_eq!((first_generation(&log).await, log.status().await.unwrap().groups[0].missed), (4, 1));
    // An earlier release drops the number of empty generations. No offset may remain there.
    log.delete_group("idle").await.unwrap();
    log.cut_at_gaps().await.unwrap();
    assert_eq!((first_generation(&log).await, log.status().await.unwrap().groups), (0, Vec::new()));
}

#[tokio::test]
async fn reader_accepts_the_positions_of_a_shorter_status() {
    let log = trimmed_log(async |_| ()).await;
    append_numbers(&log.writer(), 2..3).await;
    let firsts = log.status().await.unwrap().partitions.into_iter().map(|partition| partition.first);
    assert_eq!(numbers(log.read_from(firsts)).await.unwrap(), [2]);
    assert_fails(
        numbers(log.read_from([Position::new(0, 0, 1)])).await,
        ErrorKind::InvalidInput,
        "was removed",
    );
    let settings =
        log.store().get_json::<serde_json::Value>(format!("{FOLDER}settings")).await.unwrap().unwrap();
    assert_eq!((&settings["format"], &settings["empty_generations"]), (&1.into(), &2.into()));
}

#[tokio::test(start_paused = true)]
async fn idle_maintain_behind_a_group_has_a_linear_cost() {
    let lists = async |generations: u32| {
        let network = Network::new(0, u64::MAX);
        let log = log_with(&network.store(), 1).await;
        log.set_retention(Retention::default().with_remove_consumed()).await.unwrap();
        log.move_group("behind", Start::First).await.unwrap();
        for generation in 1..generations {
            log.resize(4 - generation % 2).await.unwrap();
            let writer = log.writer();
            append_numbers(&writer, 0..4).await;
            writer.close().await;
        }
        log.move_group("ahead", Start::End).await.unwrap();
        assert_eq!(log.maintain().await.unwrap(), 0);
        network.take_requests();
        log.maintain().await.unwrap();
        let requests = network.take_requests();
        println!("{generations} generations: {requests}");
        requests.split(", ").find_map(|it| it.strip_suffix(" list")).unwrap().parse::<u32>().unwrap()
    };
    assert!(lists(40).await <= 5 * lists(10).await);
}
