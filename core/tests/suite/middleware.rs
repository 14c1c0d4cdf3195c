//! Layers that implement only some calls.

use std::fmt;

use leasehold_core::{
    BatchOptions, Body, Capability, DeleteOptions, Error, ErrorKind, Key, Middleware, Operation, Outcome,
    PutOptions, Result, StorageAdapter, Store, Version, WatchScope, async_trait, forward_calls,
};
use leasehold_memory::Memory;

/// Rejects all writes of the key `frozen`.
struct Freeze<const ATOMIC: bool>;

fn check(key: &Key) -> Result<()> {
    match key.as_str() {
        "frozen" => Err(Error::new(ErrorKind::PermissionDenied, "the key is frozen")),
        _ => Ok(()),
    }
}

#[async_trait]
impl<const ATOMIC: bool> Middleware for Freeze<ATOMIC> {
    const ATOMIC_BATCHES: bool = ATOMIC;

    async fn put(
        &self,
        inner: &dyn StorageAdapter,
        key: &Key,
        body: Body,
        options: PutOptions,
    ) -> Result<Version> {
        check(key)?;
        inner.put(key, body, options).await
    }

    async fn delete(&self, inner: &dyn StorageAdapter, key: &Key, options: DeleteOptions) -> Result<()> {
        check(key)?;
        inner.delete(key, options).await
    }

    async fn atomic_batch(
        &self,
        inner: &dyn StorageAdapter,
        operations: Vec<Operation>,
    ) -> Vec<Result<Outcome>> {
        let checked = operations.iter().try_for_each(|operation| check(operation.key()));
        match checked {
            Ok(()) => inner.batch(operations, BatchOptions::atomic()).await,
            Err(error) => operations.iter().map(|_| Err(error.clone())).collect(),
        }
    }
}

/// Deletes and puts `key` in one batch. Returns the kind of each error.
async fn replace(store: &Store, key: &str, options: BatchOptions) -> Vec<ErrorKind> {
    let key = Key::new(key).expect("the key is valid");
    let delete = Operation::Delete(key.clone(), DeleteOptions::default());
    let results = store.batch(vec![delete, Operation::Put(key, "5".into(), PutOptions::default())], options);
    results.await.into_iter().filter_map(Result::err).map(|error| error.kind()).collect()
}

#[tokio::test]
async fn middleware_is_bypassed_by_no_write() {
    let plain = Store::new(Memory::new());
    let version = plain.put("frozen", "1").await.unwrap();
    let store = plain.layer(Freeze::<false>.into_layer());
    let denied = ErrorKind::PermissionDenied;
    assert_eq!(store.put("frozen", "2").await.unwrap_err().kind(), denied);
    assert_eq!(store.delete("frozen").await.unwrap_err().kind(), denied);
    assert_eq!(store.increment("frozen", 1).await.unwrap_err().kind(), denied);
    assert_eq!(replace(&store, "frozen", BatchOptions::default()).await, [denied; 2]);
    let unsupported = ErrorKind::Unsupported(Capability::AtomicBatch);
    assert_eq!(replace(&store, "frozen", BatchOptions::atomic()).await, [unsupported; 2]);
    assert_eq!(store.head("frozen").await.unwrap().unwrap().version, version);

    assert_eq!(replace(&store, "other", BatchOptions::default()).await, []);
    assert_eq!(store.increment("other", 1).await.unwrap(), 6);
    let error = store.require(Capability::AtomicBatch).unwrap_err();
    assert!(error.message().contains("ATOMIC_BATCHES"), "{error}");
}

#[tokio::test]
async fn middleware_with_atomic_batches_receives_them() {
    let plain = Store::new(Memory::new());
    let store = plain.clone().layer(Freeze::<true>.into_layer());
    assert_eq!(store.capabilities(), plain.capabilities());
    assert_eq!(replace(&store, "frozen", BatchOptions::atomic()).await, [ErrorKind::PermissionDenied; 2]);
    assert_eq!(replace(&store, "other", BatchOptions::atomic()).await, []);
    assert_eq!(store.get_json("other").await.unwrap(), Some(5));
}

/// A layer with only the required methods, which repeats all claims of the store below it.
#[derive(Debug)]
struct Minimal(Memory);

impl fmt::Display for Minimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("minimal:")
    }
}

impl StorageAdapter for Minimal {
    forward_calls!([capabilities, get, put, delete, list, flush] to self.0);
}

#[tokio::test]
async fn adapter_defaults_use_the_required_methods() {
    let store = Store::new(Minimal(Memory::new()));
    assert!(store.head("k").await.unwrap().is_none());
    for value in ["", "40"] {
        let version = store.put_many([("k", value)]).await.remove(0).unwrap();
        let metadata = store.head("k").await.unwrap().unwrap();
        assert_eq!((metadata.version, metadata.size), (version, value.len() as u64));
    }
    assert_eq!(store.increment("k", 2).await.unwrap(), 42);
    assert!(store.adapter().watch(&WatchScope::Key(Key::new("k").unwrap())).await.unwrap().is_none());
}

#[tokio::test]
async fn adapter_default_batch_refuses_a_claimed_atomic_batch() {
    let store = Store::new(Minimal(Memory::new()));
    assert!(store.capabilities().supports(Capability::AtomicBatch));
    let put = Operation::Put(Key::new("k").unwrap(), "v".into(), PutOptions::default());
    let error = store.batch(vec![put], BatchOptions::atomic()).await.remove(0).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unsupported(Capability::AtomicBatch));
    assert!(store.get("k").await.unwrap().is_none());
}

#[tokio::test]
async fn flush_reaches_a_middleware_through_another_one() {
    struct WritesAtFlush;

    #[async_trait]
    impl Middleware for WritesAtFlush {
        async fn flush(&self, inner: &dyn StorageAdapter) -> Result<()> {
            inner.put(&Key::new("audit")?, "1".into(), PutOptions::default()).await.map(drop)
        }
    }

    let store = Store::new(Memory::new()).layer(WritesAtFlush.into_layer());
    store.clone().layer(Freeze::<false>.into_layer()).flush().await.unwrap();
    assert!(store.head("audit").await.unwrap().is_some());
}
