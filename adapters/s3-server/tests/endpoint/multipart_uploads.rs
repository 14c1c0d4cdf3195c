//! Multipart uploads.

use aws_sdk_s3::{
    operation::complete_multipart_upload::builders::CompleteMultipartUploadFluentBuilder,
    primitives::ByteStream,
    types::{ChecksumAlgorithm, CompletedMultipartUpload, CompletedPart},
};
use aws_sigv4::http_request::SignableBody;
use futures_util::future::join_all;
use leasehold_core::Store;
use leasehold_layers::{Fault, FaultInjection, OperationKind};
use leasehold_memory::Memory;

use crate::{
    raw_http::{Connection, Request},
    support::{BUCKET, STALE_ETAG, TestServer, assert_error, status_and_code},
};

/// Starts a server that accepts parts of 4 bytes.
pub(crate) async fn small_parts_server() -> TestServer {
    TestServer::with_options(Store::new(Memory::new()), |options| options.min_part_bytes(4)).await
}

/// Starts such a server with fault injection. Also returns the store without faults.
async fn server_with_faults() -> (TestServer, FaultInjection, Store) {
    let (memory, faults) = (Store::new(Memory::new()), FaultInjection::new());
    let server =
        TestServer::with_options(memory.clone().layer(faults.clone()), |options| options.min_part_bytes(4))
            .await;
    (server, faults, memory)
}

pub(crate) async fn create_upload(server: &TestServer, key: &str) -> String {
    let upload = server.client.create_multipart_upload().bucket(BUCKET).key(key).send().await.unwrap();
    upload.upload_id.unwrap()
}

pub(crate) async fn upload_part(
    server: &TestServer,
    key: &str,
    id: &str,
    number: i32,
    body: impl Into<Vec<u8>>,
) -> CompletedPart {
    let part = server.client.upload_part().bucket(BUCKET).key(key).upload_id(id).part_number(number);
    let stored = part.body(ByteStream::from(body.into())).send().await.unwrap();
    CompletedPart::builder().part_number(number).e_tag(stored.e_tag.unwrap()).build()
}

pub(crate) fn complete(
    server: &TestServer,
    key: &str,
    id: &str,
    parts: &[CompletedPart],
) -> CompleteMultipartUploadFluentBuilder {
    let upload = CompletedMultipartUpload::builder().set_parts(Some(parts.to_vec())).build();
    server.client.complete_multipart_upload().bucket(BUCKET).key(key).upload_id(id).multipart_upload(upload)
}

async fn upload_keys(server: &TestServer) -> Vec<String> {
    let mut entries = server.store.list("_s3/uploads/").await.unwrap();
    entries.extend(server.store.list("_s3/parts/").await.unwrap());
    entries.iter().map(|entry| entry.key.as_str().to_owned()).collect()
}

#[tokio::test]
async fn complete_upload_joins_parts() {
    let server = TestServer::new().await;
    let upload = server
        .client
        .create_multipart_upload()
        .bucket(BUCKET)
        .key("k")
        .content_type("text/plain")
        .metadata("a", "b");
    let id = upload.send().await.unwrap().upload_id.unwrap();
    let mut parts = Vec::new();
    let mut expected = Vec::new();
    // The parts arrive out of order, and the second one replaces the first.
    for (number, byte) in [(2, 9), (7, 3), (2, 2)] {
        let body = vec![byte; if number == 7 { 11 } else { 5 << 20 }];
        parts.retain(|part: &CompletedPart| part.part_number() != Some(number));
        parts.push(upload_part(&server, "k", &id, number, body.clone()).await);
        if byte != 9 {
            expected.push((number, body));
        }
    }
    parts.sort_by_key(CompletedPart::part_number);
    expected.sort();
    assert_eq!(server.get("k").await, None, "the object exists only after completion");
    let done = complete(&server, "k", &id, &parts).send().await.unwrap();
    let object = server.client.get_object().bucket(BUCKET).key("k").send().await.unwrap();
    assert_eq!((object.e_tag(), object.content_type()), (done.e_tag(), Some("text/plain")));
    assert_eq!(object.metadata().unwrap()["a"], "b");
    let expected: Vec<u8> = expected.into_iter().flat_map(|(_, body)| body).collect();
    assert!(object.body.collect().await.unwrap().to_vec() == expected);
    assert_eq!(upload_keys(&server).await, [""; 0]);
    // A repeated request gets the same response.
    let again = complete(&server, "k", &id, &parts).send().await.unwrap();
    assert_eq!(again.e_tag(), done.e_tag());
    assert_error(complete(&server, "other", &id, &parts).send().await, 404, "NoSuchUpload");
}

#[tokio::test]
async fn complete_upload_evaluates_condition() {
    let server = small_parts_server().await;
    let first = server.put("k", "first").await;
    for (absent, condition, outcome) in [
        (false, None, Err(412)),
        (false, Some(STALE_ETAG), Err(412)),
        (true, Some(STALE_ETAG), Err(404)),
        (false, Some(first.as_str()), Ok(())),
        (true, None, Ok(())),
    ] {
        let key = if absent { "absent" } else { "k" };
        let id = create_upload(&server, key).await;
        let parts = [upload_part(&server, key, &id, 1, "whole").await];
        let completion = complete(&server, key, &id, &parts);
        let completion = match condition {
            Some(tag) => completion.if_match(tag),
            None => completion.if_none_match("*"),
        };
        let result = completion.send().await.map(drop).map_err(|error| status_and_code(&error).0);
        assert_eq!(result, outcome, "{key} {condition:?}");
        if outcome.is_err() {
            // The upload still exists. It can be completed without the condition, or aborted.
            assert_eq!(upload_keys(&server).await.len(), 2);
            server
                .client
                .abort_multipart_upload()
                .bucket(BUCKET)
                .key(key)
                .upload_id(&id)
                .send()
                .await
                .unwrap();
        }
        assert!(upload_keys(&server).await.is_empty());
    }
    assert_eq!(server.get("k").await.unwrap(), b"whole");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_completions_one_succeeds() {
    let server = small_parts_server().await;
    for round in 0..10 {
        let key = format!("k{round}");
        let uploads = join_all((0..8).map(|name: usize| {
            let (server, key) = (&server, key.as_str());
            async move {
                let id = create_upload(server, key).await;
                let parts = [upload_part(server, key, &id, 1, format!("body{name}")).await];
                complete(server, key, &id, &parts).if_none_match("*")
            }
        }));
        let sent = uploads.await.into_iter().map(|completion| tokio::spawn(completion.send()));
        let results: Vec<_> = join_all(sent).await.into_iter().map(Result::unwrap).collect();
        let successes: Vec<_> = (0..8).filter(|&name| results[name].is_ok()).collect();
        assert_eq!(successes.len(), 1, "round {round}");
        assert_eq!(server.get(&key).await.unwrap(), format!("body{}", successes[0]).into_bytes());
        assert!(
            results
                .iter()
                .filter_map(|result| result.as_ref().err())
                .all(|error| status_and_code(error).0 == 412)
        );
    }
}

#[tokio::test]
async fn complete_upload_wrong_parts_are_rejected() {
    let server = small_parts_server().await;
    let id = create_upload(&server, "k").await;
    let one = upload_part(&server, "k", &id, 1, "new part").await;
    let two = upload_part(&server, "k", &id, 2, "two").await;
    let three = upload_part(&server, "k", &id, 3, "three").await;
    let absent = CompletedPart::builder().part_number(9).e_tag(two.e_tag().unwrap()).build();
    for (parts, code) in [
        (vec![one.clone(), absent], "InvalidPart"),
        (vec![three.clone(), one.clone()], "InvalidPartOrder"),
        (vec![one.clone(), one.clone()], "InvalidPartOrder"),
        (vec![one.clone(), two.clone(), three.clone()], "EntityTooSmall"),
        (vec![], "MalformedXML"),
    ] {
        assert_error(complete(&server, "k", &id, &parts).send().await, 400, code);
    }
    let wrong_size = complete(&server, "k", &id, &[one.clone(), three.clone()]).mpu_object_size(3);
    assert_error(wrong_size.send().await, 400, "InvalidRequest");
    assert_eq!(server.get("k").await, None);
    complete(&server, "k", &id, &[one, three]).mpu_object_size(13).send().await.unwrap();
    assert_eq!(server.get("k").await.unwrap(), b"new partthree");
}

#[tokio::test]
async fn part_sent_again_does_not_change_first_one() {
    let server = small_parts_server().await;
    let id = create_upload(&server, "k").await;
    // A client that got no response sends a part again, and both requests arrive.
    let one = upload_part(&server, "k", &id, 1, "first").await;
    let two = upload_part(&server, "k", &id, 2, "two").await;
    let again = upload_part(&server, "k", &id, 1, "other").await;
    let list = server.client.list_parts().bucket(BUCKET).key("k").upload_id(&id);
    let listed = list.send().await.unwrap();
    let tags: Vec<_> = listed.parts().iter().map(|part| part.e_tag().unwrap()).collect();
    assert_eq!(tags, [again.e_tag().unwrap(), two.e_tag().unwrap()]);
    complete(&server, "k", &id, &[one, two]).send().await.unwrap();
    assert_eq!(server.get("k").await.unwrap(), b"firsttwo");
    assert!(server.store.list("_s3/parts/").await.unwrap().is_empty());
}

#[tokio::test]
async fn upload_that_is_never_completed_expires() {
    let server = TestServer::new().await;
    let old = r#"{"format":1,"key":"k","attributes":{},"started_unix_ms":1}"#;
    server.store.put("_s3/uploads/bucket/old", old).await.unwrap();
    server.store.put("_s3/parts/bucket/old/00001-a", "part").await.unwrap();
    let new = create_upload(&server, "k").await;
    // This waits for tasks in the background.
    server.handle.stop().await;
    let entries = server.store.list("_s3/").await.unwrap();
    let keys: Vec<_> = entries.iter().map(|entry| entry.key.as_str()).collect();
    assert_eq!(keys, ["_s3/buckets/bucket", &format!("_s3/uploads/bucket/{new}")]);
}

#[tokio::test]
async fn complete_upload_verifies_checksums() {
    let server = small_parts_server().await;
    let upload = server
        .client
        .create_multipart_upload()
        .bucket(BUCKET)
        .key("k")
        .checksum_algorithm(ChecksumAlgorithm::Crc32);
    let id = upload.send().await.unwrap().upload_id.unwrap();
    let stored = server.client.upload_part().bucket(BUCKET).key("k").upload_id(&id).part_number(1);
    let stored = stored
        .checksum_algorithm(ChecksumAlgorithm::Crc32)
        .body(ByteStream::from_static(b"hello"))
        .send()
        .await
        .unwrap();
    assert_eq!(stored.checksum_crc32(), Some("NhCmhg=="));
    let completed_part = |crc32: &str| {
        let part = CompletedPart::builder().part_number(1).checksum_crc32(crc32);
        part.set_e_tag(stored.e_tag.clone()).build()
    };
    assert_error(complete(&server, "k", &id, &[completed_part("AAAAAA==")]).send().await, 400, "InvalidPart");
    assert_error(
        complete(&server, "k", &id, &[completed_part("NhCmhg==")]).checksum_crc32("AAAAAA==").send().await,
        400,
        "BadDigest",
    );
    assert_eq!(server.get("k").await, None);
    complete(&server, "k", &id, &[completed_part("NhCmhg==")])
        .checksum_crc32("NhCmhg==")
        .send()
        .await
        .unwrap();
    assert_eq!(server.get("k").await.unwrap(), b"hello");
}

#[tokio::test]
async fn abort_upload_deletes_parts() {
    let server = small_parts_server().await;
    let id = create_upload(&server, "k").await;
    let one = upload_part(&server, "k", &id, 1, "part").await;
    let abort = || server.client.abort_multipart_upload().bucket(BUCKET).key("k").upload_id(&id).send();
    abort().await.unwrap();
    assert!(upload_keys(&server).await.is_empty());
    assert_error(abort().await, 404, "NoSuchUpload");
    assert_error(complete(&server, "k", &id, &[one]).send().await, 404, "NoSuchUpload");
    let late = server.client.upload_part().bucket(BUCKET).key("k").upload_id(&id).part_number(2);
    assert_error(late.body(ByteStream::from_static(b"late")).send().await, 404, "NoSuchUpload");
    for invalid_id in ["../x", "a/b", "", "é"] {
        let abort =
            server.client.abort_multipart_upload().bucket(BUCKET).key("k").upload_id(invalid_id).send().await;
        if !invalid_id.is_empty() {
            assert_error(abort, 404, "NoSuchUpload");
        }
    }
    assert!(upload_keys(&server).await.is_empty());
}

#[tokio::test]
async fn delete_bucket_aborts_uploads() {
    let server = small_parts_server().await;
    let id = create_upload(&server, "k").await;
    upload_part(&server, "k", &id, 1, "part").await;
    server.client.delete_bucket().bucket(BUCKET).send().await.unwrap();
    assert!(upload_keys(&server).await.is_empty());
}

#[tokio::test]
async fn list_parts_and_uploads_return_pages() {
    let server = small_parts_server().await;
    let id = create_upload(&server, "k").await;
    for number in [3, 1, 10_000, 2] {
        upload_part(&server, "k", &id, number, "part").await;
    }
    let mut numbers = Vec::new();
    let mut marker = None;
    loop {
        let list = server.client.list_parts().bucket(BUCKET).key("k").upload_id(&id).max_parts(3);
        let page = list.set_part_number_marker(marker).send().await.unwrap();
        numbers.extend(page.parts().iter().filter_map(|part| part.part_number()));
        match page.next_part_number_marker() {
            Some(next) => marker = Some(next.to_owned()),
            None => break,
        }
    }
    assert_eq!(numbers, [1, 2, 3, 10_000]);

    for key in ["b", "a", "k"] {
        create_upload(&server, key).await;
    }
    let mut keys = Vec::new();
    let (mut key_marker, mut id_marker) = (None, None);
    loop {
        let list = server.client.list_multipart_uploads().bucket(BUCKET).max_uploads(1);
        let page = list.set_key_marker(key_marker).set_upload_id_marker(id_marker).send().await.unwrap();
        keys.extend(page.uploads().iter().map(|upload| upload.key().unwrap().to_owned()));
        (key_marker, id_marker) = (page.next_key_marker.clone(), page.next_upload_id_marker.clone());
        if page.is_truncated() != Some(true) {
            break;
        }
    }
    assert_eq!(keys, ["a", "b", "k", "k"]);
    let some = server.client.list_multipart_uploads().bucket(BUCKET).prefix("k").send().await.unwrap();
    assert_eq!(some.uploads().len(), 2);

    let none = server.client.list_multipart_uploads().bucket(BUCKET).max_uploads(0).send().await.unwrap();
    assert_eq!((none.uploads().len(), none.is_truncated()), (0, Some(false)));
    let none =
        server.client.list_parts().bucket(BUCKET).key("k").upload_id(&id).max_parts(0).send().await.unwrap();
    assert_eq!((none.parts().len(), none.is_truncated()), (0, Some(false)));
}

#[tokio::test]
async fn upload_part_copy_copies_range_of_object() {
    let server = small_parts_server().await;
    server.put("source", "0123456789").await;
    let id = create_upload(&server, "k").await;
    let copy = |number: i32| {
        let copy =
            server.client.upload_part_copy().bucket(BUCKET).key("k").upload_id(&id).part_number(number);
        copy.copy_source("bucket/source")
    };
    let whole = copy(1).send().await.unwrap().copy_part_result.unwrap().e_tag.unwrap();
    let some =
        copy(2).copy_source_range("bytes=2-4").send().await.unwrap().copy_part_result.unwrap().e_tag.unwrap();
    for range in ["bytes=2-10", "bytes=10-12", "bytes=20-30"] {
        assert_error(copy(3).copy_source_range(range).send().await, 416, "InvalidRange");
    }
    assert_error(copy(3).copy_source_range("bytes=2-").send().await, 400, "InvalidArgument");
    assert_error(copy(3).copy_source_if_match(STALE_ETAG).send().await, 412, "PreconditionFailed");
    let parts = [(1, whole), (2, some)]
        .map(|(number, tag)| CompletedPart::builder().part_number(number).e_tag(tag).build());
    complete(&server, "k", &id, &parts).send().await.unwrap();
    assert_eq!(server.get("k").await.unwrap(), b"0123456789234");
}

#[tokio::test]
async fn upload_part_invalid_number_is_rejected() {
    let server = small_parts_server().await;
    let id = create_upload(&server, "k").await;
    for number in [-1, 0, 10_001] {
        let part = server.client.upload_part().bucket(BUCKET).key("k").upload_id(&id).part_number(number);
        assert_error(part.body(ByteStream::from_static(b"x")).send().await, 400, "InvalidArgument");
    }
}

fn abort(
    server: &TestServer,
    id: &str,
) -> aws_sdk_s3::operation::abort_multipart_upload::builders::AbortMultipartUploadFluentBuilder {
    server.client.abort_multipart_upload().bucket(BUCKET).key("k").upload_id(id)
}

#[tokio::test]
async fn list_uploads_after_aborted_marker_continues() {
    let server = small_parts_server().await;
    for _ in 0..4 {
        create_upload(&server, "k").await;
    }
    let page = |key: Option<String>, id: Option<String>| {
        let list = server.client.list_multipart_uploads().bucket(BUCKET).max_uploads(2);
        list.set_key_marker(key).set_upload_id_marker(id).send()
    };
    let first = page(None, None).await.unwrap();
    let ids = |page: &aws_sdk_s3::operation::list_multipart_uploads::ListMultipartUploadsOutput| {
        page.uploads().iter().map(|upload| upload.upload_id().unwrap().to_owned()).collect::<Vec<_>>()
    };
    let last = first.next_upload_id_marker.clone().unwrap();
    abort(&server, &last).send().await.unwrap();
    let second = page(first.next_key_marker.clone(), Some(last)).await.unwrap();
    assert_eq!((second.uploads().len(), second.is_truncated()), (2, Some(false)));
    assert!(ids(&first).iter().all(|id| !ids(&second).contains(id)));
}

#[tokio::test]
async fn abort_upload_can_be_repeated_after_error() {
    let (server, faults, memory) = server_with_faults().await;
    let id = create_upload(&server, "k").await;
    upload_part(&server, "k", &id, 1, "part").await;
    let part = memory.list("_s3/parts/").await.unwrap().remove(0).key;
    faults.next_on(part, OperationKind::Delete, Fault::LoseRequest).unwrap();
    assert_error(abort(&server, &id).send().await, 503, "ServiceUnavailable");
    let part_count = || async { memory.list("_s3/parts/").await.unwrap().len() };
    assert_eq!(part_count().await, 1);
    assert_error(abort(&server, &id).send().await, 404, "NoSuchUpload");
    assert_eq!(part_count().await, 0);
    let id = create_upload(&server, "k").await;
    upload_part(&server, "k", &id, 1, "part").await;
    // An abort with the wrong key deletes nothing.
    assert_error(abort(&server, &id).key("other").send().await, 404, "NoSuchUpload");
    assert_eq!(part_count().await, 1);
}

#[tokio::test]
async fn abort_upload_continues_without_client() {
    let (server, faults, memory) = server_with_faults().await;
    let id = create_upload(&server, "k").await;
    upload_part(&server, "k", &id, 1, "part").await;
    let gate = faults.hold_reply(OperationKind::Delete);
    let path = format!("/bucket/k?uploadId={id}");
    let request = Request { method: "DELETE", path: &path, ..Request::default() };
    let mut connection = Connection::open(&server.handle).await;
    connection.write(request.signed(&server.handle)).await;
    gate.arrived().await;
    assert!(connection.shut_down().await.is_none(), "the server has closed the connection");
    gate.open();
    server.handle.stop().await;
    assert!(memory.list("_s3/parts/").await.unwrap().is_empty());
}

#[tokio::test]
async fn upload_part_after_abort_deletes_part() {
    let (server, faults, memory) = server_with_faults().await;
    let id = create_upload(&server, "k").await;
    let gate = faults.hold_reply(OperationKind::Put);
    let late = server.client.upload_part().bucket(BUCKET).key("k").upload_id(&id).part_number(1);
    let late = tokio::spawn(late.body(ByteStream::from_static(b"late")).send());
    gate.arrived().await;
    memory.delete(format!("_s3/uploads/bucket/{id}")).await.unwrap();
    gate.open();
    assert_error(late.await.unwrap(), 404, "NoSuchUpload");
    assert!(memory.list("_s3/parts/").await.unwrap().is_empty());
}

#[tokio::test]
async fn delete_bucket_keeps_uploads_of_recreated_bucket() {
    let (server, faults, memory) = server_with_faults().await;
    let other = TestServer::with_options(memory.clone(), |options| options.min_part_bytes(4)).await;
    let id = create_upload(&server, "k").await;
    upload_part(&server, "k", &id, 1, "part").await;
    let gate = faults.hold_reply(OperationKind::Delete);
    let delete = tokio::spawn(server.client.delete_bucket().bucket(BUCKET).send());
    gate.arrived().await;
    other.client.create_bucket().bucket(BUCKET).send().await.unwrap();
    let next = create_upload(&other, "k").await;
    let one = upload_part(&other, "k", &next, 1, "part").await;
    gate.open();
    delete.await.unwrap().unwrap();
    assert_eq!(upload_keys(&other).await.len(), 2);
    complete(&other, "k", &next, &[one]).send().await.unwrap();
}

#[tokio::test]
async fn complete_upload_lost_reply_is_recovered() {
    let (server, faults, memory) = server_with_faults().await;
    let other = TestServer::with_options(memory.clone(), |options| options.min_part_bytes(4)).await;
    // The server finds its own write.
    let id = create_upload(&server, "k").await;
    let one = [upload_part(&server, "k", &id, 1, "whole").await];
    faults.next_on("bucket/k", OperationKind::Put, Fault::LoseReply).unwrap();
    let done = complete(&server, "k", &id, &one).if_none_match("*").send().await.unwrap();
    let head = server.client.head_object().bucket(BUCKET).key("k").send().await.unwrap();
    assert_eq!(done.e_tag(), head.e_tag());
    assert!(head.metadata().is_none_or(|metadata| metadata.is_empty()), "{head:?}");
    // Another server finds it too.
    let again = complete(&other, "k", &id, &one).if_none_match("*").send().await.unwrap();
    assert_eq!(again.e_tag(), done.e_tag());
    // A copy does not contain the id of the upload.
    server.client.copy_object().bucket(BUCKET).key("copy").copy_source("bucket/k").send().await.unwrap();
    assert!(memory.get("bucket/copy").await.unwrap().unwrap().metadata.attributes.get("s3.upload").is_none());
    // After the object was replaced, the result of the upload is unknown.
    server.put("k", "newer").await;
    assert_error(complete(&other, "k", &id, &one).send().await, 404, "NoSuchUpload");
    assert_eq!(server.get("k").await.unwrap(), b"newer");
}

#[tokio::test]
async fn complete_upload_repeated_finds_late_write() {
    let (server, faults, memory) = server_with_faults().await;
    let id = create_upload(&server, "k").await;
    let one = [upload_part(&server, "k", &id, 1, "whole").await];
    faults.next_on("bucket/k", OperationKind::Put, Fault::ApplyLate).unwrap();
    assert_error(complete(&server, "k", &id, &one).if_none_match("*").send().await, 500, "InternalError");
    assert!(memory.get("bucket/k").await.unwrap().is_none());
    assert_eq!(faults.apply_late_writes().await.len(), 1);
    let applied = memory.get("bucket/k").await.unwrap().unwrap();
    let again = complete(&server, "k", &id, &one).if_none_match("*").send().await.unwrap();
    assert_eq!(again.e_tag(), Some(format!("\"{}-\"", applied.version()).as_str()));
    assert!(upload_keys(&server).await.is_empty());
}

#[tokio::test]
async fn complete_upload_slow_error_is_valid_xml() {
    let (server, faults, _) = server_with_faults().await;
    server.put("k", "there").await;
    let id = create_upload(&server, "k").await;
    let one = upload_part(&server, "k", &id, 1, "whole").await;
    let body = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part>\
         </CompleteMultipartUpload>",
        one.e_tag().unwrap()
    );
    for (condition, code) in [(vec![("if-none-match", "*")], Some("PreconditionFailed")), (vec![], None)] {
        let gate = faults.hold(OperationKind::Put);
        let length = body.len().to_string();
        let path = format!("/bucket/k?uploadId={id}");
        let headers = [vec![("content-length", length.as_str())], condition].concat();
        let request = Request {
            method: "POST",
            path: &path,
            headers: &headers,
            payload: SignableBody::UnsignedPayload,
            ..Request::default()
        };
        let mut connection = Connection::open(&server.handle).await;
        connection.write(request.signed(&server.handle)).await;
        connection.write(&body).await;
        gate.arrived().await;
        tokio::time::pause();
        assert_eq!(
            connection.read_response().await.unwrap().status,
            200,
            "the response starts before the outcome is known"
        );
        gate.open();
        let mut document = String::new();
        while let Some(chunk) = connection.read_chunk().await {
            document += &chunk;
        }
        tokio::time::resume();
        let mut reader = quick_xml::Reader::from_str(&document);
        let (mut declarations, mut names, mut error_code) = (0, Vec::new(), None);
        loop {
            match reader.read_event().unwrap() {
                quick_xml::events::Event::Decl(_) => declarations += 1,
                quick_xml::events::Event::Start(start) => {
                    names.push(start.name().as_ref().to_owned());
                    if names.last().is_some_and(|name| name == "Code") {
                        error_code = Some(reader.read_text(start.name()).unwrap().into_owned());
                    }
                }
                quick_xml::events::Event::Eof => break,
                _ => {}
            }
        }
        assert_eq!(declarations, 1, "{document}");
        assert_eq!(error_code.as_deref(), code, "{document}");
        let root = if code.is_some() { "Error" } else { "CompleteMultipartUploadResult" };
        assert_eq!(names[0], root, "{document}");
    }
}
