mod changes;
mod crash_points;
mod mistakes;
mod promotion;

use std::time::Duration;

use futures_util::TryStreamExt;
use leasehold_core::{Attributes, Capability, Change, ErrorKind, Store, safety::Trash};
use leasehold_layers::{Batch, Fault, FaultInjection, OperationKind};
use leasehold_memory::Memory;

use super::{Tiered, TieredStore, cold_name::ColdName};
use crate::{
    placeholders::placeholder_body,
    store_content::{keys, text},
};

/// Returns a tiered store that moves all values in each pass.
fn eager(hot: &Store, cold: &Store) -> Tiered {
    Tiered::new(hot.clone(), cold.clone()).min_idle(Duration::ZERO).min_bytes(0)
}

/// Opens a tiered store that also deletes all unused values in each pass.
async fn open(hot: &Store, cold: &Store) -> TieredStore {
    let tiered = eager(hot, cold).grace(Duration::ZERO).open().await.unwrap();
    // The first writes of a pass are then those of a move.
    tiered.tiers.raise_format().await.unwrap();
    tiered
}

fn memory() -> Store {
    Store::new(Memory::new())
}

/// Copies all keys into a new store, as `cp -a` or, without attributes, `cp -r` does.
async fn copy_of(store: &Store, has_attributes: bool) -> Store {
    let copy = memory();
    for entry in store.list("").all().await.unwrap() {
        let object = store.get(&entry.key).await.unwrap().unwrap();
        let attributes = if has_attributes { object.metadata.attributes } else { Attributes::new() };
        copy.put(&entry.key, object.body).attributes(attributes).await.unwrap();
    }
    copy
}

/// Moves a value as programs do that know only format 1.
async fn move_without_owner(hot: &Store, cold: &Store, key: &str, value: &'static str) {
    let version = hot.put(key, value).await.unwrap();
    cold.put(format!("{key}/leasehold-{}", ColdName::unowned(&version)), value).await.unwrap();
    let stub = Attributes::new().with("leasehold-cold", &format!("{} - {version}", value.len())).unwrap();
    hot.put(key, placeholder_body(hot.environment())).attributes(stub).await.unwrap();
}

async fn tiered() -> (Store, Store, TieredStore) {
    let (hot, cold) = (Store::new(Memory::new()), Store::new(Memory::new()));
    let tiered = open(&hot, &cold).await;
    (hot, cold, tiered)
}

#[tokio::test]
async fn moved_value_keeps_version_metadata_and_content() {
    let (hot, cold, tiered) = tiered().await;
    let store = tiered.store();
    let attributes = Attributes::new().with("content-type", "text/plain").unwrap();
    let version = store.put("a/b", "value").attributes(attributes).await.unwrap();
    let (before, listed) = (store.head("a/b").await.unwrap(), store.list("").all().await.unwrap());

    let stats = tiered.run().await.unwrap();
    assert_eq!((stats.moved, stats.moved_bytes, stats.swept, stats.failed), (1, 5, 0, 0));
    assert_eq!(tiered.run().await.unwrap().moved, 0);
    let usage = tiered.usage().await.unwrap();
    assert_eq!((usage.hot_values, usage.cold_values, usage.cold_bytes), (0, 1, 5));
    assert_eq!((keys(&hot).await, keys(&cold).await.len()), (vec!["a/b".to_owned()], 1));
    assert_ne!(text(&hot, "a/b").await.unwrap(), "value");

    assert_eq!(store.head("a/b").await.unwrap(), before);
    assert_eq!(store.list("").all().await.unwrap(), listed);
    assert_eq!(text(store, "a/b").await.unwrap(), "value");
    let unchanged = store.get("a/b").if_none_match(version).await.unwrap();
    assert!(matches!(unchanged, leasehold_core::GetResult::NotModified));
    // This range is past the end of the stub in the hot store.
    store.put("long", "0123456789".repeat(10)).await.unwrap();
    tiered.run().await.unwrap();
    let part = store.get("long").range(95..).await.unwrap().unwrap();
    assert_eq!((part.range.clone(), part.text().await.unwrap()), (95..100, "56789".to_owned()));
    assert_eq!(store.get("long").range(101..).await.unwrap_err().kind(), ErrorKind::InvalidInput);
}

#[tokio::test]
async fn conditions_hold_before_and_after_the_move() {
    let (_, cold, tiered) = tiered().await;
    let store = tiered.store();
    for is_moved in [false, true] {
        let old = store.put("k", "1").await.unwrap();
        let current = store.put("k", "2").await.unwrap();
        if is_moved {
            tiered.run().await.unwrap();
        }
        assert!(store.put("k", "x").if_absent().await.unwrap_err().is_conflict());
        assert!(store.put("k", "x").if_match(old.clone()).await.unwrap_err().is_conflict());
        assert!(store.delete("k").if_match(old).await.unwrap_err().is_conflict());
        let next = store.put("k", "3").if_match(current.clone()).await.unwrap();
        assert!(store.put("k", "x").if_match(current).await.unwrap_err().is_conflict());
        if is_moved {
            tiered.run().await.unwrap();
        }
        store.delete("k").if_match(next).await.unwrap();
        assert_eq!(text(store, "k").await, None);
    }
    assert_eq!(tiered.run().await.unwrap().swept, 1);
    assert_eq!(keys(&cold).await, [""; 0]);
}

#[tokio::test]
async fn counters_and_updates_continue_after_the_move() {
    let (_, _, tiered) = tiered().await;
    let store = tiered.store();
    store.increment("n", 5).await.unwrap();
    tiered.run().await.unwrap();
    assert_eq!(store.increment("n", 2).await.unwrap(), 7);
    store.put("text", "a").await.unwrap();
    tiered.run().await.unwrap();
    assert_eq!(store.increment("text", 1).await.unwrap_err().kind(), ErrorKind::InvalidInput);
    let append = |value: Option<leasehold_core::Bytes>| Change::Put([&*value.unwrap(), b"b"].concat().into());
    store.update("text", append).await.unwrap();
    assert_eq!(text(store, "text").await.unwrap(), "ab");
}

#[tokio::test]
async fn only_idle_large_values_are_moved() {
    let (hot, cold) = (Store::new(Memory::new()), Store::new(Memory::new()));
    let tiered = Tiered::new(hot.clone(), cold.clone()).min_bytes(3).open().await.unwrap();
    tiered.store().put("large", "123").await.unwrap();
    assert_eq!(tiered.run().await.unwrap().moved, 0);
    let tiered = Tiered::new(hot, cold).min_idle(Duration::ZERO).min_bytes(3).open().await.unwrap();
    tiered.store().put("small", "12").await.unwrap();
    assert_eq!(tiered.run().await.unwrap().moved, 1);
    assert_eq!(tiered.run().await.unwrap().moved, 0);
}

#[tokio::test]
async fn write_during_the_move_wins() {
    let (hot, cold) = (Store::new(Memory::new()), Store::new(Memory::new()));
    let faults = FaultInjection::new();
    let tiered = open(&hot, &cold.clone().layer(faults.clone())).await;
    tiered.store().put("k", "old").await.unwrap();
    let gate = faults.hold(OperationKind::Put);
    let write = async {
        gate.arrived().await;
        tiered.store().put("k", "new").await.unwrap();
        gate.open();
    };
    let (stats, ()) = tokio::join!(tiered.run(), write);
    // The same pass deletes the value that it stored in vain.
    assert_eq!((stats.as_ref().unwrap().moved, stats.unwrap().swept), (0, 1));
    assert_eq!(text(tiered.store(), "k").await.unwrap(), "new");
}

/// Runs `other` after a first run has stored a value in the cold store, but not its stub.
async fn run_during_the_move(other: impl AsyncFnOnce(&Store, &Store)) {
    let (hot, cold) = (Store::new(Memory::new()), Store::new(Memory::new()));
    let faults = FaultInjection::new();
    let tiered = open(&hot.clone().layer(faults.clone()), &cold).await;
    hot.put("k", "v").await.unwrap();
    let gate = faults.hold(OperationKind::Put);
    let during = async {
        gate.arrived().await;
        other(&hot, &cold).await;
        gate.open();
    };
    let (stats, ()) = tokio::join!(tiered.run(), during);
    assert_eq!(stats.unwrap().failed, 0);
    assert_eq!(text(tiered.store(), "k").await.unwrap(), "v");
    assert_eq!(keys(&cold).await.len(), 1);
}

#[tokio::test]
async fn two_processes_can_move_the_same_value() {
    run_during_the_move(async |hot, cold| {
        assert_eq!(open(hot, cold).await.run().await.unwrap().moved, 1);
    })
    .await;
}

#[tokio::test]
async fn sweep_during_the_move_keeps_the_value() {
    run_during_the_move(async |hot, cold| {
        let tiered = Tiered::new(hot.clone(), cold.clone()).open().await.unwrap();
        assert_eq!(tiered.run().await.unwrap(), Default::default());
    })
    .await;
}

#[tokio::test]
async fn lost_cold_store_affects_only_its_values() {
    let (hot, cold) = (Store::new(Memory::new()), Store::new(Memory::new()));
    let faults = FaultInjection::new();
    let tiered = open(&hot, &cold.clone().layer(faults.clone())).await;
    let store = tiered.store();
    store.put("cold", "1").await.unwrap();
    tiered.run().await.unwrap();
    store.put("hot", "2").await.unwrap();
    faults.set_disconnected(true);
    assert_eq!(store.get("cold").await.unwrap_err().kind(), ErrorKind::Unavailable);
    assert_eq!(text(store, "hot").await.unwrap(), "2");
    let reopened = eager(&hot, &cold.clone().layer(faults.clone())).open().await.unwrap();
    assert_eq!(text(reopened.store(), "hot").await.unwrap(), "2");
    assert_eq!(store.list("").all().await.unwrap().len(), 2);
    store.put("cold", "3").await.unwrap();
    assert_eq!(text(store, "cold").await.unwrap(), "3");
    assert!(tiered.run().await.is_err());
    assert!(!tiered.last_pass().await.unwrap().unwrap().is_complete());

    faults.set_disconnected(false);
    tiered.run().await.unwrap();
    for key in keys(&cold).await {
        cold.delete(key).await.unwrap();
    }
    assert_eq!(store.get("cold").await.unwrap_err().kind(), ErrorKind::Corrupt);
}

#[tokio::test]
async fn failed_move_is_repeated_by_the_next_run() {
    let (hot, cold) = (Store::new(Memory::new()), Store::new(Memory::new()));
    let faults = FaultInjection::new();
    let tiered = open(&hot.clone().layer(faults.clone()), &cold).await;
    tiered.store().put("k", "v").await.unwrap();
    for fault in [Fault::LoseRequest, Fault::LoseReply] {
        faults.next(OperationKind::Put, fault);
        assert_eq!(tiered.run().await.unwrap().failed, 1);
        assert_eq!(text(tiered.store(), "k").await.unwrap(), "v");
    }
    assert_eq!(tiered.run().await.unwrap(), Default::default());
}

#[tokio::test]
async fn reserved_attributes_and_unsuitable_stores_are_refused() {
    let (hot, cold, tiered) = tiered().await;
    let attributes = Attributes::new().with("leasehold-cold", "1 - 1").unwrap();
    let refused = tiered.store().put("k", "v").attributes(attributes).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::InvalidInput);
    let weak = Store::new(Memory::new()).layer(Batch::write_behind());
    let error = Tiered::new(weak, cold.clone()).open().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unsupported(Capability::Linearizable));
    assert!(error.message().contains("write-behind"), "{error}");
    // A second hot store would delete the values of the first one.
    let other = Store::new(Memory::new());
    assert_eq!(Tiered::new(other, cold.clone()).open().await.unwrap_err().kind(), ErrorKind::InvalidInput);
    assert_eq!(Tiered::new(cold, hot).open().await.unwrap_err().kind(), ErrorKind::InvalidInput);
}

#[tokio::test]
async fn values_that_are_read_stay_in_the_hot_store() {
    let (hot, cold) = (Store::new(Memory::new()), Store::new(Memory::new()));
    let day = Duration::from_secs(24 * 60 * 60);
    let tiered = Tiered::new(hot, cold).min_idle(day).min_bytes(1).open().await.unwrap();
    for key in ["read", "unread"] {
        tiered.store().put(key, "value").await.unwrap();
    }
    assert_eq!(text(tiered.store(), "read").await.unwrap(), "value");
    let recent = tiered.tiers.reads.read_within(day, true).await.unwrap();
    assert!(recent.contains("read") && !recent.contains("unread"));
}

#[tokio::test]
async fn full_hot_store_accepts_puts_after_moving_values() {
    let (hot, cold) = (Memory::new().capacity_bytes(20_000), Store::new(Memory::new()));
    let tiered = Tiered::new(Store::new(hot), cold).min_bytes(500).max_hot_bytes(1 << 40);
    let tiered = tiered.open().await.unwrap();
    let store = tiered.store();
    for index in 0..50 {
        store.put(index.to_string(), vec![index; 1_000]).await.unwrap();
    }
    for index in 0..50 {
        let value = store.get(index.to_string()).await.unwrap().unwrap();
        assert_eq!(value.bytes().await.unwrap(), vec![index; 1_000]);
    }
    // Nothing can be moved here.
    assert_eq!(store.put("k", vec![0; 20_000]).await.unwrap_err().kind(), ErrorKind::StorageFull);
}

#[tokio::test]
async fn run_frees_space_before_the_hot_store_is_full() {
    let (hot, cold) = (Store::new(Memory::new()), Store::new(Memory::new()));
    let tiered = Tiered::new(hot, cold).min_bytes(500).max_hot_bytes(10_000).open().await.unwrap();
    for index in 0..9 {
        tiered.store().put(index.to_string(), vec![0; 970]).await.unwrap();
    }
    assert_eq!(tiered.run().await.unwrap().moved, 0);
    tiered.store().put("9", vec![0; 970]).await.unwrap();
    assert!(tiered.run().await.unwrap().moved > 0);
    assert!(tiered.usage().await.unwrap().hot_bytes <= 8_000);
}

#[tokio::test]
async fn run_frees_a_hot_store_that_accepts_no_record() {
    let hot = Store::new(Memory::new().capacity_bytes(20_000));
    let tiered = eager(&hot, &memory()).min_bytes(1_000).open().await.unwrap();
    tiered.store().put("large", vec![0; 15_000]).await.unwrap();
    let mut size = 0;
    while tiered.store().put("filler", vec![0; size]).await.is_ok() {
        size += 10;
    }
    assert_eq!(tiered.run().await.unwrap().moved, 2);
}

#[tokio::test]
async fn clock_that_is_behind_starts_no_grace_before_the_write() {
    let (hot, cold) = (memory(), memory());
    let tiered = eager(&hot, &cold).open().await.unwrap();
    tiered.store().put("a", vec![1; 1000]).await.unwrap();
    let written = hot.head("a").await.unwrap().unwrap().modified.unwrap();
    tiered.run().await.unwrap();
    tiered.store().delete("a").await.unwrap();
    let last_week = leasehold_testkit::with_wall_time(move || written - Duration::from_secs(7 * 86_400));
    eager(&hot, &cold.clone().with_environment(last_week)).open().await.unwrap().run().await.unwrap();
    let mut deferred = Trash::open(&cold, "tier").await.unwrap().deferred();
    assert!(deferred.try_next().await.unwrap().unwrap().since + Duration::from_secs(1) > written);
}

#[tokio::test]
async fn idle_run_reads_no_note_within_the_grace_period() {
    let mut requests = Vec::new();
    for values in [1, 200] {
        let (hot, cold, calls) = (memory(), memory(), leasehold_layers::Metrics::new());
        let tiered = eager(&hot, &cold.clone().layer(calls.clone())).open().await.unwrap();
        assert!(
            tiered
                .store()
                .put_many((0..values).map(|key| (format!("k/{key}"), "v")))
                .await
                .iter()
                .all(Result::is_ok)
        );
        tiered.run().await.unwrap();
        let stub = hot.get("k/0").await.unwrap().unwrap();
        tiered.store().delete_prefix("k/").await.unwrap();
        tiered.run().await.unwrap();
        let before = calls.snapshot();
        assert_eq!(tiered.run().await.unwrap().kept, values);
        requests.push(calls.snapshot().since(&before).total());

        // A value that is needed again loses its note, so its next grace period is a whole one.
        hot.put("k/0", stub.body).attributes(stub.metadata.attributes).await.unwrap();
        tiered.run().await.unwrap();
        assert_eq!(cold.list("_leasehold/deferred/").await.unwrap().len() as u64, values - 1);
    }
    println!("an idle run sends {requests:?} requests to the cold store");
    assert_eq!(requests[0], requests[1]);
}

#[tokio::test]
async fn run_reads_no_empty_value() {
    let calls = leasehold_layers::Metrics::new();
    let tiered = Tiered::new(memory().layer(calls.clone()), memory()).open().await.unwrap();
    for index in 0..500 {
        tiered.store().put(index.to_string(), "").await.unwrap();
    }
    let before = calls.snapshot().total();
    tiered.run().await.unwrap();
    assert!(calls.snapshot().total() - before < 100);
}
