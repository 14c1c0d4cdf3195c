//! Jobs over many values work on many small ones at a time, and on few large ones.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::{StreamExt, TryStreamExt};
use leasehold::{
    BoxStream, Entry, GetOptions, GetResult, Key, ListOptions, Result, StorageAdapter, Store, async_trait,
    coordination::{Locks, Node, TokioClock},
    layers::{Atomic, FaultInjection, Limit, Migration, Mirror, Tiered},
    memory::Memory,
    snapshots::SnapshotRepository,
};
use leasehold_testkit::{Hooked, Hooks, TestClock};
use tokio::time::{Instant, sleep};

const LATENCY: Duration = Duration::from_millis(30);
const VALUES: usize = 200;

/// A store that lists each value with one size, and counts the reads that run at the same time.
struct Source {
    inner: Store,
    listed_size: u64,
    reads: AtomicUsize,
    most_reads: Arc<AtomicUsize>,
}

#[async_trait]
impl Hooks for Source {
    fn inner(&self) -> &dyn StorageAdapter {
        &**self.inner.adapter()
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        if key.starts_with("values/") {
            self.most_reads.fetch_max(self.reads.fetch_add(1, Relaxed) + 1, Relaxed);
            sleep(LATENCY).await;
            self.reads.fetch_sub(1, Relaxed);
        }
        self.inner().get(key, options).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let size = self.listed_size;
        let resize = move |mut entry: Entry| {
            if entry.key.starts_with("values/") {
                entry.metadata.size = size;
            }
            entry
        };
        self.inner().list(options).map_ok(resize).boxed()
    }
}

async fn fill(store: &Store, values: usize) {
    let values = (0..values).map(|number| (format!("values/{number}"), "value"));
    assert!(store.put_many(values).await.iter().all(Result::is_ok));
}

/// Checks how many values `job` reads at a time from its first store, which it copies to the
/// second.
async fn assert_is_bounded(keys: usize, job: impl AsyncFn(Store, Store)) {
    for (listed_size, expected) in [(5, keys), (8 << 20, 14), (100 << 20, 2)] {
        let (inner, most_reads) = (Store::new(Memory::new()), Arc::<AtomicUsize>::default());
        fill(&inner, VALUES).await;
        let source = Source { inner, listed_size, reads: 0.into(), most_reads: most_reads.clone() };
        job(Store::new(Hooked(source)), Store::new(Memory::new())).await;
        assert_eq!(most_reads.load(Relaxed), expected, "values of {listed_size} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn sync_is_bounded_by_keys_and_bytes() {
    assert_is_bounded(64, async |primary, replica| {
        let mirror = Mirror::new(primary).copy(replica).open().await.unwrap();
        assert!(mirror.run().await.unwrap().copied >= VALUES as u64);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn migration_is_bounded_by_keys_and_bytes() {
    assert_is_bounded(32, async |old, new| {
        let migration = Migration::new(old, new).open().await.unwrap();
        assert_eq!(migration.copy().await.unwrap().copied, VALUES as u64);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn tier_run_is_bounded_by_keys_and_bytes() {
    assert_is_bounded(32, async |hot, cold| {
        let tiered = Tiered::new(hot, cold).min_idle(Duration::ZERO).min_bytes(1).open().await.unwrap();
        assert_eq!(tiered.run().await.unwrap().moved, VALUES as u64);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn snapshot_is_bounded_by_keys_and_bytes() {
    assert_is_bounded(32, async |source, repository| {
        let snapshot = SnapshotRepository::new(repository).unwrap().create(&source).await.unwrap();
        assert_eq!(snapshot.values, VALUES as u64);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn scan_behind_a_rate_limit_is_not_throttled() {
    let environment = TestClock::paused().environment();
    let stored = Store::new(Memory::new()).with_environment(environment.clone());
    fill(&stored.clone().layer(Atomic::new()), VALUES).await;
    let limit = Limit::new().per_second(50, 1).max_wait(Duration::from_secs(1)).with_environment(environment);
    assert_eq!(stored.layer(limit).layer(Atomic::new()).list("values/").await.unwrap().len(), VALUES);
}

#[tokio::test(start_paused = true)]
async fn lock_is_kept_beside_a_sync_behind_a_limit() {
    let environment = TestClock::following(TokioClock::new()).environment();
    let stored = Store::new(Memory::new()).with_environment(environment.clone());
    fill(&stored, 2_000).await;
    // A call in the queue of the sync waits longer than the time to live.
    let far = FaultInjection::new().with_environment(environment.clone()).latency(LATENCY * 10);
    let primary =
        stored.layer(far).layer(Limit::new().max_concurrent(1).with_environment(environment.clone()));
    let replica = Store::new(Memory::new()).with_environment(environment);
    let mirror = Mirror::new(primary).copy(replica).open().await.unwrap();
    let locks = Locks::connect(mirror.store().clone(), Node::new("holder").unwrap()).await.unwrap();
    let (lock, start) = (locks.exclusive("job").await.unwrap(), Instant::now());
    assert!(mirror.run().await.unwrap().is_complete());
    assert!(start.elapsed() > Duration::from_secs(60));
    assert!(lock.is_valid());
}
