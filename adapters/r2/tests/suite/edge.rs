//! Reads through the edge cache.

use std::{sync::atomic::Ordering, time::Duration};

use leasehold_coordination::{Leases, Node};
use leasehold_core::{Capability, Change, ErrorKind, Store};

use crate::support::{EDGE_TOKEN, TestServer};

async fn read_text(store: &Store, key: &str) -> String {
    store.get(key).await.unwrap().unwrap().text().await.unwrap()
}

#[tokio::test]
async fn read_returns_cached_value_until_purged() {
    let server = TestServer::start().await;
    let (reader, writer) = (server.store_with_edge().await, server.store_with_edge().await);
    server.direct_store().await.put("k", "one").await.unwrap();
    for _ in 0..3 {
        assert_eq!(read_text(&reader, "k").await, "one");
    }
    assert_eq!(server.edge.misses.load(Ordering::SeqCst), 1);
    // A write without the edge cache does not purge it.
    server.direct_store().await.put("k", "two").await.unwrap();
    assert_eq!(read_text(&reader, "k").await, "one");
    writer.put("k", "three").await.unwrap();
    assert_eq!(read_text(&reader, "k").await, "three");
    writer.delete("k").await.unwrap();
    assert!(reader.get("k").await.unwrap().is_none());
}

#[tokio::test]
async fn handle_reads_its_own_write_if_purge_fails() {
    let server = TestServer::start().await;
    server.edge.ignores_purges.store(true, Ordering::SeqCst);
    let store = server.store_with_edge().await;
    server.direct_store().await.put("k", "one").await.unwrap();
    assert_eq!(read_text(&store, "k").await, "one");
    store.put("k", "two").await.unwrap();
    assert_eq!(read_text(&store, "k").await, "two");
    assert_eq!(
        read_text(&server.store_with_edge().await, "k").await,
        "one",
        "another handle reads the cache"
    );
}

#[tokio::test]
async fn update_with_stale_cached_value_uses_current_value() {
    let server = TestServer::start().await;
    server.edge.ignores_purges.store(true, Ordering::SeqCst);
    let (store, direct_store) = (server.store_with_edge().await, server.direct_store().await);
    direct_store.put("k", "one").await.unwrap();
    assert_eq!(read_text(&store, "k").await, "one");
    direct_store.put("k", "two").await.unwrap();
    let append = store.update("k", |value| {
        let mut text = value.map(Vec::from).unwrap_or_default();
        text.extend_from_slice(b", three");
        Change::Put(text.into())
    });
    append.await.unwrap();
    assert_eq!(read_text(&direct_store, "k").await, "two, three");
}

/// Each read needs a new handle, because a handle does not use the cache for the keys that it
/// wrote.
#[tokio::test]
async fn read_uses_bucket_if_edge_fails() {
    let server = TestServer::start().await;
    let store = server.store_with_edge().await;
    store.put("k", "one").await.unwrap();
    server.edge.is_broken.store(true, Ordering::SeqCst);
    assert_eq!(read_text(&server.store_with_edge().await, "k").await, "one");
    store.put("k", "two").await.unwrap();
    assert_eq!(read_text(&server.store_with_edge().await, "k").await, "two");
}

#[tokio::test]
async fn wrong_edge_token_is_denied_and_not_shown() {
    let server = TestServer::start().await;
    let builder = server.builder().edge(server.edge.url(), "wrong-token");
    let store = Store::new(builder.await.unwrap());
    let error = store.get("k").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::PermissionDenied);
    let output = format!("{error} {error:?} {store:?}");
    assert!(!output.contains("wrong-token") && !output.contains(EDGE_TOKEN), "{output}");
}

#[tokio::test]
async fn leases_reject_store_with_edge() {
    let server = TestServer::start().await;
    let store = server.store_with_edge().await;
    assert!(!store.capabilities().supports(Capability::Linearizable));
    let error = Leases::connect(store, Node::new("node").unwrap()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unsupported(Capability::Linearizable));

    let direct_store = server.direct_store().await;
    assert!(direct_store.capabilities().supports(Capability::Linearizable));
    Leases::connect(direct_store, Node::new("node").unwrap()).await.unwrap();
}

#[tokio::test]
async fn written_key_is_read_from_edge_after_max_age() {
    let server = TestServer::start().await;
    let builder = server.builder().edge(server.edge.url(), EDGE_TOKEN).max_edge_age(Duration::ZERO);
    let store = Store::new(builder.await.unwrap());
    store.put("k", "one").await.unwrap();
    assert_eq!(read_text(&store, "k").await, "one");
    assert_eq!(server.edge.misses.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn latest_handle_bypasses_the_edge_and_has_leases() {
    let server = TestServer::start().await;
    let (cached, direct) = (server.store_with_edge().await, server.direct_store().await);
    direct.put("k", "old").await.unwrap();
    assert_eq!(read_text(&cached, "k").await, "old");
    direct.put("k", "newer").await.unwrap();
    assert_eq!(read_text(&cached, "k").await, "old");
    assert_eq!(cached.latest().head("k").await.unwrap().unwrap().size, 5);
    let leases = Leases::connect(cached.latest(), Node::new("a").unwrap()).await.unwrap();
    leases.acquire("job").await.unwrap().release().await.unwrap();
}
