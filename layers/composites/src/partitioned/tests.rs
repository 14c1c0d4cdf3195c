mod crash_points;
mod late_writes;
mod mistakes;

use std::{pin::pin, sync::Arc, time::Duration};

use futures_util::{
    FutureExt,
    stream::{self, StreamExt},
};
use leasehold_core::{Body, Bytes, Capability, ErrorKind, Key, Store};
use leasehold_memory::Memory;
use leasehold_testkit::{FixedAge, Hooked, TestClock};

use super::{
    MoveOptions, Partitioned, PartitionedStore,
    table::{Assignment, Move, MovePhase, PARTITIONS, Table},
};
use crate::{
    placeholders::placeholder_body,
    reserved_attributes::ReservedAttributes,
    store_content::{keys, text},
};

fn stores<const N: usize>() -> [Store; N] {
    [(); N].map(|()| Store::new(Memory::new()))
}

/// Opens the stores with a table that each call reads again. So a move does not have to wait.
async fn open(stores: &[Store]) -> PartitionedStore {
    let (first, others) = stores.split_first().unwrap();
    let partitioned = Partitioned::new(first.clone()).table_lease(Duration::ZERO).min_wait(Duration::ZERO);
    let partitioned = others.iter().cloned().fold(partitioned, Partitioned::store);
    partitioned.open().await.unwrap()
}

#[tokio::test]
async fn keys_are_divided_and_listed_in_order() {
    let stores = stores::<3>();
    let partitioned = open(&stores).await;
    let store = partitioned.store();
    let expected: Vec<_> = (0..300).map(|index| format!("key/{index:03}")).collect();
    for key in &expected {
        store.put(key, "value").await.unwrap();
    }
    store.put(Key::new("app/_locks/a").unwrap(), "lock").await.unwrap();
    assert_eq!(store.list("key/").await.unwrap().len(), 300);
    assert_eq!(keys(store).await[1..], expected);
    assert!(text(&stores[0], "app/_locks/a").await.is_some());
    for part in &stores {
        assert!((60..140).contains(&keys(part).await.len()));
    }
}

#[tokio::test]
async fn moved_values_keep_content_and_conditions() {
    let stores = stores::<2>();
    for key in ["returned", "streamed"] {
        stores[0].put(key, "old").await.unwrap();
    }
    stores[0].put("a", "old").await.unwrap();
    stores[0].put("n", "5").await.unwrap();
    let partitioned = open(&stores).await;
    let store = partitioned.store();
    // The first store had keys, so it has all partitions.
    assert_eq!(partitioned.partitions().await.unwrap().len(), 1);
    let version = store.head("a").await.unwrap().unwrap().version;
    let counter = store.head("n").await.unwrap().unwrap().version;
    assert_eq!(partitioned.run_moves(MoveOptions::to_store(0..PARTITIONS, 1)).await.unwrap().copied, 4);
    assert_eq!((keys(&stores[0]).await.len(), keys(&stores[1]).await.len()), (0, 4));
    assert_eq!(store.increment("n", 1).await.unwrap(), 6);
    assert!(store.put("n", "x").if_match(counter).await.unwrap_err().is_conflict());
    // The version also survives several moves.
    for target in [0, 1] {
        partitioned.run_moves(MoveOptions::to_store(0..PARTITIONS, target)).await.unwrap();
        assert_eq!(store.head("a").await.unwrap().unwrap().version, version);
        if target == 0 {
            // The store has another version now, although it had the value before.
            let version = store.head("returned").await.unwrap().unwrap().version;
            store.put("returned", "new").if_match(version).await.unwrap();
            let version = store.head("streamed").await.unwrap().unwrap().version;
            let body = Body::from_stream(stream::iter([Ok(Bytes::from("new"))]).boxed(), None);
            store.put("streamed", body).if_match(version).await.unwrap();
        }
    }
    let next = store.put("a", "new").if_match(version.clone()).await.unwrap();
    assert!(store.put("a", "x").if_match(version).await.unwrap_err().is_conflict());
    store.delete("a").if_match(next).await.unwrap();
    store.put("a", "newer").if_absent().await.unwrap();
    assert!(store.put("a", "x").if_absent().await.unwrap_err().is_conflict());
    assert_eq!(partitioned.run_moves(MoveOptions::to_store(0..PARTITIONS, 0)).await.unwrap().copied, 4);
    assert_eq!((text(store, "a").await.as_deref(), keys(&stores[1]).await.len()), (Some("newer"), 0));
}

#[tokio::test(start_paused = true)]
async fn second_run_does_not_prolong_the_pause_of_writes() {
    // A run leaves a young table alone, however often it starts. It resets one that looks old.
    for (age, runs) in [(Duration::ZERO, 0..300), (Duration::from_hours(1), 20..21)] {
        let environment = TestClock::paused().environment();
        let [first, second] = [Memory::new(), Memory::new()]
            .map(|store| Store::new(Hooked(FixedAge(store, age))).with_environment(environment.clone()));
        first.put("a", "1").await.unwrap();
        let open = || Partitioned::new(first.clone()).store(second.clone()).open();
        let (mover, timer, program) = (open().await.unwrap(), open().await.unwrap(), open().await.unwrap());
        let writes = async {
            for round in 0..300 {
                // The run fails if the other one advances the move first.
                _ = if runs.contains(&round) {
                    timer.run_moves(MoveOptions::default()).await.ok()
                } else {
                    None
                };
                let put = program.store().put("a", "2").into_future();
                tokio::time::timeout(Duration::from_secs(10), put).await.unwrap().unwrap();
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            assert_eq!(text(&second, "a").await.as_deref(), Some("2"));
        };
        let (moved, ()) = tokio::join!(mover.run_moves(MoveOptions::to_store(0..PARTITIONS, 1)), writes);
        moved.unwrap();
    }
}

#[tokio::test]
async fn plan_uses_an_added_store() {
    let stores = stores::<3>();
    let store = open(&stores[..2]).await.store().clone();
    for index in 0..100 {
        store.put(format!("{index}"), "value").await.unwrap();
    }
    let partitioned = open(&stores).await;
    assert!(keys(&stores[2]).await.is_empty());
    assert!(partitioned.plan().await.unwrap().iter().all(|planned| planned.to == 2));
    partitioned.balance().await.unwrap();
    assert!(keys(&stores[2]).await.len() > 10);
    assert_eq!((keys(partitioned.store()).await.len(), partitioned.plan().await.unwrap().len()), (100, 0));
    // A process that does not have the new store yet is told so.
    let error = store.get("1").await.unwrap_err();
    assert!(
        error.kind() == ErrorKind::InvalidInput && error.message().contains("only 2 are given"),
        "{error}"
    );
}

#[tokio::test]
async fn unsuitable_stores_are_refused() {
    let [a, b, c] = stores::<3>();
    b.put("x", "1").await.unwrap();
    let open = |first: &Store, second: &Store| Partitioned::new(first.clone()).store(second.clone()).open();
    let error = open(&a, &b).await.unwrap_err();
    assert!(error.message().contains("would become invisible"), "{error}");
    open(&a, &c).await.unwrap();
    assert_eq!(open(&c, &a).await.unwrap_err().kind(), ErrorKind::InvalidInput);
    let error = open(&a.clone().layer(leasehold_layers::ReadOnly), &c).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unsupported(Capability::ConditionalPut));
    let partitioned = open(&a, &c).await.unwrap();
    let error = partitioned.run_moves(MoveOptions::to_store(0..1, 2)).await.unwrap_err();
    assert!(error.message().contains("and 2 stores"), "{error}");
}

#[tokio::test]
async fn writes_wait_in_the_first_phase_of_a_move() {
    let stores = stores::<2>();
    let partitioned = open(&stores).await;
    partitioned.start_moves(&[(0..PARTITIONS, 0)]).await.unwrap();
    // The partition of "a" is in the second store.
    let mut put = pin!(partitioned.store().put("a", "1").into_future());
    assert!(put.as_mut().now_or_never().is_none());
    partitioned.run_moves(MoveOptions::default()).await.unwrap();
    put.await.unwrap();
    assert_eq!(text(&stores[0], "a").await.unwrap(), "1");
}

#[tokio::test]
async fn tombstones_stay_until_no_copy_can_be_late() {
    let stores = stores::<2>();
    stores[0].put("a", "1").await.unwrap();
    stores[0].put("b", "2").await.unwrap();
    open(&stores).await;
    let partitioned = Partitioned::new(stores[0].clone()).store(stores[1].clone()).open().await.unwrap();
    partitioned.run_moves(MoveOptions::to_store(0..PARTITIONS, 1)).await.unwrap();
    for key in ["a", "b"] {
        partitioned.store().delete(key).await.unwrap();
    }
    // Another move ends, which has the partition of "b".
    let partition = partitioned.tables.current().await.unwrap().partition(&Key::new("b").unwrap());
    let end = |range: &Assignment| {
        let moved = range.moved.map(|moved| Move { phase: MovePhase::Ending, ..moved });
        Some(Assignment { moved, ..range.clone() })
    };
    let ending = |table: &Table, _| table.with_changes(&(partition..partition + 1), end);
    partitioned.change_table(ending).await.unwrap();
    partitioned.run_moves(MoveOptions::default()).await.unwrap();
    assert_eq!(keys(partitioned.store()).await, [""; 0]);
    assert_eq!(keys(&stores[1]).await, ["a"]);
}

#[tokio::test]
async fn process_advances_only_the_partitions_that_it_has_copied() {
    const HALF: u16 = PARTITIONS / 2;
    let stores = stores::<2>();
    for number in 0..50 {
        stores[0].put(number.to_string(), "value").await.unwrap();
    }
    let partitioned = open(&stores).await;
    let start = async |partitions| {
        partitioned.start_moves(&[(partitions, 1)]).await.unwrap();
        let closing = partitioned.table_with(MovePhase::Closing).await.unwrap().unwrap();
        partitioned.advance(&closing, MovePhase::Closing, Some(MovePhase::Copying)).await.unwrap();
        partitioned.table_with(MovePhase::Copying).await.unwrap().unwrap()
    };
    let first = start(0..HALF).await;
    partitioned.copy(&first, &Default::default()).await.unwrap();
    start(HALF..PARTITIONS).await;
    partitioned.advance(&first, MovePhase::Copying, Some(MovePhase::Copied)).await.unwrap();
    let second = partitioned.table_with(MovePhase::Copying).await.unwrap();
    assert!(second.is_some(), "the second half counts as copied");
    partitioned.run_moves(MoveOptions::default()).await.unwrap();
    assert_eq!((keys(partitioned.store()).await.len(), keys(&stores[1]).await.len()), (50, 50));
}

/// Without conditional deletes, tombstones stay in the store.
#[tokio::test]
async fn deleted_key_does_not_return_when_its_tombstone_moves() {
    let stores = stores::<2>();
    let tombstone = ReservedAttributes::at_depth(1).tombstone();
    let mark = placeholder_body(stores[0].environment());
    stores[0].put("a", mark).attributes(tombstone).await.unwrap();
    let partitioned = open(&stores).await;
    partitioned.start_moves(&[(0..PARTITIONS, 1)]).await.unwrap();
    let closing = partitioned.table_with(MovePhase::Closing).await.unwrap().unwrap();
    partitioned.advance(&closing, MovePhase::Closing, Some(MovePhase::Copying)).await.unwrap();
    let store = partitioned.store();
    assert!(store.head("a").await.unwrap().is_none() && store.get("a").await.unwrap().is_none());
    assert!(store.get("a").range(90..).await.unwrap().is_none());
    assert_eq!(keys(store).await, [""; 0]);
    assert_eq!(partitioned.run_moves(MoveOptions::default()).await.unwrap().copied, 0);
    assert_eq!(keys(&stores[1]).await, [""; 0]);
}

#[tokio::test]
async fn write_during_a_move_has_an_unknown_outcome() {
    let stores = stores::<2>();
    let (partitioned, mover) = (open(&stores).await, open(&stores).await);
    let target = 1 - partitioned.tables.current().await.unwrap().placement(&Key::new("a").unwrap()).store;
    // The partition moves while the store receives the value.
    let chunks = stream::once(async move {
        mover.run_moves(MoveOptions::to_store(0..PARTITIONS, target)).await?;
        Ok(Bytes::from("1"))
    });
    let error = partitioned.store().put("a", Body::from_stream(chunks.boxed(), None)).await.unwrap_err();
    assert!(error.is_indeterminate(), "{error}");
    partitioned.store().put("a", "2").await.unwrap();
    assert_eq!(text(partitioned.store(), "a").await.unwrap(), "2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn counters_are_exact_while_partitions_move() {
    const CALLERS: usize = 4;
    const INCREMENTS: i64 = 100;
    let stores = Arc::new(stores::<2>());
    let lease = Duration::from_millis(100);
    let open = || {
        let partitioned = Partitioned::new(stores[0].clone()).store(stores[1].clone());
        partitioned.table_lease(lease).min_wait(Duration::ZERO).open()
    };
    let mover = open().await.unwrap();
    let mut callers = tokio::task::JoinSet::new();
    for _ in 0..CALLERS {
        let partitioned = open().await.unwrap();
        callers.spawn(async move {
            let (mut known, mut unknown) = (0, 0);
            while known < INCREMENTS {
                let key = format!("n/{}", known % 5);
                match partitioned.store().increment(&key, 1).await {
                    Ok(_) => known += 1,
                    Err(error) if error.is_indeterminate() => unknown += 1,
                    Err(error) => assert!(error.is_retryable(), "{error}"),
                }
                tokio::task::yield_now().await;
            }
            unknown
        });
    }
    let mut target = 0;
    let mut unknown = 0;
    while !callers.is_empty() {
        target = 1 - target;
        mover.run_moves(MoveOptions::to_store(0..PARTITIONS, target)).await.unwrap();
        while let Some(result) = callers.try_join_next() {
            unknown += result.unwrap();
        }
    }
    let mut sum = 0;
    for index in 0..5 {
        sum += text(mover.store(), &format!("n/{index}")).await.unwrap().trim().parse::<i64>().unwrap();
    }
    let known = CALLERS as i64 * INCREMENTS;
    assert!((known..=known + unknown).contains(&sum), "{sum}, {unknown} unknown");
}
