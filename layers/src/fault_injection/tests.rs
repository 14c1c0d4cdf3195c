use std::time::Duration;

use futures_util::{FutureExt, future::join};
use leasehold_core::{
    BatchOptions, Body, Capability, ErrorKind, Key, Operation, Precondition, Store, WatchScope,
};
use leasehold_memory::Memory;
use leasehold_testkit::text;

use crate::{Fault, FaultInjection, OperationKind};

fn faulty_store() -> (FaultInjection, Store, Store) {
    let (faults, inner) = (FaultInjection::new(), Store::new(Memory::new()));
    (faults.clone(), inner.clone().layer(faults), inner)
}

#[tokio::test]
async fn put_with_lost_request_is_not_applied_and_retryable() {
    let (faults, store, inner) = faulty_store();
    faults.next(OperationKind::Put, Fault::LoseRequest);
    let error = store.put("k", "v").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert!(error.is_retryable() && !error.is_indeterminate());
    assert_eq!(text(&inner, "k").await, None);
    store.put("k", "v").await.unwrap();
}

#[tokio::test]
async fn increment_with_lost_reply_is_applied_and_indeterminate() {
    let (faults, store, inner) = faulty_store();
    faults.times(2, OperationKind::Increment, Fault::LoseReply);
    for _ in 0..2 {
        let error = store.increment("n", 1).await.unwrap_err();
        assert!(error.is_indeterminate() && !error.is_retryable(), "{error}");
        assert!(error.to_string().contains("increment \"n\" in mem:"), "{error}");
    }
    assert_eq!(text(&inner, "n").await.unwrap(), "2");
    assert_eq!(faults.injected().lost_replies, 2);
}

#[tokio::test]
async fn read_with_lost_reply_is_retryable() {
    let (faults, store, _) = faulty_store();
    for (kind, fault) in [
        (OperationKind::Get, Fault::LoseReply),
        (OperationKind::Get, Fault::ApplyLate),
        (OperationKind::Head, Fault::LoseReply),
    ] {
        faults.next(kind, fault);
    }
    for _ in 0..2 {
        let error = store.get("k").await.unwrap_err();
        assert!(error.is_retryable() && !error.is_indeterminate());
    }
    assert!(store.head("k").await.is_err());
    assert!(store.get("k").await.unwrap().is_none());
}

#[tokio::test]
async fn late_write_is_applied_on_request() {
    let (faults, store, inner) = faulty_store();
    store.put("k", "old").await.unwrap();
    faults.next(OperationKind::Put, Fault::ApplyLate);
    faults.next(OperationKind::Delete, Fault::ApplyLate);
    let error = store.put("k", "new").await.unwrap_err();
    assert_eq!((error.kind(), error.is_indeterminate()), (ErrorKind::Timeout, true));
    assert!(store.delete("other").await.unwrap_err().is_indeterminate());
    assert_eq!(text(&inner, "k").await.unwrap(), "old");
    assert_eq!(faults.late_writes(), 2);
    assert!(faults.apply_late_writes().await.iter().all(Result::is_ok));
    assert_eq!(text(&inner, "k").await.unwrap(), "new");
    assert!(faults.apply_late_writes().await.is_empty());
}

#[tokio::test]
async fn late_write_checks_condition_when_applied() {
    let (faults, store, inner) = faulty_store();
    faults.next(OperationKind::Put, Fault::ApplyLate);
    store.put("k", "late").if_absent().await.unwrap_err();
    store.put("k", "first").if_absent().await.unwrap();
    assert!(faults.apply_late_writes().await[0].as_ref().unwrap_err().is_conflict());
    assert_eq!(text(&inner, "k").await.unwrap(), "first");
}

#[tokio::test]
async fn held_call_reaches_store_after_release() {
    let (faults, store, inner) = faulty_store();
    let gate = faults.hold(OperationKind::Put);
    let test = async {
        gate.arrived().await;
        assert_eq!(text(&inner, "k").await, None);
        gate.open();
    };
    join(async { store.put("k", "v").await.unwrap() }, test).await;
    assert_eq!(text(&inner, "k").await.unwrap(), "v");
}

#[tokio::test]
async fn held_reply_returns_after_release() {
    let (faults, store, inner) = faulty_store();
    let gate = faults.hold_reply(OperationKind::Put);
    let mut put = Box::pin(async { store.put("k", "v").await });
    assert!((&mut put).now_or_never().is_none());
    assert!(gate.has_arrived());
    assert_eq!(text(&inner, "k").await.unwrap(), "v");
    gate.open();
    put.await.unwrap();
}

#[tokio::test]
async fn fault_for_key_ignores_other_keys() {
    let (faults, store, _) = faulty_store();
    faults.next_on("b", OperationKind::Put, Fault::LoseRequest).unwrap();
    store.put("a", "1").await.unwrap();
    store.put("b", "1").await.unwrap_err();
    store.put("b", "1").await.unwrap();
}

#[tokio::test]
async fn disconnected_store_fails_all_calls() {
    let (faults, store, _) = faulty_store();
    faults.set_disconnected(true);
    assert!(store.get("k").await.is_err());
    assert!(store.list("").await.is_err());
    assert!(store.get_many(["a", "b"]).await.iter().all(Result::is_err));
    faults.set_disconnected(false);
    assert!(store.get("k").await.unwrap().is_none());
}

#[tokio::test]
async fn list_with_lost_reply_fails_after_first_entry() {
    let (faults, store, _) = faulty_store();
    assert!(store.put_many([("a", "1"), ("b", "2")]).await.iter().all(Result::is_ok));
    faults.next(OperationKind::List, Fault::LoseReply);
    assert!(store.list("").await.unwrap_err().is_retryable());
    assert_eq!(store.list("").await.unwrap().len(), 2);
}

#[tokio::test]
async fn batch_faults_affect_one_entry_or_all() {
    let (faults, store, inner) = faulty_store();
    faults.next_on("b", OperationKind::Put, Fault::LoseRequest).unwrap();
    faults.next_on("c", OperationKind::Put, Fault::LoseReply).unwrap();
    let results = store.put_many([("a", "1"), ("b", "1"), ("c", "1"), ("d", "1")]).await;
    let results: Vec<_> =
        results.iter().map(|result| result.as_ref().map(drop).map_err(|e| e.is_indeterminate())).collect();
    assert_eq!(results, [Ok(()), Err(false), Err(true), Ok(())]);
    assert_eq!((text(&inner, "b").await, text(&inner, "c").await.as_deref()), (None, Some("1")));

    faults.next(OperationKind::Batch, Fault::LoseReply);
    let results = store.put_many([("x", "1"), ("y", "1")]).await;
    assert!(results.iter().all(|result| result.as_ref().is_err_and(|error| error.is_indeterminate())));
    assert!(text(&inner, "y").await.is_some());
}

#[tokio::test]
async fn atomic_batch_with_late_write_is_applied_together() {
    let (faults, store, inner) = faulty_store();
    faults.next(OperationKind::Batch, Fault::ApplyLate);
    let operations = ["a", "b"]
        .map(|key| Operation::Put(Key::new(key).unwrap(), Body::from("1"), Precondition::Absent.into()));
    let results = store.batch(operations.into(), BatchOptions::atomic()).await;
    assert!(results.iter().all(|result| result.as_ref().is_err_and(|error| error.is_indeterminate())));
    assert!(inner.list("").await.unwrap().is_empty());
    faults.apply_late_writes().await;
    assert_eq!(inner.list("").await.unwrap().len(), 2);
}

#[tokio::test]
async fn random_faults_same_seed_repeat() {
    let run = |seed| async move {
        let store = Store::new(Memory::new())
            .layer(FaultInjection::seeded(seed).lose_request(0.2).lose_reply(0.2).apply_late(0.1));
        let mut results = Vec::new();
        for _ in 0..200 {
            results.push(
                store.increment("n", 1).await.map_err(|error| (error.kind(), error.is_indeterminate())),
            );
        }
        results
    };
    let first = run(7).await;
    assert_eq!(first, run(7).await);
    assert_ne!(first, run(8).await);
    assert!(first.iter().any(Result::is_ok) && first.iter().any(Result::is_err));
}

#[tokio::test]
async fn random_faults_only_affect_selected_kinds() {
    let faults = FaultInjection::seeded(1).lose_request(1.0).only([OperationKind::Delete]);
    let store = Store::new(Memory::new()).layer(faults.clone());
    store.put("k", "v").await.unwrap();
    store.delete("k").await.unwrap_err();
    faults.clear();
    store.delete("k").await.unwrap();
}

#[tokio::test]
async fn truncated_body_keeps_size_and_fails_when_read() {
    let faults = FaultInjection::new();
    let store = Store::new(Memory::new()).layer(faults.clone());
    store.put("k", "0123456789").await.unwrap();
    faults.next(OperationKind::Get, Fault::TruncateBody);
    let object = store.get("k").await.unwrap().unwrap();
    assert_eq!(object.body.size(), Some(10));
    let error = object.bytes().await.expect_err("half of a value is not taken for the whole");
    assert!(error.kind() == ErrorKind::Unavailable && error.is_retryable(), "{error}");
    faults.next(OperationKind::Get, Fault::TruncateBody);
    assert!(store.get_many(["k"]).await.remove(0).unwrap().unwrap().bytes().await.is_err());
    assert_eq!(faults.injected().truncated_bodies, 2);
}

#[tokio::test]
async fn shuffled_list_returns_all_keys_out_of_order() {
    let faults = FaultInjection::new();
    let store = Store::new(Memory::new()).layer(faults.clone());
    assert!(store.put_many((0..25).map(|n| (format!("{n:02}"), ""))).await.iter().all(Result::is_ok));
    faults.next(OperationKind::List, Fault::ShuffleList);
    let keys: Vec<_> = store.list("").await.unwrap().into_iter().map(|entry| entry.key.to_string()).collect();
    assert_eq!((&*keys[0], &*keys[9], &*keys[24], keys.len()), ("09", "00", "20", 25));
}

#[tokio::test]
async fn delayed_calls_succeed() {
    let faults = FaultInjection::seeded(1).delay(1.0, Duration::from_micros(10));
    let store = Store::new(Memory::new()).layer(faults.clone());
    store.put("k", "v").await.unwrap();
    assert_eq!(store.list("").await.unwrap().len(), 1);
    store.put_many([("a", ""), ("b", "")]).await.into_iter().for_each(|result| drop(result.unwrap()));
    assert_eq!(faults.injected().delayed_calls, 5);
}

#[tokio::test]
async fn without_notifications_store_reports_no_changes() {
    let store = Store::new(Memory::new()).layer(FaultInjection::new().without_notifications());
    let scope = WatchScope::Key(Key::new("k").unwrap());
    assert!(!store.capabilities().supports(Capability::Watch));
    assert!(store.adapter().watch(&scope).await.unwrap().is_none());
}

#[test]
fn latency_delays_each_kind_of_call() {
    let store = Store::new(Memory::new()).layer(FaultInjection::new().latency(Duration::from_secs(3600)));
    assert!(store.put("k", "v").into_future().now_or_never().is_none());
    assert!(store.get("k").into_future().now_or_never().is_none());
    assert!(store.head("k").into_future().now_or_never().is_none());
    assert!(store.delete("k").into_future().now_or_never().is_none());
    assert!(store.list("").into_future().now_or_never().is_none());
    assert!(store.adapter().increment(&Key::new("k").unwrap(), 1).now_or_never().is_none());
    assert!(store.adapter().batch(Vec::new(), BatchOptions::default()).now_or_never().is_none());
}
