//! Runs a batch of operations. Deletes share requests where that is possible.

use std::collections::HashMap;

use futures_util::{
    FutureExt,
    future::{self, BoxFuture},
    stream::{self, StreamExt},
};
use leasehold_core::{
    BatchOptions, DeleteOptions, Key, Operation, Outcome, Result, StorageAdapter, batch_by_key,
    validate_batch,
};

use crate::{bulk_delete, store::S3};

/// The number of requests that run at the same time.
pub(crate) const REQUESTS_IN_FLIGHT: usize = 32;

impl S3 {
    /// Runs `operations` and returns their results in the same order.
    ///
    /// A delete without a precondition shares a request with others if no other operation of the
    /// batch has its key.
    pub(crate) async fn run_batch(
        &self,
        operations: Vec<Operation>,
        options: BatchOptions,
    ) -> Vec<Result<Outcome>> {
        if let Some(errors) = validate_batch(&self.capabilities(), &operations, options) {
            return errors;
        }
        let mut in_bulk = select_bulk_deletes(&operations);
        for index in 0..operations.len() {
            let key = operations[index].key().clone();
            match if in_bulk[index] { self.doubtful_spelling(&key).await } else { Ok(None) } {
                Ok(spelling) => in_bulk[index] &= spelling.is_none(),
                Err(error) => {
                    return Vec::from_iter(
                        operations.iter().map(|it| Err(self.annotate("batch", it.key())(error.clone()))),
                    );
                }
            }
        }
        let (mut bulk_deletes, mut others) = (Vec::new(), Vec::new());
        for (operation, in_bulk) in operations.into_iter().zip(&in_bulk) {
            match operation {
                Operation::Delete(key, _) if *in_bulk => bulk_deletes.push(key),
                operation => others.push(operation),
            }
        }
        let requests: Vec<BoxFuture<'_, _>> =
            bulk_deletes.chunks(bulk_delete::MAX_KEYS).map(|keys| self.delete_chunk(keys).boxed()).collect();
        let (bulk_results, other_results) = future::join(
            stream::iter(requests).buffered(REQUESTS_IN_FLIGHT).concat(),
            batch_by_key(self, others, options, REQUESTS_IN_FLIGHT),
        )
        .await;
        let (mut bulk_results, mut other_results) = (bulk_results.into_iter(), other_results.into_iter());
        let results = in_bulk
            .into_iter()
            .map(|in_bulk| if in_bulk { bulk_results.next() } else { other_results.next() });
        results.map(|result| result.expect("there is one result for each operation")).collect()
    }

    async fn delete_chunk(&self, keys: &[Key]) -> Vec<Result<Outcome>> {
        if let [key] = keys {
            return vec![self.delete(key, DeleteOptions::default()).await.map(|()| Outcome::Deleted)];
        }
        let results = bulk_delete::delete_objects(&self.client, keys).await.into_iter().zip(keys);
        results
            .map(|(result, key)| result.map(|()| Outcome::Deleted).map_err(self.annotate("delete", key)))
            .collect()
    }
}

/// Returns for each operation whether it is a delete that can share a request with others.
fn select_bulk_deletes(operations: &[Operation]) -> Vec<bool> {
    let mut operations_of_key: HashMap<&Key, usize> = HashMap::new();
    for operation in operations {
        *operations_of_key.entry(operation.key()).or_default() += 1;
    }
    let is_bulk_delete = |operation: &Operation| match operation {
        Operation::Delete(key, options) => {
            options.if_match.is_none() && operations_of_key[key] == 1 && bulk_delete::accepts(key)
        }
        _ => false,
    };
    operations.iter().map(is_bulk_delete).collect()
}
