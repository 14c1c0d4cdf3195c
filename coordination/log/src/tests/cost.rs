//! The requests of each operation, and the shares of competing writers.

use std::{cell::Cell, future::poll_fn, time::Duration};

use futures_util::future::{join_all, try_join_all};
use leasehold_coordination::Token;
use leasehold_core::ErrorKind;
use tokio::time::{Instant, sleep, timeout};

use super::{
    append_numbers, assert_fails, at, keys, log_with,
    network::{Network, Weather},
    numbers,
};
use crate::{Log, Message, Retention, Start, slot::Slot};

#[tokio::test(start_paused = true)]
async fn shared_slot_costs_a_put_and_a_get() {
    let network = Network::new(0, u64::MAX);
    let log = log_with(&network.store(), 1).await;
    let (writer, other) = (log.writer(), log.writer());
    network.take_requests();
    append_numbers(&writer, 1..2).await;
    assert_eq!(network.take_requests(), "7 get, 2 list, 1 put");
    append_numbers(&writer, 2..12).await;
    assert_eq!(network.take_requests(), "10 get, 10 put");
    append_numbers(&other, 12..13).await;
    network.take_requests();
    // The writer loses a race.
    append_numbers(&writer, 13..14).await;
    assert_eq!(network.take_requests(), "4 get, 2 put");
}

#[tokio::test(start_paused = true)]
async fn exclusive_slot_costs_a_put_and_eight_are_in_flight() {
    let network = Network::new(0, u64::MAX);
    let log = Log::create(&network.store(), "log").exclusive().await.unwrap();
    let writer = log.take_over(0, Token::new(1)).await.unwrap();
    network.take_requests();
    append_numbers(&writer, 0..10).await;
    assert_eq!(network.take_requests(), "10 put");
    network.set_weather(Weather::Slow);
    let (start, large) = (Instant::now(), Message::new(vec![0; 500 << 10]));
    try_join_all((0..8).map(|_| writer.append(large.clone()).into_future())).await.unwrap();
    assert_eq!(network.take_requests(), "8 put");
    assert!(start.elapsed() < Duration::from_millis(100), "the simulated time of one put");
}

#[tokio::test(start_paused = true)]
async fn owner_sends_the_next_full_slot_after_each_put() {
    let network = Network::new(0, 1024);
    let log = Log::create(&network.store(), "log").exclusive().await.unwrap();
    let writer = log.take_over(0, Token::new(1)).await.unwrap();
    let message = |number: u64| Message::new(format!("{number:0700}"));
    network.set_weather(Weather::Slow);
    // The round starts with a single slot.
    let writer = &writer;
    let append = |number: u64| async move {
        sleep(Duration::from_millis(number.min(1))).await;
        writer.append(message(number)).await
    };
    try_join_all((0..32).map(append)).await.unwrap();
    assert_eq!(numbers(log.read_all()).await.unwrap().len(), 32);
    // Each slot names the cursor that was confirmed when it was sent. Slot 0 is the fence.
    let partition = &log.all_partitions(&log.settings().await.unwrap())[0];
    for number in 9..32 {
        let slot = Slot::decode(&partition.read_slot(number).await.unwrap().unwrap()).unwrap().unwrap();
        assert_eq!(slot.confirmed.slot, number - 7);
    }
}

#[tokio::test(start_paused = true)]
async fn callers_that_append_again_share_each_put() {
    let network = Network::new(0, u64::MAX);
    let log = Log::create(&network.store(), "log").exclusive().await.unwrap();
    let writer = &log.take_over(0, Token::new(1)).await.unwrap();
    network.set_weather(Weather::Slow);
    // Each caller needs a moment between its calls, and they start at different times.
    let call = |start| async move {
        sleep(Duration::from_millis(start)).await;
        for _ in 0..20 {
            writer.append(Message::new("0")).await.unwrap();
            sleep(Duration::from_millis(1)).await;
        }
    };
    join_all([0, 10, 20].map(call)).await;
    assert_eq!(keys(log.store(), "slots/").await.len(), 1 + 21);
}

#[tokio::test(start_paused = true)]
async fn concurrent_appends_share_a_slot_and_keep_their_order() {
    let store = Network::new(0, u64::MAX).store();
    let log = log_with(&store, 0).await;
    let writer = log.writer().linger(Duration::from_millis(5));
    let appends = (0..1000).map(|number| writer.append(Message::new(number.to_string())).into_future());
    assert_eq!(try_join_all(appends).await.unwrap(), Vec::from_iter((0..1000).map(at)));
    assert_eq!(keys(&store, "slots/").await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn many_appends_of_one_task_are_polled_twice_each() {
    let log = log_with(&Network::new(0, u64::MAX).store(), 0).await;
    // All appends share a put, so they become ready at the same time.
    let (writer, polls) = (log.writer().linger(Duration::from_secs(1)), &Cell::new(0));
    let append = |_| {
        let mut append = writer.append(Message::new("0")).into_future();
        poll_fn(move |context| {
            polls.set(polls.get() + 1);
            append.as_mut().poll(context)
        })
    };
    join_all((0..4096).map(append)).await;
    assert_eq!(polls.get(), 2 * 4096);
}

#[tokio::test(start_paused = true)]
async fn writer_compacts_and_seeking_costs_the_same_at_any_size() {
    let mut costs = Vec::new();
    for segments in [1, 4] {
        let network = Network::new(0, u64::MAX);
        let (store, count) = (network.store(), segments * 256);
        let log = log_with(&store, 0).await;
        for start in (0..count).step_by(256) {
            let writer = log.writer();
            append_numbers(&writer, start..start + 256).await;
            writer.close().await;
        }
        assert_eq!(
            (keys(&store, "segments/").await.len() as u64, keys(&store, "slots/").await.len()),
            (segments, 0)
        );
        network.take_requests();
        let log = Log::open(&store, "log").await.unwrap();
        assert_eq!(log.read(at(count - 100)).next().await.unwrap().unwrap().position, at(count - 100));
        costs.push(network.take_requests());
        assert_eq!(numbers(log.read_all()).await.unwrap(), Vec::from_iter(0..count));
    }
    assert_eq!(costs, ["5 get, 3 list"; 2]);
}

#[tokio::test(start_paused = true)]
async fn compaction_costs_a_get_and_a_delete_for_each_slot() {
    let network = Network::new(0, u64::MAX);
    let log = log_with(&network.store(), 200).await;
    network.take_requests();
    log.compact().await.unwrap();
    assert_eq!(network.take_requests(), "200 delete, 231 get, 3 list, 2 put");
}

#[tokio::test(start_paused = true)]
async fn idle_follower_sends_about_one_get_a_second() {
    for seed in 0..4 {
        let network = Network::new(seed, u64::MAX);
        let log = log_with(&network.store(), 0).await;
        let mut reader = log.read_all().follow();
        timeout(Duration::from_secs(1), reader.next()).await.unwrap_err();
        network.take_requests();
        timeout(Duration::from_secs(60), reader.next()).await.unwrap_err();
        let gets: u64 = network.take_requests().strip_suffix(" get").unwrap().parse().unwrap();
        assert!((60..100).contains(&gets), "{gets}");
        // The slot is deleted before the follower looks for it.
        append_numbers(&log.writer(), 0..1).await;
        log.compact().await.unwrap();
        assert!(timeout(Duration::from_secs(12), reader.next()).await.unwrap().unwrap().is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn each_of_eight_busy_writers_gets_half_of_an_equal_share() {
    let network = Network::new(0, u64::MAX);
    let log = log_with(&network.store(), 0).await;
    network.set_weather(Weather::Slow);
    let end = Instant::now() + Duration::from_secs(120);
    let write = |_| async {
        let (writer, mut count) = (log.writer(), 0);
        while Instant::now() < end {
            append_numbers(&writer, 0..1).await;
            count += 1;
        }
        count
    };
    let counts: Vec<u64> = join_all((0..8).map(write)).await;
    let total: u64 = counts.iter().sum();
    assert!(total > 4 * 120 && counts.iter().all(|count| count * 16 >= total), "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn takeover_succeeds_while_the_owner_is_busy() {
    let network = Network::new(0, u64::MAX);
    let log = Log::create(&network.store(), "log").exclusive().await.unwrap();
    let owner = log.take_over(0, Token::new(1)).await.unwrap();
    network.set_weather(Weather::Even);
    let busy = tokio::spawn(async move {
        loop {
            owner.append(Message::new("0")).await?;
        }
    });
    sleep(Duration::from_secs(1)).await;
    timeout(Duration::from_secs(10), log.take_over(0, Token::new(2))).await.unwrap().unwrap();
    assert_fails::<()>(busy.await.unwrap(), ErrorKind::Fenced, "token 2 has taken over");
}

#[tokio::test(start_paused = true)]
async fn idle_log_of_256_partitions_is_maintained_in_20_s() {
    let network = Network::new(0, u64::MAX);
    let retention = Retention::default().with_max_age(Duration::from_secs(3600)).with_remove_consumed();
    let log = Log::create(&network.store(), "log").partitions(256).retention(retention).await.unwrap();
    log.move_group("workers", Start::First).await.unwrap();
    let writer = log.writer();
    try_join_all((0..256).map(|number| writer.append(Message::new("0")).partition(number).into_future()))
        .await
        .unwrap();
    writer.close().await;
    log.maintain().await.unwrap();
    network.set_weather(Weather::Even);
    let start = Instant::now();
    log.maintain().await.unwrap();
    // A request takes 20 ms here, and 50 ms on a bucket.
    let on_bucket = start.elapsed() * 50 / 20;
    assert!(on_bucket < Duration::from_secs(20), "{on_bucket:?}");
}

#[tokio::test(start_paused = true)]
async fn takeovers_add_no_request_to_later_maintenance() {
    let mut costs = Vec::new();
    for takeovers in [1, 50] {
        let network = Network::new(0, u64::MAX);
        let log = Log::create(&network.store(), "log").exclusive().await.unwrap();
        for token in 1..=takeovers {
            log.take_over(0, Token::new(token)).await.unwrap().close().await;
            log.maintain().await.unwrap();
        }
        network.take_requests();
        log.maintain().await.unwrap();
        costs.push(network.take_requests().split(", ").next().unwrap().to_owned());
    }
    assert!(costs[0] == costs[1] && costs[0].ends_with("get"), "{costs:?}");
}

#[tokio::test(start_paused = true)]
async fn follower_of_many_partitions_reads_little_ahead() {
    let calls = leasehold_layers::Metrics::new();
    let store = leasehold_core::Store::new(leasehold_memory::Memory::new()).layer(calls.clone());
    let log = Log::create(&store, "log").partitions(48).await.unwrap();
    let writer = log.writer();
    for number in 0..48 * 64 {
        writer.append(Message::new(format!("{number:32768}"))).await.unwrap();
    }
    writer.close().await;
    log.compact().await.unwrap();
    let before = calls.snapshot();
    let mut reader = log.read_all().follow();
    reader.next().await.unwrap();
    sleep(Duration::from_secs(1)).await;
    let bytes = calls.snapshot().since(&before).bytes_out;
    assert!(bytes < 40 << 20, "{bytes} of 96 MiB");
    for _ in 1..48 * 64 {
        reader.next().await.unwrap().unwrap();
    }
}
