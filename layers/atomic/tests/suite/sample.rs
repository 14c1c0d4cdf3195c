//! Reads and continues the store in `tests/samples`, which has each state that a key can have.

use std::collections::BTreeMap;

use leasehold_core::Store;
use leasehold_memory::Memory;

use crate::network::{Network, intents, put_all, texts};

const SAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/samples/4960b02/atomic.json");
const KEYS: [&str; 9] = [
    "plain",
    "value",
    "deleted",
    "committed/a",
    "committed/b",
    "pending/a",
    "pending/b",
    "aborted/a",
    "aborted/b",
];

#[tokio::test(start_paused = true)]
async fn sample_is_read_and_continued() {
    let stored: BTreeMap<String, String> = serde_json::from_slice(&std::fs::read(SAMPLE).unwrap()).unwrap();
    let memory = Memory::new();
    for result in Store::new(memory.clone()).put_many(stored).await {
        result.unwrap();
    }
    let store = Network::to(&memory).open(1);
    let expected = ["no header", "two\nlines", "-", "new", "-", "old", "-", "after", "old"];
    assert_eq!(texts(&store, KEYS).await, expected);
    assert_eq!(store.list("").all().await.unwrap().len(), 6);

    // The batch has the record of the committed intents, so it finishes them.
    put_all(&store, &["plain", "deleted"], "1").await.unwrap();
    assert_eq!(texts(&store, ["committed/a", "committed/b"]).await, ["new", "-"]);
    put_all(&store, &KEYS, "2").await.unwrap();
    store.flush().await.unwrap();
    assert_eq!((texts(&store, KEYS).await, intents(&memory).await), (vec!["2".into(); 9], 0));
}
