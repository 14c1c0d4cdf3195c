//! Forgotten layers, and keys that were rotated.

use leasehold_coordination::{IdAllocator, IdSkip, SequenceRecord};
use leasehold_core::{
    ErrorKind, Store,
    safety::{Identity, MissingKey, StoreId},
};
use leasehold_formats::snapshots::{CATALOG, DATA};
use leasehold_layers::{Compress, Encrypt, Fault, FaultInjection, KeyRing, OperationKind, Verify};

use super::{copy, restored, stores, values};
use crate::SnapshotRepository;

fn repository(store: &Store) -> SnapshotRepository {
    super::repository(&store.clone().allow_plain_text())
}

/// Adds `Encrypt` with the keys whose ids are these digits. The first one encrypts.
fn encrypted(store: &Store, ids: &[u8]) -> Store {
    let first = KeyRing::new(&ids[0].to_string(), [ids[0]; 32]).unwrap();
    let keys = ids[1..].iter().fold(first, |keys, id| keys.with_key(&id.to_string(), [*id; 32]).unwrap());
    store.clone().layer(Encrypt::new(keys))
}

fn compressed(store: &Store) -> Store {
    store.clone().layer(Compress::default())
}

/// Writes a value that is too small to be compressed, and one that is not.
async fn fill(store: &Store) {
    store.put("a", "small").await.unwrap();
    store.put("b", "large ".repeat(500)).await.unwrap();
}

/// Removes the encodings from the catalog, as a preview does.
async fn forget_encodings(target: &Store) {
    let mut catalog: serde_json::Value = target.get_json(CATALOG).await.unwrap().unwrap();
    for snapshot in catalog["snapshots"].as_array_mut().unwrap() {
        snapshot["origin"].as_object_mut().unwrap().remove("encodings").unwrap();
        snapshot.as_object_mut().unwrap().remove("frames");
    }
    target.put_json(CATALOG, &catalog).await.unwrap();
}

#[tokio::test]
async fn snapshot_after_a_rotation_needs_only_the_new_key() {
    for is_of_preview in [false, true] {
        let [source, target, _] = stores();
        fill(&source).await;
        let old = repository(&encrypted(&target, &[1])).create(&source).await.unwrap();
        if is_of_preview {
            forget_encodings(&encrypted(&target, &[1])).await;
        }
        let new = repository(&encrypted(&target, &[2, 1])).create(&source).await.unwrap();

        let repository = repository(&encrypted(&target, &[2]));
        assert_eq!(restored(&repository, &new).await, values(&source).await);
        assert_eq!(repository.complete().await.unwrap().len(), 1);
        assert_eq!(repository.finished().await.unwrap()[0].missing.to_string(), r#"the encryption key "1""#);
        assert_eq!(repository.create(&source).await.unwrap().new_bytes, 0);
        assert_eq!(repository.pruning().keep_last(2).await.unwrap().deleted, [old.id]);
    }
}

#[tokio::test]
async fn verify_of_data_with_a_lost_key_names_the_key() {
    let [source, target, _] = stores();
    fill(&source).await;
    let current = encrypted(&target, &[2]);
    let snapshot = repository(&current).create(&source).await.unwrap();
    // A preview has used data under the old key in new snapshots.
    let data = current.list(DATA).await.unwrap().remove(0).key;
    encrypted(&target, &[1]).put(&data, current.get(&data).await.unwrap().unwrap().body).await.unwrap();
    let error = repository(&current).verify(&snapshot).await.unwrap_err();
    assert_eq!(MissingKey::of(&error).unwrap().as_str(), "1");
}

#[tokio::test]
async fn resume_after_a_rotation_starts_a_new_snapshot() {
    let [source, target, _] = stores();
    for key in ["a", "b", "c"] {
        source.put(key, vec![1; 40]).await.unwrap();
    }
    let faults = FaultInjection::new();
    faults.next_on("c", OperationKind::Get, Fault::LoseRequest).unwrap();
    repository(&encrypted(&target, &[1])).create(&source.clone().layer(faults)).await.unwrap_err();
    let snapshot = repository(&encrypted(&target, &[2, 1])).create(&source).resume().await.unwrap();
    assert_eq!(restored(&repository(&encrypted(&target, &[2])), &snapshot).await, values(&source).await);
}

#[tokio::test]
async fn snapshot_without_a_recorded_layer_is_incomplete() {
    let [stored, target, _] = stores();
    let (forgotten, repository) = (encrypted(&stored, &[1]), repository(&target));
    let source = compressed(&forgotten);
    fill(&source).await;
    let good = repository.create(&source).await.unwrap();
    for (wrong, unreadable) in [(&forgotten, 1), (&stored, 2)] {
        let snapshot = repository.create(wrong).allow_incomplete().await.unwrap();
        assert_eq!(snapshot.missing.unreadable, unreadable);
    }
    repository.pruning().keep_last(1).await.unwrap();
    assert_eq!(repository.complete().await.unwrap(), [good]);

    // The layer can be removed when no value needs it any more.
    fill(&forgotten).await;
    repository.create(&forgotten).await.unwrap();
}

#[tokio::test]
async fn snapshot_reuses_no_value_that_lacked_a_layer() {
    for is_of_preview in [false, true] {
        let [stored, target, _] = stores();
        let (forgotten, repository) = (encrypted(&stored, &[1]), repository(&target));
        let source = compressed(&forgotten);
        fill(&source).await;
        assert!(repository.create(&forgotten).await.unwrap().undecoded_layers().contains("compress"));
        if is_of_preview {
            forget_encodings(&target).await;
        }
        let snapshot = repository.create(&source).await.unwrap();
        assert_eq!(restored(&repository, &snapshot).await, values(&source).await);
        // Above, the size of the value also shows that the layers differ. Here only the encodings
        // do. The value is read again, and is unreadable because the store has recorded its layers.
        assert_eq!(repository.create(&forgotten).await.unwrap_err().kind(), ErrorKind::Corrupt);
    }
}

#[tokio::test]
async fn stored_form_is_restored_only_below_its_layer() {
    for is_of_preview in [false, true] {
        let [stored, target, new] = stores();
        let (source, repository) = (encrypted(&stored, &[1]), repository(&target));
        fill(&source).await;
        assert_eq!(repository.create(&stored).await.unwrap().encryption_keys().unwrap(), ["1"]);
        if is_of_preview {
            forget_encodings(&target).await;
        }
        let (snapshot, before) =
            (repository.complete().await.unwrap().remove(0), stored.list("").all().await.unwrap());
        let error = repository.restore(&snapshot, &source).replace().await.unwrap_err();
        assert_eq!((error.kind(), stored.list("").all().await.unwrap()), (ErrorKind::InvalidInput, before));

        assert!(repository.restore(&snapshot, &new).await.unwrap().is_opaque);
        let new = encrypted(&new, &[1]);
        assert_eq!(values(&new).await, values(&source).await);
        // A plain record of ids would be unreadable.
        repository.create(&new).await.unwrap();
    }
}

#[tokio::test]
async fn snapshot_with_encrypted_ids_is_incomplete() {
    let [stored, target, _] = stores();
    SequenceRecord::unknown_in("").skip(&encrypted(&stored, &[1]), None, IdSkip::by(5)).await.unwrap();
    // The floor alone shows no allocated id.
    let snapshot = repository(&target).create(&stored).await.unwrap();
    assert!(restored(&repository(&target), &snapshot).await.is_empty());
    IdAllocator::connect(encrypted(&stored, &[1]), "orders").await.unwrap().allocate(1).await.unwrap();
    assert_eq!(repository(&target).create(&stored).await.unwrap_err().kind(), ErrorKind::Corrupt);
}

#[tokio::test]
async fn restore_below_the_layer_of_a_store_is_refused() {
    let [stored, target, _] = stores();
    let (source, repository) = (encrypted(&stored, &[1]), repository(&target));
    fill(&source).await;
    let (snapshot, before) =
        (repository.create(&source).await.unwrap(), stored.list("").all().await.unwrap());
    let error = repository.restore(&snapshot, &stored).replace().await.unwrap_err();
    assert_eq!((error.kind(), stored.list("").all().await.unwrap()), (ErrorKind::InvalidInput, before));
}

#[tokio::test]
async fn frame_that_is_a_value_is_restored_through_the_layer() {
    let [inner, stored, target] = stores();
    fill(&compressed(&inner)).await;
    let (source, destination) = (compressed(&stored), compressed(&stores()[0]));
    copy(&inner, &source).await;
    let snapshot = repository(&target).create(&source).await.unwrap();
    repository(&target).restore(&snapshot, &destination).await.unwrap();
    assert_eq!(values(&destination).await, values(&inner).await);
}

#[tokio::test]
async fn encrypted_source_can_become_a_member_below_its_layer() {
    let [stored, clone, target] = stores();
    fill(&encrypted(&stored, &[1])).await;
    repository(&target).create(&encrypted(&stored, &[1])).await.unwrap();
    copy(&stored, &clone).await;
    assert!(repository(&target).create(&encrypted(&clone, &[1])).await.unwrap().is_of_a_copy());
    assert_eq!(StoreId::read(&stored).await.unwrap(), None);
    assert!(!Identity::ensure(&stored).await.unwrap().is_of_clone());
}

#[tokio::test]
async fn repair_without_a_layer_changes_nothing() {
    let [source, target, _] = stores();
    let verified = repository(&target.clone().layer(Verify::new()));
    repository(&target).create(&source).await.unwrap();
    verified.create(&source).await.unwrap();
    for _ in ["with the catalog", "without it"] {
        assert!(repository(&target).repair().await.unwrap_err().message().contains("layer verify"));
        target.delete(CATALOG).await.unwrap();
    }
    verified.repair().await.unwrap();
    assert_eq!(verified.complete().await.unwrap().len(), 2);
}

#[tokio::test]
async fn prune_that_lacks_a_key_deletes_no_snapshot() {
    let [source, other, target] = stores();
    repository(&encrypted(&target, &[1])).create(&other).await.unwrap();
    let both = repository(&encrypted(&target, &[2, 1]));
    for _ in 0..2 {
        both.create(&source).await.unwrap();
    }
    assert!(
        MissingKey::of(&repository(&encrypted(&target, &[2])).pruning().keep_last(1).await.unwrap_err())
            .is_some()
    );
    assert_eq!(both.complete().await.unwrap().len(), 3);
}

#[tokio::test]
async fn snapshot_reuses_no_changed_bytes() {
    for is_encrypted in [false, true] {
        let [source, target, _] = stores();
        fill(&source).await;
        let repository = repository(&if is_encrypted { encrypted(&target, &[1]) } else { target.clone() });
        repository.create(&source).await.unwrap();
        for entry in target.list(DATA).await.unwrap() {
            let mut bytes = target.get(&entry.key).await.unwrap().unwrap().bytes().await.unwrap().to_vec();
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            target.put(&entry.key, bytes).await.unwrap();
        }
        let snapshot = repository.create(&source).await.unwrap();
        assert_eq!(restored(&repository, &snapshot).await, values(&source).await);
        assert_eq!(repository.complete().await.unwrap(), [snapshot]);
    }
}

#[test]
fn encodings_in_the_catalog_match_the_sample() {
    let sample = include_str!("../../../../tests/samples/0.1.1/snapshot-encodings.json");
    let snapshot: crate::Snapshot = serde_json::from_str(sample).unwrap();
    assert_eq!(serde_json::to_string(&snapshot).unwrap(), sample.trim_end());
    assert!(snapshot.is_of_a_copy() && snapshot.encodings().unwrap().repository.encrypts());
    assert_eq!(snapshot.encryption_keys().unwrap(), ["2025"]);
}

#[test]
fn recovery_in_the_catalog_matches_the_sample() {
    let sample = include_str!("../../../../tests/samples/0.1.1/snapshot-recovery.json");
    let [snapshot, other]: [crate::Snapshot; 2] =
        [sample, &sample.replace("8f3a", "0000")].map(|text| serde_json::from_str(text).unwrap());
    assert_eq!(serde_json::to_string(&snapshot).unwrap(), sample.trim_end());
    assert_ne!(snapshot.series(), other.series());
}

#[test]
fn rollback_in_the_catalog_and_the_index_matches_the_sample() {
    let sample = include_str!("../../../../tests/samples/0.1.1/snapshot-rollback.jsonl");
    let (entry, line) = sample.trim_end().split_once('\n').unwrap();
    let snapshot: crate::Snapshot = serde_json::from_str(entry).unwrap();
    let value: crate::index::SavedValue = serde_json::from_str(line).unwrap();
    assert_eq!(serde_json::to_string(&snapshot).unwrap(), entry);
    assert_eq!(serde_json::to_string(&value).unwrap(), line);
    assert!(snapshot.is_undone() && value.modified.is_some());
}

#[test]
fn value_with_the_end_of_its_log_is_read() {
    let sample = include_str!("../../../../tests/samples/0.1.1/snapshot-log-end.json").trim_end();
    let value: crate::index::SavedValue = serde_json::from_str(sample).unwrap();
    assert_eq!(serde_json::to_string(&value).unwrap(), sample.replace(r#","appended":3"#, ""));
}

#[tokio::test]
async fn repair_with_the_right_key_corrects_one_with_a_wrong_key() {
    let [source, target, _] = stores();
    fill(&source).await;
    for ids in [&[1][..], &[2, 1]] {
        repository(&encrypted(&target, ids)).create(&source).await.unwrap();
    }
    target.delete(CATALOG).await.unwrap();
    let wrong = KeyRing::new("2", [2; 32]).unwrap().with_key("1", [9; 32]).unwrap();
    repository(&target.clone().layer(Encrypt::new(wrong))).repair().await.unwrap();
    let right = repository(&encrypted(&target, &[2, 1]));
    assert_eq!(right.repair().await.unwrap().len(), 1);
    let complete = Vec::from_iter(right.finished().await.unwrap().iter().map(crate::Snapshot::is_complete));
    assert_eq!(complete, [true, true]);
}
