//! The keys that a transaction only reads, beside programs that know no conditions.

use std::time::Duration;

use futures_util::{FutureExt, StreamExt};
use leasehold_core::{Key, Result, Transaction, WatchScope};
use leasehold_testkit::postgres::Server;
use tokio_postgres::error::SqlState;

/// Reads the keys `existing` and `missing`, and writes `written`, which follows them in the batch.
async fn write_after_reads(tx: Transaction) -> Result<()> {
    tx.get_many(["existing", "missing"]).await?;
    tx.put("written", "2")
}

// Otherwise a writer could change a key between its comparison and the commit: a write skew.
#[tokio::test]
async fn condition_blocks_other_writers_until_the_commit() {
    let Some(server) = Server::shared() else { return };
    let store = server.open("skew").await;
    store.put("existing", "1").await.unwrap();
    store.put("written", "1").await.unwrap();
    let (blocker, writer) = (server.connect().await.unwrap(), server.connect().await.unwrap());
    blocker.batch_execute("BEGIN; SELECT FROM skew WHERE key = 'written' FOR UPDATE").await.unwrap();
    writer.batch_execute("SET lock_timeout = 1").await.unwrap();
    let write = async {
        let waiting =
            "SELECT count(*) FROM pg_locks WHERE relation = 'skew'::regclass AND locktype = 'tuple'";
        while server.execute(waiting).await != ["1"] {}
        for statement in [
            "INSERT INTO skew (key, value) VALUES ('missing', '1') ON CONFLICT DO NOTHING",
            "UPDATE skew SET value = '2' WHERE key = 'existing'",
            "DELETE FROM skew WHERE key = 'existing'",
        ] {
            let error = writer.batch_execute(statement).await.unwrap_err();
            assert_eq!(error.code(), Some(&SqlState::LOCK_NOT_AVAILABLE), "{statement}");
        }
        blocker.batch_execute("COMMIT").await.unwrap();
    };
    let both = async { tokio::join!(store.transaction(write_after_reads), write).0 };
    tokio::time::timeout(Duration::from_secs(90), both).await.unwrap().unwrap();
    assert_eq!(server.execute("SELECT key || value FROM skew ORDER BY key").await, ["existing1", "written2"]);
}

#[tokio::test]
async fn condition_notifies_no_watch() {
    let Some(server) = Server::shared() else { return };
    let store = server.open("quiet&notify=true").await;
    // The trigger would send a notification, which could arrive after the watches have started.
    server.execute(
        "ALTER TABLE quiet DISABLE TRIGGER notify; INSERT INTO quiet (key, value) VALUES ('existing', '1');
         ALTER TABLE quiet ENABLE TRIGGER notify",
    ).await;
    let watch =
        async |key| store.adapter().watch(&WatchScope::Key(Key::new(key).unwrap())).await.unwrap().unwrap();
    let (mut existing, mut missing, mut written) =
        (watch("existing").await, watch("missing").await, watch("written").await);
    store.transaction(write_after_reads).await.unwrap();
    // Notifications arrive in the order of the batch.
    written.next().await.unwrap();
    assert_eq!((existing.next().now_or_never(), missing.next().now_or_never()), (None, None));
}
