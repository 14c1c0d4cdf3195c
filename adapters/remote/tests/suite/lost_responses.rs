//! Connections that break before a request or its response arrives.

use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use leasehold_core::{Body, Bytes, Store};
use leasehold_fault_proxy::{Cut, Gate, ReservedPort, TcpRelay, Until};
use leasehold_memory::Memory;
use leasehold_remote::{Remote, StoreServer, StoreServerHandle};
use leasehold_testkit::relayed::Relayed;

/// Starts a server. The reserved port keeps its address free while it restarts.
async fn start() -> Relayed<(StoreServerHandle, ReservedPort)> {
    let direct = Store::new(Memory::new());
    let port = ReservedPort::new().unwrap();
    let server = StoreServer::new(direct.clone()).anonymous().bind(port.address()).await.unwrap();
    let relay = TcpRelay::start(server.address());
    let remote = Remote::connect([relay.address().to_string()]).retry_time(Duration::from_secs(120));
    Relayed { store: Store::new(remote.await.unwrap()), relay, direct, server: (server, port) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn increments_with_lost_messages_are_applied_once() {
    start().await.check_increments_are_applied_once(0.05).await;
}

#[tokio::test]
async fn put_with_lost_response_returns_its_version() {
    start().await.check_lost_response_is_resolved().await;
}

#[tokio::test]
async fn put_that_arrives_late_is_refused() {
    start().await.check_late_put_is_refused().await;
}

#[tokio::test]
async fn large_value_that_is_cut_off_is_sent_again() {
    let relayed = start().await;
    let mut value = vec![b'x'; 2 << 20];
    value.extend(b"the end");
    relayed.relay.script("the end", [Cut::LoseRequest]);
    relayed.store.put("k", value.clone()).await.unwrap();
    assert_eq!(relayed.relay.cuts(), 1);
    assert_eq!(relayed.direct.get("k").await.unwrap().unwrap().bytes().await.unwrap(), value);
}

#[tokio::test]
async fn large_put_reports_the_progress_of_its_upload() {
    let (relayed, value) = (start().await, Bytes::from(vec![7; 4 << 20]));
    for body in [value.clone().into(), Body::from_stream(stream::iter([Ok(value)]).boxed(), None)] {
        let (sender, reports) = std::sync::mpsc::channel();
        let mut options = leasehold_core::PutOptions::default();
        options.progress = Some(leasehold_core::UploadProgress::new(move || _ = sender.send(())));
        relayed.store.adapter().put(&leasehold_core::Key::new("k").unwrap(), body, options).await.unwrap();
        assert!(reports.try_iter().count() >= 4);
    }
}

#[tokio::test]
async fn stream_that_is_cut_off_writes_nothing() {
    let relayed = start().await;
    relayed.relay.script("the middle", [Cut::LoseRequest]);
    let chunks = ["the start", "the middle", "the end"].map(|text| Ok(Bytes::from(text)));
    let error =
        relayed.store.put("k", Body::from_stream(stream::iter(chunks).boxed(), None)).await.unwrap_err();
    assert!(!error.is_indeterminate(), "{error}");
    assert!(relayed.direct.get("k").await.unwrap().is_none());
}

#[tokio::test]
async fn put_with_lost_response_and_restarted_server_is_indeterminate() {
    let Relayed { relay, store, direct, server: (server, port) } = start().await;
    let address = port.address();
    let gate = Gate::new();
    relay.script("the value", [Cut::LoseResponse(Until::Gate(gate.clone()))]);
    let restart = async {
        while direct.get("k").await.unwrap().is_none() {
            tokio::task::yield_now().await;
        }
        server.stop().await;
        let server = StoreServer::new(direct.clone()).anonymous().bind(address).await.unwrap();
        gate.open();
        server
    };
    let (result, _server) = tokio::join!(store.put("k", "the value").if_absent(), restart);
    assert!(result.unwrap_err().is_indeterminate());
    // The client starts a new session.
    store.put("k", "another value").await.unwrap();
}

#[tokio::test]
async fn silent_connection_is_replaced() {
    start().await.check_silent_connection_is_replaced().await;
}
