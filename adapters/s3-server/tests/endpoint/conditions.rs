//! Conditional reads, writes and deletes.

use aws_sdk_s3::primitives::{ByteStream, DateTime};
use leasehold_core::Store;
use leasehold_layers::{FaultInjection, OperationKind};
use leasehold_memory::Memory;

use crate::{
    raw_http::{Connection, Request},
    support::{BUCKET, STALE_ETAG, TestServer, assert_error},
};

#[tokio::test]
async fn put_evaluates_condition() {
    let server = TestServer::new().await;
    let put = || server.client.put_object().bucket(BUCKET).key("k").body(ByteStream::from_static(b"new"));
    assert_error(put().if_match(STALE_ETAG).send().await, 404, "NoSuchKey");
    let first = put().if_none_match("*").send().await.unwrap().e_tag.unwrap();
    assert_error(put().if_none_match("*").send().await, 412, "PreconditionFailed");
    let second = put().if_match(&first).send().await.unwrap().e_tag.unwrap();
    assert_ne!(first, second);
    assert_error(put().if_match(&first).send().await, 412, "PreconditionFailed");
    // Some clients send the tag without quotes.
    put().if_match(second.trim_matches('"')).send().await.unwrap();
    for unknown in [STALE_ETAG, "\"100%\"", "\"\"", "W/\"1\""] {
        assert_error(put().if_match(unknown).send().await, 412, "PreconditionFailed");
    }
}

#[tokio::test]
async fn put_existing_or_other_version_is_evaluated() {
    let server = TestServer::new().await;
    let put = || server.client.put_object().bucket(BUCKET).key("k").body(ByteStream::from_static(b"new"));
    assert_error(put().if_match("*").send().await, 404, "NoSuchKey");
    let first = put().if_none_match(STALE_ETAG).send().await.unwrap().e_tag.unwrap();
    assert_error(put().if_none_match(&first).send().await, 412, "PreconditionFailed");
    put().if_match("*").send().await.unwrap();
    put().if_none_match(&first).send().await.unwrap();
    assert_error(put().if_match(&first).if_none_match("*").send().await, 501, "NotImplemented");
    let copy = server.client.copy_object().bucket(BUCKET).key("copy").copy_source("bucket/k");
    assert_error(copy.if_match("*").send().await, 404, "NoSuchKey");
}

#[tokio::test]
async fn put_existing_concurrent_write_conflicts() {
    let faults = FaultInjection::new();
    let memory = Store::new(Memory::new());
    let server = TestServer::with_store(memory.clone().layer(faults.clone())).await;
    let tag = server.put("k", "old").await;
    for condition in [("if-match", "*"), ("if-none-match", STALE_ETAG)] {
        let put = server.client.put_object().bucket(BUCKET).key("k").body(ByteStream::from_static(b"new"));
        let put = if condition.0 == "if-match" { put.if_match("*") } else { put.if_none_match(condition.1) };
        let gate = faults.hold(OperationKind::Put);
        let put = tokio::spawn(put.send());
        gate.arrived().await;
        memory.put("bucket/k", "concurrent").await.unwrap();
        gate.open();
        assert_error(put.await.unwrap(), 409, "ConditionalRequestConflict");
    }
    assert_eq!(server.get("k").await.unwrap(), b"concurrent");
    assert_error(
        server.client.put_object().bucket(BUCKET).key("k").if_match(tag).send().await,
        412,
        "PreconditionFailed",
    );
}

#[tokio::test]
async fn delete_evaluates_condition() {
    let server = TestServer::new().await;
    let delete = |key: &str| server.client.delete_object().bucket(BUCKET).key(key);
    assert_error(delete("k").if_match(STALE_ETAG).send().await, 404, "NoSuchKey");
    assert_error(delete("dir/").if_match(STALE_ETAG).send().await, 404, "NoSuchKey");
    let first = server.put("k", "1").await;
    let second = server.put("k", "2").await;
    assert_error(delete("k").if_match(&first).send().await, 412, "PreconditionFailed");
    assert!(server.get("k").await.is_some());
    delete("k").if_match(&second).send().await.unwrap();
    assert_eq!(server.get("k").await, None);
}

#[tokio::test]
async fn delete_of_any_version_succeeds_once() {
    let faults = FaultInjection::new();
    let server = TestServer::with_store(Store::new(Memory::new()).layer(faults.clone())).await;
    let delete = || server.client.delete_object().bucket(BUCKET).key("k").if_match("*").send();
    assert_error(delete().await, 404, "NoSuchKey");
    server.put("k", "x").await;
    let gate = faults.hold(OperationKind::Delete);
    let first = tokio::spawn(delete());
    gate.arrived().await;
    delete().await.unwrap();
    gate.open();
    assert_error(first.await.unwrap(), 404, "NoSuchKey");
}

#[tokio::test]
async fn get_and_head_evaluate_conditions() {
    let server = TestServer::new().await;
    let tag = server.put("k", "x").await;
    let get = || server.client.get_object().bucket(BUCKET).key("k");
    let head = || server.client.head_object().bucket(BUCKET).key("k");
    get().if_match(&tag).send().await.unwrap();
    get().if_match("*").send().await.unwrap();
    get().if_none_match(STALE_ETAG).send().await.unwrap();
    get().if_match(&tag).if_none_match(STALE_ETAG).range("bytes=0-0").send().await.unwrap();
    assert_error(get().if_match(STALE_ETAG).send().await, 412, "PreconditionFailed");
    for unchanged in [
        get().if_none_match(&tag).send().await.unwrap_err(),
        get().if_none_match("*").send().await.unwrap_err(),
        get().if_none_match(format!("W/{tag}")).send().await.unwrap_err(),
        get().if_match(&tag).if_none_match(&tag).send().await.unwrap_err(),
    ] {
        let response = unchanged.raw_response().unwrap();
        assert_eq!(response.status().as_u16(), 304);
        assert_eq!(response.headers().get("etag"), Some(&*tag));
        assert!(response.body().bytes().is_some_and(<[u8]>::is_empty));
    }
    for (status, error) in [
        (304, head().if_none_match(&tag).send().await.unwrap_err()),
        (412, head().if_match(STALE_ETAG).send().await.unwrap_err()),
    ] {
        assert_eq!(error.raw_response().unwrap().status().as_u16(), status);
    }
    assert_error(
        server.client.get_object().bucket(BUCKET).key("none").if_none_match("*").send().await,
        404,
        "NoSuchKey",
    );
}

#[tokio::test]
async fn get_etag_condition_overrides_time_condition() {
    let server = TestServer::new().await;
    let tag = server.put("k", "x").await;
    let get = || server.client.get_object().bucket(BUCKET).key("k");
    let written = *get().send().await.unwrap().last_modified().unwrap();
    let before = DateTime::from_secs(written.secs() - 1);
    get().if_modified_since(before).send().await.unwrap();
    get().if_unmodified_since(written).send().await.unwrap();
    let unchanged = get().if_modified_since(written).send().await.unwrap_err();
    assert_eq!(unchanged.raw_response().unwrap().status().as_u16(), 304);
    assert_error(get().if_unmodified_since(before).send().await, 412, "PreconditionFailed");
    // Tags take precedence over times (RFC 9110 §13.2.2).
    get().if_match(&tag).if_unmodified_since(before).send().await.unwrap();
    get().if_none_match(STALE_ETAG).if_modified_since(written).send().await.unwrap();
}

#[tokio::test]
async fn put_condition_is_evaluated_after_the_body() {
    let server = TestServer::new().await;
    let first = server.put("k", "first").await;
    for condition in [("if-match", first.as_str()), ("if-none-match", "*")] {
        server.client.delete_object().bucket(BUCKET).key("absent").send().await.unwrap();
        let path = if condition.0 == "if-match" { "/bucket/k" } else { "/bucket/absent" };
        let request = Request {
            method: "PUT",
            path,
            headers: &[condition, ("content-length", "4"), ("expect", "100-continue")],
            payload: aws_sigv4::http_request::SignableBody::UnsignedPayload,
            ..Request::default()
        };
        let head = request.signed(&server.handle);
        let mut slow = Connection::open(&server.handle).await;
        slow.write(head).await;
        // The server has read the headers with the condition, and waits for the body.
        assert_eq!(slow.read_response().await.unwrap().status, 100);
        slow.write("slo").await;
        server.put(path.strip_prefix("/bucket/").unwrap(), "faster").await;
        slow.write("w").await;
        slow.read_response().await.unwrap().assert_error(412, "PreconditionFailed");
        assert_eq!(server.get(path.strip_prefix("/bucket/").unwrap()).await.unwrap(), b"faster");
    }
}

#[tokio::test]
async fn foreign_etag_of_a_missing_key_is_not_found() {
    let server = TestServer::new().await;
    let put = server.client.put_object().bucket(BUCKET).key("k").if_match("badetag");
    assert_error(put.send().await, 404, "NoSuchKey");
    let delete = server.client.delete_object().bucket(BUCKET).key("k").if_match("badetag");
    assert_error(delete.send().await, 404, "NoSuchKey");
}
