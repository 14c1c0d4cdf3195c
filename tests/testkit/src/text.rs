//! Reads a value for an assertion.

use leasehold_core::Store;

/// Returns the value of `key` as text, or `None` if the key does not exist.
pub async fn text(store: &Store, key: &str) -> Option<String> {
    Some(store.get(key).await.unwrap()?.text().await.unwrap())
}
