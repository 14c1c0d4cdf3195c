//! Reads the content of a store for tests.

use leasehold_core::Store;
pub(crate) use leasehold_testkit::text;

/// Returns a clone of a store with all records and attributes, as a backup of its disk would be.
pub(crate) async fn backup(store: &Store) -> Store {
    let copy = Store::new(leasehold_memory::Memory::new());
    for entry in store.list("").all().await.unwrap() {
        let object = store.get(&entry.key).await.unwrap().unwrap();
        copy.put(entry.key, object.body).attributes(object.metadata.attributes).await.unwrap();
    }
    copy
}

/// Returns all keys of callers.
pub(crate) async fn keys(store: &Store) -> Vec<String> {
    let entries = store.list("").all().await.unwrap();
    entries.iter().map(|entry| entry.key.to_string()).filter(|key| !key.starts_with('_')).collect()
}
