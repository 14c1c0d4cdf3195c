//! Requests whose host contains the bucket.

use aws_sigv4::http_request::SignableBody;
use leasehold_core::Store;
use leasehold_memory::Memory;

use crate::{
    raw_http::{Request, Response, send},
    support::{BUCKET, TestServer},
};

async fn request(server: &TestServer, host: &str, method: &str, path: &str, body: &str) -> Response {
    let length = body.len().to_string();
    let headers = [("content-length", length.as_str())];
    let payload = SignableBody::UnsignedPayload;
    let host = Some(host);
    let request = Request { method, path, host, headers: &headers, payload, ..Request::default() };
    send(&server.handle, request, body).await
}

/// Starts a server with the buckets `bucket`, `dir` and `object`.
async fn start() -> TestServer {
    TestServer::with_options(Store::new(Memory::new()), |options| {
        options.domain("s3.example.com").bucket(BUCKET).bucket("dir").bucket("object")
    })
    .await
}

#[tokio::test]
async fn bucket_in_host_is_used() {
    let server = start().await;
    for host in ["bucket.localhost:9000", "bucket.s3.example.com"] {
        for key in ["object", "dir/object"] {
            let path = format!("/{key}");
            assert_eq!(request(&server, host, "PUT", &path, "x").await.status, 200);
            assert_eq!(server.get(key).await.unwrap(), b"x");
            assert_eq!(request(&server, host, "GET", &path, "").await.body, "x");
            let list = request(&server, host, "GET", "/?list-type=2", "").await;
            assert!(list.body.contains(&format!("<Key>{key}</Key>")), "{list:?}");
            assert_eq!(request(&server, host, "DELETE", &path, "").await.status, 204);
            assert_eq!(server.get(key).await, None);
        }
    }
    let buckets = server.client.list_buckets().send().await.unwrap();
    assert_eq!(buckets.buckets().len(), 3, "no request was taken for one that deletes or creates a bucket");
}

#[tokio::test]
async fn unknown_host_is_rejected() {
    let server = start().await;
    server.put("object", "x").await;
    // If these were taken for other requests, `sync --delete` would delete the files of a user.
    for (method, path) in [
        ("GET", "/"),
        ("GET", "/?list-type=2"),
        ("DELETE", "/object"),
        ("PUT", "/new-object"),
        ("GET", "/object"),
    ] {
        for host in ["bucket.nas.local", "missing.nas.local:9000"] {
            let response = request(&server, host, method, path, "").await;
            response.assert_error(400, "InvalidRequest");
            assert!(response.body.contains("--domain"), "{response:?}");
        }
    }
    assert_eq!(server.client.list_buckets().send().await.unwrap().buckets().len(), 3);
    assert_eq!(request(&server, "s3.example.com", "GET", "/bucket/object", "").await.body, "x");
    assert_eq!(request(&server, "leasehold", "GET", &format!("/{BUCKET}/object"), "").await.body, "x");
}

#[tokio::test]
async fn list_of_objects_without_bucket_is_rejected() {
    let server = start().await;
    // For example, a proxy has removed the bucket from the host.
    for path in ["/?list-type=2", "/?delimiter=%2F", "/?marker=a", "/?versions"] {
        request(&server, "localhost", "GET", path, "").await.assert_error(400, "InvalidRequest");
    }
    let headers = [("content-length", "0"), ("if-match", "\"never\"")];
    for method in ["PUT", "DELETE"] {
        let request = Request { method, path: "/object", headers: &headers, ..Request::default() };
        send(&server.handle, request, "").await.assert_error(400, "InvalidRequest");
    }
    assert_eq!(server.client.list_buckets().send().await.unwrap().buckets().len(), 3);
}
