//! Lists of a namespace.

use leasehold_core::{MAX_KEY_BYTES, OmittedNames, Store};
use leasehold_memory::Memory;

#[tokio::test]
async fn list_after_key_too_long_for_namespace_succeeds() {
    let store = Store::new(Memory::new()).namespace("tenant").unwrap();
    let longest = "k".repeat(MAX_KEY_BYTES);
    for key in ["a", "k", "kk", "l"] {
        store.put(key, "v").await.unwrap();
    }
    let entries = store.list("").start_after(longest.as_str()).await.unwrap();
    assert_eq!(entries.iter().map(|entry| entry.key.as_str()).collect::<Vec<_>>(), ["l"]);
    assert!(store.list(&longest).await.unwrap().is_empty());
}

/// Other programs mark the folder `tenant` with this key.
#[tokio::test]
async fn key_of_the_folder_itself_is_omitted() {
    let store = Store::new(Memory::new());
    store.put("tenant/", "").await.unwrap();
    store.put("tenant/a", "v").await.unwrap();
    let omitted = OmittedNames::default();
    let entries = store.namespace("tenant").unwrap().list("").count_omitted(&omitted).await.unwrap();
    assert_eq!(entries.iter().map(|entry| entry.key.as_str()).collect::<Vec<_>>(), ["a"]);
    assert_eq!(omitted.count(), 1);
}
