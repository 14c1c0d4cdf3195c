//! Tests that the cache returns what the store has, with few reads.

use std::sync::atomic::{AtomicUsize, Ordering};

use leasehold::memory::Memory;

use super::*;

const LONG: Duration = Duration::from_secs(600);

/// Counts the reads of a store, and hides the ages of its values.
#[derive(Clone, Default)]
struct Reads(Arc<AtomicUsize>);

#[async_trait]
impl Middleware for Reads {
    async fn get(&self, inner: &dyn StorageAdapter, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.0.fetch_add(1, Ordering::Relaxed);
        let mut result = inner.get(key, options).await?;
        if let GetResult::Found(object) = &mut result {
            object.metadata.age = None;
        }
        Ok(result)
    }
}

fn setup() -> (Store, Reads, RecordCache) {
    let reads = Reads::default();
    (Store::new(Memory::new()).layer(reads.clone().into_layer()), reads, RecordCache::default())
}

async fn text(store: &Store, key: &str) -> Option<String> {
    Some(store.get(key).await.unwrap()?.text().await.unwrap())
}

#[tokio::test]
async fn record_is_read_once_for_each_change() {
    let (store, reads, cache) = setup();
    for (number, value) in [None, Some("1"), Some("2"), None].into_iter().enumerate() {
        match value {
            Some(value) => drop(store.put(Key::new("_locks/a").unwrap(), value).await.unwrap()),
            None => store.delete("_locks/a").await.unwrap(),
        }
        for _ in 0..2 {
            assert_eq!(text(&cache.update(&store, LONG, LONG).await, "_locks/a").await.as_deref(), value);
        }
        assert_eq!(reads.0.load(Ordering::Relaxed), number + 1);
    }
}

#[tokio::test]
async fn range_is_read_once_and_serves_no_other_range() {
    let (store, reads, cache) = setup();
    store.put(Key::new("_locks/a").unwrap(), "abc").await.unwrap();
    for (range, expected) in [(0..1, "a"), (0..1, "a"), (1..3, "bc")] {
        let object = cache.update(&store, LONG, LONG).await.get("_locks/a").range(range).await.unwrap();
        assert_eq!(object.unwrap().text().await.unwrap(), expected);
    }
    assert_eq!(reads.0.load(Ordering::Relaxed), 2);
}

#[tokio::test]
async fn key_created_after_the_list_is_found() {
    let (store, _, cache) = setup();
    let cached = cache.update(&store, LONG, LONG).await;
    store.put("_locks/.sessions/new", "1").await.unwrap();
    assert!(text(&cached, "_locks/.sessions/new").await.is_some());
}

#[tokio::test]
async fn keys_beyond_the_listing_come_from_the_store() {
    let (store, _, cache) = setup();
    for key in (0..MAX_KEYS)
        .map(|number| format!("_cluster/logs/m/{number:04}"))
        .chain(["_cluster/logs/a/1".to_owned()])
    {
        store.put(key, "").await.unwrap();
    }
    assert_eq!(text(&cache.update(&store, LONG, LONG).await, "_cluster/logs/z").await, None);
    store.put("_cluster/logs/z", "1").await.unwrap();
    let cached = cache.update(&store, LONG, LONG).await;
    assert!(text(&cached, "_cluster/logs/z").await.is_some());
    for prefix in [
        "_cluster/logs/",
        "_cluster/logs/a/",
        "_cluster/logs/m/",
        "_cluster/logs/m/00",
        "_cluster/logs/z",
        "_cluster/log",
    ] {
        for after in ["_", "_cluster/logs/a/1", "_cluster/logs/m/0007"] {
            let list = async |store: &Store| store.list(prefix).all().start_after(after).await.unwrap();
            assert_eq!(list(&cached).await, list(&store).await, "{prefix} after {after}");
        }
    }
}

#[tokio::test]
async fn age_without_store_ages_is_unknown_after_a_pause() {
    let (store, _, cache) = setup();
    let key = "_cluster/members/heartbeats/a";
    let read = async |max_pause| {
        let age = cache.update(&store, max_pause, LONG).await.head(key).await.unwrap().unwrap().age.unwrap();
        (age > Duration::ZERO, cache.has_unknown_age(key))
    };
    store.put(key, "1").await.unwrap();
    assert_eq!(read(LONG).await, (false, true));
    assert_eq!(read(LONG).await, (true, true));
    store.put(key, "2").await.unwrap();
    assert_eq!(read(LONG).await, (false, false));
    store.put(key, "3").await.unwrap();
    assert_eq!(read(Duration::ZERO).await, (false, true));
}
