//! Hosts that are silent, and tables that other transactions have locked.

use std::{future::IntoFuture, net::TcpListener, time::Duration};

use futures_util::future::join_all;
use leasehold_core::{Capability, ErrorKind, Store};
use leasehold_fault_proxy::{Cut, Gate, TcpRelay, Until};
use leasehold_postgres::Postgres;
use leasehold_testkit::postgres::{Server, open_when_ready};

/// Fails the test if `future` seems to wait without a limit.
async fn in_time<F: IntoFuture>(future: F) -> F::Output {
    tokio::time::timeout(Duration::from_secs(90), future).await.expect("the call has a time limit")
}

#[tokio::test]
async fn silent_first_host_does_not_hide_the_next() {
    let Some(server) = Server::shared() else { return };
    server.open("ready").await;
    // The kernel accepts connections, and nothing reads them.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let hosts = format!("{},127.0.0.1:{}", silent.local_addr().unwrap(), server.port);
    in_time(
        Postgres::open(format!("postgres://app@{hosts}/postgres?table=ready&connect_timeout=600"))
            .create(true),
    )
    .await
    .unwrap();
}

#[tokio::test]
async fn get_on_locked_table_times_out_and_leaves_no_query() {
    let Some(server) = Server::shared() else { return };
    let store = server.open("locked&timeout=2&max_connections=2").await;
    let other = server.connect().await.unwrap();
    other.batch_execute("BEGIN; LOCK locked, locked_operations").await.unwrap();
    // With one timeout after the other, these calls would take 200 seconds.
    for result in in_time(join_all((0..100).map(|_| store.get("k").into_future()))).await {
        let error = result.unwrap_err();
        assert!(
            error.kind() == ErrorKind::Timeout && error.message().contains("locked the table"),
            "{error}"
        );
    }
    let waiting = "SELECT count(*) FROM pg_locks WHERE relation = 'locked'::regclass AND NOT granted";
    in_time(async { while server.execute(waiting).await != ["0"] {} }).await;
    other.batch_execute("COMMIT").await.unwrap();
    assert!(store.get("k").await.unwrap().is_none());
}

#[tokio::test]
async fn put_on_locked_table_fails_and_is_not_applied() {
    let Some(server) = Server::shared() else { return };
    let store = server.open("locked_put&timeout=60").await;
    let other = server.connect().await.unwrap();
    other.batch_execute("BEGIN; LOCK locked_put").await.unwrap();
    let error = in_time(store.put("k", "1")).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Unavailable && !error.is_indeterminate(), "{error}");
    other.batch_execute("COMMIT").await.unwrap();
    assert!(store.head("k").await.unwrap().is_none());
}

#[tokio::test]
async fn put_on_silent_connection_is_applied_once() {
    let Some(server) = Server::shared() else { return };
    let direct = server.open("silent").await;
    let relay = TcpRelay::start(([127, 0, 0, 1], server.port).into());
    let store = open_when_ready(&server.url_through(relay.address().port(), "silent&timeout=2")).await;
    let gate = Gate::new();
    relay.script("the value", [Cut::LoseResponse(Until::Gate(gate.clone()))]);
    let version = in_time(store.put("k", "the value").if_absent()).await.unwrap();
    assert_eq!(direct.head("k").await.unwrap().unwrap().version, version);
    gate.open();
}

#[tokio::test]
async fn open_with_notify_waits_for_no_other_transaction() {
    let Some(server) = Server::shared() else { return };
    server.open("busy").await;
    let watches = async || {
        let store = in_time(Postgres::open(server.url("busy&notify=true")).create(true)).await.unwrap();
        Store::new(store).capabilities().supports(Capability::Watch)
    };
    let other = server.connect().await.unwrap();
    other.batch_execute("BEGIN; INSERT INTO busy (key, value) VALUES ('other', '')").await.unwrap();
    assert!(!watches().await);
    // This is the lock that pg_dump holds.
    other.batch_execute("COMMIT; BEGIN; LOCK busy, busy_operations IN ACCESS SHARE MODE").await.unwrap();
    assert!(watches().await);
    server.execute(&Postgres::open(server.url("busy&notify=true")).schema().unwrap()).await;
}
