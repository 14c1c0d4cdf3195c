//! Copies of cold values in the hot store.

use leasehold_core::{ErrorKind, Store};
use leasehold_layers::Metrics;

use super::{eager, memory};
use crate::{
    TierPassOptions, TieredStore,
    store_content::{keys, text},
};

const CAPACITY: u64 = 64 << 20;

async fn open(hot: &Store, cold: &Store) -> TieredStore {
    eager(hot, cold).promote(CAPACITY).open().await.unwrap()
}

/// Moves a value to the cold store, and reads it twice.
async fn promote(tiered: &TieredStore, key: &str, value: &str) {
    tiered.store().put(key, value.to_owned()).await.unwrap();
    assert_eq!(tiered.run().await.unwrap().moved, 1);
    for _ in 0..2 {
        assert!(text(tiered.store(), key).await.unwrap() == value);
    }
    tiered.store().flush().await.unwrap();
}

#[tokio::test]
async fn third_read_sends_no_request_to_the_cold_store() {
    let requests = Metrics::new();
    let (hot, cold) = (memory(), memory().layer(requests.clone()));
    let (tiered, other_process) = (open(&hot, &cold).await, open(&hot, &cold).await);
    // The cache stores this value in two parts.
    let value = "0123456789".repeat(500_000);
    promote(&tiered, "report", &value).await;
    let (metadata, before) = (tiered.store().head("report").await.unwrap().unwrap(), requests.snapshot());
    for store in [tiered.store(), other_process.store()] {
        let object = store.get("report").await.unwrap().unwrap();
        assert_eq!(object.metadata, metadata);
        assert!(object.text().await.unwrap() == value);
        let end = store.get("report").range(4_999_997..).await.unwrap().unwrap();
        assert_eq!(end.text().await.unwrap(), "789");
    }
    assert_eq!(requests.snapshot().since(&before).total(), 0);

    tiered.store().flush().await.unwrap();
    other_process.store().flush().await.unwrap();
    let usage = tiered.usage().await.unwrap();
    assert_eq!(
        (usage.promoted_hits, usage.promoted_misses, usage.hot_values, usage.cold_values),
        (4, 2, 0, 1)
    );
    assert!(usage.promoted_bytes >= 5_000_000);
    assert_eq!(tiered.store().list("").all().await.unwrap().len(), 1);
    tiered.store().put("report", "new").if_match(metadata.version).await.unwrap();
}

#[tokio::test]
async fn copy_is_not_returned_after_a_write_of_another_process() {
    let (hot, cold) = (memory(), memory());
    let (tiered, other_process) = (open(&hot, &cold).await, open(&hot, &cold).await);
    promote(&tiered, "report", "42 orders").await;
    other_process.store().put("report", "43 orders").await.unwrap();
    assert_eq!(text(tiered.store(), "report").await.unwrap(), "43 orders");
    other_process.run().await.unwrap();
    assert_eq!(text(tiered.store(), "report").await.unwrap(), "43 orders");
    other_process.store().delete("report").await.unwrap();
    assert_eq!(text(tiered.store(), "report").await, None);
}

#[tokio::test]
async fn damaged_copy_is_read_from_the_cold_store() {
    let (hot, cold) = (memory(), memory());
    let tiered = open(&hot, &cold).await;
    promote(&tiered, "report", "42 orders").await;
    let parts = hot.list("_leasehold/promoted/").await.unwrap();
    // The other key has the recent reads.
    assert_eq!(parts.len(), 2);
    hot.put(&parts[0].key, "99 orders").await.unwrap();
    assert_eq!(text(tiered.store(), "report").await.unwrap(), "42 orders");
}

#[tokio::test]
async fn damaged_or_missing_cold_value_is_still_an_error() {
    let (hot, cold) = (memory(), memory());
    let tiered = open(&hot, &cold).await;
    tiered.store().put("report", "42 orders").await.unwrap();
    tiered.run().await.unwrap();
    let cold_key = &keys(&cold).await[0];
    cold.put(cold_key, "42 orders and more").await.unwrap();
    for _ in 0..3 {
        assert_eq!(tiered.store().get("report").range(0..2).await.unwrap_err().kind(), ErrorKind::Corrupt);
    }
    cold.delete(cold_key).await.unwrap();
    assert_eq!(tiered.store().get("report").await.unwrap_err().kind(), ErrorKind::Corrupt);
}

#[tokio::test]
async fn run_without_the_setting_deletes_the_copies() {
    let (hot, cold) = (memory(), memory());
    let (tiered, without) = (open(&hot, &cold).await, eager(&hot, &cold).open().await.unwrap());
    promote(&tiered, "report", "42 orders").await;
    tiered.run().await.unwrap();
    without.run_with(TierPassOptions::default().dry_run(true)).await.unwrap();
    assert!(without.usage().await.unwrap().promoted_bytes > 0);
    without.run().await.unwrap();
    assert_eq!(without.usage().await.unwrap().promoted_bytes, 0);
    assert_eq!(text(tiered.store(), "report").await.unwrap(), "42 orders");
}
