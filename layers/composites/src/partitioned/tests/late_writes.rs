//! Writes of suspended processes that reach the source while a copy of the old value is in flight.

use std::sync::atomic::{AtomicBool, Ordering};

use leasehold_core::{
    Error, GetOptions, GetResult, PutOptions, Result, StorageAdapter, Version, async_trait,
};
use leasehold_testkit::Hooks;

use super::*;

/// Returns two stores whose key `a` moves from the first to the second. Writes to it wait.
async fn closing() -> ([Store; 2], PartitionedStore) {
    let stores = stores::<2>();
    stores[0].put("a", "old").await.unwrap();
    let partitioned = open(&stores).await;
    partitioned.start_moves(&[(0..PARTITIONS, 1)]).await.unwrap();
    (stores, partitioned)
}

async fn start_copying(partitioned: &PartitionedStore) {
    let closing = partitioned.table_with(MovePhase::Closing).await.unwrap().unwrap();
    partitioned.advance(&closing, MovePhase::Closing, Some(MovePhase::Copying)).await.unwrap();
}

/// Lets the copy of the old value arrive, ends the move, and returns the value of `a`.
async fn finish(stores: &[Store; 2], partitioned: &PartitionedStore) -> Option<String> {
    if let Err(error) = stores[1].put("a", "old").if_absent().await {
        assert!(error.is_conflict(), "{error}");
    }
    partitioned.run_moves(MoveOptions::default()).await.unwrap();
    text(partitioned.store(), "a").await
}

#[tokio::test]
async fn late_put_that_a_call_has_seen_is_not_lost() {
    for call in ["get", "head", "put", "delete"] {
        let (stores, partitioned) = closing().await;
        let store = partitioned.store();
        let old = store.head("a").await.unwrap().unwrap().version;
        start_copying(&partitioned).await;
        stores[0].put("a", "late").await.unwrap();
        let has_seen_it = match call {
            "get" => text(store, "a").await.unwrap() == "late",
            "head" => store.head("a").await.unwrap().unwrap().version != old,
            "put" => store.put("a", "new").if_match(old).await.unwrap_err().is_conflict(),
            _ => store.delete("a").if_match(old).await.unwrap_err().is_conflict(),
        };
        assert!(has_seen_it, "{call}");
        assert_eq!(finish(&stores, &partitioned).await.unwrap(), "late", "{call}");
    }
}

#[tokio::test]
async fn late_delete_that_a_call_has_seen_is_not_lost() {
    for deletes_again in [false, true] {
        let (stores, partitioned) = closing().await;
        start_copying(&partitioned).await;
        stores[0].delete("a").await.unwrap();
        match deletes_again {
            true => partitioned.store().delete("a").await.unwrap(),
            false => assert_eq!(text(partitioned.store(), "a").await, None),
        }
        assert_eq!(finish(&stores, &partitioned).await, None);
        assert_eq!(keys(&stores[1]).await, [""; 0], "the tombstone is deleted at the end");
    }
}

/// A source in which the copying starts, and the late write arrives, during the first read of `a`.
struct SlowSource {
    source: Store,
    mover: PartitionedStore,
    was_read: AtomicBool,
}

#[async_trait]
impl Hooks for SlowSource {
    fn inner(&self) -> &dyn StorageAdapter {
        &**self.source.adapter()
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        if key.as_str() == "a" && !self.was_read.swap(true, Ordering::Relaxed) {
            start_copying(&self.mover).await;
            self.source.put("a", "late").await?;
        }
        self.inner().get(key, options).await
    }
}

#[tokio::test]
async fn late_put_seen_as_the_copying_starts_is_not_lost() {
    let (stores, mover) = closing().await;
    let source = SlowSource { source: stores[0].clone(), mover: mover.clone(), was_read: false.into() };
    let reader = open(&[Store::new(Hooked(source)), stores[1].clone()]).await;
    assert_eq!(text(reader.store(), "a").await.unwrap(), "late");
    assert_eq!(finish(&stores, &mover).await.unwrap(), "late");
}

struct Full(Store);

#[async_trait]
impl Hooks for Full {
    fn inner(&self) -> &dyn StorageAdapter {
        &**self.0.adapter()
    }

    async fn put(&self, _: &Key, _: Body, _: PutOptions) -> Result<Version> {
        Err(Error::new(ErrorKind::StorageFull, "no space"))
    }
}

#[tokio::test]
async fn read_without_a_copy_returns_only_older_values() {
    for (shift, expected) in [(3600, Ok(true)), (-3600, Err(ErrorKind::StorageFull))] {
        let (stores, mover) = closing().await;
        // The copying starts an hour after the write of `a`, or an hour before it.
        let start = |table: &Table, now: u64| {
            let since = now.saturating_add_signed(shift);
            let moved = Some(Move { source: 0, phase: MovePhase::Copying, since });
            table.with_changes(&(0..PARTITIONS), |range| Some(Assignment { moved, ..range.clone() }))
        };
        mover.change_table(start).await.unwrap();
        let reader = open(&[stores[0].clone(), Store::new(Hooked(Full(stores[1].clone())))]).await;
        let read = reader.store().get("a").await;
        assert_eq!(read.map(|object| object.is_some()).map_err(|error| error.kind()), expected);
    }
}
