//! Batches: small writes are performed together and share their syncs. All other operations run
//! individually.
//!
//! A bulk write cannot contain a key twice, so small writes run in rounds. The first write of every
//! key is in the first round, the second one in the second round. This keeps the order of the
//! writes of one key.
//!
//! A round is split into chunks, which limits the number of open files and the unwritten data.
//!
//! If another writer holds the lock of an entry, that entry runs individually at the end, where it
//! waits for the lock. All later entries of its key run after it.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use futures_util::future::{Either, join};
use leasehold_core::{
    BatchOptions, Key, Operation, Outcome, Result, StorageAdapter, batch_by_key, validate_batch,
};

use crate::{
    bulk_write::{self, BulkChange, BulkEntry},
    descriptors::{self, Share},
    error::{WriteError, duplicate},
    io_limits::borrow_spare,
    store::Fs,
};

/// The maximum number of keys whose individual operations run at the same time.
const MAX_CONCURRENT_KEYS: usize = 16;
/// The largest value in a bulk write.
const MAX_BULK_VALUE_BYTES: u64 = 1 << 20;
/// The maximum number of entries in a chunk.
const MAX_CHUNK_ENTRIES: usize = 256;
/// The maximum size of all values in a chunk.
const MAX_CHUNK_BYTES: usize = 8 << 20;

/// The results of some operations, each with the position of its operation in the batch.
type Results = Vec<(usize, Result<Outcome>)>;

/// The operations of a batch, split by how they run.
#[derive(Default)]
struct BatchPlan {
    /// The bulk writes. No key occurs twice in a round.
    rounds: Vec<Vec<BulkEntry>>,
    /// The operations that run individually, with their positions.
    individual: Vec<(usize, Operation)>,
}

impl BatchPlan {
    fn new(operations: Vec<Operation>) -> Self {
        let operations: Vec<_> = operations.into_iter().enumerate().map(try_into_bulk).collect();
        // To keep the order, all operations of a key run individually if one of them has to.
        let individual_keys: HashSet<Key> = operations
            .iter()
            .filter_map(|operation| match operation {
                Either::Left(_) => None,
                Either::Right((_, operation)) => Some(operation.key().clone()),
            })
            .collect();
        let mut plan = Self::default();
        let mut next_round: HashMap<Key, usize> = HashMap::new();
        for operation in operations {
            match operation {
                Either::Left(entry) if !individual_keys.contains(&entry.key) => {
                    let round = next_round.entry(entry.key.clone()).or_default();
                    if plan.rounds.len() == *round {
                        plan.rounds.push(Vec::new());
                    }
                    plan.rounds[*round].push(entry);
                    *round += 1;
                }
                Either::Left(entry) => plan.individual.push(entry.into_operation()),
                Either::Right(operation) => plan.individual.push(operation),
            }
        }
        plan
    }
}

/// Converts a small write into an entry of a bulk write. Returns every other operation unchanged.
fn try_into_bulk((position, operation): (usize, Operation)) -> Either<BulkEntry, (usize, Operation)> {
    match operation {
        Operation::Put(key, body, options)
            if body.size().is_some_and(|size| size <= MAX_BULK_VALUE_BYTES) =>
        {
            match body.try_into_bytes() {
                Ok(bytes) => {
                    Either::Left(BulkEntry { position, key, change: BulkChange::Put(bytes, options) })
                }
                Err(stream) => Either::Right((position, Operation::Put(key, stream, options))),
            }
        }
        Operation::Delete(key, options) => {
            Either::Left(BulkEntry { position, key, change: BulkChange::Delete(options) })
        }
        other => Either::Right((position, other)),
    }
}

/// Splits a round into chunks that respect `max_entries` and [`MAX_CHUNK_BYTES`].
fn split_into_chunks(round: Vec<BulkEntry>, max_entries: usize) -> impl Iterator<Item = Arc<Vec<BulkEntry>>> {
    let (mut chunks, mut bytes) = (Vec::<Vec<BulkEntry>>::new(), 0);
    for entry in round {
        bytes += entry.size();
        match chunks.last_mut() {
            Some(chunk) if chunk.len() < max_entries && bytes <= MAX_CHUNK_BYTES => chunk.push(entry),
            _ => {
                bytes = entry.size();
                chunks.push(vec![entry]);
            }
        }
    }
    chunks.into_iter().map(Arc::new)
}

impl Fs {
    /// Performs a batch and returns the results in the order of the operations.
    pub(crate) async fn perform_batch(
        &self,
        operations: Vec<Operation>,
        options: BatchOptions,
    ) -> Vec<Result<Outcome>> {
        if let Some(errors) = validate_batch(&self.capabilities(), &operations, options) {
            return errors;
        }
        if let Err(error) = self.0.check_location() {
            let fail = |operation: &Operation| Err(self.annotate("batch", operation.key())(error.clone()));
            return operations.iter().map(fail).collect();
        }
        let mut results: Vec<_> = operations.iter().map(|_| None).collect();
        let BatchPlan { rounds, individual } = BatchPlan::new(operations);
        let (bulk, individual) =
            join(self.perform_rounds(rounds), self.perform_individually(individual)).await;
        for (position, result) in bulk.into_iter().chain(individual) {
            results[position] = Some(result);
        }
        results.into_iter().map(|result| result.expect("every operation is in the plan")).collect()
    }

    async fn perform_rounds(&self, rounds: Vec<Vec<BulkEntry>>) -> Results {
        let mut results = Vec::new();
        let mut blocked: Vec<(usize, Operation)> = Vec::new();
        let mut blocked_keys: HashSet<Key> = HashSet::new();
        for mut round in rounds {
            let behind_blocked = round.extract_if(.., |entry| blocked_keys.contains(&entry.key));
            blocked.extend(behind_blocked.map(BulkEntry::into_operation));
            // Each entry has an open file.
            let own = (Share::descriptors() / 4).clamp(1, MAX_CHUNK_ENTRIES);
            let loan = (own < round.len().min(descriptors::spare()).min(MAX_CHUNK_ENTRIES))
                .then(borrow_spare)
                .flatten();
            let max_entries = if loan.is_some() { descriptors::spare().min(MAX_CHUNK_ENTRIES) } else { own };
            for chunk in split_into_chunks(round, max_entries) {
                for (entry, result) in chunk.iter().zip(self.perform_chunk(chunk.clone()).await) {
                    let result = match result {
                        Ok(outcome) => Ok(outcome),
                        Err(WriteError::Failed(error)) => {
                            Err(self.annotate(entry.operation_name(), &entry.key)(error))
                        }
                        Err(WriteError::WouldBlock) => {
                            blocked_keys.insert(entry.key.clone());
                            blocked.push(entry.clone().into_operation());
                            continue;
                        }
                    };
                    results.push((entry.position, result));
                }
            }
        }
        results.extend(self.perform_individually(blocked).await);
        results
    }

    async fn perform_chunk(&self, entries: Arc<Vec<BulkEntry>>) -> Vec<Result<Outcome, WriteError>> {
        let count = entries.len();
        let results = self.run_bulk_write(move |inner| bulk_write::perform(inner, &entries)).await;
        results.unwrap_or_else(|error| (0..count).map(|_| Err(duplicate(&error).into())).collect())
    }

    /// Runs the operations of one key in their order, and those of different keys at the same time.
    async fn perform_individually(&self, operations: Vec<(usize, Operation)>) -> Results {
        let (positions, operations): (Vec<_>, Vec<_>) = operations.into_iter().unzip();
        let results = batch_by_key(self, operations, BatchOptions::default(), MAX_CONCURRENT_KEYS).await;
        positions.into_iter().zip(results).collect()
    }
}
