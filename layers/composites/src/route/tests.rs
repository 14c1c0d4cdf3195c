use futures_util::{FutureExt, StreamExt};
use leasehold_core::{
    BatchOptions, Capability, ErrorKind, GetOptions, Key, Operation, Outcome, PutOptions, Result, Store,
    WatchScope,
};
use leasehold_layers::{Batch, Fault, FaultInjection, OperationKind};
use leasehold_memory::Memory;

use super::Route;

fn stores() -> [Store; 3] {
    [(); 3].map(|()| Store::new(Memory::new()))
}

/// Opens a route with `a/**` in `one`, `a/b` and `b/**` in `two`, and all other keys in `other`.
async fn open([other, one, two]: &[Store; 3]) -> Result<Store> {
    let route = Route::new(other.clone()).keys("a/**", one.clone())?;
    route.keys("a/b", two.clone())?.keys("b/**", two.clone())?.open().await
}

async fn keys(store: &Store, prefix: &str) -> Vec<String> {
    store.list(prefix).all().await.unwrap().into_iter().map(|entry| entry.key.to_string()).collect()
}

#[tokio::test]
async fn key_is_in_the_store_of_the_first_pattern() {
    let stores = stores();
    let store = open(&stores).await.unwrap();
    for (key, index) in [("a", 1), ("a/b", 1), ("b/a", 2), ("c", 0), ("ab", 0)] {
        store.put(key, "v").await.unwrap();
        for (other, member) in stores.iter().enumerate() {
            assert_eq!(member.get(key).await.unwrap().is_some(), other == index, "{key} in {other}");
        }
    }
    assert_eq!(keys(&store, "").await, ["a", "a/b", "ab", "b/a", "c"]);
}

#[tokio::test]
async fn list_omits_keys_that_belong_to_another_store() {
    let stores = stores();
    stores[0].put("b/1", "hidden").await.unwrap();
    assert_eq!(open(&stores).await.unwrap_err().kind(), ErrorKind::InvalidInput);
    stores[0].delete("b/1").await.unwrap();
    let store = open(&stores).await.unwrap();
    for member in &stores {
        for key in ["a/1", "b/1", "c/1"] {
            member.put(key, "stray").await.unwrap();
        }
    }
    assert_eq!(keys(&store, "").await, ["a/1", "b/1", "c/1"]);
    stores[0].put("b/2", "stray").await.unwrap();
    assert_eq!(keys(&store, "b").await, ["b/1"]);
}

#[tokio::test]
async fn route_opens_while_a_store_is_away() {
    let mut stores = stores();
    open(&stores).await.unwrap().put("b/1", "v").await.unwrap();
    let faults = FaultInjection::new();
    stores[2] = stores[2].clone().layer(faults.clone());
    faults.set_disconnected(true);
    let store = open(&stores).await.unwrap();
    store.put("a/1", "v").await.unwrap();
    assert_eq!(store.get("b/1").await.unwrap_err().kind(), ErrorKind::Unavailable);
    faults.set_disconnected(false);
    assert!(store.get("b/1").await.unwrap().is_some());
}

#[tokio::test]
async fn list_fails_if_a_store_with_the_prefix_fails() {
    let mut stores = stores();
    let faults = FaultInjection::new();
    stores[2] = stores[2].clone().layer(faults.clone());
    let store = open(&stores).await.unwrap();
    for key in ["a/1", "b/1", "c/1"] {
        store.put(key, "v").await.unwrap();
    }
    faults.set_disconnected(true);
    for prefix in ["", "b"] {
        assert_eq!(store.list(prefix).all().await.unwrap_err().kind(), ErrorKind::Unavailable, "{prefix}");
    }
    // No key with these prefixes can be in the failed store.
    assert_eq!(keys(&store, "a/").await, ["a/1"]);
    assert_eq!(keys(&store, "c").await, ["c/1"]);
    assert!(store.get("b/1").await.is_err() && store.get("a/1").await.is_ok());
}

#[tokio::test]
async fn batch_returns_each_result_at_its_position() {
    let mut stores = stores();
    let faults = FaultInjection::new();
    stores[2] = stores[2].clone().layer(faults.clone());
    let store = open(&stores).await.unwrap();
    let names = ["c", "b/1", "a/1", "_leasehold/x", "c/2", "b/2", "a/2"];
    let key = |name: &str| Key::new(name).unwrap();
    let puts = names.map(|name| Operation::Put(key(name), name.into(), PutOptions::default()));
    faults.next_on("b/1", OperationKind::Put, Fault::LoseRequest).unwrap();
    let written = store.batch(puts.into(), BatchOptions::default()).await;
    let failed: Vec<_> =
        names.iter().zip(&written).filter(|(_, result)| result.is_err()).map(|(name, _)| *name).collect();
    assert_eq!(failed, ["b/1", "_leasehold/x"]);
    let gets = names.map(|name| Operation::Get(key(name), GetOptions::default()));
    for (name, result) in names.iter().zip(store.batch(gets.into(), BatchOptions::default()).await) {
        match result {
            Ok(Outcome::Got(got)) => match got.found() {
                Some(object) => assert_eq!(object.text().await.unwrap(), *name),
                None => assert_eq!(*name, "b/1"),
            },
            _ => assert_eq!(*name, "_leasehold/x"),
        }
    }
}

#[tokio::test]
async fn watch_of_a_prefix_covers_all_stores() {
    let store = open(&stores()).await.unwrap();
    let mut changes = store.adapter().watch(&WatchScope::Prefix(Default::default())).await.unwrap().unwrap();
    for key in ["a/1", "b/1", "c/1"] {
        assert_eq!(changes.next().now_or_never(), None);
        store.put(key, "v").await.unwrap();
        assert_eq!(changes.next().now_or_never(), Some(Some(())), "{key}");
    }
}

#[tokio::test]
async fn capabilities_are_those_of_all_stores() {
    let mut stores = stores();
    assert!(!open(&stores).await.unwrap().capabilities().supports(Capability::AtomicBatch));
    stores[1] = stores[1].clone().layer(Batch::write_behind());
    let capabilities = open(&stores).await.unwrap().capabilities();
    assert!(
        !capabilities.supports(Capability::Linearizable) && capabilities.supports(Capability::ConditionalPut)
    );
    assert!(capabilities.weakened_by(Capability::Linearizable).unwrap().contains("write-behind"));
}

#[tokio::test]
async fn process_with_other_patterns_is_refused() {
    let stores = stores();
    let [other, one, two] = &stores;
    open(&stores).await.unwrap();
    let route = Route::new(other.clone()).keys("a/**", two.clone()).unwrap();
    let message = route.keys("b/**", one.clone()).unwrap().open().await.unwrap_err().to_string();
    assert!(
        message.contains("a/** in store 2, a/b in store 3") && message.contains("b/** in store 3"),
        "{message}"
    );
    open(&stores).await.unwrap();
}

#[tokio::test]
async fn routes_can_be_nested_and_hide_their_records() {
    let inner = open(&stores()).await.unwrap();
    let outer = Route::new(inner.clone()).keys("x/**", stores()[0].clone()).unwrap().open().await.unwrap();
    let outermost =
        Route::new(outer.clone()).keys("y/**", stores()[0].clone()).unwrap().open().await.unwrap();
    for store in [&inner, &outer, &outermost] {
        assert_eq!(keys(store, "").await, [""; 0]);
        assert_eq!(keys(store, "_leasehold/").await, [""; 0]);
        assert_eq!(store.put("_leasehold/composite", "v").await.unwrap_err().kind(), ErrorKind::InvalidInput);
    }
    outermost.put("a/1", "v").await.unwrap();
    assert_eq!(keys(&inner, "").await, ["a/1"]);
}
