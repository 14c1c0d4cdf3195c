//! The operations and results of a batch, and the checks that every batch must pass.

use crate::{
    Body, Bytes, Capabilities, Capability, DeleteOptions, Error, GetOptions, GetResult, Key, PutOptions,
    Result, Version,
};

/// Options of [`StorageAdapter::batch`](crate::StorageAdapter::batch).
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct BatchOptions {
    /// Applies either all operations or none, and makes them visible to readers at the same moment.
    ///
    /// Requires [`Capability::AtomicBatch`].
    pub atomic: bool,
}

impl BatchOptions {
    /// Returns the options of an atomic batch.
    pub fn atomic() -> Self {
        Self { atomic: true }
    }
}

/// One operation of a batch.
#[derive(Debug)]
#[non_exhaustive]
pub enum Operation {
    /// Reads a value.
    Get(Key, GetOptions),
    /// Writes a value.
    Put(Key, Body, PutOptions),
    /// Deletes a value.
    Delete(Key, DeleteOptions),
}

impl Operation {
    /// Sets [`is_latest`](GetOptions::is_latest) in the options.
    pub fn set_latest(&mut self) {
        match self {
            Self::Get(_, GetOptions { is_latest, .. })
            | Self::Put(_, _, PutOptions { is_latest, .. })
            | Self::Delete(_, DeleteOptions { is_latest, .. }) => *is_latest = true,
        }
    }

    /// Returns [`is_latest`](GetOptions::is_latest) of the options.
    pub fn is_latest(&self) -> bool {
        match self {
            Self::Get(_, GetOptions { is_latest, .. })
            | Self::Put(_, _, PutOptions { is_latest, .. })
            | Self::Delete(_, DeleteOptions { is_latest, .. }) => *is_latest,
        }
    }

    /// Returns the key that the operation reads, writes or deletes.
    pub fn key(&self) -> &Key {
        match self {
            Self::Get(key, _) | Self::Put(key, ..) | Self::Delete(key, _) => key,
        }
    }

    /// Reads the content into memory.
    ///
    /// # Errors
    /// Those of [`Body::collect`].
    pub async fn into_step(self, max_value_bytes: u64) -> Result<BatchStep> {
        Ok(match self {
            Self::Get(_, options) => BatchStep::Get(options),
            Self::Put(_, body, options) => BatchStep::Put(body.collect(max_value_bytes).await?, options),
            Self::Delete(_, options) => BatchStep::Delete(options),
        })
    }
}

/// An operation of a batch, with its content in memory. For implementations of
/// [`StorageAdapter::batch`](crate::StorageAdapter::batch).
///
/// Streams must be read before a transaction or a lock, because a slow one would block all other
/// writers.
#[derive(Clone, Debug)]
pub enum BatchStep {
    /// Reads a value.
    Get(GetOptions),
    /// Writes a value.
    Put(Bytes, PutOptions),
    /// Deletes a value.
    Delete(DeleteOptions),
}

/// Replaces all results of an atomic batch by errors if one of them is an error.
pub fn all_or_none<T>(results: Vec<Result<T>>) -> Vec<Result<T>> {
    if results.iter().all(Result::is_ok) {
        return results;
    }
    let aborted = || Error::conflict("another operation of this atomic batch failed; nothing was changed");
    results.into_iter().map(|result| result.and_then(|_| Err(aborted()))).collect()
}

/// The result of one successful operation of a batch.
#[derive(Debug)]
#[non_exhaustive]
pub enum Outcome {
    /// The result of [`Operation::Get`].
    Got(GetResult),
    /// The version that [`Operation::Put`] wrote.
    Put(Version),
    /// The value of [`Operation::Delete`] does not exist any more.
    Deleted,
}

/// Checks a batch before any of its operations runs. For implementations of
/// [`StorageAdapter::batch`](crate::StorageAdapter::batch).
///
/// Returns `None` if the batch is valid. Otherwise returns the results of the rejected batch: the
/// same error for each operation. The error is
///
/// - [`InvalidInput`](crate::ErrorKind::InvalidInput) if the batch has more operations than
///   [`max_batch_operations`](crate::Limits::max_batch_operations),
/// - [`Unsupported`](crate::ErrorKind::Unsupported) if the batch is atomic and the adapter does not
///   claim [`Capability::AtomicBatch`].
pub fn validate_batch(
    capabilities: &Capabilities,
    operations: &[Operation],
    options: BatchOptions,
) -> Option<Vec<Result<Outcome>>> {
    let limit = capabilities.limits().max_batch_operations;
    let error: &dyn Fn() -> Error = if operations.len() > limit {
        &|| Error::invalid_input(format!("a batch has at most {limit} operations; split it"))
    } else if options.atomic && !capabilities.supports(Capability::AtomicBatch) {
        &|| capabilities.unsupported(Capability::AtomicBatch)
    } else {
        return None;
    };
    Some(operations.iter().map(|operation| Err(error().with_context("batch", operation.key()))).collect())
}
