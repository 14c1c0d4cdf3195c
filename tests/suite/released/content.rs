//! The values and records that most samples have in common.

use leasehold::{
    Attributes, Bytes, Store,
    coordination::{IdAllocator, LeaseState, Leases, Node},
};

use super::fields::read_json;

/// Returns the keys and values of a sample, sorted by key.
fn values() -> Vec<(String, Bytes)> {
    let single = [("added", "second"), ("attributes", "text"), ("empty", "")];
    let mut values: Vec<_> = single.map(|(key, value)| (key.to_owned(), value.into())).into();
    values.push(("binary".into(), vec![0, 1, 254, 255].into()));
    values.push(("counter".into(), "42".into()));
    values.extend((0..3).map(|number| (format!("changed/{number}"), "second".into())));
    values.extend((0..12).map(|number| (format!("kept/{number}"), format!("value {number}").into())));
    values.sort();
    values
}

/// Returns the attributes of each value that has some.
pub(super) fn attributes() -> Attributes {
    Attributes::new().with("content-type", "text/plain").unwrap().with("flag", "").unwrap()
}

/// Returns the content of the values that have several chunks.
pub(super) fn long_text() -> String {
    "0123456789".repeat(1_000)
}

/// Reads a value that must exist.
pub(super) async fn read(store: &Store, key: &str) -> Bytes {
    let value = store.get(key).await.unwrap().unwrap_or_else(|| panic!("{key} is missing in {store}"));
    value.bytes().await.unwrap()
}

/// Checks the values, and that deleted keys remain deleted.
pub(super) async fn assert_values(store: &Store) {
    for (key, value) in values() {
        assert_eq!(read(store, &key).await, value, "{key}");
    }
    for number in 0..3 {
        assert!(store.get(format!("deleted/{number}")).await.unwrap().is_none(), "deleted/{number}");
    }
    let mut stored = store.head("attributes").await.unwrap().unwrap().attributes;
    stored.retain(|name| !name.starts_with(Attributes::RESERVED_PREFIX));
    assert_eq!(stored, attributes());
}

/// Checks the values, and that the store lists no other keys except its records.
pub(super) async fn assert_content(store: &Store) {
    assert_values(store).await;
    let listed = store.list("").all().await.unwrap().into_iter().map(|entry| entry.key.to_string());
    let listed: Vec<_> = listed.filter(|key| !key.starts_with('_')).collect();
    assert_eq!(listed, values().into_iter().map(|(key, _)| key).collect::<Vec<_>>());
}

/// Writes to old and new keys, and leaves the same content as before.
pub(super) async fn continue_writing(store: &Store) {
    for key in ["kept/0", "kept/5", "changed/0"] {
        let (version, value) = (store.head(key).await.unwrap().unwrap().version, read(store, key).await);
        store.put(key, "third").if_match(version.clone()).await.unwrap();
        assert_eq!(read(store, key).await, "third");
        assert!(store.put(key, "late").if_match(version).await.unwrap_err().is_conflict());
        store.put(key, value).await.unwrap();
    }
    store.put("deleted/0", "third").if_absent().await.unwrap();
    store.delete("deleted/0").await.unwrap();
    assert_eq!(store.increment("counter", 1).await.unwrap(), 43);
    store.increment("counter", -1).await.unwrap();
    store.flush().await.unwrap();
    assert_content(store).await;
}

/// Checks that the tokens of the lease `nightly` grow, and that the ids below 1,000 do not repeat.
pub(super) async fn continue_coordinating(store: &Store) {
    let stored = read_json(store, "_locks/nightly").await;
    let leases = Leases::connect(store.clone(), Node::new("new").unwrap()).await.unwrap();
    let old = leases.observe("nightly").await.unwrap().unwrap();
    assert_eq!((old.holder.name(), old.state), ("old", LeaseState::Released));
    assert_eq!(old.token.get(), stored["token"]);
    let lease = leases.acquire("nightly").try_now().await.unwrap().unwrap();
    assert!(lease.token() > old.token);
    lease.release().await.unwrap();

    let ids = IdAllocator::connect(store.clone(), "orders").await.unwrap();
    assert!(ids.allocate(10).await.unwrap().start() >= 1_000);
}
