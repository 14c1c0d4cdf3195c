//! Stores that change or fail while a snapshot is created.

use std::{future::IntoFuture, time::Duration};

use leasehold_conformance::ContentVersions;
use leasehold_core::{Attributes, ErrorKind, Key, Store};
use leasehold_layers::{Batch, Fault, FaultInjection, Limit, OperationKind, Verify};
use leasehold_memory::Memory;

use super::{repository, restored, stores, values};

#[tokio::test]
async fn only_changed_values_are_read_again() {
    let [source, target, _] = stores();
    for key in ["a", "b", "c"] {
        source.put(key, "12345").await.unwrap();
    }
    let repository = repository(&target);
    assert_eq!(repository.create(&source).await.unwrap().new_bytes, 15);
    source.put("b", "678").await.unwrap();
    let snapshot = repository.create(&source).await.unwrap();
    assert_eq!((snapshot.values, snapshot.bytes, snapshot.new_bytes), (3, 13, 3));
    assert_eq!(repository.create(&source).full().await.unwrap().new_bytes, 13);
    assert_eq!(restored(&repository, &snapshot).await, values(&source).await);
}

#[tokio::test]
async fn attributes_change_without_a_new_version() {
    let source = Store::new(ContentVersions::new(Memory::new()));
    let [target, ..] = stores();
    let repository = repository(&target);
    for round in ["1", "2"] {
        let attributes = Attributes::new().with("round", round).unwrap();
        source.put("a", "same").attributes(attributes).await.unwrap();
        let snapshot = repository.create(&source).await.unwrap();
        assert_eq!(snapshot.new_bytes, if round == "1" { 4 } else { 0 });
        assert_eq!(restored(&repository, &snapshot).await, values(&source).await);
    }
}

#[tokio::test]
async fn value_that_changes_between_list_and_read_is_saved_with_its_version() {
    let source = Store::new(ContentVersions::new(Memory::new()));
    let [target, ..] = stores();
    let repository = repository(&target);
    for (size, is_deleted) in [(1, false), (2, true), (40, false), (41, true)] {
        source.put("a", vec![1; size]).await.unwrap();
        let faults = FaultInjection::new();
        // The first read is that of the identity of the source.
        faults.hold(OperationKind::Get).open();
        let gate = faults.hold(OperationKind::Get);
        let source_with_gate = source.clone().layer(faults);
        let change = async {
            gate.arrived().await;
            match is_deleted {
                true => source.delete("a").await.unwrap(),
                false => drop(source.put("a", vec![2; size]).await.unwrap()),
            }
            gate.open();
        };
        let (snapshot, ()) = tokio::join!(repository.create(&source_with_gate).into_future(), change);
        assert_eq!(restored(&repository, &snapshot.unwrap()).await, values(&source).await);
        // The value has its listed version again, but not the saved content.
        source.put("a", vec![1; size]).await.unwrap();
        let snapshot = repository.create(&source).await.unwrap();
        assert_eq!(restored(&repository, &snapshot).await, values(&source).await);
    }
}

/// Changes a value of sevens that a `Verify` layer has written.
async fn damage(stored: &Store, key: &str) {
    let mut content = Vec::from(stored.get(key).await.unwrap().unwrap().bytes().await.unwrap());
    *content.iter_mut().rfind(|byte| **byte == 7).unwrap() = 8;
    stored.put(key, content).await.unwrap();
}

#[tokio::test]
async fn damaged_values_are_reported_and_the_others_saved() {
    let [stored, target, _] = stores();
    let source = stored.clone().layer(Verify::new());
    let repository = repository(&target);
    for key in ["a", "b", "c", "d"] {
        source.put(key, vec![7; if key < "c" { 3 } else { 5 << 20 }]).await.unwrap();
    }
    for key in ["b", "d"] {
        damage(&stored, key).await;
    }
    let error = repository.create(&source).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Corrupt);
    assert!(error.message().contains("lacks 2 unreadable values"), "{error}");
    let snapshot = repository.finished().await.unwrap().pop().unwrap();
    assert!(error.message().contains(&snapshot.id), "{error}");
    assert_eq!(
        restored(&repository, &snapshot).await.into_keys().collect::<Vec<_>>(),
        ["a", "c"].map(|key| Key::new(key).unwrap())
    );
}

#[tokio::test]
async fn resumed_snapshot_reports_values_that_were_damaged_before() {
    let [stored, target, _] = stores();
    let verified = stored.clone().layer(Verify::new());
    for key in ["a", "b", "c", "d", "e"] {
        verified.put(key, vec![7; 40]).await.unwrap();
    }
    damage(&stored, "b").await;
    let faults = FaultInjection::new();
    faults.next_on("e", OperationKind::Get, Fault::LoseRequest).unwrap();
    let (source, repository) = (verified.layer(faults), repository(&target));
    assert_eq!(repository.create(&source).await.unwrap_err().kind(), ErrorKind::Unavailable);
    let error = repository.create(&source).resume().await.unwrap_err();
    assert!(error.message().contains("lacks 1 unreadable value, the first one is \"b\""), "{error}");
    assert_eq!(repository.finished().await.unwrap()[0].values, 4);
}

#[tokio::test]
async fn repository_in_the_source_is_refused() {
    let [store, ..] = stores();
    store.put("z", "1").await.unwrap();
    let inside = store.namespace("a/backup").unwrap();
    for target in [&store, &inside] {
        let repository = repository(target);
        let error = repository.create(&store).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
        assert!(repository.unfinished().await.unwrap().is_empty());
    }
    // The snapshots of another store are values like any other.
    let [other, target, _] = stores();
    repository(&inside).create(&other).await.unwrap();
    let repository = repository(&target);
    let snapshot = repository.create(&store).await.unwrap();
    assert_eq!(restored(&repository, &snapshot).await, values(&store).await);
}

#[tokio::test]
async fn failed_store_leaves_a_snapshot_that_can_be_resumed() {
    let [source, target, _] = stores();
    for index in 0..20 {
        source.put(format!("{index}"), vec![index; 10]).await.unwrap();
    }
    let faults = FaultInjection::new();
    let faulty = repository(&target.clone().layer(faults.clone()));
    let mut failures = 0;
    for round in 0.. {
        faults.clear();
        // Each attempt fails at a later write of the index or of data.
        for _ in 0..round % 4 {
            faults.hold(OperationKind::Put).open();
        }
        faults.next(OperationKind::Put, Fault::LoseRequest);
        if faulty.create(&source).resume().await.is_ok() {
            break;
        }
        failures += 1;
    }
    assert!(failures > 3, "{failures}");
    let snapshots = repository(&target).complete().await.unwrap();
    assert_eq!(snapshots.len(), 1);
    assert_eq!(restored(&repository(&target), &snapshots[0]).await, values(&source).await);
}

#[tokio::test]
async fn repository_with_write_behind_stores_its_snapshot_at_once() {
    let [source, target, _] = stores();
    source.put("a", "1").await.unwrap();
    let delayed = target.clone().layer(Batch::write_behind().wait(Duration::from_secs(3600)));
    let snapshot = crate::SnapshotRepository::new(delayed).unwrap().create(&source).await.unwrap();
    let destination = stores()[0].clone();
    assert_eq!(repository(&target).restore(&snapshot, &destination).await.unwrap().restored, 1);
}

#[tokio::test]
async fn prune_keeps_the_data_of_a_snapshot_that_started_later() {
    let [source, target, _] = stores();
    source.put("a", "1").await.unwrap();
    repository(&target).create(&source).await.unwrap();
    let faults = FaultInjection::new();
    // Two lists choose the snapshots, and the third one finds the data to delete.
    for _ in 0..2 {
        faults.hold(OperationKind::List).open();
    }
    let gate = faults.hold(OperationKind::List);
    let pruning = repository(&target.clone().layer(faults));
    let create = async {
        gate.arrived().await;
        source.put("a", "2").await.unwrap();
        let snapshot = repository(&target).create(&source).await.unwrap();
        gate.open();
        snapshot
    };
    let (pruned, snapshot) = tokio::join!(pruning.pruning().keep_last(1), create);
    assert_eq!(pruned.unwrap().stats.objects, 0);
    assert_eq!(restored(&repository(&target), &snapshot).await, values(&source).await);
}

#[tokio::test]
async fn deletion_beside_another_one_finds_no_damage() {
    let [source, target, _] = stores();
    source.put("a", "1").await.unwrap();
    let mut ids = Vec::new();
    for _ in 0..3 {
        ids.push(repository(&target).create(&source).await.unwrap().id);
    }
    let faults = FaultInjection::new();
    // Two reads are of the catalog, and the third one is of the index of the second snapshot.
    for _ in 0..2 {
        faults.hold(OperationKind::Get).open();
    }
    let gate = faults.hold(OperationKind::Get);
    let slower = repository(&target.clone().layer(faults));
    let delete_second = async {
        gate.arrived().await;
        repository(&target).pruning().delete(&ids[1..2]).await.unwrap();
        gate.open();
    };
    let (report, ()) = tokio::join!(slower.pruning().delete(&ids[..1]), delete_second);
    assert_eq!(report.unwrap().deleted, ids[..1]);
}

#[tokio::test]
async fn slower_process_that_continues_the_same_snapshot_stops() {
    let [source, target, _] = stores();
    for key in 0..9 {
        source.put(format!("{key}"), "0123456789").await.unwrap();
    }
    let faults = FaultInjection::new();
    // These writes are the catalog twice, and the data and the index of two groups of values.
    for _ in 0..5 {
        faults.hold(OperationKind::Put).open();
    }
    let gate = faults.hold(OperationKind::Put);
    let slower = repository(&target.clone().layer(faults));
    let resume = async {
        gate.arrived().await;
        // The other process has these keys in other parts of the index.
        for key in ["30", "31"] {
            source.put(key, "new").await.unwrap();
        }
        let snapshot = repository(&target).create(&source).resume().await.unwrap();
        gate.open();
        snapshot
    };
    let (stopped, snapshot) = tokio::join!(slower.create(&source).into_future(), resume);
    assert!(stopped.unwrap_err().message().contains("another process"));
    assert_eq!(restored(&repository(&target), &snapshot).await, values(&source).await);
}

#[tokio::test]
async fn stores_with_one_call_at_a_time_do_not_block() {
    let [source, target, destination] = stores();
    for index in 0..60 {
        source.put(format!("{index:02}"), vec![index; usize::from(index % 40)]).await.unwrap();
    }
    // Each call waits a little, so that others wait for its permit.
    let limited = |store: &Store| {
        let slow = FaultInjection::new().delay(1.0, Duration::from_millis(1));
        store.clone().layer(slow).layer(Limit::new().max_concurrent(1))
    };
    let [slow_source, slow_target, slow_destination] = [&source, &target, &destination].map(limited);
    let repository = repository(&slow_target);
    let snapshot = repository.create(&slow_source).await.unwrap();
    assert_eq!(repository.verify_checksums(&snapshot, &Default::default()).await.unwrap().count(), 0);
    repository.restore(&snapshot, &slow_destination).await.unwrap();
    assert_eq!(values(&destination).await, values(&source).await);
    repository.delete_all().await.unwrap();
}
