//! Snapshots of stores with logs.

use leasehold_core::{ErrorKind, Store};
use leasehold_log::{Log, Message};

use super::{repository, stores};

/// Appends the numbers. All but the last two are in segments afterwards.
async fn append(store: &Store, numbers: std::ops::Range<u8>) {
    let log = Log::create(store, "jobs").await.unwrap();
    for number in numbers.clone() {
        log.writer().append(Message::new(vec![number; 1000])).await.unwrap();
        if number + 2 < numbers.end {
            log.compact().await.unwrap();
        }
    }
}

async fn numbers(store: &Store) -> Vec<u8> {
    let (mut reader, mut numbers) = (Log::open(store, "jobs").await.unwrap().read_all(), Vec::new());
    while let Some(message) = reader.next().await.unwrap() {
        assert_eq!(message.position.offset, u64::from(message.value[0]));
        numbers.push(message.value[0]);
    }
    numbers
}

#[tokio::test]
async fn logs_in_any_namespace_are_restored_and_continue() {
    let [source, backup, destination] = stores();
    for store in [source.clone(), source.namespace("app").unwrap()] {
        append(&store, 0..10).await;
    }
    let repository = repository(&backup);
    repository.create(&source).await.unwrap();
    let snapshot = repository.create(&source).await.unwrap();
    assert!(snapshot.values == 2 && snapshot.new_bytes < snapshot.bytes / 3, "{snapshot:?}");
    assert_eq!(repository.restore(&snapshot, &destination).dry_run().await.unwrap().logs, 2);
    assert_eq!(destination.list("").all().await.unwrap(), []);
    let stats = repository.restore(&snapshot, &destination).prefix("_cluster/logs/jobs/").await.unwrap();
    assert!(stats.logs == 1 && stats.skipped_ids > 0, "{stats:?}");
    let stats = repository.restore(&snapshot, &destination).await.unwrap();
    assert_eq!((stats.logs, stats.unchanged), (1, 1));
    for store in [destination.clone(), destination.namespace("app").unwrap()] {
        append(&store, 10..12).await;
        assert_eq!(numbers(&store).await, Vec::from_iter(0..12));
    }
}

#[tokio::test]
async fn existing_log_is_not_replaced() {
    let [source, backup, _] = stores();
    append(&source, 0..3).await;
    let snapshot = repository(&backup).create(&source).await.unwrap();
    append(&source, 3..5).await;
    let stats = repository(&backup).restore(&snapshot, &source).replace().await.unwrap();
    assert_eq!((stats.logs, stats.existing_logs.count()), (0, 1));
    assert_eq!(numbers(&source).await, [0, 1, 2, 3, 4]);
}

#[tokio::test]
async fn log_that_preview_3_has_restored_counts_as_equal() {
    let [source, backup, destination] = stores();
    append(&source, 0..3).await;
    let snapshot = repository(&backup).create(&source).await.unwrap();
    repository(&backup).restore(&snapshot, &destination).await.unwrap();
    let key = "_cluster/logs/jobs/settings";
    let mut settings: serde_json::Map<_, _> = destination.get_json(key).await.unwrap().unwrap();
    settings.remove("restored_checksum").unwrap();
    destination.put(key, serde_json::to_vec(&settings).unwrap()).await.unwrap();
    let stats = repository(&backup).restore(&snapshot, &destination).await.unwrap();
    assert_eq!((stats.unchanged, stats.existing_logs.count()), (1, 0));
}

#[tokio::test]
async fn log_with_a_gap_makes_the_snapshot_incomplete() {
    for lost in ["root", "segments/", "slots/"] {
        let [source, backup, _] = stores();
        append(&source, 0..5).await;
        let key = source.list(format!("_cluster/logs/jobs/0/0/{lost}")).await.unwrap().remove(0).key;
        source.delete(key).await.unwrap();
        let snapshot = repository(&backup).create(&source).allow_incomplete().await.unwrap();
        assert_eq!(
            snapshot.missing.first_unreadable.as_deref(),
            Some("_cluster/logs/jobs/settings"),
            "{lost}"
        );
    }
}

#[tokio::test]
async fn damaged_data_of_a_log_fails_the_restore() {
    let [source, backup, _] = stores();
    append(&source, 0..4).await;
    let snapshot = repository(&backup).create(&source).await.unwrap();
    for entry in backup.list("_snapshots/data/").await.unwrap() {
        let ([.., destination], key) = (stores(), entry.key);
        let original = backup.get(&key).await.unwrap().unwrap().bytes().await.unwrap();
        backup.put(&key, vec![0; original.len()]).await.unwrap();
        let error = repository(&backup).restore(&snapshot, &destination).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Corrupt);
        backup.put(&key, original).await.unwrap();
    }
}
