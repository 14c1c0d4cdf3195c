//! Watches of a store: which changes notify them, and when they end.

#![cfg(all(target_os = "linux", not(leasehold_portable)))]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::{fs, path::Path, time::Duration};

use futures_util::{
    FutureExt, StreamExt,
    future::{Either, select},
    stream,
};
use leasehold_core::{
    Body, Bytes, Capability, ChangeStream, Clock, Error, Key, Prefix, Store, SystemClock, WatchScope,
};
use leasehold_fs::Fs;

async fn open(path: &Path) -> Store {
    Store::new(Fs::open(path).create(true).durable(false).await.unwrap())
}

fn key(text: &str) -> WatchScope {
    WatchScope::Key(Key::new(text).unwrap())
}

fn prefix(text: &str) -> WatchScope {
    WatchScope::Prefix(Prefix::new(text).unwrap())
}

async fn watch(store: &Store, scope: WatchScope) -> ChangeStream {
    store.adapter().watch(&scope).await.unwrap().expect("this machine allows another watch")
}

async fn next(changes: &mut ChangeStream) -> Option<()> {
    match select(changes.next(), SystemClock.sleep(Duration::from_secs(20))).await {
        Either::Left((next, _)) => next,
        Either::Right(_) => panic!("no change was reported"),
    }
}

/// Waits until the watches have been notified of all earlier changes.
async fn wait_for_notifications(store: &Store) {
    let mut last = watch(store, key("last")).await;
    store.put("last", "v").await.unwrap();
    assert_eq!(next(&mut last).await, Some(()));
}

#[tokio::test]
async fn store_has_watch_capability() {
    let directory = tempfile::tempdir().unwrap();
    assert!(open(directory.path()).await.capabilities().supports(Capability::Watch));
}

#[tokio::test]
async fn unrelated_changes_do_not_notify() {
    let directory = tempfile::tempdir().unwrap();
    let (store, writer) = (open(directory.path()).await, open(directory.path()).await);
    writer.put("a/k", "v").await.unwrap();
    let mut idle = [
        watch(&store, key("a/k")).await,
        watch(&store, key("a")).await,
        watch(&store, key("a/k/deeper")).await,
        watch(&store, prefix("a/k")).await,
        watch(&store, prefix("b")).await,
    ];
    writer.put("a/other", "v").await.unwrap();
    writer.put("c/d/e", "v").await.unwrap();
    writer.delete("c/d/e").await.unwrap();
    // These writes fail after their values were staged.
    assert!(writer.put("a/k", "w").if_absent().await.is_err());
    let broken = stream::iter([Ok(Bytes::from_static(b"half")), Err(Error::conflict("no more"))]);
    assert!(writer.put("a/k", Body::from_stream(broken.boxed(), None)).await.is_err());
    wait_for_notifications(&store).await;
    for (number, changes) in idle.iter_mut().enumerate() {
        assert_eq!(changes.next().now_or_never(), None, "watch {number}");
    }
}

#[tokio::test]
async fn watch_on_escaped_names_is_notified() {
    let directory = tempfile::tempdir().unwrap();
    let (store, writer) = (open(directory.path()).await, open(directory.path()).await);
    let long = "ü".repeat(200);
    for text in [".env", "CON/a:b", "100%/%", &format!("{long}/{long}"), &format!("x/{long}")] {
        for start in 0..=text.len() {
            let Some(start) = text.get(..start).and_then(|start| Prefix::new(start).ok()) else { continue };
            if start.as_str().len() % 37 != 0 && start.as_str().len() > 8 {
                continue;
            }
            let mut one = watch(&store, key(text)).await;
            let mut under = watch(&store, WatchScope::Prefix(start.clone())).await;
            writer.put(text, "v").await.unwrap();
            assert_eq!((next(&mut one).await, next(&mut under).await), (Some(()), Some(())), "{start}");
            writer.delete(text).await.unwrap();
        }
    }
}

#[tokio::test]
async fn file_moved_by_other_program_notifies() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path()).await;
    let mut changes = watch(&store, key("a/note.txt")).await;
    fs::create_dir(directory.path().join("a%")).unwrap();
    fs::write(directory.path().join("draft"), "hello").unwrap();
    fs::rename(directory.path().join("draft"), directory.path().join("a%/note.txt")).unwrap();
    while store.get("a/note.txt").await.unwrap().is_none() {
        assert_eq!(next(&mut changes).await, Some(()));
    }
}

#[tokio::test]
async fn removed_or_dropped_store_ends_its_watches() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("store");
    let store = open(&path).await;
    let mut changes = watch(&store, key("k")).await;
    fs::remove_dir_all(&path).unwrap();
    while next(&mut changes).await.is_some() {}
    let changes = store.adapter().watch(&key("k")).await.unwrap();
    assert!(changes.is_none(), "a removed directory cannot be watched");
    // A new directory at the same path is another store.
    let again = open(&path).await;
    let mut changes = watch(&again, key("k")).await;
    again.put("k", "v").await.unwrap();
    assert_eq!(next(&mut changes).await, Some(()));
    drop((store, again));
    while next(&mut changes).await.is_some() {}
}

#[tokio::test]
async fn cancelled_watch_request_does_not_break_other_watches() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path()).await;
    let mut kept = watch(&store, prefix("")).await;
    for _ in 0..100 {
        let scope = key("k");
        let mut request = Box::pin(store.adapter().watch(&scope));
        let _ = (&mut request).now_or_never();
    }
    store.put("k", "v").await.unwrap();
    assert_eq!(next(&mut kept).await, Some(()));
}
