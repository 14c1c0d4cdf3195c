//! A run on a shared store deletes its values, or names those that remain.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use futures_util::FutureExt;
use leasehold_conformance::{Effort, Options, Outcome, Subject, run, run_each, run_until};
use leasehold_core::{Error, ErrorKind, Store};
use leasehold_layers::{FaultInjection, OperationKind};
use leasehold_memory::Memory;

use crate::altered::Altered;

fn options() -> Options {
    Options::default().effort(Effort::Light).timeout(Duration::from_secs(300))
}

async fn keys(store: &Store) -> Vec<String> {
    store
        .list("")
        .all()
        .await
        .expect("the store is in memory")
        .iter()
        .map(|entry| entry.key.to_string())
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn keys_that_lists_omit_are_deleted() {
    let store = Store::new(Memory::new());
    store.put("mine", "v").await.unwrap();
    let subject =
        Subject::shared(Altered { has_empty_lists: true, ..Altered::NOTHING }.add_to(store.clone()));
    let report = run(&subject, &options().filter("C10").jobs(4)).await;
    assert_eq!(keys(&store).await, ["mine"]);
    assert_eq!((report.cleanup_error, report.remaining_keys), (None, vec![]));
}

#[tokio::test]
async fn failed_cleanup_names_the_keys_and_breaks_no_promise() {
    let store = Store::new(Memory::new());
    let faults = FaultInjection::new().lose_request(1.0).only([OperationKind::Delete]);
    let subject = Subject::shared(store.clone().layer(faults));
    let report = run(&subject, &options().filter("put_empty_value_creates_the_key")).await;
    assert_eq!(report.cases[0].outcome, Outcome::Passed);
    assert!(report.cleanup_error.is_some() && !report.passed(), "{report}");
    assert_eq!((report.remaining_keys.len(), &report.remaining_keys), (1, &keys(&store).await));
}

#[tokio::test]
async fn interrupted_run_deletes_its_values() {
    let (store, faults) = (Store::new(Memory::new()), FaultInjection::new());
    let gate = faults.hold_reply(OperationKind::Put);
    let stop = async {
        gate.arrived().await;
        assert_eq!(keys(&store).await.len(), 1);
        gate.open();
    };
    let subject = Subject::shared(store.clone().layer(faults));
    let report = run_until(&subject, &options(), stop, |_, _| {}, |_| {}).await;
    assert_eq!(report.stopped.as_deref(), Some("the run was interrupted"));
    assert_eq!(report.counts().undecided, report.cases.len(), "{report}");
    assert_eq!(keys(&store).await, [""; 0]);
}

#[tokio::test]
async fn late_write_of_a_passed_case_is_deleted() {
    static TIMED_OUT: parking_lot::Mutex<Option<String>> = parking_lot::Mutex::new(None);
    static IS_FIRST: AtomicBool = AtomicBool::new(true);
    let put_error = |key: &str| {
        IS_FIRST.swap(false, Ordering::SeqCst).then(|| {
            *TIMED_OUT.lock() = Some(key.to_owned());
            Error::new(ErrorKind::Timeout, "no response").indeterminate()
        })
    };
    let store = Store::new(Memory::new());
    let subject = Subject::shared(Altered { put_error, ..Altered::NOTHING }.add_to(store.clone()));
    let options =
        options().filter("concurrent_put_if_absent_has_one_winner").time_budget(Duration::from_secs(300));
    // The write arrives after the first cleanup of the case.
    let apply = |_: &_| {
        let key = TIMED_OUT.lock().take().unwrap();
        let put = tokio::task::unconstrained(
            store.put(leasehold_core::Key::new(key).unwrap(), "late").into_future(),
        );
        put.now_or_never().unwrap().unwrap();
    };
    let report = run_each(&subject, &options, |_, _| {}, apply).await;
    assert_eq!((&report.cases[0].outcome, report.unsettled_writes()), (&Outcome::Passed, 1));
    assert_eq!(keys(&store).await, [""; 0]);
}
