//! Input that the layer refuses before it writes anything, and keys that it leaves alone.

use leasehold_atomic::Atomic;
use leasehold_core::{Capabilities, Capability, ErrorKind, Limits, StorageAdapter, Store};
use leasehold_memory::Memory;
use leasehold_testkit::{Hooked, Hooks};

use crate::network::{Network, put_all, texts};

const MIB: usize = 1 << 20;

fn limited(max_value_bytes: u64) -> Memory {
    Memory::new().limits(Limits { max_value_bytes, ..Limits::default() })
}

async fn assert_refused(memory: Memory, keys: &[String], size: usize, message: &str) {
    let network = Network::to(&memory);
    let error = put_all(&network.open(0), keys, vec![7; size]).await.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidInput && error.message().contains(message), "{error}");
    assert_eq!(network.take_counts().1, 0, "{error}");
}

fn keys(count: usize, length: usize) -> Vec<String> {
    (0..count).map(|number| format!("{number:0length$}")).collect()
}

#[tokio::test(start_paused = true)]
async fn batch_over_a_limit_is_refused_before_any_write() {
    assert_refused(Memory::new(), &keys(101, 3), 1, "at most 100 keys").await;
    assert_refused(Memory::new(), &keys(2, 1), 2 * MIB + 1, "at most 4 MiB").await;
    assert_refused(Memory::new(), &keys(1, 1), 4 * MIB + 1, "over the limit").await;
    assert_refused(limited(1000), &keys(2, 1), 373, "over the limit of 372 bytes").await;
    assert_refused(limited(1000), &keys(2, 300), 1, "keys of the batch do not fit").await;
    assert_refused(Memory::new(), &["a".into(), "_locks/a".into()], 1, "its own state").await;
}

#[tokio::test(start_paused = true)]
async fn batch_at_the_limits_is_applied() {
    let cases = [(Memory::new(), keys(100, 1024), 1), (Memory::new(), keys(2, 1), 2 * MIB)];
    for (memory, keys, size) in cases.into_iter().chain([(limited(1000), keys(2, 273), 372)]) {
        let store = Network::to(&memory).open(0);
        // Later batches have old values in their intents, and earlier ids in their record.
        for _ in 0..if size == 372 { 10 } else { 2 } {
            put_all(&store, &keys, vec![7; size]).await.unwrap();
            store.flush().await.unwrap();
        }
        assert_eq!(store.head(&keys[1]).await.unwrap().unwrap().size, size as u64);
    }
}

#[tokio::test(start_paused = true)]
async fn large_existing_value_is_usable_outside_of_batches() {
    for size in [4 * MIB + 1, 9 * MIB] {
        let memory = Memory::new();
        Store::new(memory.clone()).put("0", vec![7; size]).await.unwrap();
        assert_refused(memory.clone(), &keys(2, 1), 1, "old value is too large").await;

        let store = Network::to(&memory).open(0);
        let whole = store.get("0").await.unwrap().unwrap();
        let version = whole.version().clone();
        assert_eq!(whole.bytes().await.unwrap().len(), size);
        let part = store.get("0").range(5..8).await.unwrap().unwrap();
        assert_eq!((part.version(), part.metadata.size), (&version, size as u64));
        assert_eq!(part.bytes().await.unwrap(), [7; 3][..]);
        store.put("0", "small").if_match(version).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn keys_of_the_layer_are_hidden_and_cannot_be_written() {
    let store = Network::to(&Memory::new()).open(0);
    put_all(&store, &["a", "b"], "1").await.unwrap();
    assert_eq!(store.list("").all().await.unwrap().len(), 2);
    assert!(store.list("_cluster/").await.unwrap().is_empty());
    for key in ["_cluster/commits/0", "_cluster/atomic/format"] {
        let results = [store.put(key, "").await.map(drop), store.delete(key).await];
        for result in results.into_iter().chain([store.increment(key, 1).await.map(drop)]) {
            assert_eq!(result.unwrap_err().kind(), ErrorKind::InvalidInput, "{key}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn records_of_coordinators_are_stored_unchanged() {
    let memory = Memory::new();
    let (plain, store) = (Store::new(memory.clone()), Network::to(&memory).open(0));
    for key in ["_locks/a", "app/_cluster/ids/a", "_leasehold/id"] {
        let version = store.put(leasehold_core::Key::new(key).unwrap(), "record").await.unwrap();
        let stored = plain.get(key).await.unwrap().unwrap();
        assert_eq!((stored.version().clone(), stored.text().await.unwrap()), (version, "record".into()));
        store.delete(key).await.unwrap();
    }
    assert!(plain.list("").all().await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn reads_write_nothing_and_the_first_write_creates_the_marker() {
    let memory = Memory::new();
    let (plain, store) = (Store::new(memory.clone()), Network::to(&memory).open(0));
    plain.put("a", "old").await.unwrap();
    assert_eq!(texts(&store, ["a", "b"]).await, ["old", "-"]);
    assert_eq!(plain.list("").all().await.unwrap().len(), 1);
    store.put("a", "new").await.unwrap();
    let marker = plain.get("_cluster/atomic/format").await.unwrap().unwrap();
    assert_eq!(marker.text().await.unwrap(), r#"{"format":1}"#);
}

struct Without(Capability, Memory);

impl Hooks for Without {
    fn inner(&self) -> &dyn StorageAdapter {
        &self.1
    }

    fn capabilities(&self) -> Capabilities {
        self.1.capabilities().without(self.0)
    }
}

#[tokio::test]
async fn store_without_a_required_capability_is_refused() {
    for missing in [Capability::Linearizable, Capability::ConditionalPut] {
        let store = Store::new(Hooked(Without(missing, Memory::new()))).layer(Atomic::new());
        let (get, list) = (store.get("a").await.map(drop), store.list("").all().await.map(drop));
        for error in [get, list, put_all(&store, &["a", "b"], "1").await].map(Result::unwrap_err) {
            assert_eq!(error.kind(), ErrorKind::Unsupported(missing), "{error}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn attributes_from_before_the_layer_are_not_lost_silently() {
    let plain = Store::new(Memory::new());
    let attributes = leasehold_core::Attributes::new().with("content-type", "text/html").unwrap();
    plain.put("a", "1").attributes(attributes.clone()).await.unwrap();
    let store = plain.layer(Atomic::new());
    let error = store.transaction(|tx| async move { tx.get("a").await.and_then(|_| tx.put("b", "2")) });
    assert!(matches!(error.await.unwrap_err().kind(), ErrorKind::Unsupported(_)));
    assert_eq!(store.get("a").await.unwrap().unwrap().metadata.attributes, attributes);

    store.put("a", "2").await.unwrap();
    assert!(store.get("a").await.unwrap().unwrap().metadata.attributes.is_empty());
}
