use leasehold_core::Store;
use leasehold_memory::Memory;
use leasehold_testkit::CapturedLog;

use super::*;

/// Runs a few calls and returns what a subscriber logs about them.
async fn logged_spans(trace: Trace) -> Vec<String> {
    let log = CapturedLog::start(tracing::Level::DEBUG);
    let store = Store::new(Memory::new()).layer(trace);
    store.put("users/7", "secret value").await.unwrap();
    store.put("users/7", "secret value").if_absent().await.unwrap_err();
    store.list("").await.unwrap();
    assert!(store.put_many([("a", "secret value"), ("b", "secret value")]).await.iter().all(Result::is_ok));
    log.text().lines().map(str::to_owned).collect()
}

#[tokio::test]
async fn span_contains_operation_key_and_error() {
    let lines = logged_spans(Trace::new()).await;
    let expected = [
        &["db.operation.name=\"put\"", "leasehold.key=\"users/7\"", "db.namespace=\"mem:\""][..],
        &["error.type=conflict", "leasehold.indeterminate=false"],
        &["db.operation.name=\"list\"", "otel.name=\"list\"", "otel.kind=\"client\""],
        &["db.operation.name=\"batch\"", "db.operation.batch.size=2"],
    ];
    assert_eq!(lines.len(), expected.len(), "{lines:?}");
    for (line, expected) in lines.iter().zip(expected) {
        assert!(expected.iter().all(|part| line.contains(part)), "{line} lacks one of {expected:?}");
        assert!(!line.contains("secret"), "{line}");
        assert!(!line.contains("otel.status_code"), "{line}");
    }
}

#[tokio::test]
async fn span_of_a_failed_call_has_the_status_error() {
    let log = CapturedLog::start(tracing::Level::DEBUG);
    Store::new(Memory::new()).layer(crate::ReadOnly).layer(Trace::new()).delete("k").await.unwrap_err();
    assert!(log.text().contains("otel.status_code=\"ERROR\""), "{}", log.text());
}

#[tokio::test]
async fn span_without_keys_contains_no_key() {
    assert!(logged_spans(Trace::new().without_keys()).await.iter().all(|line| !line.contains("users")));
}
