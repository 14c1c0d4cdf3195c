//! Stores that are old copies or cannot be reached, and runs that end early.

use std::time::Duration;

use futures_util::TryStreamExt;
use leasehold_core::{
    ErrorKind, Store,
    safety::{Identity, Trash},
};
use leasehold_layers::FaultInjection;

use super::{MovePhase, PARTITIONS, Partitioned, keys, open, stores, text};
use crate::{MoveOptions, store_content::backup};

/// Returns stores of which the first one has all partitions.
async fn filled<const N: usize>() -> [Store; N] {
    let stores = stores::<N>();
    for key in ["a", "b"] {
        stores[0].put(key, "latest").await.unwrap();
    }
    stores
}

#[tokio::test]
async fn old_copy_of_the_target_loses_no_value() {
    let stores = filled::<2>().await;
    let partitioned = open(&stores).await;
    partitioned.start_moves(&[(0..PARTITIONS, 1)]).await.unwrap();
    let closing = partitioned.table_with(MovePhase::Closing).await.unwrap().unwrap();
    partitioned.advance(&closing, MovePhase::Closing, Some(MovePhase::Copying)).await.unwrap();
    let copying = partitioned.table_with(MovePhase::Copying).await.unwrap().unwrap();
    partitioned.copy(&copying, &Default::default()).await.unwrap();
    partitioned.advance(&copying, MovePhase::Copying, Some(MovePhase::Copied)).await.unwrap();
    // The process ends here. The target goes back to a time when it had another value of one key.
    stores[1].delete("a").await.unwrap();
    stores[1].put("b", "older").await.unwrap();

    let stats = partitioned.run_moves(MoveOptions::default()).await.unwrap();
    assert_eq!((stats.copied, stats.deleted, stats.kept), (1, 2, 1));
    assert_eq!(text(partitioned.store(), "a").await.as_deref(), Some("latest"));
    let values = Trash::open(&stores[0], "partitions").await.unwrap();
    let trashed = values.list().try_next().await.unwrap().unwrap();
    let value = values.get(&trashed).await.unwrap().unwrap().text().await.unwrap();
    assert_eq!((trashed.key.as_str(), &*value), ("b", "latest"));
}

#[tokio::test]
async fn old_copy_of_the_first_store_is_refused() {
    for has_moved in [false, true] {
        let [first, second, third] = filled().await;
        let partitioned = open(&[first.clone(), second.clone(), third.clone()]).await;
        partitioned.run_moves(MoveOptions::to_store(0..PARTITIONS, 1)).await.unwrap();
        let old = backup(&first).await;
        partitioned
            .run_moves(MoveOptions::to_store(0..PARTITIONS, 1 + usize::from(has_moved)))
            .await
            .unwrap();

        let restored = open(&[old, second, third.clone()]).await;
        let error = restored.balance().await.unwrap_err();
        assert!(error.message().contains("is an old copy") && error.message().contains("--accept-table"));
        match restored.run_moves(MoveOptions::balance().accept_table(true)).await {
            Ok(_) => assert!(!has_moved && keys(restored.store()).await == ["a", "b"]),
            Err(error) => assert!(has_moved && keys(&third).await == ["a", "b"], "{error}"),
        }
    }
}

#[tokio::test]
async fn old_copy_of_another_store_is_refused() {
    let [first, second] = filled().await;
    let partitioned = open(&[first.clone(), second.clone()]).await;
    partitioned.run_moves(MoveOptions::to_store(0..PARTITIONS, 1)).await.unwrap();
    let old = backup(&second).await;
    partitioned.run_moves(MoveOptions::default()).await.unwrap();

    let restored = open(&[first, old]).await;
    for error in [restored.check_age().await.unwrap_err(), restored.balance().await.unwrap_err()] {
        assert!(error.message().contains("is an old copy"), "{error}");
    }
    restored.run_moves(MoveOptions::default().accept_table(true)).await.unwrap();
    restored.check_age().await.unwrap();
    partitioned.check_age().await.unwrap_err();
}

#[tokio::test]
async fn moved_partitions_are_no_copy() {
    let partitioned = open(&filled::<2>().await).await;
    let identity = Identity::ensure(partitioned.store()).await.unwrap();
    partitioned.run_moves(MoveOptions::to_store(0..PARTITIONS, 1)).await.unwrap();
    assert_eq!(Identity::read(partitioned.store()).await.unwrap(), identity);
}

#[tokio::test]
async fn tombstone_without_attributes_is_not_read_or_moved() {
    const TOMBSTONE: &str = "leasehold-mark/1 0123456789abcdef01234567\n";
    let stores = filled::<2>().await;
    let partitioned = open(&stores).await;
    let (store, same_size) = (partitioned.store(), "x".repeat(TOMBSTONE.len()));
    store.put("b", same_size.clone()).await.unwrap();
    store.put("own", TOMBSTONE).await.unwrap();
    stores[0].put("a", TOMBSTONE).await.unwrap();
    for is_moving in [false, true] {
        if is_moving {
            let error = partitioned.run_moves(MoveOptions::to_store(0..PARTITIONS, 1)).await.unwrap_err();
            assert!(error.message().contains("delete this key again"), "{error}");
        }
        assert_eq!(store.get("a").await.unwrap_err().kind(), ErrorKind::Corrupt);
        assert_eq!(store.get("a").range(1..5).await.unwrap_err().kind(), ErrorKind::Corrupt);
        assert_eq!(store.head("a").await.unwrap_err().kind(), ErrorKind::Corrupt);
        assert_eq!(text(store, "own").await.as_deref(), Some(TOMBSTONE));
    }

    store.delete("a").await.unwrap();
    partitioned.run_moves(MoveOptions::to_store(0..PARTITIONS, 1)).await.unwrap();
    assert_eq!(keys(store).await, ["b", "own"]);
    assert_eq!(
        (text(store, "b").await, text(store, "own").await),
        (Some(same_size), Some(TOMBSTONE.to_owned()))
    );
}

#[tokio::test]
async fn lost_table_is_not_replaced() {
    let [first, second] = filled().await;
    open(&[first.clone(), second.clone()])
        .await
        .run_moves(MoveOptions::to_store(0..PARTITIONS, 1))
        .await
        .unwrap();
    first.delete("_leasehold/partitions").await.unwrap();
    let error = Partitioned::new(first).store(second).open().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Corrupt);
}

#[tokio::test]
async fn table_with_other_spacing_can_be_changed() {
    let stores = filled::<2>().await;
    let partitioned = open(&stores).await;
    let table = text(&stores[0], "_leasehold/partitions").await.unwrap();
    stores[0].put("_leasehold/partitions", table + "\n").await.unwrap();
    assert_eq!(partitioned.run_moves(MoveOptions::to_store(0..PARTITIONS, 1)).await.unwrap().copied, 2);
}

#[tokio::test]
async fn dry_run_counts_and_writes_nothing() {
    let stores = filled::<2>().await;
    let partitioned = open(&stores).await;
    let versions = async || {
        let entries =
            [stores[0].list("").all().await.unwrap(), stores[1].list("").all().await.unwrap()].concat();
        entries.into_iter().map(|entry| (entry.key, entry.metadata.version)).collect::<Vec<_>>()
    };
    let (before, options) = (versions().await, MoveOptions::to_store(0..PARTITIONS, 1));
    let planned = partitioned.run_moves(options.clone().dry_run(true)).await.unwrap();
    assert_eq!((planned.copied, planned.deleted, versions().await), (2, 2, before));
    assert_eq!(partitioned.run_moves(options).await.unwrap(), planned);
}

/// Each run is ended before it has waited for one whole lease.
#[tokio::test]
async fn short_runs_complete_a_move() {
    const LEASE: Duration = Duration::from_millis(150);
    let [first, second] = filled().await;
    let partitioned = Partitioned::new(first).store(second.clone()).table_lease(LEASE);
    for _ in 0..200 {
        let process = partitioned.clone().open().await.unwrap();
        if let Ok(moved) =
            tokio::time::timeout(LEASE / 2, process.run_moves(MoveOptions::to_store(0..PARTITIONS, 1))).await
        {
            moved.unwrap();
            return assert_eq!(keys(&second).await, ["a", "b"]);
        }
    }
    panic!("the move has not ended");
}

#[tokio::test]
async fn partitions_open_while_a_store_is_away() {
    let [first, second] = filled().await;
    open(&[first.clone(), second.clone()])
        .await
        .run_moves(MoveOptions::to_store(8777..8778, 1))
        .await
        .unwrap();
    let faults = FaultInjection::new();
    faults.set_disconnected(true);
    let partitioned = open(&[first, second.layer(faults.clone())]).await;
    assert_eq!(text(partitioned.store(), "b").await.as_deref(), Some("latest"));
    assert_eq!(partitioned.store().get("a").await.unwrap_err().kind(), ErrorKind::Unavailable);
    assert_eq!(partitioned.balance().await.unwrap_err().kind(), ErrorKind::Unavailable);
    faults.set_disconnected(false);
    assert_eq!(text(partitioned.store(), "a").await.as_deref(), Some("latest"));
}
