//! Reads from copies while home fails.

use std::time::{Duration, SystemTime};

use leasehold_core::{Capability, Clock as _, ErrorKind, GetResult, Store, SystemClock};
use leasehold_layers::{Fault, FaultInjection, OperationKind};
use leasehold_testkit::TestClock;

use super::{Mirror, MirrorStore, memory, text};

struct Stores {
    primary: Store,
    replica: Store,
    /// Faults between the mirror and home.
    faults: FaultInjection,
    clock: TestClock,
    mirror: MirrorStore,
}

async fn open() -> Stores {
    let (primary, replica) = (memory(), memory());
    let clock =
        TestClock::manual().starting_at(SystemTime::UNIX_EPOCH).with_sleep(|time| SystemClock.sleep(time));
    let (faults, environment) = (FaultInjection::new(), clock.environment());
    let reached = primary.clone().layer(faults.clone()).with_environment(environment);
    let mirror =
        Mirror::new(reached).copy(replica.clone()).failover_reads().read_timeout(Duration::from_millis(1));
    let mirror = mirror.open().await.unwrap();
    // The versions in the two stores must not be equal by chance.
    for _ in 0..10 {
        replica.increment("_leasehold/unused", 1).await.unwrap();
    }
    Stores { primary, replica, faults, clock, mirror }
}

#[tokio::test]
async fn reads_continue_while_primary_is_away() {
    let Stores { primary, faults, mirror, replica, .. } = open().await;
    let store = mirror.store();
    store.put("a", "1").await.unwrap();
    let version = store.put("k", "a long value").await.unwrap();
    store.put("old", "1").await.unwrap();
    store.delete("old").await.unwrap();
    mirror.run().await.unwrap();
    let (head, listed) = (store.head("k").await.unwrap().unwrap(), store.list("").all().await.unwrap());
    faults.set_disconnected(true);
    assert_eq!(text(store, "k").await.unwrap(), "a long value");
    assert_eq!(store.head("k").await.unwrap().unwrap(), head);
    assert_eq!(store.list("").all().await.unwrap(), listed);
    assert_eq!(store.list("k").await.unwrap().len(), 1);
    let part = store.get("k").range(2..6).await.unwrap().unwrap();
    assert_eq!((part.range.clone(), part.text().await.unwrap()), (2..6, "long".to_owned()));
    let unchanged = store.get("k").if_none_match(version.clone()).await.unwrap();
    assert!(matches!(unchanged, GetResult::NotModified));
    assert_eq!(store.get_many(["a", "old"]).await.len(), 2);
    for key in ["old", "never existed"] {
        assert_eq!(text(store, key).await, None);
    }
    // A range can be past the end of the tombstone.
    assert!(store.get("old").range(100..).await.unwrap().is_none());

    let error = store.put("k", "2").if_match(version).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert_eq!(text(&replica, "k").await.unwrap(), "a long value");
    assert_eq!(text(&primary, "k").await.unwrap(), "a long value");
}

#[tokio::test]
async fn silent_primary_is_replaced_after_the_timeout() {
    let Stores { faults, mirror, .. } = open().await;
    mirror.store().put("k", "1").await.unwrap();
    mirror.run().await.unwrap();
    let _silent = faults.hold(OperationKind::Get);
    assert_eq!(text(mirror.store(), "k").await.unwrap(), "1");
}

#[tokio::test]
async fn missing_key_in_primary_is_not_read_from_a_replica() {
    let Stores { primary, mirror, .. } = open().await;
    mirror.store().put("k", "1").await.unwrap();
    mirror.run().await.unwrap();
    primary.delete("k").await.unwrap();
    assert_eq!(text(mirror.store(), "k").await, None);
}

#[tokio::test]
async fn incomplete_replica_does_not_hide_keys() {
    let Stores { primary, faults, mirror, .. } = open().await;
    primary.put("existing", "1").await.unwrap();
    mirror.store().put("k", "1").await.unwrap();
    mirror.store().flush().await.unwrap();
    faults.set_disconnected(true);
    assert_eq!(text(mirror.store(), "k").await.unwrap(), "1");
    assert_eq!(mirror.store().get("existing").await.unwrap_err().kind(), ErrorKind::Unavailable);
    assert_eq!(mirror.store().list("").all().await.unwrap_err().kind(), ErrorKind::Unavailable);
}

#[tokio::test]
async fn primary_is_asked_again_after_a_pause() {
    let Stores { primary, faults, clock, mirror, .. } = open().await;
    mirror.store().put("k", "old").await.unwrap();
    mirror.run().await.unwrap();
    primary.put("k", "new").await.unwrap();
    faults.set_disconnected(true);
    for _ in 0..5 {
        assert_eq!(text(mirror.store(), "k").await.unwrap(), "old");
    }
    faults.set_disconnected(false);
    clock.advance(Duration::from_secs(4));
    assert_eq!(text(mirror.store(), "k").await.unwrap(), "old");
    clock.advance(Duration::from_secs(1));
    assert_eq!(text(mirror.store(), "k").await.unwrap(), "new");
}

#[tokio::test]
async fn interrupted_body_is_continued_from_the_same_version() {
    let Stores { faults, mirror, .. } = open().await;
    let store = mirror.store();
    store.put("k", "0123456789").await.unwrap();
    mirror.run().await.unwrap();
    faults.next(OperationKind::Get, Fault::TruncateBody);
    assert_eq!(text(store, "k").await.unwrap(), "0123456789");
    assert_eq!(faults.injected().truncated_bodies, 1);

    faults.next(OperationKind::Get, Fault::TruncateBody);
    let object = store.get("k").await.unwrap().unwrap();
    // All stores have another version now.
    store.put("k", "abcdefghij").await.unwrap();
    mirror.run().await.unwrap();
    assert_eq!(object.text().await.unwrap_err().kind(), ErrorKind::Unavailable);
}

#[tokio::test]
async fn interrupted_list_is_continued_from_a_replica() {
    let Stores { faults, mirror, .. } = open().await;
    for index in 10..60 {
        mirror.store().put(index.to_string(), "v").await.unwrap();
    }
    mirror.run().await.unwrap();
    let expected = mirror.store().list("").all().await.unwrap();
    faults.next(OperationKind::List, Fault::LoseReply);
    assert_eq!(mirror.store().list("").all().await.unwrap(), expected);
    assert_eq!(expected.len(), 50);
}

#[tokio::test]
async fn failover_removes_the_guarantee_of_current_reads() {
    let Stores { mirror, .. } = open().await;
    let capabilities = mirror.store().capabilities();
    assert!(!capabilities.supports(Capability::Linearizable) && !capabilities.supports(Capability::Watch));
    assert!(capabilities.supports(Capability::ConditionalPut));
}
