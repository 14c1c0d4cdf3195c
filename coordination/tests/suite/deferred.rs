//! Locks whose first request checks the store and opens the session.

use std::time::Duration;

use futures_util::FutureExt;
use leasehold_coordination::{Locks, Node, TokioClock, Wait};
use leasehold_core::{Capability, ErrorKind, Store};
use leasehold_layers::{FaultInjection, OperationKind};

use crate::support::{Fault, ManualClock, Probe, RequestCounts, TTL, store, world};

const UNSUITABLE: ErrorKind = ErrorKind::Unsupported(Capability::ConditionalPut);

async fn deferred(store: &Store) -> Locks {
    Locks::connect(store.clone(), Node::new("node").unwrap()).deferred().await.unwrap()
}

#[tokio::test]
async fn replaced_server_receives_no_claim() {
    let (probe, clock, ..) = world("a").await;
    let store = store(&probe.replaced_by_server_that_ignores_conditions(), &clock);
    let locks = deferred(&store).await;
    // The first request fails the single write, and the second one the whole test.
    for _ in 0..2 {
        assert_eq!(locks.exclusive("l").await.unwrap_err().kind(), UNSUITABLE);
        assert!(store.head("_locks/l").await.unwrap().is_none());
    }
}

#[tokio::test]
async fn request_without_wait_writes_only_if_the_lock_is_free() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    let store = store(&probe, &clock);
    let holder = deferred(&store).await;
    assert_eq!(probe.take(), RequestCounts::default());
    let _lock = holder.shared("l").await.unwrap();
    probe.take();
    let other = deferred(&store).await;
    assert!(other.exclusive("l").try_now().await.unwrap().is_none());
    // The result of the check and its marker, the lock, and the session of its holder.
    assert_eq!(probe.take(), RequestCounts { gets: 3, other: 1, ..RequestCounts::default() });
    assert!(other.shared("l").try_now().await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn dead_holder_is_replaced_only_after_the_check() {
    let (probe, clock) = (Probe::new(), TokioClock::new());
    let connect = async |probe: &Probe| deferred(&probe.store().with_clock(clock.clone())).await;
    let _lock = connect(&probe).await.exclusive("l").await.unwrap();
    probe.all_puts(Some(Fault::Refused));
    let replaced = connect(&probe.replaced_by_server_that_ignores_conditions()).await;
    let sound = connect(&probe.beside()).await;
    for locks in [&replaced, &sound] {
        assert!(locks.exclusive("l").try_now().await.unwrap().is_none());
    }
    tokio::time::sleep(TTL + Duration::from_secs(1)).await;
    let sessions = async || probe.store().list("_locks/.sessions/").await.unwrap().remove(0).metadata.version;
    let before = sessions().await;
    assert_eq!(replaced.break_lock("l", Wait::Try).await.unwrap_err().kind(), UNSUITABLE);
    assert_eq!(replaced.exclusive("l").try_now().await.unwrap_err().kind(), UNSUITABLE);
    assert_eq!(sessions().await, before);
    assert!(sound.exclusive("l").try_now().await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn request_dropped_while_it_opens_leaves_no_session() {
    let faults = FaultInjection::new();
    let store = Probe::new().store().with_clock(TokioClock::new()).layer(faults.clone());
    let locks = Locks::connect(store.clone(), Node::new("node").unwrap()).lazily().await.unwrap();
    let reply = faults.hold_reply(OperationKind::Put);
    assert!(locks.exclusive("l").into_future().now_or_never().is_none());
    reply.open();
    locks.close().await.unwrap();
    // A later write in the background would be too late: the process has exited.
    for _ in 0..2 {
        assert!(store.list("_locks/.sessions/").await.unwrap().is_empty());
        tokio::time::sleep(TTL).await;
    }
}
