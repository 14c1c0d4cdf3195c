//! Checksums of multipart uploads.

use aws_sdk_s3::{
    primitives::ByteStream,
    types::{ChecksumAlgorithm, ChecksumMode, ChecksumType, CompletedPart, ObjectAttributes},
};
use leasehold_core::Store;
use leasehold_memory::Memory;

use crate::{
    multipart_uploads::{complete, create_upload, small_parts_server, upload_part},
    support::{BUCKET, TestServer, assert_error},
};

const CONTENTS: [&str; 3] = ["first part", "second part", "end"];

/// Returns the field for an algorithm, which has another name for each one.
macro_rules! checksum_of {
    ($output:expr, $algorithm:expr) => {
        match $algorithm {
            ChecksumAlgorithm::Crc32 => $output.checksum_crc32(),
            ChecksumAlgorithm::Crc32C => $output.checksum_crc32_c(),
            ChecksumAlgorithm::Crc64Nvme => $output.checksum_crc64_nvme(),
            ChecksumAlgorithm::Sha1 => $output.checksum_sha1(),
            ChecksumAlgorithm::Sha256 => $output.checksum_sha256(),
            _ => panic!("an unknown algorithm"),
        }
        .map(str::to_owned)
    };
}

/// Sets the field for an algorithm.
macro_rules! with_checksum {
    ($builder:expr, $algorithm:expr, $value:expr) => {{
        let (builder, value) = ($builder, $value);
        match $algorithm {
            ChecksumAlgorithm::Crc32 => builder.checksum_crc32(value),
            ChecksumAlgorithm::Crc32C => builder.checksum_crc32_c(value),
            ChecksumAlgorithm::Crc64Nvme => builder.checksum_crc64_nvme(value),
            ChecksumAlgorithm::Sha1 => builder.checksum_sha1(value),
            ChecksumAlgorithm::Sha256 => builder.checksum_sha256(value),
            _ => panic!("an unknown algorithm"),
        }
    }};
}

/// The algorithms with the types that they support. The first type of each is the default.
fn supported_types() -> [(ChecksumAlgorithm, ChecksumType); 7] {
    [
        (ChecksumAlgorithm::Crc32, ChecksumType::Composite),
        (ChecksumAlgorithm::Crc32, ChecksumType::FullObject),
        (ChecksumAlgorithm::Crc32C, ChecksumType::Composite),
        (ChecksumAlgorithm::Crc32C, ChecksumType::FullObject),
        (ChecksumAlgorithm::Crc64Nvme, ChecksumType::FullObject),
        (ChecksumAlgorithm::Sha1, ChecksumType::Composite),
        (ChecksumAlgorithm::Sha256, ChecksumType::Composite),
    ]
}

#[tokio::test]
async fn upload_checksum_is_verified_and_returned() {
    let server = small_parts_server().await;
    for (algorithm, kind) in supported_types() {
        let context = format!("{algorithm} {kind}");
        let create = server.client.create_multipart_upload().bucket(BUCKET).key("k");
        let upload = create.checksum_algorithm(algorithm.clone()).checksum_type(kind.clone());
        let upload = upload.send().await.unwrap();
        assert_eq!((upload.checksum_algorithm(), upload.checksum_type()), (Some(&algorithm), Some(&kind)));
        let id = upload.upload_id.unwrap();
        let (mut parts, mut checksums) = (Vec::new(), Vec::new());
        for (number, content) in (1..).zip(CONTENTS) {
            let part = server.client.upload_part().bucket(BUCKET).key("k").upload_id(&id).part_number(number);
            let part =
                part.checksum_algorithm(algorithm.clone()).body(ByteStream::from_static(content.as_bytes()));
            let stored = part.send().await.unwrap();
            let checksum = checksum_of!(stored, &algorithm).unwrap();
            let part = CompletedPart::builder().part_number(number).set_e_tag(stored.e_tag);
            parts.push(with_checksum!(part, &algorithm, checksum.clone()).build());
            checksums.push(Some(checksum));
        }

        let listed = server.client.list_parts().bucket(BUCKET).key("k").upload_id(&id).send().await.unwrap();
        assert_eq!((listed.checksum_algorithm(), listed.checksum_type()), (Some(&algorithm), Some(&kind)));
        let listed: Vec<_> = listed.parts().iter().map(|part| checksum_of!(part, &algorithm)).collect();
        assert_eq!(listed, checksums, "{context}");

        for wrong in ["AAAAAA==", "AAAAAA==-3"] {
            let completion = with_checksum!(complete(&server, "k", &id, &parts), &algorithm, wrong);
            assert_error(completion.send().await, 400, "BadDigest");
        }
        let done = complete(&server, "k", &id, &parts).checksum_type(kind.clone()).send().await.unwrap();
        let checksum = checksum_of!(done, &algorithm).unwrap();
        assert_eq!(done.checksum_type(), Some(&kind));
        if kind == ChecksumType::FullObject {
            let put =
                server.client.put_object().bucket(BUCKET).key("whole").checksum_algorithm(algorithm.clone());
            let put = put.body(ByteStream::from(CONTENTS.concat().into_bytes())).send().await.unwrap();
            assert_eq!(checksum_of!(put, &algorithm).as_ref(), Some(&checksum), "{context}");
        } else {
            assert!(checksum.ends_with("-3"), "{context}: {checksum}");
        }

        // The SDK compares the content with the checksum.
        let object = server.client.get_object().bucket(BUCKET).key("k").checksum_mode(ChecksumMode::Enabled);
        let object = object.send().await.unwrap();
        assert_eq!(
            (checksum_of!(object, &algorithm), object.checksum_type()),
            (Some(checksum.clone()), Some(&kind))
        );
        assert_eq!(object.body.collect().await.unwrap().to_vec(), CONTENTS.concat().into_bytes());
        let head = server.client.head_object().bucket(BUCKET).key("k").checksum_mode(ChecksumMode::Enabled);
        let head = head.send().await.unwrap();
        assert_eq!(
            (checksum_of!(head, &algorithm), head.checksum_type()),
            (Some(checksum.clone()), Some(&kind))
        );
        let attributes = server.client.get_object_attributes().bucket(BUCKET).key("k");
        let attributes = attributes
            .object_attributes(ObjectAttributes::Checksum)
            .object_attributes(ObjectAttributes::ObjectParts)
            .send()
            .await
            .unwrap();
        let returned = attributes.checksum().unwrap();
        assert_eq!(
            (checksum_of!(returned, &algorithm), returned.checksum_type()),
            (Some(checksum), Some(&kind))
        );
        let parts = attributes.object_parts().unwrap().parts();
        let parts: Vec<_> = parts.iter().map(|part| checksum_of!(part, &algorithm)).collect();
        assert_eq!(parts, checksums, "{context}");
    }
}

#[tokio::test]
async fn composite_checksum_is_accepted_without_the_number_of_parts() {
    let server = small_parts_server().await;
    let mut checksum = None::<String>;
    for _ in 0..2 {
        let create = server.client.create_multipart_upload().bucket(BUCKET).key("k");
        let id =
            create.checksum_algorithm(ChecksumAlgorithm::Sha256).send().await.unwrap().upload_id.unwrap();
        let one = [upload_part(&server, "k", &id, 1, "whole").await];
        let done = complete(&server, "k", &id, &one).set_checksum_sha256(checksum).send().await.unwrap();
        checksum = Some(done.checksum_sha256().unwrap().strip_suffix("-1").unwrap().to_owned());
    }
}

#[tokio::test]
async fn updated_object_has_no_checksum_of_its_old_content() {
    let server = TestServer::new().await;
    let put = server.client.put_object().bucket(BUCKET).key("k").content_type("text/plain");
    put.checksum_algorithm(ChecksumAlgorithm::Crc32)
        .body(ByteStream::from_static(b"old"))
        .send()
        .await
        .unwrap();
    server.store.compare_and_swap("bucket/k", "old", "new").await.unwrap();
    let get = server.client.get_object().bucket(BUCKET).key("k").checksum_mode(ChecksumMode::Enabled);
    let object = get.send().await.unwrap();
    assert_eq!((object.checksum_crc32(), object.content_type()), (None, Some("text/plain")));
}

#[tokio::test]
async fn completion_repeated_returns_same_checksum() {
    let server = small_parts_server().await;
    let other = TestServer::with_options(server.store.clone(), |options| options.min_part_bytes(4)).await;
    let create = server.client.create_multipart_upload().bucket(BUCKET).key("k");
    let upload = create.checksum_algorithm(ChecksumAlgorithm::Sha256).send().await.unwrap();
    let id = upload.upload_id.unwrap();
    // The server computes the checksum of a part that arrives without one.
    let one = [upload_part(&server, "k", &id, 1, "whole").await];
    let done = complete(&server, "k", &id, &one).send().await.unwrap();
    assert!(done.checksum_sha256().is_some());
    for server in [&server, &other] {
        let again = complete(server, "k", &id, &one).send().await.unwrap();
        assert_eq!((again.e_tag(), again.checksum_sha256()), (done.e_tag(), done.checksum_sha256()));
    }
}

#[tokio::test]
async fn part_copied_from_object_gets_checksum() {
    let server = small_parts_server().await;
    server.put("source", "0123456789").await;
    let create = server.client.create_multipart_upload().bucket(BUCKET).key("k");
    let create = create.checksum_algorithm(ChecksumAlgorithm::Crc32).checksum_type(ChecksumType::FullObject);
    let id = create.send().await.unwrap().upload_id.unwrap();
    let mut parts = Vec::new();
    for (number, range) in [(1, "bytes=0-5"), (2, "bytes=6-9")] {
        let copy =
            server.client.upload_part_copy().bucket(BUCKET).key("k").upload_id(&id).part_number(number);
        let copy = copy.copy_source("bucket/source").copy_source_range(range).send().await.unwrap();
        let copied = copy.copy_part_result.unwrap();
        assert!(copied.checksum_crc32().is_some());
        parts.push(CompletedPart::builder().part_number(number).set_e_tag(copied.e_tag).build());
    }
    let done = complete(&server, "k", &id, &parts).send().await.unwrap();
    let put =
        server.client.put_object().bucket(BUCKET).key("whole").checksum_algorithm(ChecksumAlgorithm::Crc32);
    let put = put.body(ByteStream::from_static(b"0123456789")).send().await.unwrap();
    assert_eq!(done.checksum_crc32(), put.checksum_crc32());
}

#[tokio::test]
async fn copy_of_object_has_no_composite_checksum() {
    let server = small_parts_server().await;
    let create = server.client.create_multipart_upload().bucket(BUCKET).key("k");
    let upload = create.checksum_algorithm(ChecksumAlgorithm::Crc32).send().await.unwrap();
    let id = upload.upload_id.unwrap();
    let one = [upload_part(&server, "k", &id, 1, "whole").await];
    complete(&server, "k", &id, &one).send().await.unwrap();
    server.client.copy_object().bucket(BUCKET).key("copy").copy_source("bucket/k").send().await.unwrap();
    for (key, has_checksum) in [("k", true), ("copy", false)] {
        let head = server.client.head_object().bucket(BUCKET).key(key).checksum_mode(ChecksumMode::Enabled);
        assert_eq!(head.send().await.unwrap().checksum_crc32().is_some(), has_checksum, "{key}");
    }
}

#[tokio::test]
async fn counter_created_by_upload_has_no_checksum() {
    let server = TestServer::with_store(Store::new(Memory::new())).await;
    let create = server.client.create_multipart_upload().bucket(BUCKET).key("k");
    let upload = create.checksum_algorithm(ChecksumAlgorithm::Crc32).send().await.unwrap();
    let id = upload.upload_id.unwrap();
    let one = [upload_part(&server, "k", &id, 1, "5").await];
    complete(&server, "k", &id, &one).send().await.unwrap();
    server.store.increment("bucket/k", 1).await.unwrap();
    let object = server.client.get_object().bucket(BUCKET).key("k").checksum_mode(ChecksumMode::Enabled);
    let object = object.part_number(1).send().await.unwrap();
    assert_eq!(object.checksum_crc32(), None);
    assert_eq!(object.body.collect().await.unwrap().to_vec(), b"6");
}

#[tokio::test]
async fn create_upload_unsupported_checksum_is_rejected() {
    let server = TestServer::new().await;
    let create = || server.client.create_multipart_upload().bucket(BUCKET).key("k");
    let wrong_type =
        create().checksum_algorithm(ChecksumAlgorithm::Sha256).checksum_type(ChecksumType::FullObject);
    assert_error(wrong_type.send().await, 400, "InvalidRequest");
    let id = create_upload(&server, "k").await;
    let one = [upload_part(&server, "k", &id, 1, "whole").await];
    let completion = complete(&server, "k", &id, &one).checksum_sha256("AAAA-1");
    assert_error(completion.send().await, 400, "InvalidRequest");
}
