//! Clients that stop sending or receiving.
//!
//! The tests run with paused time, which tokio advances when all tasks wait.

use std::time::Duration;

use aws_sigv4::http_request::SignableBody;
use leasehold_core::{Limits, Store};
use leasehold_layers::{FaultInjection, OperationKind};
use leasehold_memory::Memory;
use leasehold_s3_server::SHUTDOWN_TIMEOUT;

use crate::{
    raw_http::{Connection, Request},
    support::TestServer,
};

/// Longer than all timeouts of the server.
const TEST_TIMEOUT: Duration = Duration::from_secs(1_000);

async fn with_timeout<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(TEST_TIMEOUT, work).await.expect("the server ends it")
}

#[tokio::test(start_paused = true)]
async fn request_body_without_progress_times_out() {
    let server = TestServer::new().await;
    let decoded = ("x-amz-decoded-content-length", "1000000");
    let trailer = ("x-amz-trailer", "x-amz-checksum-crc32");
    let signed = || SignableBody::Precomputed("STREAMING-AWS4-HMAC-SHA256-PAYLOAD".into());
    let hashed = || SignableBody::Precomputed("a".repeat(64));
    for (method, path, length, headers, payload, sent) in [
        ("PUT", "/bucket/small", "100", vec![], SignableBody::UnsignedPayload, "x"),
        ("PUT", "/bucket/large", "1000000", vec![], SignableBody::UnsignedPayload, "x"),
        ("PUT", "/bucket/nothing", "1000000", vec![], SignableBody::UnsignedPayload, ""),
        ("PUT", "/bucket/hashed", "1000000", vec![], hashed(), "x"),
        (
            "PUT",
            "/bucket/unsigned",
            "1000100",
            vec![decoded, trailer],
            SignableBody::StreamingUnsignedPayloadTrailer,
            "f4240\r\nx",
        ),
        (
            "PUT",
            "/bucket/signed",
            "1000100",
            vec![decoded],
            signed(),
            &format!("10000;chunk-signature={}\r\nx", "0".repeat(64)),
        ),
        ("PUT", "/new-bucket", "100", vec![], SignableBody::UnsignedPayload, "<Create"),
        ("POST", "/bucket?delete", "100", vec![], SignableBody::UnsignedPayload, "<Delete>"),
        (
            "POST",
            "/bucket?delete",
            "100",
            vec![("content-md5", "AAAAAAAAAAAAAAAAAAAAAA==")],
            SignableBody::UnsignedPayload,
            "<Delete>",
        ),
        ("POST", "/bucket/k?uploadId=x", "100", vec![], SignableBody::UnsignedPayload, ""),
    ] {
        let headers = [vec![("content-length", length)], headers].concat();
        let request = Request { method, path, headers: &headers, payload, ..Request::default() };
        let mut connection = Connection::open(&server.handle).await;
        let response = with_timeout(connection.send(&request.signed(&server.handle), sent)).await;
        response.assert_error(400, "RequestTimeout");
    }
    let entries = server.store.list("").all().await.unwrap();
    assert_eq!(entries.iter().map(|entry| entry.key.as_str()).collect::<Vec<_>>(), ["_s3/buckets/bucket"]);
}

#[tokio::test(start_paused = true)]
async fn slow_request_body_is_accepted() {
    let server = TestServer::new().await;
    let request = Request {
        method: "PUT",
        path: "/bucket/k",
        headers: &[("content-length", "9")],
        payload: SignableBody::UnsignedPayload,
        ..Request::default()
    };
    let mut connection = Connection::open(&server.handle).await;
    connection.write(request.signed(&server.handle)).await;
    for _ in 0..9 {
        // The limit is 60 s. One byte can arrive late, because only the clock is simulated.
        tokio::time::sleep(Duration::from_secs(25)).await;
        connection.write("x").await;
    }
    assert_eq!(connection.read_response().await.unwrap().status, 200);
}

#[tokio::test(start_paused = true)]
async fn response_not_read_by_client_times_out() {
    let memory = Memory::new().limits(Limits { max_value_bytes: 64 << 20, ..Limits::default() });
    let server = TestServer::with_options(Store::new(memory), |options| options.max_connections(1)).await;
    server.store.put("bucket/large", vec![0; 64 << 20]).await.unwrap();
    let mut stalled = Connection::open(&server.handle).await;
    stalled.write(Request { path: "/bucket/large", ..Request::default() }.signed(&server.handle)).await;
    // The server accepts only one connection, so it must first close the stalled one.
    let mut next = Connection::open(&server.handle).await;
    let head = Request::default().signed(&server.handle);
    assert_eq!(with_timeout(next.send(&head, "")).await.status, 200);
    assert!(stalled.read_response().await.is_none_or(|response| response.status == 200));
}

#[tokio::test]
async fn stop_aborts_writes_after_timeout() {
    let faults = FaultInjection::new();
    let server = TestServer::with_store(Store::new(Memory::new()).layer(faults.clone())).await;
    let gate = faults.hold(OperationKind::Put);
    let request = Request {
        method: "PUT",
        path: "/bucket/k",
        headers: &[("content-length", "1")],
        payload: SignableBody::UnsignedPayload,
        ..Request::default()
    };
    let mut connection = Connection::open(&server.handle).await;
    connection.write(request.signed(&server.handle) + "x").await;
    gate.arrived().await;
    tokio::time::pause();
    let start = tokio::time::Instant::now();
    with_timeout(server.handle.stop()).await;
    assert!(start.elapsed() >= SHUTDOWN_TIMEOUT && start.elapsed() < 2 * SHUTDOWN_TIMEOUT);
    gate.open();
    assert!(connection.read_response().await.is_none());
    assert!(server.store.get("bucket/k").await.unwrap().is_none());
}
