//! The adapter of the layer: checks each call, and passes it to the readers, the writer or the
//! store.

use std::{fmt, future::ready, sync::Arc, time::Duration};

use futures_util::stream::{self, StreamExt};
use leasehold_core::{
    Backoff, BatchOptions, Body, BoxStream, Capabilities, Capability, ChangeStream, DeleteOptions, Entry,
    Environment, Error, ErrorKind, GetOptions, GetResult, Key, Limits, ListOptions, Metadata, Operation,
    Outcome, ProcessRegistry, PutOptions, Result, StorageAdapter, Version, WatchScope, async_trait,
    batch_by_key, increment_with_cas,
    safety::{Frame, Origin},
    validate_batch,
};

use crate::{
    batch::{Batch, Failure, MAX_KEYS},
    keys, list, marker, read,
    storage::{Extent, Storage},
    write::Writer,
};

/// The capabilities that the store below must have.
const REQUIRED: [Capability; 2] = [Capability::Linearizable, Capability::ConditionalPut];

pub(crate) struct AtomicAdapter {
    storage: Arc<Storage>,
    writer: Writer,
    capabilities: Capabilities,
}

impl AtomicAdapter {
    pub(crate) fn new(
        inner: Arc<dyn StorageAdapter>,
        abort_after: Duration,
        environment: Environment,
    ) -> Self {
        let below = inner.capabilities();
        let storage = Arc::new(Storage::new(inner, environment));
        // Some keys pass through, so the layer adds neither `UniqueVersions` nor
        // `ConditionalDelete`.
        let capabilities = below
            .with(Capability::AtomicBatch)
            .with_adding_by_swap()
            .with_encoding(below.encoding().with(Frame::Atomic))
            .weakened("the layer Atomic", [Capability::Attributes])
            .with_limits(Limits { max_value_bytes: storage.max_value_bytes(), ..below.limits() });
        Self { writer: Writer::new(storage.clone(), abort_after), storage, capabilities }
    }

    fn inner(&self) -> &dyn StorageAdapter {
        &*self.storage.inner
    }

    fn check_store(&self) -> Result<()> {
        let Some(missing) = REQUIRED.into_iter().find(|required| !self.capabilities.supports(*required))
        else {
            return Ok(());
        };
        let message = match self.capabilities.weakened_by(missing) {
            Some(layer) => format!("the layer Atomic needs {missing}, which {layer} removes; leave that out"),
            None => format!("the layer Atomic needs {missing}, which the store lacks; use another store"),
        };
        Err(Error::new(ErrorKind::Unsupported(missing), message))
    }

    /// Prepares a call that uses keys with headers.
    async fn prepare(&self) -> Result<()> {
        self.check_store()?;
        self.storage.prepare_read().await
    }

    /// Performs all operations or none.
    async fn perform(&self, operations: Vec<Operation>) -> Result<Vec<Outcome>, Failure> {
        self.prepare().await?;
        let batch = Batch::new(operations, self.capabilities).await?;
        if batch.has_writes() {
            return self.writer.write(&batch).await;
        }
        let states = read::read_together(&self.storage, &batch.keys).await?;
        Ok(batch.apply(&states, &self.storage.environment)?.0)
    }

    async fn perform_one(
        &self,
        name: &'static str,
        key: &Key,
        operation: Operation,
    ) -> Result<Option<Outcome>> {
        let outcomes = self.perform(vec![operation]).await;
        Ok(outcomes.map_err(|failure| self.describe(failure.error, name, key))?.pop())
    }

    fn describe(&self, error: Error, operation: &'static str, key: &Key) -> Error {
        error.replace_operation(operation).with_context(operation, key).with_store(self)
    }

    /// Returns `true` if callers may see `key`, which passes through.
    ///
    /// A client of a server would take the marker as a sign that it lacks the layer.
    fn is_visible(&self, operation: &'static str, key: &Key) -> Result<bool> {
        if keys::is_announcement(key) {
            return Err(self.describe(marker::second_layer(), operation, key));
        }
        Ok(!keys::is_reserved(key))
    }

    /// Returns `true` if a write of `key` goes to the store unchanged.
    fn forwards_write(&self, operation: &'static str, key: &Key) -> Result<bool> {
        keys::check_not_reserved(key).map_err(|error| self.describe(error, operation, key))?;
        Ok(keys::passes_through(key))
    }
}

impl fmt::Debug for AtomicAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Atomic").field(&self.inner()).finish()
    }
}

impl fmt::Display for AtomicAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.inner(), f)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for AtomicAdapter {
    leasehold_core::forward_calls!([list_level] to None);
    leasehold_core::forward_calls!([backend_of] to self.inner());

    fn capabilities(&self) -> Capabilities {
        self.capabilities
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        if keys::passes_through(key) {
            return if self.is_visible("head", key)? { self.inner().head(key).await } else { Ok(None) };
        }
        let head = async {
            self.prepare().await?;
            Ok(read::read_key(&self.storage, key, Extent::Header).await?.metadata())
        };
        head.await.map_err(|error| self.describe(error, "head", key))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        if keys::passes_through(key) {
            return match self.is_visible("get", key)? {
                true => self.inner().get(key, options).await,
                false => Ok(GetResult::NotFound),
            };
        }
        let get = async {
            self.prepare().await?;
            read::get(&self.storage, key, options).await
        };
        get.await.map_err(|error| self.describe(error, "get", key))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        // Only the attributes of this record show that a bucket was copied.
        if !Origin::is_record(key) {
            self.capabilities.check_put(&options).map_err(|error| self.describe(error, "put", key))?;
        }
        if self.forwards_write("put", key)? {
            return self.inner().put(key, body, options).await;
        }
        match self.perform_one("put", key, Operation::Put(key.clone(), body, options)).await? {
            Some(Outcome::Put(version)) => Ok(version),
            _ => unreachable!("the outcome of a put is its version"),
        }
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        if options.if_match.is_some() && !self.capabilities.supports(Capability::ConditionalDelete) {
            return Err(self.describe(Error::unsupported(Capability::ConditionalDelete), "delete", key));
        }
        if self.forwards_write("delete", key)? {
            return self.inner().delete(key, options).await;
        }
        self.perform_one("delete", key, Operation::Delete(key.clone(), options)).await.map(drop)
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        match self.check_store() {
            Ok(()) => list::list(self.storage.clone(), options),
            Err(error) => stream::once(ready(Err(error.with_operation("list").with_store(self)))).boxed(),
        }
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        if self.forwards_write("increment", key)? {
            return self.inner().increment(key, delta).await;
        }
        let sum = increment_with_cas(self, key, delta, &Backoff::default(), &self.storage.environment).await;
        sum.map_err(|error| self.describe(error, "increment", key))
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        if !options.atomic || operations.is_empty() {
            return batch_by_key(self, operations, options, MAX_KEYS).await;
        }
        if let Some(rejected) = validate_batch(&self.capabilities, &operations, options) {
            return rejected;
        }
        let keys: Vec<Key> = operations.iter().map(|operation| operation.key().clone()).collect();
        let Failure { error, position } = match self.perform(operations).await {
            Ok(outcomes) => return outcomes.into_iter().map(Ok).collect(),
            Err(failure) => failure,
        };
        let error_at = |index| match position {
            Some(position) if position != index => {
                Error::conflict("another operation of this atomic batch failed; nothing was changed")
            }
            _ => error.clone(),
        };
        keys.iter()
            .enumerate()
            .map(|(index, key)| Err(self.describe(error_at(index), "batch", key)))
            .collect()
    }

    fn accepts_conditions(&self) -> bool {
        false
    }

    async fn flush(&self) -> Result<()> {
        self.writer.flush().await;
        self.inner().flush().await
    }

    /// Notifies of a commit when its intents are replaced, which follows immediately.
    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        self.inner().watch(scope).await
    }

    fn process_registry(&self) -> Option<Arc<dyn ProcessRegistry>> {
        self.inner().process_registry()
    }
}
