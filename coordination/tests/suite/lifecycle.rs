//! Acquiring, releasing and transferring leases, and the cost of each.

use crate::support::*;
use leasehold_coordination::{EndReason, LeaseState, Node};
use leasehold_core::ErrorKind;

#[tokio::test]
async fn acquire_and_release_have_documented_cost() {
    let (probe, _clock, _store, leases) = world("a").await;

    let lease = take(&leases, "nightly").await;
    assert_eq!(probe.take(), RequestCounts { gets: 1, puts: 1, ..RequestCounts::default() }, "cold");
    assert_eq!(lease.token().get(), 1);

    lease.release().await.unwrap();
    assert_eq!(probe.take(), RequestCounts { puts: 1, ..RequestCounts::default() }, "release");

    let lease = take(&leases, "nightly").await;
    assert_eq!(probe.take(), RequestCounts { puts: 1, ..RequestCounts::default() }, "warm");
    assert_eq!(lease.token().get(), 2);
}

#[tokio::test]
async fn held_lease_is_not_granted_to_a_restart_of_its_node() {
    let (_probe, _clock, store, first) = world("a").await;
    let held = take(&first, "nightly").await;
    for leases in [&connect(&store, "b").await, &connect(&store, "a").await, &first] {
        assert!(leases.acquire("nightly").try_now().await.unwrap().is_none());
    }
    held.release().await.unwrap();
    let second = take(&connect(&store, "a").await, "nightly").await;
    assert_eq!(second.token().get(), 2);
}

#[tokio::test]
async fn released_lease_keeps_its_record() {
    let (_probe, _clock, store, leases) = world("a").await;
    assert!(leases.observe("nightly").await.unwrap().is_none());
    take(&leases, "nightly").await.release().await.unwrap();
    let view = leases.observe("nightly").await.unwrap().expect("the record stays");
    assert_eq!((view.token.get(), view.state, view.holder), (1, LeaseState::Released, leases.node().clone()));
    assert!(store.head("_locks/nightly").await.unwrap().is_some());
}

#[tokio::test]
async fn release_ends_the_lease_immediately() {
    let (_probe, _clock, _store, leases) = world("a").await;
    let lease = take(&leases, "nightly").await;
    let ended = lease.ended();
    assert!(lease.is_valid());
    lease.release().await.unwrap();
    assert_eq!(ended.await, EndReason::Released);
}

#[tokio::test]
async fn dropped_lease_is_released() {
    let (probe, _clock, _store, leases) = world("a").await;
    let lease = take(&leases, "nightly").await;
    probe.take();
    drop(lease);
    probe.until(|counts| counts.puts == 1).await;
    let view = leases.observe("nightly").await.unwrap().unwrap();
    assert_eq!(view.state, LeaseState::Released);
}

#[tokio::test]
async fn transferred_lease_is_reserved_until_it_expires() {
    let (_probe, clock, store, a) = world("a").await;
    let (b, c) = (connect(&store, "b").await, connect(&store, "c").await);
    take(&a, "nightly").await.transfer_to("b").await.unwrap();
    assert!(c.acquire("nightly").try_now().await.unwrap().is_none(), "reserved for b");
    let lease = take(&b, "nightly").await;
    assert_eq!(lease.token().get(), 2);

    lease.transfer_to("gone").await.unwrap();
    assert!(c.acquire("nightly").try_now().await.unwrap().is_none(), "reserved for gone");
    clock.advance(TTL * 2);
    let lease = take(&c, "nightly").await;
    assert_eq!(lease.token().get(), 3);
}

#[tokio::test]
async fn lease_invalid_name_is_rejected_without_requests() {
    let (probe, _clock, _store, leases) = world("a").await;
    let long = "n".repeat(129);
    for name in ["", ".preflight/x", "a//b", "../x", "a\n", long.as_str()] {
        assert_eq!(leases.acquire(name).await.unwrap_err().kind(), ErrorKind::InvalidInput, "{name:?}");
        assert_eq!(leases.observe(name).await.unwrap_err().kind(), ErrorKind::InvalidInput, "{name:?}");
    }
    assert!(Node::new("a/b").is_err());
    let lease = take(&leases, "x").await;
    assert_eq!(lease.transfer_to("a/b").await.unwrap_err().kind(), ErrorKind::InvalidInput);
    assert_eq!(probe.take().unconditional, 0);
}

#[tokio::test]
async fn record_of_another_program_is_not_changed() {
    let (_probe, _clock, store, leases) = world("a").await;
    for (text, kind, says) in [
        ("hello", ErrorKind::Corrupt, "not a lease record"),
        (r#"{"format":2}"#, ErrorKind::InvalidInput, "upgrade"),
    ] {
        store.put(leasehold_core::Key::new("_locks/nightly").unwrap(), text).await.unwrap();
        let error = leases.acquire("nightly").await.unwrap_err();
        assert_eq!(error.kind(), kind);
        assert!(error.to_string().contains("_locks/nightly") && error.to_string().contains(says), "{error}");
        let stored = store.get("_locks/nightly").await.unwrap().unwrap().text().await.unwrap();
        assert_eq!(stored, text, "unchanged");
    }
}
