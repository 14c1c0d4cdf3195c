//! Home is not what it should be: another store, an empty one, or an old copy of itself.

use std::time::Duration;

use futures_util::stream::TryStreamExt;
use leasehold_conformance::ContentVersions;
use leasehold_core::{Entry, ErrorKind, Key, Store, safety::Identity};
use leasehold_layers::{Fault, FaultInjection, OperationKind};
use leasehold_memory::Memory;

use super::{Mirror, MirrorStore, copied, memory, open, text};
use crate::{KeptCopy, MirrorOptions};

/// Copies all keys of a store with new versions and times, as `cp -r` does, and adopts it.
async fn duplicate(store: &Store) -> Store {
    let duplicate = memory();
    for entry in store.list("").all().await.unwrap() {
        let object = store.get(&entry.key).await.unwrap().unwrap();
        duplicate.put(&entry.key, object.body).attributes(object.metadata.attributes).await.unwrap();
    }
    Identity::adopt(&duplicate).await.unwrap();
    duplicate
}

async fn trash(mirror: &MirrorStore) -> Vec<KeptCopy> {
    mirror.kept().try_collect().await.unwrap()
}

/// Returns a mirror, its copy, and a duplicate of home that lacks the last writes of `a` and `b`.
async fn mirror_with_old_primary() -> (MirrorStore, Store, Store) {
    let (primary, replica) = (memory(), memory());
    let mirror = open(&primary, &replica).await;
    mirror.store().put("a", "old").await.unwrap();
    mirror.run().await.unwrap();
    let old = duplicate(&primary).await;
    for key in ["a", "b"] {
        mirror.store().put(key, "new").await.unwrap();
    }
    copied(&mirror).await;
    (mirror, replica, old)
}

/// Checks that a pass, a repair and the copying of a write all leave the copy as it is.
async fn assert_refused(primary: &Store, replica: &Store) {
    let mirror = Mirror::new(primary.clone()).copy(replica.clone()).wait_for_copies().open().await.unwrap();
    let before = values(replica).await;
    assert_eq!(mirror.run().await.unwrap_err().kind(), ErrorKind::InvalidInput);
    assert_eq!(mirror.heal().await.unwrap_err().kind(), ErrorKind::InvalidInput);
    assert!(mirror.store().delete("a").await.unwrap_err().is_indeterminate());
    mirror.store().flush().await.unwrap();
    assert!(!mirror.status().await[0].is_complete());
    assert_eq!(values(replica).await, before);
}

/// Lists the values and records of a copy, except the note that it has refused an old home.
async fn values(replica: &Store) -> Vec<Entry> {
    let mut entries = replica.list("").all().await.unwrap();
    entries.retain(|entry| !entry.key.starts_with("_leasehold/contested/"));
    entries
}

#[tokio::test]
async fn other_primary_changes_no_replica() {
    // No pass has run: copying a write is enough to tie the copy to its home.
    let replica = memory();
    let mirror = open(&memory(), &replica).await;
    mirror.store().put("a", "1").await.unwrap();
    copied(&mirror).await;
    replica.delete("_leasehold/composite").await.unwrap();
    let other = memory();
    assert_refused(&other, &replica).await;
    let accepting = MirrorOptions::default().accept_older_home();
    open(&other, &replica).await.run_with(accepting).await.unwrap_err();
}

#[tokio::test]
async fn primary_from_before_the_last_sync_changes_no_replica() {
    let (mirror, replica, old) = mirror_with_old_primary().await;
    mirror.run().await.unwrap();
    assert_refused(&old, &replica).await;
}

#[tokio::test]
async fn primary_with_an_older_value_stops_the_sync() {
    let (_, replica, old) = mirror_with_old_primary().await;
    let mirror = open(&old, &replica).await;
    for error in [mirror.run().await.unwrap_err(), mirror.heal().await.unwrap_err()] {
        assert!(error.message().contains("older value of \"a\""), "{error}");
    }
    assert_eq!(
        (text(&replica, "a").await.unwrap(), text(&replica, "b").await.unwrap()),
        ("new".into(), "new".into())
    );
    assert!(mirror.status().await[0].missed.is_some());

    let stats = mirror.run_with(MirrorOptions::default().accept_older_home()).await.unwrap();
    assert_eq!((stats.copied, stats.deleted, stats.kept), (1, 1, 2));
    assert!(mirror.status().await[0].is_complete());
}

#[tokio::test]
async fn old_primary_without_a_sign_loses_no_value() {
    for heals in [false, true] {
        let (_, replica, old) = mirror_with_old_primary().await;
        // The old values get the latest times.
        let mirror = open(&duplicate(&old).await, &replica).await;
        let removed = match heals {
            true => mirror.heal().await.map(|check| (check.deleted, check.kept)),
            false => mirror.run().await.map(|stats| (stats.deleted, stats.kept)),
        };
        assert_eq!(removed.unwrap(), (1, 2));
        for value in trash(&mirror).await {
            assert!(mirror.recover(&value).await.unwrap());
        }
        for key in ["a", "b"] {
            assert_eq!(text(mirror.store(), key).await.unwrap(), "new");
        }
        assert_eq!(mirror.verify_contents().await.unwrap().different, 0);
        // The value that the recovery has replaced is kept, too.
        assert_eq!(trash(&mirror).await.len(), 3);
    }
}

#[tokio::test]
async fn copy_of_another_mirror_inside_the_replica_is_not_changed() {
    let bucket = memory();
    let outer = open(&memory(), &bucket).await;
    let nested = bucket.namespace("apps/other").unwrap();
    let inner = open(&memory(), &nested).await;
    inner.store().put("A", "1").await.unwrap();
    inner.store().delete("deleted").await.unwrap();
    copied(&inner).await;
    let before = nested.list("").all().await.unwrap();
    assert!(!outer.run().await.unwrap().is_complete());
    assert_eq!(outer.heal().await.unwrap().healed, 0);
    assert_eq!(nested.list("").all().await.unwrap(), before);
}

#[tokio::test]
async fn dry_run_counts_and_writes_nothing() {
    let (_, replica, old) = mirror_with_old_primary().await;
    let primary = duplicate(&old).await;
    let mirror = open(&primary, &replica).await;
    let lists = async || (primary.list("").all().await.unwrap(), replica.list("").all().await.unwrap());
    let (before, options) = (lists().await, MirrorOptions::default().dry_run());
    let stats = mirror.run_with(options).await.unwrap();
    let check = mirror.heal_with(options).await.unwrap();
    assert_eq!((stats.copied, stats.deleted, check.healed, check.deleted), (1, 1, 2, 1));
    assert_eq!(lists().await, before);
}

#[tokio::test]
async fn own_writes_and_equal_values_are_not_kept() {
    let (mirror, replica, _) = mirror_with_old_primary().await;
    mirror.store().delete("a").await.unwrap();
    copied(&mirror).await;
    let moved = open(&duplicate(&mirror.replicas[0].link.primary).await, &replica).await;
    assert_eq!(moved.run().await.unwrap().copied, 1);
    assert_eq!(trash(&moved).await.len(), 0);
}

#[tokio::test]
async fn write_with_unknown_outcome_is_no_proof() {
    // On a bucket, a write does not read the previous value.
    let (primary, replica, faults) =
        (Store::new(ContentVersions::new(Memory::new())), memory(), FaultInjection::new());
    let mirror = open(&primary.clone().layer(faults.clone()), &replica).await;
    primary.put("b", "old").await.unwrap();
    mirror.run().await.unwrap();
    primary.put("b", "new").await.unwrap();
    faults.next(OperationKind::Put, Fault::ApplyLate);
    assert!(mirror.store().put("b", "newest").await.unwrap_err().is_indeterminate());
    copied(&mirror).await;
    assert_eq!(trash(&mirror).await[0].key.as_str(), "b");
}

#[tokio::test]
async fn large_trashed_value_expires_after_the_grace_period() {
    let (primary, replica) = (memory(), memory());
    let mirror = open(&primary, &replica).await;
    for byte in [1, 2] {
        primary.put("k", vec![byte; 2 << 20]).await.unwrap();
        assert_eq!(mirror.run().await.unwrap().expired, 0);
    }
    assert_eq!(mirror.verify_contents().await.unwrap().different, 0);
    assert_eq!(trash(&mirror).await[0].size, 2 << 20);
    assert_eq!(mirror.run_with(MirrorOptions::default().grace(Duration::ZERO)).await.unwrap().expired, 1);
    assert_eq!(trash(&mirror).await.len(), 0);
}

#[tokio::test]
async fn large_value_that_changes_during_keeping_is_copied() {
    let (primary, replica, gates) = (memory(), memory(), FaultInjection::new());
    let mirror = open(&primary, &replica.clone().layer(gates.clone())).await;
    primary.put("k", "small").await.unwrap();
    mirror.run().await.unwrap();
    primary.put("k", vec![1; 2 << 20]).await.unwrap();
    let (key, keeping) = (Key::new("k").unwrap(), gates.hold(OperationKind::Put));
    let change = async {
        keeping.arrived().await;
        primary.put("k", "newest").await.unwrap();
        keeping.open();
    };
    tokio::join!(mirror.replicas[0].copy_key(&key, None), change).0.unwrap();
    assert_eq!(text(&replica, "k").await.unwrap(), "newest");
}

#[tokio::test]
async fn recover_does_not_replace_the_record_of_a_lock() {
    let primary = memory();
    let mirror = open(&primary, &memory()).await;
    for token in ["1", "2"] {
        primary.put(Key::new("_locks/job").unwrap(), token).await.unwrap();
        mirror.run().await.unwrap();
    }
    assert!(!mirror.recover(&trash(&mirror).await[0]).await.unwrap());
    assert_eq!(text(&primary, "_locks/job").await.unwrap(), "2");
}

#[tokio::test]
async fn failed_key_is_reported_until_a_sync_is_complete() {
    let (primary, replica, faults) = (memory(), memory(), FaultInjection::new());
    let mirror = open(&primary, &replica.clone().layer(faults.clone())).await;
    mirror.run().await.unwrap();
    primary.put("k", "1").await.unwrap();
    faults.next_on("k", OperationKind::Put, Fault::LoseRequest).unwrap();
    assert!(!mirror.run().await.unwrap().is_complete());
    let status = &open(&primary, &replica).await.status().await[0];
    assert_eq!((status.is_complete(), status.failed), (false, 1));
    Mirror::new(memory()).copy(replica.clone()).restore().await.unwrap_err();
    mirror.run().await.unwrap();
    assert!(mirror.status().await[0].is_complete());
}

#[tokio::test]
async fn replica_emptied_beside_a_program_can_be_filled_again() {
    let (primary, replica) = (memory(), memory());
    let running = open(&primary, &replica).await;
    running.store().put("a", "1").await.unwrap();
    copied(&running).await;
    for entry in replica.adapter().list(Default::default()).try_collect::<Vec<_>>().await.unwrap() {
        replica.delete(entry.key).await.unwrap();
    }
    // The program has not checked the records again, so it copies these writes.
    running.store().put("b", "2").await.unwrap();
    running.store().delete("a").await.unwrap();
    copied(&running).await;
    let before = values(&replica).await;
    for mirror in [&running, &open(&primary, &replica).await] {
        assert!(mirror.run().await.unwrap_err().message().contains("mirror set-copies"));
        mirror.store().put("c", "3").await.unwrap();
        mirror.store().flush().await.unwrap();
    }
    assert_eq!(values(&replica).await, before);

    let plan = Mirror::new(primary).copy(replica.clone()).plan_copies().await.unwrap();
    assert!(plan.run().await.unwrap().run().await.unwrap().is_complete());
    assert_eq!(text(&replica, "c").await.unwrap(), "3");
    assert!(running.run().await.unwrap().is_complete());
}

#[tokio::test]
async fn store_with_other_values_does_not_replace_a_replica() {
    let (primary, other) = (memory(), memory());
    open(&primary, &memory()).await;
    other.put("a", "of another program").await.unwrap();
    let before = values(&other).await;
    let mistyped = open(&primary, &other).await;
    mistyped.store().put("b", "1").await.unwrap();
    mistyped.run().await.unwrap_err();
    Mirror::new(primary).copy(other.clone()).plan_copies().await.unwrap_err();
    assert_eq!(values(&other).await, before);
}
