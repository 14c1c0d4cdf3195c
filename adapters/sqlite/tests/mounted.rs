//! A database on a full, read-only or remote filesystem. The tests are skipped with a notice if the
//! user may not mount one.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::{fs::File, future::IntoFuture, io::Write, path::Path, process::Command};

use leasehold_core::{ErrorKind, Store};
use leasehold_sqlite::Sqlite;
use leasehold_testkit::{Mounted, text};
use tokio::task::JoinSet;

async fn open(directory: &Path) -> Store {
    Store::new(Sqlite::open(directory.join("store.db")).create(true).await.unwrap())
}

#[tokio::test]
async fn put_on_full_filesystem_fails_and_keeps_old_value() {
    let Some(mounted) = Mounted::new("tmpfs", "size=1m") else { return };
    let store = open(mounted.path()).await;
    store.put("kept", "before").await.unwrap();
    let large = vec![7_u8; 4 << 20];
    for error in [
        store.put("kept", large.clone()).await.unwrap_err(),
        store.put("new", large).if_absent().await.unwrap_err(),
    ] {
        assert_eq!(error.kind(), ErrorKind::StorageFull, "{error}");
        assert!(!error.is_indeterminate(), "{error}");
    }
    // The log keeps the space of the failed writes, and uses it again.
    store.put("kept", "after").await.unwrap();
    assert_eq!(text(&store, "kept").await.as_deref(), Some("after"));
    assert_eq!(text(&store, "new").await, None);
}

#[tokio::test]
async fn write_that_does_not_fit_affects_no_other() {
    let Some(mounted) = Mounted::new("tmpfs", "size=2m") else { return };
    let store = open(mounted.path()).await;
    for _ in 0..20 {
        // Writes that wait at the same time share a transaction.
        let small = || store.put("small", "1").into_future();
        let large = store.put("large", vec![7; 4 << 20]).into_future();
        let (first, large, last) = tokio::join!(small(), large, small());
        assert_eq!(large.unwrap_err().kind(), ErrorKind::StorageFull);
        first.and(last).unwrap();
    }
}

/// Fills the disk while many writers share transactions. The database must contain exactly the
/// acknowledged writes, also after it is opened again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_on_full_filesystem_are_applied_or_rejected() {
    let Some(mounted) = Mounted::new("tmpfs", "size=2m") else { return };
    let store = open(mounted.path()).await;
    let mut writers = JoinSet::new();
    for writer in 0..16 {
        let store = store.clone();
        writers.spawn(async move {
            let mut acknowledged = Vec::new();
            let mut rejected = 0;
            for number in 0..100 {
                let key = format!("{writer}/{number}");
                match store.put(key.as_str(), vec![b'x'; 1000 + 100 * number]).if_absent().await {
                    Ok(_) => acknowledged.push(key),
                    Err(error) if error.kind() == ErrorKind::StorageFull => {
                        assert!(!error.is_indeterminate(), "{error}");
                        rejected += 1;
                    }
                    Err(error) => panic!("{error}"),
                }
            }
            (acknowledged, rejected)
        });
    }
    let (acknowledged, rejected): (Vec<_>, Vec<_>) = writers.join_all().await.into_iter().unzip();
    let mut acknowledged = acknowledged.concat();
    acknowledged.sort();
    assert!(!acknowledged.is_empty() && rejected.iter().sum::<i32>() > 0, "the disk was not filled");
    for store in [store, open(mounted.path()).await] {
        let stored: Vec<String> =
            store.list("").await.unwrap().iter().map(|entry| entry.key.to_string()).collect();
        assert_eq!(stored, acknowledged);
    }
}

#[tokio::test]
async fn file_that_cannot_be_created_is_reported() {
    let Some(mounted) = Mounted::new("tmpfs", "size=64k") else { return };
    let mut filler = File::create(mounted.path().join("filler")).unwrap();
    while filler.write_all(&[7; 4096]).is_ok() {}
    let error = Sqlite::open(mounted.path().join("store.db")).create(true).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::StorageFull, "{error}");
}

#[tokio::test]
async fn read_only_filesystem_is_read_until_the_database_changes() {
    let Some(mounted) = Mounted::new("tmpfs", "size=1m") else { return };
    open(mounted.path()).await.put("a", "1").await.unwrap();
    // The next write must not have the same time.
    File::open(mounted.path().join("store.db")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    mounted.remount("ro");
    let store = open(mounted.path()).await;
    assert_eq!(text(&store, "a").await.as_deref(), Some("1"));
    assert_eq!(store.put("a", "2").await.unwrap_err().kind(), ErrorKind::PermissionDenied);

    mounted.remount("rw");
    let writer = open(mounted.path()).await;
    writer.put("a", "2").await.unwrap();
    assert_eq!(store.get("a").await.unwrap_err().kind(), ErrorKind::Unavailable);
    drop(writer);
    assert_eq!(store.get("a").await.unwrap_err().kind(), ErrorKind::Unavailable);
}

#[tokio::test]
async fn open_file_that_is_mounted_alone_fails() {
    let Some(mounted) = Mounted::new("tmpfs", "size=1m") else { return };
    drop(open(mounted.path()).await);
    let alone = mounted.path().join("in a container.db");
    File::create(&alone).unwrap();
    let mut mount = Command::new("mount");
    assert!(mount.arg("--bind").arg(mounted.path().join("store.db")).arg(&alone).status().unwrap().success());
    let error = Sqlite::open(&alone).create(true).single_host(true).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
    assert!(error.to_string().contains("mount the directory"), "{error}");
}
