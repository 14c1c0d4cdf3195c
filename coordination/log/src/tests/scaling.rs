//! Logs whose number of partitions follows their load.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::try_join_all;
use leasehold_coordination::{Node, TokioClock};
use leasehold_core::{ErrorKind, Store};
use leasehold_memory::Memory;
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{FOLDER, assert_fails, backup::save, network::store};
use crate::{
    Log, Message, Retention, Scaling, ScalingPlan, ScalingReason, Writer, record,
    settings::{Generation, Settings},
};

const INTERVAL: Duration = Duration::from_secs(20);

/// Returns rules by which 20 messages in an interval are the full load of a partition.
fn by_rate() -> Scaling {
    Scaling::new(1, 6).with_max_rate(1).with_min_interval(INTERVAL)
}

async fn create(store: &Store, scaling: Scaling) -> Log {
    let log = Log::create(store, "log").await.unwrap();
    log.set_scaling(Some(scaling)).await.unwrap();
    assert_eq!(maintain(&log).await.1, ScalingReason::Measuring);
    log
}

/// Plans with a new handle, as a process from a timer does.
async fn plan(log: &Log) -> ScalingPlan {
    Log::open(log.store(), "log").await.unwrap().plan_scaling().await.unwrap().unwrap()
}

async fn maintain(log: &Log) -> (u32, ScalingReason) {
    log.compact().await.unwrap();
    let planned = plan(log).await;
    assert!(planned.apply().await.unwrap());
    assert_eq!(plan(log).await.from, planned.to);
    (planned.to, planned.reason)
}

async fn append(writer: &Writer, numbers: std::ops::Range<u64>, keys: u64) {
    let message = |number: u64| Message::new(number.to_string()).key((number % keys).to_string());
    try_join_all(numbers.map(|number| writer.append(message(number)).into_future())).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn rising_and_falling_load_keeps_the_order_of_keys() {
    let log = create(&Store::new(Memory::new()).with_clock(TokioClock::new()), by_rate()).await;
    // The rate must include messages that are removed before the plan.
    log.set_retention(Retention::default().with_remove_consumed()).await.unwrap();
    let ((sender, mut received), mut workers) = (mpsc::unbounded_channel(), JoinSet::new());
    for name in ["a", "b"] {
        let mut consumer = log.join("group", Node::new(name).unwrap()).await.unwrap();
        let sender = sender.clone();
        workers.spawn(async move {
            while let Some(batch) = consumer.next().await.unwrap() {
                batch.messages().iter().for_each(|it| sender.send(it.json::<u64>().unwrap()).unwrap());
                batch.commit().await.unwrap();
            }
        });
    }
    let (writer, mut sent, mut counts) = (log.writer(), 0, Vec::new());
    for load in [10, 30, 100, 200, 200, 40, 15, 15, 5] {
        append(&writer, sent..sent + load - 4, 50).await;
        sleep(INTERVAL).await;
        sent += load;
        // Some messages are in flight during each resize.
        counts.push(tokio::join!(biased; append(&writer, sent - 4..sent, 50), maintain(&log)).1.0);
    }
    assert_eq!(counts, [1, 2, 4, 6, 6, 6, 2, 2, 1]);
    let mut next: BTreeMap<_, _> = (0..50).zip(0..).collect();
    for _ in 0..sent {
        let number = timeout(10 * INTERVAL, received.recv()).await.unwrap().unwrap();
        assert_eq!(next.insert(number % 50, number + 50), Some(number));
    }
    assert!(timeout(INTERVAL, received.recv()).await.is_err());
    let reason = "resize from 2 to 1 partition: the load is at most a quarter of the limits";
    assert_eq!(plan(&log).await.last_resize.unwrap(), reason);
}

#[tokio::test(start_paused = true)]
async fn hot_key_grows_the_log_once() {
    let log = create(&store(), by_rate()).await;
    let first = ScalingReason::HighRate { partition: 0, rate: 10 };
    for reason in [first, ScalingReason::Uneven, ScalingReason::Uneven] {
        append(&log.writer(), 0..200, 1).await;
        sleep(INTERVAL / 2).await;
        assert_eq!(maintain(&log).await.1, ScalingReason::Measuring);
        sleep(INTERVAL / 2).await;
        assert_eq!(maintain(&log).await, (2, reason));
    }
    Log::create(log.store(), "log").partitions(1).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn large_log_shrinks_only_after_a_removal() {
    let log = create(&store(), Scaling::new(1, 6).with_max_bytes(5_000).with_min_interval(INTERVAL)).await;
    let position = log.writer().append(Message::new(vec![0; 6_000])).await.unwrap();
    sleep(INTERVAL).await;
    assert_eq!(plan(&log).await.to, 2);
    assert!(matches!(maintain(&log).await, (2, ScalingReason::LargeSize { partition: 0, .. })));
    sleep(INTERVAL).await;
    assert_eq!(maintain(&log).await, (2, ScalingReason::WithinLimits));
    log.trim(position.next()).await.unwrap();
    sleep(INTERVAL).await;
    assert_eq!(maintain(&log).await, (1, ScalingReason::LowLoad));
}

#[tokio::test(start_paused = true)]
async fn plan_writes_nothing_and_can_become_outdated() {
    let log = create(&store(), by_rate()).await;
    log.resize(8).await.unwrap();
    let before = log.store().list("").all().await.unwrap();
    let outdated = plan(&log).await;
    assert_eq!((outdated.to, outdated.reason), (6, ScalingReason::OutOfRange));
    assert_eq!(log.store().list("").all().await.unwrap(), before);
    log.resize(7).await.unwrap();
    assert!(!outdated.apply().await.unwrap());
    let outdated = plan(&log).await;
    log.set_scaling(None).await.unwrap();
    assert!(!outdated.apply().await.unwrap());
    assert_eq!(log.settings().await.unwrap().current().partitions, 7);
}

#[tokio::test(start_paused = true)]
async fn last_generations_are_only_used_to_grow() {
    for (generations, needed, expected) in [(959, 1, 1), (960, 1, 2), (999, 3, 3), (1000, 3, 2)] {
        let log = Log::create(&store(), "log").await.unwrap();
        let mut settings = log.settings().await.unwrap();
        settings.generations = (0..generations).map(|number| Generation { number, partitions: 2 }).collect();
        log.create_roots(settings.current()).await.unwrap();
        record::update::<Settings>(log.store(), &log.key("settings"), |_| Ok(settings.clone()))
            .await
            .unwrap();
        log.set_scaling(Some(Scaling::new(needed, needed).with_max_rate(1))).await.unwrap();
        assert_eq!(plan(&log).await.to, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn rules_are_in_backups_and_not_in_the_settings() {
    let log = Log::create(&store(), "log").await.unwrap();
    let version = async || log.store().head(log.key("settings")).await.unwrap().unwrap().version;
    let before = version().await;
    log.set_scaling(Some(by_rate())).await.unwrap();
    assert_eq!(version().await, before);
    let restored = save(log.store()).await.restore(&Store::new(Memory::new())).await;
    assert_eq!(restored.scaling().await.unwrap(), Some(by_rate()));
    Log::delete(log.store(), "log").await.unwrap();
    assert_eq!(Log::create(log.store(), "log").await.unwrap().scaling().await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn record_of_the_first_format_is_read() {
    let log = Log::create(&store(), "log").await.unwrap();
    let sample = r#"{"format":1,"log":"ID","scaling":{"min_partitions":1,"max_partitions":6,"max_rate":1,
        "max_bytes":null,"min_interval":{"secs":20,"nanos":0}},"sample":{"generation":0,"time":5,"ends":[0]},
        "last_decision":"a","last_resize":"b"}"#;
    let sample = sample.replace("ID", &log.settings().await.unwrap().id);
    log.store().put(format!("{FOLDER}scaling"), sample).await.unwrap();
    let plan = plan(&log).await;
    assert_eq!((plan.scaling, plan.reason), (by_rate(), ScalingReason::LowLoad));
    assert_eq!([plan.last_decision.unwrap(), plan.last_resize.unwrap()], ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn invalid_rules_are_rejected() {
    let log = Log::create(&store(), "log").exclusive().await.unwrap();
    for (scaling, words) in [
        (Scaling::new(0, 2), "0 partitions"),
        (Scaling::new(3, 2), "3 to 2"),
        (Scaling::new(1, 2), "no limit"),
        (by_rate().with_max_bytes(0), "is 0"),
        (by_rate().with_min_interval(Duration::ZERO), "too short"),
        (by_rate(), "exclusive"),
    ] {
        assert_fails(log.set_scaling(Some(scaling)).await, ErrorKind::InvalidInput, words);
    }
}
