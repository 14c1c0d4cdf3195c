//! The types that a store accepts and returns as values.

use leasehold_core::{Bytes, ErrorKind, Store};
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
