//! Writers and readers whose callers drop calls, use several runtimes, and have layers that panic.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::FutureExt;
use leasehold_core::{
    ErrorKind::{InvalidInput, Unexpected},
    GetOptions, GetResult, Key, Result, StorageAdapter, Store, async_trait,
};
use leasehold_memory::Memory;
use leasehold_testkit::{
    Hooked, Hooks,
    callers::{Ticks, across_runtimes, catch_panic, outside_tokio},
};
use tokio::{runtime, time::timeout};

use super::{append_numbers, assert_fails, at, log_with, network::store, numbers};
use crate::{Log, Message};

const LIMIT: Duration = Duration::from_secs(60);

#[tokio::test(start_paused = true)]
async fn follower_with_ticks_reads_each_message_once() {
    for ticks in Ticks::all() {
        let store = store();
        let log = log_with(&store, 2).await;
        log.compact().await.unwrap();
        let mut reader = Log::open(&ticks.connect(&store), "log").await.unwrap().read_all().follow();
        for number in 0..4 {
            if number >= 2 {
                log.resize(number as u32).await.unwrap();
                append_numbers(&log.writer(), number..number + 1).await;
            }
            let message = ticks.until_ok(LIMIT, async || reader.next().await).await.unwrap();
            assert_eq!(message.value, number.to_string());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn dropped_appends_are_stored_once_and_in_order() {
    for ticks in Ticks::all() {
        let store = store();
        let log = log_with(&store, 0).await;
        let slow = Log::open(&ticks.connect(&store), "log").await.unwrap();
        while slow.check_store().await.is_err() {}
        let writer = slow.writer();
        for number in 0..8 {
            let _ = timeout(ticks.period, writer.append(Message::new(number.to_string()))).await;
        }
        ticks.until_done(LIMIT, async || writer.clone().close().await).await;
        assert_eq!(numbers(log.read_all()).await.unwrap(), Vec::from_iter(0..8));
    }
}

#[tokio::test(start_paused = true)]
async fn close_of_a_clone_waits_for_appends_and_rejects_later_ones() {
    let log = log_with(&store(), 0).await;
    let writer = log.writer().linger(Duration::from_secs(1));
    assert!(writer.append(Message::new("0")).into_future().now_or_never().is_none());
    tokio::spawn(writer.clone().close()).await.unwrap();
    assert_eq!(numbers(log.read_all()).await.unwrap(), [0]);
    assert_fails(writer.append(Message::new("1")).await, InvalidInput, "closed");
}

#[tokio::test(start_paused = true)]
async fn close_on_an_idle_runtime_drops_the_queued_appends() {
    let log = log_with(&store(), 0).await;
    let other = runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let writer = {
        let _context = other.enter();
        log.writer()
    };
    assert!(writer.append(Message::new("0")).into_future().now_or_never().is_none());
    writer.clone().close().await;
    let resume = move || other.block_on(async { tokio::time::sleep(Duration::from_secs(60)).await });
    tokio::task::spawn_blocking(resume).await.unwrap();
    assert!(numbers(log.read_all()).await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn append_at_a_position_is_not_repeated_after_a_resize() {
    let log = log_with(&store(), 0).await;
    let append = async || log.writer().append(Message::new("0")).at_position(at(0)).await;
    assert_eq!(append().await.unwrap(), at(0));
    log.resize(2).await.unwrap();
    assert!(append().await.unwrap_err().is_conflict());
    assert_eq!(numbers(log.read_all()).await.unwrap(), [0]);
}

#[tokio::test(start_paused = true)]
async fn writer_of_an_idle_or_ended_runtime_fails() {
    let (log, other) = (log_with(&store(), 0).await, runtime::Builder::new_current_thread().build().unwrap());
    let writer = {
        let _context = other.enter();
        log.writer()
    };
    let idle = timeout(LIMIT, writer.append(Message::new("0"))).await;
    let closed = timeout(LIMIT, writer.close()).await;
    let writer = {
        let _context = other.enter();
        log.writer()
    };
    tokio::task::spawn_blocking(move || drop(other)).await.unwrap();
    let idle = idle.unwrap().unwrap_err();
    assert!(closed.is_ok() && idle.is_indeterminate() && idle.message().contains("no task"), "{idle:?}");
    assert_fails(writer.append(Message::new("0")).await, Unexpected, "ended with its runtime");
}

#[test]
fn follower_continues_in_another_runtime() {
    let first = async || {
        let log = log_with(&Store::new(Memory::new()), 1).await;
        let mut reader = log.read_all().follow();
        reader.next().await.unwrap();
        // This leaves a task in the runtime.
        assert!(reader.next().now_or_never().is_none());
        (log, reader)
    };
    across_runtimes(first, async |(log, mut reader), _| {
        append_numbers(&log.writer(), 1..2).await;
        assert_eq!(reader.next().await.unwrap().unwrap().position, at(1));
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn outside_of_tokio_a_writer_appends_and_a_reader_panics() {
    let log = log_with(&Store::new(Memory::new()), 0).await;
    let (writer, mut reader) = (log.writer(), log.read_all());
    assert_eq!(outside_tokio(async || writer.append(Message::new("0")).await).unwrap(), at(0));
    assert!(outside_tokio(async || catch_panic(reader.next()).await).unwrap_err().contains("Tokio"));
}

/// A layer whose next read of a root panics after the flag was set.
struct Panics(Store, Arc<AtomicBool>);

#[async_trait]
impl Hooks for Panics {
    fn inner(&self) -> &dyn StorageAdapter {
        &**self.0.adapter()
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        assert!(!(key.ends_with("/root") && self.1.swap(false, Relaxed)), "the layer has a bug");
        self.inner().get(key, options).await
    }
}

#[tokio::test(start_paused = true)]
async fn panic_of_a_layer_fails_one_call() {
    let (inner, panics) = (store(), Arc::new(AtomicBool::new(false)));
    let environment = inner.environment().clone();
    let store = Store::new(Hooked(Panics(inner, panics.clone()))).with_environment(environment);
    let log = log_with(&store, 0).await;
    let (writer, mut reader) = (log.writer(), log.read_all());
    append_numbers(&writer, 0..1).await;
    panics.store(true, Relaxed);
    let error = writer.append(Message::new("1")).await.unwrap_err();
    assert!(error.is_indeterminate() && error.message().contains("panicked"), "{error:?}");
    assert_eq!(writer.append(Message::new("2")).await.unwrap(), at(2));

    panics.store(true, Relaxed);
    assert_eq!(reader.next().await.unwrap_err().kind(), Unexpected);
    assert_eq!(numbers(reader).await.unwrap(), [0, 1, 2]);
}
