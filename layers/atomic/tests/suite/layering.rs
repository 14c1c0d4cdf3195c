//! The layer among other layers: above itself, below a middleware, and below watchers.

use futures_util::{FutureExt, StreamExt};
use leasehold_atomic::Atomic;
use leasehold_core::*;
use leasehold_memory::Memory;

use crate::network::put_all;

struct Forward;

impl Middleware for Forward {}

/// Loses the reason why a `head` has failed, as HTTP does.
struct Http;

#[async_trait]
impl Middleware for Http {
    async fn head(&self, inner: &dyn StorageAdapter, key: &Key) -> Result<Option<Metadata>> {
        inner.head(key).await.map_err(|error| Error::new(error.kind(), "status 400"))
    }
}

#[tokio::test]
async fn layer_above_itself_is_refused_before_any_write() {
    let memory = Memory::new();
    let store = Store::new(memory.clone()).layer(Atomic::new());
    for is_marked in [false, true] {
        if is_marked {
            store.put("a", "1").await.unwrap();
        }
        let stored = Store::new(memory.clone()).list("").all().await.unwrap().len();
        for below in [store.clone(), store.clone().layer(Http.into_layer()), store.namespace("n").unwrap()] {
            let upper = below.layer(Atomic::new());
            let results = [
                upper.get("a").await.map(drop),
                upper.list("").all().await.map(drop),
                upper.put("b", "2").await.map(drop),
                put_all(&upper, &["a", "b"], "2").await,
            ];
            for error in results.map(Result::unwrap_err) {
                assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
                assert!(error.message().contains("has the layer Atomic already"), "{error}");
            }
        }
        assert_eq!(Store::new(memory.clone()).list("").all().await.unwrap().len(), stored);
    }
}

#[tokio::test]
async fn errors_name_the_layer_that_removed_each_capability() {
    let store = Store::new(Memory::new()).layer(Atomic::new()).layer(Forward.into_layer());
    let results = [
        store.transaction(|tx| async move { tx.put("a", "1") }).await,
        store.require(Capability::AtomicBatch),
        put_all(&store, &["a", "b"], "1").await,
    ];
    for error in results.map(Result::unwrap_err) {
        assert!(error.message().starts_with("a middleware without ATOMIC_BATCHES removes"), "{error}");
    }
    let attributes = Attributes::new().with("content-type", "text/html").unwrap();
    let error = store.put("a", "1").attributes(attributes).await.unwrap_err();
    assert!(error.message().starts_with("the layer Atomic removes attributes"), "{error}");
}

#[tokio::test]
async fn watch_is_notified_of_locks_and_of_commits() {
    let store = Store::new(Memory::new()).layer(Atomic::new());
    store.require(Capability::Watch).unwrap();
    let watch = async |key| store.adapter().watch(&WatchScope::Key(Key::new(key).unwrap())).await.unwrap();
    let (mut lock, mut value) = (watch("_locks/job").await.unwrap(), watch("a").await.unwrap());
    store.put(Key::new("_locks/job").unwrap(), "held").await.unwrap();
    assert_eq!(lock.next().now_or_never(), Some(Some(())));

    let read = async {
        while store.get("a").await.unwrap().is_none() {
            value.next().await.unwrap();
        }
    };
    tokio::join!(read, put_all(&store, &["a", "b"], "1")).1.unwrap();
    assert_eq!(lock.next().now_or_never(), None);
}
