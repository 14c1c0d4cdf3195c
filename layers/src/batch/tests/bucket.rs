//! Group commit on a bucket, in simulated time.

use std::time::Duration;

use futures_util::future::{join, join_all};
use leasehold_core::{
    BatchOptions, Capabilities, Operation, Outcome, Result, StorageAdapter, Store, async_trait, batch_by_key,
};
use leasehold_memory::Memory;
use leasehold_testkit::{Hooked, Hooks, TestClock, text};
use tokio::time::{Instant, sleep};

use crate::{Batch, FaultInjection, Metrics, OperationKind};

const LATENCY: Duration = Duration::from_millis(30);

/// A store that sends the puts of a batch as the adapter for S3 does: 32 requests at a time.
struct Bucket(Store);

#[async_trait]
impl Hooks for Bucket {
    fn inner(&self) -> &dyn StorageAdapter {
        &**self.0.adapter()
    }

    fn capabilities(&self) -> Capabilities {
        self.0.capabilities().with_single_puts()
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        batch_by_key(self.inner(), operations, options, 32).await
    }
}

fn bucket(faults: FaultInjection) -> Store {
    let faults = faults.with_environment(TestClock::paused().environment()).latency(LATENCY);
    Store::new(Hooked(Bucket(Store::new(Memory::new()).layer(faults))))
}

fn group_commit() -> Batch {
    Batch::group_commit().with_environment(TestClock::paused().environment())
}

/// Returns the time in which each of `tasks` writes ten keys. They do not start together.
async fn time_of_puts(store: Store, tasks: u32) -> f64 {
    let (store, start) = (&store, Instant::now());
    let write = async |task| {
        sleep(LATENCY * task / tasks).await;
        for number in 0..10 {
            store.put(format!("{task}/{number}"), "v").await.unwrap();
        }
    };
    join_all((0..tasks).map(write)).await;
    start.elapsed().as_secs_f64()
}

#[tokio::test(start_paused = true)]
async fn puts_have_the_rate_without_the_layer() {
    for tasks in [8, 64, 256] {
        // Each request takes 30 to 40 ms.
        let bucket = || bucket(FaultInjection::seeded(1).delay(1.0, LATENCY / 3));
        let rate =
            time_of_puts(bucket(), tasks).await / time_of_puts(bucket().layer(group_commit()), tasks).await;
        println!("{tasks} tasks have {rate:.2} times the rate without the layer");
        assert!(rate >= 0.95, "{tasks} tasks: {rate}");
    }
}

#[tokio::test(start_paused = true)]
async fn deletes_share_batches_and_keep_the_order_of_keys() {
    let calls = Metrics::new();
    let store = bucket(FaultInjection::new()).layer(calls.clone()).layer(group_commit());
    let keys = || (0..20).map(|key| key.to_string());
    let deletes = join_all(keys().map(|key| store.delete(key).into_future()));
    let puts = join_all(keys().map(|key| store.put(key, "new").into_future()));
    let start = Instant::now();
    let (deleted, written) = join(deletes, puts).await;
    assert!(deleted.iter().all(Result::is_ok) && written.iter().all(Result::is_ok));
    // The first delete, the other deletes, and then all puts that they have blocked.
    assert_eq!((calls.snapshot().requests(OperationKind::Batch), start.elapsed()), (2 + 20, 3 * LATENCY));
    assert_eq!(store.list("").await.unwrap().len(), 20);
}

#[tokio::test(start_paused = true)]
async fn puts_of_one_key_stay_in_order_and_coalesce() {
    for (coalesce, requests) in [(false, 20), (true, 2)] {
        let (calls, faults) = (Metrics::new(), FaultInjection::seeded(1).delay(1.0, 10 * LATENCY));
        let store = bucket(faults).layer(calls.clone()).layer(group_commit().coalesce(coalesce));
        let puts = join_all((0..20).map(|number| store.put("k", number.to_string()).into_future()));
        assert!(puts.await.iter().all(Result::is_ok));
        assert_eq!(calls.snapshot().requests(OperationKind::Batch), requests);
        assert_eq!(text(&store, "k").await.unwrap(), "19");
    }
}
