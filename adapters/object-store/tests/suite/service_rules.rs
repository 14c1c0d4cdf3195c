//! Google Cloud Storage and Azure Blob Storage under their documented rules.
//!
//! The fault proxy imitates Google in front of our S3 server, and Azure in front of Azurite.

#![expect(clippy::unwrap_used, reason = "these are tests")]

use std::time::Duration;

use futures_util::{StreamExt, future::try_join_all, stream};
use leasehold_conformance::{Effort, Options, Subject, run};
use leasehold_core::{
    Attributes, BatchOptions, Body, Bytes, DeleteOptions, ErrorKind, Key, OmittedNames, Operation, Store,
    safety::Archived,
};
use leasehold_fault_proxy::{ErrorResponse, Fault, FaultProxy, RequestMatcher, Service, SlowLink};
use leasehold_memory::Memory;
use leasehold_object_store::{Azure, Google};
use leasehold_s3::S3;
use leasehold_s3_server::{S3Server, ServerHandle};
use leasehold_testkit::{coordinators, effort, poor_network::PoorNetwork};

use crate::support::install_tls_provider;

const SHORT_SECOND: Duration = Duration::from_millis(5);

async fn imitate_google(second: Duration) -> (ServerHandle, FaultProxy, Google) {
    install_tls_provider();
    let server = S3Server::new(Store::new(Memory::new())).anonymous().bucket("bucket");
    let server = server.bind("127.0.0.1:0").await.unwrap();
    let proxy = FaultProxy::start(server.address());
    proxy.imitate(Service::Google { second });
    let bucket = Google::bucket("bucket").endpoint(proxy.url()).anonymous().throttling_backoff(second / 5);
    (server, proxy, bucket)
}

/// Opens a container of Azurite. `scripts/servers` creates only the container `leasehold`.
async fn imitate_azure(container: &str) -> Option<(FaultProxy, Store)> {
    install_tls_provider();
    let Ok(address) = std::env::var("LEASEHOLD_TEST_AZURITE") else {
        leasehold_testkit::skip("azurite", "run it with `scripts/servers run`");
        return None;
    };
    let proxy = FaultProxy::start(address.parse().unwrap());
    proxy.imitate(Service::Azure);
    let container = Azure::container(container).account("tests").endpoint(format!("{}/tests", proxy.url()));
    let container = container.account_key(std::env::var("LEASEHOLD_TEST_AZURITE_KEY").unwrap());
    let store = Store::new(container.throttling_backoff(SHORT_SECOND).await.unwrap());
    let store = store.namespace(store.environment().random_id()).unwrap();
    Some((proxy, store))
}

/// Runs the suite, while `proxy` responds to some puts with the `refusal` of a busy service.
async fn check_conformance(store: Store, options: Options, proxy: &FaultProxy, refusal: ErrorResponse) {
    let faults =
        (1..=500).map(|put| if put % 50 == 0 { Fault::Reject(refusal.clone()) } else { Fault::Pass });
    proxy.script(RequestMatcher::method("PUT"), faults);
    // The adapter refuses some keys of the suite, such as `a.`.
    let mut options = options.allow_refused_keys().effort(Effort::Light).timeout(Duration::from_secs(300));
    if !effort::is_full() {
        options = options.skip("list_of_thousands_of_keys_returns_each_key_once", "it takes a minute");
    }
    let report = run(&Subject::shared(store), &options.jobs(4)).await;
    assert!(report.passed(), "{report}");
    assert_eq!(proxy.requests().iter().filter(|it| !matches!(it.fault, Fault::Pass)).count(), 10);
}

async fn list_keys(store: &Store, prefix: &str) -> Vec<String> {
    store.list(prefix).await.unwrap().iter().map(|entry| entry.key.to_string()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn google_passes_conformance_suite() {
    let (_server, proxy, bucket) = imitate_google(SHORT_SECOND).await;
    let options = Options::default()
        .skip("attributes_of_maximum_size_are_stored", "the server behind the proxy has a lower limit");
    check_conformance(Store::new(bucket.await.unwrap()), options, &proxy, ErrorResponse::too_many_requests())
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn azure_passes_conformance_suite() {
    let Some((proxy, store)) = imitate_azure("leasehold").await else { return };
    check_conformance(store, Options::default(), &proxy, ErrorResponse::server_busy()).await;
}

#[tokio::test]
async fn coordinators_work_on_google() {
    let (_server, _proxy, bucket) = imitate_google(10 * SHORT_SECOND).await;
    coordinators::check(&Store::new(bucket.await.unwrap())).await;
}

#[tokio::test]
async fn coordinators_work_on_azure() {
    let Some((_proxy, store)) = imitate_azure("leasehold").await else { return };
    coordinators::check(&store).await;
}

#[tokio::test]
async fn default_delays_outlast_the_second_of_google() {
    let (_server, _proxy, bucket) = imitate_google(Duration::from_secs(1)).await;
    let store = Store::new(bucket.await.unwrap());
    try_join_all((0..3).map(|_| store.increment("n", 1))).await.unwrap();
    assert_eq!(store.increment("n", 0).await.unwrap(), 3);
    store.put("n", "0").await.unwrap();
    store.delete("n").await.unwrap();
}

#[tokio::test]
async fn only_writes_of_jobs_are_repeated_after_status_500() {
    let (_server, proxy, bucket) = imitate_google(SHORT_SECOND).await;
    let store = Store::new(bucket.await.unwrap());
    for (key, is_repeated) in [("_snapshots/data/1/2", true), ("k", false)] {
        for method in ["PUT", "DELETE"] {
            proxy.script(RequestMatcher::method(method), [Fault::Reject(ErrorResponse::internal_error())]);
        }
        let put = store.put(key, "v").await.map(drop);
        assert_eq!(store.head(key).await.unwrap().is_some(), is_repeated);
        for result in [put, store.delete(key).await] {
            assert_eq!(
                result.map_err(|error| error.is_indeterminate()),
                is_repeated.then_some(()).ok_or(true)
            );
        }
        assert!(store.head(key).await.unwrap().is_none());
    }
}

#[tokio::test]
async fn reads_are_repeated_but_end_without_progress() {
    let (_server, proxy, bucket) = imitate_google(SHORT_SECOND).await;
    let store = Store::new(bucket.clone().await.unwrap());
    store.put("k", "v").await.unwrap();
    let fail_next_requests = || {
        proxy.script(RequestMatcher::any(), [Fault::Reject(ErrorResponse::unavailable()), Fault::LoseReply])
    };
    fail_next_requests();
    assert!(store.get("k").await.unwrap().is_some());
    fail_next_requests();
    assert_eq!(list_keys(&store, "").await, ["k"]);

    let store = Store::new(bucket.timeout(Duration::from_millis(50)).await.unwrap());
    proxy.always(RequestMatcher::any(), Fault::BlackHole);
    assert_eq!(store.head("k").await.unwrap_err().kind(), ErrorKind::Timeout);
    assert_eq!(store.list("").all().await.unwrap_err().kind(), ErrorKind::Timeout);
    assert!(store.put("k", "w").await.unwrap_err().is_indeterminate());
}

/// Returns a value that is written as a multipart upload.
fn streamed_value() -> Body {
    Body::from_stream(stream::iter([Ok(Bytes::from(vec![7; 8 << 20])), Ok(Bytes::from("end"))]).boxed(), None)
}

fn deletes(keys: [&str; 2]) -> Vec<Operation> {
    keys.map(|key| Operation::Delete(Key::new(key).unwrap(), DeleteOptions::default())).into()
}

fn completion() -> RequestMatcher {
    RequestMatcher::method("POST").query_contains("uploadId")
}

#[tokio::test]
async fn writes_without_precondition_outlast_an_overload() {
    let (_server, proxy, bucket) = imitate_google(SHORT_SECOND).await;
    let store = Store::new(bucket.await.unwrap());
    let overload = |requests| {
        proxy.script(requests, [ErrorResponse::unavailable(), ErrorResponse::slow_down()].map(Fault::Reject));
    };
    overload(RequestMatcher::method("PUT"));
    store.put("a", "v").await.unwrap();
    store.put("b", "v").await.unwrap();
    overload(completion());
    store.put("c", streamed_value()).await.unwrap();
    assert_eq!(list_keys(&store, "").await, ["a", "b", "c"]);

    overload(RequestMatcher::method("DELETE"));
    store.delete("a").await.unwrap();
    overload(RequestMatcher::method("DELETE"));
    let results = store.batch(deletes(["b", "c"]), BatchOptions::default()).await;
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    assert!(list_keys(&store, "").await.is_empty());
    assert_eq!(proxy.scripted_left(), 0);
}

#[tokio::test]
async fn put_that_is_applied_despite_overload_is_found() {
    let (_server, google, bucket) = imitate_google(SHORT_SECOND).await;
    // A request with a fault is not converted for the server, so the faults need a second proxy.
    let proxy = FaultProxy::start(google.address());
    let store = Store::new(bucket.endpoint(proxy.url()).await.unwrap());
    for (requests, body) in
        [(RequestMatcher::method("PUT"), Body::from("v")), (completion(), streamed_value())]
    {
        proxy.script(requests, [Fault::ReplaceReply(ErrorResponse::unavailable())]);
        let version = store.put("k", body).await.unwrap();
        assert_eq!(store.head("k").await.unwrap().unwrap().version, version);
    }
    // One request for the small value, and two for the parts.
    assert_eq!(proxy.count_of(&RequestMatcher::method("PUT")), 3);
}

#[tokio::test]
async fn rejection_after_an_overload_is_indeterminate() {
    let (_server, proxy, bucket) = imitate_google(SHORT_SECOND).await;
    let store = Store::new(bucket.await.unwrap());
    let overload_then_reject = |requests, count| {
        let denied = ErrorResponse::new(403, "AccessDenied", "No.");
        let errors = [vec![ErrorResponse::unavailable(); count], vec![denied; count]];
        proxy.script(requests, errors.concat().into_iter().map(Fault::Reject));
    };
    overload_then_reject(RequestMatcher::method("PUT"), 1);
    let mut errors = vec![store.put("k", "v").await.unwrap_err()];
    overload_then_reject(completion(), 1);
    errors.push(store.put("k", streamed_value()).await.unwrap_err());
    overload_then_reject(RequestMatcher::method("DELETE"), 1);
    errors.push(store.delete("k").await.unwrap_err());
    overload_then_reject(RequestMatcher::method("DELETE"), 2);
    errors.extend(
        store.batch(deletes(["a", "b"]), BatchOptions::default()).await.into_iter().map(Result::unwrap_err),
    );
    assert!(errors.iter().all(|error| error.is_indeterminate()), "{errors:?}");
    assert_eq!(proxy.scripted_left(), 0);
}

#[tokio::test]
async fn value_with_gzip_encoding_is_read_unchanged() {
    let (_server, _proxy, bucket) = imitate_google(SHORT_SECOND).await;
    let store = Store::new(bucket.await.unwrap());
    let attributes = Attributes::new().with("content-encoding", "gzip").unwrap();
    store.put("k", "packed").attributes(attributes.clone()).await.unwrap();
    assert_eq!(store.head("k").await.unwrap().unwrap().attributes, attributes);
    assert_eq!(store.get("k").await.unwrap().unwrap().text().await.unwrap(), "packed");
}

#[tokio::test]
async fn list_omits_and_counts_foreign_names() {
    let (server, _proxy, bucket) = imitate_google(SHORT_SECOND).await;
    let other_program = S3::bucket("bucket").region("auto").endpoint(server.url()).anonymous();
    let other_program = Store::new(other_program.await.unwrap());
    for name in ["/a", "a", "folder/", "x//y", "z"] {
        other_program.put(name, "v").await.unwrap();
    }
    let (store, omitted) = (Store::new(bucket.await.unwrap()), OmittedNames::default());
    assert_eq!(list_keys(&store, "").await, ["a", "z"]);
    store.list("").all().count_omitted(&omitted).await.unwrap();
    assert_eq!(omitted.count(), 3);
}

#[tokio::test]
async fn list_of_google_has_versions_without_heads() {
    let (_server, proxy, bucket) = imitate_google(SHORT_SECOND).await;
    let store = Store::new(bucket.await.unwrap());
    let mut versions = Vec::new();
    for key in ["a", "b&<c>", "d/e"] {
        versions.push(store.put(key, "v").await.unwrap());
    }
    proxy.clear_requests();
    let entries = store.list("").await.unwrap();
    assert_eq!(Vec::from_iter(entries.into_iter().map(|entry| entry.metadata.version)), versions);
    store.list("").delimiter('/').allow_empty_prefixes().await.unwrap();
    assert_eq!(proxy.count_of(&RequestMatcher::method("HEAD")), 0);
}

#[tokio::test]
async fn hierarchical_account_is_listed_in_byte_order() {
    let Some((_proxy, store)) = imitate_azure("leasehold").await else { return };
    let keys = ["app-1", "app.json", "app/config", "app0", "（draft）", "😀"];
    for key in keys {
        store.put(key, "v").await.unwrap();
    }
    assert_eq!(list_keys(&store, "").await, keys);
    assert_eq!(list_keys(&store, "app.json").await, ["app.json"]);
}

#[tokio::test]
async fn write_that_a_busy_server_refuses_is_not_applied() {
    let Some((proxy, store)) = imitate_azure("leasehold").await else { return };
    let busy = || Fault::Reject(ErrorResponse::server_busy());
    proxy.script(RequestMatcher::method("PUT"), [busy(), busy()]);
    let version = store.put("k", "1").await.unwrap();

    proxy.always(RequestMatcher::method("PUT"), busy());
    proxy.always(RequestMatcher::method("POST"), busy());
    for error in [
        store.put("k", "2").await.unwrap_err(),
        store.put("k", "2").if_match(version).await.unwrap_err(),
        store.delete("k").await.unwrap_err(),
    ] {
        assert!(error.kind() == ErrorKind::Throttled && !error.is_indeterminate(), "{error}");
    }
}

#[tokio::test]
async fn archived_value_is_named_as_the_cause() {
    // The proxy refuses the read, so the server behind it need not be Azurite.
    let (_server, proxy, _) = imitate_google(SHORT_SECOND).await;
    proxy.imitate(Service::Azure);
    let container = Azure::container("bucket").account("tests").endpoint(proxy.url()).anonymous();
    let error = Store::new(container.await.unwrap()).get("archived/k").await.unwrap_err();
    assert!(error.message().contains("rehydrate it"), "{error}");
    // By this type, `export` knows that it can continue with the next key.
    assert!(std::error::Error::source(&error).unwrap().is::<Archived>(), "{error:?}");
}

#[tokio::test]
async fn missing_container_is_not_empty() {
    let Some((_proxy, store)) = imitate_azure("missing").await else { return };
    assert_eq!(store.head("k").await.unwrap_err().kind(), ErrorKind::StoreNotFound);
    assert_eq!(store.get("k").await.map(drop).unwrap_err().kind(), ErrorKind::StoreNotFound);
    assert_eq!(store.list("").all().await.unwrap_err().kind(), ErrorKind::StoreNotFound);
}

#[tokio::test]
async fn attributes_that_a_key_cannot_sign_are_named() {
    let Some((_proxy, store)) = imitate_azure("leasehold").await else { return };
    let with = |name| Attributes::new().with("a-b", "1").unwrap().with(name, "2").unwrap();
    store.put("k", "v").attributes(with("ab")).await.unwrap();
    let error = store.put("k", "v").attributes(with("a1")).await.unwrap_err();
    assert!(error.message().contains("\"a1\" and \"a-b\""), "{error}");
}

/// Runs the checks of large transfers. `open` returns the store at an endpoint, with a timeout.
async fn check_poor_network(proxy: FaultProxy, open: impl AsyncFn(String, Duration) -> Store) {
    let start = async |timeout| {
        let link = SlowLink::start(proxy.address());
        let store = open(format!("http://{}", link.address()), Duration::from_secs(timeout)).await;
        PoorNetwork { store, direct: open(proxy.url(), Duration::from_secs(30)).await, link, server: () }
    };
    start(4).await.check_shared_link_causes_no_timeout().await;
    start(30).await.check_download_continues().await;
    start(30).await.check_download_mixes_no_versions().await;
    start(30).await.check_upload_outlasts_an_outage().await;
}

#[tokio::test]
async fn transfers_survive_a_poor_network_on_google() {
    let (_server, proxy, bucket) = imitate_google(SHORT_SECOND).await;
    check_poor_network(proxy, async |url, timeout| {
        Store::new(bucket.clone().endpoint(url).timeout(timeout).await.unwrap())
    })
    .await;
}

#[tokio::test]
async fn transfers_survive_a_poor_network_on_azure() {
    let Some((proxy, store)) = imitate_azure("leasehold").await else { return };
    let folder = store.environment().random_id();
    check_poor_network(proxy, async |url, timeout| {
        let container = Azure::container("leasehold").account("tests").endpoint(format!("{url}/tests"));
        let container = container.account_key(std::env::var("LEASEHOLD_TEST_AZURITE_KEY").unwrap());
        let container = container.timeout(timeout).throttling_backoff(SHORT_SECOND);
        Store::new(container.await.unwrap()).namespace(&folder).unwrap()
    })
    .await;
}
