mod buckets;
mod clones;
mod cost;
mod crash_points;
mod failover;
mod formats;
mod mistakes;
mod quorum;
mod random_faults;
mod recovery;
mod restore;
mod takeover;
mod tombstones;

use std::time::Duration;

use futures_util::stream::TryStreamExt;
use leasehold_conformance::ContentVersions;
use leasehold_core::{
    Attributes, BatchOptions, Capability, DeleteOptions, ErrorKind, Key, Operation, PutOptions, Store,
};
use leasehold_layers::{Batch, Fault, FaultInjection, OperationKind};
use leasehold_memory::Memory;

use super::{Mirror, MirrorStore, calls::own_write::OwnWrite};
use crate::{
    Migration, Tiered,
    store_content::{keys, text},
};

fn memory() -> Store {
    Store::new(Memory::new())
}

async fn open(primary: &Store, replica: &Store) -> MirrorStore {
    Mirror::new(primary.clone()).copy(replica.clone()).open().await.unwrap()
}

/// Opens a mirror and its gate, so that the next calls of its stores are those of a key.
async fn open_with_gate(primary: &Store, replica: &Store) -> MirrorStore {
    let mirror = open(primary, replica).await;
    mirror.replicas[0].gate.get(&mirror.replicas[0].link).await.unwrap();
    mirror
}

fn mirror(primary: &Store, replicas: &[&Store]) -> Mirror {
    replicas.iter().map(|replica| (*replica).clone()).fold(Mirror::new(primary.clone()), Mirror::copy)
}

/// Returns the contents of the kept values, sorted.
async fn trashed_texts(mirror: &MirrorStore) -> Vec<String> {
    let mut texts = Vec::new();
    for value in mirror.kept().try_collect::<Vec<_>>().await.unwrap() {
        let content = value.read().await.unwrap().0.bytes().await.unwrap();
        texts.push(String::from_utf8_lossy(&content).into_owned());
    }
    texts.sort();
    texts
}

/// Waits until the background task has copied all keys.
async fn copied(mirror: &MirrorStore) {
    while mirror.status().await.iter().any(|replica| replica.due_keys > 0) {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn replica_can_be_a_tiered_store() {
    let (primary, hot, cold) = (memory(), memory(), memory());
    let tiered = Tiered::new(hot, cold).min_idle(Duration::ZERO).min_bytes(0).open().await.unwrap();
    let mirror = open(&primary, tiered.store()).await;
    for (key, value) in [("a", "1"), ("b", "2"), ("a", "3")] {
        mirror.store().put(key, value).await.unwrap();
        mirror.run().await.unwrap();
        tiered.run().await.unwrap();
    }
    mirror.store().delete("b").await.unwrap();
    mirror.run().await.unwrap();
    assert_eq!(mirror.verify_contents().await.unwrap().different, 0);
    assert_eq!(text(tiered.store(), "a").await.unwrap(), "3");
}

#[tokio::test(start_paused = true)]
async fn flush_waits_for_a_copy_in_flight_to_a_nested_mirror() {
    let (faults, far) = (FaultInjection::new(), memory());
    let inner = open_with_gate(&memory().layer(faults.clone()), &far).await;
    let outer = open_with_gate(&memory(), inner.store()).await;
    let reply = faults.hold_reply(OperationKind::Put);
    outer.store().put("a", "1").await.unwrap();
    reply.arrived().await;
    let mut flush = std::pin::pin!(outer.store().flush());
    assert!(tokio::time::timeout(Duration::from_secs(1), &mut flush).await.is_err());
    reply.open();
    tokio::time::timeout(Duration::from_secs(1), flush).await.unwrap().unwrap();
    assert_eq!(text(&far, "a").await.unwrap(), "1");
}

#[tokio::test]
async fn writes_are_copied_in_the_background() {
    let (primary, replica) = (memory(), memory());
    let mirror = open(&primary, &replica).await;
    let store = mirror.store();
    let attributes = Attributes::new().with("content-type", "text/plain").unwrap();
    store.put("a", "1").attributes(attributes).await.unwrap();
    store.increment("n", 5).await.unwrap();
    let operation = |key: &str| {
        let key = Key::new(key).unwrap();
        Operation::Put(key, "2".into(), Default::default())
    };
    assert!(
        store
            .batch(vec![operation("b"), operation("c")], BatchOptions::atomic())
            .await
            .iter()
            .all(Result::is_ok)
    );
    copied(&mirror).await;
    assert_eq!(keys(&replica).await, ["a", "b", "c", "n"]);
    assert_eq!(
        (text(&replica, "a").await.unwrap(), text(&replica, "n").await.unwrap()),
        ("1".into(), "5".into())
    );
    let stored = replica.head("a").await.unwrap().unwrap();
    assert_eq!(stored.attributes.get("content-type"), Some("text/plain"));

    store.delete("a").await.unwrap();
    copied(&mirror).await;
    assert_ne!(text(&replica, "a").await.unwrap(), "1");
    assert_eq!(mirror.verify_contents().await.unwrap().different, 0);
}

#[tokio::test]
async fn sync_copies_what_other_processes_left() {
    let (primary, replica) = (memory(), memory());
    primary.put("existing", "1").await.unwrap();
    let mirror = open(&primary, &replica).await;
    assert_eq!(mirror.status().await[0].last_pass, None);
    let stats = mirror.run().await.unwrap();
    assert_eq!((stats.compared, stats.copied, stats.failed), (1, 1, 0));
    assert_eq!(text(&replica, "existing").await.unwrap(), "1");
    assert!(mirror.status().await[0].last_pass.is_some());

    // A process that ends immediately after its writes.
    primary.put("existing", "2").await.unwrap();
    primary.put("new", "3").await.unwrap();
    assert_eq!(mirror.verify().await.unwrap().different, 2);
    assert_eq!(mirror.run().await.unwrap().copied, 2);
    primary.delete("new").await.unwrap();
    let stats = mirror.run().await.unwrap();
    assert_eq!((stats.copied, stats.deleted, stats.kept), (0, 1, 1));
    assert_eq!(mirror.verify_contents().await.unwrap().different, 0);
    assert_eq!(mirror.run().await.unwrap().copied, 0);
}

#[tokio::test]
async fn tombstone_is_deleted_by_the_second_complete_sync() {
    let (primary, replica) = (memory(), memory());
    let mirror = open(&primary, &replica).await;
    mirror.store().put("k", "1").await.unwrap();
    mirror.store().delete("k").await.unwrap();
    copied(&mirror).await;
    for _ in 0..2 {
        assert_eq!(keys(&replica).await, ["k"]);
        mirror.run().await.unwrap();
    }
    assert_eq!(keys(&replica).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn flush_after_an_outage_copies_a_rewritten_key() {
    let (primary, replica, network) = (memory(), memory(), FaultInjection::new());
    let mirror = open_with_gate(&primary, &replica.clone().layer(network.clone())).await;
    network.set_disconnected(true);
    mirror.store().put("k", "1").await.unwrap();
    tokio::time::sleep(Duration::from_secs(120)).await;
    network.set_disconnected(false);
    mirror.store().put("k", "2").await.unwrap();
    mirror.store().flush().await.unwrap();
    assert_eq!(text(&replica, "k").await.unwrap(), "2");
}

#[tokio::test]
async fn replica_that_is_away_catches_up() {
    let (primary, replica) = (memory(), memory());
    let faults = FaultInjection::new();
    let mirror = open(&primary, &replica.clone().layer(faults.clone())).await;
    faults.set_disconnected(true);
    mirror.store().put("k", "1").await.unwrap();
    assert_eq!(text(mirror.store(), "k").await.unwrap(), "1");
    let status = &mirror.status().await[0];
    assert_eq!((status.due_keys, status.error.as_ref().unwrap().kind()), (1, ErrorKind::Unavailable));
    assert!(status.oldest_due.is_some());
    mirror.run().await.unwrap_err();
    faults.set_disconnected(false);
    assert_eq!(mirror.run().await.unwrap().copied, 1);
    assert_eq!(text(&replica, "k").await.unwrap(), "1");
}

#[tokio::test]
async fn lost_primary_refuses_writes_and_changes_no_replica() {
    let (primary, replica) = (memory(), memory());
    let faults = FaultInjection::new();
    let mirror = open(&primary.clone().layer(faults.clone()), &replica).await;
    faults.set_disconnected(true);
    let error = mirror.store().put("k", "1").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert_eq!(mirror.store().get("k").await.unwrap_err().kind(), ErrorKind::Unavailable);
    assert_eq!(keys(&replica).await, [""; 0]);
}

#[tokio::test]
async fn waiting_write_reports_a_replica_that_failed() {
    let (primary, replica) = (memory(), memory());
    let faults = FaultInjection::new();
    let mirror = Mirror::new(primary.clone()).copy(replica.clone().layer(faults.clone())).wait_for_copies();
    let mirror = mirror.open().await.unwrap();
    mirror.store().put("k", "1").await.unwrap();
    assert_eq!(text(&replica, "k").await.unwrap(), "1");
    faults.next(OperationKind::Put, Fault::LoseRequest);
    let error = mirror.store().put("k", "2").await.unwrap_err();
    assert!(error.is_indeterminate() && error.message().contains("stored in the primary"), "{error}");
    assert_eq!(
        (text(&primary, "k").await.unwrap(), text(&replica, "k").await.unwrap()),
        ("2".into(), "1".into())
    );
    mirror.store().flush().await.unwrap();
    assert_eq!(text(&replica, "k").await.unwrap(), "2");
}

/// Copies the key `k` while another process changes it at home and copies it faster.
///
/// The slower process is paused before its next call of `kind` to the copy.
async fn copy_during_another_copy(kind: OperationKind, is_deleted: bool) -> MirrorStore {
    let (primary, replica) = (memory(), memory());
    let faults = FaultInjection::new();
    let slow = open_with_gate(&primary, &replica.clone().layer(faults.clone())).await;
    primary.put("k", "old").await.unwrap();
    let gate = faults.hold(kind);
    let others = async {
        gate.arrived().await;
        match is_deleted {
            true => primary.delete("k").await.unwrap(),
            false => drop(primary.put("k", "new").await.unwrap()),
        }
        copy_key(&open(&primary, &replica).await).await;
        gate.open();
    };
    tokio::join!(copy_key(&slow), others);
    slow
}

async fn copy_key(mirror: &MirrorStore) {
    mirror.replicas[0].copy_key(&Key::new("k").unwrap(), Some(OwnWrite::Unchecked)).await.unwrap();
}

#[tokio::test]
async fn copy_never_returns_to_an_older_value() {
    for kind in [OperationKind::Head, OperationKind::Put] {
        for is_deleted in [false, true] {
            let mirror = copy_during_another_copy(kind, is_deleted).await;
            assert_eq!(mirror.verify_contents().await.unwrap().different, 0, "{kind:?}, {is_deleted}");
        }
    }
}

#[tokio::test]
async fn conflict_with_an_older_copy_is_repeated() {
    let (primary, replica) = (memory(), memory());
    let [first, second] = [(); 2].map(|()| FaultInjection::new());
    primary.put("k", "old").await.unwrap();
    let mirrors = [
        open_with_gate(&primary, &replica.clone().layer(first.clone())).await,
        open_with_gate(&primary, &replica.clone().layer(second.clone())).await,
    ];
    let gates = [first.hold(OperationKind::Put), second.hold(OperationKind::Put)];
    let older = async {
        copy_key(&mirrors[0]).await;
        // The older value is in the copy now, and the newer one is on its way.
        gates[1].open();
    };
    let newer = async {
        gates[0].arrived().await;
        primary.put("k", "new").await.unwrap();
        tokio::join!(copy_key(&mirrors[1]), async {
            gates[1].arrived().await;
            gates[0].open();
        });
    };
    tokio::join!(older, newer);
    assert_eq!(text(&replica, "k").await.unwrap(), "new");
}

#[tokio::test]
async fn values_of_other_programs_are_kept() {
    let (primary, replica) = (memory(), memory());
    let mirror = open(&primary, &replica).await;
    replica.put("precious", "1").await.unwrap();
    mirror.store().put("precious", "2").await.unwrap();
    assert_eq!(mirror.run().await.unwrap().failed, 1);
    let healed = mirror.heal().await.unwrap();
    assert_eq!((healed.different, healed.healed, healed.keys[0].as_str()), (1, 0, "precious"));
    assert_eq!(text(&replica, "precious").await.unwrap(), "1");
}

/// The home store was the new store of a migration, whose copies have an attribute.
#[tokio::test]
async fn values_of_an_earlier_migration_can_be_mirrored() {
    let (old, primary, replica) = (memory(), memory(), memory());
    old.put("k", "1").await.unwrap();
    let migration = Migration::new(old, primary.clone()).min_wait(Duration::ZERO).open().await.unwrap();
    migration.copy().await.unwrap();
    migration.finish().await.unwrap();
    let mirror = open(&primary, &replica).await;
    mirror.run().await.unwrap();
    assert_eq!(mirror.verify_contents().await.unwrap().different, 0);
    assert!(mirror.store().compare_and_swap("k", "1", "2").await.unwrap());
    mirror.run().await.unwrap();
    assert_eq!(mirror.verify_contents().await.unwrap().different, 0);
}

#[tokio::test]
async fn reserved_attributes_and_unsuitable_stores_are_refused() {
    let (primary, replica) = (memory(), memory());
    let mirror = open(&primary, &replica).await;
    let attributes = || Attributes::new().with("leasehold-copy-of", "- 1").unwrap();
    let refused = mirror.store().put("k", "v").attributes(attributes()).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::InvalidInput);
    let key = |text: &str| Key::new(text).unwrap();
    let batch = || {
        let reserved = PutOptions::default().attributes(attributes());
        vec![
            Operation::Put(key("k"), "v".into(), reserved),
            Operation::Delete(key("_leasehold/composite"), DeleteOptions::default()),
            Operation::Put(key("fine"), "v".into(), Default::default()),
        ]
    };
    let results = mirror.store().batch(batch(), BatchOptions::atomic()).await;
    assert!(results.iter().all(Result::is_err) && keys(&primary).await.is_empty());
    let results = mirror.store().batch(batch(), BatchOptions::default()).await;
    assert_eq!(results.iter().map(Result::is_ok).collect::<Vec<_>>(), [false, false, true]);

    let weak = memory().layer(Batch::write_behind());
    let error = Mirror::new(weak).copy(memory()).open().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unsupported(Capability::Linearizable));
    // The two stores have changed places.
    let error = Mirror::new(replica).copy(primary).open().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
}

/// On S3, a value has its earlier version again when its earlier content is restored.
#[tokio::test]
async fn late_copy_does_not_replace_a_newer_value_with_the_same_version() {
    for between in [Some("off"), None] {
        let (primary, gates) = (memory(), FaultInjection::new());
        let replica = Store::new(ContentVersions::new(Memory::new()));
        primary.put("k", "on").await.unwrap();
        let mirror = open(&primary, &replica).await;
        mirror.run().await.unwrap();
        let slow = open_with_gate(&primary, &replica.clone().layer(gates.clone())).await;

        match between {
            Some(value) => drop(primary.put("k", value).await.unwrap()),
            None => primary.delete("k").await.unwrap(),
        }
        let late = gates.hold(OperationKind::Put);
        let sync = tokio::spawn(async move { copy_key(&slow).await });
        while !late.has_arrived() {
            tokio::task::yield_now().await;
        }
        mirror.run().await.unwrap();
        primary.put("k", "on").await.unwrap();
        mirror.run().await.unwrap();
        late.open();
        sync.await.unwrap();
        assert_eq!(text(&replica, "k").await.unwrap(), "on");
    }
}
