//! Forwarding without faults, and the selection of faults.

use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body_util::Full;
use leasehold_fault_proxy::{
    ErrorResponse, Fault, FaultProxy, Gate, MAX_BODY_BYTES, Rates, RequestMatcher, Until,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::support::{Client, ObjectServer, call};

async fn start_proxy() -> (ObjectServer, FaultProxy) {
    let server = ObjectServer::start().await;
    let proxy = FaultProxy::start(server.address);
    (server, proxy)
}

#[tokio::test]
async fn signed_request_is_forwarded_unchanged() {
    let upstream = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy = FaultProxy::start(upstream.local_addr().unwrap());
    let request = "PUT /b//a%2Fb/%C3%A9%20x/%2e./~!$&'()*+,;=:@?list-type=2&prefix=%2B+/&x HTTP/1.1\r\n\
        host: signed.example:8443\r\n\
        authorization: AWS4-HMAC-SHA256 Credential=A/b, SignedHeaders=host, Signature=00ff\r\n\
        x-amz-content-sha256: UNSIGNED-PAYLOAD\r\n\
        x-amz-meta-note:  two  spaces \r\n\
        x-amz-meta-note: again\r\n\
        if-none-match: *\r\n\
        content-length: 3\r\n\
        \r\n\
        one";
    let response = "HTTP/1.1 207 Odd Status\r\n\
        etag: \"abc\"\r\n\
        x-amz-meta-a:  b\r\n\
        content-length: 2\r\n\
        \r\n\
        ok";
    let server = async {
        let (mut stream, _) = upstream.accept().await.unwrap();
        let mut received = vec![0; 4_096];
        let mut length = 0;
        while !received[..length].ends_with(b"\r\n\r\none") {
            length += stream.read(&mut received[length..]).await.unwrap();
        }
        stream.write_all(response.as_bytes()).await.unwrap();
        String::from_utf8(received[..length].to_vec()).unwrap()
    };
    let client = async {
        let mut stream = TcpStream::connect(proxy.address()).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut received = vec![0; 4_096];
        let mut length = 0;
        while !received[..length].ends_with(b"\r\n\r\nok") {
            length += stream.read(&mut received[length..]).await.unwrap();
        }
        String::from_utf8(received[..length].to_vec()).unwrap()
    };
    let (sent, returned) = tokio::join!(server, client);
    assert_eq!(lines(&sent), lines(request));
    assert_eq!(lines(&returned), lines(response));
}

/// Returns the first line, the sorted headers and the body.
///
/// The order of headers and the spaces around their values have no meaning in HTTP.
fn lines(message: &str) -> Vec<String> {
    let (head, body) = message.split_once("\r\n\r\n").unwrap();
    let mut lines = head.split("\r\n");
    let first = lines.next().unwrap().to_owned();
    let mut headers: Vec<String> = lines
        .map(|line| {
            let (name, value) = line.split_once(':').unwrap();
            format!("{name}: {}", value.trim())
        })
        .collect();
    headers.sort();
    [vec![first], headers, vec![body.to_owned()]].concat()
}

#[tokio::test]
async fn client_connection_uses_one_server_connection() {
    let (server, proxy) = start_proxy().await;
    let mut client = Client::connect(proxy.address()).await;
    for _ in 0..20 {
        assert_eq!(client.call("PUT", "/b/k", "one").await.unwrap().status, 200);
        assert_eq!(client.call("GET", "/b/k", "").await.unwrap().body.unwrap(), "one");
    }
    assert_eq!(server.connections(), 1);
    assert_eq!(proxy.count(), 40);
    assert_eq!(server.requests().len(), 40);
}

#[tokio::test]
async fn idle_connection_closed_by_server_is_replaced() {
    let upstream = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy = FaultProxy::start(upstream.local_addr().unwrap());
    let server = tokio::spawn(async move {
        for _ in 0..20 {
            let (mut stream, _) = upstream.accept().await.unwrap();
            let mut received = Vec::new();
            while !received.ends_with(b"\r\n\r\none") {
                stream.read_buf(&mut received).await.unwrap();
            }
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.unwrap();
        }
    });
    let mut client = Client::connect(proxy.address()).await;
    for _ in 0..20 {
        assert_eq!(client.call("PUT", "/b/k", "one").await.unwrap().status, 200);
    }
    server.await.unwrap();
}

#[tokio::test]
async fn server_down_closes_client_connection() {
    let (server, proxy) = start_proxy().await;
    let mut client = Client::connect(proxy.address()).await;
    client.call("PUT", "/b/k", "one").await.unwrap();
    drop(server);
    assert!(client.call("PUT", "/b/k", "one").await.unwrap_err().is_incomplete_message());
}

#[tokio::test]
async fn body_over_buffer_limit_is_streamed() {
    let (server, proxy) = start_proxy().await;
    let body = Bytes::from(vec![7; MAX_BODY_BYTES + 1]);
    let mut client = Client::connect(proxy.address()).await;
    assert_eq!(client.call("PUT", "/b/k", body.clone()).await.unwrap().status, 200);
    assert!(server.object("/b/k").unwrap() == body);
    assert!(client.call("GET", "/b/k", "").await.unwrap().body.unwrap() == body);
}

#[tokio::test]
async fn held_requests_wait_concurrently() {
    let gate = Gate::new();
    let (server, proxy) = start_proxy().await;
    proxy.always(RequestMatcher::any(), Fault::HoldRequest(Until::Gate(gate.clone())));
    let mut calls = JoinSet::new();
    for n in 0..256 {
        let address = proxy.address();
        calls.spawn(async move { call(address, "PUT", &format!("/b/{n}"), "x").await.unwrap().status });
    }
    gate.arrived(256).await;
    assert_eq!(server.connections(), 0);
    gate.open();
    assert!(calls.join_all().await.iter().all(|status| status.is_success()));
}

#[tokio::test(start_paused = true)]
async fn latency_delays_every_request() {
    let (_server, proxy) = start_proxy().await;
    let latency = Duration::from_secs(100);
    proxy.set_latency(latency);
    let mut client = Client::connect(proxy.address()).await;
    for _ in 0..3 {
        let start = tokio::time::Instant::now();
        assert_eq!(client.call("PUT", "/b/k", "x").await.unwrap().status, 200);
        assert!(start.elapsed() >= latency);
    }
    proxy.set_latency(Duration::ZERO);
    let start = tokio::time::Instant::now();
    client.call("PUT", "/b/k", "x").await.unwrap();
    assert!(start.elapsed() < latency);
}

#[tokio::test]
async fn script_applies_faults_in_order() {
    let (server, proxy) = start_proxy().await;
    let slow_down = || Fault::Reject(ErrorResponse::slow_down());
    proxy.script(
        RequestMatcher::method("PUT").path_contains("/k"),
        [Fault::Pass, slow_down(), Fault::Reject(ErrorResponse::conflict())],
    );
    let mut client = Client::connect(proxy.address()).await;
    let mut statuses = Vec::new();
    for (method, path) in [
        ("PUT", "/b/other"),
        ("PUT", "/b/k"),
        ("GET", "/b/k"),
        ("PUT", "/b/k"),
        ("PUT", "/b/k"),
        ("PUT", "/b/k"),
    ] {
        statuses.push(client.call(method, path, "").await.unwrap().status.as_u16());
    }
    assert_eq!(statuses, [200, 200, 200, 503, 409, 200]);
    assert_eq!(proxy.scripted_left(), 0);
    assert_eq!(server.requests().len(), 4);
    assert_eq!(proxy.count_of(&RequestMatcher::method("PUT").path_contains("/k")), 4);
    let faults: Vec<bool> =
        proxy.requests().iter().map(|request| matches!(request.fault, Fault::Reject(_))).collect();
    assert_eq!(faults, [false, false, false, true, true, false]);
}

#[tokio::test]
async fn fault_matches_query_or_header() {
    let (_server, proxy) = start_proxy().await;
    proxy.always(
        RequestMatcher::any().query_contains("uploadId="),
        Fault::Reject(ErrorResponse::no_such_upload()),
    );
    proxy.always(
        RequestMatcher::any().header("if-match"),
        Fault::Reject(ErrorResponse::precondition_failed()),
    );
    let mut client = Client::connect(proxy.address()).await;
    assert_eq!(client.call("PUT", "/b/k?partNumber=1&uploadId=x", "").await.unwrap().status, 404);
    assert_eq!(client.call("PUT", "/b/k?partNumber=1", "").await.unwrap().status, 200);
    let conditional = || {
        let request = Request::builder().method("PUT").uri("/b/k").header("host", "h");
        request.header("if-match", "\"x\"").body(Full::default()).unwrap()
    };
    assert_eq!(client.send(conditional()).await.unwrap().status, 412);
    proxy.clear_faults();
    assert_eq!(client.send(conditional()).await.unwrap().status, 200);
}

#[tokio::test]
async fn requests_are_recorded_until_forget() {
    let (_server, proxy) = start_proxy().await;
    let mut client = Client::connect(proxy.address()).await;
    client.call("PUT", "/b/%20?x=1", "").await.unwrap();
    client.call("GET", "/b/k", "").await.unwrap();
    let requests = proxy.requests();
    assert_eq!(
        (requests[0].method.as_str(), &*requests[0].path, requests[0].query.as_deref()),
        ("PUT", "/b/%20", Some("x=1"))
    );
    assert_eq!(
        (requests[1].method.as_str(), &*requests[1].path, requests[1].query.as_deref()),
        ("GET", "/b/k", None)
    );
    assert_eq!(requests[1].headers["host"], proxy.address().to_string());
    assert!(requests[0].at <= requests[1].at);
    proxy.clear_requests();
    assert_eq!((proxy.count(), proxy.requests().len()), (0, 0));
}

#[tokio::test]
async fn random_faults_acknowledged_writes_are_applied() {
    let (server, proxy) = start_proxy().await;
    proxy.random(42, Rates { max_hold: Duration::from_millis(2), ..Rates::even(0.6) });
    let mut writers = JoinSet::new();
    for writer in 0..8 {
        let address = proxy.address();
        writers.spawn(async move {
            let (mut acknowledged, mut unanswered) = (Vec::new(), 0);
            for n in 0..100 {
                let path = format!("/b/{writer}-{n}");
                // Without a timeout, a request that is held until the client disconnects never
                // ends.
                let call = call(address, "PUT", &path, "x");
                match tokio::time::timeout(Duration::from_millis(100), call).await {
                    Ok(Ok(response)) if response.status == 200 => acknowledged.push(path),
                    Ok(Ok(response)) => assert!([409, 429, 500, 503].contains(&response.status.as_u16())),
                    Ok(Err(_)) | Err(_) => unanswered += 1,
                }
            }
            (acknowledged, unanswered)
        });
    }
    let outcomes = writers.join_all().await;
    proxy.idle().await;
    let acknowledged: Vec<&String> = outcomes.iter().flat_map(|(acknowledged, _)| acknowledged).collect();
    assert!(acknowledged.iter().all(|path| server.object(path).is_some()));
    assert!(!acknowledged.is_empty());
    assert!(outcomes.iter().any(|(_, unanswered)| *unanswered > 0));
}
