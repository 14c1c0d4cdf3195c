//! Request bodies with a wrong length or checksum.

use aws_sdk_s3::primitives::ByteStream;
use aws_sigv4::http_request::SignableBody;
use leasehold_core::{Limits, Store};
use leasehold_memory::Memory;

use crate::{
    raw_http::{Connection, Request, send},
    support::{BUCKET, TestServer, assert_error},
};

const WRONG_HASH: &str = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";

fn put<'r>(headers: &'r [(&'r str, &'r str)], payload: SignableBody<'r>) -> Request<'r> {
    Request { method: "PUT", path: "/bucket/k", headers, payload, ..Request::default() }
}

/// Asserts that the store contains only the record of the bucket.
async fn assert_empty(server: &TestServer) {
    let keys: Vec<_> =
        server.store.list("").all().await.unwrap().into_iter().map(|entry| entry.key).collect();
    assert_eq!(keys.iter().map(|key| key.as_str()).collect::<Vec<_>>(), ["_s3/buckets/bucket"]);
}

#[tokio::test]
async fn put_truncated_body_writes_nothing() {
    let server = TestServer::new().await;
    for size in [100, 1 << 20] {
        let length = size.to_string();
        let head = put(&[("content-length", &length)], SignableBody::UnsignedPayload).signed(&server.handle);
        let mut connection = Connection::open(&server.handle).await;
        connection.write(head).await;
        connection.write(vec![b'x'; size - 1]).await;
        if let Some(response) = connection.shut_down().await {
            response.assert_error(400, "IncompleteBody");
        }
        assert_empty(&server).await;
    }
}

#[tokio::test]
async fn put_wrong_checksum_writes_nothing() {
    let server = TestServer::new().await;
    for size in [100, 1 << 20] {
        let (length, body) = (size.to_string(), vec![b'x'; size]);
        let length = ("content-length", length.as_str());
        let precomputed = |hash: &'static str| SignableBody::Precomputed(hash.to_owned());
        let unsigned = || SignableBody::UnsignedPayload;
        for (header, payload, code) in [
            (("content-md5", "AAAAAAAAAAAAAAAAAAAAAA=="), unsigned(), "BadDigest"),
            (("content-md5", "not a digest"), unsigned(), "InvalidDigest"),
            (("x-amz-checksum-crc32", "AAAAAA=="), unsigned(), "BadDigest"),
            (("x-amz-checksum-crc32c", "AAAAAA=="), unsigned(), "BadDigest"),
            (("x-amz-checksum-crc64nvme", "AAAAAAAAAAA="), unsigned(), "BadDigest"),
            (("x-amz-checksum-sha1", "AAAAAA=="), unsigned(), "BadDigest"),
            (("x-amz-checksum-sha256", "AAAAAA=="), unsigned(), "BadDigest"),
            (("x-other", "x"), precomputed(WRONG_HASH), "XAmzContentSHA256Mismatch"),
        ] {
            let response = send(&server.handle, put(&[length, header], payload), &body).await;
            response.assert_error(400, code);
        }
        send(&server.handle, put(&[length, ("x-amz-checksum-md5", "x")], unsigned()), &body)
            .await
            .assert_error(501, "NotImplemented");
        assert_empty(&server).await;
    }
}

#[tokio::test]
async fn put_verifies_checksum_in_trailer() {
    let server = TestServer::new().await;
    for size in [5, 1 << 20] {
        let body = "x".repeat(size);
        let length = size.to_string();
        for (trailer, code) in [
            ("x-amz-checksum-crc32:AAAAAA==\r\n", "BadDigest"),
            ("", "MalformedTrailerError"),
            ("x-amz-checksum-crc32c:AAAAAA==\r\n", "MalformedTrailerError"),
        ] {
            let chunks = format!("{size:x}\r\n{body}\r\n0\r\n{trailer}\r\n");
            let content_length = chunks.len().to_string();
            let headers = [
                ("content-length", content_length.as_str()),
                ("x-amz-decoded-content-length", &length),
                ("content-encoding", "aws-chunked"),
                ("x-amz-trailer", "x-amz-checksum-crc32"),
            ];
            let request = put(&headers, SignableBody::StreamingUnsignedPayloadTrailer);
            let response = send(&server.handle, request, &chunks).await;
            response.assert_error(400, code);
        }
        assert_empty(&server).await;
    }
    // The AWS SDK sends a trailer by default.
    let sent = server
        .client
        .put_object()
        .bucket(BUCKET)
        .key("k")
        .body(ByteStream::from(vec![1; 1 << 20]))
        .send()
        .await;
    assert!(sent.unwrap().checksum_crc32().is_some());
    let head = server.client.head_object().bucket(BUCKET).key("k").send().await.unwrap();
    assert_eq!((head.content_length(), head.content_encoding()), (Some(1 << 20), None));
}

#[tokio::test]
async fn put_chunks_of_wrong_length_are_rejected() {
    let server = TestServer::new().await;
    for (announced, chunks) in [
        ("6", "5\r\nhello\r\n0\r\n\r\n"),
        ("4", "5\r\nhello\r\n0\r\n\r\n"),
        ("5", "nonsense"),
        ("5", "5\r\nhel"),
    ] {
        let content_length = chunks.len().to_string();
        let headers = [
            ("content-length", content_length.as_str()),
            ("x-amz-decoded-content-length", announced),
            ("x-amz-trailer", "x-amz-checksum-crc32"),
        ];
        let request = put(&headers, SignableBody::StreamingUnsignedPayloadTrailer);
        send(&server.handle, request, chunks).await.assert_error(400, "IncompleteBody");
        assert_empty(&server).await;
    }
}

#[tokio::test]
async fn put_without_length_is_rejected() {
    let server = TestServer::new().await;
    let request = put(&[("transfer-encoding", "chunked")], SignableBody::UnsignedPayload);
    send(&server.handle, request, "1\r\nx\r\n0\r\n\r\n").await.assert_error(411, "MissingContentLength");
    assert_empty(&server).await;
}

#[tokio::test]
async fn put_over_store_limit_is_rejected_early() {
    let memory = Memory::new().limits(Limits { max_value_bytes: 1_000, ..Limits::default() });
    let server = TestServer::with_options(Store::new(memory), |options| options.min_part_bytes(1)).await;
    let request =
        put(&[("content-length", "1001"), ("expect", "100-continue")], SignableBody::UnsignedPayload);
    let head = request.signed(&server.handle);
    // The server rejects the request without reading the body.
    let mut connection = Connection::open(&server.handle).await;
    connection.write(head).await;
    connection.read_response().await.unwrap().assert_error(400, "EntityTooLarge");
    assert_empty(&server).await;
    server.put("k", vec![0; 1_000]).await;

    let upload = server.client.create_multipart_upload().bucket(BUCKET).key("parts").send().await.unwrap();
    let id = upload.upload_id().unwrap();
    let mut parts = Vec::new();
    for number in [1, 2] {
        let part = server.client.upload_part().bucket(BUCKET).key("parts").upload_id(id).part_number(number);
        let stored = part.body(ByteStream::from(vec![0; 501])).send().await.unwrap();
        let part = aws_sdk_s3::types::CompletedPart::builder().part_number(number);
        parts.push(part.set_e_tag(stored.e_tag).build());
    }
    let upload = aws_sdk_s3::types::CompletedMultipartUpload::builder().set_parts(Some(parts)).build();
    let complete = server.client.complete_multipart_upload().bucket(BUCKET).key("parts").upload_id(id);
    assert_error(complete.multipart_upload(upload).send().await, 400, "EntityTooLarge");
}

fn crc32(body: &[u8]) -> String {
    let mut hasher = s3s::checksum::ChecksumHasher { crc32: Some(Default::default()), ..Default::default() };
    hasher.update(body);
    hasher.finalize().checksum_crc32.unwrap()
}

#[tokio::test]
async fn put_unsigned_chunk_can_be_large() {
    let server = TestServer::new().await;
    for size in [5, 20 << 20] {
        let body = vec![b'x'; size];
        let length = size.to_string();
        let mut chunks = format!("{size:016x}\r\n").into_bytes();
        chunks.extend_from_slice(&body);
        chunks
            .extend_from_slice(format!("\r\n0\r\nx-amz-checksum-crc32:{}\r\n\r\n", crc32(&body)).as_bytes());
        let content_length = chunks.len().to_string();
        let headers = [
            ("content-length", content_length.as_str()),
            ("x-amz-decoded-content-length", &length),
            ("x-amz-trailer", "x-amz-checksum-crc32"),
        ];
        let request = put(&headers, SignableBody::StreamingUnsignedPayloadTrailer);
        assert_eq!(send(&server.handle, request, &chunks).await.status, 200);
        assert!(server.get("k").await.unwrap() == body, "{size}");
    }
}

#[tokio::test]
async fn put_chunk_with_wrong_signature_is_rejected() {
    let server = TestServer::new().await;
    let payload = SignableBody::Precomputed("STREAMING-AWS4-HMAC-SHA256-PAYLOAD".into());
    for size in [5, 1 << 20] {
        let chunk = format!("{size:x};chunk-signature={}\r\n{}\r\n", "0".repeat(64), "x".repeat(size));
        let (length, decoded) = (chunk.len().to_string(), size.to_string());
        let headers = [("content-length", &*length), ("x-amz-decoded-content-length", &*decoded)];
        let response = send(&server.handle, put(&headers, payload.clone()), chunk).await;
        response.assert_error(403, "SignatureDoesNotMatch");
        assert_empty(&server).await;
    }
}

#[tokio::test]
async fn xml_body_md5_is_verified_for_any_encoding() {
    let server = TestServer::new().await;
    server.put("k", "x").await;
    let body = "<Delete><Object><Key>k</Key></Object></Delete>";
    let length = body.len().to_string();
    let headers = [
        ("content-length", length.as_str()),
        ("content-encoding", "aws-chunked"),
        ("content-md5", "AAAAAAAAAAAAAAAAAAAAAA=="),
    ];
    let request = Request {
        method: "POST",
        path: "/bucket?delete",
        headers: &headers,
        payload: SignableBody::UnsignedPayload,
        ..Request::default()
    };
    send(&server.handle, request, body).await.assert_error(400, "BadDigest");
    assert!(server.get("k").await.is_some());
}

#[tokio::test]
async fn xml_body_over_limit_is_rejected() {
    let server = TestServer::new().await;
    let body = format!("<Delete>{}</Delete>", " ".repeat(4 << 20));
    let length = body.len().to_string();
    let headers = [("content-length", length.as_str())];
    let payload = SignableBody::UnsignedPayload;
    let request =
        Request { method: "POST", path: "/bucket?delete", headers: &headers, payload, ..Request::default() };
    send(&server.handle, request, body).await.assert_error(400, "MaxMessageLengthExceeded");
}
