//! A store on a full, read-only or remote filesystem, or on one that loses power. The tests are
//! skipped with a notice if the user may not mount one.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::{fs::File, io::Write, path::Path};

use leasehold_core::{ErrorKind, Store};
use leasehold_fs::Fs;
use leasehold_testkit::{Mounted, text};

async fn open(path: &Path) -> Store {
    Store::new(Fs::open(path).create(true).durable(false).await.unwrap())
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn acknowledged_write_survives_a_power_failure() {
    use leasehold_core::BoxFuture;

    let Some(disk) = Mounted::ext4(4096) else { return };
    let path = disk.path().join("store");
    // Any later sync would also commit the write, so each one gets its own failure.
    let after_failure = async |write: &dyn Fn(&Store) -> BoxFuture<'_, ()>| {
        let store = Store::new(Fs::open(&path).create(true).await.unwrap());
        write(&store).await;
        disk.cut_power();
        drop(store);
        disk.restore_power();
        text(&open(&path).await, "a/k").await
    };
    let create = after_failure(&|store| Box::pin(async { _ = store.put("a/k", "1").await.unwrap() }));
    assert_eq!(create.await.as_deref(), Some("1"));
    let replace = after_failure(&|store| Box::pin(async { _ = store.put("a/k", "2").await.unwrap() }));
    assert_eq!(replace.await.as_deref(), Some("2"));
    let increment = after_failure(&|store| Box::pin(async { _ = store.increment("a/k", 1).await.unwrap() }));
    assert_eq!(increment.await.as_deref(), Some("3"));
    let batch = after_failure(&|store| {
        Box::pin(async {
            assert!(store.put_many([("a/k", "4"), ("a/l", "")]).await.iter().all(Result::is_ok))
        })
    });
    assert_eq!(batch.await.as_deref(), Some("4"));
    assert_eq!(after_failure(&|store| Box::pin(async { store.delete("a/k").await.unwrap() })).await, None);
}

#[tokio::test]
async fn put_on_full_filesystem_fails_and_keeps_old_value() {
    let Some(mounted) = Mounted::new("tmpfs", "size=1m") else { return };
    let store = open(mounted.path()).await;
    store.put("kept", "before").await.unwrap();
    let version = store.put("small", "s").await.unwrap();
    let large = vec![7_u8; 4 << 20];
    for error in [
        store.put("kept", large.clone()).await.unwrap_err(),
        store.put("new", large.clone()).if_absent().await.unwrap_err(),
        store.put("small", large).if_match(version).await.unwrap_err(),
    ] {
        assert_eq!(error.kind(), ErrorKind::StorageFull, "{error}");
        assert!(!error.is_indeterminate(), "{error}");
        assert!(error.to_string().contains("free some"), "{error}");
    }
    assert_eq!(text(&store, "kept").await.as_deref(), Some("before"));
    assert_eq!(text(&store, "new").await, None);
    store.put("kept", "after").await.unwrap();
}

#[tokio::test]
async fn read_only_filesystem_allows_reads_and_refuses_writes() {
    let Some(mounted) = Mounted::new("tmpfs", "size=1m") else { return };
    open(mounted.path()).await.put("a/b", "1").await.unwrap();
    mounted.remount("ro");
    let store = open(mounted.path()).await;
    assert_eq!(text(&store, "a/b").await.as_deref(), Some("1"));
    assert_eq!(store.list("").await.unwrap().len(), 1);
    for error in [
        store.put("a/b", "2").await.unwrap_err(),
        store.put("new", "2").if_absent().await.unwrap_err(),
        store.increment("n", 1).await.unwrap_err(),
        store.delete("a/b").await.unwrap_err(),
    ] {
        assert_eq!(error.kind(), ErrorKind::PermissionDenied, "{error}");
        assert!(error.to_string().contains("read-only"), "{error}");
    }
}

#[tokio::test]
async fn delete_on_full_filesystem_succeeds() {
    let Some(mounted) = Mounted::new("tmpfs", "size=1m") else { return };
    let store = open(mounted.path()).await;
    let mut written = 0;
    let error = loop {
        match store.put(format!("value-{written}"), vec![7_u8; 4096]).await {
            Ok(_) => written += 1,
            Err(error) => break error,
        }
    };
    assert_eq!(error.kind(), ErrorKind::StorageFull, "{error}");
    for number in 0..written {
        store.delete(format!("value-{number}")).await.unwrap();
    }
    store.put("again", "there is space").await.unwrap();
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn network_filesystem_is_refused_unless_one_host_uses_it() {
    let Some(mounted) = leasehold_testkit::fuse::mount() else { return };
    let error = Fs::open(mounted.path()).create(true).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
    assert!(error.to_string().contains("(FUSE)") && error.to_string().contains("single_host"), "{error}");
    // The filesystem of this test has no files, so the next step fails.
    let error = Fs::open(mounted.path()).create(true).single_host(true).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
}

/// Appends to `file` until the filesystem is full.
fn use_free_space(file: &mut File) {
    for size in [64 << 10, 1] {
        while file.write_all(&vec![7; size]).is_ok() {}
    }
    // This frees the space of files that were deleted a moment ago.
    let _ = file.sync_all();
}

#[tokio::test]
async fn records_are_written_on_full_filesystem() {
    for mounted in [Mounted::new("tmpfs", "size=1m"), Mounted::ext4(4096)].into_iter().flatten() {
        let store = Store::new(Fs::open(mounted.path()).create(true).await.unwrap());
        let mut version = store.put(leasehold_core::Key::new("_locks/held").unwrap(), "0").await.unwrap();
        let mut acknowledged = 0;
        let mut other_program = File::create(mounted.path().join("filler")).unwrap();
        for round in 1..=40 {
            use_free_space(&mut other_program);
            let error = loop {
                match store.put(format!("value-{acknowledged}"), "x").await {
                    Ok(_) => acknowledged += 1,
                    Err(error) => break error,
                }
            };
            assert_eq!(error.kind(), ErrorKind::StorageFull, "{error}");
            let renewal = store
                .put(leasehold_core::Key::new("_locks/held").unwrap(), round.to_string())
                .if_match(version);
            version = renewal.await.unwrap_or_else(|error| panic!("round {round}: {error}"));
        }
        // Another process acquires a lock now.
        let other_store = Store::new(Fs::open(mounted.path()).create(true).await.unwrap());
        other_store.put("_locks/.sessions/new", "1").if_absent().await.unwrap();
        assert_eq!(text(&store, "_locks/held").await.as_deref(), Some("40"));
        for number in 0..acknowledged {
            assert_eq!(text(&store, &format!("value-{number}")).await.as_deref(), Some("x"));
        }
    }
}

#[tokio::test]
async fn reserve_is_refilled_when_there_is_free_space() {
    let Some(mounted) = Mounted::new("tmpfs", "size=1m") else { return };
    let store = open(mounted.path()).await;
    let reserved = || {
        let files = std::fs::read_dir(mounted.path().join(".leasehold/reserve")).unwrap();
        files.map(|file| file.unwrap().metadata().unwrap().len()).sum::<u64>()
    };
    store.put(leasehold_core::Key::new("_locks/first").unwrap(), "1").await.unwrap();
    let complete = reserved();
    assert!(complete > 0);
    let mut other_program = File::create(mounted.path().join("filler")).unwrap();
    use_free_space(&mut other_program);
    store.put(leasehold_core::Key::new("_locks/second").unwrap(), "1").await.unwrap();
    assert!(reserved() < complete);
    // Removing the file would not free its space while a process that another test is starting has
    // it open.
    other_program.set_len(0).unwrap();
    store.put(leasehold_core::Key::new("_locks/second").unwrap(), "2").await.unwrap();
    assert_eq!(reserved(), complete);
}
