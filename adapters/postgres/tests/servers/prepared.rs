//! Stores that prepare their statements.

use std::time::Duration;

use leasehold_core::{ErrorKind, Store};
use leasehold_fault_proxy::{Cut, TcpRelay};
use leasehold_testkit::postgres::{Server, open_when_ready};

/// Reads, writes and deletes, alone and in a transaction.
async fn use_all_calls(store: &Store) {
    let version = store.put("k", "1").await.unwrap();
    assert_eq!(store.head("k").await.unwrap().unwrap().version, version);
    assert_eq!(store.increment("k", 1).await.unwrap(), 2);
    let transaction = store.transaction(async |tx| {
        let count: u32 = tx.get_json("k").await?.unwrap();
        assert!(tx.get("missing").await?.is_none());
        tx.put_json("k", &(count + 1))
    });
    transaction.await.unwrap();
    assert_eq!(store.get_json("k").await.unwrap(), Some(3));
    store.delete("k").await.unwrap();
}

#[tokio::test]
async fn only_prepared_calls_send_their_sql_once() {
    let Some(server) = Server::shared() else { return };
    for (parameter, cuts) in [("", 1), ("&prepare=true", 0)] {
        let relay = TcpRelay::start(([127, 0, 0, 1], server.port).into());
        let table = format!("sent_once&max_connections=1{parameter}");
        let store = open_when_ready(&server.url_through(relay.address().port(), &table)).await;
        use_all_calls(&store).await;
        relay.script("SELECT", [Cut::LoseRequest]);
        use_all_calls(&store).await;
        assert_eq!(relay.cuts(), cuts, "{parameter}");
        // A list is planned for its bounds.
        store.list("").await.unwrap();
        relay.script("SELECT", [Cut::LoseRequest]);
        store.list("").await.unwrap();
        assert_eq!(relay.cuts(), 2, "{parameter}");
    }
}

#[tokio::test]
async fn prepared_get_stops_scanning_a_table_that_has_grown() {
    let Some(server) = Server::shared() else { return };
    let store = server.open("grown&prepare=true&max_connections=1").await;
    store.put("k", "1").await.unwrap();
    server.execute("ALTER TABLE grown SET (autovacuum_enabled = false); ANALYZE grown").await;
    for call in 0..1_200 {
        if call == 20 {
            server
                .execute("INSERT INTO grown (key, value) SELECT n, n FROM generate_series(1, 2000) AS n")
                .await;
        }
        store.get("k").await.unwrap();
    }
    // The server updates its statistics when a connection closes.
    drop(store);
    let uses_index = "SELECT idx_scan > 100 FROM pg_stat_user_tables WHERE relname = 'grown'";
    let wait = async { while server.execute(uses_index).await != ["t"] {} };
    tokio::time::timeout(Duration::from_secs(30), wait).await.expect("the later gets use the index");
}

#[tokio::test]
async fn prepared_get_notices_a_later_policy() {
    let Some(server) = Server::shared() else { return };
    server.open("later_policy").await.put("k", "1").await.unwrap();
    server
        .execute("CREATE ROLE limited LOGIN; GRANT ALL ON later_policy, later_policy_operations TO limited")
        .await;
    let store = open_when_ready(&server.url("later_policy&prepare=true").replace("app@", "limited@")).await;
    // The server keeps a plan after five calls.
    for _ in 0..10 {
        assert!(store.get("k").await.unwrap().is_some());
    }
    server.execute("ALTER TABLE later_policy ENABLE ROW LEVEL SECURITY").await;
    assert_eq!(store.get("k").await.unwrap_err().kind(), ErrorKind::PermissionDenied);
}
