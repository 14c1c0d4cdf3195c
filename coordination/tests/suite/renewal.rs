//! Renewals, and the reasons why a lease ends.

use std::time::Duration;

use futures_util::FutureExt;
use leasehold_coordination::{EndReason, LeaseState, Leases, Node, Token, Ttl};
use leasehold_core::{ErrorKind, Store};
use leasehold_memory::Memory;

use crate::support::*;

#[tokio::test]
async fn lease_is_renewed_in_each_third_of_its_ttl() {
    let (probe, clock, _store, leases) = world("a").await;
    let lease = take(&leases, "nightly").await;
    let ended = lease.ended();
    probe.take();
    clock.advance_settled(TTL * 3, 1).await;
    let counts = probe.take();
    assert!((9..=13).contains(&counts.puts) && counts.gets == 0, "{counts:?}");
    assert!(lease.is_valid() && lease.remaining() > TTL / 2);
    assert!(ended.now_or_never().is_none());
}

#[tokio::test]
async fn renewal_survives_transient_errors() {
    for faults in [
        [Fault::Refused, Fault::Refused, Fault::Refused],
        [Fault::ReplyLost, Fault::ReplyLost, Fault::ReplyLost],
        [Fault::Late, Fault::Refused, Fault::ReplyLost],
        [Fault::Hangs, Fault::Late, Fault::Refused],
    ] {
        let (probe, clock, _store, leases) = world("a").await;
        let lease = take(&leases, "nightly").await;
        probe.next_puts(faults);
        clock.advance_settled(TTL * 2, 1).await;
        assert!(lease.is_valid(), "{faults:?}");
        probe.deliver().await;
        clock.advance_settled(TTL, 1).await;
        assert!(lease.is_valid(), "{faults:?}, after the late writes");
        let view = leases.observe("nightly").await.unwrap().unwrap();
        assert_eq!(view.token, lease.token());
    }
}

#[tokio::test]
async fn renewal_error_remains_until_a_renewal_succeeds() {
    let (probe, clock, _store, leases) = world("a").await;
    let lease = take(&leases, "nightly").await;
    clock.advance_settled(TTL / 2, 1).await;
    assert!(lease.renewal_error().is_none());
    probe.all_puts(Some(Fault::Refused));
    clock.advance_settled(TTL / 2, 1).await;
    assert_eq!(lease.renewal_error().unwrap().kind(), ErrorKind::Unavailable);
    probe.all_puts(None);
    clock.advance_settled(TTL / 3, 1).await;
    assert!(lease.is_valid() && lease.renewal_error().is_none());
    probe.all_puts(Some(Fault::Refused));
    clock.advance_settled(TTL / 2, 1).await;
    clock.advance(TTL);
    assert_eq!(lease.ended().await, EndReason::Expired);
    assert_eq!(lease.renewal_error().unwrap().kind(), ErrorKind::Unavailable);
}

#[tokio::test]
async fn lease_on_a_hanging_store_ends_exactly_at_its_expiry() {
    let (probe, clock, _store, leases) = world("a").await;
    let lease = take(&leases, "nightly").await;
    let ended = tokio::spawn(lease.ended());
    probe.all_puts(Some(Fault::Hangs));
    clock.advance_settled(TTL * 98 / 100, 2).await;
    assert!(!ended.is_finished() && lease.is_valid());
    clock.advance(TTL * 2 / 100);
    assert_eq!(ended.await.unwrap(), EndReason::Expired);
    assert!(!lease.is_valid());
}

#[tokio::test]
async fn lease_ends_when_another_token_is_stored() {
    let (_probe, clock, store, leases) = world("a").await;
    let lease = take(&leases, "nightly").await;
    let text = store.get("_locks/nightly").await.unwrap().unwrap().text().await.unwrap();
    let other = text.replace("\"token\":1", "\"token\":99").replace("\"op_id\":\"", "\"op_id\":\"x");
    store.put(leasehold_core::Key::new("_locks/nightly").unwrap(), other).await.unwrap();
    clock.settled(1).await;
    clock.advance(TTL / 3);
    assert_eq!(lease.ended().await, EndReason::Superseded { by: Token::new(99) });
}

#[tokio::test]
async fn lease_ends_when_its_record_is_deleted() {
    let (_probe, clock, store, leases) = world("a").await;
    let lease = take(&leases, "nightly").await;
    store.delete("_locks/nightly").await.unwrap();
    clock.settled(1).await;
    clock.advance(TTL / 3);
    assert_eq!(lease.ended().await, EndReason::Removed);
}

#[tokio::test]
async fn acquire_dropped_in_flight_releases_the_lease() {
    let (probe, clock, _store, leases) = world("a").await;
    for fault in [Fault::Hangs, Fault::ReplyLost, Fault::Late] {
        probe.take();
        probe.all_puts(Some(fault));
        let mut acquire = leases.acquire("nightly").ttl(ttl()).into_future();
        assert!((&mut acquire).now_or_never().is_none(), "it waits for the store");
        probe.all_puts(None);
        drop(acquire);
        if fault == Fault::Hangs {
            // The request in flight counts as failed, so there is a pause before the next one.
            clock.settled(1).await;
            clock.advance(Duration::from_secs(1));
        }
        // The claim, its repetition with a known outcome, and the release.
        probe.until(|counts| counts.puts == 3).await;
        let view = leases.observe("nightly").await.unwrap().unwrap();
        assert_eq!(view.state, LeaseState::Released, "{fault:?}");
        assert!(probe.deliver().await.iter().all(Result::is_err));
    }
}

#[tokio::test]
async fn blocked_runtime_does_not_stop_renewals() {
    let leases = Leases::connect(Store::new(Memory::new()), Node::new("a").unwrap()).await.unwrap();
    let short = Ttl::new(Duration::from_secs(3)).unwrap();
    let lease = leases.acquire("nightly").ttl(short).try_now().await.unwrap().unwrap();
    // Blocks the only thread of this runtime for longer than the time to live.
    let (_sender, receiver) = std::sync::mpsc::channel::<()>();
    assert!(receiver.recv_timeout(Duration::from_secs(4)).is_err());
    assert!(lease.is_valid());
    lease.release().await.unwrap();
}
