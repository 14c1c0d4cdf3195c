//! Tests with several processes on one directory.
//!
//! Preconditions must be exact between processes. Killed processes must not lose acknowledged
//! writes, and stopped ones must not block others.

mod stop;

use std::{fs, path::Path};

use leasehold_core::Store;
use leasehold_fs::Fs;
use leasehold_testkit::processes;

async fn open(path: &Path) -> Store {
    Store::new(Fs::open(path).create(true).durable(false).await.expect("the directory opens"))
}

/// Checks that killed writers left no temporary files.
fn check_files(path: &Path) {
    // Only the two handles of this process may still have a staging directory.
    let staged: Vec<_> = fs::read_dir(path.join(".leasehold/stage"))
        .expect("the staging directory exists")
        .flatten()
        .map(|entry| entry.path())
        .collect();
    let directories = staged.iter().filter(|path| path.is_dir()).count();
    assert!(directories <= 2, "killed writers left {staged:?}");
    for directory in staged.iter().filter(|path| path.is_dir()) {
        assert_eq!(
            fs::read_dir(directory).expect("the path is a directory").count(),
            0,
            "temporary files are left in {directory:?}"
        );
    }
}

/// The entry point of child processes.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "other tests start it"]
async fn child_entry() {
    let (role, path) = processes::role();
    let store = open(&path).await;
    match role.as_str() {
        "increment" => stop::child(&path).await,
        role => processes::run_role(role, store).await,
    }
}

leasehold_testkit::process_tests!(open, check_files);
