//! The check that a store can carry leases.

use std::time::Duration;

use crate::support::*;
use leasehold_coordination::{Leases, Node, test_conditional_writes};
use leasehold_core::{Capability, ErrorKind, Store};
use leasehold_layers::FaultInjection;
use leasehold_memory::Memory;

async fn refusal(probe: &Probe) -> leasehold_core::Error {
    let store = store(probe, &ManualClock::default());
    Leases::connect(store, Node::new("a").unwrap()).await.unwrap_err()
}

#[tokio::test]
async fn store_without_capability_is_rejected_without_requests() {
    for capability in [Capability::Linearizable, Capability::ConditionalPut] {
        let probe = Probe::without(capability);
        let error = refusal(&probe).await;
        assert_eq!(error.kind(), ErrorKind::Unsupported(capability));
        assert!(error.to_string().contains(capability.name()), "{error}");
        assert_eq!(probe.take(), RequestCounts::default());
    }
}

#[tokio::test]
async fn store_that_ignores_conditions_is_rejected() {
    let probe = Probe::ignoring_conditions();
    let error = refusal(&probe).await;
    assert_eq!(error.kind(), ErrorKind::Unsupported(Capability::ConditionalPut));
    assert!(error.to_string().contains("does not keep conditional writes"), "{error}");
    assert!(probe.store().list("").all().await.unwrap().is_empty());
    assert!(
        refusal(&probe).await.to_string().contains("conditional"),
        "no result is stored, so the store is tested again"
    );
}

#[tokio::test]
async fn public_test_ignores_the_saved_result() {
    let (probe, _clock, store, _leases) = world("a").await;
    let keys = store.list("").all().await.unwrap().len();
    probe.take();
    test_conditional_writes(&store).await.unwrap();
    assert!(probe.take().puts >= 18);
    assert_eq!(store.list("").all().await.unwrap().len(), keys);

    // `connect` accepts this store for a reader.
    probe.all_puts(Some(Fault::Denied));
    assert_eq!(test_conditional_writes(&store).await.unwrap_err().kind(), ErrorKind::PermissionDenied);
}

#[tokio::test]
async fn public_test_names_the_fault() {
    let store = store(&Probe::ignoring_conditions(), &ManualClock::default());
    let error = test_conditional_writes(&store).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unsupported(Capability::ConditionalPut));
    assert!(error.message().contains("more than one of 8 concurrent puts"), "{error}");
}

#[tokio::test]
async fn reader_observes_but_acquires_only_after_the_test() {
    let probe = Probe::ignoring_conditions();
    // These are the writes of the first race.
    probe.next_puts([Fault::Denied; 8]);
    let leases = connect(&store(&probe, &ManualClock::default()), "a").await;
    assert_eq!(leases.observe("job").await.unwrap(), None);
    let error = leases.acquire("job").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unsupported(Capability::ConditionalPut));
}

#[tokio::test]
async fn race_without_a_winner_is_repeated_once() {
    let probe = Probe::new();
    probe.all_puts(Some(Fault::Conflict));
    let error = refusal(&probe).await;
    assert!(error.to_string().contains("none of 8 concurrent puts"), "{error}");
    probe.all_puts(None);
    // So it looks if a proxy has sent the put of the winner twice.
    probe.next_puts([Fault::Conflict; 8]);
    connect(&store(&probe, &ManualClock::default()), "a").await;
}

#[tokio::test]
async fn check_leaves_only_its_result_in_the_store() {
    let (_probe, _clock, store, _leases) = world("a").await;
    let keys: Vec<_> =
        store.list("").all().await.unwrap().into_iter().map(|entry| entry.key.to_string()).collect();
    assert_eq!(keys, ["_locks/.preflight/marker", "_locks/.preflight/result-1"]);
}

#[tokio::test]
async fn second_connect_costs_two_reads_and_a_rejected_write() {
    let (probe, _clock, store, _leases) = world("a").await;
    connect(&store, "b").await;
    assert_eq!(probe.take(), RequestCounts { gets: 1, puts: 1, other: 1, ..RequestCounts::default() });
}

#[tokio::test]
async fn interrupted_check_is_repeated_and_saved() {
    const RESULT: &str = "_locks/.preflight/result-1";
    let store = Store::new(Memory::new());
    let slow = store.clone().layer(FaultInjection::new().delay(1.0, Duration::from_millis(20)));
    let result_exists = async {
        while store.head(RESULT).await.unwrap().is_none() {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        biased;
        () = result_exists => {}
        _ = Leases::connect(slow, Node::new("a").unwrap()) => {}
    }
    Leases::connect(store.clone(), Node::new("b").unwrap()).await.unwrap();
    let result = store.get(RESULT).await.unwrap().unwrap().text().await.unwrap();
    assert!(result.contains(r#""store":"mem:""#), "{result}");
}

#[tokio::test]
async fn copied_result_is_not_trusted() {
    let (_probe, _clock, original, _leases) = world("a").await;
    let copy = Probe::ignoring_conditions();
    let copied = copy.store();
    for entry in original.list("").all().await.unwrap() {
        let value = original.get(&entry.key).await.unwrap().unwrap().bytes().await.unwrap();
        copied.put(&entry.key, value).await.unwrap();
    }
    copy.take();
    let error = refusal(&copy).await;
    assert!(error.to_string().contains("more than one of 8 concurrent puts"), "{error}");
}

#[tokio::test]
async fn replaced_server_that_ignores_conditions_is_rejected() {
    let (probe, ..) = world("a").await;
    let replaced = probe.replaced_by_server_that_ignores_conditions();
    for problem in ["must match a version that was replaced", "more than one of 8 concurrent puts"] {
        let error = refusal(&replaced).await;
        assert!(error.to_string().contains(problem), "{error}");
    }
}

#[tokio::test]
async fn failed_check_is_not_saved_as_a_result() {
    let (probe, clock) = (Probe::new(), ManualClock::default());
    probe.all_puts(Some(Fault::ReplyLost));
    let (store, node) = (store(&probe, &clock), Node::new("a").unwrap());
    let connecting = tokio::spawn(Leases::connect(store.clone(), node.clone()));
    let error = clock.advance_until(connecting, 1).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Timeout, "{error}");
    assert!(store.list("").all().await.unwrap().is_empty());
    // A short outage is retried.
    probe.all_puts(None);
    probe.next_puts([Fault::ReplyLost, Fault::Refused]);
    let connecting = tokio::spawn(Leases::connect(store.clone(), node));
    clock.advance_until(connecting, 1).await.unwrap();
}
