//! Snapshots during which something else happens to the store, before each of their reads in turn.

use std::sync::atomic::{AtomicUsize, Ordering};

use leasehold_core::{BoxFuture, GetOptions, GetResult, Key, Result, StorageAdapter, Store, async_trait};
use leasehold_log::{Log, Message, Retention, Start};
use leasehold_testkit::{Hooked, Hooks};

use super::{repository, stores};
use crate::Snapshot;

type Step = fn(Store) -> BoxFuture<'static, Result<()>>;

/// Runs `event` before one read.
struct Interrupted {
    store: Store,
    reads: AtomicUsize,
    at: usize,
    event: Step,
}

#[async_trait]
impl Hooks for Interrupted {
    fn inner(&self) -> &dyn StorageAdapter {
        &**self.store.adapter()
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        if self.reads.fetch_add(1, Ordering::Relaxed) == self.at {
            (self.event)(self.store.clone()).await?;
            self.store.put(Key::new("_conformance/happened").unwrap(), "").await?;
        }
        self.inner().get(key, options).await
    }
}

/// Returns the second snapshot of a store, with its restore, for each moment of `event`.
///
/// Snapshots with a new identity are left out, because they replace no earlier one.
async fn overlapping(setup: Step, event: Step) -> Vec<(Snapshot, Store)> {
    let mut results = Vec::new();
    for at in 0.. {
        let [store, backup, restored] = stores();
        setup(store.clone()).await.unwrap();
        let (repository, reads) = (repository(&backup), AtomicUsize::new(0));
        let first = repository.create(&store).await.unwrap();
        let source = Store::new(Hooked(Interrupted { store: store.clone(), reads, at, event }));
        let snapshot = repository.create(&source).full().allow_incomplete().await.unwrap();
        if store.head("_conformance/happened").await.unwrap().is_none() {
            break;
        }
        if snapshot.is_complete() {
            repository.restore(&snapshot, &restored).await.unwrap();
        }
        results.extend((snapshot.source_id() == first.source_id()).then_some((snapshot, restored)));
    }
    assert!(results.len() > 5);
    results
}

#[tokio::test]
async fn store_that_is_emptied_has_no_partial_snapshot() {
    let fill: Step = |store| {
        Box::pin(async move {
            for key in ["a", "b", "c"] {
                store.put(key, "1").await?;
            }
            Ok(())
        })
    };
    let empty: Step = |store| {
        Box::pin(async move {
            for entry in store.list("").all().await? {
                store.delete(entry.key).await?;
            }
            Ok(())
        })
    };
    for (snapshot, _) in overlapping(fill, empty).await {
        assert!(snapshot.values == 3 || snapshot.missing.is_truncated, "{snapshot:?}");
    }
}

/// Creates the log `failed`, and the log `jobs` with one message that the group `g` owes.
fn one_job(store: Store) -> BoxFuture<'static, Result<()>> {
    Box::pin(async move {
        Log::create(&store, "failed").await?;
        let jobs = Log::create(&store, "jobs").await?;
        jobs.set_retention(Retention::default().with_remove_consumed()).await?;
        jobs.writer().append(Message::new("job")).await?;
        jobs.move_group("g", Start::First).await
    })
}

async fn commit(store: &Store) -> Result<Log> {
    let jobs = Log::open(store, "jobs").await?;
    jobs.move_group("g", Start::End).await.map(|()| jobs)
}

/// Returns the offset of the first message in `jobs`, and that of its group.
async fn offsets(store: &Store) -> (u64, u64) {
    let status = Log::open(store, "jobs").await.unwrap().status().await.unwrap();
    (status.partitions[0].first.offset, status.groups[0].positions[0].offset)
}

#[tokio::test]
async fn job_that_becomes_a_dead_letter_is_in_one_log() {
    let fail: Step = |store| {
        Box::pin(async move {
            Log::open(&store, "failed").await?.writer().append(Message::new("job")).await?;
            commit(&store).await.map(drop)
        })
    };
    for (_, restored) in overlapping(one_job, fail).await {
        let dead_letter = Log::open(&restored, "failed").await.unwrap().read_all().next().await.unwrap();
        assert!(dead_letter.is_some() || offsets(&restored).await == (0, 0));
    }
}

#[tokio::test]
async fn group_has_not_missed_a_job_that_it_has_consumed() {
    let consume: Step = |store| Box::pin(async move { commit(&store).await?.compact().await });
    for (_, restored) in overlapping(one_job, consume).await {
        let (first, committed) = offsets(&restored).await;
        assert!(committed >= first);
    }
}
