//! Finds out from the keys of a store what has used it.

use std::future::ready;

use futures_util::TryStreamExt;
use leasehold_coordination::records;
use leasehold_core::{
    Key, Result, Store,
    safety::{FOLDER, SNAPSHOT_HISTORY},
};
use leasehold_formats::atomic;
use leasehold_snapshots::SnapshotRepository;
use leasehold_stack::Stack;

/// The name of the lease that `maintain` holds.
pub(crate) const MAINTENANCE_LEASE: &str = "leasehold-maintain";

/// Returns `true` if `maintain` or `snapshot create` also writes `key` below a mistyped prefix.
pub(crate) fn is_trace_of_job(key: &Key) -> bool {
    key.starts_with(FOLDER)
        || key.as_str() == SNAPSHOT_HISTORY
        || key.as_str() == records::lock_key(MAINTENANCE_LEASE)
        || records::is_preflight(key)
}

/// Returns `true` if `store` has a key that a program has written. A mistyped prefix has none.
pub(crate) async fn is_used(store: &Store) -> Result<bool> {
    store.list("").all().stream().try_any(|entry| ready(!is_trace_of_job(&entry.key))).await
}

/// Returns `true` if `store` is known to be used through `Atomic`. It only decides about messages.
pub async fn uses_atomic(store: &Store) -> bool {
    for record in [atomic::MARKER, atomic::NAMESPACES] {
        if matches!(store.head(record).await, Ok(Some(_))) {
            return true;
        }
    }
    false
}

/// Returns `true` if a restore into `stack`, or into the store around its namespace, has not ended.
pub(crate) async fn has_unfinished_restore(stack: &Stack) -> bool {
    let whole = (!stack.key_prefix().is_empty()).then(|| stack.below_all_layers());
    for stack in whole.into_iter().chain([stack.clone()]) {
        if let Ok(opened) = stack.without_writes().open_as_member().await
            && SnapshotRepository::has_unfinished_restore(&opened.store).await.unwrap_or(false)
        {
            return true;
        }
    }
    false
}
