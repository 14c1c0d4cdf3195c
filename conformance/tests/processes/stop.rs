//! A stopped writer blocks no record of a lease, and rarely another key.

use std::{path::Path, time::Duration};

use leasehold_core::{Clock, ErrorKind, Store, SystemClock};
use leasehold_fs::Fs;
use leasehold_testkit::processes::{Lines, Process, send_line};

const STOPS: usize = 60;

/// Increments a counter until the process is killed. Each increment is synced.
pub(crate) async fn child(path: &Path) {
    let store = Store::new(Fs::open(path).create(true).await.expect("the directory opens"));
    loop {
        let count = store.increment("count", 1).await.expect("an increment works");
        send_line(&count.to_string());
    }
}

#[tokio::test]
async fn stopped_writer_blocks_no_record_and_few_keys() {
    // The target directory is on a disk. On an in-memory filesystem nothing would be synced.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory can be made");
    let lines = Lines::default();
    let process = Process::start("increment", directory.path(), 0, &lines);
    lines.next();
    // No other process writes while the first one is stopped. So a lock that is not free at once
    // stays held.
    let opened =
        Fs::open(directory.path()).create(true).durable(false).lock_timeout(Duration::from_millis(1)).await;
    let store = Store::new(opened.expect("the directory opens"));
    let mut lease =
        store.put(leasehold_core::Key::new("_locks/lease").unwrap(), "0").await.expect("a put works");
    let (mut blocked, mut random) = (0, fastrand::Rng::with_seed(leasehold_testkit::effort::seed()));
    for round in 0..STOPS {
        lines.drain();
        lines.next();
        SystemClock.sleep(Duration::from_micros(random.u64(..5_000))).await;
        process.signal("STOP");
        let takeover = store
            .put(leasehold_core::Key::new("_locks/lease").unwrap(), round.to_string())
            .if_match(lease)
            .await;
        lease = takeover.expect("the lease can be taken over");
        // Needs the same lock file as the increments.
        match store.put("count", "0").await {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::Timeout => blocked += 1,
            Err(error) => panic!("{error}"),
        }
        process.signal("CONT");
    }
    process.kill();
    println!("{blocked} of {STOPS} stops blocked a key");
    // A process can be stopped between the two system calls that it makes under a lock. If it
    // synced there, half of the stops would block a key.
    assert!(blocked <= STOPS / 4, "{blocked} of {STOPS} stops blocked a key");
}
