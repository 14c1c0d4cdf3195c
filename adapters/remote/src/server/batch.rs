//! Performs a batch without holding all of its values in memory.
//!
//! A store returns the results of a batch together. A few bytes in a request can read a large
//! value, so the limit for the response would apply too late.

use leasehold_core::{BatchOptions, Error, GetResult, Operation, Outcome, Result, StorageAdapter};

use super::content::to_batch_result;
use crate::{MAX_BATCH_BYTES, MAX_MESSAGE_BYTES, messages::BatchResult};

/// The largest number of reads that the store receives at once.
const MAX_READS: usize = 64;

/// Performs a batch, and returns a result for each operation.
///
/// The values of a Raft cluster are in memory already. It receives the whole batch, because it
/// would take the second part for a retry of the first.
///
/// # Errors
/// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if an atomic batch reads too
/// much. Nothing is changed then.
pub(super) async fn perform(
    adapter: &dyn StorageAdapter,
    operations: Vec<Operation>,
    options: BatchOptions,
    is_replicated: bool,
) -> Result<Vec<BatchResult>> {
    let mut messages = Vec::with_capacity(operations.len());
    let parts = if is_replicated {
        vec![operations]
    } else if options.atomic {
        check_read_bytes(adapter, copy_reads(&operations)).await?;
        vec![operations]
    } else {
        split(operations)
    };
    let mut remaining_bytes = MAX_BATCH_BYTES;
    for part in parts {
        for result in adapter.batch(part, options).await {
            let result = match result {
                Ok(outcome) => to_batch_result(outcome, &mut remaining_bytes).await,
                Err(error) => Err(error),
            };
            let failed =
                |error: Error| BatchResult { error: Some((&error).into()), ..BatchResult::default() };
            messages.push(result.unwrap_or_else(failed));
        }
    }
    Ok(messages)
}

/// Splits operations into parts with at most [`MAX_READS`] reads, and keeps their order.
fn split(operations: Vec<Operation>) -> Vec<Vec<Operation>> {
    let (mut parts, mut part, mut reads) = (Vec::new(), Vec::new(), 0);
    for operation in operations {
        reads += usize::from(matches!(operation, Operation::Get(..)));
        if reads > MAX_READS {
            parts.push(std::mem::take(&mut part));
            reads = 1;
        }
        part.push(operation);
    }
    parts.push(part);
    parts
}

fn copy_reads(operations: &[Operation]) -> Vec<Operation> {
    let reads = operations.iter().filter_map(|operation| match operation {
        Operation::Get(key, options) if options.condition().is_none() => {
            Some(Operation::Get(key.clone(), options.clone()))
        }
        _ => None,
    });
    reads.collect()
}

/// Measures the reads of a batch that cannot be split, if it has many.
async fn check_read_bytes(adapter: &dyn StorageAdapter, reads: Vec<Operation>) -> Result<()> {
    if reads.len() <= MAX_READS {
        return Ok(());
    }
    let mut bytes = 0;
    for part in split(reads) {
        for result in adapter.batch(part, BatchOptions::default()).await {
            if let Ok(Outcome::Got(GetResult::Found(object))) = result {
                bytes += object.range.end - object.range.start;
            }
        }
        if bytes > MAX_MESSAGE_BYTES as u64 {
            return Err(Error::invalid_input(format!(
                "the atomic batch reads more than {MAX_MESSAGE_BYTES} bytes; read fewer values in one batch"
            )));
        }
    }
    Ok(())
}
