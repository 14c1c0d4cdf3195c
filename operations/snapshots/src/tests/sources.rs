//! Stores that have the same name, are copies of each other, or cannot be written.

use futures_util::TryStreamExt;
use leasehold_core::{
    Body, BoxStream, Entry, Error, ErrorKind, GetOptions, GetResult, Key, ListOptions, Middleware,
    PutOptions, Result, StorageAdapter, Store, Version, safety::Identity,
};
use leasehold_formats::snapshots::CATALOG;
use leasehold_layers::{Codec, Compress, ReadOnly, Verify};

use super::{copy, repository, restored, stores, values};
use crate::{SnapshotRepository, origin::SOURCE};

async fn create(repository: &SnapshotRepository, source: &Store) -> crate::Snapshot {
    repository.create(source).default_name("db").await.unwrap()
}

#[tokio::test]
async fn stores_with_one_name_keep_their_own_snapshots() {
    let [one, other, target] = stores();
    let repository = repository(&target);
    let mut expected = Vec::new();
    for (store, value) in [(&one, "one"), (&other, "two")] {
        store.put("key", value).await.unwrap();
        expected.push((create(&repository, store).await, values(store).await));
    }
    let report = repository.pruning().keep_last(1).await.unwrap();
    assert_eq!((report.deleted.len(), report.other_series), (0, vec![expected[0].0.clone()]));
    for (snapshot, expected) in expected {
        assert_eq!(restored(&repository, &snapshot).await, expected);
    }
}

#[tokio::test]
async fn renamed_or_read_only_store_continues_its_series() {
    let [source, target, _] = stores();
    source.put("key", "1").await.unwrap();
    let (repository, read_only) = (repository(&target), source.clone().layer(ReadOnly));
    for (store, name) in [(&source, "host-1"), (&source, "host-2"), (&read_only, "job"), (&source, "host-2")]
    {
        let snapshot = repository.create(store).source_name(name).await.unwrap();
        repository.pruning().keep_last(1).await.unwrap();
        assert_eq!(repository.complete().await.unwrap(), [snapshot]);
    }
}

#[tokio::test]
async fn stores_without_an_identity_form_series_by_name() {
    let [source, target, _] = stores();
    let (repository, read_only) = (repository(&target), source.clone().layer(ReadOnly));
    for (value, name) in ["a", "b", "a"].into_iter().enumerate() {
        source.put("key", value.to_string()).await.unwrap();
        assert_eq!(repository.create(&read_only).default_name(name).await.unwrap().source_id(), None);
    }
    repository.pruning().keep_last(1).await.unwrap();
    assert_eq!(
        Vec::from_iter(repository.complete().await.unwrap().into_iter().map(|it| it.source)),
        ["b", "a"]
    );
}

#[tokio::test]
async fn read_only_dump_at_another_place_has_its_own_series() {
    let [source, dump, target] = stores();
    source.put("key", "1").await.unwrap();
    let (repository, dump) = (repository(&target), dump.namespace("staging").unwrap());
    let original = create(&repository, &source).await;
    dump.put(SOURCE, source.get(SOURCE).await.unwrap().unwrap().body).await.unwrap();
    let saved = repository.create(&dump.layer(ReadOnly)).await.unwrap();
    assert!(saved.source_id() == original.source_id() && saved.series() != original.series());
}

#[tokio::test]
async fn damaged_identity_is_replaced() {
    let [source, target, _] = stores();
    let first = create(&repository(&target), &source).await;
    source.put(SOURCE, r#"{"format":1,"i"#).await.unwrap();
    let second = create(&repository(&target), &source).await;
    assert!(second.source_id().is_some() && second.series() != first.series());
}

/// Answers each write like a server with status 503.
struct Overloaded;

#[leasehold_core::async_trait]
impl Middleware for Overloaded {
    async fn put(&self, _: &dyn StorageAdapter, _: &Key, _: Body, _: PutOptions) -> Result<Version> {
        Err(Error::new(ErrorKind::Unavailable, "status 503"))
    }
}

#[tokio::test]
async fn failed_write_of_the_identity_hides_no_snapshot() {
    let [source, target, _] = stores();
    source.put("key", "1").await.unwrap();
    let (repository, overloaded) = (repository(&target), source.clone().layer(Overloaded.into_layer()));
    let first = repository.create(&overloaded).allow_incomplete().await.unwrap();
    assert_eq!((first.is_complete(), first.missing.identity.as_deref()), (false, Some("status 503")));
    create(&repository, &source).await;
    let newest = create(&repository, &overloaded).await;
    for store in [Some(&source), None] {
        let choice = repository.series().await.unwrap().for_restore(store).await.unwrap();
        assert_eq!(choice.snapshot.as_ref(), Some(&newest));
    }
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
    repository.pruning().keep_last(2).await.unwrap();
    assert_eq!(repository.complete().await.unwrap(), two_of_each);
    let [_, of_original, _, of_clone] = two_of_each;
    assert_eq!(repository.pruning().only_of(&clone).keep_last(1).await.unwrap().deleted.len(), 1);
    assert_eq!(repository.pruning().keep_last(1).await.unwrap().deleted.len(), 1);
    assert_eq!(repository.complete().await.unwrap(), [of_original, of_clone]);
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
async fn detached_copy_has_another_identity() {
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
async fn snapshots_of_format_1_form_series_by_name() {
    let [source, other, target] = stores();
    let repository = repository(&target);
    source.put("key", "one").await.unwrap();
    other.put("key", "two").await.unwrap();
    let of_other = repository.create(&other).source_name("other").await.unwrap();
    let first = create(&repository, &source).await;
    create(&repository, &source).await;
    downgrade(&target).await;
    assert_eq!(repository.pruning().keep_last(1).await.unwrap().deleted, [first.id]);
    assert_eq!(format(&target).await, 1);

    assert_eq!(create(&repository, &source).await.new_bytes, 0);
    assert_eq!(format(&target).await, 2);
    assert_eq!(repository.pruning().keep_last(1).await.unwrap().remaining, 3);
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
