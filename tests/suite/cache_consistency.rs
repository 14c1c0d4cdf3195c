//! Checks that a cache never returns an older value than its mode allows.

#![allow(clippy::unwrap_used, reason = "these are tests")]

use std::time::Duration;

use leasehold::{
    Store,
    layers::{Cache, FaultInjection},
    memory::Memory,
};

/// Three tasks increment a counter and read it through the cache.
///
/// Two tasks write through the cache, and one writes around it. The counter only grows. So a read
/// that returns less than an earlier sum has returned an old value. If `sees_other_writes` is
/// `false`, this is allowed after a write around the cache.
async fn check_reads(cache: Cache, sees_other_writes: bool) {
    let memory = Store::new(Memory::new());
    let delays =
        FaultInjection::seeded(leasehold_testkit::effort::seed()).delay(0.5, Duration::from_micros(40));
    let uncached = memory.clone().layer(delays);
    let cached = uncached.clone().layer(cache);
    let mut tasks = tokio::task::JoinSet::new();
    for (writer, sees_write) in
        [(cached.clone(), true), (cached.clone(), true), (uncached.clone(), sees_other_writes)]
    {
        let cached = cached.clone();
        tasks.spawn(async move {
            for _ in 0..400 {
                let sum = writer.increment("n", 1).await.unwrap();
                let object = cached.get("n").await.unwrap().unwrap();
                let read: i64 = object.text().await.unwrap().parse().unwrap();
                assert!(!sees_write || read >= sum, "read {read} after a write of {sum}");
            }
        });
    }
    while let Some(task) = tasks.join_next().await {
        task.unwrap();
    }
    assert_eq!(memory.increment("n", 0).await.unwrap(), 1_200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn revalidating_cache_returns_latest_value() {
    check_reads(Cache::revalidate(1 << 20), true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn bounded_staleness_cache_returns_own_writes() {
    check_reads(Cache::bounded_staleness(1 << 20, Duration::from_secs(3600)), false).await;
}

/// Returns the cache with a disk instead of space for values in memory.
fn only_on_disk(cache: Cache) -> Cache {
    cache.max_value_bytes(0).on_disk(Store::new(Memory::new()), 1 << 20)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn revalidating_disk_cache_returns_latest_value() {
    check_reads(only_on_disk(Cache::revalidate(1 << 20)), true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn bounded_staleness_disk_cache_returns_own_writes() {
    check_reads(only_on_disk(Cache::bounded_staleness(1 << 20, Duration::from_secs(3600))), false).await;
}
