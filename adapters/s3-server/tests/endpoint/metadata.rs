//! Metadata of objects.

use aws_sdk_s3::{primitives::ByteStream, types::MetadataDirective};
use leasehold_core::Store;
use leasehold_layers::{Encrypt, KeyRing};
use leasehold_memory::Memory;

use crate::support::{BUCKET, TestServer, assert_error};

#[tokio::test]
async fn metadata_is_returned_with_object() {
    let server = TestServer::new().await;
    let put = server.client.put_object().bucket(BUCKET).key("k").body(ByteStream::from_static(b"x"));
    put.content_type("text/html")
        .cache_control("max-age=60")
        .content_disposition("attachment; filename=\"a.txt\"")
        .content_encoding("gzip")
        .content_language("de, en")
        .metadata("colour", "blue")
        .metadata("With-Case", "Kept As Is")
        .send()
        .await
        .unwrap();
    let object = server.client.get_object().bucket(BUCKET).key("k").send().await.unwrap();
    assert_eq!(object.content_type(), Some("text/html"));
    assert_eq!(object.cache_control(), Some("max-age=60"));
    assert_eq!(object.content_disposition(), Some("attachment; filename=\"a.txt\""));
    assert_eq!(object.content_encoding(), Some("gzip"));
    assert_eq!(object.content_language(), Some("de, en"));
    let metadata = object.metadata().unwrap();
    assert_eq!(
        (metadata["colour"].as_str(), metadata["with-case"].as_str(), metadata.len()),
        ("blue", "Kept As Is", 2)
    );
    let head = server.client.head_object().bucket(BUCKET).key("k").send().await.unwrap();
    assert_eq!((head.content_type(), head.metadata()), (Some("text/html"), Some(metadata)));
    let stored = server.store.head("bucket/k").await.unwrap().unwrap();
    assert_eq!(stored.attributes.get("content-type"), Some("text/html"));
    assert_eq!(stored.attributes.get("colour"), Some("blue"));

    server.put("k", "again").await;
    let head = server.client.head_object().bucket(BUCKET).key("k").send().await.unwrap();
    assert!(head.metadata().is_none_or(|metadata| metadata.is_empty()), "a write replaces the metadata");
}

#[tokio::test]
async fn file_name_with_accents_is_encoded() {
    let server = TestServer::new().await;
    for (sent, returned) in [
        (
            "attachment; filename=\"Résumé; 1.pdf\"",
            "attachment; filename*=UTF-8''R%C3%A9sum%C3%A9%3B%201.pdf",
        ),
        ("inline; filename=é; size=1", "inline; filename*=UTF-8''%C3%A9; size=1"),
        ("inline; filename=\"é\"; filename*=UTF-8''e", "inline; filename=%C3%A9; filename*=UTF-8''e"),
    ] {
        server.client.put_object().bucket(BUCKET).key("k").content_disposition(sent).send().await.unwrap();
        let get = || server.client.get_object().bucket(BUCKET).key("k");
        assert_eq!(get().send().await.unwrap().content_disposition(), Some(returned));
        server.put("k", "").await;
        let overridden = get().response_content_disposition(sent).send().await.unwrap();
        assert_eq!(overridden.content_disposition(), Some(returned));
    }
}

#[tokio::test]
async fn md5_of_put_is_returned_for_rclone() {
    const MD5: &str = "XUFAKrxLKna5cZ2REBfFkg==";
    let server = TestServer::new().await;
    let put = |key: &str, body: &'static [u8], md5: &str| {
        let put = server.client.put_object().bucket(BUCKET).key(key).content_md5(md5);
        put.body(ByteStream::from_static(body)).send()
    };
    put("k", b"hello", MD5).await.unwrap();
    let copy = server.client.copy_object().bucket(BUCKET).copy_source("bucket/k");
    let replace = copy.clone().key("replaced").metadata_directive(MetadataDirective::Replace);
    copy.key("copy").send().await.unwrap();
    replace.send().await.unwrap();
    // The store can increment a number without changing the hash.
    put("counter", b"5", "5No7f7vOI0XXdysGdKMY1Q==").await.unwrap();
    server.put("unknown", "hello").await;
    for (key, md5) in
        [("k", Some(MD5)), ("copy", Some(MD5)), ("replaced", Some(MD5)), ("counter", None), ("unknown", None)]
    {
        let head = server.client.head_object().bucket(BUCKET).key(key).send().await.unwrap();
        let stored = head.metadata().and_then(|metadata| metadata.get("md5chksum"));
        assert_eq!(stored.map(String::as_str), md5, "{key}");
    }
}

#[tokio::test]
async fn get_response_parameters_override_headers() {
    let server = TestServer::new().await;
    let put = server
        .client
        .put_object()
        .bucket(BUCKET)
        .key("k")
        .content_type("text/html")
        .cache_control("no-store");
    put.body(ByteStream::from_static(b"x")).send().await.unwrap();
    let get = server.client.get_object().bucket(BUCKET).key("k").response_content_type("text/plain");
    let object = get.send().await.unwrap();
    assert_eq!((object.content_type(), object.cache_control()), (Some("text/plain"), Some("no-store")));
}

#[tokio::test]
async fn invalid_metadata_is_rejected() {
    let server = TestServer::new().await;
    let put = |name: &str, value: &str| {
        let put = server.client.put_object().bucket(BUCKET).key("k").metadata(name, value);
        put.body(ByteStream::from_static(b"x")).send()
    };
    assert_error(put("a", &"x".repeat(2_100)).await, 400, "MetadataTooLarge");
    assert_error(put("content-type", "x").await, 400, "InvalidArgument");
    assert_error(put("s3.checksum", "x").await, 400, "InvalidArgument");
    assert_eq!(server.get("k").await, None);
    put("a", &"x".repeat(2_000)).await.unwrap();
}

#[tokio::test]
async fn metadata_over_limit_of_store_is_rejected() {
    let keys = KeyRing::new("a", [1; 32]).unwrap();
    let store = Store::new(Memory::new()).layer(Encrypt::new(keys));
    // The SDK sends a content type.
    let limit = store.capabilities().limits().max_attributes_bytes
        - "content-type".len()
        - "application/octet-stream".len();
    let server = TestServer::with_store(store).await;
    let put = |key: &str, bytes: usize| {
        let put = server.client.put_object().bucket(BUCKET).key(key).metadata("a", "x".repeat(bytes - 1));
        put.body(ByteStream::from_static(b"body")).send()
    };
    assert_error(put("k", limit + 1).await, 400, "MetadataTooLarge");
    assert_eq!(server.get("k").await, None);
    // The server leaves out its own attributes if there is no space for them.
    for bytes in [limit, limit - 20, limit - 60] {
        put("k", bytes).await.unwrap();
        let head = server.client.head_object().bucket(BUCKET).key("k").send().await.unwrap();
        assert_eq!(head.metadata().unwrap()["a"].len(), bytes - 1);
        let copy = server.client.copy_object().bucket(BUCKET).key("copy").copy_source("bucket/k");
        copy.metadata_directive(MetadataDirective::Replace)
            .metadata("a", "y".repeat(bytes - 1))
            .send()
            .await
            .unwrap();
    }
    // An upload needs space for the attributes of its object from the start.
    let create = |bytes: usize| {
        let create = server.client.create_multipart_upload().bucket(BUCKET).key("k");
        create.metadata("a", "x".repeat(bytes - 1)).send()
    };
    assert_error(create(limit).await, 400, "MetadataTooLarge");
    create(limit - 200).await.unwrap();
}

#[tokio::test]
async fn content_encodings_are_kept_as_sent() {
    let server = TestServer::new().await;
    for (sent, stored) in [
        ("deflate, gzip", Some("deflate, gzip")),
        ("deflate,gzip", Some("deflate,gzip")),
        ("gzip, aws-chunked", Some("gzip")),
        ("aws-chunked, deflate, gzip", Some("deflate, gzip")),
        ("aws-chunked", None),
    ] {
        let put = server.client.put_object().bucket(BUCKET).key("k").content_encoding(sent);
        put.body(ByteStream::from_static(b"x")).send().await.unwrap();
        let head = server.client.head_object().bucket(BUCKET).key("k").send().await.unwrap();
        assert_eq!(head.content_encoding(), stored, "{sent}");
    }
}

#[tokio::test]
async fn unsupported_features_are_rejected() {
    let server = TestServer::new().await;
    let put = || server.client.put_object().bucket(BUCKET).key("k").body(ByteStream::from_static(b"x"));
    use aws_sdk_s3::types::{ObjectCannedAcl, ServerSideEncryption, StorageClass};
    assert_error(put().acl(ObjectCannedAcl::PublicRead).send().await, 501, "NotImplemented");
    assert_error(
        put().server_side_encryption(ServerSideEncryption::Aes256).send().await,
        501,
        "NotImplemented",
    );
    assert_error(put().storage_class(StorageClass::Glacier).send().await, 501, "NotImplemented");
    assert_error(put().tagging("a=b").send().await, 501, "NotImplemented");
    assert_error(put().expected_bucket_owner("123456789012").send().await, 501, "NotImplemented");
    assert_error(server.client.get_object_acl().bucket(BUCKET).key("k").send().await, 501, "NotImplemented");
    assert_error(server.client.get_bucket_policy().bucket(BUCKET).send().await, 501, "NotImplemented");
    assert_eq!(server.get("k").await, None);
    put().acl(ObjectCannedAcl::Private).storage_class(StorageClass::Standard).send().await.unwrap();
}
