//! Repositories with complete, interrupted and deleted snapshots.

use leasehold::{
    ErrorKind, Store,
    layers::Verify,
    memory::Memory,
    snapshots::{KeepRule, Snapshot, SnapshotProgress, SnapshotRepository},
};

use super::{
    content::{assert_content, long_text, read},
    fields::{assert_fields_remain, read_json},
    sample::Sample,
};

/// Checks the data of a snapshot, and restores it into a new store.
async fn restore(repository: &SnapshotRepository, snapshot: &Snapshot) -> Store {
    let damaged = repository.verify_checksums(snapshot, &SnapshotProgress::default()).await.unwrap();
    assert_eq!(damaged.count(), 0);
    let store = Store::new(Memory::new());
    repository.restore(snapshot, &store).await.unwrap();
    store
}

#[tokio::test]
async fn snapshots_are_restored() {
    let sample = Sample::unpack("bc13b7e/snapshots");
    let repository = SnapshotRepository::new(sample.directory("repository").await).unwrap();
    let complete =
        Vec::from_iter(repository.finished().await.unwrap().into_iter().filter(Snapshot::is_complete));
    let [first, second] = &complete[..] else { panic!("two are complete") };
    assert_eq!((&*first.source, first.values, first.bytes), ("sample", 23, 1_100_126));
    let store = restore(&repository, first).await;
    assert!(read(&store, "large").await == long_text().repeat(110));
    assert_eq!(read(&store, "deleted/0").await, "first");
    assert_content(&restore(&repository, second).await).await;
}

#[tokio::test]
async fn interrupted_snapshot_and_prune_finish() {
    let sample = Sample::unpack("bc13b7e/snapshots");
    let repository = SnapshotRepository::new(sample.directory("repository").await).unwrap();
    let source = sample.database("source").await;
    let resumed = repository.create(&source).source_name("sample").resume().await.unwrap();
    source.delete("later").await.unwrap();
    assert_eq!(read(&restore(&repository, &resumed).await, "later").await, "third");

    // The newest snapshot uses data of the old ones, which must outlast them.
    let newest = repository.create(&source).source_name("sample").await.unwrap();
    repository.pruning().keep_by(&[(KeepRule::Last, 1)]).await.unwrap();
    assert_content(&restore(&repository, &newest).await).await;
}

#[tokio::test]
async fn catalog_keeps_its_fields() {
    let sample = Sample::unpack("bc13b7e/snapshots");
    let store = sample.directory("repository").await;
    let old = read_json(&store, "_snapshots/catalog").await;
    let repository = SnapshotRepository::new(store.clone()).unwrap();
    repository.create(&sample.database("source").await).source_name("other").await.unwrap();
    assert_fields_remain(&store, "_snapshots/catalog", &old).await;
}

#[tokio::test]
async fn resumed_snapshot_never_hides_a_damaged_value() {
    let sample = Sample::unpack("bc13b7e/snapshots");
    let repository = SnapshotRepository::new(sample.directory("damaged-repository").await).unwrap();
    let source = sample.database("damaged-source").await.layer(Verify::new().strict());
    // Afterwards only the index says that the snapshot lacks this key.
    source.put("damaged", "repaired").await.unwrap();
    match repository.create(&source).source_name("sample").resume().await {
        Ok(snapshot) => assert_eq!(read(&restore(&repository, &snapshot).await, "damaged").await, "repaired"),
        Err(error) => {
            assert_eq!(error.kind(), ErrorKind::Corrupt);
            assert!(error.message().contains("\"damaged\""), "{error}");
        }
    }
}
