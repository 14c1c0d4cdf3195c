//! Connections that stay open after a response, and those that the server closes.

use std::time::Duration;

use aws_sigv4::http_request::SignableBody;

use leasehold_core::Store;
use leasehold_layers::{FaultInjection, OperationKind};
use leasehold_memory::Memory;

use crate::{
    raw_http::{Connection, Request, Response},
    support::TestServer,
};

fn put<'r>(path: &'r str, headers: &'r [(&'r str, &'r str)]) -> Request<'r> {
    let payload = SignableBody::UnsignedPayload;
    Request { method: "PUT", path, headers, payload, ..Request::default() }
}

fn closes_connection(response: &Response) -> bool {
    response.head.to_ascii_lowercase().contains("\r\nconnection: close\r\n")
}

#[tokio::test]
async fn expected_body_that_is_not_read_closes_connection() {
    let server = TestServer::new().await;
    let expect = ("expect", "100-continue");
    // Such a client may send the body or not. The next request could be taken for the body.
    for (path, length, status) in
        [("/bucket/k", "0", 200), ("/missing/k", "10", 404), ("/bucket/k?acl", "10", 501)]
    {
        let head = put(path, &[("content-length", length), expect]).signed(&server.handle);
        let mut connection = Connection::open(&server.handle).await;
        let response = connection.send(&head, "").await;
        assert_eq!(response.status, status, "{response:?}");
        assert!(closes_connection(&response), "{response:?}");
        assert!(connection.read_response().await.is_none());
    }
}

#[tokio::test]
async fn expected_body_that_is_read_keeps_connection() {
    let server = TestServer::new().await;
    let headers = [("content-length", "4"), ("expect", "100-continue")];
    let mut connection = Connection::open(&server.handle).await;
    for _ in 0..2 {
        let head = put("/bucket/k", &headers).signed(&server.handle);
        assert_eq!(connection.send(&head, "").await.status, 100);
        let response = connection.send("", "body").await;
        assert_eq!(response.status, 200);
        assert!(!closes_connection(&response), "{response:?}");
    }
}

#[tokio::test]
async fn refused_large_body_does_not_hide_reason() {
    // More than the system buffers for a connection.
    const BYTES: usize = 32 << 20;
    let server = TestServer::new().await;
    let length = BYTES.to_string();
    let head = put("/missing/k", &[("content-length", &length)]).signed(&server.handle);
    let mut connection = Connection::open(&server.handle).await;
    // Many clients read the response only after they have sent the whole body.
    connection.send(&head, vec![0; BYTES]).await.assert_error(404, "NoSuchBucket");
}

#[tokio::test]
async fn inactive_connection_is_closed_for_waiting_client() {
    let server =
        TestServer::with_options(Store::new(Memory::new()), |options| options.max_connections(2)).await;
    let head = || Request::default().signed(&server.handle);
    for start in ["", "GET / HTTP/1.1\r\nhost", &head()] {
        let mut inactive = Vec::new();
        for _ in 0..2 {
            let mut connection = Connection::open(&server.handle).await;
            connection.write(start).await;
            inactive.push(connection);
        }
        // The other connections would time out after a minute.
        let mut next = Connection::open(&server.handle).await;
        let head = head();
        let response = tokio::time::timeout(Duration::from_secs(30), next.send(&head, ""));
        assert_eq!(response.await.expect("no timeout").status, 200, "{start:?}");
    }
}

#[tokio::test]
async fn running_request_is_not_ended_for_waiting_client() {
    let faults = FaultInjection::new();
    let store = Store::new(Memory::new()).layer(faults.clone());
    let server = TestServer::with_options(store, |options| options.max_connections(1)).await;
    let gate = faults.hold(OperationKind::Get);
    let mut running = Connection::open(&server.handle).await;
    running.write(Request { path: "/bucket/k", ..Request::default() }.signed(&server.handle)).await;
    gate.arrived().await;
    let mut next = Connection::open(&server.handle).await;
    next.write(Request::default().signed(&server.handle)).await;
    let waiting = tokio::time::timeout(Duration::from_millis(200), next.read_response());
    assert!(waiting.await.is_err(), "the server serves one connection at a time");
    gate.open();
    running.read_response().await.unwrap().assert_error(404, "NoSuchKey");
    assert_eq!(next.read_response().await.unwrap().status, 200);
}
