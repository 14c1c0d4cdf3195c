//! Performs a batch: unconditional deletes in one bulk delete, all other operations one by one.

use std::collections::HashMap;

use futures_util::{
    future::join,
    stream::{self, StreamExt},
};
use leasehold_core::{
    BatchOptions, DeleteOptions, Error, ErrorKind, Key, Operation, Outcome, Result, StorageAdapter,
    batch_by_key, safety::is_job_key, validate_batch,
};
use object_store::Error as ObjectStoreError;

use super::profiled_store::ProfiledStore;
use crate::error::{self, WriteError};

const MAX_CONCURRENT_KEYS: usize = 16;

/// The result of an operation, with its position in the batch.
type PositionedResult = (usize, Result<Outcome>);

/// The state of the keys that a bulk delete has not confirmed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unconfirmed {
    NotDeleted,
    /// The service was overloaded.
    ProbablyNotDeleted,
    /// Some of them may be deleted, after an error of this kind.
    Unknown(ErrorKind),
}

pub(super) async fn batch(
    adapter: &dyn StorageAdapter,
    store: &ProfiledStore,
    operations: Vec<Operation>,
    options: BatchOptions,
) -> Vec<Result<Outcome>> {
    if let Some(rejected) = validate_batch(&adapter.capabilities(), &operations, options) {
        return rejected;
    }
    let mut operations_of_key: HashMap<Key, usize> = HashMap::new();
    for operation in &operations {
        *operations_of_key.entry(operation.key().clone()).or_default() += 1;
    }
    let count = operations.len();
    let (mut deletes, mut others, mut other_positions) = (Vec::new(), Vec::new(), Vec::new());
    for (position, operation) in operations.into_iter().enumerate() {
        match operation {
            // Several operations on one key must run in the given order.
            Operation::Delete(key, options) if options.if_match.is_none() && operations_of_key[&key] == 1 => {
                deletes.push((position, key));
            }
            other => {
                other_positions.push(position);
                others.push(other);
            }
        }
    }
    let (deleted, other_results) = join(
        delete_keys(adapter, store, deletes),
        batch_by_key(adapter, others, options, MAX_CONCURRENT_KEYS),
    )
    .await;
    let mut results: Vec<Option<Result<Outcome>>> = (0..count).map(|_| None).collect();
    for (position, result) in deleted.into_iter().chain(other_positions.into_iter().zip(other_results)) {
        results[position] = Some(result);
    }
    results.into_iter().map(|result| result.expect("every operation is a delete or another")).collect()
}

/// Deletes keys that are all different.
async fn delete_keys(
    adapter: &dyn StorageAdapter,
    store: &ProfiledStore,
    deletes: Vec<(usize, Key)>,
) -> Vec<PositionedResult> {
    let (bulk, mut single): (Vec<_>, Vec<_>) = match deletes.len() {
        0 | 1 => (Vec::new(), deletes),
        // Only a single delete is repeated after a lost response.
        _ => deletes.into_iter().partition(|(_, key)| store.path(key).is_ok() && !is_job_key(key)),
    };
    let mut pending: HashMap<Key, usize> = bulk.into_iter().map(|(position, key)| (key, position)).collect();
    let mut results = Vec::with_capacity(pending.len() + single.len());
    let unconfirmed = bulk_delete(store, &mut pending, &mut results).await;
    let pending = pending.into_iter().map(|(key, position)| (position, key));
    match unconfirmed {
        // Deleting them one by one returns the reason for each.
        Unconfirmed::NotDeleted | Unconfirmed::ProbablyNotDeleted => single.extend(pending),
        // They may be deleted already. A second delete could remove a value that another client has
        // written since.
        Unconfirmed::Unknown(kind) => results.extend(pending.map(|(position, key)| {
            let message = "the response to a bulk delete was lost or does not mention this key; read the key";
            let error =
                Error::new(kind, message).indeterminate().with_context("delete", &key).with_store(adapter);
            (position, Err(error))
        })),
    }
    let mut single_deletes = stream::iter(single)
        .map(|(position, key)| async move {
            let deleted = adapter.delete(&key, DeleteOptions::default()).await;
            let may_be_deleted = unconfirmed == Unconfirmed::ProbablyNotDeleted && store.path(&key).is_ok();
            let deleted = deleted.map_err(|error| if may_be_deleted { error.indeterminate() } else { error });
            (position, deleted.map(|()| Outcome::Deleted))
        })
        .buffer_unordered(MAX_CONCURRENT_KEYS);
    while let Some(result) = single_deletes.next().await {
        results.push(result);
    }
    drop(single_deletes);
    results
}

/// Deletes the `pending` keys in one call, and moves each confirmed delete to `results`.
async fn bulk_delete(
    store: &ProfiledStore,
    pending: &mut HashMap<Key, usize>,
    results: &mut Vec<PositionedResult>,
) -> Unconfirmed {
    if pending.is_empty() {
        return Unconfirmed::NotDeleted;
    }
    let paths: Vec<_> = pending.keys().filter_map(|key| store.path(key).ok()).map(Ok).collect();
    let (mut was_rejected, mut was_overloaded, mut uncertainty) = (false, false, None);
    let mut responses = store.store.delete_stream(stream::iter(paths).boxed());
    while let Some(response) = responses.next().await {
        let deleted = match &response {
            Ok(path) => Some(path.as_ref()),
            Err(error @ ObjectStoreError::NotFound { path, .. }) if error::is_not_found(error) => {
                Some(path.as_str())
            }
            Err(_) => None,
        };
        if let Some(position) = deleted.and_then(|path| pending.remove(path)) {
            results.push((position, Ok(Outcome::Deleted)));
            continue;
        }
        // One error can concern many keys, so errors are not matched to keys.
        let Err(error) = response else { continue };
        match WriteError::unconditional(error, store.profile.has_internal_retries) {
            WriteError::Indeterminate(error) => uncertainty = Some(error.kind()),
            WriteError::Overloaded(_) => was_overloaded = true,
            WriteError::PreconditionFailed | WriteError::NotApplied(_) => was_rejected = true,
        }
    }
    match uncertainty {
        Some(kind) => Unconfirmed::Unknown(kind),
        None if was_overloaded => Unconfirmed::ProbablyNotDeleted,
        None if was_rejected => Unconfirmed::NotDeleted,
        None => Unconfirmed::Unknown(ErrorKind::Unexpected),
    }
}
