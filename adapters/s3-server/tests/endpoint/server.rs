//! Starting and stopping the server, and its limits.

use std::sync::Arc;

use aws_sdk_s3::primitives::ByteStream;
use aws_sigv4::http_request::SignableBody;
use leasehold_core::{ErrorKind, Store};
use leasehold_layers::{FaultInjection, OperationKind};
use leasehold_memory::Memory;
use leasehold_s3_server::{Credentials, S3Server, SHUTDOWN_TIMEOUT};

use crate::{
    raw_http::{Connection, Request},
    support::{ACCESS_KEY, BUCKET, SECRET_KEY, TestServer},
};

#[tokio::test]
async fn bind_invalid_options_are_rejected() {
    let server = || S3Server::new(Store::new(Memory::new()));
    for invalid in [
        server(),
        server().anonymous().credentials(Credentials::new(ACCESS_KEY, SECRET_KEY)),
        server().credentials(Credentials::new("", SECRET_KEY)),
        server().anonymous().bucket("Not A Bucket"),
        server().anonymous().bucket("a-.b"),
    ] {
        assert_eq!(invalid.bind("127.0.0.1:0").await.unwrap_err().kind(), ErrorKind::InvalidInput);
    }
    let first = server().anonymous().bind("127.0.0.1:0").await.unwrap();
    let second = server().anonymous().bind(first.address()).await.unwrap_err();
    assert_eq!(second.kind(), ErrorKind::Unavailable);
}

#[tokio::test]
async fn debug_output_hides_secret_key() {
    let server =
        S3Server::new(Store::new(Memory::new())).credentials(Credentials::new(ACCESS_KEY, SECRET_KEY));
    let output = format!(
        "{server:?} {:?} {:?}",
        server.service().unwrap(),
        server.clone().bind("127.0.0.1:0").await.unwrap()
    );
    assert!(!output.contains(SECRET_KEY) && output.contains(ACCESS_KEY), "{output}");
}

#[tokio::test]
async fn bind_existing_bucket_is_kept() {
    let server = TestServer::new().await;
    server.put("k", "x").await;
    let again = TestServer::with_store(server.store.clone()).await;
    assert_eq!(again.get("k").await.unwrap(), b"x");
}

#[tokio::test]
async fn stop_waits_for_running_requests() {
    let faults = FaultInjection::new();
    let server = TestServer::with_store(Store::new(Memory::new()).layer(faults.clone())).await;
    let gate = faults.hold(OperationKind::Put);
    let put = server.client.put_object().bucket(BUCKET).key("k").body(ByteStream::from_static(b"x"));
    let put = tokio::spawn(put.send());
    gate.arrived().await;
    let address = server.handle.address();
    let mut stop = std::pin::pin!(server.handle.stop());
    // The server waits for the request.
    assert!(futures_util::future::poll_immediate(stop.as_mut()).await.is_none());
    gate.open();
    stop.await;
    put.await.unwrap().unwrap();
    assert!(tokio::net::TcpStream::connect(address).await.is_err(), "the listener is closed");
    assert!(server.store.get("bucket/k").await.unwrap().is_some());
}

#[tokio::test]
async fn stop_does_not_wait_for_clients_without_request() {
    let server = TestServer::new().await;
    let mut connections = Vec::new();
    for start in ["", "GET / HTTP/1.1\r\nhost"] {
        let mut connection = Connection::open(&server.handle).await;
        connection.write(start).await;
        connections.push(connection);
    }
    // The server has accepted the connections before, because it accepts them in order.
    let head = Request::default().signed(&server.handle);
    assert_eq!(Connection::open(&server.handle).await.send(&head, "").await.status, 200);
    tokio::time::pause();
    let start = tokio::time::Instant::now();
    server.handle.stop().await;
    assert!(start.elapsed() < SHUTDOWN_TIMEOUT, "no timeout has passed");
}

#[tokio::test]
async fn drop_closes_connections() {
    let faults = FaultInjection::new();
    let server = TestServer::with_store(Store::new(Memory::new()).layer(faults.clone())).await;
    let gate = faults.hold(OperationKind::Get);
    let head = Request { path: "/bucket/k", ..Request::default() }.signed(&server.handle);
    let mut busy = Connection::open(&server.handle).await;
    let mut idle = Connection::open(&server.handle).await;
    busy.write(head).await;
    gate.arrived().await;
    drop(server.handle);
    assert!(busy.read_response().await.is_none());
    assert!(idle.read_response().await.is_none());
}

#[tokio::test]
async fn request_with_large_headers_is_rejected() {
    let server = TestServer::new().await;
    let mut connection = Connection::open(&server.handle).await;
    let large = "x".repeat(200_000);
    connection.write(format!("GET / HTTP/1.1\r\nhost: x\r\nx-large: {large}\r\n\r\n")).await;
    assert_eq!(connection.read_response().await.unwrap().status, 431);
}

#[tokio::test]
async fn responses_have_unique_request_ids() {
    let server = TestServer::new().await;
    let mut connection = Connection::open(&server.handle).await;
    let head = || Request::default().signed(&server.handle);
    let id = |head: &str| {
        head.lines().find_map(|line| line.strip_prefix("x-amz-request-id: ")).unwrap().to_owned()
    };
    let (first, second) = (connection.send(&head(), "").await, connection.send(&head(), "").await);
    assert_ne!(id(&first.head), id(&second.head));
}

#[test]
fn server_runs_on_any_runtime() {
    let one = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let many = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    for runtime in [one, many] {
        let server = runtime.block_on(async {
            let server = Arc::new(TestServer::new().await);
            server.put("k", "x").await;
            server
        });
        assert_eq!(runtime.block_on(server.get("k")).unwrap(), b"x");
    }
}

#[tokio::test]
async fn stop_waits_for_completion_without_client() {
    let (memory, faults) = (Store::new(Memory::new()), FaultInjection::new());
    let server = TestServer::with_store(memory.clone().layer(faults.clone())).await;
    let upload = server.client.create_multipart_upload().bucket(BUCKET).key("k").send().await.unwrap();
    let id = upload.upload_id().unwrap();
    let part = server.client.upload_part().bucket(BUCKET).key("k").upload_id(id).part_number(1);
    let tag = part.body(ByteStream::from_static(b"x")).send().await.unwrap().e_tag.unwrap();
    let body = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{tag}</ETag></Part>\
         </CompleteMultipartUpload>"
    );
    let (path, length) = (format!("/bucket/k?uploadId={id}"), body.len().to_string());
    let request = Request {
        method: "POST",
        path: &path,
        headers: &[("content-length", &length)],
        payload: SignableBody::UnsignedPayload,
        ..Request::default()
    };
    let gate = faults.hold(OperationKind::Put);
    let mut connection = Connection::open(&server.handle).await;
    connection.write(request.signed(&server.handle) + &body).await;
    gate.arrived().await;
    assert!(connection.shut_down().await.is_none(), "the server has closed the connection");
    tokio::time::pause();
    let mut stop = std::pin::pin!(server.handle.stop());
    assert!(
        tokio::time::timeout(SHUTDOWN_TIMEOUT / 2, stop.as_mut()).await.is_err(),
        "the server waits for the completion"
    );
    gate.open();
    stop.await;
    assert!(memory.get("bucket/k").await.unwrap().is_some());
    assert!(memory.list("_s3/parts/").await.unwrap().is_empty());
}
