//! The adapter under the documented rules of Amazon S3 and Cloudflare R2.

use std::time::Duration;

use futures_util::future::join_all;
use leasehold_core::{Attributes, BatchOptions, DeleteOptions, ErrorKind, Key, Operation, Store};
use leasehold_fault_proxy::{ErrorResponse, Fault, FaultProxy, RecordedRequest, RequestMatcher, Service};
use leasehold_memory::Memory;
use leasehold_s3::S3Builder;
use leasehold_s3_server::{S3Server, ServerHandle};

use crate::support::{TestServer, bucket};

const PART_BYTES: usize = 5 << 20;

async fn imitate(service: Service) -> (ServerHandle, FaultProxy, S3Builder) {
    let server = S3Server::new(Store::new(Memory::new())).anonymous().bucket("bucket");
    let server = server.bind("127.0.0.1:0").await.unwrap();
    let proxy = FaultProxy::start(server.address());
    proxy.imitate(service);
    let builder = bucket(proxy.url()).part_bytes(PART_BYTES as u64);
    (server, proxy, builder)
}

#[tokio::test]
async fn refused_write_that_loses_a_race_is_a_conflict() {
    let (_server, _proxy, builder) = imitate(Service::R2 { second: Duration::from_secs(3_600) }).await;
    let store = Store::new(builder.throttling_backoff(Duration::from_millis(1)).await.unwrap());
    let results = join_all((0..8).map(|_| store.put("k", "v").if_absent().into_future())).await;
    let errors: Vec<_> = results.into_iter().filter_map(Result::err).collect();
    assert_eq!(errors.len(), 7);
    assert!(errors.iter().all(|error| error.is_lost_race()), "{errors:?}");
}

#[tokio::test]
async fn write_that_is_always_refused_is_not_applied() {
    let (_server, proxy, builder) = imitate(Service::R2 { second: Duration::from_secs(3_600) }).await;
    let store = Store::new(builder.throttling_backoff(Duration::from_micros(100)).await.unwrap());
    let version = store.put("k", "1").await.unwrap();
    for error in [
        store.put("k", "2").await.unwrap_err(),
        store.put("k", "2").if_match(version).await.unwrap_err(),
        store.delete("k").await.unwrap_err(),
    ] {
        assert!(error.kind() == ErrorKind::Throttled && !error.is_indeterminate(), "{error}");
    }
    assert_eq!(proxy.count_of(&RequestMatcher::method("PUT")), 1 + 61 + 5);
}

#[tokio::test]
async fn default_delays_outlast_the_second_of_r2() {
    let (_server, _proxy, builder) = imitate(Service::R2 { second: Duration::from_secs(1) }).await;
    let store = Store::new(builder.await.unwrap());
    let version = store.put("k", vec![7; 2 * PART_BYTES + 1]).await.unwrap();
    store.put("k", "2").if_match(version).await.unwrap();
    store.delete("k").await.unwrap();
}

// Google has an S3 API, too.
#[tokio::test]
async fn value_that_the_service_decompresses_is_read_unchanged() {
    for service in [Service::R2 { second: Duration::ZERO }, Service::Google { second: Duration::ZERO }] {
        let (_server, _proxy, builder) = imitate(service).await;
        let store = Store::new(builder.await.unwrap());
        let attributes = Attributes::new().with("content-encoding", "gzip").unwrap();
        // The larger value is streamed.
        for value in [vec![7; 10], vec![7; 300_000]] {
            store.put("k", value.clone()).attributes(attributes.clone()).await.unwrap();
            let metadata = store.head("k").await.unwrap().unwrap();
            assert_eq!((metadata.size, &metadata.attributes), (value.len() as u64, &attributes));
            assert!(store.get("k").await.unwrap().unwrap().bytes().await.unwrap() == value);
        }
    }
}

#[tokio::test]
async fn writes_without_precondition_outlast_an_overload() {
    for service in [Service::Aws, Service::R2 { second: Duration::ZERO }] {
        let (_server, proxy, builder) = imitate(service).await;
        let builder = if service == Service::Aws { builder.kms_key("k") } else { builder };
        let store = Store::new(builder.throttling_backoff(Duration::from_millis(1)).await.unwrap());
        for _ in 0..30 {
            store.put("k", "v").await.unwrap();
        }
        for _ in 0..30 {
            store.delete("k").await.unwrap();
        }
        for method in ["PUT", "DELETE"] {
            assert_eq!(proxy.count_of(&RequestMatcher::method(method)), 31, "{service:?} {method}");
        }
    }
}

#[tokio::test]
async fn r2_lists_a_key_late_and_the_adapter_does_not() {
    let backend = Store::new(Memory::new());
    let server = S3Server::new(backend.clone()).anonymous().bucket("bucket");
    let server = server.bind("127.0.0.1:0").await.unwrap();
    let proxy = FaultProxy::start(server.address());
    proxy.imitate(Service::R2 { second: Duration::ZERO });
    let continued = (0..2_100).map(|number| format!("dump.{number:04}"));
    let keys: Vec<_> = ["dump".to_owned()].into_iter().chain(continued).chain(["é +%".to_owned()]).collect();
    for key in &keys {
        backend.put(format!("bucket/{key}"), "v").await.unwrap();
    }
    let store = Store::new(bucket(proxy.url()).await.unwrap());
    let listed = store.list("").await.unwrap();
    assert_eq!(listed.iter().map(|entry| entry.key.as_str()).collect::<Vec<_>>(), keys);
    // Only a key that the first two pages lack is looked up.
    assert_eq!(proxy.requests().iter().filter(|request| request.path == "/bucket/dump").count(), 1);
    assert_eq!(store.list("").start_after("dump").await.unwrap().len(), keys.len() - 1);
}

#[tokio::test]
async fn r2_has_one_value_for_two_spellings() {
    let (_server, _proxy, builder) = imitate(Service::R2 { second: Duration::ZERO }).await;
    let store = Store::new(builder.await.unwrap());
    store.put("a/café", "first").await.unwrap();
    store.put("a/cafe\u{301}", "second").await.unwrap();
    assert_eq!(store.get("a/café").await.unwrap().unwrap().text().await.unwrap(), "second");
    assert_eq!(store.list("").await.unwrap().len(), 1);
}

#[tokio::test]
async fn upload_outlasts_one_transient_error_of_each_request() {
    let server = TestServer::start().await;
    let store = Store::new(server.builder().part_bytes(PART_BYTES as u64).await.unwrap());
    for (status, code) in
        [(400, "IncompleteBody"), (400, "BadDigest"), (400, "ClientDisconnect"), (200, "InternalError")]
    {
        let fault = || Fault::Reject(ErrorResponse::new(status, code, "Try again."));
        server.proxy.script(RequestMatcher::method("POST"), [fault(), Fault::Pass, fault()]);
        server.proxy.script(RequestMatcher::method("PUT"), [fault()]);
        store.put(code, vec![7; PART_BYTES + 1]).await.unwrap();
        assert_eq!(store.head(code).await.unwrap().unwrap().size, PART_BYTES as u64 + 1);
        assert_eq!(server.proxy.scripted_left(), 0);
    }
}

#[tokio::test]
async fn failed_bulk_delete_is_repeated_only_for_keys_of_jobs() {
    let server = TestServer::start().await;
    let store = server.store().await;
    let keys = ["_snapshots/data/1/1", "k", "_snapshots/data/1/2"];
    assert!(store.put_many(keys.map(|key| (key, "v"))).await.iter().all(Result::is_ok));
    server.proxy.script(RequestMatcher::method("POST"), [Fault::Reject(ErrorResponse::internal_error())]);
    let deletes = keys.map(|key| Operation::Delete(Key::new(key).unwrap(), DeleteOptions::default()));
    let results = store.batch(deletes.into(), BatchOptions::default()).await;
    let results: Vec<_> =
        results.into_iter().map(|it| it.map(drop).map_err(|it| it.is_indeterminate())).collect();
    assert_eq!(results, [Ok(()), Err(true), Ok(())]);
    assert_eq!(store.list("").await.unwrap().len(), 1);
}

#[tokio::test]
async fn archived_value_is_named_as_the_cause() {
    let (_server, _proxy, builder) = imitate(Service::Aws).await;
    let store = Store::new(builder.kms_key("k").await.unwrap());
    store.put("archived/k", "v").await.unwrap();
    let error = store.get("archived/k").await.unwrap_err();
    assert!(error.message().contains("restore it"), "{error}");
}

#[tokio::test]
async fn write_of_a_key_with_a_lock_rule_is_sent_once() {
    let server = TestServer::start().await;
    let locked = ErrorResponse::new(409, "ObjectLockedByBucketPolicy", "The object is locked.");
    server.proxy.always(RequestMatcher::any(), Fault::Reject(locked));
    let error = server.store().await.put("k", "v").await.unwrap_err();
    assert!(error.kind() == ErrorKind::PermissionDenied && error.message().contains("lock rule"), "{error}");
    assert_eq!(server.proxy.count(), 1);
}

#[tokio::test]
async fn bucket_with_object_lock_and_policy_accepts_values() {
    let (_server, proxy, builder) = imitate(Service::Aws).await;
    let error = Store::new(builder.clone().await.unwrap()).put("k", "v").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::PermissionDenied, "{error}");
    proxy.clear_requests();

    let builder = builder.kms_key("alias/data").storage_class("STANDARD_IA").requester_pays(true);
    let store = Store::new(builder.await.unwrap());
    store.put("small", "v").await.unwrap();
    store.put("large", vec![7; PART_BYTES + 1]).await.unwrap();
    store.increment("counter", 1).await.unwrap();
    let requests = proxy.requests();
    assert!(requests.iter().all(|request| request.headers["x-amz-request-payer"] == "requester"));
    // S3 rejects these headers for parts and for reads.
    let is_encrypted =
        |request: &&RecordedRequest| request.headers.contains_key("x-amz-server-side-encryption");
    assert_eq!(requests.iter().filter(is_encrypted).count(), 3);
    for request in requests.iter().filter(is_encrypted) {
        assert_eq!(request.headers["x-amz-server-side-encryption"], "aws:kms");
        assert_eq!(request.headers["x-amz-server-side-encryption-aws-kms-key-id"], "alias/data");
        assert_eq!(request.headers["x-amz-storage-class"], "STANDARD_IA");
    }
}

#[tokio::test]
async fn contradictory_settings_are_refused_by_name() {
    let server = TestServer::start().await;
    for (builder, name) in [
        (server.builder().server_side_encryption("rot13"), "server_side_encryption"),
        (server.builder().server_side_encryption("AES256").kms_key("k"), "kms_key"),
        (server.builder().storage_class("DEEP_ARCHIVE"), "storage_class"),
        (server.builder().fips(true), "AWS_USE_FIPS_ENDPOINT"),
    ] {
        let error = builder.await.unwrap_err();
        assert!(error.kind() == ErrorKind::InvalidInput && error.message().contains(name), "{error}");
    }
}

#[tokio::test]
async fn increment_removes_the_time_of_the_old_content() {
    let server = TestServer::start().await;
    let store = server.store().await;
    store.put("n", "1").attributes(Attributes::new().with("mtime", "1").unwrap()).await.unwrap();
    store.increment("n", 1).await.unwrap();
    assert!(store.head("n").await.unwrap().unwrap().attributes.is_empty());
}
