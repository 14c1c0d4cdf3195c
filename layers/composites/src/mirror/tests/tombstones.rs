//! The tombstones that syncs delete, also without conditional deletes or with a key that fails.

use std::time::Duration;

use leasehold_conformance::ContentVersions;
use leasehold_core::{Store, versioned};
use leasehold_formats::log::{FORMAT, cursor::Cursor, root::Root};
use leasehold_layers::{Metrics, OperationKind};
use leasehold_memory::Memory;
use leasehold_testkit::callers::paused_environment;
use tokio::time::sleep;

use super::{MirrorStore, memory, open, text};

const PARTITION: &str = "app/_cluster/logs/a/0/0";

async fn put_and_delete(mirror: &MirrorStore, key: &str) {
    mirror.store().put(key, "v").await.unwrap();
    mirror.store().delete(key).await.unwrap();
    mirror.store().flush().await.unwrap();
}

#[tokio::test]
async fn bucket_keeps_only_tombstones_of_reusable_keys() {
    let (primary, replica) = (memory(), Store::new(ContentVersions::new(Memory::new())));
    let mirror = open(&primary, &replica).await;
    let set_floor = async |slot: u64| {
        let root = Root::at(Cursor { slot, ..Cursor::default() }, 0);
        let root = versioned::encode(FORMAT, &root).unwrap();
        mirror.store().put(format!("{PARTITION}/root"), root).await.unwrap();
        mirror.store().flush().await.unwrap();
    };
    let [below, at_floor] = [4, 5].map(|slot| format!("{PARTITION}/slots/{slot:020}"));
    let keys =
        ["_locks/.sessions/7f", "app/_locks/.preflight/probe-7f", &below, &at_floor, "k", ".sessions/a"];
    let sync = async || {
        assert!(mirror.run().await.unwrap().is_complete());
        let mut exists = Vec::new();
        for key in keys {
            exists.push(replica.head(key).await.unwrap().is_some());
        }
        exists
    };
    set_floor(5).await;
    for key in keys {
        put_and_delete(&mirror, key).await;
    }
    assert_eq!(sync().await, [true; 6]);
    assert_eq!(sync().await, [false, false, false, true, true, true]);
    // The index has this tombstone by now, as after the syncs of an earlier release.
    set_floor(6).await;
    sync().await;
    assert_eq!(sync().await, [false, false, false, false, true, true]);
}

#[tokio::test]
async fn key_that_always_fails_keeps_no_tombstone() {
    let (primary, replica) = (memory(), memory());
    let mirror = open(&primary, &replica).await;
    replica.put("foreign", "v").await.unwrap();
    put_and_delete(&mirror, "k").await;
    for _ in 0..2 {
        assert!(replica.head("k").await.unwrap().is_some());
        assert_eq!(mirror.run().await.unwrap().failed, 1);
    }
    assert_eq!(replica.head("k").await.unwrap(), None);
    // Failover reads and restores must not trust this replica.
    assert!(!mirror.replicas[0].is_complete().await.unwrap() && !mirror.status().await[0].is_complete());
}

#[tokio::test(start_paused = true)]
async fn key_that_always_fails_starts_no_further_sync() {
    let (primary, replica, calls) =
        (memory().with_environment(paused_environment()), memory(), Metrics::new());
    let mirror = open(&primary.layer(calls.clone()), &replica).await;
    replica.put("foreign", "other").await.unwrap();
    let before = calls.snapshot();
    // No other task runs in the meantime, so the process forgets the last keys.
    for key in (0..1_100).map(|key| key.to_string()).chain(["foreign".to_owned()]) {
        mirror.store().put(key, "v").await.unwrap();
    }
    sleep(Duration::from_secs(600)).await;
    let status = &mirror.status().await[0];
    assert_eq!((status.needs_pass, status.due_keys), (false, 1));
    assert_eq!(calls.snapshot().since(&before).requests(OperationKind::List), 1);
    replica.delete("foreign").await.unwrap();
    sleep(Duration::from_secs(120)).await;
    assert_eq!(text(&replica, "foreign").await.unwrap(), "v");
}
