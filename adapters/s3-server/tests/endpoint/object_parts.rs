//! Parts of objects: `GetObjectAttributes`, and reads with a part number.

use aws_sdk_s3::{
    operation::get_object_attributes::builders::GetObjectAttributesFluentBuilder,
    types::{ChecksumAlgorithm, ChecksumMode, CompletedPart, ObjectAttributes, StorageClass},
};
use leasehold_core::{Attributes, Store};
use leasehold_layers::{Encrypt, KeyRing};
use leasehold_memory::Memory;

use crate::{
    multipart_uploads::{complete, create_upload, small_parts_server, upload_part},
    raw_http::{self, Request},
    support::{BUCKET, TestServer, assert_error},
};

/// The prefix of the records with the parts of objects.
const RECORDS: &str = "_s3/objects/";

/// Creates an object from parts with these numbers and contents.
async fn upload_object(server: &TestServer, key: &str, contents: &[(i32, &str)]) -> String {
    let id = create_upload(server, key).await;
    let mut parts = Vec::new();
    for (number, content) in contents {
        parts.push(upload_part(server, key, &id, *number, *content).await);
    }
    complete(server, key, &id, &parts).send().await.unwrap();
    id
}

fn attributes_of(server: &TestServer, key: &str) -> GetObjectAttributesFluentBuilder {
    let request = server.client.get_object_attributes().bucket(BUCKET).key(key);
    request.set_object_attributes(Some(vec![
        ObjectAttributes::Etag,
        ObjectAttributes::Checksum,
        ObjectAttributes::ObjectParts,
        ObjectAttributes::ObjectSize,
        ObjectAttributes::StorageClass,
    ]))
}

#[tokio::test]
async fn get_object_part_returns_its_content() {
    let server = small_parts_server().await;
    upload_object(&server, "k", &[(2, "first"), (7, "second"), (8, "end")]).await;
    let e_tag = server.client.head_object().bucket(BUCKET).key("k").send().await.unwrap().e_tag;
    for (number, content, range) in
        [(1, "first", "bytes 0-4/14"), (2, "second", "bytes 5-10/14"), (3, "end", "bytes 11-13/14")]
    {
        let head =
            server.client.head_object().bucket(BUCKET).key("k").part_number(number).send().await.unwrap();
        assert_eq!((head.parts_count(), head.content_length()), (Some(3), Some(content.len() as i64)));
        assert_eq!((head.content_range(), &head.e_tag), (Some(range), &e_tag));
        let part =
            server.client.get_object().bucket(BUCKET).key("k").part_number(number).send().await.unwrap();
        assert_eq!((part.parts_count(), part.content_range()), (Some(3), Some(range)));
        assert_eq!(part.body.collect().await.unwrap().to_vec(), content.as_bytes());
    }
    let get = |number: i32| server.client.get_object().bucket(BUCKET).key("k").part_number(number);
    assert_error(get(4).send().await, 416, "InvalidPartNumber");
    assert_error(get(0).send().await, 400, "InvalidArgument");
    assert_error(get(1).range("bytes=0-1").send().await, 400, "InvalidRequest");
}

#[tokio::test]
async fn get_part_of_simple_object_returns_all() {
    let server = TestServer::new().await;
    server.put("k", "body").await;
    let get = |number: i32| server.client.get_object().bucket(BUCKET).key("k").part_number(number).send();
    let whole = get(1).await.unwrap();
    assert_eq!((whole.parts_count(), whole.content_length()), (None, Some(4)));
    assert_error(get(2).await, 416, "InvalidPartNumber");
    assert_error(get(1).await.map(drop).and(get(3).await), 416, "InvalidPartNumber");
}

#[tokio::test]
async fn get_object_part_verifies_its_checksum() {
    let server = small_parts_server().await;
    let create = server.client.create_multipart_upload().bucket(BUCKET).key("k");
    let upload = create.checksum_algorithm(ChecksumAlgorithm::Crc32).send().await.unwrap();
    let id = upload.upload_id.unwrap();
    let parts =
        [upload_part(&server, "k", &id, 1, "hello").await, upload_part(&server, "k", &id, 2, "end").await];
    let done = complete(&server, "k", &id, &parts).send().await.unwrap();
    let get = server.client.get_object().bucket(BUCKET).key("k").part_number(1);
    let part = get.checksum_mode(ChecksumMode::Enabled).send().await.unwrap();
    assert_eq!((part.checksum_crc32(), part.checksum_type()), (Some("NhCmhg=="), done.checksum_type()));
    assert_eq!(part.body.collect().await.unwrap().to_vec(), b"hello");
}

#[tokio::test]
async fn object_attributes_of_simple_object_have_no_parts() {
    let server = TestServer::new().await;
    let e_tag = server.put("k", "body").await;
    let attributes = attributes_of(&server, "k").send().await.unwrap();
    // S3 returns this tag without quotes.
    assert_eq!(attributes.e_tag(), Some(e_tag.trim_matches('"')));
    assert_eq!(
        (attributes.object_size(), attributes.storage_class()),
        (Some(4), Some(&StorageClass::Standard))
    );
    assert!(attributes.checksum().is_some() && attributes.last_modified().is_some());
    assert!(attributes.object_parts().is_none());
    assert_error(attributes_of(&server, "absent").send().await, 404, "NoSuchKey");

    for (names, status) in [("ETag, ObjectSize", 200), ("Owner", 400)] {
        let headers = [("x-amz-object-attributes", names)];
        let request = Request { path: "/bucket/k?attributes", headers: &headers, ..Request::default() };
        let response = raw_http::send(&server.handle, request, "").await;
        assert_eq!(response.status, status, "{response:?}");
        assert_eq!(response.body.contains("<ObjectSize>4</ObjectSize>"), status == 200);
        assert!(!response.body.contains("<StorageClass>"), "{response:?}");
    }
}

#[tokio::test]
async fn object_attributes_return_pages_of_parts() {
    let server = small_parts_server().await;
    upload_object(&server, "k", &[(1, "first"), (2, "second"), (3, "third"), (4, "end")]).await;
    let mut sizes = Vec::new();
    let mut marker: Option<String> = None;
    loop {
        let request = attributes_of(&server, "k").max_parts(3).set_part_number_marker(marker.clone());
        let parts = request.send().await.unwrap().object_parts.unwrap();
        assert_eq!((parts.total_parts_count(), parts.max_parts()), (Some(4), Some(3)));
        assert_eq!(parts.part_number_marker(), Some(marker.as_deref().unwrap_or("0")));
        sizes.extend(parts.parts().iter().map(|part| (part.part_number().unwrap(), part.size().unwrap())));
        marker = parts.next_part_number_marker;
        if parts.is_truncated != Some(true) {
            break;
        }
    }
    assert_eq!(sizes, [(1, 5), (2, 6), (3, 5), (4, 3)]);
}

#[tokio::test]
async fn object_of_10000_parts_fits_into_encrypted_store() {
    let keys = KeyRing::new("a", [1; 32]).unwrap();
    let store = Store::new(Memory::new()).layer(Encrypt::new(keys));
    let limit = store.capabilities().limits().max_attributes_bytes;
    let server = TestServer::with_options(store, |options| options.min_part_bytes(1)).await;
    let create = server.client.create_multipart_upload().bucket(BUCKET).key("k");
    let create = create.checksum_algorithm(ChecksumAlgorithm::Sha256).metadata("a", "x".repeat(limit - 110));
    let id = create.send().await.unwrap().upload_id.unwrap();
    let first = upload_part(&server, "k", &id, 1, "x").await;
    // The other parts are written to the store, which is faster.
    let stored = server.store.list(format!("_s3/parts/bucket/{id}/")).await.unwrap();
    let [content, checksum] = [0, 1].map(|index: usize| stored[index].key.as_str().to_owned());
    let mut parts = vec![first.clone()];
    for number in 2..=10_000 {
        let key = |first: &str| first.replace("/00001-", &format!("/{number:05}-"));
        server.store.put(key(&content), "x").await.unwrap();
        server.store.put(key(&checksum), "").await.unwrap();
        parts.push(CompletedPart::builder().part_number(number).e_tag(first.e_tag().unwrap()).build());
    }
    let done = complete(&server, "k", &id, &parts).send().await.unwrap();
    assert!(done.checksum_sha256().unwrap().ends_with("-10000"));
    let part = server.client.get_object().bucket(BUCKET).key("k").part_number(10_000).send().await.unwrap();
    assert_eq!((part.parts_count(), part.content_range()), (Some(10_000), Some("bytes 9999-9999/10000")));
    let page = attributes_of(&server, "k").part_number_marker("9998").send().await.unwrap();
    assert_eq!(page.object_parts().unwrap().parts().len(), 2);
    assert_eq!(page.checksum().unwrap().checksum_sha256(), done.checksum_sha256());
}

#[tokio::test]
async fn part_records_without_object_are_deleted() {
    let server = small_parts_server().await;
    let records = || async {
        let entries = server.store.list(RECORDS).await.unwrap();
        entries.iter().map(|entry| entry.key.segments().next_back().unwrap().to_owned()).collect::<Vec<_>>()
    };
    // These ids are greater than those of the server, which are hexadecimal.
    let record = r#"{"format":1,"bucket":"bucket","key":"other","parts":[{"size":1}]}"#;
    let upload = r#"{"format":1,"key":"other","attributes":{},"started_unix_ms":99999999999999}"#;
    for id in ["x", "y", "z"] {
        server.store.put(format!("{RECORDS}{id}"), record).await.unwrap();
    }
    server.store.put("_s3/uploads/bucket/x", upload).await.unwrap();
    let attributes = Attributes::new().with("s3.upload", "y").unwrap();
    server.store.put("bucket/other", "1").attributes(attributes).await.unwrap();
    let first = upload_object(&server, "k", &[(1, "first")]).await;
    assert_eq!(records().await, [first.as_str(), "x", "y", "z"], "two records are in use");
    server.store.delete("bucket/other").await.unwrap();
    server.store.delete("_s3/uploads/bucket/x").await.unwrap();
    while records().await.contains(&"z".to_owned()) {
        upload_object(&server, "k", &[(1, "next")]).await;
    }
    // The record of the current object is still there.
    let head = server.client.head_object().bucket(BUCKET).key("k").part_number(1).send().await.unwrap();
    assert_eq!(head.parts_count(), Some(1));
}
