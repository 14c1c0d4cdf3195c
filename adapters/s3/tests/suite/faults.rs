//! Writes during network faults: lost responses, delayed requests and wrong responses.
//!
//! Every acknowledged write must be in the store exactly once, and no failed write may be there.

use std::{collections::HashMap, sync::Arc, time::Duration};

use leasehold_conformance::Effort;
use leasehold_core::{Change, Clock as _, Environment, ErrorKind, Store, SystemClock};
use leasehold_fault_proxy::{ErrorResponse, Fault, FaultProxy, Gate, Rates, RequestMatcher, Until};
use leasehold_testkit::{SameNumber, TestClock};

use crate::support::{TestServer, bucket};

const CLIENTS: usize = 6;

/// Returns the number of writes of each client. With fewer than 15, a run could have no fault.
fn rounds() -> usize {
    Effort::from_environment().rounds(60).max(15)
}

/// The result that a client received for a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WriteResult {
    Applied,
    Failed,
    Unknown,
}

/// Lets several clients append lines to one value with compare-and-swap, while the proxy injects
/// faults. Then compares the value with the results of all writes.
async fn check_appends(name: &str, rates: Rates) {
    let server = TestServer::start().await;
    server.direct_store().await.put("log", "").await.unwrap();
    server.proxy.random(7, rates);
    let clients: Vec<_> = (0..CLIENTS)
        .map(|client| {
            // Each client has its own connections.
            let builder = server.builder().timeout(Duration::from_millis(150));
            tokio::spawn(async move { append_lines(Store::new(builder.await.unwrap()), client).await })
        })
        .collect();
    let mut results = HashMap::new();
    for client in clients {
        results.extend(client.await.unwrap());
    }
    server.proxy.clear_faults();
    // Delayed copies of requests must arrive before the value is read.
    server.proxy.idle().await;

    let log = server.direct_store().await.get("log").await.unwrap().unwrap().text().await.unwrap();
    let mut lines: HashMap<&str, usize> = HashMap::new();
    for line in log.lines() {
        *lines.entry(line).or_default() += 1;
    }
    let count = |expected| results.values().filter(|result| **result == expected).count();
    let (mut unknown_applied, mut unknown_not_applied) = (0, 0);
    for (line, result) in &results {
        match (lines.remove(line.as_str()), result) {
            (Some(1), WriteResult::Applied) | (None, WriteResult::Failed) => {}
            (Some(1), WriteResult::Unknown) => unknown_applied += 1,
            (None, WriteResult::Unknown) => unknown_not_applied += 1,
            (times, result) => {
                panic!("{name}: {line} is {result:?}, but was found {times:?} times")
            }
        }
    }
    assert!(lines.is_empty(), "{name}: no client wrote {lines:?}");
    assert!(count(WriteResult::Applied) > 0, "{name}: no write was applied");
    println!(
        "{name}: {} applied, {} unknown ({unknown_applied} applied, {unknown_not_applied} not), {} failed, {} requests",
        count(WriteResult::Applied),
        count(WriteResult::Unknown),
        count(WriteResult::Failed),
        server.proxy.count()
    );
}

/// Appends one line in each round, with a new text for each attempt. Returns the result of each
/// line.
async fn append_lines(store: Store, client: usize) -> Vec<(String, WriteResult)> {
    let mut results = Vec::new();
    for round in 0..rounds() {
        for attempt in 1..=50 {
            let line = format!("{client}-{round}-{attempt}");
            let result = append(&store, &line).await;
            results.push((line, result));
            if result != WriteResult::Failed {
                break;
            }
        }
    }
    results
}

async fn append(store: &Store, line: &str) -> WriteResult {
    let Ok(Some(object)) = store.get("log").await else { return WriteResult::Failed };
    let version = object.version().clone();
    let Ok(text) = object.text().await else { return WriteResult::Failed };
    match store.put("log", format!("{text}{line}\n")).if_match(version).await {
        Ok(_) => WriteResult::Applied,
        Err(error) if error.is_indeterminate() => WriteResult::Unknown,
        Err(_) => WriteResult::Failed,
    }
}

/// Defines a test of [`check_appends`] for each kind of fault.
macro_rules! append_tests {
    ($($test:ident: $rates:expr;)*) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $test() {
            check_appends(stringify!($test), $rates).await;
        }
    )*};
}

/// Faults only for writes, with a short delay for held messages.
fn write_faults() -> Rates {
    Rates { when: RequestMatcher::method("PUT"), max_hold: Duration::from_millis(300), ..Rates::default() }
}

append_tests! {
    appends_with_lost_responses_are_exact: Rates { lose_reply: 0.2, ..write_faults() };
    appends_with_delayed_requests_are_exact: Rates { hold_request: 0.2, ..write_faults() };
    appends_with_delayed_responses_are_exact: Rates { hold_reply: 0.2, ..write_faults() };
    appends_with_error_responses_are_exact: Rates { answer: 0.3, ..write_faults() };
    // The server applies the write, but the client receives an error.
    appends_with_errors_after_the_write_are_exact: Rates { answer_applied: 0.2, ..write_faults() };
    appends_with_throttling_after_the_write_are_exact: Rates {
        answer_applied: 0.2,
        answers_applied: vec![
            ErrorResponse::internal_error(),
            ErrorResponse::slow_down(),
            ErrorResponse::unavailable(),
        ],
        ..write_faults()
    };
    appends_with_truncated_responses_are_exact: Rates { truncate_reply: 0.3, ..Rates::default() };
    appends_with_truncated_requests_are_exact: Rates { cut_request: 0.2, ..write_faults() };
    appends_with_connection_resets_are_exact: Rates { reset: 0.3, ..Rates::default() };
    appends_with_duplicated_requests_are_exact: Rates { duplicate: 0.2, ..write_faults() };
    appends_with_all_faults_are_exact: Rates { max_hold: Duration::from_millis(300), ..Rates::even(0.25) };
}

/// The sums of the deltas of one or more clients.
#[derive(Default)]
struct IncrementTotals {
    applied: i64,
    /// Increments with an unknown outcome and a positive delta.
    unknown_up: i64,
    /// Increments with an unknown outcome and a negative delta.
    unknown_down: i64,
}

/// Lets several clients add to one counter during faults. `delta` returns the delta of each client.
/// Then compares the counter with the results.
async fn check_increments(server: TestServer, seed: u64, fault_rate: f64, delta: fn(usize) -> i64) {
    let rates = Rates { max_hold: Duration::from_millis(300), ..Rates::even(fault_rate) };
    server.proxy.random(seed, Rates { when: RequestMatcher::any(), ..rates });
    let clients: Vec<_> = (0..CLIENTS)
        .map(|client| {
            let builder = server.builder().timeout(Duration::from_millis(150));
            tokio::spawn(async move {
                let store = Store::new(builder.await.unwrap());
                let delta = delta(client);
                let mut totals = IncrementTotals::default();
                for _ in 0..rounds() {
                    match store.increment("n", delta).await {
                        Ok(_) => totals.applied += delta,
                        Err(error) if error.is_indeterminate() && delta > 0 => totals.unknown_up += delta,
                        Err(error) if error.is_indeterminate() => totals.unknown_down -= delta,
                        Err(_) => {}
                    }
                }
                totals
            })
        })
        .collect();
    let mut totals = IncrementTotals::default();
    for client in clients {
        let client = client.await.unwrap();
        totals.applied += client.applied;
        totals.unknown_up += client.unknown_up;
        totals.unknown_down += client.unknown_down;
    }
    server.proxy.clear_faults();
    server.proxy.idle().await;
    let sum = server.direct_store().await.increment("n", 0).await.unwrap();
    let IncrementTotals { applied, unknown_up, unknown_down } = totals;
    let summary = format!("{applied} applied, {unknown_up} up and {unknown_down} down unknown, sum {sum}");
    println!("{summary}, {} requests", server.proxy.count());
    assert!((applied - unknown_down..=applied + unknown_up).contains(&sum), "{summary}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn increments_during_faults_are_applied_once() {
    check_increments(TestServer::start().await, 11, 0.15, |_| 1).await;
}

/// The counter returns to earlier numbers, but must not return to earlier ETags.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn increments_up_and_down_are_applied_once() {
    let server = TestServer::start_with_content_etags().await;
    check_increments(server, 13, 0.1, |client| if client % 2 == 0 { 1 } else { -1 }).await;
}

#[tokio::test]
async fn delayed_increment_fails_if_counter_returned_to_its_number() {
    let server = TestServer::start_with_content_etags().await;
    let (store, direct_store) = (server.store().await, server.direct_store().await);
    direct_store.increment("n", 5).await.unwrap();
    let gate = Gate::new();
    server.proxy.script(RequestMatcher::method("PUT"), [Fault::HoldRequest(Until::Gate(gate.clone()))]);
    assert_eq!(store.increment("n", 1).await.unwrap(), 6);
    assert_eq!(count_puts(&server.proxy), 2, "the second copy was applied, and the first one is delayed");
    assert_eq!(direct_store.increment("n", -1).await.unwrap(), 5);
    gate.open();
    server.proxy.idle().await;
    assert_eq!(direct_store.increment("n", 0).await.unwrap(), 5);
}

#[tokio::test]
async fn throttled_increment_fails_after_few_requests() {
    let server = TestServer::start().await;
    let store = server.store().await;
    store.increment("n", 1).await.unwrap();
    server.proxy.always(RequestMatcher::method("PUT"), Fault::Reject(ErrorResponse::slow_down()));
    let error = store.increment("n", 1).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Throttled, "{error}");
    assert!(count_puts(&server.proxy) <= 20, "{} requests", count_puts(&server.proxy));
}

/// Starts a server whose first `PUT` requests have these faults.
async fn start_with_put_faults(faults: impl IntoIterator<Item = Fault>) -> (TestServer, Store) {
    let server = TestServer::start().await;
    server.proxy.script(RequestMatcher::method("PUT"), faults);
    let store = server.store().await;
    (server, store)
}

fn count_puts(proxy: &FaultProxy) -> usize {
    proxy.count_of(&RequestMatcher::method("PUT"))
}

#[tokio::test]
async fn conditional_put_with_lost_response_succeeds() {
    let (server, store) = start_with_put_faults([Fault::LoseReply]).await;
    let version = store.put("k", "v").if_absent().await.unwrap();
    assert_eq!(count_puts(&server.proxy), 1);
    assert_eq!(store.head("k").await.unwrap().unwrap().version, version);
}

#[tokio::test]
async fn put_with_lost_response_succeeds() {
    let (server, store) = start_with_put_faults([Fault::LoseReply]).await;
    store.put("k", "v").await.unwrap();
    assert_eq!(count_puts(&server.proxy), 1);
}

#[tokio::test]
async fn conditional_put_with_lost_request_is_sent_again() {
    let (server, store) = start_with_put_faults([Fault::Reset]).await;
    store.put("k", "v").if_absent().await.unwrap();
    assert_eq!(count_puts(&server.proxy), 2);
}

/// A second copy could overwrite a newer value.
#[tokio::test]
async fn put_with_delayed_request_is_not_sent_again() {
    let gate = Gate::new();
    let (server, store) = start_with_put_faults([Fault::HoldRequest(Until::Gate(gate.clone()))]).await;
    let error = store.put("k", "delayed").await.unwrap_err();
    assert!(error.is_indeterminate() && !error.is_retryable(), "{error}");
    assert_eq!((error.kind(), count_puts(&server.proxy)), (ErrorKind::Timeout, 1));
    gate.open();
    server.proxy.idle().await;
    let value = server.direct_store().await.get("k").await.unwrap().unwrap().text().await.unwrap();
    assert_eq!(value, "delayed");
}

#[tokio::test]
async fn delayed_copy_of_conditional_put_is_rejected() {
    let gate = Gate::new();
    let (server, store) = start_with_put_faults([Fault::HoldRequest(Until::Gate(gate.clone()))]).await;
    let version = store.put("k", "first").if_absent().await.unwrap();
    let direct_store = server.direct_store().await;
    direct_store.put("k", "second").if_match(version).await.unwrap();
    gate.open();
    server.proxy.idle().await;
    assert_eq!(direct_store.get("k").await.unwrap().unwrap().text().await.unwrap(), "second");
}

#[tokio::test]
async fn replaced_put_with_lost_response_is_indeterminate() {
    let gate = Gate::new();
    let (server, store) = start_with_put_faults([Fault::HoldReply(Until::Gate(gate.clone()))]).await;
    let store = Arc::new(store);
    let put = tokio::spawn({
        let store = store.clone();
        async move { store.put("k", "first").if_absent().await }
    });
    // The server has applied the write when the proxy holds its response.
    gate.arrived(1).await;
    server.direct_store().await.put("k", "second").await.unwrap();
    let error = put.await.unwrap().unwrap_err();
    assert!(error.is_conflict() && error.is_indeterminate() && !error.is_retryable(), "{error}");
    gate.open();
}

/// A proxy that sends a put again returns only the failed precondition of the second copy.
#[tokio::test]
async fn update_that_a_proxy_repeats_is_applied_once() {
    let (server, store) =
        start_with_put_faults([Fault::ReplaceReply(ErrorResponse::precondition_failed())]).await;
    let (gate, other) = (Gate::new(), server.direct_store().await);
    server.proxy.script(RequestMatcher::method("HEAD"), [Fault::HoldRequest(Until::Gate(gate.clone()))]);
    let add = |number: u32| move |sum: Option<u32>| Change::Put(sum.unwrap_or(0) + number);
    let others = async {
        gate.arrived(1).await;
        other.update_json("sum", add(10)).await.unwrap();
        // A writer that knows the version needs no read.
        let version = other.head("sum").await.unwrap().unwrap().version;
        let version = other.put("sum", "111").if_match(version).await.unwrap();
        other.put("sum", "1111").if_match(version).await.unwrap();
        gate.open();
    };
    tokio::join!(store.update_json("sum", add(1)), others).0.unwrap();
    assert_eq!(other.get("sum").await.unwrap().unwrap().text().await.unwrap(), "1111");
}

#[tokio::test]
async fn conditional_put_with_status_409_is_sent_again() {
    let conflict = || Fault::Reject(ErrorResponse::conflict());
    let (server, store) = start_with_put_faults([conflict(), conflict()]).await;
    store.put("k", "v").if_absent().await.unwrap();
    assert_eq!(count_puts(&server.proxy), 3);
}

#[tokio::test]
async fn applied_put_with_error_response_succeeds() {
    for response in [
        ErrorResponse::slow_down(),
        ErrorResponse::conflict(),
        ErrorResponse::precondition_failed(),
        ErrorResponse::internal_error(),
    ] {
        let (_server, store) = start_with_put_faults([Fault::ReplaceReply(response)]).await;
        let version = store.put("k", "v").if_absent().await.unwrap();
        assert_eq!(store.head("k").await.unwrap().unwrap().version, version);
    }
}

/// Some servers respond with status 404 to `If-Match` for a missing key.
#[tokio::test]
async fn put_if_match_of_missing_key_conflicts() {
    let server = TestServer::start().await;
    let store = server.store().await;
    let version = store.put("k", "v").await.unwrap();
    store.delete("k").await.unwrap();
    let error = store.put("k", "w").if_match(version).await.unwrap_err();
    assert!(error.is_lost_race(), "{error}");
}

#[tokio::test]
async fn throttled_put_is_sent_again_until_attempts_end() {
    let throttled = vec![Fault::Reject(ErrorResponse::too_many_requests()); 3];
    let (server, store) = start_with_put_faults(throttled).await;
    store.put("k", "v").if_absent().await.unwrap();
    assert_eq!(count_puts(&server.proxy), 4);

    server.proxy.always(RequestMatcher::method("PUT"), Fault::Reject(ErrorResponse::slow_down()));
    let error = store.put("k", "w").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Throttled, "{error}");
    assert!(!error.is_conflict() && error.is_retryable());
}

/// Returns a clock that ends the faults of `server` after a second of delays, which take no time.
fn outage_clock(server: Arc<TestServer>) -> TestClock {
    let clock = TestClock::manual().with_wall(|_| SystemClock.wall());
    clock.clone().with_sleep(move |duration| {
        clock.advance(duration);
        if clock.monotonic() >= Duration::from_secs(1) {
            server.proxy.clear_faults();
        }
        Box::pin(std::future::ready(()))
    })
}

#[tokio::test]
async fn calls_succeed_after_one_second_of_throttling() {
    let server = Arc::new(TestServer::start().await);
    server.direct_store().await.put("old", "v").await.unwrap();
    for response in [ErrorResponse::slow_down(), ErrorResponse::unavailable().without_body()] {
        for call in ["put", "put if absent", "get", "head", "list", "delete"] {
            let clock = outage_clock(server.clone());
            let environment = Environment { clock: Arc::new(clock), random: Arc::new(SameNumber(0)) };
            // The default delays, unlike those of `TestServer::builder`.
            let store = Store::new(bucket(server.proxy.url()).environment(environment).await.unwrap());
            server.proxy.always(RequestMatcher::any(), Fault::Reject(response.clone()));
            let result = match call {
                "put" => store.put("k", "v").await.map(drop),
                "put if absent" => store.put(format!("{response:?}"), "v").if_absent().await.map(drop),
                "get" => store.get("old").await.map(drop),
                "head" => store.head("old").await.map(drop),
                "list" => store.list("").await.map(drop),
                _ => store.delete("k").await,
            };
            assert!(result.is_ok(), "{call} after {response:?}: {result:?}");
        }
    }
}

/// A small value is requested again. A large one is already streamed to the caller.
#[tokio::test]
async fn truncated_value_is_never_returned() {
    let server = TestServer::start().await;
    let direct_store = server.direct_store().await;
    direct_store.put("small", vec![7u8; 10_000]).await.unwrap();
    direct_store.put("large", vec![7u8; 3 << 20]).await.unwrap();
    let store = server.store().await;
    server.proxy.script(RequestMatcher::method("GET"), [Fault::TruncateReply { bytes: 100 }]);
    assert_eq!(store.get("small").await.unwrap().unwrap().bytes().await.unwrap().len(), 10_000);
    server.proxy.script(RequestMatcher::method("GET"), [Fault::TruncateReply { bytes: 1 << 20 }]);
    assert_eq!(store.get("large").await.unwrap().unwrap().bytes().await.unwrap().len(), 3 << 20);
}

#[tokio::test]
async fn completed_upload_with_lost_response_succeeds() {
    let server = TestServer::start().await;
    let store = server.store().await;
    let completion = RequestMatcher::method("POST").query_contains("uploadId=");
    server.proxy.script(completion.clone(), [Fault::LoseReply]);
    let version = store.put("k", vec![1u8; 20 << 20]).await.unwrap();
    assert_eq!(store.head("k").await.unwrap().unwrap().version, version);
    assert_eq!(server.proxy.count_of(&completion), 1);
}

#[tokio::test]
async fn delete_with_lost_response_is_indeterminate() {
    let server = TestServer::start().await;
    let store = server.store().await;
    let version = store.put("k", "v").await.unwrap();
    server.proxy.script(RequestMatcher::method("DELETE"), [Fault::LoseReply]);
    let error = store.delete("k").await.unwrap_err();
    // A late copy could delete a newer value.
    assert!(error.is_indeterminate() && !error.is_retryable(), "{error}");

    store.put("k", "v").await.unwrap();
    server.proxy.script(RequestMatcher::method("DELETE"), [Fault::LoseReply]);
    let error = store.delete("k").if_match(version).await.unwrap_err();
    assert!(error.is_indeterminate() && !error.is_retryable(), "{error}");
}

#[tokio::test]
async fn conditional_delete_with_lost_request_is_sent_again() {
    let server = TestServer::start().await;
    let store = server.store().await;
    let version = store.put("k", "v").await.unwrap();
    let delete = RequestMatcher::method("DELETE");
    server.proxy.script(delete.clone(), [Fault::Reset]);
    store.delete("k").if_match(version).await.unwrap();
    assert_eq!(server.proxy.count_of(&delete), 2);
    assert!(store.head("k").await.unwrap().is_none());
}

#[tokio::test]
async fn upload_reports_its_progress() {
    let server = TestServer::start().await;
    let store = server.direct_store().await;
    // The second value is sent in parts.
    for bytes in [1 << 20, 9 << 20] {
        let (sender, reports) = std::sync::mpsc::channel();
        let mut options = leasehold_core::PutOptions::default();
        options.progress = Some(leasehold_core::UploadProgress::new(move || _ = sender.send(())));
        let key = leasehold_core::Key::new("k").unwrap();
        store.adapter().put(&key, vec![7; bytes].into(), options).await.unwrap();
        assert!(reports.try_iter().count() >= bytes >> 16);
    }
}
