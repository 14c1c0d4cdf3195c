//! Conditions of transactions, with servers that check them and with servers that cannot.

use leasehold_core::{
    BatchOptions, Body, ErrorKind, GetOptions, Key, Middleware, Operation, PutOptions, StorageAdapter, Store,
};
use leasehold_memory::Memory;
use leasehold_remote::{Remote, StoreServer};

/// A layer that has atomic batches, but does not accept conditions.
struct WithoutConditions;

impl Middleware for WithoutConditions {
    const ATOMIC_BATCHES: bool = true;
}

#[tokio::test]
async fn condition_only_compares_if_the_served_store_can() {
    let memory = || Store::new(Memory::new());
    for (served, compares) in [(memory(), true), (memory().layer(WithoutConditions.into_layer()), false)] {
        let server = StoreServer::new(served).anonymous().bind("127.0.0.1:0").await.unwrap();
        let store = Store::new(Remote::connect([server.address().to_string()]).await.unwrap());
        assert_eq!(store.adapter().accepts_conditions(), compares);
        let version = store.put("config", "1").await.unwrap();
        store.transaction(async |tx| tx.put("copy", tx.get("config").await?.unwrap())).await.unwrap();
        assert_eq!(store.head("config").await.unwrap().unwrap().version == version, compares);
    }
}

// A client can have connected before the server was restarted with other layers.
#[tokio::test]
async fn condition_that_the_store_would_ignore_is_rejected() {
    let served = Store::new(Memory::new()).layer(WithoutConditions.into_layer());
    served.put("taken", "1").await.unwrap();
    let server = StoreServer::new(served.clone()).anonymous().bind("127.0.0.1:0").await.unwrap();
    let remote = Remote::connect([server.address().to_string()]).await.unwrap();
    let operations = vec![
        Operation::Get(Key::new("taken").unwrap(), GetOptions::expecting(None)),
        Operation::Put(Key::new("new").unwrap(), Body::from("1"), PutOptions::default()),
    ];
    for result in remote.batch(operations, BatchOptions::atomic()).await {
        let error = result.unwrap_err();
        assert!(matches!(error.kind(), ErrorKind::Unsupported(_)) && !error.is_indeterminate(), "{error}");
    }
    assert_eq!(served.head("new").await.unwrap(), None);
}
