//! Closing the session of a process. The clock stands still, so no renewal is in flight.

use leasehold_coordination::{Locks, Node, Wait};
use leasehold_core::{Capability, ErrorKind, Store};
use leasehold_layers::{Fault, FaultInjection, OperationKind};

use crate::support::{ManualClock, Probe, RequestCounts, store};

async fn connect(store: &Store) -> Locks {
    Locks::connect(store.clone(), Node::new("node").unwrap()).await.unwrap()
}

async fn sessions(store: &Store) -> usize {
    store.list("_locks/.sessions/").await.unwrap().len()
}

#[tokio::test]
async fn close_without_locks_needs_one_delete() {
    for probe in [Probe::new(), Probe::without(Capability::ConditionalDelete)] {
        let store = store(&probe, &ManualClock::default());
        let locks = connect(&store).await;
        locks.exclusive("l").await.unwrap().release().await.unwrap();
        probe.take();
        locks.close().await.unwrap();
        assert_eq!(probe.take(), RequestCounts { other: 1, ..RequestCounts::default() });
        assert_eq!(sessions(&store).await, 0);
    }
}

#[tokio::test]
async fn close_with_lost_delete_or_reply_succeeds() {
    for fault in [Fault::LoseRequest, Fault::LoseReply] {
        let faults = FaultInjection::new();
        let store = store(&Probe::new(), &ManualClock::default()).layer(faults.clone());
        let locks = connect(&store).await;
        faults.next(OperationKind::Delete, fault);
        locks.close().await.unwrap();
        assert_eq!(sessions(&store).await, 0);
    }
}

#[tokio::test]
async fn close_of_a_broken_session_is_fenced() {
    for probe in [Probe::new(), Probe::without(Capability::ConditionalDelete)] {
        let store = store(&probe, &ManualClock::default());
        let (holder, operator) = (connect(&store).await, connect(&store).await);
        let _lock = holder.exclusive("l").await.unwrap();
        operator.break_lock("l", Wait::Try).await.unwrap();
        assert_eq!(holder.close().await.unwrap_err().kind(), ErrorKind::Fenced);
    }
}
