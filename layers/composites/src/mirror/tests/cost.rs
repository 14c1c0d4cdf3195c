//! The requests of a pass over buckets, and the changes that its index must not hide.

use std::{sync::Arc, time::Duration};

use leasehold_conformance::ContentVersions;
use leasehold_core::{Attributes, Clock, Store, SystemClock};
use leasehold_memory::Memory;
use leasehold_testkit::{Moment, Stop, with_wall_time};

use super::{MirrorStore, open, text};

/// The number of entries in one response of S3.
const PAGE_KEYS: usize = 1_000;

fn bucket() -> Store {
    Store::new(ContentVersions::new(Memory::new()))
}

/// Opens a mirror an hour after the writes. `stop` counts its calls, except lists.
async fn open_later(primary: &Store, replica: &Store, stop: &Arc<Stop>) -> MirrorStore {
    let counted = |store: &Store| stop.wrap(store);
    // The clock is ahead of the stores, so that all writes seem to be old.
    let environment = with_wall_time(|| SystemClock.wall() + Duration::from_secs(3600));
    open(&counted(primary).with_environment(environment), &counted(replica)).await
}

#[tokio::test]
async fn second_sync_sends_one_request_per_200_keys() {
    const KEYS: usize = 20_000;
    let (primary, replica, stop) = (bucket(), bucket(), Stop::new(Moment::Before));
    for key in 0..KEYS {
        primary.put(key.to_string(), "1").await.unwrap();
    }
    let mirror = open_later(&primary, &replica, &stop).await;
    mirror.run().await.unwrap();
    // Both stores are listed, and the kept values.
    let pages = 2 * (KEYS / PAGE_KEYS + 1) + 1;
    for changed in ["10", "new"] {
        primary.put(changed, "2").await.unwrap();
        stop.at(KEYS / 200 - pages);
        let stats = stop.run(mirror.run()).await.expect("the pass stays within its requests").unwrap();
        assert_eq!((stats.copied, text(&replica, changed).await.unwrap()), (1, "2".into()));
    }
}

#[tokio::test]
async fn index_hides_no_change_of_the_replica() {
    let (primary, replica, stop) = (bucket(), bucket(), Stop::new(Moment::Before));
    for key in ["deleted", "replaced"] {
        primary.put(key, "1").await.unwrap();
    }
    let mirror = open_later(&primary, &replica, &stop).await;
    mirror.run().await.unwrap();
    replica.delete("deleted").await.unwrap();
    replica.put("replaced", "2").await.unwrap();
    for copied in [1, 0] {
        let stats = mirror.run().await.unwrap();
        assert_eq!((stats.copied, stats.failed), (copied, 1));
    }
}

#[tokio::test]
async fn damaged_index_is_ignored() {
    let (primary, replica, stop) = (bucket(), bucket(), Stop::new(Moment::Before));
    primary.put("k", "1").await.unwrap();
    let mirror = open_later(&primary, &replica, &stop).await;
    mirror.run().await.unwrap();
    let parts = replica.list("_leasehold/index-of-home/").await.unwrap();
    replica.put(&parts[0].key, "noise").await.unwrap();
    assert!(mirror.run().await.unwrap().is_complete());
}

#[tokio::test]
async fn key_written_near_the_last_sync_is_read_again() {
    let (primary, replica) = (bucket(), bucket());
    let mirror = open(&primary, &replica).await;
    // Writes in the same second have the same entry in the list.
    for kind in ["text/plain", "text/html", "text/css"] {
        primary
            .put("k", "1")
            .attributes(Attributes::new().with("content-type", kind).unwrap())
            .await
            .unwrap();
        mirror.run().await.unwrap();
        assert_eq!(replica.head("k").await.unwrap().unwrap().attributes.get("content-type"), Some(kind));
    }
}
