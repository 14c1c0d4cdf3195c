//! Batches: reading, writing and deleting many keys with one call.

use futures_util::stream::TryStreamExt;

use crate::{
    BatchOptions, DeleteOptions, Entry, Error, ErrorKind, GetOptions, IntoBody, IntoKey, Object, Operation,
    Outcome, PutOptions, Result, Store, Version,
};

/// The number of keys that S3 deletes with one request.
const MAX_DELETED_KEYS: usize = 1_000;

impl Store {
    /// Reads many values. Returns one result for each key, in the given order.
    ///
    /// A result is `None` if the key does not exist. If one read fails, the results of the others
    /// are still returned.
    ///
    /// # Cost
    /// Depends on the adapter. Without a batch operation in the backend, it is one request for each
    /// key, and several run at the same time.
    #[must_use = "each read has its own result, which may be an error"]
    pub async fn get_many<K: IntoKey>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Vec<Result<Option<Object>>> {
        let operations =
            keys.into_iter().map(|key| Ok(Operation::Get(key.into_key()?, GetOptions::default())));
        let results = self.batch_valid(operations.collect()).await;
        let found = |outcome| match outcome {
            Outcome::Got(result) => Ok(result.found()),
            _ => Err(mismatch()),
        };
        results.into_iter().map(|result| result.and_then(found)).collect()
    }

    /// Writes many values without a precondition. Returns one result for each, in the given order.
    ///
    /// A result is the new version of the value. The writes are independent: some can fail while
    /// others succeed. Use [`batch`](Store::batch) for an atomic batch or for preconditions.
    ///
    /// ```
    /// # use leasehold_core::{Result, Store};
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<()> {
    /// # let store = Store::new(leasehold_memory::Memory::new());
    /// for result in store.put_many([("a", "1"), ("b", "2")]).await {
    ///     result?;
    /// }
    /// # Ok(()) }
    /// ```
    #[must_use = "each write has its own result, which may be an error"]
    pub async fn put_many<K: IntoKey, B: IntoBody>(
        &self,
        values: impl IntoIterator<Item = (K, B)>,
    ) -> Vec<Result<Version>> {
        let operations = values.into_iter().map(|(key, body)| {
            let key = key.into_written_key()?;
            let body = body.into_body().map_err(|error| error.with_context("put", &key))?;
            Ok(Operation::Put(key, body, PutOptions::default()))
        });
        let results = self.batch_valid(operations.collect()).await;
        let version = |outcome| match outcome {
            Outcome::Put(version) => Ok(version),
            _ => Err(mismatch()),
        };
        results.into_iter().map(|result| result.and_then(version)).collect()
    }

    /// Deletes all keys that start with `prefix`, except the records of Leasehold. Returns their
    /// number.
    ///
    /// Locks, ids and logs below the prefix stay. A key that is written meanwhile can stay, too.
    ///
    /// # Errors
    /// The first error of the list or of a delete. Some keys can be deleted then, so call it again.
    ///
    /// # Cost
    /// A list, and one batch for each 1,000 keys.
    pub async fn delete_prefix(&self, prefix: impl AsRef<str> + Send) -> Result<u64> {
        let max_keys = MAX_DELETED_KEYS.min(self.capabilities().limits().max_batch_operations).max(1);
        let (mut batches, mut deleted) =
            (self.list(prefix).latest().without_internal().stream().try_chunks(max_keys), 0);
        while let Some(entries) = batches.try_next().await.map_err(|failed| failed.1)? {
            let delete = |entry: Entry| Operation::Delete(entry.key, DeleteOptions::default());
            for result in self.batch(entries.into_iter().map(delete).collect(), BatchOptions::default()).await
            {
                result?;
                deleted += 1;
            }
        }
        Ok(deleted)
    }

    /// Performs reads, writes and deletes. Returns one result for each operation, in the given
    /// order.
    ///
    /// Operations on the same key run in the given order. Operations on different keys may run in
    /// any order. With [`BatchOptions::atomic`], either all operations are applied or none.
    ///
    /// ```
    /// # use leasehold_core::{BatchOptions, Key, Operation, Precondition, Result, Store};
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<()> {
    /// # let store = Store::new(leasehold_memory::Memory::new());
    /// let create = |key: &str, value: &'static str| -> Result<Operation> {
    ///     Ok(Operation::Put(Key::new(key)?, value.into(), Precondition::Absent.into()))
    /// };
    /// let operations = vec![create("users/42", "ada")?, create("emails/ada@example.com", "42")?];
    /// let results = store.batch(operations, BatchOptions::atomic()).await;
    /// assert!(results.iter().all(Result::is_ok)); // both keys exist now; otherwise neither would
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Every result is an error and nothing was changed:
    ///
    /// - [`Unsupported`](ErrorKind::Unsupported) if the batch is atomic and the store does not
    ///   support [`AtomicBatch`](crate::Capability::AtomicBatch).
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if the batch has more operations than
    ///   [`max_batch_operations`](crate::Limits::max_batch_operations).
    #[must_use = "each operation has its own result, which may be an error"]
    pub async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        self.adapter().batch(operations, options).await
    }

    /// Performs the valid operations and returns their results together with the errors of the
    /// others.
    async fn batch_valid(&self, operations: Vec<Result<Operation>>) -> Vec<Result<Outcome>> {
        let mut results = Vec::with_capacity(operations.len());
        let mut valid = Vec::with_capacity(operations.len());
        for operation in operations {
            match operation {
                Ok(operation) => {
                    valid.push(operation);
                    results.push(None);
                }
                Err(error) => results.push(Some(Err(error))),
            }
        }
        let mut batch_results = self.batch(valid, BatchOptions::default()).await.into_iter();
        results
            .into_iter()
            .map(|result| result.or_else(|| batch_results.next()).unwrap_or_else(|| Err(mismatch())))
            .collect()
    }
}

fn mismatch() -> Error {
    Error::new(
        ErrorKind::Unexpected,
        "the adapter did not return one matching result for each operation of a batch",
    )
}
