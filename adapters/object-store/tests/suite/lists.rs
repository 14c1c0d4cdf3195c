//! Lists of object stores with different orders.

use std::sync::Arc;

use leasehold_core::{Entry, ErrorKind, Result, Store};
use leasehold_object_store::{ObjectStoreAdapter, StoreProfile};
use object_store::local::LocalFileSystem;

use crate::support::{assert_not_applied, minimal_profile, new_flaky, open_with};

fn keys(entries: Vec<Entry>) -> Vec<String> {
    entries.iter().map(|entry| entry.key.to_string()).collect()
}

#[tokio::test]
async fn descending_list_is_an_error() {
    let (flaky, _) = new_flaky();
    let store = open_with(&flaky, minimal_profile());
    flaky.set_listed_names(vec!["a", "c", "b"]);
    let error = store.list("").all().await.unwrap_err();
    assert!(error.message().contains("out of order"), "{error}");
    // Without a known order, keys after the prefix are checked too.
    flaky.set_listed_names(vec!["z", "a"]);
    assert!(store.list("a").await.is_err());
}

#[tokio::test]
async fn unordered_list_is_sorted_up_to_its_limit() {
    let (flaky, _) = new_flaky();
    flaky.set_listed_names(vec!["b/2", "a", "c", "b/1", "b"]);
    let store = open_with(&flaky, minimal_profile().lists_unordered(5));
    assert_eq!(keys(store.list("").all().await.unwrap()), ["a", "b", "b/1", "b/2", "c"]);
    assert_eq!(keys(store.list("b").start_after("b").await.unwrap()), ["b/1", "b/2"]);
    let store = open_with(&flaky, minimal_profile().lists_unordered(4));
    assert_not_applied(&store.list("").all().await.unwrap_err(), ErrorKind::InvalidInput);
    assert_eq!(keys(store.list("b").await.unwrap()), ["b", "b/1", "b/2"]);
}

/// The marker `logs/` sorts after `logs-old/x`, and `object_store` reports it as `logs`.
#[tokio::test]
async fn folder_marker_is_not_out_of_order() {
    let (flaky, store) = new_flaky();
    flaky.set_listed_names(vec!["logs-old/x", "logs", "logs/a"]);
    let list = async || -> Result<Vec<String>> { Ok(keys(store.list("").all().await?)) };
    assert_eq!(list().await.unwrap(), ["logs-old/x", "logs/a"]);
    // If the key `logs` exists, it must be listed before `logs-old/x`.
    store.put("logs", "v").await.unwrap();
    assert!(list().await.is_err());
    flaky.set_listed_names(vec!["logs", "logs-old/x", "logs", "logs/a"]);
    assert_eq!(list().await.unwrap(), ["logs", "logs-old/x", "logs/a"]);
}

#[tokio::test]
async fn list_below_a_file_is_empty() {
    let directory = tempfile::tempdir().unwrap();
    let objects = LocalFileSystem::new_with_prefix(directory.path()).unwrap();
    let store = Store::new(ObjectStoreAdapter::new(Arc::new(objects), StoreProfile::local_file_system()));
    store.put("a", "v").await.unwrap();
    for prefix in ["a/", "a/b/", "a/b/c", "none/"] {
        assert!(store.list(prefix).await.unwrap().is_empty(), "{prefix}");
    }
}
