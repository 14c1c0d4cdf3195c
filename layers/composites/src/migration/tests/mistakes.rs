//! Wrong stores, writes to the old store, and stores without conditional deletes.

use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use futures_util::TryStreamExt;
use leasehold_core::{
    BoxStream, Capabilities, Capability, DeleteOptions, Entry, ErrorKind, Key, ListOptions, Result,
    StorageAdapter, Store, Version, async_trait,
};
use leasehold_layers::{FaultInjection, ReadOnly, Verify};
use leasehold_memory::Memory;
use leasehold_testkit::{Hooked, Hooks};

use super::{Migration, Release, keys, open, stores, text};
use crate::store_content::backup;

fn empty() -> Store {
    Store::new(Memory::new())
}

fn migration(old: &Store, new: &Store) -> Migration {
    Migration::new(old.clone(), new.clone()).min_wait(Duration::ZERO)
}

async fn versions(store: &Store) -> Vec<(Key, Version)> {
    store.list("").all().await.unwrap().into_iter().map(|entry| (entry.key, entry.metadata.version)).collect()
}

/// Checks that the migration is refused for `reason`, and that no store has changed.
async fn assert_refused(old: &Store, new: &Store, reason: &str) {
    let before = (versions(old).await, versions(new).await);
    let error = migration(old, new).offline().open().await.unwrap_err();
    assert!(error.message().contains(reason), "{error}");
    assert_eq!((versions(old).await, versions(new).await), before);
}

#[tokio::test]
async fn finish_without_conditional_deletes_needs_offline() {
    let (old, new) = stores(&["a", "b"]).await;
    let new = Store::new(Hooked(UnconditionalDeletes(new.adapter().clone())));
    let online = open(&old, &new).await;
    online.store().delete("a").await.unwrap();
    online.copy().await.unwrap();
    let error = online.finish().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unsupported(Capability::ConditionalDelete));
    assert!(!online.has_ended().await.unwrap() && keys(&new).await == ["a", "b"]);

    let offline = migration(&old, &new).offline().open().await.unwrap();
    offline.finish().await.unwrap();
    assert_eq!((keys(&new).await, offline.progress().deleted_marks), (vec!["b".to_owned()], 1));
    // Without marks, nothing is deleted.
    online.finish().await.unwrap();
}

#[tokio::test]
async fn finish_refuses_a_tombstone_without_attributes() {
    let (old, new) = stores(&["a", "b"]).await;
    let running = open(&old, &new).await;
    running.store().delete("a").await.unwrap();
    running.copy().await.unwrap();
    new.put("a", new.get("a").await.unwrap().unwrap().bytes().await.unwrap()).await.unwrap();
    assert_eq!(running.store().get("a").await.unwrap_err().kind(), ErrorKind::Corrupt);
    assert_eq!(running.store().head("a").await.unwrap_err().kind(), ErrorKind::Corrupt);
    let error = running.finish().await.unwrap_err();
    assert!(error.message().contains("delete this key again"), "{error}");
    running.store().delete("a").await.unwrap();
    running.finish().await.unwrap();
    assert_eq!(keys(&new).await, ["b"]);
}

#[tokio::test]
async fn value_with_the_content_of_a_mark_stays_readable() {
    const TOMBSTONE: &str = "leasehold-mark/1 0123456789abcdef01234567\n";
    let (old, new) = stores(&[]).await;
    old.put("before", TOMBSTONE).await.unwrap();
    let running = open(&old, &new).await;
    running.store().put("during", TOMBSTONE).await.unwrap();
    for has_ended in [false, true] {
        if has_ended {
            running.copy().await.unwrap();
            running.finish().await.unwrap();
        }
        for key in ["before", "during"] {
            assert_eq!(text(running.store(), key).await.as_deref(), Some(TOMBSTONE));
            assert!(running.store().head(key).await.unwrap().unwrap().attributes.is_empty());
        }
    }
}

#[tokio::test]
async fn writes_to_the_old_store_are_reported() {
    let (old, new) = stores(&["both", "changed", "deleted", "rewritten", "same"]).await;
    let running = open(&old, &new).await;
    running.copy().await.unwrap();
    for key in ["both", "rewritten"] {
        running.store().put(key, "new").await.unwrap();
    }
    for (key, value) in [("added", "late"), ("both", "late"), ("changed", "late"), ("same", "old")] {
        old.put(key, value).await.unwrap();
    }
    old.delete("deleted").await.unwrap();
    running.copy().await.unwrap();
    let found = running.verify().await.unwrap();
    assert_eq!(found.changed_in_old_keys, ["both", "changed", "deleted"].map(|key| Key::new(key).unwrap()));
    assert_eq!((found.equal, found.copied_late, found.skipped, found.different), (2, 2, 1, 0));
    let error = running.finish().await.unwrap_err();
    assert!(error.message().contains("changed keys in the old store: 3"), "{error}");

    // The advice of the error.
    new.put("changed", "late").await.unwrap();
    new.delete("deleted").await.unwrap();
    assert_eq!(running.verify().await.unwrap().changed_in_old, 1);
    migration(&old, &new).ignore_old_writes().open().await.unwrap().finish().await.unwrap();
    old.put("after", "late").await.unwrap();
    assert_eq!(running.verify().await.unwrap().changed_in_old_keys, [Key::new("after").unwrap()]);
}

#[tokio::test]
async fn wrong_store_is_refused_and_leaves_no_record() {
    let (old, new) = stores(&["a"]).await;
    let before = versions(&old).await;
    migration(&old, &new.clone().layer(ReadOnly)).open().await.unwrap_err();
    assert_eq!(migration(&old, &new).plan().await.unwrap().remaining.values, 1);
    assert_eq!((versions(&old).await, versions(&new).await), (before, vec![]));

    let running = open(&old, &new).await;
    running.copy().await.unwrap();
    let old_copy = backup(&new).await;
    for has_ended in [false, true] {
        if has_ended {
            running.finish().await.unwrap();
        }
        assert_refused(&old, &empty(), "a migration to another store").await;
    }
    assert_refused(&old, &old_copy, "a clone from before the end").await;
    assert_refused(&empty(), &old_copy, "combined with another store").await;
}

#[tokio::test]
async fn only_an_unused_migration_can_be_replaced() {
    let ((old, small), large) = (stores(&["a"]).await, empty());
    migration(&old, &small).offline().open().await.unwrap().copy().await.unwrap();
    migration(&old, &large).offline().open().await.unwrap();
    assert_refused(&old, &small, "combined with another store").await;
    open(&old, &large).await.store().put("b", "new").await.unwrap();
    migration(&old, &large).offline().open().await.unwrap();
    assert_refused(&old, &empty(), "a migration to another store").await;
}

#[tokio::test]
async fn release_cancels_only_a_migration_without_writes() {
    for change in ["none", "put", "delete"] {
        let (old, new) = stores(&["a"]).await;
        let running = open(&old, &new).await;
        running.copy().await.unwrap();
        assert!(Release::plan(&old, false).await.unwrap_err().message().contains("has not ended"));
        match change {
            "put" => _ = running.store().put("a", "new").await.unwrap(),
            "delete" => running.store().delete("a").await.unwrap(),
            _ => {}
        }
        match migration(&old, &new).plan_release().await {
            Ok(release) => {
                assert_eq!(change, "none");
                release.unwrap().apply().await.unwrap();
                assert_eq!(keys(&new).await, ["a"]);
                open(&old, &empty()).await;
            }
            Err(error) => assert!(change != "none" && error.message().contains("finish it"), "{error}"),
        }
    }
}

#[tokio::test]
async fn ended_migration_opens_after_the_release() {
    let (old, new) = stores(&["a"]).await;
    let running = open(&old, &new).await;
    running.copy().await.unwrap();
    running.finish().await.unwrap();
    Release::plan(&old, false).await.unwrap().unwrap().apply().await.unwrap();
    assert!(Release::plan(&old, false).await.unwrap().is_none());
    old.put("b", "unrelated").await.unwrap();
    assert_eq!(keys(open(&old, &new).await.store()).await, ["a"]);
}

#[tokio::test]
async fn new_store_with_inexact_sizes_hides_tombstones() {
    let (old, new) = stores(&["a", "b"]).await;
    let new = new.layer(Verify::new());
    let running = open(&old, &new).await;
    running.store().delete("a").await.unwrap();
    running.copy().await.unwrap();
    assert_eq!(keys(running.store()).await, ["b"]);
    running.finish().await.unwrap();
    assert_eq!((keys(&new).await, text(&new, "b").await), (vec!["b".to_owned()], Some("old".to_owned())));
}

#[tokio::test]
async fn migration_opens_while_the_old_store_is_away() {
    let (old, new) = stores(&["uncopied"]).await;
    open(&old, &new).await.store().put("a", "new").await.unwrap();
    let faults = FaultInjection::new();
    faults.set_disconnected(true);
    let running = open(&old.layer(faults.clone()), &new).await;
    assert_eq!(text(running.store(), "a").await.as_deref(), Some("new"));
    assert_eq!(running.store().get("uncopied").await.unwrap_err().kind(), ErrorKind::Unavailable);
    assert_eq!(running.finish().await.unwrap_err().kind(), ErrorKind::Unavailable);
    faults.set_disconnected(false);
    assert_eq!(text(running.store(), "uncopied").await.as_deref(), Some("old"));
}

/// A store without conditional deletes, as R2 is.
struct UnconditionalDeletes(Arc<dyn StorageAdapter>);

#[async_trait]
impl Hooks for UnconditionalDeletes {
    fn inner(&self) -> &dyn StorageAdapter {
        &*self.0
    }

    fn capabilities(&self) -> Capabilities {
        self.0.capabilities().without(Capability::ConditionalDelete)
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        assert_eq!(options.if_match, None);
        self.0.delete(key, options).await
    }
}

/// Lists times in whole seconds, as S3 does.
#[derive(Debug)]
struct WholeSeconds(Arc<dyn StorageAdapter>);

#[async_trait]
impl Hooks for WholeSeconds {
    fn inner(&self) -> &dyn StorageAdapter {
        &*self.0
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let round = |mut entry: Entry| {
            let time = entry.metadata.modified.unwrap().duration_since(UNIX_EPOCH).unwrap();
            entry.metadata.modified = Some(UNIX_EPOCH + Duration::from_secs(time.as_secs()));
            entry
        };
        Box::pin(self.0.list(options).map_ok(round))
    }
}

#[tokio::test]
async fn write_in_the_second_of_the_end_is_found() {
    let (old, new) = stores(&["deleted"]).await;
    let old = Store::new(Hooked(WholeSeconds(old.adapter().clone())));
    let running = open(&old, &new).await;
    running.copy().await.unwrap();
    running.finish().await.unwrap();
    old.put("late", "1").await.unwrap();
    new.delete("deleted").await.unwrap();
    assert_eq!(running.verify().await.unwrap().changed_in_old_keys, [Key::new("late").unwrap()]);
}
