//! Damaged values, incomplete copies, other namespaces and newer formats.

use leasehold_atomic::Atomic;
use leasehold_core::{Bytes, ErrorKind, Store};
use leasehold_memory::Memory;

use crate::network::{Fate, Network, is_intent, put_all, texts};

/// Returns a store in which `a` and `b` have the intents of a committed batch, without the layer.
async fn with_intents(memory: &Memory) -> Store {
    let network = Network::to(memory);
    let store = network.open(0);
    put_all(&store, &["a", "b"], "old").await.unwrap();
    store.flush().await.unwrap();
    network.disturb(
        |key, bytes| if key.len() == 1 && !is_intent(bytes) { Fate::Stuck } else { Fate::Delivered },
    );
    put_all(&store, &["a", "b"], "new").await.unwrap();
    Store::new(memory.clone())
}

async fn stored(plain: &Store, key: &str) -> Bytes {
    plain.get(key).await.unwrap().unwrap().bytes().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn changed_or_cut_header_is_never_returned_as_a_value() {
    let plain = with_intents(&Memory::new()).await;
    let (store, intact) = (plain.clone().layer(Atomic::new()), stored(&plain, "a").await);
    let (magic, header) = ("leasehold-atomic ".len(), intact.len() - "oldnew".len());
    let changed =
        (magic..header).flat_map(|position| [1, 0x80].map(|bit| (position, bit))).map(|(position, bit)| {
            let mut bytes = intact.to_vec();
            bytes[position] ^= bit;
            bytes
        });
    let cut = (magic..intact.len()).map(|length| intact[..length].to_vec());
    for bytes in changed.chain(cut).chain([[&intact[..], b"more"].concat()]) {
        plain.put("a", &bytes).await.unwrap();
        for error in [store.get("a").await.unwrap_err(), store.head("a").await.unwrap_err()] {
            assert!(error.kind() == ErrorKind::Corrupt || error.message().contains("format 0"), "{error}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn damaged_key_is_listed_and_only_a_plain_put_replaces_it() {
    let plain = with_intents(&Memory::new()).await;
    let store = plain.clone().layer(Atomic::new());
    plain.put("a", "leasehold-atomic damaged").await.unwrap();
    assert_eq!(store.list("").all().await.unwrap().len(), 2);
    assert_eq!(store.put("a", "1").if_absent().await.unwrap_err().kind(), ErrorKind::Corrupt);
    assert_eq!(put_all(&store, &["a", "b"], "1").await.unwrap_err().kind(), ErrorKind::Corrupt);
    store.put("a", "repaired").await.unwrap();
    assert_eq!(texts(&store, ["a", "b"]).await, ["repaired", "new"]);
}

#[tokio::test(start_paused = true)]
async fn intent_whose_record_is_too_old_is_corrupt() {
    let plain = with_intents(&Memory::new()).await;
    let store = plain.clone().layer(Atomic::new());
    plain.delete("_cluster/commits/0").await.unwrap();
    let error = store.get("a").await.unwrap_err();
    assert!(error.kind() == ErrorKind::Corrupt && error.message().contains("incomplete copy"), "{error}");
    store.delete("a").await.unwrap();
    assert!(store.get("a").await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn damaged_record_is_corrupt_and_is_not_replaced() {
    let memory = Memory::new();
    let plain = with_intents(&memory).await;
    plain.put("_cluster/commits/0", "{").await.unwrap();
    let store = Network::to(&memory).open(0);
    assert_eq!(store.get("a").await.unwrap_err().kind(), ErrorKind::Corrupt);
    assert_eq!(put_all(&store, &["c", "d"], "1").await.unwrap_err().kind(), ErrorKind::Corrupt);
    assert_eq!(stored(&plain, "_cluster/commits/0").await, "{");
}

#[tokio::test]
async fn layer_in_another_namespace_neither_reads_nor_writes() {
    let plain = Store::new(Memory::new());
    plain.namespace("bank").unwrap().layer(Atomic::new()).put("a", "1").await.unwrap();
    let other = plain.layer(Atomic::new()).namespace("bank").unwrap();
    for error in [other.get("a").await.unwrap_err(), other.put("a", "2").await.unwrap_err()] {
        assert!(error.kind() == ErrorKind::Corrupt && error.message().contains("namespace"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn newer_format_asks_for_an_upgrade_and_is_not_replaced() {
    let newer = r#"{"format":2}"#;
    let cases =
        [("a", "leasehold-atomic 2 new\n"), ("_cluster/commits/0", newer), ("_cluster/atomic/format", newer)];
    for (key, content) in cases {
        let plain = with_intents(&Memory::new()).await;
        plain.put(key, content).await.unwrap();
        let store = plain.layer(Atomic::new());
        for error in [store.get("a").await.unwrap_err(), store.put("a", "1").await.unwrap_err()] {
            assert!(error.message().contains("format 2") && error.message().contains("upgrade"), "{error}");
        }
    }
}
