//! The files on disk, changes by other programs, and system limits.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::{
    fs,
    os::unix::fs::{PermissionsExt, symlink},
    path::Path,
    sync::{Arc, Mutex},
    time::{Duration, SystemTime},
};

use leasehold_core::{Clock, ErrorKind, Key, Operation, Store, SystemClock};
use leasehold_fs::Fs;
use leasehold_testkit::{text, with_wall_time};
use tempfile::TempDir;

fn directory() -> TempDir {
    tempfile::tempdir().unwrap()
}

async fn open(path: &Path) -> Store {
    Store::new(Fs::open(path).create(true).durable(false).await.unwrap())
}

fn file_names(path: &Path) -> Vec<String> {
    let mut names: Vec<_> =
        fs::read_dir(path).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.retain(|name| name != ".leasehold");
    names.sort();
    names
}

#[tokio::test]
async fn values_are_plain_files() {
    let root = directory();
    let store = open(root.path()).await;
    store.put("readme.txt", "hello").await.unwrap();
    store.put("photos/2024/cat.jpg", "meow").await.unwrap();
    store.put("photos", "an index").await.unwrap();
    assert_eq!(fs::read_to_string(root.path().join("readme.txt")).unwrap(), "hello");
    assert_eq!(fs::read_to_string(root.path().join("photos%/2024%/cat.jpg")).unwrap(), "meow");
    assert_eq!(fs::read_to_string(root.path().join("photos")).unwrap(), "an index");
}

#[tokio::test]
async fn manual_edit_changes_version() {
    let root = directory();
    let store = open(root.path()).await;
    let version = store.put("a", "1").await.unwrap();
    fs::write(root.path().join("a"), "by hand").unwrap();
    assert_eq!(text(&store, "a").await.as_deref(), Some("by hand"));
    assert!(store.put("a", "2").if_match(version).await.unwrap_err().is_conflict());
    let version = store.head("a").await.unwrap().unwrap().version;
    store.put("a", "2").if_match(version).await.unwrap();
}

#[tokio::test]
async fn delete_removes_empty_directories() {
    let root = directory();
    let store = open(root.path()).await;
    store.put("a/b/c", "1").await.unwrap();
    store.put("a/d", "2").await.unwrap();
    store.delete("a/b/c").await.unwrap();
    assert_eq!(file_names(&root.path().join("a%")), ["d"]);
    store.delete("a/d").await.unwrap();
    assert_eq!(file_names(root.path()), [""; 0]);
}

#[tokio::test]
async fn concurrent_puts_and_deletes_in_one_directory_succeed() {
    for durable in [false, true] {
        let root = directory();
        let open =
            || async { Store::new(Fs::open(root.path()).create(true).durable(durable).await.unwrap()) };
        let churn = |store: Store, key: &'static str| async move {
            for _ in 0..300 {
                store.put(key, "x").await.unwrap();
                store.delete(key).await.unwrap();
            }
        };
        let (one, two) = (open().await, open().await);
        tokio::join!(churn(one.clone(), "d/e/one"), churn(two, "d/e/two"), churn(one, "d/e/one"));
        assert_eq!(file_names(root.path()), [""; 0]);
    }
}

#[tokio::test]
async fn symbolic_link_is_not_followed() {
    let (root, outside) = (directory(), directory());
    fs::write(outside.path().join("secret"), "s").unwrap();
    let store = open(root.path()).await;
    symlink(outside.path(), root.path().join("out%")).unwrap();
    symlink(outside.path().join("secret"), root.path().join("link")).unwrap();
    for key in ["out/secret", "link"] {
        assert_eq!(store.get(key).await.unwrap_err().kind(), ErrorKind::Corrupt, "{key}");
        assert_eq!(store.head(key).await.unwrap_err().kind(), ErrorKind::Corrupt, "{key}");
        assert_eq!(store.put(key, "x").await.unwrap_err().kind(), ErrorKind::Corrupt, "{key}");
        assert_eq!(store.put(key, "x").if_absent().await.unwrap_err().kind(), ErrorKind::Corrupt, "{key}");
        assert_eq!(store.delete(key).await.unwrap_err().kind(), ErrorKind::Corrupt, "{key}");
        assert_eq!(store.increment(key, 1).await.unwrap_err().kind(), ErrorKind::Corrupt, "{key}");
    }
    assert_eq!(store.put("out/new", "x").await.unwrap_err().kind(), ErrorKind::Corrupt);
    assert_eq!(file_names(outside.path()), ["secret"]);
    assert_eq!(fs::read_to_string(outside.path().join("secret")).unwrap(), "s");
}

#[tokio::test]
async fn list_that_reaches_a_linked_folder_fails() {
    let (root, outside) = (directory(), directory());
    let store = open(root.path()).await;
    for key in ["notes/a", "photos/2026/a"] {
        store.put(key, "1").await.unwrap();
    }
    fs::rename(root.path().join("photos%"), outside.path().join("moved")).unwrap();
    symlink(outside.path().join("moved"), root.path().join("photos%")).unwrap();
    for prefix in ["", "photos", "photos/", "photos/2026/"] {
        let error = store.list(prefix).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Corrupt, "{prefix}");
        assert!(error.message().contains("photos%"), "{error}");
    }
    assert_eq!(store.list("notes").await.unwrap().len(), 1);
    assert!(store.list("missing/").await.unwrap().is_empty());
}

#[tokio::test]
async fn store_behind_a_linked_root_is_listed() {
    let (root, outside) = (directory(), directory());
    symlink(root.path(), outside.path().join("link")).unwrap();
    let store = open(&outside.path().join("link")).await;
    store.put("photos/a", "1").await.unwrap();
    assert_eq!(store.list("photos/").await.unwrap().len(), 1);
}

#[tokio::test]
async fn empty_directory_becomes_private_unless_shared() {
    let cases = [
        (0o755, "", 0o700),
        (0o2755, "", 0o2700),
        (0o750, "", 0o750),
        (0o755, "lost+found", 0o700),
        (0o775, "", 0o775),
        (0o755, "photos%", 0o755),
    ];
    for (before, content, after) in cases {
        let root = directory();
        let mode = || fs::metadata(root.path()).unwrap().permissions().mode() & 0o2777;
        fs::create_dir_all(root.path().join(content)).unwrap();
        fs::set_permissions(root.path(), fs::Permissions::from_mode(before)).unwrap();
        Fs::open(root.path()).await.unwrap_err();
        assert_eq!(mode(), before);
        open(root.path()).await;
        assert_eq!(mode(), after, "{before:o} with {content:?}");
        // The owner can open a store to readers afterwards.
        fs::set_permissions(root.path(), fs::Permissions::from_mode(0o750)).unwrap();
        open(root.path()).await;
        assert_eq!(mode(), 0o750);
    }
}

#[tokio::test]
async fn disk_that_ignores_case_opens_only_folded_stores() {
    for (encoding, expected) in [("plain", Some(ErrorKind::InvalidInput)), ("folded", None)] {
        let root = directory();
        open(root.path()).await;
        let format = format!(r#"{{"format":1,"stripes":64,"path_encoding":"{encoding}"}}"#);
        fs::write(root.path().join(".leasehold/format"), format).unwrap();
        // Such a disk also finds the directory under this name. Few kernels can mount one.
        fs::create_dir_all(root.path().join(".LEASEHOLD")).unwrap();
        assert_eq!(Fs::open(root.path()).create(true).await.err().map(|error| error.kind()), expected);
    }
}

#[tokio::test]
async fn foreign_files_are_reported_and_not_changed() {
    let root = directory();
    let store = open(root.path()).await;
    fs::create_dir(root.path().join("value")).unwrap();
    fs::write(root.path().join("folder%"), "a file").unwrap();
    let directory_error = store.get("value").await.unwrap_err();
    assert_eq!(directory_error.kind(), ErrorKind::Corrupt);
    assert!(
        directory_error.to_string().contains("found a directory where a value should be"),
        "{directory_error}"
    );
    assert_eq!(store.put("value", "x").await.unwrap_err().kind(), ErrorKind::Corrupt);
    let file_error = store.put("folder/x", "x").await.unwrap_err();
    assert!(file_error.to_string().contains("found a file where a directory"), "{file_error}");
    assert!(store.list("").await.unwrap().is_empty());
    assert_eq!(fs::read_to_string(root.path().join("folder%")).unwrap(), "a file");
    assert!(root.path().join("value").is_dir());
}

#[tokio::test]
async fn open_missing_directory_or_file_fails() {
    let root = directory();
    let missing = Fs::open(root.path().join("no/where")).create(true).await.unwrap_err();
    assert_eq!(missing.kind(), ErrorKind::InvalidInput);
    assert!(missing.to_string().contains("parent directory does not exist"), "{missing}");
    let missing = Fs::open(root.path().join("nowhere")).await.unwrap_err();
    assert_eq!(missing.kind(), ErrorKind::StoreNotFound);
    assert!(missing.to_string().contains("no such directory"), "{missing}");
    fs::create_dir(root.path().join("empty")).unwrap();
    let missing = Fs::open(root.path().join("empty")).await.unwrap_err();
    assert_eq!(missing.kind(), ErrorKind::StoreNotFound);
    assert_eq!(fs::read_dir(root.path().join("empty")).unwrap().count(), 0);
    fs::write(root.path().join("file"), "").unwrap();
    let file = Fs::open(root.path().join("file")).create(true).await.unwrap_err();
    assert!(file.to_string().contains("a store needs a directory"), "{file}");
}

#[tokio::test]
async fn open_unreadable_directory_is_denied() {
    use std::os::unix::fs::PermissionsExt;
    leasehold_testkit::obey_file_modes();
    let root = directory();
    let path = root.path().join("store");
    open(&path).await.put("a", "1").await.unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o000)).unwrap();
    let denied = Fs::open(&path).create(true).await.unwrap_err();
    assert_eq!(denied.kind(), ErrorKind::PermissionDenied);
    assert!(denied.to_string().contains("check the directory's owner and mode"), "{denied}");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    assert_eq!(text(&open(&path).await, "a").await.as_deref(), Some("1"));
}

#[tokio::test]
async fn open_unknown_format_fails_and_changes_nothing() {
    let root = directory();
    fs::create_dir(root.path().join(".leasehold")).unwrap();
    let format = root.path().join(".leasehold/format");
    for (content, message) in [
        (r#"{"format":9}"#, "format 9"),
        ("garbage", "not the description of a store"),
        ("", "not the description"),
    ] {
        fs::write(&format, content).unwrap();
        let error = Fs::open(root.path()).create(true).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Corrupt);
        assert!(error.to_string().contains(message), "{error}");
        assert_eq!(fs::read_to_string(&format).unwrap(), content);
    }
}

#[tokio::test]
async fn removed_store_returns_unavailable() {
    let root = directory();
    let path = root.path().join("store");
    let store = open(&path).await;
    store.put("a", "1").await.unwrap();
    store.put("d/a", "1").await.unwrap();
    fs::remove_dir_all(&path).unwrap();
    assert_all_calls_fail(&store).await;
    fs::create_dir(&path).unwrap();
    assert_all_calls_fail(&store).await;
}

/// New processes use the new directory, so this one must not renew its leases in the old one.
#[tokio::test]
async fn replaced_store_returns_unavailable() {
    let root = directory();
    let path = root.path().join("store");
    let store = open(&path).await;
    fs::rename(&path, root.path().join("old")).unwrap();
    store.put("a", "no other store exists yet").await.unwrap();
    open(&path).await;
    // The path is checked again after this time.
    SystemClock.sleep(Duration::from_millis(101)).await;
    assert_all_calls_fail(&store).await;
}

async fn assert_all_calls_fail(store: &Store) {
    for key in ["a", "d/a"] {
        let put = Operation::Put(Key::new(key).unwrap(), "2".into(), Default::default());
        for error in [
            store.adapter().batch(vec![put], Default::default()).await.remove(0).unwrap_err(),
            store.get(key).await.unwrap_err(),
            store.head(key).await.unwrap_err(),
            store.put(key, "2").await.unwrap_err(),
            store.put(key, "2").if_absent().await.unwrap_err(),
            store.delete(key).await.unwrap_err(),
            store.increment(key, 1).await.unwrap_err(),
            store.list("").await.unwrap_err(),
        ] {
            assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
            assert!(error.to_string().contains("removed"), "{error}");
            assert!(!error.is_indeterminate(), "{error}");
        }
    }
}

/// Programs that remove old temporary files, such as systemd-tmpfiles, also remove lock files.
#[tokio::test]
async fn removed_internal_files_are_created_again() {
    let root = directory();
    let path = root.path().join(".leasehold");
    let (store, other) = (open(root.path()).await, open(root.path()).await);
    store.put("a", "1").await.unwrap();
    other.put("a", "1").await.unwrap();
    for removed in [path.join("locks"), path.join("stage"), path.clone()] {
        fs::remove_dir_all(removed).unwrap();
        // Both stores have the removed lock file open. They must agree on a new one.
        let count = |store: Store| async move {
            for _ in 0..200 {
                store.increment("n", 1).await.unwrap();
                store.delete("a").await.unwrap();
                store.put("a", "2").if_absent().await.ok();
            }
        };
        let counts = [store.clone(), other.clone()].map(|store| tokio::spawn(count(store)));
        for count in counts {
            count.await.unwrap();
        }
    }
    assert_eq!(text(&store, "n").await.as_deref(), Some("1200"));
}

#[tokio::test]
async fn put_times_out_if_lock_is_not_released() {
    let root = directory();
    let store = Store::new(
        Fs::open(root.path())
            .create(true)
            .durable(false)
            .lock_timeout(Duration::from_millis(20))
            .await
            .unwrap(),
    );
    store.put("a", "1").await.unwrap();
    let locks: Vec<_> = (0..64)
        .map(|number| {
            let path = root.path().join(format!(".leasehold/locks/{number:02x}"));
            let lock = fs::File::options().create(true).append(true).open(path).unwrap();
            lock.lock().unwrap();
            lock
        })
        .collect();
    let error = store.put("a", "2").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Timeout);
    assert!(error.is_retryable() && !error.is_indeterminate(), "{error}");
    assert!(error.to_string().contains(".leasehold/locks/"), "{error}");
    assert_eq!(text(&store, "a").await.as_deref(), Some("1"));
    store.put("created", "without a lock").if_absent().await.unwrap();
    drop(locks);
    store.put("a", "2").await.unwrap();
}

#[tokio::test]
async fn versions_grow_if_clock_stops_or_steps_back() {
    let root = directory();
    let start = SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000);
    let now = Arc::new(Mutex::new(start));
    let wall = now.clone();
    let environment = with_wall_time(move || *wall.lock().unwrap());
    let store =
        Store::new(Fs::open(root.path()).create(true).durable(false).environment(environment).await.unwrap());
    let number = |version: &leasehold_core::Version| {
        u64::from_str_radix(version.as_str().split('-').next().unwrap(), 16).unwrap()
    };
    let mut versions = Vec::new();
    for round in 0..40_u64 {
        *now.lock().unwrap() = start - Duration::from_secs(round / 2);
        let version = match round % 4 {
            0 => store.put("k", "same").await.unwrap(),
            1 => store
                .put("k", "same")
                .if_match(store.head("k").await.unwrap().unwrap().version)
                .await
                .unwrap(),
            2 => {
                store.delete("k").await.unwrap();
                store.put("k", "same").if_absent().await.unwrap()
            }
            _ => {
                store.delete("k").await.unwrap();
                store.increment("k", 1).await.unwrap();
                store.head("k").await.unwrap().unwrap().version
            }
        };
        versions.push(number(&version));
    }
    assert!(versions.is_sorted_by(|earlier, later| earlier < later), "{versions:?}");
}

#[tokio::test]
async fn concurrent_durable_writes_succeed_at_any_depth() {
    let root = directory();
    let store = Store::new(Fs::open(root.path()).create(true).await.unwrap());
    let writers = (0..16).map(|task| {
        let store = store.clone();
        tokio::spawn(async move {
            for round in 0..5 {
                store.put(format!("shared/deep/{task}-{round}"), "x").await.unwrap();
                store.increment("count", 1).await.unwrap();
            }
        })
    });
    for writer in writers.collect::<Vec<_>>() {
        writer.await.unwrap();
    }
    assert_eq!(store.list("shared/").await.unwrap().len(), 80);
    assert_eq!(text(&store, "count").await.as_deref(), Some("80"));
}

#[tokio::test]
async fn next_store_reuses_one_of_few_staging_directories() {
    let root = directory();
    let stage = root.path().join(".leasehold/stage");
    let write = async || {
        let store = open(root.path()).await;
        store.put("a", "1").await.unwrap();
        store
    };
    drop(write().await);
    let first = file_names(&stage);
    assert_eq!(first.len(), 2, "a directory and its lock file");
    drop(write().await);
    assert_eq!(file_names(&stage), first);

    let mut stores = Vec::new();
    for _ in 0..12 {
        stores.push(write().await);
    }
    assert_eq!(file_names(&stage).len(), 2 * 12);
    drop(stores);
    assert_eq!(file_names(&stage).len(), 2 * 8);
    drop(write().await);
    assert_eq!(file_names(&stage).len(), 2);
}

#[tokio::test]
async fn staged_files_of_killed_writer_are_removed() {
    // A directory to which other users have access is not reused.
    for (mode, is_reused) in [(0o700, true), (0o777, false)] {
        let root = directory();
        drop(open(root.path()).await);
        let stage = root.path().join(".leasehold/stage");
        fs::create_dir(stage.join("dead")).unwrap();
        fs::set_permissions(root.path(), fs::Permissions::from_mode(0o700)).unwrap();
        fs::set_permissions(stage.join("dead"), fs::Permissions::from_mode(mode)).unwrap();
        fs::write(stage.join("dead/0"), "half a val").unwrap();
        fs::write(stage.join("dead/1"), "half a val").unwrap();
        fs::write(stage.join("dead.lock"), "").unwrap();
        let store = open(root.path()).await;
        assert!(store.list("").await.unwrap().is_empty());
        store.put("a", "1").await.unwrap();
        assert_eq!(text(&store, "a").await.as_deref(), Some("1"));
        assert!(!stage.join("dead/0").exists() && !stage.join("dead/1").exists());
        assert_eq!([stage.join("dead").exists(), stage.join("dead.lock").exists()], [is_reused; 2]);
    }
}

#[tokio::test]
async fn empty_directory_of_sessions_stays_and_is_not_listed() {
    let root = directory();
    let store = open(root.path()).await;
    for key in ["_locks/.sessions/a", "_locks/other/a"] {
        store.put(Key::new(key).unwrap(), "1").await.unwrap();
        store.delete(key).await.unwrap();
    }
    assert_eq!(file_names(&root.path().join("_locks%")), ["%2Esessions%"]);
    assert!(store.list("").await.unwrap().is_empty());
    assert!(store.list("").delimiter('/').await.unwrap().is_empty());
}

#[tokio::test]
async fn put_over_size_limit_fails() {
    let root = directory();
    let store =
        Store::new(Fs::open(root.path()).create(true).durable(false).max_value_bytes(10).await.unwrap());
    store.put("a", "0123456789").await.unwrap();
    let error = store.put("a", "01234567890").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
    assert_eq!(text(&store, "a").await.as_deref(), Some("0123456789"));
}

#[test]
fn open_without_runtime_fails() {
    let root = directory();
    let opened =
        futures_util::FutureExt::now_or_never(IntoFuture::into_future(Fs::open(root.path()).create(true)));
    let error = opened.unwrap().unwrap_err();
    assert!(error.to_string().contains("Tokio runtime"), "{error}");
}
