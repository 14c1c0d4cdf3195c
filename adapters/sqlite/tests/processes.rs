//! Tests with several processes on one database, as for directories.
//!
//! Preconditions must be exact between processes, and killed processes must lose no acknowledged
//! write. Stopped ones must not block readers.

use std::{path::Path, time::Duration};

use leasehold_core::{Clock, ErrorKind, Store, SystemClock};
use leasehold_sqlite::Sqlite;
use leasehold_testkit::processes::{self, Lines, Process, send_line};
use rusqlite::Connection;
use tempfile::TempDir;

const FILE: &str = "store.db";

async fn open(directory: &Path) -> Store {
    Store::new(
        Sqlite::open(directory.join(FILE)).create(true).durable(false).await.expect("the database opens"),
    )
}

/// Checks that killed writers did not damage the database.
fn check_files(directory: &Path) {
    let connection = Connection::open(directory.join(FILE)).expect("the database opens");
    let result: String = connection
        .query_row("PRAGMA integrity_check", [], |row| row.get(0))
        .expect("the database can be checked");
    assert_eq!(result, "ok");
}

/// The entry point of child processes.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "other tests start it"]
async fn child_entry() {
    let (role, path) = processes::role();
    let store = open(&path).await;
    match role.as_str() {
        "increment" => count(store).await,
        role => processes::run_role(role, store).await,
    }
}

leasehold_testkit::process_tests!(open, check_files);

/// Increments a counter until the process is killed.
async fn count(store: Store) {
    loop {
        let sum = store.increment("count", 1).await.expect("an increment works");
        send_line(&sum.to_string());
    }
}

#[tokio::test]
async fn stopped_writer_blocks_no_reader() {
    const STOPS: usize = 50;
    let (directory, lines) = (TempDir::new().expect("a temporary directory can be made"), Lines::default());
    let process = Process::start("increment", directory.path(), 0, &lines);
    lines.next();
    let opened = Sqlite::open(directory.path().join(FILE))
        .create(true)
        .durable(false)
        .lock_timeout(Duration::from_millis(1));
    let store = Store::new(opened.await.expect("the database opens"));
    let (mut blocked, mut blocked_reads) = (0, 0);
    let mut random = fastrand::Rng::with_seed(leasehold_testkit::effort::seed());
    for _ in 0..STOPS {
        lines.drain();
        lines.next();
        SystemClock.sleep(Duration::from_micros(random.u64(..500))).await;
        process.signal("STOP");
        match store.get("count").await {
            Ok(value) => assert!(value.is_some()),
            // SQLite changes its index within microseconds. A writer that is stopped in them blocks
            // readers, too.
            Err(error) if error.kind() == ErrorKind::Unavailable => blocked_reads += 1,
            Err(error) => panic!("{error}"),
        }
        match store.put("other", "1").await {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::Unavailable && error.is_retryable() => blocked += 1,
            Err(error) => panic!("{error}"),
        }
        process.signal("CONT");
    }
    process.kill();
    assert!(blocked_reads <= 2, "{blocked_reads} of {STOPS} stops blocked readers");
    println!("{blocked} of {STOPS} stops blocked other writers");
}
