//! Copies of objects.

use std::time::Duration;

use aws_sdk_s3::types::MetadataDirective;
use leasehold_core::Store;
use leasehold_layers::{Fault, FaultInjection, OperationKind};
use leasehold_memory::Memory;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::support::{BUCKET, STALE_ETAG, TestServer, assert_error};

#[tokio::test]
async fn copy_has_content_and_metadata_of_source() {
    let server = TestServer::new().await;
    server.client.create_bucket().bucket("other").send().await.unwrap();
    let put = server
        .client
        .put_object()
        .bucket(BUCKET)
        .key("a b/é")
        .content_type("text/plain")
        .metadata("colour", "blue");
    put.body(vec![7; 300_000].into()).send().await.unwrap();
    let copy = || server.client.copy_object().bucket("other").key("copy").copy_source("bucket/a%20b/%C3%A9");
    let output = copy().send().await.unwrap();
    let result = output.copy_object_result().unwrap();
    assert!(result.last_modified().is_some());
    let object = server.client.get_object().bucket("other").key("copy").send().await.unwrap();
    assert_eq!((object.e_tag(), object.content_type()), (result.e_tag(), Some("text/plain")));
    assert_eq!(object.metadata().unwrap()["colour"], "blue");
    assert_eq!(object.body.collect().await.unwrap().to_vec(), vec![7; 300_000]);

    let replace = copy().metadata_directive(MetadataDirective::Replace).metadata("shape", "round");
    replace.send().await.unwrap();
    let head = server.client.head_object().bucket("other").key("copy").send().await.unwrap();
    assert_eq!(head.metadata().unwrap().get("shape").map(String::as_str), Some("round"));
    assert_eq!((head.metadata().unwrap().len(), head.content_type()), (1, Some("binary/octet-stream")));
}

#[tokio::test]
async fn copy_evaluates_source_conditions() {
    let server = TestServer::new().await;
    let tag = server.put("source", "x").await;
    let copy = || server.client.copy_object().bucket(BUCKET).key("copy").copy_source("bucket/source");
    assert_error(copy().copy_source_if_match(STALE_ETAG).send().await, 412, "PreconditionFailed");
    assert_error(copy().copy_source_if_none_match(&tag).send().await, 412, "PreconditionFailed");
    assert_eq!(server.get("copy").await, None);
    copy().copy_source_if_match(&tag).copy_source_if_none_match(STALE_ETAG).send().await.unwrap();
    assert_eq!(server.get("copy").await.unwrap(), b"x");
    let from = |source: &str| server.client.copy_object().bucket(BUCKET).key("c").copy_source(source).send();
    assert_error(from("bucket/none").await, 404, "NoSuchKey");
    assert_error(from("nowhere/none").await, 404, "NoSuchBucket");
    assert_error(from("_s3/buckets/bucket").await, 400, "InvalidArgument");
    assert_error(from("bucket/source?versionId=1").await, 501, "NotImplemented");
}

#[tokio::test]
async fn copy_evaluates_target_conditions() {
    let server = TestServer::new().await;
    server.put("source", "x").await;
    let copy = |condition: (&'static str, String)| {
        let copy = server.client.copy_object().bucket(BUCKET).key("copy").copy_source("bucket/source");
        copy.customize().mutate_request(move |request| {
            request.headers_mut().insert(condition.0, condition.1.clone());
        })
    };
    copy(("if-none-match", "*".into())).send().await.unwrap();
    assert_error(copy(("if-none-match", "*".into())).send().await, 412, "PreconditionFailed");
    assert_error(copy(("if-match", STALE_ETAG.into())).send().await, 412, "PreconditionFailed");
    let head = server.client.head_object().bucket(BUCKET).key("copy").send().await.unwrap();
    copy(("if-match", head.e_tag().unwrap().into())).send().await.unwrap();
    assert_error(copy(("if-match", head.e_tag().unwrap().into())).send().await, 412, "PreconditionFailed");
}

#[tokio::test]
async fn copy_onto_itself_must_replace_metadata() {
    let server = TestServer::new().await;
    server.put("k", "x").await;
    let copy = || server.client.copy_object().bucket(BUCKET).key("k").copy_source("bucket/k");
    assert_error(copy().send().await, 400, "InvalidRequest");
    copy().metadata_directive(MetadataDirective::Replace).metadata("a", "b").send().await.unwrap();
    let head = server.client.head_object().bucket(BUCKET).key("k").send().await.unwrap();
    assert_eq!(head.metadata().unwrap()["a"], "b");
    assert_eq!(server.get("k").await.unwrap(), b"x");
}

#[tokio::test]
async fn copy_onto_itself_keeps_concurrent_write() {
    let memory = Store::new(Memory::new());
    let faults = FaultInjection::new();
    let server = TestServer::with_store(memory.clone().layer(faults.clone())).await;
    server.put("k", "old").await;
    let gate = faults.hold(OperationKind::Put);
    let copy = server.client.copy_object().bucket(BUCKET).key("k").copy_source("bucket/k");
    let copy = copy.metadata_directive(MetadataDirective::Replace).metadata("a", "b");
    let copy = tokio::spawn(copy.send());
    gate.arrived().await;
    memory.put("bucket/k", "new").await.unwrap();
    gate.open();
    copy.await.unwrap().unwrap();
    let object = server.client.get_object().bucket(BUCKET).key("k").send().await.unwrap();
    assert_eq!(object.metadata().unwrap()["a"], "b");
    assert_eq!(object.body.collect().await.unwrap().to_vec(), b"new");

    faults.times(100, OperationKind::Put, Fault::LoseRequest);
    let copy = server.client.copy_object().bucket(BUCKET).key("k").copy_source("bucket/k");
    assert_error(copy.metadata_directive(MetadataDirective::Replace).send().await, 503, "ServiceUnavailable");
}

/// The store continues only after the client has received the start of the response.
#[tokio::test]
async fn slow_copy_responds_before_it_is_done() {
    for (expected, result) in [("*", "<Code>PreconditionFailed</Code>"), ("\"0-0\"", "</CopyObjectResult>")] {
        let faults = FaultInjection::new();
        let store = Store::new(Memory::new()).layer(faults.clone());
        let server = leasehold_s3_server::S3Server::new(store).anonymous().bucket(BUCKET);
        let server = server.bind("127.0.0.1:0").await.unwrap();
        let client = crate::support::client(&server.url(), "any", "any");
        for key in ["from", "to"] {
            client.put_object().bucket(BUCKET).key(key).send().await.unwrap();
        }
        let gate = faults.hold(OperationKind::Put);
        let mut stream = tokio::net::TcpStream::connect(server.address()).await.unwrap();
        let request = format!(
            "PUT /bucket/to HTTP/1.1\r\nhost: {}\r\nx-amz-copy-source: bucket/from\r\n\
             if-none-match: {expected}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n",
            server.address()
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut start = [0; 12];
        tokio::time::timeout(Duration::from_secs(30), stream.read_exact(&mut start)).await.unwrap().unwrap();
        assert_eq!(&start, b"HTTP/1.1 200");
        gate.open();
        let mut rest = String::new();
        stream.read_to_string(&mut rest).await.unwrap();
        assert!(rest.contains(result) && rest.matches("<?xml").count() == 1, "{rest}");
    }
}
