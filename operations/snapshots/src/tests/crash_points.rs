//! Stops each operation at each of its calls to a store. Another process then continues, and the
//! result must be the same as without the interruption.

use std::{future::IntoFuture, sync::Arc};

use leasehold_conformance::ContentVersions;
use leasehold_core::{Attributes, Store};
use leasehold_memory::Memory;
use leasehold_testkit::{Moment, Stop};

use super::{Values, repository, restored, values};
use crate::SnapshotRepository;

/// Values of all sizes: empty, several in one data object, and large ones.
const SIZES: [usize; 9] = [0, 3, 16, 40, 1, 16, 0, 17, 5];

/// Creates a store. Versions are unique, or derived from the content.
fn new_store(has_unique_versions: bool) -> Store {
    match has_unique_versions {
        true => Store::new(Memory::new()),
        false => Store::new(ContentVersions::new(Memory::new())),
    }
}

async fn write_round(store: &Store, round: usize) {
    for (index, size) in SIZES.into_iter().enumerate() {
        let key = format!("{}/{index}", index % 4);
        match (index + round) % 5 {
            0 => store.delete(key).await.unwrap(),
            // The content may be the same as before, but the attributes are not.
            1 | 2 => {
                let attributes = Attributes::new().with("round", &round.to_string()).unwrap();
                let content = vec![(round / 2) as u8; size];
                store.put(key, content).attributes(attributes).await.map(drop).unwrap();
            }
            _ => {}
        }
    }
}

/// Returns handles of `stores` for a process that `stop` stops.
fn stopping<const N: usize>(stop: &Arc<Stop>, stores: [&Store; N]) -> [Store; N] {
    stores.map(|store| stop.wrap(store))
}

/// Calls `stop_at` with each number of a call and each moment until the process has fewer calls.
async fn at_each_call(min_calls: usize, mut stop_at: impl AsyncFnMut(usize, Arc<Stop>) -> bool) {
    for moment in [Moment::Before, Moment::After, Moment::Late] {
        let mut call = 0;
        while stop_at(call, Stop::new(moment)).await {
            call += 1;
        }
        assert!(call >= min_calls, "{call} calls");
    }
}

/// Checks that the repository has exactly the `expected` snapshots, with all their data.
async fn check_snapshots(repository: &SnapshotRepository, expected: &[Values]) {
    let snapshots = repository.complete().await.unwrap();
    assert_eq!((snapshots.len(), repository.unfinished().await.unwrap().len()), (expected.len(), 0));
    for (snapshot, expected) in snapshots.iter().zip(expected) {
        assert_eq!(restored(repository, snapshot).await, *expected);
        assert_eq!(repository.verify(snapshot).await.unwrap().count(), 0);
    }
}

/// Creates `count` snapshots, with changes of the source between them. Returns their values.
async fn create_snapshots(source: &Store, target: &Store, count: usize) -> Vec<Values> {
    let mut expected = Vec::new();
    for round in 0..count {
        write_round(source, round).await;
        repository(target).create(source).await.unwrap();
        expected.push(values(source).await);
    }
    expected
}

#[tokio::test]
async fn create_stopped_at_any_call_is_resumed() {
    for (unique_source, unique_target) in [(true, true), (true, false), (false, true)] {
        at_each_call(15, async |call, stop| {
            let (source, target) = (new_store(unique_source), new_store(unique_target));
            let mut expected = create_snapshots(&source, &target, 2).await;
            write_round(&source, 2).await;
            expected.push(values(&source).await);

            let [stopped_source, stopped_target] = stopping(&stop, [&source, &target]);
            stop.at(call);
            let create = repository(&stopped_target).create(&stopped_source).into_future();
            let was_stopped = stop.run(create).await.is_none();

            let repository = repository(&target);
            repository.pruning().keep_last(9).await.unwrap();
            if repository.complete().await.unwrap().len() < expected.len() {
                repository.create(&source).resume().await.unwrap();
            }
            check_snapshots(&repository, &expected).await;
            stop.apply_late_call().await;
            repository.pruning().keep_last(9).await.unwrap();
            check_snapshots(&repository, &expected).await;
            was_stopped
        })
        .await;
    }
}

#[tokio::test]
async fn restore_stopped_at_any_call_is_continued() {
    at_each_call(10, async |call, stop| {
        let (source, target, destination) = (new_store(true), new_store(true), new_store(true));
        let expected = create_snapshots(&source, &target, 2).await;
        let snapshot = repository(&target).complete().await.unwrap().pop().unwrap();

        let [stopped_target, stopped_destination] = stopping(&stop, [&target, &destination]);
        stop.at(call);
        let restore = repository(&stopped_target).restore(&snapshot, &stopped_destination).into_future();
        let was_stopped = stop.run(restore).await.is_none();
        let is_unfinished = async || SnapshotRepository::has_unfinished_restore(&destination).await.unwrap();
        let restored = values(&destination).await;
        assert!(restored.is_empty() || restored == expected[1] || is_unfinished().await);

        for _ in 0..2 {
            let stats = repository(&target).restore(&snapshot, &destination).await.unwrap();
            assert!(!is_unfinished().await);
            assert_eq!((stats.restored + stats.unchanged, stats.refused.count()), (snapshot.values, 0));
            assert_eq!(values(&destination).await, expected[1]);
            stop.apply_late_call().await;
        }
        was_stopped
    })
    .await;
}

#[tokio::test]
async fn prune_stopped_at_any_call_is_continued() {
    at_each_call(10, async |call, stop| {
        let (source, target) = (new_store(true), new_store(true));
        let expected = create_snapshots(&source, &target, 4).await;

        let [stopped_target] = stopping(&stop, [&target]);
        stop.at(call);
        let stopped_repository = repository(&stopped_target);
        let was_stopped = stop.run(stopped_repository.pruning().keep_last(2)).await.is_none();

        let repository = repository(&target);
        repository.pruning().keep_last(2).await.unwrap();
        check_snapshots(&repository, &expected[2..]).await;
        stop.apply_late_call().await;
        check_snapshots(&repository, &expected[2..]).await;
        // Nothing remains of deleted snapshots.
        repository.delete_all().await.unwrap();
        assert_eq!(target.list("_snapshots/").await.unwrap().len(), 1);
        was_stopped
    })
    .await;
}
