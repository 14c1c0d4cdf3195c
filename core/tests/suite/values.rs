//! The types that a store accepts and returns as values.

use leasehold_core::{Attributes, Bytes, Change, ErrorKind, Store, Transaction};
use leasehold_memory::Memory;

#[tokio::test]
async fn put_borrowed_value_stores_its_bytes() {
    let store = Store::new(Memory::new());
    let (text, vector, bytes) = (String::from("1"), Vec::from("2"), Bytes::from("3"));
    store.put("k", &text).await.unwrap();
    assert!(store.compare_and_swap("k", &text, &vector).await.unwrap());
    store.put("k", &bytes).await.unwrap();
    assert!(store.compare_and_swap("k", &bytes, &text).await.unwrap());
    store.put("k", &vector).await.unwrap();
    assert!(store.compare_and_swap("k", &vector, &bytes).await.unwrap());
}

#[tokio::test]
async fn get_json_returns_the_value_or_names_the_cause() {
    let store = Store::new(Memory::new());
    assert_eq!(store.get_json::<u8>("k").await.unwrap(), None);
    store.put_json("k", &7).await.unwrap();
    assert_eq!(store.get_json("k").await.unwrap(), Some(7));
    for (value, advice) in [("[7]", "the type"), ("\u{1}", "layers")] {
        store.put("k", value).await.unwrap();
        let error = store.get_json::<u8>("k").await.unwrap_err();
        assert_eq!((error.kind(), error.key()), (ErrorKind::Corrupt, Some("k")));
        assert!(error.message().contains(advice), "{error}");
    }
}

/// Compiles only if the compiler warns about each of these lines.
#[tokio::test]
#[deny(unfulfilled_lint_expectations)]
async fn batch_results_that_are_dropped_cause_a_warning() {
    let store = Store::new(Memory::new());
    #[expect(unused_must_use, reason = "the subject of the test")]
    store.put_many([("k", "v")]).await;
    #[expect(unused_must_use, reason = "the subject of the test")]
    store.get_many(["k"]).await;
    #[expect(unused_must_use, reason = "the subject of the test")]
    store.batch(Vec::new(), Default::default()).await;
}

/// With the old `mtime`, `rclone sync` would not copy new content of the same size.
#[tokio::test]
async fn changed_value_loses_attributes_of_the_old_content() {
    let store = Store::new(Memory::new());
    let kept = Attributes::new().with("content-encoding", "gzip").unwrap().with("owner", "ada").unwrap();
    let mut all = kept.clone();
    for name in ["mtime", "md5chksum", "s3cmd-attrs", "mc-attrs", "s3.md5"] {
        all.insert(name, "1").unwrap();
    }
    for key in ["swapped", "updated", "written", "read"] {
        store.put(key, "1").attributes(all.clone()).await.unwrap();
    }
    assert!(store.compare_and_swap("swapped", "1", "2").await.unwrap());
    store.update("updated", |_| Change::Put("2".into())).await.unwrap();
    let write = |tx: Transaction| async move {
        tx.get_many(["written", "read"]).await?;
        tx.put("written", "2")
    };
    store.transaction(write).await.unwrap();
    for (key, expected) in [("swapped", &kept), ("updated", &kept), ("written", &kept), ("read", &all)] {
        assert_eq!(store.head(key).await.unwrap().unwrap().attributes, *expected, "{key}");
    }
}
