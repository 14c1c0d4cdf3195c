//! Damaged values, stores that are away when the mirror is opened, and stores that are lost.

use std::{fs::File, os::unix::fs::FileExt, path::Path};

use leasehold_core::{
    Attributes, ErrorKind, Store,
    safety::{Gate, GateOptions},
};
use leasehold_fs::Fs;
use leasehold_layers::{FaultInjection, OperationKind, Verify};

use super::{Mirror, keys, memory, open, text};

#[tokio::test]
async fn heal_restores_damaged_values_in_both_stores() {
    let directory = tempfile::tempdir().unwrap();
    let store = async |name: &str| {
        let store = Fs::open(directory.path().join(name)).create(true).durable(false).await.unwrap();
        Store::new(store).layer(Verify::new())
    };
    let mirror = open(&store("home").await, &store("copy").await).await;
    for key in ["both", "copy", "fine", "home"] {
        mirror.store().put(key, format!("the value of {key}")).await.unwrap();
    }
    mirror.run().await.unwrap();
    for path in ["home/home", "home/both", "copy/copy", "copy/both"] {
        damage(&directory.path().join(path));
    }
    assert_eq!(mirror.verify().await.unwrap().different, 0);
    assert_eq!(mirror.verify_contents().await.unwrap().different, 3);
    let healed = mirror.heal().await.unwrap();
    assert_eq!((healed.different, healed.healed, healed.keys[0].as_str()), (3, 2, "both"));
    for key in ["copy", "fine", "home"] {
        assert_eq!(text(mirror.store(), key).await.unwrap(), format!("the value of {key}"));
    }
    assert_eq!(mirror.verify_contents().await.unwrap().keys.len(), 1);
}

#[tokio::test]
async fn lost_primary_is_restored_from_a_replica() {
    let replicas = [memory(), memory()];
    let mirror = |primary: &Store| replicas.iter().cloned().fold(Mirror::new(primary.clone()), Mirror::copy);
    let old = mirror(&memory()).open().await.unwrap();
    let attributes = Attributes::new().with("content-type", "text/plain").unwrap();
    old.store().put("a", "1").attributes(attributes.clone()).await.unwrap();
    old.store().put("deleted", "1").await.unwrap();
    old.run().await.unwrap();
    old.store().delete("deleted").await.unwrap();
    old.run().await.unwrap();

    // An empty home must not delete the copies, even if the records were removed.
    let new = memory();
    assert_eq!(mirror(&new).open().await.unwrap_err().kind(), ErrorKind::InvalidInput);
    for store in replicas.iter().chain([&new]) {
        store.delete("_leasehold/composite").await.unwrap();
    }
    assert_eq!(mirror(&new).open().await.unwrap().run().await.unwrap_err().kind(), ErrorKind::InvalidInput);
    assert_eq!(text(&replicas[0], "a").await.unwrap(), "1");

    let used = memory();
    used.put("other", "1").await.unwrap();
    assert_eq!(mirror(&used).restore().await.unwrap_err().kind(), ErrorKind::InvalidInput);
    let restored = mirror(&new).restore().await.unwrap();
    assert_eq!(restored.run().await.unwrap().failed, 0);
    assert_eq!(restored.verify_contents().await.unwrap().different, 0);
    assert_eq!(
        (text(restored.store(), "a").await.unwrap(), keys(&new).await),
        ("1".into(), vec!["a".into()])
    );
    assert_eq!(restored.store().head("a").await.unwrap().unwrap().attributes, attributes);
    assert_eq!(mirror(&new).restore().await.unwrap_err().kind(), ErrorKind::InvalidInput);
}

#[tokio::test]
async fn mirror_opens_while_one_store_is_away() {
    let (primary, replica) = (memory(), memory());
    let faults = FaultInjection::new();
    let away = |store: &Store| store.clone().layer(faults.clone());
    let mirror = open(&primary, &replica).await;
    mirror.store().put("k", "1").await.unwrap();
    mirror.run().await.unwrap();
    faults.set_disconnected(true);
    let without_replica = open(&primary, &away(&replica)).await;
    without_replica.store().put("k", "2").await.unwrap();
    let without_primary =
        Mirror::new(away(&primary)).copy(replica.clone()).failover_reads().open().await.unwrap();
    assert_eq!(text(without_primary.store(), "k").await.unwrap(), "1");
    faults.set_disconnected(false);
    without_replica.store().put("other", "1").await.unwrap();
    without_replica.run().await.unwrap();
    assert_eq!(text(&replica, "k").await.unwrap(), "2");
}

#[tokio::test]
async fn gate_opened_first_by_two_processes_accepts_both() {
    for paused in 0..2 {
        let (stores, pauses) = ([memory(), memory()], FaultInjection::new());
        let mut slow = stores.clone();
        slow[paused] = slow[paused].clone().layer(pauses.clone());
        let open = async |[primary, replica]: &[Store; 2]| {
            Gate::open(primary, replica, "test", GateOptions::default()).await
        };
        // The slow process has seen that the store has no id.
        let reply = pauses.hold_reply(OperationKind::Get);
        let fast = async {
            reply.arrived().await;
            open(&stores).await.unwrap();
            reply.open();
        };
        tokio::join!(open(&slow), fast).0.unwrap();
    }
}

#[tokio::test]
async fn plan_copies_adds_and_removes_copies() {
    let (primary, first, second) = (memory(), memory(), memory());
    let mirror = open(&primary, &first).await;
    mirror.store().put("k", "1").await.unwrap();
    mirror.run().await.unwrap();
    let extended = Mirror::new(primary.clone()).copy(first.clone()).copy(second.clone());
    let error = extended.clone().open().await.unwrap().run().await.unwrap_err();
    assert!(error.message().contains("mirror set-copies"), "{error}");
    let plan = extended.plan_copies().await.unwrap();
    assert_eq!(plan.is_new, [false, true]);
    assert_eq!(second.list("").all().await.unwrap(), []);
    assert_eq!(plan.run().await.unwrap().run().await.unwrap().copied, 1);
    assert_eq!(text(&second, "k").await.unwrap(), "1");

    let reduced = Mirror::new(primary.clone()).copy(second.clone()).plan_copies().await.unwrap();
    reduced.run().await.unwrap().store().delete("k").await.unwrap();
    open(&primary, &second).await.run().await.unwrap();
    assert_eq!(text(&first, "k").await.unwrap(), "1");
    assert_eq!(extended.open().await.unwrap_err().kind(), ErrorKind::InvalidInput);
}

#[tokio::test]
async fn plan_copies_wrong_stores_are_refused() {
    let (primary, replica, used, other_replica) = (memory(), memory(), memory(), memory());
    open(&primary, &replica).await.run().await.unwrap();
    open(&memory(), &other_replica).await;
    used.put("precious", "1").await.unwrap();
    for (primary, replica) in [
        (&primary, &used),
        (&primary, &other_replica),
        (&primary, &primary),
        (&replica, &primary),
        (&memory(), &replica),
        (&used, &memory()),
    ] {
        let error = Mirror::new(primary.clone()).copy(replica.clone()).plan_copies().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
    }
}

#[tokio::test]
async fn plan_copies_repairs_a_lost_record() {
    for lost in 0..2 {
        let stores = [memory(), memory()];
        let mirror = Mirror::new(stores[0].clone()).copy(stores[1].clone());
        stores[0].put("k", "1").await.unwrap();
        mirror.clone().open().await.unwrap().run().await.unwrap();
        stores[lost].delete("_leasehold/composite").await.unwrap();
        match mirror.clone().open().await {
            Ok(opened) => assert!(lost == 1 && opened.run().await.is_err()),
            Err(error) => assert_eq!(lost, 0, "{error}"),
        }
        let repaired = mirror.plan_copies().await.unwrap().run().await.unwrap();
        assert_eq!(repaired.run().await.unwrap().compared, 1);
    }
}

/// Changes a byte of a file but not its version, as a bad disk does.
fn damage(path: &Path) {
    let file = File::options().read(true).write(true).open(path).unwrap();
    let modified = file.metadata().unwrap().modified().unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, 30).unwrap();
    file.write_all_at(&[byte[0] ^ 1], 30).unwrap();
    file.set_modified(modified).unwrap();
}
