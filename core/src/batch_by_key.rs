//! A batch for adapters whose backend has no batch operation.

use std::collections::HashMap;

use futures_util::stream::{self, StreamExt};

use crate::{BatchOptions, Capability, Key, Operation, Outcome, Result, StorageAdapter, validate_batch};

/// The number of keys that the default batch processes at the same time.
const MAX_CONCURRENT_KEYS: usize = 16;

/// Performs a batch by calling `get`, `put` and `delete` of `adapter` for each operation.
///
/// Operations on the same key run one after another in the given order. Up to `max_keys` keys are
/// processed concurrently. Returns one result for each operation, in the given order.
///
/// This is an implementation of [`StorageAdapter::batch`] for adapters whose backend has no batch
/// operation. It starts with [`validate_batch`].
pub async fn batch_by_key(
    adapter: &dyn StorageAdapter,
    operations: Vec<Operation>,
    options: BatchOptions,
    max_keys: usize,
) -> Vec<Result<Outcome>> {
    if let Some(rejected) = validate_batch(&adapter.capabilities(), &operations, options) {
        return rejected;
    }
    perform_all(adapter, operations, max_keys).await
}

/// The default of [`StorageAdapter::batch`].
pub(crate) async fn default_batch<A: StorageAdapter + ?Sized>(
    adapter: &A,
    operations: Vec<Operation>,
    options: BatchOptions,
) -> Vec<Result<Outcome>> {
    // A layer can repeat the claim of the store below it. Single calls would break that promise.
    let capabilities = adapter.capabilities().without(Capability::AtomicBatch);
    if let Some(rejected) = validate_batch(&capabilities, &operations, options) {
        return rejected;
    }
    perform_all(adapter, operations, MAX_CONCURRENT_KEYS).await
}

async fn perform_all<A: StorageAdapter + ?Sized>(
    adapter: &A,
    operations: Vec<Operation>,
    max_keys: usize,
) -> Vec<Result<Outcome>> {
    let count = operations.len();
    let mut by_key: HashMap<Key, Vec<(usize, Operation)>> = HashMap::new();
    for (position, operation) in operations.into_iter().enumerate() {
        by_key.entry(operation.key().clone()).or_default().push((position, operation));
    }
    let mut results: Vec<Option<Result<Outcome>>> = (0..count).map(|_| None).collect();
    let mut finished_keys = stream::iter(by_key.into_values())
        .map(|operations| async move {
            let mut outcomes = Vec::with_capacity(operations.len());
            for (position, operation) in operations {
                outcomes.push((position, perform(adapter, operation).await));
            }
            outcomes
        })
        .buffer_unordered(max_keys);
    while let Some(outcomes) = finished_keys.next().await {
        for (position, outcome) in outcomes {
            results[position] = Some(outcome);
        }
    }
    results.into_iter().map(|result| result.expect("every operation belongs to one key's list")).collect()
}

async fn perform<A: StorageAdapter + ?Sized>(adapter: &A, operation: Operation) -> Result<Outcome> {
    match operation {
        Operation::Get(key, options) => adapter.get(&key, options).await.map(Outcome::Got),
        Operation::Put(key, body, options) => adapter.put(&key, body, options).await.map(Outcome::Put),
        Operation::Delete(key, options) => adapter.delete(&key, options).await.map(|()| Outcome::Deleted),
    }
}
