//! The log events for throttled and lost requests.

use leasehold_fault_proxy::{ErrorResponse, Fault, RequestMatcher};
use leasehold_testkit::CapturedLog;

use crate::support::{SECRET_ACCESS_KEY, TestServer};

#[tokio::test]
async fn throttling_and_lost_response_are_logged() {
    let log = CapturedLog::start(tracing::Level::INFO);
    let server = TestServer::start().await;
    let faults = [Fault::Reject(ErrorResponse::slow_down()), Fault::LoseReply];
    server.proxy.script(RequestMatcher::method("PUT"), faults);
    server.store().await.put("k", "the value").if_absent().await.unwrap();

    let text = log.text();
    let lines: Vec<&str> = text.lines().filter(|line| line.contains("leasehold_s3::")).collect();
    let expected = [
        &["WARN", "lower request rate", "attempt=1", "delay="][..],
        &["INFO", "resolved", "key=\"k\"", "outcome=\"applied\""],
    ];
    assert_eq!(lines.len(), expected.len(), "{text}");
    for (line, words) in lines.iter().zip(expected) {
        assert!(words.iter().all(|word| line.contains(word)), "{line} lacks one of {words:?}");
    }
    assert!(!text.contains(SECRET_ACCESS_KEY) && !text.contains("the value"), "{text}");
}
