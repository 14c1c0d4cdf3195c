//! The database as other programs see it, and databases that are not a store.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::{
    fs,
    os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread,
    time::Duration,
};

use futures_util::{FutureExt, StreamExt};
use leasehold_core::{Attributes, ErrorKind, Key, OmittedNames, Prefix, Store, WatchScope};
use leasehold_sqlite::Sqlite;
use leasehold_testkit::text;
use rusqlite::Connection;
use tempfile::tempdir;
use tokio::task::JoinSet;

async fn open(path: &Path) -> Store {
    Store::new(Sqlite::open(path).create(true).await.unwrap())
}

#[tokio::test]
async fn increment_removes_the_time_of_the_old_content() {
    let directory = tempdir().unwrap();
    let store = open(&directory.path().join("app.db")).await;
    store.put("n", "1").attributes(Attributes::new().with("mtime", "1").unwrap()).await.unwrap();
    store.increment("n", 1).await.unwrap();
    assert!(store.head("n").await.unwrap().unwrap().attributes.is_empty());
}

#[tokio::test]
async fn other_programs_can_read_the_table() {
    let directory = tempdir().unwrap();
    let path = directory.path().join("app.db");
    let store = open(&path).await;
    let attributes = Attributes::new().with("content-type", "text/plain").unwrap();
    store.put("text", "meow").attributes(attributes).await.unwrap();
    store.put("bytes", &[0xff, 0]).await.unwrap();
    store.increment("count", 42).await.unwrap();
    let connection = Connection::open(&path).unwrap();
    let query = "SELECT group_concat(key || ' ' || typeof(value) || ' ' || quote(value), ', ' ORDER BY key)
                 FROM leasehold";
    let rows: String = connection.query_row(query, [], |row| row.get(0)).unwrap();
    assert_eq!(rows, "bytes blob X'FF00', count text '42', text text 'meow'");
    let query = "SELECT attributes ->> 'content-type', abs(unixepoch() - modified / 1000) <= 60
                 FROM leasehold WHERE key = 'text'";
    let row: (String, bool) = connection.query_row(query, [], |row| Ok((row.get(0)?, row.get(1)?))).unwrap();
    assert_eq!(row, ("text/plain".to_owned(), true));
}

#[tokio::test]
async fn edits_by_other_programs_are_writes() {
    let directory = tempdir().unwrap();
    let path = directory.path().join("app.db");
    let store = open(&path).await;
    let old = store.put("a", "1").await.unwrap();
    let connection = Connection::open(&path).unwrap();
    connection.execute("UPDATE leasehold SET value = 2 WHERE key = 'a'", []).unwrap();
    connection.execute("INSERT INTO leasehold (key, value) VALUES ('b', 'new')", []).unwrap();
    assert_eq!(text(&store, "a").await.unwrap(), "2");
    assert!(store.put("a", "3").if_match(old).await.unwrap_err().is_conflict());
    assert_eq!(store.increment("a", 1).await.unwrap(), 3);
    let edited = store.get("b").await.unwrap().unwrap();
    assert!(edited.metadata.age.unwrap() < Duration::from_secs(60));
    store.put("b", "newer").if_match(edited.metadata.version).await.unwrap();

    connection.execute("INSERT INTO leasehold (key, value) VALUES ('a' || char(10), 'x')", []).unwrap();
    connection.execute("INSERT INTO leasehold (key, value) VALUES (x'00', 'x')", []).unwrap_err();
    let omitted = OmittedNames::default();
    let entries = store.list("").count_omitted(&omitted).await.unwrap();
    assert_eq!(entries.iter().map(|entry| entry.key.as_str()).collect::<Vec<_>>(), ["a", "b"]);
    assert_eq!(omitted.count(), 1);
}

#[tokio::test]
async fn watch_is_notified_of_edits_in_its_scope() {
    let directory = tempdir().unwrap();
    let path = directory.path().join("app.db");
    let store = open(&path).await;
    store.put("a", "1").await.unwrap();
    let watch = async |scope| store.adapter().watch(&scope).await.unwrap().unwrap();
    let mut one = watch(WatchScope::Key(Key::new("a").unwrap())).await;
    let mut all = watch(WatchScope::Prefix(Prefix::default())).await;
    let connection = Connection::open(&path).unwrap();
    // When the last notification arrives, all earlier ones have arrived.
    for value in 0..3 {
        connection
            .execute("INSERT OR REPLACE INTO leasehold (key, value) VALUES ('b', ?1)", [value])
            .unwrap();
        all.next().await.unwrap();
    }
    assert_eq!(one.next().now_or_never(), None);
    connection.execute("UPDATE leasehold SET value = 2 WHERE key = 'a'", []).unwrap();
    one.next().await.unwrap();
    drop(store);
    assert_eq!(one.next().await, None, "the stream ends with the store");
}

#[tokio::test]
async fn open_foreign_file_fails_and_changes_nothing() {
    let directory = tempdir().unwrap();
    let path = directory.path().join("file");
    let refuse = async |kind| {
        let before = fs::read(&path).unwrap();
        let error = Sqlite::open(&path).create(true).await.unwrap_err();
        assert_eq!(error.kind(), kind, "{error}");
        assert!(fs::read(&path).unwrap() == before, "{error}");
    };
    fs::write(&path, "not a database, but long enough to be one: ".repeat(100)).unwrap();
    refuse(ErrorKind::InvalidInput).await;

    for setup in [
        "CREATE TABLE t (a); INSERT INTO t VALUES (1)",
        "PRAGMA journal_mode = WAL; CREATE TABLE t (a); INSERT INTO t VALUES (1)",
        "PRAGMA application_id = 7",
        "CREATE TABLE leasehold (key, version, modified, attributes, value)",
        "PRAGMA encoding = 'UTF-16'; PRAGMA user_version = 0; CREATE TABLE t (a); DROP TABLE t",
    ] {
        // A copy of an open database, which still has a write-ahead log.
        let original = tempdir().unwrap();
        let original_path = original.path().join("file");
        let owner = Connection::open(&original_path).unwrap();
        owner.execute_batch(setup).unwrap();
        fs::copy(&original_path, &path).unwrap();
        let _ = fs::copy(original.path().join("file-wal"), directory.path().join("file-wal"));
        refuse(ErrorKind::InvalidInput).await;
    }

    let path = directory.path().join("newer.db");
    drop(open(&path).await);
    Connection::open(&path).unwrap().pragma_update(None, "user_version", 2).unwrap();
    let error = Sqlite::open(&path).create(true).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Corrupt, "{error}");
    assert!(error.to_string().contains("newer program"), "{error}");
}

#[tokio::test]
async fn open_without_create_needs_a_store() {
    let directory = tempdir().unwrap();
    let path = directory.path().join("app.db");
    let not_found = async || {
        let error = Sqlite::open(&path).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::StoreNotFound, "{error}");
    };
    not_found().await;
    assert!(!path.exists());
    fs::write(&path, "").unwrap();
    not_found().await;
    assert_eq!(fs::metadata(&path).unwrap().len(), 0);
    drop(open(&path).await);
    Sqlite::open(&path).await.unwrap();
    let error = Sqlite::open(directory.path().join("missing/app.db")).create(true).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
}

#[tokio::test]
async fn links_to_the_file_are_followed_or_refused() {
    let directory = tempdir().unwrap();
    let (path, link) = (directory.path().join("app.db"), directory.path().join("link"));
    let store = open(&path).await;
    symlink(&path, &link).unwrap();
    open(&link).await.put("a", "through the link").await.unwrap();
    assert_eq!(text(&store, "a").await.unwrap(), "through the link");
    fs::remove_file(&link).unwrap();
    fs::hard_link(&path, &link).unwrap();
    let error = Sqlite::open(&link).create(true).await.unwrap_err();
    assert!(error.to_string().contains("hard links"), "{error}");
}

#[tokio::test]
async fn new_file_is_private_unless_its_directory_is_shared() {
    let directory = tempdir().unwrap();
    for (directory_mode, file_mode) in [(0o755, 0o600), (0o2775, 0o660)] {
        fs::set_permissions(directory.path(), fs::Permissions::from_mode(directory_mode)).unwrap();
        let path = directory.path().join(format!("{directory_mode:o}"));
        let store = open(&path).await;
        store.put("a", "1").await.unwrap();
        for suffix in ["", "-wal", "-shm"] {
            let file = format!("{}{suffix}", path.display());
            assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, file_mode, "{file}");
        }
    }
}

#[tokio::test]
async fn file_created_by_root_belongs_to_the_owner_of_the_directory() {
    const OWNER: u32 = 12_345;
    let temporary = tempdir().unwrap();
    let directory = temporary.path().join("owned");
    fs::create_dir(&directory).unwrap();
    if chown(&directory, Some(OWNER), None).is_err() {
        leasehold_testkit::skip("root", "run it as root");
        return;
    }
    let store = open(&directory.join("app.db")).await;
    store.put("a", "1").await.unwrap();
    for file in fs::read_dir(&directory).unwrap() {
        assert_eq!(file.unwrap().metadata().unwrap().uid(), OWNER);
    }
}

#[tokio::test]
async fn replaced_file_is_reported() {
    let directory = tempdir().unwrap();
    let path = directory.path().join("app.db");
    let store = open(&path).await;
    store.put("a", "1").await.unwrap();
    fs::rename(&path, directory.path().join("old.db")).unwrap();
    let errors = async || {
        for error in [store.put("a", "2").await.unwrap_err(), store.head("a").await.unwrap_err()] {
            assert!(error.to_string().contains("replaced"), "{error}");
            assert!(!error.is_retryable() && !error.is_indeterminate(), "{error}");
        }
    };
    errors().await;
    fs::write(&path, "").unwrap();
    errors().await;
}

#[tokio::test]
async fn put_while_another_program_writes_fails_after_the_timeout() {
    let directory = tempdir().unwrap();
    let path = directory.path().join("app.db");
    let store =
        Store::new(Sqlite::open(&path).create(true).lock_timeout(Duration::from_millis(50)).await.unwrap());
    store.put("a", "1").await.unwrap();
    let other = Connection::open(&path).unwrap();
    other.execute_batch("BEGIN IMMEDIATE; DELETE FROM leasehold").unwrap();
    let error = store.put("a", "2").if_absent().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    assert!(error.is_retryable(), "{error}");
    assert_eq!(text(&store, "a").await.unwrap(), "1", "a writer blocks no reader");
    other.execute_batch("ROLLBACK").unwrap();
    store.put("a", "2").await.unwrap();
}

#[tokio::test]
async fn log_stays_small_while_reads_overlap() {
    // Takes longer than the time between two writes.
    const READ: &str = "WITH n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 5000)
                        SELECT max(i) FROM n, (SELECT count(*) FROM leasehold)";
    let directory = tempdir().unwrap();
    let path = directory.path().join("app.db");
    // The writer changes the time limit while it empties the log.
    let builder = Sqlite::open(&path).create(true).durable(false).lock_timeout(Duration::MAX);
    let store = Store::new(builder.await.unwrap());
    let readers = [Connection::open(&path).unwrap(), Connection::open(&path).unwrap()];
    let (written, turns) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
    let (stop, last_turn) = (written.clone(), turns.clone());
    // Each read begins before the previous one ends.
    let reading = thread::spawn(move || {
        readers[0].execute_batch(&format!("BEGIN; {READ}")).unwrap();
        for turn in 1.. {
            readers[turn % 2].execute_batch(&format!("BEGIN; {READ}")).unwrap();
            readers[(turn + 1) % 2].execute_batch("COMMIT").unwrap();
            last_turn.store(turn, Ordering::Relaxed);
            if stop.load(Ordering::Relaxed) {
                return;
            }
        }
    });
    let mut largest = 0;
    for number in 0..400_u32 {
        // A reader that is paused keeps the log, and is not what this tests.
        let turn = turns.load(Ordering::Relaxed);
        while number % 10 == 0 && turns.load(Ordering::Relaxed) == turn && !reading.is_finished() {
            thread::yield_now();
        }
        store.put("a", number.to_le_bytes().repeat(64 << 10)).await.unwrap();
        largest = largest.max(fs::metadata(directory.path().join("app.db-wal")).unwrap().len());
    }
    written.store(true, Ordering::Relaxed);
    reading.join().unwrap();
    assert!(largest < 50 << 20, "the log had {largest} bytes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn concurrent_opens_create_one_store() {
    let directory = tempdir().unwrap();
    for round in 0..50 {
        let path = directory.path().join(round.to_string());
        let mut tasks = JoinSet::new();
        for _ in 0..8 {
            let path = path.clone();
            tasks.spawn(async move { open(&path).await.increment("opens", 1).await.unwrap() });
        }
        assert_eq!(tasks.join_all().await.into_iter().max(), Some(8));
    }
}

#[tokio::test]
async fn overwrite_after_a_clock_step_has_a_later_time() {
    let directory = tempdir().unwrap();
    let path = directory.path().join("app.db");
    let store = open(&path).await;
    let time = async || store.head("a").await.unwrap().unwrap().modified.unwrap();
    store.put("a", "old").await.unwrap();
    let step = "UPDATE leasehold SET version = 'ahead', modified = modified + 3600000";
    Connection::open(&path).unwrap().execute(step, []).unwrap();
    let ahead = time().await;
    store.put("a", "new").await.unwrap();
    assert!(time().await > ahead);
}
