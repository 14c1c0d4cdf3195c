//! Transactions: runs a closure, commits its writes in one atomic batch, and retries both after a
//! conflict.

use super::hot_key::Caller;
use crate::{
    Attributes, Backoff, BatchOptions, Capability, Error, ErrorKind, GetOptions, GetResult, Key, Object,
    Operation, Outcome, Result, Store, Transaction,
    safety::FENCED_PREFIX,
    transaction::{AccessSet, Attempt, Conditions, ReadValue},
};

/// The number of written keys among which a transaction looks for other writers.
const MAX_WATCHED_KEYS: usize = 8;

impl Store {
    /// Reads and writes several keys in one step, and returns the result of `body`.
    ///
    /// The writes of `body` are applied together, and only if none of its keys has changed since
    /// it was read. Otherwise `body` runs again, so it should have no side effects. Transactions
    /// are strictly serializable: each takes effect at one moment during its call.
    ///
    /// A running `body` can see values of different moments. Its result or error is only returned
    /// if they were all current at one moment. So return an error for values that contradict each
    /// other, and do not panic.
    ///
    /// The keys that were only read are compared, if the store
    /// [accepts conditions](crate::StorageAdapter::accepts_conditions). Otherwise a commit with
    /// writes also writes them, without changing their values. They then get a new version, and
    /// watches are notified.
    ///
    /// # Errors
    /// - The error of `body`, or the first error of its [`Transaction`]. Nothing was written.
    /// - [`Unsupported`](ErrorKind::Unsupported) if the store lacks
    ///   [`AtomicBatch`](Capability::AtomicBatch), as directories and buckets do without the layer
    ///   `Atomic`, or is not [`Linearizable`](Capability::Linearizable). `body` was not called.
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if `body` has written or deleted a fenced value.
    /// - [`Conflict`](ErrorKind::Conflict) if a key changed during each of the 100 attempts of the
    ///   default [`Backoff`].
    /// - The errors of [`batch`](Store::batch). If [`is_indeterminate`](Error::is_indeterminate)
    ///   returns `true`, all writes or none were applied, and `body` is not retried.
    ///
    /// # Cancel safety
    /// If the future is dropped, all writes or none are applied.
    ///
    /// # Cost
    /// One read for each key, and one atomic batch, for each attempt. A transaction that only reads
    /// one key needs no batch. The transactions of this store and its clones that write the same
    /// key take turns, like [updates](Store::update), so that they need about two attempts.
    ///
    /// # Examples
    /// ```
    /// # use leasehold_core::{Result, Store};
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<()> {
    /// # let store = Store::new(leasehold_memory::Memory::new());
    /// store.transaction(async |tx| {
    ///     let a: i64 = tx.get_json("a").await?.unwrap_or(0);
    ///     let b: i64 = tx.get_json("b").await?.unwrap_or(0);
    ///     tx.put_json("a", &(a - 10))?;
    ///     tx.put_json("b", &(b + 10))
    /// }).await?;
    /// # Ok(()) }
    /// ```
    pub async fn transaction<T, E, F>(&self, mut body: impl FnMut(Transaction) -> F) -> Result<T, E>
    where
        E: From<Error>,
        F: Future<Output = Result<T, E>>,
    {
        let context = |error: Error| error.replace_operation("transaction").with_store(self);
        if !self.capabilities().supports(Capability::AtomicBatch) {
            let message = match self.capabilities().weakened_by(Capability::AtomicBatch) {
                Some(layer) => format!(
                    "{layer} removes atomic-batch, which transactions need; change that, or have the layer \
                     Atomic above it and not below"
                ),
                None => {
                    "the store does not offer atomic-batch, which transactions need; add the layer Atomic"
                        .to_owned()
                }
            };
            return Err(context(Error::new(ErrorKind::Unsupported(Capability::AtomicBatch), message)).into());
        }
        for capability in [Capability::Linearizable, Capability::ConditionalPut] {
            self.require(capability).map_err(context)?;
        }
        let backoff = Backoff::default();
        let mut callers = Vec::new();
        for attempt in 0..backoff.max_attempts {
            let transaction = Transaction::begin(self);
            let result = body(transaction.clone()).await;
            let Attempt { accesses, failure } = transaction.end();
            let result =
                result.and_then(|value| failure.map_or(Ok(value), |error| Err(context(error).into())));
            let is_final = match result.is_ok() && accesses.has_writes() {
                // The earlier writers of the key have probably changed what `body` has read.
                true if callers.is_empty() && self.take_turn(&accesses, &mut callers).await => {
                    callers[0].check_earlier_write().map_err(context)?;
                    continue;
                }
                true => match callers.first_mut() {
                    Some(caller) => caller.write(Box::pin(self.commit(accesses))).await,
                    None => Box::pin(self.commit(accesses)).await,
                },
                false => self.validate(&accesses).await,
            };
            if is_final.map_err(context)? {
                return result;
            }
            backoff.wait(attempt, self.environment()).await;
        }
        Err(context(backoff.exhausted()).into())
    }

    /// Becomes a caller of the updated keys, and waits for the turn of the one that then comes
    /// first in `callers`. Returns whether it had to wait.
    ///
    /// One turn cannot cause a deadlock. A key with other callers is the probable cause of
    /// conflicts.
    async fn take_turn(&self, accesses: &AccessSet, callers: &mut Vec<Caller>) -> bool {
        callers.extend(accesses.updates().take(MAX_WATCHED_KEYS).filter_map(|key| self.caller(key)));
        callers.sort_by_key(|caller| caller.place.is_alone());
        let Some(first) = callers.first_mut() else { return false };
        first.place.take_turn(&*self.environment().clock).await
    }

    /// Applies the writes. Returns `false` and changes nothing if a key that was read has changed.
    async fn commit(&self, mut accesses: AccessSet) -> Result<bool> {
        self.read_replaced(&mut accesses).await?;
        accesses.check_fences()?;
        if self.adapter().accepts_conditions() {
            match self.all_or_conflict(accesses.to_commit(Conditions::Compare)).await {
                // A server or a Raft member can be older than the others.
                Err(error)
                    if matches!(error.kind(), ErrorKind::Unsupported(_)) && !error.is_indeterminate() => {}
                result => return Ok(result?.is_some()),
            }
        }
        Ok(self.all_or_conflict(accesses.to_commit(Conditions::Rewrite)).await?.is_some())
    }

    /// Reads enough of the values that blind writes replace to recognise a fence.
    async fn read_replaced(&self, accesses: &mut AccessSet) -> Result<()> {
        let keys = accesses.blind_writes();
        let options = GetOptions::default().range(0..FENCED_PREFIX.len() as u64);
        let get = |key: &Key| Operation::Get(key.clone(), options.clone());
        let results = match &keys[..] {
            [] => Vec::new(),
            // In a database, a batch costs more than a single read.
            [key] => vec![self.adapter().get(key, options.clone()).await.map(Outcome::Got)],
            _ => self.batch(keys.iter().map(get).collect(), BatchOptions::default()).await,
        };
        for (key, result) in keys.iter().zip(results) {
            match receive_start(result).await {
                Ok(start) => accesses.record_replaced(key, start),
                // Replacing a damaged value is the way to repair it.
                Err(error) if error.kind() == ErrorKind::Corrupt => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns `true` if all values that were read were current at one moment.
    async fn validate(&self, accesses: &AccessSet) -> Result<bool> {
        let reads = accesses.reads();
        if reads.len() <= 1 {
            return Ok(true);
        }
        let mut operations = Vec::with_capacity(reads.len());
        for (key, version) in &reads {
            let options = GetOptions { if_none_match: version.cloned(), ..GetOptions::default() };
            operations.push(Operation::Get((*key).clone(), options));
        }
        let Some(outcomes) = self.all_or_conflict(operations).await? else { return Ok(false) };
        Ok(reads.iter().zip(outcomes).all(|((_, version), outcome)| match outcome {
            Outcome::Got(GetResult::NotModified) => version.is_some(),
            Outcome::Got(GetResult::NotFound) => version.is_none(),
            _ => false,
        }))
    }

    /// Performs an atomic batch. Returns `None` only if it certainly changed nothing, and a
    /// conflict was the only cause.
    async fn all_or_conflict(&self, operations: Vec<Operation>) -> Result<Option<Vec<Outcome>>> {
        let count = operations.len();
        let has_writes = operations.iter().any(|operation| !matches!(operation, Operation::Get(..)));
        let (mut outcomes, mut errors) = (Vec::with_capacity(count), Vec::new());
        for result in self.batch(operations, BatchOptions::atomic()).await {
            match result {
                Ok(outcome) => outcomes.push(outcome),
                Err(error) if error.is_indeterminate() => return Err(error),
                Err(error) => errors.push(error),
            }
        }
        if outcomes.len() == count && errors.is_empty() {
            return Ok(Some(outcomes));
        }
        // The other operations of a failed batch report a conflict, regardless of the cause.
        let is_rejected = errors.len() == count;
        match errors.into_iter().find(|error| !error.is_conflict()) {
            None if is_rejected => Ok(None),
            Some(cause) if is_rejected || !has_writes => Err(cause),
            _ => {
                let message = "the adapter reported success for only a part of an atomic batch";
                let error = Error::new(ErrorKind::Unexpected, message);
                Err(if has_writes { error.indeterminate() } else { error })
            }
        }
    }
}

/// Returns the first bytes of a value, without its attributes, which a blind write does not keep.
async fn receive_start(result: Result<Outcome>) -> Result<Option<ReadValue>> {
    let Outcome::Got(GetResult::Found(Object { metadata, body, .. })) = result? else { return Ok(None) };
    let bytes = body.receive(FENCED_PREFIX.len() as u64).await?;
    Ok(Some(ReadValue { metadata: metadata.attributes(Attributes::new()), bytes }))
}
