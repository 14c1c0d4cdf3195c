//! Errors for wrong settings, wrong credentials and wrong clocks. None of them contains a secret.

use std::time::Duration;

use leasehold_core::{Capability, Clock, Error, ErrorKind, Store, SystemClock};
use leasehold_fault_proxy::{ErrorResponse, Fault, RequestMatcher, ReservedPort};
use leasehold_s3::S3;
use leasehold_testkit::with_wall_time;

use crate::support::{ACCESS_KEY_ID, SECRET_ACCESS_KEY, TestServer, bucket};

/// Returns the error of a `get`, and checks that it contains `words` and no secret.
async fn get_error(store: &Store, words: &str) -> Error {
    let error = store.get("k").await.unwrap_err();
    let output = format!("{error} {error:?} {store:?}");
    assert!(output.contains(words), "{output}");
    assert!(!output.contains(SECRET_ACCESS_KEY) && !output.contains("hush"), "{output}");
    error
}

#[tokio::test]
async fn wrong_credentials_are_denied() {
    let server = TestServer::start().await;
    for (builder, words) in [
        (server.builder().access_key("unknown", "hush"), "access key"),
        (server.builder().access_key(ACCESS_KEY_ID, "hush"), "secret access key"),
        (server.builder().anonymous(), "denied"),
    ] {
        let store = Store::new(builder.await.unwrap());
        assert_eq!(get_error(&store, words).await.kind(), ErrorKind::PermissionDenied);
    }
}

#[tokio::test]
async fn missing_bucket_is_reported_by_every_call() {
    let server = leasehold_s3_server::S3Server::new(Store::new(leasehold_memory::Memory::new()));
    let server = server.anonymous().bind("127.0.0.1:0").await.unwrap();
    let builder = S3::bucket("nowhere").region("us-east-1").endpoint(server.url());
    let store = Store::new(builder.access_key(ACCESS_KEY_ID, SECRET_ACCESS_KEY).await.unwrap());
    let error = get_error(&store, "bucket \"nowhere\" does not exist").await;
    assert_eq!(error.kind(), ErrorKind::StoreNotFound);
    let error = store.put("k", "v").await.unwrap_err();
    assert!(error.kind() == ErrorKind::StoreNotFound && !error.is_indeterminate(), "{error}");
    assert_eq!(store.list("").await.unwrap_err().kind(), ErrorKind::StoreNotFound);
    // The response to a HEAD does not say that the bucket is missing.
    assert_eq!(store.head("k").await.unwrap_err().kind(), ErrorKind::StoreNotFound);
}

#[tokio::test]
async fn bucket_in_another_region_is_reported() {
    let server = TestServer::start().await;
    let redirect = ErrorResponse::new(301, "PermanentRedirect", "The bucket must be addressed elsewhere.");
    server.proxy.always(RequestMatcher::any(), Fault::Reject(redirect));
    let store = server.store().await;
    assert_eq!(get_error(&store, "set region").await.kind(), ErrorKind::InvalidInput);
}

#[tokio::test]
async fn expired_credentials_are_reported() {
    let server = TestServer::start().await;
    let expired = ErrorResponse::new(400, "ExpiredToken", "The provided token has expired.");
    server.proxy.always(RequestMatcher::any(), Fault::Reject(expired));
    let store = server.store().await;
    assert_eq!(get_error(&store, "expired").await.kind(), ErrorKind::PermissionDenied);
    let error = store.put("k", "v").if_absent().await.unwrap_err();
    assert!(error.kind() == ErrorKind::PermissionDenied && !error.is_indeterminate(), "{error}");
}

#[tokio::test]
async fn clock_skew_is_reported_with_its_direction() {
    let server = TestServer::start().await;
    for (environment, words) in [
        (with_wall_time(|| SystemClock.wall() + Duration::from_secs(3_600)), "60 minutes ahead of"),
        (with_wall_time(|| SystemClock.wall() - Duration::from_secs(3_600)), "behind"),
    ] {
        let store = Store::new(server.builder().environment(environment).await.unwrap());
        assert_eq!(get_error(&store, words).await.kind(), ErrorKind::PermissionDenied);
    }
}

#[tokio::test]
async fn put_over_size_limit_sends_no_request() {
    let server = TestServer::start().await;
    let store = Store::new(server.builder().max_value_bytes(10).await.unwrap());
    server.proxy.clear_requests();
    let error = store.put("k", "eleven bytes").await.unwrap_err();
    assert_eq!((error.kind(), server.proxy.count()), (ErrorKind::InvalidInput, 0), "{error}");
}

#[tokio::test]
async fn conditional_delete_is_rejected_unless_enabled() {
    let server = TestServer::start().await;
    let store = Store::new(server.builder().conditional_delete(false).await.unwrap());
    let version = store.put("k", "v").await.unwrap();
    let error = store.delete("k").if_match(version).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unsupported(Capability::ConditionalDelete));
    assert!(store.get("k").await.unwrap().is_some());
}

#[tokio::test]
async fn put_to_unreachable_server_is_not_indeterminate() {
    let port = ReservedPort::new().unwrap();
    let store = Store::new(bucket(format!("http://{}", port.address())).max_attempts(2).await.unwrap());
    let error = store.put("k", "v").await.unwrap_err();
    assert!(error.kind() == ErrorKind::Unavailable && !error.is_indeterminate(), "{error}");
}

#[tokio::test]
async fn bearer_token_is_not_sent_without_encryption() {
    let open = |url: &str| S3::bucket("bucket").region("r").endpoint(url).bearer_token("hush");
    for url in ["http://s3.example.com", "http://10.0.0.1:9000", "http://localhost.example.com"] {
        let error = open(url).await.unwrap_err();
        assert!(error.kind() == ErrorKind::InvalidInput && error.message().contains("https://"), "{error}");
    }
    for url in ["https://s3.example.com", "http://127.0.0.1:9000", "http://localhost", "http://[::1]:9000"] {
        open(url).await.unwrap();
    }
}

#[tokio::test]
async fn invalid_settings_are_rejected_when_opening() {
    for builder in [
        S3::bucket("a/b").region("r"),
        S3::bucket("bucket").region("not a region"),
        S3::bucket("bucket").region("r").endpoint("127.0.0.1:9000"),
        S3::bucket("bucket").region("r").endpoint("http://id:hush@127.0.0.1:9000"),
        S3::bucket("bucket").region("r").part_bytes(1),
        S3::bucket("bucket").region("r").max_attempts(0),
    ] {
        let settings = format!("{builder:?}");
        let error = builder.access_key(ACCESS_KEY_ID, SECRET_ACCESS_KEY).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{settings}");
        assert!(!format!("{error:?}").contains("hush"));
    }
}

#[tokio::test]
async fn time_limit_can_be_arbitrarily_long() {
    let server = TestServer::start().await;
    let store = Store::new(server.builder().timeout(Duration::MAX).await.unwrap());
    let value = vec![7; 1 << 20];
    store.put("k", value.clone()).await.unwrap();
    assert_eq!(store.get("k").await.unwrap().unwrap().bytes().await.unwrap(), value);
}
