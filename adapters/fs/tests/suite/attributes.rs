//! Attributes on disk: their format, damaged attributes, and filesystems that cannot store them.

#![cfg(any(target_os = "linux", target_vendor = "apple"))]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use futures_util::{StreamExt, stream};
use leasehold_core::{Attributes, Body, Bytes, Capability, ErrorKind, Store};
use leasehold_fs::Fs;
use leasehold_testkit::Mounted;
use rustix::fs::{XattrFlags, getxattr, removexattr, setxattr};

const NAME: &str = if cfg!(target_vendor = "apple") { "leasehold" } else { "user.leasehold" };
const STICKY: u32 = 0o1000;

/// macOS ignores the sticky bit when it creates a file.
const IS_MARKED: bool = cfg!(target_os = "linux");

async fn open(path: &Path) -> Store {
    Store::new(Fs::open(path).create(true).durable(false).await.unwrap())
}

fn page() -> Attributes {
    Attributes::new().with("content-type", "text/html").unwrap().with("author", "ada").unwrap()
}

async fn attributes(store: &Store, key: &str) -> Attributes {
    let head = store.head(key).await.unwrap().unwrap().attributes;
    assert_eq!(store.get(key).await.unwrap().unwrap().metadata.attributes, head);
    head
}

fn is_marked(path: &Path) -> bool {
    fs::metadata(path).unwrap().permissions().mode() & STICKY != 0
}

fn stored(path: &Path) -> Option<String> {
    let mut bytes = [0; 8192];
    let length = getxattr(path, NAME, &mut bytes).ok()?;
    Some(String::from_utf8(bytes[..length].to_vec()).unwrap())
}

#[tokio::test]
async fn attributes_are_stored_as_xattr_lines_and_sticky_bit() {
    let root = tempfile::tempdir().unwrap();
    let (store, path) = (open(root.path()).await, root.path().join("k"));
    assert!(store.capabilities().supports(Capability::Attributes));
    let streamed = || Body::from_stream(stream::iter([Ok(Bytes::from("streamed"))]).boxed(), None);
    for streams in [false, true] {
        store.put("k", "plain").await.unwrap();
        assert_eq!((is_marked(&path), stored(&path)), (false, None));
        let body = if streams { streamed() } else { "whole".into() };
        store.put("k", body).attributes(page()).await.unwrap();
        assert_eq!(is_marked(&path), IS_MARKED);
        assert_eq!(stored(&path).as_deref(), Some("1\nauthor=ada\ncontent-type=text/html\n"));
        assert_eq!(attributes(&store, "k").await, page());
    }
    store.put("n", "1").attributes(page()).await.unwrap();
    store.increment("n", 1).await.unwrap();
    assert_eq!(is_marked(&root.path().join("n")), IS_MARKED);
    assert_eq!(fs::read_to_string(root.path().join("n")).unwrap(), "2");
}

#[tokio::test]
async fn increment_removes_the_time_of_the_old_content() {
    let root = tempfile::tempdir().unwrap();
    let store = open(root.path()).await;
    store.put("n", "1").attributes(page().with("mtime", "1").unwrap()).await.unwrap();
    store.increment("n", 1).await.unwrap();
    assert_eq!(attributes(&store, "n").await, page());
}

#[tokio::test]
async fn copy_without_xattr_has_no_attributes() {
    let root = tempfile::tempdir().unwrap();
    let (store, path) = (open(root.path()).await, root.path().join("n"));
    store.put("n", "1").attributes(page()).await.unwrap();
    removexattr(&path, NAME).unwrap();
    assert_eq!(is_marked(&path), IS_MARKED);
    assert!(attributes(&store, "n").await.is_empty());
    assert_eq!(store.increment("n", 1).await.unwrap(), 2);
    assert!(!is_marked(&path));
}

#[tokio::test]
async fn attributes_survive_chmod() {
    let root = tempfile::tempdir().unwrap();
    let store = open(root.path()).await;
    // A small value is read on the caller's thread, and a large one on the pool.
    for (key, value) in [("n", b"1".to_vec()), ("large", vec![7; 200_000])] {
        let version = store.put(key, value).attributes(page()).await.unwrap();
        fs::set_permissions(root.path().join(key), fs::Permissions::from_mode(0o750)).unwrap();
        assert!(!is_marked(&root.path().join(key)));
        assert_eq!(attributes(&store, key).await, page());
        assert_eq!(store.head(key).await.unwrap().unwrap().version, version);
    }
    store.increment("n", 1).await.unwrap();
    assert_eq!((is_marked(&root.path().join("n")), attributes(&store, "n").await), (IS_MARKED, page()));
}

#[tokio::test]
async fn damaged_attributes_are_corrupt_and_can_be_replaced() {
    let root = tempfile::tempdir().unwrap();
    let (store, path) = (open(root.path()).await, root.path().join("n"));
    for damaged in [&b"2\nfrom=the future\n"[..], b"\xff\xfe", b"1\nUpper=case\n", b"", &[b'x'; 10_000]] {
        let version = store.put("n", "1").attributes(page()).await.unwrap();
        if setxattr(&path, NAME, damaged, XattrFlags::REPLACE).is_err() {
            assert!(damaged.len() > 4_000, "this filesystem cannot store such a long attribute");
            continue;
        }
        for error in [
            store.head("n").await.unwrap_err(),
            store.get("n").await.unwrap_err(),
            store.increment("n", 1).await.unwrap_err(),
        ] {
            assert_eq!(error.kind(), ErrorKind::Corrupt, "{error}");
            assert!(!error.is_indeterminate() && error.to_string().contains(NAME), "{error}");
        }
        assert_eq!(fs::read_to_string(&path).unwrap(), "1");
        let listed = store.list("").await.unwrap().remove(0).metadata;
        assert_eq!((&listed.version, listed.attributes.is_empty()), (&version, true));
        // A large value is staged before its key is locked. That also works if the old attributes
        // are damaged.
        let large = vec![b'2'; 200_000];
        let version = store.put("n", large).if_match(version).attributes(page()).await.unwrap();
        store.put("n", "2").if_match(version).attributes(page()).await.unwrap();
        assert_eq!(attributes(&store, "n").await, page());
    }
    store.delete("n").await.unwrap();
}

#[tokio::test]
async fn unsupported_attributes_are_refused_before_body_is_read() {
    let Some(mounted) = Mounted::new("ramfs", "mode=755") else { return };
    let store = open(mounted.path()).await;
    assert!(!store.capabilities().supports(Capability::Attributes));
    let body_was_read = Arc::new(AtomicBool::new(false));
    let set_read = body_was_read.clone();
    let chunks = stream::once(async move {
        set_read.store(true, Ordering::SeqCst);
        Ok(Bytes::from("v"))
    });
    for error in [
        store.put("k", "v").attributes(page()).await.unwrap_err(),
        store.put("k", "v").attributes(page()).if_absent().await.unwrap_err(),
        store.put("k", Body::from_stream(chunks.boxed(), None)).attributes(page()).await.unwrap_err(),
    ] {
        assert_eq!(error.kind(), ErrorKind::Unsupported(Capability::Attributes), "{error}");
        assert!(!error.is_indeterminate());
    }
    assert!(!body_was_read.load(Ordering::SeqCst));
    assert_eq!(
        fs::read_dir(mounted.path().join(".leasehold/stage")).unwrap().count(),
        0,
        "nothing was staged"
    );
    assert!(store.head("k").await.unwrap().is_none());
    store.put("k", "v").attributes(Attributes::new()).await.unwrap();
    // Another program may set the sticky bit. Without extended attributes it has no meaning.
    fs::set_permissions(mounted.path().join("k"), fs::Permissions::from_mode(0o1644)).unwrap();
    assert!(attributes(&store, "k").await.is_empty());
}

#[tokio::test]
async fn attributes_on_tmpfs_are_read_also_from_read_only_mount() {
    let Some(mounted) = Mounted::new("tmpfs", "size=1m") else { return };
    let store = open(mounted.path()).await;
    if !store.capabilities().supports(Capability::Attributes) {
        leasehold_testkit::skip("tmpfs-attributes", "use Linux 6.6 or later");
        return;
    }
    store.put("k", "v").attributes(page()).await.unwrap();
    store.put("large", vec![7; 200_000]).attributes(page()).await.unwrap();
    drop(store);
    mounted.remount("ro");
    let store = open(mounted.path()).await;
    for key in ["k", "large"] {
        assert_eq!(attributes(&store, key).await, page());
    }
    let error = store.put("k", "w").attributes(page()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::PermissionDenied, "{error}");
    drop(store);
    mounted.remount("rw");
    // tmpfs allows extended attributes that are far longer than those of a store.
    setxattr(mounted.path().join("k"), NAME, &[b'x'; 60_000], XattrFlags::REPLACE).unwrap();
    let error = open(mounted.path()).await.head("k").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Corrupt, "{error}");
}

#[tokio::test]
async fn ext4_with_small_blocks_does_not_support_attributes() {
    for (block_bytes, supported) in [(1024, false), (4096, true)] {
        let Some(mounted) = Mounted::ext4(block_bytes) else { return };
        let store = open(mounted.path()).await;
        assert_eq!(store.capabilities().supports(Capability::Attributes), supported);
        if supported {
            // As many short names as possible need the most space.
            let letters = || (b'a'..=b'z').map(char::from);
            let mut largest = Attributes::new();
            for name in letters().flat_map(|one| letters().map(move |two| format!("{one}{two}"))) {
                if largest.insert(&name, "x").is_err() {
                    break;
                }
            }
            store.put("k", "v").attributes(largest.clone()).await.unwrap();
            assert_eq!(attributes(&store, "k").await, largest);
        }
    }
}
