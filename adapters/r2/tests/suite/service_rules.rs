//! Encoded values and conditional multipart uploads under the documented rules of R2.

use std::time::Duration;

use leasehold_core::{Attributes, Store};
use leasehold_fault_proxy::{FaultProxy, RequestMatcher, Service};
use leasehold_r2::R2Builder;

use crate::support::{EDGE_TOKEN, TestServer};

async fn imitate() -> (TestServer, FaultProxy, R2Builder) {
    let server = TestServer::start().await;
    let proxy = FaultProxy::start(server.server.address());
    proxy.imitate(Service::R2 { second: Duration::ZERO });
    let builder = server.builder().endpoint(proxy.url()).throttling_backoff(Duration::from_millis(1));
    (server, proxy, builder)
}

#[tokio::test]
async fn encoded_value_is_read_unchanged() {
    let (server, _proxy, builder) = imitate().await;
    let direct = Store::new(builder.clone().await.unwrap());
    let with_edge = Store::new(builder.edge(server.edge.url(), EDGE_TOKEN).await.unwrap());
    for encoding in ["gzip", "br"] {
        let attributes = Attributes::new().with("content-encoding", encoding).unwrap();
        let version = direct.put("k", "packed").attributes(attributes.clone()).await.unwrap();
        for store in [&direct, &with_edge] {
            let metadata = store.head("k").await.unwrap().unwrap();
            assert_eq!((metadata.size, &metadata.version, &metadata.attributes), (6, &version, &attributes));
            assert_eq!(store.get("k").await.unwrap().unwrap().text().await.unwrap(), "packed");
            assert_eq!(store.get("k").range(1..4).await.unwrap().unwrap().text().await.unwrap(), "ack");
        }
    }
}

// R2 would compress this value for a request that accepts gzip.
#[tokio::test]
async fn plain_text_is_read_unchanged_in_one_request() {
    let (_server, proxy, builder) = imitate().await;
    let store = Store::new(builder.await.unwrap());
    let attributes = Attributes::new().with("content-type", "text/plain").unwrap();
    store.put("k", "plain").attributes(attributes.clone()).await.unwrap();
    assert_eq!(store.head("k").await.unwrap().unwrap().attributes, attributes);
    assert_eq!(store.get("k").await.unwrap().unwrap().text().await.unwrap(), "plain");
    assert_eq!(proxy.count(), 3);
}

// A value that is sent in one request must be in memory, so its size would be limited.
#[tokio::test]
async fn large_value_with_precondition_is_sent_in_parts() {
    let (_server, proxy, builder) = imitate().await;
    let store = Store::new(builder.await.unwrap());
    let large = || vec![7; (8 << 20) + 1];
    let version = store.put("k", large()).if_absent().await.unwrap();
    assert_eq!(proxy.count_of(&RequestMatcher::method("PUT").query_contains("partNumber")), 2);
    let error = store.put("k", large()).if_absent().await.unwrap_err();
    assert!(error.is_lost_race(), "{error}");
    assert_eq!(store.head("k").await.unwrap().unwrap().version, version);
}
