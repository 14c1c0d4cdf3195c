//! Regression tests: rare interleavings and unusual files.

use std::{
    collections::HashSet,
    fs,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, UNIX_EPOCH},
};

use futures_util::{StreamExt, stream};
use leasehold_core::{Body, Bytes, ErrorKind, Store};
use leasehold_fs::Fs;
use leasehold_testkit::with_wall_time;

#[tokio::test(flavor = "multi_thread")]
async fn create_with_reused_inode_gets_new_version() {
    let root = tempfile::tempdir().unwrap();
    let still = UNIX_EPOCH + Duration::from_secs(4_000_000_000);
    let other = Store::new(Fs::open(root.path()).create(true).durable(false).await.unwrap());
    let (armed, hooked) = (Arc::new(Mutex::new(false)), other.clone());
    let environment = with_wall_time({
        let armed = armed.clone();
        move || {
            // Deletes the value at the moment when the create chooses its modification time.
            if std::mem::take(&mut *armed.lock().unwrap()) {
                let (hooked, runtime) = (hooked.clone(), tokio::runtime::Handle::current());
                std::thread::spawn(move || runtime.block_on(async { hooked.delete("k").await.unwrap() }))
                    .join()
                    .unwrap();
            }
            still
        }
    });
    let store =
        Store::new(Fs::open(root.path()).create(true).durable(false).environment(environment).await.unwrap());
    let mut versions = HashSet::new();
    for _ in 0..20 {
        assert!(versions.insert(store.put("k", "first").await.unwrap()));
        assert!(versions.insert(store.put("k", "second").await.unwrap()));
        *armed.lock().unwrap() = true;
        // A stream is staged while the key still exists, so it can reuse the inode of "first".
        let body = Body::from_stream(stream::iter([Ok(Bytes::from("third"))]).boxed(), None);
        match store.put("k", body).if_absent().await {
            Ok(version) => assert!(versions.insert(version), "a version was used twice"),
            Err(error) => assert!(error.is_conflict(), "{error}"),
        }
        *armed.lock().unwrap() = false;
    }
}

#[tokio::test]
async fn latest_possible_mtime_does_not_affect_later_values() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::new(Fs::open(root.path()).create(true).durable(false).await.unwrap());
    store.put("k", "1").await.unwrap();
    let file = fs::File::options().write(true).open(root.path().join("k")).unwrap();
    file.set_modified(UNIX_EPOCH + Duration::from_secs(200_000_000_000)).unwrap();
    let before = store.head("k").await.unwrap().unwrap().version;
    match store.put("k", "2").await {
        Ok(version) => assert_ne!(version, before),
        Err(error) => assert_eq!(error.kind(), ErrorKind::Corrupt, "{error}"),
    }
    store.delete("k").await.unwrap();
    let first = store.put("k", "3").if_absent().await.unwrap();
    let second = store.put("k", "4").await.unwrap();
    assert_ne!(first, second);
}

#[tokio::test]
async fn if_match_with_invented_version_conflicts() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::new(Fs::open(root.path()).create(true).await.unwrap());
    store.put("k", "1").await.unwrap();
    for invented in ["ffffffffffffffff-1", "1-1", "", "\"etag\""] {
        let version = leasehold_core::Version::new(invented);
        let streamed = Body::from_stream(stream::iter([Ok(Bytes::from("2"))]).boxed(), None);
        for error in [
            store.put("k", "2").if_match(version.clone()).await.unwrap_err(),
            store.put("k", streamed).if_match(version.clone()).await.unwrap_err(),
            store.put("absent", "2").if_match(version.clone()).await.unwrap_err(),
            store.delete("k").if_match(version).await.unwrap_err(),
        ] {
            assert!(error.is_conflict(), "{invented}: {error}");
        }
    }
}

#[tokio::test]
async fn increment_of_long_value_fails() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::new(Fs::open(root.path()).create(true).durable(false).await.unwrap());
    for text in [format!("5{}important", " ".repeat(63)), format!("{}5", "0".repeat(64))] {
        store.put("n", text.as_str()).await.unwrap();
        assert_eq!(store.increment("n", 1).await.unwrap_err().kind(), ErrorKind::InvalidInput);
        assert_eq!(store.get("n").await.unwrap().unwrap().text().await.unwrap(), text);
    }
}

#[tokio::test]
async fn held_lock_blocks_only_keys_of_its_stripe() {
    let root = tempfile::tempdir().unwrap();
    let open = |timeout| Fs::open(root.path()).create(true).durable(false).lock_timeout(timeout);
    let store = Store::new(open(Duration::from_secs(600)).await.unwrap());
    let other_store = Store::new(open(Duration::from_millis(1)).await.unwrap());
    let large = vec![7_u8; 2 << 20];
    store.put("large", large.clone()).await.unwrap();
    store.put("stuck", "0").await.unwrap();
    // Find the lock file of `stuck`: lock one after the other until a write fails.
    let mut held = None;
    for number in 0..64 {
        let lock = fs::File::open(root.path().join(format!(".leasehold/locks/{number:02x}"))).unwrap();
        lock.lock().unwrap();
        if other_store.put("stuck", "1").await.is_err() {
            held = Some(lock);
            break;
        }
    }
    let held = held.unwrap();
    let mut free = Vec::new();
    for key in (0..40).map(|number| format!("free-{number}")) {
        if other_store.put(key.as_str(), "x").await.is_ok() {
            free.push(key);
        }
    }
    assert!(free.len() >= 20, "most keys are in other stripes: {}", free.len());
    let waiting: Vec<_> = (0..200)
        .map(|_| {
            let store = store.clone();
            tokio::spawn(async move { store.put("stuck", "2").await })
        })
        .collect();
    tokio::task::yield_now().await;
    // This would wait for ten minutes if the blocked writes had taken all permits.
    for key in &free {
        store.put(key, "y").await.unwrap();
    }
    assert_eq!(store.get("large").await.unwrap().unwrap().bytes().await.unwrap(), large);
    drop(held);
    for task in waiting {
        task.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn stream_longer_than_announced_is_not_read_to_its_end() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::new(Fs::open(root.path()).create(true).durable(false).await.unwrap());
    let chunks_read = Arc::new(AtomicUsize::new(0));
    let counter = chunks_read.clone();
    let endless = stream::repeat_with(move || {
        counter.fetch_add(1, Ordering::Relaxed);
        Ok(Bytes::from(vec![7; 1 << 20]))
    });
    let error = store.put("k", Body::from_stream(endless.boxed(), Some(3))).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
    assert!(chunks_read.load(Ordering::Relaxed) <= 2);
    assert!(store.head("k").await.unwrap().is_none());
}

#[tokio::test]
async fn too_deep_segment_directories_are_not_listed() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::new(Fs::open(root.path()).create(true).durable(false).await.unwrap());
    store.put("a", "1").await.unwrap();
    let mut path = root.path().to_owned();
    for _ in 0..60 {
        path.push(format!("{}%%", "x".repeat(50)));
    }
    fs::create_dir_all(&path).unwrap();
    fs::write(path.join("value"), "foreign").unwrap();
    let keys: Vec<_> = store.list("").await.unwrap().into_iter().map(|entry| entry.key.to_string()).collect();
    assert_eq!(keys, ["a"]);
}
