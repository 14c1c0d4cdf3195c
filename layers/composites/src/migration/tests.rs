mod crash_points;
mod mistakes;
mod random_calls;

use std::time::Duration;

use leasehold_core::{Attributes, Change, ErrorKind, GetResult, Store};
use leasehold_layers::ReadOnly;
use leasehold_memory::Memory;

use super::{MigratingStore, Migration, Release};
use crate::store_content::{keys, text};

async fn open(old: &Store, new: &Store) -> MigratingStore {
    Migration::new(old.clone(), new.clone()).min_wait(Duration::ZERO).open().await.unwrap()
}

/// Returns a store with values for some keys, and an empty one.
async fn stores(keys: &[&str]) -> (Store, Store) {
    let (old, new) = (Store::new(Memory::new()), Store::new(Memory::new()));
    for key in keys {
        old.put(*key, "old").await.unwrap();
    }
    (old, new)
}

#[tokio::test]
async fn values_are_found_before_and_after_the_copy() {
    let (old, new) = stores(&[]).await;
    let attributes = Attributes::new().with("content-type", "text/plain").unwrap();
    old.put("a", "0123456789").attributes(attributes.clone()).await.unwrap();
    let migration = open(&old, &new).await;
    let store = migration.store();
    for is_copied in [false, true] {
        if is_copied {
            let stats = migration.copy().await.unwrap();
            assert_eq!((stats.copied, stats.copied_bytes, stats.failed), (1, 10, 0));
            assert_eq!(migration.copy().await.unwrap().copied, 0);
        }
        let head = store.head("a").await.unwrap().unwrap();
        assert_eq!((head.size, &head.attributes), (10, &attributes));
        // Lists contain the version of the new store. Both are valid.
        let listed = store.list("").all().await.unwrap()[0].metadata.version.clone();
        assert_eq!(listed != head.version, is_copied);
        let unchanged = store.get("a").if_none_match(listed).await.unwrap();
        assert!(matches!(unchanged, GetResult::NotModified));
        let part = store.get("a").range(7..).await.unwrap().unwrap();
        assert_eq!(part.metadata.attributes, attributes);
        assert_eq!(part.text().await.unwrap(), "789");
        assert_eq!(store.get("a").range(11..).await.unwrap_err().kind(), ErrorKind::InvalidInput);
        let unchanged = store.get("a").if_none_match(head.version).await.unwrap();
        assert!(matches!(unchanged, GetResult::NotModified));
    }
    assert_eq!(text(&new, "a").await.as_deref(), Some("0123456789"));
}

#[tokio::test]
async fn version_from_before_the_copy_remains_valid_until_the_next_write() {
    let (old, new) = stores(&["put", "deleted", "overwritten", "counter"]).await;
    old.put("counter", "5").await.unwrap();
    let migration = open(&old, &new).await;
    let store = migration.store();
    let mut versions = Vec::new();
    for key in ["put", "deleted", "overwritten", "counter"] {
        versions.push(store.head(key).await.unwrap().unwrap().version);
    }
    migration.copy().await.unwrap();
    let [put, deleted, overwritten, counter] = versions.try_into().unwrap();
    assert!(matches!(store.get("put").if_none_match(put.clone()).await.unwrap(), GetResult::NotModified));
    store.put("put", "new").if_match(put.clone()).await.unwrap();
    store.delete("deleted").if_match(deleted.clone()).await.unwrap();
    store.put("overwritten", "old").await.unwrap();
    assert_eq!(store.increment("counter", 1).await.unwrap(), 6);
    for (key, version) in
        [("put", put), ("deleted", deleted), ("overwritten", overwritten), ("counter", counter)]
    {
        assert!(store.put(key, "x").if_match(version.clone()).await.unwrap_err().is_conflict(), "{key}");
        assert!(store.delete(key).if_match(version).await.unwrap_err().is_conflict(), "{key}");
    }
}

#[tokio::test]
async fn uncopied_value_can_be_changed_with_conditions() {
    let (old, new) = stores(&["a", "b", "c"]).await;
    let migration = open(&old, &new).await;
    let store = migration.store();
    assert!(store.put("a", "x").if_absent().await.unwrap_err().is_conflict());
    let version = store.head("a").await.unwrap().unwrap().version;
    let next = store.put("a", "1").if_match(version.clone()).await.unwrap();
    assert!(store.put("a", "x").if_match(version).await.unwrap_err().is_conflict());
    store.put("a", "2").if_match(next).await.unwrap();

    let version = store.head("b").await.unwrap().unwrap().version;
    store.delete("b").if_match(version).await.unwrap();
    store.delete("c").await.unwrap();
    store.delete("absent").await.unwrap();
    for key in ["b", "c", "absent"] {
        assert_eq!(text(store, key).await, None);
        assert!(store.get(key).range(90..).await.unwrap().is_none());
    }
    assert_eq!(keys(store).await, ["a"]);
    // The tombstone does not count as a value.
    store.put("b", "new").if_absent().await.unwrap();
    assert_eq!(migration.copy().await.unwrap().copied, 0);
    assert_eq!((text(store, "b").await.as_deref(), text(store, "c").await), (Some("new"), None));
    assert_eq!(text(&old, "c").await.as_deref(), Some("old"));
}

#[tokio::test]
async fn finish_refuses_to_lose_values_or_to_restore_deleted_ones() {
    let (old, new) = stores(&["a", "b"]).await;
    let migration = Migration::new(old.clone(), new.clone()).open().await.unwrap();
    migration.store().delete("b").await.unwrap();
    let error = migration.finish().await.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidInput && error.message().contains("new store: 1;"), "{error}");
    migration.copy().await.unwrap();
    let error = migration.finish().await.unwrap_err();
    assert!(error.kind() == ErrorKind::Unavailable && error.message().contains("in 24 h 0 min"), "{error}");
    assert_eq!(keys(&new).await, ["a", "b"]);
    open(&old, &new).await.finish().await.unwrap();
    assert_eq!(keys(&new).await, ["a"]);
}

#[tokio::test]
async fn processes_continue_after_the_end() {
    let (old, new) = stores(&["a", "b", "c"]).await;
    let running = open(&old, &new).await;
    let version = running.store().head("c").await.unwrap().unwrap().version;
    running.copy().await.unwrap();
    running.finish().await.unwrap();
    let read_only = old.clone().layer(ReadOnly);
    for migration in [running, open(&read_only, &new).await] {
        let store = migration.store();
        new.delete("a").await.unwrap();
        assert_eq!((text(store, "a").await, keys(store).await), (None, vec!["b".to_owned(), "c".to_owned()]));
        store.put("a", "new").if_absent().await.unwrap();
        store.delete("a").await.unwrap();
        assert_eq!(
            (keys(&new).await, migration.copy().await.unwrap().copied),
            (vec!["b".into(), "c".into()], 0)
        );
        migration.finish().await.unwrap();
        store.put("c", "new").if_match(version.clone()).await.ok();
    }
}

/// Some processes use the new store already. They keep the attributes of the values that they
/// change.
#[tokio::test]
async fn value_that_was_changed_after_the_end_is_not_replaced() {
    let (old, new) = stores(&["a"]).await;
    let (reader, writer) = (open(&old, &new).await, open(&old, &new).await);
    writer.copy().await.unwrap();
    let version = writer.store().head("a").await.unwrap().unwrap().version;
    open(&old, &new).await.finish().await.unwrap();
    new.update("a", |_| Change::Put("changed".into())).await.unwrap();
    let replaced = writer.store().put("a", "x").if_match(version.clone()).await;
    assert!(replaced.unwrap_err().is_conflict());
    let read = reader.store().get("a").if_none_match(version).await.unwrap();
    assert!(matches!(read, GetResult::Found(_)));
    assert_eq!(text(writer.store(), "a").await.as_deref(), Some("changed"));
}

/// The value still has the mark of the first migration.
#[tokio::test]
async fn next_migration_ignores_the_tombstones_of_the_last_one() {
    let (old, new) = stores(&["a"]).await;
    let first = open(&old, &new).await;
    first.copy().await.unwrap();
    let version = first.store().head("a").await.unwrap().unwrap().version;
    first.finish().await.unwrap();
    new.update("a", |_| Change::Put("changed".into())).await.unwrap();
    let next = open(&new, &Store::new(Memory::new())).await;
    for is_copied in [false, true] {
        if is_copied {
            next.copy().await.unwrap();
        }
        let read = next.store().get("a").if_none_match(version.clone()).await.unwrap();
        assert!(matches!(read, GetResult::Found(_)), "{is_copied}");
        assert!(next.store().put("a", "x").if_match(version.clone()).await.unwrap_err().is_conflict());
    }
}

#[tokio::test]
async fn both_stores_can_be_combined_again_after_the_end() {
    let (old, new) = stores(&["a"]).await;
    let other = Store::new(Memory::new());
    let migration = open(&old, &new).await;
    let error = Migration::new(new.clone(), other.clone()).open().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
    migration.copy().await.unwrap();
    migration.finish().await.unwrap();
    let next = open(&new, &other).await;
    next.copy().await.unwrap();
    next.finish().await.unwrap();
    assert_eq!(text(&other, "a").await.as_deref(), Some("old"));
    Release::plan(&old, false).await.unwrap().unwrap().apply().await.unwrap();
    open(&old, &Store::new(Memory::new())).await;
}

#[tokio::test]
async fn old_values_do_not_return_after_a_migration_back() {
    let (old, new) = stores(&["a"]).await;
    let migration = open(&old, &new).await;
    migration.copy().await.unwrap();
    migration.finish().await.unwrap();
    new.put("a", "newer").await.unwrap();
    let back = || Migration::new(new.clone(), old.clone()).min_wait(Duration::ZERO).open();
    let error = back().await.unwrap_err();
    assert!(error.message().contains("has keys already"), "{error}");
    old.delete("a").await.unwrap();
    back().await.unwrap().copy().await.unwrap();
    assert_eq!(text(&old, "a").await.as_deref(), Some("newer"));
}

#[tokio::test]
async fn migration_can_contain_another_one() {
    let (old, middle) = stores(&["a", "b", "c"]).await;
    let new = Store::new(Memory::new());
    let inner = open(&old, &middle).await;
    inner.copy().await.unwrap();
    let outer = open(inner.store(), &new).await;
    let store = outer.store();
    let version = store.head("a").await.unwrap().unwrap().version;
    store.delete("b").await.unwrap();
    outer.copy().await.unwrap();
    store.put("a", "new").if_match(version).await.unwrap();
    assert_eq!(keys(store).await, ["a", "c"]);
    assert_eq!(text(store, "c").await.as_deref(), Some("old"));
}

#[tokio::test]
async fn verify_finds_different_copies() {
    let (old, new) = stores(&["a", "b", "c", "d"]).await;
    let migration = open(&old, &new).await;
    migration.store().delete("d").await.unwrap();
    migration.copy().await.unwrap();
    migration.store().put("c", "new").await.unwrap();
    let attributes = new.head("b").await.unwrap().unwrap().attributes;
    new.put("b", "odl").attributes(attributes).await.unwrap();
    let result = migration.verify().await.unwrap();
    assert_eq!((result.equal, result.skipped, result.different), (1, 2, 1));
    assert_eq!(result.different_keys[0].as_str(), "b");
}
