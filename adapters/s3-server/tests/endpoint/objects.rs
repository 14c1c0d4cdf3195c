//! Reads and writes of single objects.

use aws_sdk_s3::{primitives::ByteStream, types::ChecksumMode};
use leasehold_core::Store;
use leasehold_fs::Fs;

use crate::{
    raw_http::{Request, send},
    support::{BUCKET, TestServer, assert_error},
};

#[tokio::test]
async fn object_put_get_head_delete() {
    let directory = tempfile::tempdir().unwrap();
    let disk = Fs::open(directory.path()).create(true).await.unwrap();
    for server in [TestServer::new().await, TestServer::with_store(Store::new(disk)).await] {
        for (key, length) in [("empty", 0), ("small", 5), ("a/b c/é+%&?=", 1_000), ("large", 1 << 20)] {
            let mut random = fastrand::Rng::with_seed(1);
            let bytes: Vec<u8> = (0..length).map(|_| random.u8(..)).collect();
            let tag = server.put(key, bytes.clone()).await;
            assert_eq!(server.get(key).await.as_deref(), Some(&*bytes), "{key}");
            let head = server.client.head_object().bucket(BUCKET).key(key).send().await.unwrap();
            assert_eq!(head.e_tag(), Some(&*tag));
            assert_eq!(head.content_length(), Some(length));
            assert!(head.last_modified().is_some());
            let value = server.store.get(format!("{BUCKET}/{key}")).await.unwrap().unwrap();
            let version = tag.trim_matches('"').trim_end_matches('-');
            assert_eq!(version, value.version().as_str(), "the ETag contains the version");
        }
        server.client.delete_object().bucket(BUCKET).key("small").send().await.unwrap();
        server.client.delete_object().bucket(BUCKET).key("small").send().await.unwrap();
        assert_eq!(server.get("small").await, None);
        let head = server.client.head_object().bucket(BUCKET).key("small").send().await.unwrap_err();
        assert_eq!(head.raw_response().unwrap().status().as_u16(), 404);
    }
}

#[tokio::test]
async fn object_in_missing_bucket_is_rejected() {
    let server = TestServer::new().await;
    server.store.put("nowhere/k", "not an object").await.unwrap();
    let put = server.client.put_object().bucket("nowhere").key("k").body(ByteStream::from_static(b"x"));
    assert_error(put.send().await, 404, "NoSuchBucket");
    assert_error(server.client.get_object().bucket("nowhere").key("k").send().await, 404, "NoSuchBucket");
    assert_error(server.client.delete_object().bucket("nowhere").key("k").send().await, 404, "NoSuchBucket");
    assert_error(server.client.list_objects_v2().bucket("nowhere").send().await, 404, "NoSuchBucket");
    assert!(server.store.get("nowhere/k").await.unwrap().is_some());
}

#[tokio::test]
async fn object_with_invalid_key_cannot_be_written() {
    let server = TestServer::new().await;
    let long = "k".repeat(1_025);
    for (key, code) in [("a\nb", "InvalidArgument"), (&long, "KeyTooLongError")] {
        let put = server.client.put_object().bucket(BUCKET).key(key).body(ByteStream::from_static(b"x"));
        assert_error(put.send().await, 400, code);
        let object = server.client.get_object().bucket(BUCKET).key(key).send().await;
        let deleted = server.client.delete_object().bucket(BUCKET).key(key).send().await;
        if code == "KeyTooLongError" {
            assert_error(object, 400, code);
            assert_error(deleted, 400, code);
        } else {
            assert_error(object, 404, "NoSuchKey");
            deleted.unwrap();
        }
    }
}

#[tokio::test]
async fn keys_with_empty_and_dot_segments_are_separate_objects() {
    let server = TestServer::new().await;
    let long = "k".repeat(1_024);
    let mut keys = ["dir", "dir/", "dir//", "dir/a", "/dir", "/", "../dir", "dir/.", "dir/../b", &long];
    for key in keys {
        let put = server.client.put_object().bucket(BUCKET).key(key);
        put.body(key.as_bytes().to_vec().into()).send().await.unwrap();
    }
    for key in keys {
        let object = server.client.get_object().bucket(BUCKET).key(key).send().await.unwrap();
        assert_eq!(object.body.collect().await.unwrap().into_bytes(), key.as_bytes());
    }
    keys.sort_unstable();
    let list = server.client.list_objects_v2().bucket(BUCKET).send().await.unwrap();
    assert!(list.contents().iter().map(|object| object.key().unwrap()).eq(keys));
    let folder = server.client.list_objects_v2().bucket(BUCKET).prefix("dir/").delimiter("/");
    let folder = folder.send().await.unwrap();
    let objects: Vec<&str> = folder.contents().iter().filter_map(|object| object.key()).collect();
    let prefixes: Vec<&str> = folder.common_prefixes().iter().filter_map(|prefix| prefix.prefix()).collect();
    assert_eq!((objects, prefixes), (vec!["dir/", "dir/.", "dir/a"], vec!["dir/../", "dir//"]));
}

#[tokio::test]
async fn get_range_returns_requested_bytes() {
    let server = TestServer::new().await;
    let bytes: Vec<u8> = (0..100).collect();
    server.put("k", bytes.clone()).await;
    server.put("none", "").await;
    for (range, expected) in [
        ("bytes=0-0", 0..1),
        ("bytes=5-9", 5..10),
        ("bytes=90-", 90..100),
        ("bytes=99-", 99..100),
        ("bytes=50-1000", 50..100),
        ("bytes=-7", 93..100),
        ("bytes=-1000", 0..100),
    ] {
        let object = server.client.get_object().bucket(BUCKET).key("k").range(range).send().await.unwrap();
        let content_range = format!("bytes {}-{}/100", expected.start, expected.end - 1);
        assert_eq!(object.content_range(), Some(&*content_range), "{range}");
        assert_eq!(object.content_length(), Some((expected.end - expected.start) as i64));
        assert_eq!(object.body.collect().await.unwrap().to_vec(), bytes[expected], "{range}");
        let head = server.client.head_object().bucket(BUCKET).key("k").range(range).send().await.unwrap();
        assert_eq!(head.content_range(), Some(&*content_range), "{range}");
    }
    for (key, size, range) in [
        ("k", 100, "bytes=100-"),
        ("k", 100, "bytes=200-300"),
        ("k", 100, "bytes=-0"),
        ("none", 0, "bytes=0-"),
        ("none", 0, "bytes=-1"),
    ] {
        let error = server.client.get_object().bucket(BUCKET).key(key).range(range).send().await.unwrap_err();
        let response = error.raw_response().unwrap();
        assert_eq!(
            response.headers().get("content-range"),
            Some(&*format!("bytes */{size}")),
            "{key} {range}"
        );
        assert_error::<(), _>(Err(error), 416, "InvalidRange");
    }
}

#[tokio::test]
async fn get_range_not_understood_returns_all() {
    let server = TestServer::new().await;
    server.put("k", "0123456789").await;
    for range in ["bytes=0-0,1-1", "lines=1-2", "bytes=5-2", "nonsense"] {
        let object = server.client.get_object().bucket(BUCKET).key("k").range(range).send().await.unwrap();
        assert_eq!(object.content_range(), None, "{range}");
        assert_eq!(object.body.collect().await.unwrap().to_vec(), b"0123456789", "{range}");
    }
}

#[tokio::test]
async fn tags_of_object_are_empty() {
    let server = TestServer::new().await;
    server.put("k", "x").await;
    let tags = |key: &str| server.client.get_object_tagging().bucket(BUCKET).key(key).send();
    assert!(tags("k").await.unwrap().tag_set().is_empty());
    assert_error(tags("none").await, 404, "NoSuchKey");
    let put = server.client.put_object().bucket(BUCKET).key("k").tagging("colour=blue");
    assert_error(put.send().await, 501, "NotImplemented");
}

#[tokio::test]
async fn get_returns_checksum_of_put() {
    let server = TestServer::new().await;
    let put = |key: &'static str| {
        server.client.put_object().bucket(BUCKET).key(key).body(ByteStream::from_static(b"hello"))
    };
    let get = |key: &'static str| {
        server.client.get_object().bucket(BUCKET).key(key).checksum_mode(ChecksumMode::Enabled)
    };
    let output =
        put("k").checksum_sha256("LPJNul+wow4m6DsqxbninhsWHlwfp0JecwQzYpOLmCQ=").send().await.unwrap();
    assert_eq!(output.checksum_sha256(), Some("LPJNul+wow4m6DsqxbninhsWHlwfp0JecwQzYpOLmCQ="));
    let object = get("k").send().await.unwrap();
    assert_eq!(object.checksum_sha256(), Some("LPJNul+wow4m6DsqxbninhsWHlwfp0JecwQzYpOLmCQ="));
    assert!(
        object.metadata().is_none_or(|metadata| metadata.is_empty()),
        "internal attributes are not returned"
    );
    assert_eq!(object.body.collect().await.unwrap().to_vec(), b"hello");
    // By default, the client sends a checksum in a trailer.
    put("default").send().await.unwrap();
    assert_eq!(get("default").send().await.unwrap().checksum_crc32(), Some("NhCmhg=="));
    // The checksum of the object does not match a range of it.
    assert_eq!(get("k").range("bytes=0-1").send().await.unwrap().checksum_sha256(), None);
}

#[tokio::test]
async fn request_with_version_id_is_rejected() {
    let server = TestServer::new().await;
    server.put("k", "x").await;
    assert_error(
        server.client.get_object().bucket(BUCKET).key("k").version_id("1").send().await,
        501,
        "NotImplemented",
    );
    assert_error(
        server.client.delete_object().bucket(BUCKET).key("k").version_id("1").send().await,
        501,
        "NotImplemented",
    );
    server.client.get_object().bucket(BUCKET).key("k").version_id("null").send().await.unwrap();
    assert!(server.get("k").await.is_some());
}

#[tokio::test]
async fn get_if_range_changed_object_returns_all() {
    let server = TestServer::new().await;
    let old = server.put("k", "0123456789").await;
    let new = server.put("k", "abcdefghij").await;
    let head = server.client.head_object().bucket(BUCKET).key("k").send().await.unwrap();
    let time = head.last_modified().unwrap().fmt(aws_sdk_s3::primitives::DateTimeFormat::HttpDate).unwrap();
    let earlier = "Thu, 01 Jan 1970 00:00:00 GMT".to_owned();
    let weak = format!("W/{new}");
    for (range, condition, expected) in [
        ("bytes=2-3", &new, (206, "cd")),
        ("bytes=2-3", &time, (206, "cd")),
        ("bytes=2-3", &old, (200, "abcdefghij")),
        ("bytes=2-3", &weak, (200, "abcdefghij")),
        ("bytes=2-3", &earlier, (200, "abcdefghij")),
        // The range is ignored, although it starts after the end.
        ("bytes=20-", &old, (200, "abcdefghij")),
    ] {
        let headers = [("range", range), ("if-range", condition.as_str())];
        let request = Request { path: "/bucket/k", headers: &headers, ..Request::default() };
        let response = send(&server.handle, request, "").await;
        assert_eq!((response.status, response.body.as_str()), expected, "{range} {condition}");
        let head = server.client.head_object().bucket(BUCKET).key("k").range(range);
        let condition = condition.clone();
        let head = head.customize().mutate_request(move |request| {
            request.headers_mut().insert("if-range", condition.clone());
        });
        assert_eq!(head.send().await.unwrap().content_length(), Some(expected.1.len() as i64));
    }
    let after_end = [("range", "bytes=20-"), ("if-range", new.as_str())];
    let request = Request { path: "/bucket/k", headers: &after_end, ..Request::default() };
    send(&server.handle, request, "").await.assert_error(416, "InvalidRange");
}

#[tokio::test]
async fn put_counter_stores_no_checksum() {
    let server = TestServer::new().await;
    for (body, is_counter) in [("5", true), (" -17\n", true), ("5.0", false), ("", false)] {
        server.put("k", body).await;
        let get =
            || server.client.get_object().bucket(BUCKET).key("k").checksum_mode(ChecksumMode::Enabled).send();
        let object = get().await.unwrap();
        assert_eq!(object.checksum_crc32().is_none(), is_counter, "{body:?}");
        if is_counter {
            let sum = server.store.increment("bucket/k", 1).await.unwrap();
            // The client verifies the checksum, if there is one.
            assert_eq!(
                get().await.unwrap().body.collect().await.unwrap().to_vec(),
                sum.to_string().into_bytes()
            );
        }
    }
}
