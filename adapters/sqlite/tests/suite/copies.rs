//! Copies and dumps of a database.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::{
    fs,
    future::IntoFuture,
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use futures_util::FutureExt;
use leasehold_core::{Attributes, Prefix, Store, WatchScope};
use leasehold_sqlite::Sqlite;
use rusqlite::Connection;
use tempfile::tempdir;

async fn open(path: &Path) -> Store {
    Store::new(Sqlite::open(path).create(true).durable(false).await.unwrap())
}

/// Returns the value of the only key in a copy of the file, without the files beside it.
fn value_in_copy(path: &Path) -> String {
    let directory = tempdir().unwrap();
    let copy = directory.path().join("copy.db");
    // If this process closed the file, SQLite would lose its locks.
    assert!(Command::new("cp").arg(path).arg(&copy).status().unwrap().success());
    Connection::open(copy).unwrap().query_row("SELECT value FROM leasehold", [], |row| row.get(0)).unwrap()
}

/// One test, because `checkpoint_all` would hide a fault from a test on another thread.
#[tokio::test]
async fn file_alone_has_all_writes_after_drop_or_checkpoint() {
    let directory = tempdir().unwrap();
    let path = directory.path().join("app.db");
    for round in 0..20 {
        let store = open(&path).await;
        let _changes = store.adapter().watch(&WatchScope::Prefix(Prefix::default())).await.unwrap();
        store.put("k", round.to_string()).await.unwrap();
        store.head("k").await.unwrap();
        drop(store);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1, "the log is deleted");
        assert_eq!(value_in_copy(&path), round.to_string());
    }

    let other = open(&path).await;
    other.head("k").await.unwrap();
    open(&path).await.put("k", "beside another store").await.unwrap();
    assert_eq!(value_in_copy(&path), "beside another store");

    other.put("k", "still open").await.unwrap();
    Sqlite::checkpoint_all();
    assert_eq!(value_in_copy(&path), "still open");
}

#[tokio::test]
async fn drop_does_not_wait_for_another_writer() {
    let directory = tempdir().unwrap();
    let path = directory.path().join("app.db");
    let store = Store::new(Sqlite::open(&path).create(true).lock_timeout(Duration::MAX).await.unwrap());
    let other = Connection::open(&path).unwrap();
    other.execute_batch("BEGIN IMMEDIATE").unwrap();
    assert!(store.put("k", "abandoned").into_future().now_or_never().is_none());
    drop(store);
    other.execute_batch("COMMIT").unwrap();
    assert!(open(&path).await.head("k").await.unwrap().is_none());
}

#[tokio::test]
async fn dump_restores_to_a_store() {
    let directory = tempdir().unwrap();
    let path = directory.path().join("app.db");
    let store = open(&path).await;
    let attributes = Attributes::new().with("content-type", "text/plain").unwrap();
    let version = store.put("text", "it's\r\ntext").attributes(attributes.clone()).await.unwrap();
    store.put("bytes", &[0xff, 0]).await.unwrap();
    for (number, command) in [".dump", ".dump leasehold"].into_iter().enumerate() {
        let Ok(mut dump) = Command::new("sqlite3").arg(&path).arg(command).stdout(Stdio::piped()).spawn()
        else {
            leasehold_testkit::skip("sqlite3", "install it");
            return;
        };
        let path = directory.path().join(number.to_string());
        let restore = Command::new("sqlite3").arg(&path).stdin(dump.stdout.take().unwrap()).status().unwrap();
        assert!(dump.wait().unwrap().success() && restore.success());

        let restored = Store::new(Sqlite::open(&path).await.unwrap());
        let text = restored.get("text").await.unwrap().unwrap();
        assert_eq!((&text.metadata.version, &text.metadata.attributes), (&version, &attributes));
        assert_eq!(text.text().await.unwrap(), "it's\r\ntext");
        assert_eq!(restored.get("bytes").await.unwrap().unwrap().bytes().await.unwrap()[..], [0xff, 0]);
        Connection::open(&path).unwrap().execute("UPDATE leasehold SET value = 'edited'", []).unwrap();
        assert!(restored.put("text", "new").if_match(version.clone()).await.unwrap_err().is_conflict());
    }
}
