//! Callers that cancel their calls, change their runtime, or panic.

use std::time::Duration;

use leasehold_core::Store;
use leasehold_memory::Memory;
use leasehold_testkit::callers::{Ticks, across_runtimes, catch_panic, outside_tokio};

use super::bucket::{Bucket, append_to_each, drain, join, next, status};
use crate::{
    Batch, Consumer, Join, Log, Start,
    tests::{log_with, numbers},
};

#[tokio::test(start_paused = true)]
async fn cancelled_calls_pass_a_dead_letter_and_a_resize() {
    for ticks in Ticks::all() {
        let (_, log) = Bucket::with_log(1).await;
        let dead = Log::create(log.store(), "dead").await.unwrap();
        append_to_each(&log, "0").await;
        append_to_each(&log, "1").await;
        let store = ticks.connect(log.store());
        let (slow, slow_dead) =
            (Log::open(&store, "log").await.unwrap(), Log::open(&store, "dead").await.unwrap());
        let mut consumer = join(&slow, "a").dead_letters(&slow_dead, 2).await.unwrap();
        for (value, attempt) in [("0", 1), ("0", 2), ("1", 1), ("2", 1), ("2", 1)] {
            let receive = async || consumer.next().await.unwrap().unwrap().into_owned();
            let batch = ticks.until_done(Duration::from_secs(60), receive).await;
            assert_eq!((&*batch.messages()[0].value, batch.attempt()), (value.as_bytes(), attempt));
            if value != "0" {
                let _ = tokio::time::timeout(ticks.period, batch.commit()).await;
            }
            if value == "1" {
                log.resize(2).await.unwrap();
                append_to_each(&log, "2").await;
            }
        }
        ticks.until_ok(Duration::from_secs(60), async || consumer.flush().await).await;
        assert_eq!((numbers(dead.read_all()).await.unwrap(), status(&log).await.lag), (vec![0], 0));
    }
}

#[tokio::test(start_paused = true)]
async fn start_survives_lost_responses() {
    for millis in 1..=20 {
        // The period is the seed of the losses.
        let ticks = Ticks { period: Duration::from_millis(millis), latency: Duration::ZERO, loss: 0.2 };
        let (_, log) = Bucket::with_log(2).await;
        let lossy = Log::open(&ticks.connect(log.store()), "log").await.unwrap();
        join(&lossy, "a").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn panic_of_a_job_is_a_failed_attempt() {
    let (_, log) = Bucket::with_log(1).await;
    append_to_each(&log, "job").await;
    let mut consumer = join(&log, "a").await.unwrap();
    let job = async {
        let batch = consumer.next().await.unwrap().unwrap();
        assert_eq!(batch.attempt(), 0, "the job panics");
    };
    catch_panic(job).await.unwrap_err();
    assert_eq!(next(&mut consumer).await.attempt(), 2);
    drop(consumer);
    assert_eq!(drain(join(&log, "a")).await.unwrap(), ["job"]);
}

#[tokio::test(start_paused = true)]
async fn handles_and_calls_can_move_to_other_threads() {
    fn is_send(_: impl Send) {}
    fn is_shared<T: Send + Sync + Unpin>() {}
    let (_, log) = Bucket::with_log(1).await;
    is_shared::<(Consumer, Batch<'_>, Join)>();
    is_send((log.status(), log.delete_group("group"), log.move_group("group", Start::End)));
    let mut consumer = join(&log, "a").await.unwrap();
    is_send(consumer.flush());
    tokio::spawn(consumer.leave()).await.unwrap().unwrap();
}

#[test]
fn consumer_outlives_its_runtime_and_needs_none() {
    let first = async || {
        let log = log_with(&Store::new(Memory::new()), 1).await;
        super::join(&log, "a").until_empty().await.unwrap()
    };
    across_runtimes(first, async |mut consumer, _| {
        outside_tokio(async move || {
            consumer.next().await.unwrap().unwrap().commit().await.unwrap();
            assert!(consumer.next().await.unwrap().is_none() && consumer.has_finished());
            consumer.leave().await.unwrap();
        });
    });
}
