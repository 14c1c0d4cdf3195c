//! Repositories that have lost data or their catalog.

use leasehold_core::{ErrorKind, Store};
use leasehold_formats::snapshots::CATALOG;
use leasehold_layers::{Fault, FaultInjection, OperationKind, ReadOnly, Verify};

use super::{copy, repository, restored, stores, values};

async fn delete_below(store: &Store, prefix: &str) {
    for entry in store.list(prefix).all().await.unwrap() {
        store.delete(entry.key).await.unwrap();
    }
}

#[tokio::test]
async fn incomplete_snapshot_is_stored_and_not_counted() {
    let [stored, target, _] = stores();
    let (source, repository) = (stored.clone().layer(Verify::new().strict()), repository(&target));
    for key in ["a", "b"] {
        source.put(key, "1").await.unwrap();
    }
    let good = repository.create(&source).await.unwrap();
    stored.put("b", "without a checksum").await.unwrap();
    let failed = repository.create(&source).allow_incomplete().await.unwrap();
    assert_eq!(failed.missing.to_string(), "1 unreadable value");
    repository.pruning().keep_last(1).await.unwrap();
    assert_eq!(repository.finished().await.unwrap(), [good.clone(), failed]);
    assert_eq!(repository.complete().await.unwrap(), [good]);

    source.put("b", "2").await.unwrap();
    repository.create(&source).await.unwrap();
    assert_eq!(repository.pruning().keep_last(1).await.unwrap().deleted.len(), 2);
}

#[tokio::test]
async fn new_snapshot_copies_values_whose_data_is_missing() {
    let [source, target, _] = stores();
    source.put("small", "1").await.unwrap();
    source.put("large", vec![1; 40]).await.unwrap();
    let repository = repository(&target);
    repository.create(&source).await.unwrap();
    for is_truncated in [false, true] {
        for object in target.list("_snapshots/data/").await.unwrap() {
            match is_truncated {
                true => _ = target.put(object.key, "").await.unwrap(),
                false => target.delete(object.key).await.unwrap(),
            }
        }
        let snapshot = repository.create(&source).await.unwrap();
        assert_eq!(snapshot.new_bytes, 41);
        assert_eq!(restored(&repository, &snapshot).await, values(&source).await);
    }
}

#[tokio::test]
async fn prune_does_not_count_a_snapshot_without_data() {
    let [source, target, _] = stores();
    let repository = repository(&target);
    source.put("a", "1").await.unwrap();
    let good = repository.create(&source).await.unwrap();
    source.put("a", "2").await.unwrap();
    let damaged = repository.create(&source).await.unwrap();
    delete_below(&target, &format!("_snapshots/data/{}/", damaged.id)).await;
    let report = repository.pruning().keep_last(1).await.unwrap();
    assert_eq!((report.deleted, report.damaged), (vec![], vec![(damaged.id, 1)]));
    assert_eq!(repository.complete().await.unwrap().pop().unwrap().id, good.id);
}

#[tokio::test]
async fn snapshot_after_a_failed_verification_is_full() {
    let [source, target, _] = stores();
    let repository = repository(&target);
    source.put("a", "1").await.unwrap();
    repository.create(&source).await.unwrap();
    repository.set_damaged(&repository.create(&source).await.unwrap(), 1).await.unwrap();
    assert_eq!(repository.create(&source).await.unwrap().new_bytes, 1);
}

#[tokio::test]
async fn lost_old_or_damaged_catalog_stops_prune_until_repair() {
    for mistake in ["lost", "old", "damaged"] {
        let [source, target, _] = stores();
        let repository = repository(&target);
        source.put("a", "1").await.unwrap();
        let first = repository.create(&source).await.unwrap();
        let old = target.get(CATALOG).await.unwrap().unwrap().bytes().await.unwrap();
        source.put("b", "2").await.unwrap();
        let second = repository.create(&source).await.unwrap();
        match mistake {
            "lost" => target.delete(CATALOG).await.unwrap(),
            "old" => _ = target.put(CATALOG, old).await.unwrap(),
            _ => _ = target.put(CATALOG, "{").await.unwrap(),
        }
        let before = target.list("").all().await.unwrap();
        for result in [
            repository.pruning().keep_last(1).await,
            repository.pruning().delete(std::slice::from_ref(&first.id)).await,
        ] {
            let error = result.unwrap_err();
            assert!(error.message().contains("snapshot repair"), "{mistake}: {error}");
        }
        assert_eq!(repository.unlisted().await.unwrap().len(), if mistake == "old" { 1 } else { 2 });
        assert_eq!(target.list("").all().await.unwrap(), before);

        repository.repair().await.unwrap();
        assert_eq!(repository.pruning().keep_last(1).await.unwrap().deleted, [first.id]);
        assert_eq!(repository.complete().await.unwrap()[0].id, second.id);
        assert_eq!(restored(&repository, &second).await, values(&source).await);
    }
}

#[tokio::test]
async fn repair_through_wrong_layers_changes_nothing() {
    let [source, target, _] = stores();
    source.put("a", "1").await.unwrap();
    repository(&target).create(&source).await.unwrap();
    let before = target.list("").all().await.unwrap();
    let wrong = repository(&target.clone().layer(Verify::new().strict()));
    assert_eq!(wrong.repair().await.unwrap_err().kind(), ErrorKind::Corrupt);
    assert_eq!(target.list("").all().await.unwrap(), before);
}

#[tokio::test]
async fn dry_runs_report_the_result_and_write_nothing() {
    let [source, target, destination] = stores();
    let repository = repository(&target);
    for value in ["1", "2"] {
        source.put("a", value).await.unwrap();
        repository.create(&source).await.unwrap();
    }
    let before = target.list("").all().await.unwrap();
    let planned = repository.pruning().dry_run().keep_last(1).await.unwrap();
    assert_eq!(target.list("").all().await.unwrap(), before);
    assert_eq!((planned.deleted.len(), planned.stats.objects), (1, 1));
    assert_eq!(repository.pruning().keep_last(1).await.unwrap(), planned);

    copy(&source, &destination).await;
    destination.put("a", "3").await.unwrap();
    let snapshot = repository.complete().await.unwrap().pop().unwrap();
    let restore = |destination| repository.restore(&snapshot, destination).replace().skip_ids(0);
    let read_only = destination.clone().layer(ReadOnly);
    let planned = restore(&read_only).dry_run().await.unwrap();
    assert_eq!(planned.replaced, 1);
    assert_eq!(restore(&destination).await.unwrap(), planned);
}

#[tokio::test]
async fn snapshot_that_lost_data_before_its_end_is_incomplete() {
    let [source, target, _] = stores();
    for key in ["a", "b", "c"] {
        source.put(key, vec![1; 40]).await.unwrap();
    }
    let faults = FaultInjection::new();
    faults.next_on("c", OperationKind::Get, Fault::LoseRequest).unwrap();
    repository(&target).create(&source.clone().layer(faults)).await.unwrap_err();
    delete_below(&target, "_snapshots/data/").await;
    let snapshot = repository(&target).create(&source).resume().allow_incomplete().await.unwrap();
    assert_eq!(snapshot.missing.damaged, 2);
}

#[tokio::test]
async fn prune_does_not_count_a_snapshot_with_changed_bytes() {
    let [source, target, _] = stores();
    let repository = repository(&target);
    source.put("a", "1").await.unwrap();
    let good = repository.create(&source).await.unwrap();
    source.put("a", "2").await.unwrap();
    let damaged = repository.create(&source).await.unwrap();
    // This one shares the damaged data.
    repository.create(&source).await.unwrap();
    for object in target.list(format!("_snapshots/data/{}/", damaged.id)).await.unwrap() {
        target.put(object.key, "3").await.unwrap();
    }
    let report = repository.pruning().keep_last(1).await.unwrap();
    assert_eq!((report.deleted.len(), report.damaged.len()), (0, 2));
    assert_eq!(repository.complete().await.unwrap()[0].id, good.id);
}

#[tokio::test]
async fn prune_reads_data_of_a_snapshot_that_is_deleted_already() {
    let [source, target, _] = stores();
    let repository = repository(&target);
    source.put("a", "1").await.unwrap();
    let intact = repository.create(&source).await.unwrap();
    let full = repository.create(&source).full().await.unwrap();
    repository.create(&source).await.unwrap();
    repository.pruning().delete(std::slice::from_ref(&full.id)).await.unwrap();
    for entry in target.list(format!("_snapshots/data/{}/", full.id)).await.unwrap() {
        target.put(entry.key, "2").await.unwrap();
    }
    repository.pruning().keep_last(1).await.unwrap();
    let listed = repository.complete().await.unwrap();
    assert_eq!(Vec::from_iter(listed.iter().map(|snapshot| &snapshot.id)), [&intact.id]);
}
