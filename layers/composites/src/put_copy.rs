//! Writes a value that was read from another store.

use leasehold_core::{Key, Object, Precondition, PutOptions, Result, StorageAdapter};

/// Writes `value` with its attributes. Returns `false` if another write has made `condition` fail.
pub(crate) async fn put_copy(
    store: &dyn StorageAdapter,
    key: &Key,
    value: Object,
    condition: Precondition,
) -> Result<bool> {
    let options = PutOptions::of_job(condition, value.metadata.attributes);
    match store.put(key, value.body, options).await {
        Err(error) if error.is_lost_race() => Ok(false),
        result => result.map(|_| true),
    }
}
