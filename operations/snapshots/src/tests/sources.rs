//! Stores that have the same name, are copies of each other, or cannot be written.

use std::time::Duration;

use futures_util::TryStreamExt;
use leasehold_core::{
    BoxStream, Clock, Entry, ErrorKind, GetOptions, GetResult, Key, ListOptions, Middleware, Result,
    StorageAdapter, Store, SystemClock, Version, safety::Identity,
};
use leasehold_formats::snapshots::CATALOG;
use leasehold_layers::{Codec, Compress, ReadOnly, Verify};
use leasehold_testkit::with_wall_time;

use super::{copy, repository, restored, stores, values};
use crate::{SnapshotRepository, catalog::Catalog, origin::SOURCE};

async fn create(repository: &SnapshotRepository, source: &Store) -> crate::Snapshot {
    repository.create(source).default_name("db").await.unwrap()
}

#[tokio::test]
async fn stores_with_one_name_keep_their_own_snapshots() {
    for is_read_only in [false, true] {
        let [one, other, target] = stores();
        let repository = repository(&target);
        let mut expected = Vec::new();
        for (store, value) in [(&one, "one"), (&other, "two")] {
            store.put("key", value).await.unwrap();
            expected.push(values(store).await);
            create(&repository, &if is_read_only { store.clone().layer(ReadOnly) } else { store.clone() })
                .await;
        }
        let report = repository.pruning().keep_last(1).await.unwrap();
        assert_eq!((report.deleted.len(), report.shared_names), (0, vec!["db".to_owned()]));
        for (snapshot, expected) in repository.complete().await.unwrap().iter().zip(expected) {
            assert_eq!(snapshot.source_id().is_none(), is_read_only);
            assert_eq!(restored(&repository, snapshot).await, expected);
        }
    }
}

#[tokio::test]
async fn renamed_or_read_only_store_continues_its_snapshots() {
    let [source, target, other_target] = stores();
    source.put("key", "1").await.unwrap();
    let repository = repository(&target);
    repository.create(&source).default_name("host-1").await.unwrap();
    assert_eq!(repository.create(&source).default_name("host-2").await.unwrap().new_bytes, 0);
    // A disk image on another host looks the same, and must not take the last snapshot away.
    for (days, deleted) in [(34, 0), (36, 1)] {
        let later = with_wall_time(move || SystemClock.wall() + Duration::from_secs(days * 24 * 60 * 60));
        let repository = super::repository(&target.clone().with_environment(later));
        assert_eq!(repository.pruning().keep_last(1).await.unwrap().deleted.len(), deleted);
    }

    let (read_only, repository) = (source.layer(ReadOnly), super::repository(&other_target));
    create(&repository, &read_only).await;
    assert_eq!(create(&repository, &read_only).await.new_bytes, 0);
    assert_eq!(repository.pruning().keep_last(1).await.unwrap().deleted.len(), 1);
}

#[tokio::test]
async fn old_clone_does_not_replace_the_last_snapshot_before_it() {
    let repository = repository(&stores()[0]);
    let [source, clone] = original_and_copy(&repository).await;
    let newest = repository.complete().await.unwrap().pop().unwrap();
    for _ in 0..3 {
        assert_eq!(create(&repository, &clone).await.source_id(), newest.source_id());
    }
    assert_eq!(repository.pruning().keep_last(1).await.unwrap().remaining, 2);
    assert_eq!(restored(&repository, &newest).await, values(&source).await);
}

/// Returns a store with two snapshots, and a copy of it from between them.
async fn original_and_copy(repository: &SnapshotRepository) -> [Store; 2] {
    let [source, clone, _] = stores();
    source.put("key", "old").await.unwrap();
    create(repository, &source).await;
    copy(&source, &clone).await;
    source.put("key", "new").await.unwrap();
    create(repository, &source).await;
    [source, clone]
}

#[tokio::test]
async fn original_and_clone_in_use_are_pruned_separately() {
    let repository = repository(&stores()[0]);
    let [source, clone] = original_and_copy(&repository).await;
    create(&repository, &clone).await;
    let two_of_each = [
        create(&repository, &source).await,
        create(&repository, &source).await,
        create(&repository, &clone).await,
        create(&repository, &clone).await,
    ];
    // The last snapshot before a turn stays in any case, so keeping one would show nothing.
    repository.pruning().keep_last(2).await.unwrap();
    assert_eq!(repository.complete().await.unwrap(), two_of_each);
    let [_, of_original, _, of_clone] = two_of_each;
    assert_eq!(repository.pruning().only_of(&clone).keep_last(1).await.unwrap().deleted.len(), 1);
    assert_eq!(repository.pruning().keep_last(1).await.unwrap().deleted.len(), 1);
    assert_eq!(repository.complete().await.unwrap(), [of_original, of_clone]);
}

#[tokio::test]
async fn read_only_clone_continues_its_snapshots_of_0_1_1() {
    let [source, target, _] = stores();
    source.put("key", "1").await.unwrap();
    let (read_only, repository) = (source.layer(ReadOnly), repository(&target));
    for _ in 0..2 {
        create(&repository, &read_only).await;
    }
    let as_clones = |catalog: &mut Catalog| {
        for (snapshot, id) in catalog.snapshots.iter_mut().zip([Some("1-copy"), None]) {
            let origin = snapshot.origin.as_mut().unwrap();
            (origin.id, origin.is_clone) = (id.map(str::to_owned), true);
        }
        Ok(true)
    };
    Catalog::change(&target, as_clones).await.unwrap();
    assert_eq!(repository.pruning().keep_last(1).await.unwrap().deleted.len(), 1);
}

#[tokio::test]
async fn adopted_clone_continues_the_history() {
    let [source, moved, target] = stores();
    let repository = repository(&target);
    source.put("key", "value").await.unwrap();
    let before = create(&repository, &source).await;
    copy(&source, &moved).await;
    Identity::adopt(&moved).await.unwrap();
    let after = create(&repository, &moved).await;
    assert_eq!(after.source_id(), before.source_id());
    repository.pruning().keep_last(1).await.unwrap();
    assert_eq!(repository.complete().await.unwrap(), [after]);
}

/// Gives each value the same version, like a counter of a server that was set back.
struct RepeatedVersions;

#[leasehold_core::async_trait]
impl Middleware for RepeatedVersions {
    async fn get(&self, inner: &dyn StorageAdapter, key: &Key, options: GetOptions) -> Result<GetResult> {
        let mut result = inner.get(key, options).await?;
        if let (GetResult::Found(object), "key") = (&mut result, key.as_str()) {
            object.metadata.version = Version::new("7");
        }
        Ok(result)
    }

    fn list(&self, inner: &dyn StorageAdapter, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let repeat = |mut entry: Entry| {
            if entry.key.as_str() == "key" {
                entry.metadata.version = Version::new("7");
            }
            entry
        };
        Box::pin(inner.list(options).map_ok(repeat))
    }
}

#[tokio::test]
async fn repeated_version_hides_no_write_after_a_rollback() {
    let [stored, target, _] = stores();
    let (source, repository) = (stored.layer(RepeatedVersions.into_layer()), repository(&target));
    source.put("key", "1").await.unwrap();
    create(&repository, &source).await;
    let monday = source.get(SOURCE).await.unwrap().unwrap().bytes().await.unwrap();
    create(&repository, &source).await;
    source.put(SOURCE, monday).await.unwrap();
    source.put("key", "22").await.unwrap();
    assert_eq!(restored(&repository, &create(&repository, &source).await).await, values(&source).await);
}

#[tokio::test]
async fn detached_copy_starts_a_history() {
    let repository = repository(&stores()[0]);
    let [source, _] = original_and_copy(&repository).await;
    let [clone, ..] = stores();
    copy(&source, &clone).await;
    Identity::detach(&clone).await.unwrap();
    let detached = create(&repository, &clone).await;
    assert_ne!(detached.source_id(), create(&repository, &source).await.source_id());
    assert_eq!(detached.source_id(), create(&repository, &clone).await.source_id());
}

#[tokio::test]
async fn member_without_all_values_is_refused() {
    for (role, settings, phase, is_whole) in [
        ("store 1", "a route", "active", false),
        ("store 1", "partitions", "active", false),
        ("the hot store", "a tiered store", "active", false),
        ("copy 1", "a mirror", "active", false),
        ("the old store", "a migration", "ended", false),
        ("the new store", "a migration", "active", false),
        ("the new store", "a migration", "ended", true),
        ("home", "a mirror", "active", true),
    ] {
        let [source, target, _] = stores();
        let record = serde_json::json!({ "format": 1, "role": role, "settings": settings, "phase": phase });
        source.put("_leasehold/composite", record.to_string()).await.unwrap();
        let created = repository(&target).create(&source).await;
        assert_eq!(
            created.err().map(|error| error.kind()),
            (!is_whole).then_some(ErrorKind::InvalidInput),
            "{record}"
        );
        assert_eq!(repository(&target).unfinished().await.unwrap(), []);
    }
}

#[tokio::test]
async fn repository_without_other_values_is_refused() {
    let [source, first, second] = stores();
    create(&repository(&first), &source).await;
    assert_eq!(repository(&second).create(&first).await.unwrap_err().kind(), ErrorKind::InvalidInput);
    first.put("own", "value").await.unwrap();
    assert_eq!(create(&repository(&second), &first).await.values, 1);
}

#[tokio::test]
async fn read_only_repository_is_restored() {
    let [source, target, _] = stores();
    source.put("key", "1").await.unwrap();
    let snapshot = create(&repository(&target), &source).await;
    let read_only = repository(&target.layer(ReadOnly));
    assert_eq!(read_only.verify(&snapshot).await.unwrap().count(), 0);
    assert_eq!(restored(&read_only, &snapshot).await, values(&source).await);
    assert!(matches!(read_only.create(&source).await.unwrap_err().kind(), ErrorKind::Unsupported(_)));
}

#[tokio::test]
async fn emptied_store_keeps_its_last_snapshot_with_values() {
    let [source, target, _] = stores();
    let repository = repository(&target);
    source.put("key", "1").await.unwrap();
    create(&repository, &source).await;
    let last = create(&repository, &source).await;
    source.delete("key").await.unwrap();
    create(&repository, &source).await;
    let empty = create(&repository, &source).await;
    repository.pruning().keep_last(1).await.unwrap();
    assert_eq!(repository.complete().await.unwrap(), [last, empty]);
}

#[tokio::test]
async fn store_with_and_without_a_layer_shares_no_data() {
    let [stored, target, _] = stores();
    let (verified, repository) = (stored.clone().layer(Verify::new()), repository(&target));
    verified.put("key", "1").await.unwrap();
    for source in [&stored, &verified, &verified] {
        let snapshot = create(&repository, source).await;
        assert_eq!(restored(&repository, &snapshot).await, values(source).await);
        assert!(snapshot.source_id().is_some());
    }
    // The store is known to need the layer from then on.
    assert!(!repository.create(&stored).allow_incomplete().await.unwrap().is_complete());
}

#[tokio::test]
async fn store_keeps_its_identity_with_and_without_compress() {
    let [stored, target, _] = stores();
    let (compressed, repository) = (stored.clone().layer(Compress::new(Codec::Lz4)), repository(&target));
    stored.put("small", "1").await.unwrap();
    let first = create(&repository, &stored).await;
    for source in [&compressed, &stored, &compressed] {
        let snapshot = create(&repository, source).await;
        assert!(snapshot.is_of(source).await.unwrap());
        assert_eq!(snapshot.source_id(), first.source_id());
    }
    compressed.put("large", vec![0; 4096]).await.unwrap();
    assert!(!repository.create(&stored).allow_incomplete().await.unwrap().is_complete());
    assert_eq!(
        restored(&repository, &create(&repository, &compressed).await).await,
        values(&compressed).await
    );
}

#[tokio::test]
async fn repository_with_a_layer_in_the_source_is_refused() {
    let [store, ..] = stores();
    let inside = store.namespace("backup").unwrap().layer(Verify::new());
    let error = repository(&inside).create(&store).await.unwrap_err();
    assert!(error.message().contains("in the store that they save"), "{error}");
}

#[tokio::test]
async fn first_snapshot_with_wrong_layers_leaves_no_identity() {
    let [source, target, _] = stores();
    source.put("key", "without a checksum").await.unwrap();
    repository(&target).create(&source.clone().layer(Verify::new().strict())).await.unwrap_err();
    assert!(create(&repository(&target), &source).await.source_id().is_some());
}

/// Removes from the catalog what format 1 does not have.
async fn downgrade(target: &Store) {
    let mut catalog: serde_json::Value = target.get(CATALOG).await.unwrap().unwrap().json().await.unwrap();
    catalog["format"] = 1.into();
    for snapshot in catalog["snapshots"].as_array_mut().unwrap() {
        snapshot.as_object_mut().unwrap().retain(|name, _| name != "origin" && name != "missing");
    }
    target.put(CATALOG, catalog.to_string()).await.unwrap();
}

async fn format(target: &Store) -> serde_json::Value {
    target.get(CATALOG).await.unwrap().unwrap().json::<serde_json::Value>().await.unwrap()["format"].take()
}

#[tokio::test]
async fn snapshots_of_format_1_are_pruned_only_with_evidence() {
    let [source, other, target] = stores();
    let repository = repository(&target);
    source.put("key", "one").await.unwrap();
    other.put("key", "two").await.unwrap();
    let of_other = create(&repository, &other).await;
    let first = create(&repository, &source).await;
    let second = create(&repository, &source).await;
    downgrade(&target).await;
    assert_eq!(repository.pruning().keep_last(1).await.unwrap().deleted, [first.id]);
    assert_eq!(format(&target).await, 1);

    assert_eq!(create(&repository, &source).await.new_bytes, 0);
    assert_eq!(format(&target).await, 2);
    assert_eq!(repository.pruning().keep_last(1).await.unwrap().deleted, [second.id]);
    assert_eq!(restored(&repository, &of_other).await, values(&other).await);
}

#[tokio::test]
async fn failed_snapshot_of_format_1_is_incomplete() {
    let [stored, target, _] = stores();
    let (source, repository) = (stored.clone().layer(Verify::new().strict()), repository(&target));
    source.put("a", "1").await.unwrap();
    stored.put("b", "without a checksum").await.unwrap();
    repository.create(&source).await.unwrap_err();
    downgrade(&target).await;
    assert_eq!(repository.complete().await.unwrap(), []);
    assert_eq!(repository.finished().await.unwrap()[0].missing.unreadable, 1);
}

#[tokio::test]
async fn route_in_namespaces_is_saved_only_with_all_its_stores() {
    let [source, target, _] = stores();
    source.put("key", "1").await.unwrap();
    let settings = "a route with a in store 2, b in store 3, c in store 2, other keys in store 1";
    for number in 1..=3 {
        let record =
            format!(r#"{{"id":"7f","role":"store {number}","settings":"{settings}","phase":"active"}}"#);
        source.put(format!("part-{number}/_leasehold/composite"), record).await.unwrap();
        let snapshot = repository(&target).create(&source).allow_incomplete().await.unwrap();
        assert_eq!(snapshot.is_complete(), number == 3);
    }
}
