//! The effect of each fault.

use std::io::ErrorKind;
use std::time::Duration;

use leasehold_fault_proxy::{ErrorResponse, Fault, FaultProxy, Gate, MAX_BODY_BYTES, RequestMatcher, Until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::support::{Client, ObjectServer, call};

const LONG: Duration = Duration::from_secs(3_600);

/// Starts a proxy that applies `fault` to the next request.
async fn proxy_with(fault: Fault) -> (ObjectServer, FaultProxy) {
    let server = ObjectServer::start().await;
    let proxy = FaultProxy::start(server.address);
    proxy.script(RequestMatcher::any(), [fault]);
    (server, proxy)
}

/// Sends `request` and reads until the connection closes.
async fn send_raw(proxy: &FaultProxy, request: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(proxy.address()).await.unwrap();
    stream.write_all(request).await.unwrap();
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await.unwrap();
    response
}

#[tokio::test]
async fn lose_reply_request_is_applied() {
    let (server, proxy) = proxy_with(Fault::LoseReply).await;
    assert!(call(proxy.address(), "PUT", "/b/k", "one").await.unwrap_err().is_incomplete_message());
    assert_eq!(server.bodies(), ["one"]);
}

#[tokio::test]
async fn lose_reply_disconnected_client_is_applied() {
    let (server, proxy) = proxy_with(Fault::LoseReply).await;
    let put = b"PUT /b/k HTTP/1.1\r\nhost: h\r\ncontent-length: 3\r\n\r\none";
    let mut stream = TcpStream::connect(proxy.address()).await.unwrap();
    stream.write_all(put).await.unwrap();
    drop(stream);
    while proxy.count() == 0 {
        tokio::task::yield_now().await;
    }
    proxy.idle().await;
    assert_eq!(server.bodies(), ["one"]);
}

#[tokio::test]
async fn hold_request_disconnected_client_is_applied() {
    let gate = Gate::new();
    let (server, proxy) = proxy_with(Fault::HoldRequest(Until::Gate(gate.clone()))).await;
    let mut client = Client::connect(proxy.address()).await;
    tokio::select! {
        _ = client.call("PUT", "/b/k", "late") => panic!("the gate is closed"),
        () = gate.arrived(1) => {}
    }
    drop(client);
    assert_eq!(call(proxy.address(), "PUT", "/b/k", "early").await.unwrap().status, 200);
    assert_eq!(server.bodies(), ["early"]);
    gate.open();
    proxy.idle().await;
    assert_eq!(server.bodies(), ["early", "late"]);
    assert_eq!(server.object("/b/k").unwrap(), "late");
}

#[tokio::test]
async fn hold_request_waiting_client_gets_response() {
    let gate = Gate::new();
    let (server, proxy) = proxy_with(Fault::HoldRequest(Until::Gate(gate.clone()))).await;
    let address = proxy.address();
    let waiting = tokio::spawn(async move { call(address, "PUT", "/b/k", "one").await.unwrap().status });
    gate.arrived(1).await;
    assert!(server.requests().is_empty());
    gate.open();
    assert_eq!(waiting.await.unwrap(), 200);
}

#[tokio::test]
async fn hold_request_until_client_disconnects() {
    let (server, proxy) = proxy_with(Fault::HoldRequest(Until::ClientGone)).await;
    let put = b"PUT /b/k HTTP/1.1\r\nhost: h\r\ncontent-length: 4\r\n\r\nlate";
    let mut stream = TcpStream::connect(proxy.address()).await.unwrap();
    stream.write_all(put).await.unwrap();
    while proxy.count() == 0 {
        tokio::task::yield_now().await;
    }
    // A request that is not held would arrive during these calls.
    for _ in 0..10 {
        assert_eq!(call(proxy.address(), "GET", "/b/k", "").await.unwrap().status, 404);
    }
    drop(stream);
    proxy.idle().await;
    assert_eq!(server.object("/b/k").unwrap(), "late");
}

#[tokio::test(start_paused = true)]
async fn hold_request_for_duration() {
    let (_server, proxy) = proxy_with(Fault::HoldRequest(Until::After(LONG))).await;
    let start = tokio::time::Instant::now();
    assert_eq!(call(proxy.address(), "PUT", "/b/k", "one").await.unwrap().status, 200);
    assert!(start.elapsed() >= LONG, "{:?}", start.elapsed());
}

#[tokio::test]
async fn hold_reply_request_is_applied_first() {
    let gate = Gate::new();
    let (server, proxy) = proxy_with(Fault::HoldReply(Until::Gate(gate.clone()))).await;
    let address = proxy.address();
    let waiting = tokio::spawn(async move { call(address, "PUT", "/b/k", "one").await.unwrap().status });
    gate.arrived(1).await;
    assert_eq!(server.bodies(), ["one"]);
    assert!(!waiting.is_finished());
    gate.open();
    assert_eq!(waiting.await.unwrap(), 200);
}

#[tokio::test]
async fn answer_returns_s3_error_and_applies_nothing() {
    for (error, status, code) in [
        (ErrorResponse::conflict(), 409, "ConditionalRequestConflict"),
        (ErrorResponse::precondition_failed(), 412, "PreconditionFailed"),
        (ErrorResponse::too_many_requests(), 429, "TooManyRequests"),
        (ErrorResponse::internal_error(), 500, "InternalError"),
        (ErrorResponse::slow_down(), 503, "SlowDown"),
        (ErrorResponse::unavailable(), 503, "ServiceUnavailable"),
        (ErrorResponse::no_such_key(), 404, "NoSuchKey"),
        (ErrorResponse::new(418, "Teapot", "short and stout"), 418, "Teapot"),
    ] {
        let (server, proxy) = proxy_with(Fault::Reject(error)).await;
        let mut client = Client::connect(proxy.address()).await;
        let response = client.call("PUT", "/b/a&b", "one").await.unwrap();
        assert_eq!(response.status, status);
        assert_eq!(response.headers["content-type"], "application/xml");
        let body = String::from_utf8(response.body.unwrap().to_vec()).unwrap();
        assert!(body.contains(&format!("<Error><Code>{code}</Code>")), "{body}");
        assert!(body.contains("<Resource>/b/a&amp;b</Resource>"), "{body}");
        assert!(server.requests().is_empty());
        // The connection remains open.
        assert_eq!(client.call("PUT", "/b/k", "two").await.unwrap().status, 200);
    }
}

#[tokio::test]
async fn answer_applied_replaces_server_response() {
    let (server, proxy) = proxy_with(Fault::ReplaceReply(ErrorResponse::slow_down().retry_after(7))).await;
    let mut client = Client::connect(proxy.address()).await;
    let response = client.call("PUT", "/b/k", "one").await.unwrap();
    assert_eq!(response.status, 503);
    assert_eq!(response.headers["retry-after"], "7");
    assert!(!response.headers.contains_key("etag"));
    assert_eq!(server.bodies(), ["one"]);
    assert_eq!(client.call("GET", "/b/k", "").await.unwrap().body.unwrap(), "one");
}

#[tokio::test]
async fn answer_can_have_no_body() {
    let (_server, proxy) = proxy_with(Fault::Reject(ErrorResponse::unavailable().without_body())).await;
    proxy.script(RequestMatcher::method("HEAD"), [Fault::Reject(ErrorResponse::no_such_key())]);
    let mut client = Client::connect(proxy.address()).await;
    let response = client.call("GET", "/b/k", "").await.unwrap();
    assert_eq!((response.status.as_u16(), response.body.unwrap().len()), (503, 0));
    let response = client.call("HEAD", "/b/k", "").await.unwrap();
    assert_eq!((response.status.as_u16(), response.body.unwrap().len()), (404, 0));
    assert_eq!(client.call("PUT", "/b/k", "one").await.unwrap().status, 200);
}

#[tokio::test]
async fn truncate_reply_returns_exact_length() {
    let object: Vec<u8> = (0..1_000_000_u32).map(|n| u8::try_from(n % 251).unwrap()).collect();
    for (bytes, arrive) in [(0, 0), (1, 1), (499_999, 499_999), (999_999, 999_999), (5_000_000, 999_999)] {
        let (server, proxy) = proxy_with(Fault::TruncateReply { bytes }).await;
        server.set("/b/k", object.clone());
        let response = send_raw(&proxy, b"GET /b/k HTTP/1.1\r\nhost: h\r\n\r\n").await;
        let end = response.windows(4).position(|window| window == b"\r\n\r\n").unwrap() + 4;
        let head = String::from_utf8_lossy(&response[..end]);
        assert!(head.starts_with("HTTP/1.1 200 OK"), "{head}");
        assert!(head.contains("content-length: 1000000"), "{head}");
        assert!(response[end..] == object[..arrive], "{} bytes of {arrive}", response.len() - end);
    }
}

#[tokio::test]
async fn truncate_reply_without_body_is_unchanged() {
    let (_server, proxy) = proxy_with(Fault::TruncateReply { bytes: 0 }).await;
    proxy.script(RequestMatcher::any(), [Fault::TruncateReply { bytes: 0 }]);
    let mut client = Client::connect(proxy.address()).await;
    assert_eq!(client.call("PUT", "/b/k", "one").await.unwrap().status, 200);
    let response = client.call("HEAD", "/b/k", "").await.unwrap();
    assert_eq!((response.status.as_u16(), response.headers["content-length"].to_str().unwrap()), (200, "3"));
    assert_eq!(proxy.scripted_left(), 0);
}

#[tokio::test]
async fn cut_request_without_forward_is_not_sent() {
    for bytes in [0, 1, 2, 3, 1_000] {
        let (server, proxy) = proxy_with(Fault::CutRequest { bytes, forward: false }).await;
        call(proxy.address(), "PUT", "/b/k", "one").await.unwrap_err();
        proxy.idle().await;
        assert_eq!(server.connections(), 0);
    }
}

#[tokio::test]
async fn cut_request_with_forward_sends_part() {
    for (bytes, arrive) in [(0, ""), (2, "on"), (1_000, "on")] {
        let upstream = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = FaultProxy::start(upstream.local_addr().unwrap());
        proxy.script(RequestMatcher::any(), [Fault::CutRequest { bytes, forward: true }]);
        let server = async {
            let (mut stream, _) = upstream.accept().await.unwrap();
            let mut request = String::new();
            stream.read_to_string(&mut request).await.unwrap();
            request
        };
        let (failed, request) = tokio::join!(call(proxy.address(), "PUT", "/b/k", "one"), server);
        failed.unwrap_err();
        let (head, body) = request.split_once("\r\n\r\n").unwrap();
        assert!(head.starts_with("PUT /b/k HTTP/1.1\r\n"), "{head}");
        assert!(head.contains("content-length: 3"), "{head}");
        assert_eq!(body, arrive);
    }
}

#[tokio::test]
async fn cut_request_without_body_is_not_sent() {
    let (server, proxy) = proxy_with(Fault::CutRequest { bytes: 9, forward: true }).await;
    call(proxy.address(), "GET", "/b/k", "").await.unwrap_err();
    assert_eq!(server.connections(), 0);
}

#[tokio::test]
async fn reset_resets_connection_and_sends_nothing() {
    let (server, proxy) = proxy_with(Fault::Reset).await;
    let mut stream = TcpStream::connect(proxy.address()).await.unwrap();
    stream.write_all(b"PUT /b/k HTTP/1.1\r\nhost: h\r\ncontent-length: 0\r\n\r\n").await.unwrap();
    let error = stream.read_to_end(&mut Vec::new()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    assert_eq!(server.connections(), 0);
}

#[tokio::test]
async fn duplicate_arrives_after_later_write() {
    let gate = Gate::new();
    let (server, proxy) = proxy_with(Fault::Duplicate(Until::Gate(gate.clone()))).await;
    assert_eq!(call(proxy.address(), "PUT", "/b/k", "one").await.unwrap().headers["etag"], "\"tag\"");
    assert_eq!(call(proxy.address(), "PUT", "/b/k", "two").await.unwrap().status, 200);
    assert_eq!(server.bodies(), ["one", "two"]);
    gate.open();
    proxy.idle().await;
    assert_eq!(server.bodies(), ["one", "two", "one"]);
    let requests = server.requests();
    assert_eq!(requests[0].head.headers, requests[2].head.headers);
    assert_eq!(requests[0].head.uri, requests[2].head.uri);
}

#[tokio::test]
async fn duplicate_until_client_gone_follows_response() {
    let (server, proxy) = proxy_with(Fault::Duplicate(Until::ClientGone)).await;
    let mut client = Client::connect(proxy.address()).await;
    client.call("PUT", "/b/k", "one").await.unwrap();
    proxy.idle().await;
    assert_eq!(server.bodies(), ["one", "one"]);
}

#[tokio::test(start_paused = true)]
async fn black_hole_never_responds() {
    let (server, proxy) = proxy_with(Fault::BlackHole).await;
    let mut client = Client::connect(proxy.address()).await;
    tokio::time::timeout(LONG, client.call("PUT", "/b/k", "one")).await.unwrap_err();
    proxy.idle().await;
    assert_eq!(server.connections(), 0);
}

#[tokio::test]
async fn body_over_buffer_limit_returns_413() {
    for fault in [Fault::HoldRequest(Until::ClientGone), Fault::Duplicate(Until::ClientGone)] {
        let (server, proxy) = proxy_with(fault).await;
        let put = format!("PUT /b/k HTTP/1.1\r\nhost: h\r\ncontent-length: {}\r\n\r\n", MAX_BODY_BYTES + 1);
        let mut stream = TcpStream::connect(proxy.address()).await.unwrap();
        stream.write_all(put.as_bytes()).await.unwrap();
        stream.write_all(&vec![0; MAX_BODY_BYTES + 1]).await.unwrap();
        let mut response = [0; 12];
        stream.read_exact(&mut response).await.unwrap();
        assert_eq!(&response, b"HTTP/1.1 413");
        assert_eq!(server.connections(), 0);
    }
}

#[tokio::test]
async fn drop_aborts_held_requests() {
    let gate = Gate::new();
    let (server, proxy) = proxy_with(Fault::HoldRequest(Until::Gate(gate.clone()))).await;
    let address = proxy.address();
    let waiting = tokio::spawn(async move { call(address, "PUT", "/b/k", "one").await.is_err() });
    gate.arrived(1).await;
    drop(proxy);
    assert!(waiting.await.unwrap(), "the connection is closed");
    gate.open();
    assert_eq!(TcpStream::connect(address).await.unwrap_err().kind(), ErrorKind::ConnectionRefused);
    assert!(server.requests().is_empty());
}
