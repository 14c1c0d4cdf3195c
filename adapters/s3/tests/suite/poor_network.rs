//! Large transfers over a link that is slow or breaks.

use std::time::Duration;

use futures_util::stream::TryStreamExt;
use leasehold_core::{Clock as _, ErrorKind, Store, SystemClock};
use leasehold_fault_proxy::{ErrorResponse, Fault, RequestMatcher, SlowLink};
use leasehold_s3::S3Builder;
use leasehold_testkit::{
    TestClock,
    poor_network::{PoorNetwork, piped, random_value},
};

use crate::support::{TestServer, bucket};

const MIB: u64 = 1 << 20;

async fn start(configure: impl FnOnce(S3Builder) -> S3Builder) -> PoorNetwork<TestServer> {
    let server = TestServer::start().await;
    let link = SlowLink::start(server.proxy.address());
    let store = Store::new(configure(bucket(format!("http://{}", link.address()))).await.unwrap());
    PoorNetwork { store, direct: server.direct_store().await, link, server }
}

#[tokio::test]
async fn shared_link_causes_no_timeout() {
    start(|it| it.timeout(Duration::from_secs(2))).await.check_shared_link_causes_no_timeout().await;
}

#[tokio::test]
async fn slow_upload_with_progress_has_no_timeout() {
    let network = start(|it| it.timeout(Duration::from_secs(2)).max_attempts(1)).await;
    network.link.limit_each(MIB / 4);
    network.store.put("k", random_value(2 * MIB - 1, 1)).await.unwrap();
}

#[tokio::test]
async fn download_continues() {
    start(|it| it).await.check_download_continues().await;
}

#[tokio::test]
async fn download_mixes_no_versions() {
    start(|it| it).await.check_download_mixes_no_versions().await;
}

#[tokio::test]
async fn download_outlasts_a_write() {
    start(|it| it).await.check_download_outlasts_a_write().await;
}

#[tokio::test]
async fn upload_outlasts_an_outage() {
    start(|it| it).await.check_upload_outlasts_an_outage().await;
}

#[tokio::test]
async fn single_request_that_is_cut_off_is_sent_again() {
    let network = start(|it| it).await;
    network.link.limit_each(8 * MIB);
    network.link.cut_after([MIB / 8]);
    network.store.put("k", piped(&random_value(8 * MIB, 1))).await.unwrap();
    assert_eq!(network.link.failures(), 1);
}

#[tokio::test]
async fn completion_outlasts_errors_of_a_gateway() {
    let PoorNetwork { store, direct, server, link: _link } = start(|it| it).await;
    let bad_gateway = || Fault::Reject(ErrorResponse::new(502, "BadGateway", "no server"));
    server.proxy.script(RequestMatcher::method("POST"), [Fault::Pass, bad_gateway()]);
    server.proxy.script(RequestMatcher::method("HEAD"), [(); 6].map(|()| bad_gateway()));
    store.put("k", piped(&random_value(9 * MIB, 1))).await.unwrap();
    assert_eq!((direct.head("k").await.unwrap().unwrap().size, server.proxy.scripted_left()), (9 * MIB, 0));
}

#[tokio::test]
async fn transfer_without_progress_ends_after_the_retry_time() {
    let short = Duration::from_millis(100);
    let network = start(|it| it.retry_time(short)).await;
    network.direct.put("k", random_value(9 * MIB, 1)).await.unwrap();
    network.link.fail_after(MIB);
    let error = network.store.get("k").await.unwrap().unwrap().bytes().await.unwrap_err();
    assert!(error.is_retryable() && error.to_string().contains("s3://bucket"), "{error}");

    let PoorNetwork { store, server, link: _link, .. } =
        start(|it| it.timeout(short).retry_time(short).max_attempts(2)).await;
    server.proxy.always(RequestMatcher::method("PUT"), Fault::BlackHole);
    let error = store.put("k", random_value(9 * MIB, 1)).await.unwrap_err();
    assert_eq!((error.kind(), error.is_indeterminate()), (ErrorKind::Timeout, false));
}

#[tokio::test]
async fn failed_upload_is_aborted_before_put_returns() {
    let PoorNetwork { store, server, link: _link, .. } = start(|it| it).await;
    server
        .proxy
        .always(RequestMatcher::method("PUT"), Fault::Reject(ErrorResponse::new(403, "AccessDenied", "no")));
    store.put("k", random_value(9 * MIB, 1)).await.unwrap_err();
    assert_eq!(server.proxy.count_of(&RequestMatcher::method("DELETE")), 1);
}

#[tokio::test]
async fn only_a_large_value_that_is_read_on_uses_ranges() {
    // Without timers, a slow machine sends no further request for the rest of the value.
    let clock = TestClock::manual().with_wall(|_| SystemClock.wall());
    let PoorNetwork { store, direct, server, link: _link } =
        start(|it| it.environment(clock.environment())).await;
    for (size, is_read_to_the_end, requests) in
        [(16 * MIB, true, 1), (32 * MIB, false, 1), (32 * MIB, true, 9)]
    {
        direct.put("k", random_value(size, 1)).await.unwrap();
        server.proxy.clear_requests();
        let mut chunks = store.get("k").await.unwrap().unwrap().body.into_stream();
        while chunks.try_next().await.unwrap().is_some() && is_read_to_the_end {}
        assert_eq!(server.proxy.count(), requests, "{size}");
    }
}

#[tokio::test]
async fn get_if_match_reads_only_that_version() {
    let store = &start(|it| it).await;
    let store = &store.store;
    let version = store.put("k", "0123456789").await.unwrap();
    let read = |range| store.get("k").range(range).if_match(version.clone());
    assert_eq!(read(2..4).await.unwrap().unwrap().text().await.unwrap(), "23");
    assert_eq!(read(11..12).await.unwrap_err().kind(), ErrorKind::InvalidInput);
    store.put("k", "abcde").await.unwrap();
    for range in [2..4, 8..9] {
        assert!(read(range).await.unwrap_err().is_conflict());
    }
    store.delete("k").await.unwrap();
    assert!(read(2..4).await.unwrap_err().is_conflict());
}
