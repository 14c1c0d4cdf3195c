//! Lists of object stores with different orders.

use std::sync::Arc;

use leasehold_core::{Entry, ErrorKind, Result, Store};
use leasehold_object_store::{ObjectStoreAdapter, StoreProfile};
use object_store::{ObjectStoreExt, local::LocalFileSystem};

use crate::{
    flaky_store::FlakyStore,
    support::{assert_not_applied, minimal_profile, new_flaky, open_with},
};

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

/// Stores `names`, and lists them in the order of R2.
async fn like_r2(names: &[&'static str]) -> (Arc<FlakyStore>, Store) {
    let (flaky, _) = new_flaky();
    let mut names = names.to_vec();
    for name in &names {
        flaky.inner().put(&(*name).into(), "v".into()).await.expect("the store is in memory");
    }
    names.sort_by_key(|name| format!("{name}/"));
    flaky.set_listed_names(names);
    let store = open_with(&flaky, StoreProfile::s3());
    (flaky, store)
}

#[tokio::test]
async fn order_of_r2_is_repaired() {
    let names = ["a", "a-1", "a-1.gz", "a.gz", "a.gz.sig", "a/-", "a/b", "a/b c", "a0", "b.gz", "c", "c!"];
    let (_, store) = like_r2(&names).await;
    for prefix in ["", "a", "a-", "a.gz", "a/", "c"] {
        let expected = Vec::from_iter(names.into_iter().filter(|name| name.starts_with(prefix)));
        assert_eq!(keys(store.list(prefix).await.unwrap()), expected);
        for (position, start) in expected.iter().enumerate() {
            assert_eq!(keys(store.list(prefix).start_after(*start).await.unwrap()), expected[position + 1..]);
        }
    }
}

#[tokio::test]
async fn late_key_after_many_others_is_looked_up_once() {
    let mut names = vec!["log"];
    names.extend((0..1_100).map(|number| &*format!("log-{number:04}").leak()));
    for names in [&names[..], &names[1..]] {
        let (flaky, store) = like_r2(names).await;
        flaky.take_request_count();
        assert_eq!(keys(store.list("").all().await.unwrap()), names);
        assert_eq!(flaky.take_request_count(), 2);
    }
}

#[tokio::test]
async fn profile_of_s3_omits_markers_and_refuses_other_orders() {
    let (flaky, store) = like_r2(&["a", "b", "c", "logs-old/x", "logs/a"]).await;
    flaky.set_listed_names(vec!["logs-old/x", "logs", "logs/a"]);
    assert_eq!(keys(store.list("").all().await.unwrap()), ["logs-old/x", "logs/a"]);
    flaky.set_listed_names(vec!["a", "c", "b"]);
    assert!(store.list("").all().await.unwrap_err().message().contains("out of order"));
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
