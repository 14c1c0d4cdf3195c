//! Counts the requests of incremental snapshots, with the real sizes of groups and parts.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use futures_util::stream::{StreamExt, TryStreamExt};
use leasehold_conformance::ContentVersions;
use leasehold_core::{
    Attributes, BatchOptions, Body, BoxStream, ChangeStream, DeleteOptions, Entry, GetOptions, GetResult,
    Key, ListOptions, Metadata, Operation, Outcome, PutOptions, Result, StorageAdapter, Store, Version,
    WatchScope, async_trait,
};
use leasehold_layers::Verify;
use leasehold_memory::Memory;
use leasehold_snapshots::SnapshotRepository;
use leasehold_testkit::{Hooked, Hooks};

/// A bucket in which all values were written in the same second. It counts its requests.
#[derive(Clone, Debug)]
struct Bucket {
    values: ContentVersions,
    requests: Arc<AtomicU64>,
    /// The seconds since that time.
    age: Arc<AtomicU64>,
}

impl Bucket {
    fn new() -> Self {
        Self { values: ContentVersions::new(Memory::new()), requests: Arc::default(), age: Arc::default() }
    }

    fn request(&self) -> &ContentVersions {
        self.requests.fetch_add(1, Ordering::Relaxed);
        &self.values
    }

    fn age(&self) -> Option<Duration> {
        Some(Duration::from_secs(self.age.load(Ordering::Relaxed)))
    }
}

#[async_trait]
impl Hooks for Bucket {
    fn inner(&self) -> &dyn StorageAdapter {
        &self.values
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        Ok(self.request().head(key).await?.map(|metadata| metadata.age(self.age())))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let mut result = self.request().get(key, options).await?;
        if let GetResult::Found(object) = &mut result {
            object.metadata.age = self.age();
        }
        Ok(result)
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.request().put(key, body, options).await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.request().delete(key, options).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let (requests, mut listed) = (self.requests.clone(), 0_u64);
        let entries = self.request().list(options).map_ok(move |entry| {
            listed += 1;
            // A page has 1,000 keys.
            requests.fetch_add(u64::from(listed.is_multiple_of(1000)), Ordering::Relaxed);
            Entry::new(entry.key, entry.metadata.modified_at(SystemTime::UNIX_EPOCH))
        });
        entries.boxed()
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        self.request().increment(key, delta).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        self.requests.fetch_add(operations.len() as u64, Ordering::Relaxed);
        self.values.batch(operations, options).await
    }

    async fn watch(&self, _: &WatchScope) -> Result<Option<ChangeStream>> {
        Ok(None)
    }
}

#[tokio::test]
async fn unchanged_keys_cost_less_than_one_request_in_200() {
    const KEYS: u64 = 10_000;
    let bucket = Bucket::new();
    let target = Bucket { requests: bucket.requests.clone(), ..Bucket::new() };
    let (source, repository) =
        (Store::new(Hooked(bucket.clone())), SnapshotRepository::new(Store::new(Hooked(target))).unwrap());
    for key in 0..KEYS {
        source.put(format!("users/{key}"), "value").await.unwrap();
    }
    bucket.age.store(60, Ordering::Relaxed);
    repository.create(&source).await.unwrap();
    bucket.requests.store(0, Ordering::Relaxed);
    let snapshot = repository.create(&source).await.unwrap();
    assert_eq!((snapshot.values, snapshot.new_bytes), (KEYS, 0));
    let requests = bucket.requests.load(Ordering::Relaxed);
    assert!(requests <= KEYS / 200, "{requests} requests to both stores");
}

#[tokio::test]
async fn key_written_near_the_last_snapshot_is_read_again() {
    let bucket = Bucket::new();
    let (source, repository) =
        (Store::new(Hooked(bucket)), SnapshotRepository::new(Store::new(Memory::new())).unwrap());
    // Both writes have the same version, size and time.
    for round in ["1", "2"] {
        let attributes = Attributes::new().with("round", round).unwrap();
        source.put("a", "same").attributes(attributes.clone()).await.unwrap();
        let (snapshot, restored) = (repository.create(&source).await.unwrap(), Store::new(Memory::new()));
        repository.restore(&snapshot, &restored).await.unwrap();
        assert_eq!(restored.head("a").await.unwrap().unwrap().attributes, attributes);
    }
}

#[tokio::test]
async fn verification_through_a_layer_skips_other_snapshots() {
    let (source, target) = (Store::new(Memory::new()), Bucket::new());
    let repository =
        SnapshotRepository::new(Store::new(Hooked(target.clone())).layer(Verify::new())).unwrap();
    source.put("key", "value").await.unwrap();
    let mut costs = Vec::new();
    for _ in 0..3 {
        let snapshot = repository.create(&source).full().await.unwrap();
        target.requests.store(0, Ordering::Relaxed);
        assert_eq!(repository.verify(&snapshot).await.unwrap().count(), 0);
        costs.push(target.requests.load(Ordering::Relaxed));
    }
    assert_eq!(costs, [costs[0]; 3]);
}
