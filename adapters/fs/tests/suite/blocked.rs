//! Writes while other processes hold lock files and do not continue, because they are stopped.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::{
    collections::BTreeSet,
    fs::{self, File},
    ops::Range,
    path::Path,
    sync::mpsc,
    time::Duration,
};

use futures_util::future::join_all;
use leasehold_core::{Capability, Store};
use leasehold_fs::Fs;
use tempfile::TempDir;

/// The numbers of the lock files of ordinary keys.
const KEYS: Range<usize> = 0..64;
/// The numbers of the lock files with which increments take turns.
const TURNS: Range<usize> = 128..192;

fn directory() -> TempDir {
    // The target directory is on a disk. On an in-memory filesystem nothing would be synced.
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

/// Opens a store whose writes wait much longer for a lock than any step of a test takes.
async fn open(root: &Path) -> Store {
    Store::new(Fs::open(root).create(true).lock_timeout(Duration::from_secs(60)).await.unwrap())
}

fn hold_lock_files(root: &Path, numbers: Range<usize>) -> Vec<File> {
    let hold = |number| {
        let path = root.join(format!(".leasehold/locks/{number:02x}"));
        let file = File::options().create(true).append(true).open(path).unwrap();
        file.lock().unwrap();
        file
    };
    numbers.map(hold).collect()
}

#[tokio::test]
async fn blocked_writes_of_values_do_not_block_records() {
    let root = directory();
    let store = open(root.path()).await;
    let version = store.put(leasehold_core::Key::new("_locks/held").unwrap(), "1").await.unwrap();
    let held = hold_lock_files(root.path(), KEYS);
    let blocked = (0..200).map(|number| {
        let store = store.clone();
        async move { store.put(format!("key-{number}"), "x").await }
    });
    let blocked = tokio::spawn(join_all(blocked.collect::<Vec<_>>()));
    // After this, the writes have all permits that they can get.
    tokio::task::yield_now().await;
    let version =
        store.put(leasehold_core::Key::new("_locks/held").unwrap(), "2").if_match(version).await.unwrap();
    store.put("_locks/.sessions/new", "1").if_absent().await.unwrap();
    store.put(leasehold_core::Key::new("namespace/_cluster/member").unwrap(), "1").await.unwrap();
    store.delete("_locks/held").if_match(version).await.unwrap();
    assert!(!blocked.is_finished());
    drop(held);
    assert!(blocked.await.unwrap().iter().all(Result::is_ok));
}

#[tokio::test(flavor = "multi_thread")]
async fn increments_without_turns_are_exact() {
    let root = directory();
    let stores = [open(root.path()).await, open(root.path()).await, open(root.path()).await];
    stores[0].increment("count", 0).await.unwrap();
    let _held = hold_lock_files(root.path(), TURNS);
    let tasks = (0..12).map(|task| {
        let store = stores[task % stores.len()].clone();
        tokio::spawn(async move {
            let mut sums = Vec::new();
            for _ in 0..5 {
                sums.push(store.increment("count", 1).await.unwrap());
            }
            sums
        })
    });
    let sums = join_all(tasks.collect::<Vec<_>>()).await.into_iter().flat_map(Result::unwrap);
    assert_eq!(sums.collect::<BTreeSet<i64>>(), (1..=60).collect());
}

#[test]
fn runtime_shuts_down_while_writes_wait_for_a_lock() {
    let root = directory();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let store = runtime.block_on(open(root.path()));
    if !store.capabilities().supports(Capability::Durable) {
        leasehold_testkit::skip("disk", "use a target directory that is not in memory");
        return;
    }
    runtime.block_on(store.put("key", "1").into_future()).unwrap();
    let _held = hold_lock_files(root.path(), KEYS);
    for _ in 0..4 {
        let store = store.clone();
        runtime.spawn(async move { tokio::join!(store.put("key", "2"), store.delete("key")) });
    }
    // A put has a staged file while it waits for the lock.
    while staged_files(root.path()) == 0 {
        std::thread::yield_now();
    }
    let (sender, ended) = mpsc::channel();
    std::thread::spawn(move || {
        drop(runtime);
        sender.send(()).unwrap();
    });
    ended.recv_timeout(Duration::from_secs(60)).expect("the runtime waits for the lock");
    assert_eq!(fs::read(root.path().join("key")).unwrap(), b"1");
}

fn staged_files(root: &Path) -> usize {
    let directories = fs::read_dir(root.join(".leasehold/stage")).unwrap().map(|entry| entry.unwrap().path());
    directories.filter(|path| path.is_dir()).map(|path| fs::read_dir(path).unwrap().count()).sum()
}
