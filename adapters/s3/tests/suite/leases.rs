//! Leases on a bucket: exclusion and fencing during network faults, and the check that the server
//! supports conditional writes.

use std::time::Duration;

use leasehold_conformance::broken::Defect;
use leasehold_coordination::{FencedStore, Leases, Node, Ttl};
use leasehold_core::{Capability, Change, ErrorKind, Store};
use leasehold_fault_proxy::{Fault, FaultProxy, Rates, RequestMatcher};
use leasehold_memory::Memory;

use crate::support::{TestServer, bucket, serve};

async fn connect(store: Store, node: &str) -> Leases {
    Leases::connect(store, Node::new(node).unwrap()).await.unwrap()
}

fn ttl() -> Ttl {
    Ttl::new(Duration::from_secs(3)).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disconnected_lease_holder_is_replaced_and_fenced() {
    let server = TestServer::start().await;
    // Each node has its own proxy, so that only the first one loses its connection.
    let second_proxy = FaultProxy::start(server.server.address());
    let first_leases = connect(server.store().await, "first").await;
    let second_leases = connect(Store::new(bucket(second_proxy.url()).await.unwrap()), "second").await;

    let first_lease = first_leases.acquire("job").ttl(ttl()).await.unwrap();
    // The store must reject the late write, not the clock of the first node.
    let first_store = first_lease.fenced(server.store().await).without_local_expiry_check();
    first_store.put("state", "by first").await.unwrap();

    server.proxy.always(RequestMatcher::any(), Fault::BlackHole);
    let second_lease = second_leases.acquire("job").ttl(ttl()).await.unwrap();
    assert!(second_lease.token() > first_lease.token());
    first_lease.ended().await;
    let second_store = second_lease.fenced(Store::new(bucket(second_proxy.url()).await.unwrap()));
    assert_eq!(second_store.get("state").await.unwrap().as_deref(), Some(&b"by first"[..]));

    server.proxy.clear_faults();
    let error = first_store.put("state", "by first, too late").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Fenced, "{error}");
    assert_eq!(second_store.get("state").await.unwrap().as_deref(), Some(&b"by first"[..]));
    second_lease.release().await.unwrap();
}

/// Increments a counter ten times, each time under a new lease. Returns the number of updates that
/// were applied, and of those with an unknown outcome.
async fn increment_under_leases(store: Store, node: String) -> (u64, u64) {
    let leases = loop {
        match Leases::connect(store.clone(), Node::new(node.clone()).unwrap()).await {
            Ok(leases) => break leases,
            Err(error) => {
                assert!(error.kind() != ErrorKind::Unsupported(Capability::ConditionalPut), "{error}");
            }
        }
    };
    let (mut applied, mut unknown) = (0, 0);
    while applied < 10 {
        let Ok(lease) = leases.acquire("counter").ttl(ttl()).await else { continue };
        let increment = |value: Option<leasehold_core::Bytes>| {
            let n: u64 = value.map_or(0, |text| std::str::from_utf8(&text).unwrap().parse().unwrap());
            Change::Put((n + 1).to_string().into())
        };
        match lease.fenced(store.clone()).update("n", increment).await {
            Ok(_) => applied += 1,
            Err(error) if error.is_indeterminate() => unknown += 1,
            Err(_) => {}
        }
        let _ = lease.release().await;
    }
    (applied, unknown)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_holders_lose_no_update_during_faults() {
    let server = TestServer::start().await;
    server.proxy.random(3, Rates { max_hold: Duration::from_millis(200), ..Rates::even(0.1) });
    let nodes: Vec<_> = (0..3)
        .map(|number| {
            let builder = server.builder().timeout(Duration::from_millis(150));
            tokio::spawn(async move {
                increment_under_leases(Store::new(builder.await.unwrap()), format!("node-{number}")).await
            })
        })
        .collect();
    let (mut applied, mut unknown) = (0, 0);
    for node in nodes {
        let (node_applied, node_unknown) = node.await.unwrap();
        applied += node_applied;
        unknown += node_unknown;
    }
    server.proxy.clear_faults();
    server.proxy.idle().await;
    let record = FencedStore::read_unfenced(&server.direct_store().await, "n").await.unwrap().unwrap();
    let n: u64 = std::str::from_utf8(&record.value.unwrap()).unwrap().parse().unwrap();
    assert!((applied..=applied + unknown).contains(&n), "{applied} applied, {unknown} unknown, but n is {n}");
}

#[tokio::test]
async fn store_is_tested_once_for_each_address() {
    let server = TestServer::start_with_content_etags().await;
    let urls = [server.proxy.url(), server.proxy.url().replace("127.0.0.1", "localhost")];
    for url in &urls {
        connect(Store::new(bucket(url.clone()).await.unwrap()), "first").await;
    }
    for url in &urls {
        server.proxy.clear_requests();
        connect(Store::new(bucket(url.clone()).await.unwrap()), "second").await;
        let requests = server.proxy.requests();
        assert_eq!(requests.len(), 2, "a get and a rejected put: {requests:?}");
    }
}

#[tokio::test]
async fn leases_reject_server_that_ignores_preconditions() {
    for defect in [Defect::IgnoresIfMatch, Defect::IgnoresIfAbsent, Defect::ChecksThenWrites] {
        let server = serve(defect.add_to(Store::new(Memory::new()))).await;
        let store = Store::new(bucket(server.url()).await.unwrap());
        let error = Leases::connect(store, Node::new("node").unwrap()).await.unwrap_err();
        assert!(error.to_string().contains("does not keep conditional writes"), "{defect:?}: {error}");
    }
}
