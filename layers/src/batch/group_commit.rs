//! The adapter for group commit: a call returns when its own write is stored.

use std::{fmt, sync::Arc, time::Duration};

use leasehold_core::{
    BatchOptions, Body, Capabilities, Capability, ChangeStream, DeleteOptions, Error, ErrorKind, Key,
    Operation, Outcome, PatternMap, PutOptions, Result, StorageAdapter, Version, WatchScope, async_trait,
    forward_calls, safety::InternalFolder,
};

use super::{dispatcher::BatchDispatcher, queue::WriteRequest};

#[derive(Debug)]
pub(super) struct GroupCommitAdapter {
    pub(super) dispatcher: Arc<BatchDispatcher>,
    pub(super) intervals: PatternMap<Duration>,
    pub(super) coalesce: bool,
}

impl fmt::Display for GroupCommitAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.inner(), f)
    }
}

impl GroupCommitAdapter {
    fn inner(&self) -> &Arc<dyn StorageAdapter> {
        self.dispatcher.inner()
    }

    /// Queues a write and waits for its result.
    async fn write(&self, operation: &'static str, key: &Key, request: WriteRequest) -> Result<Outcome> {
        let hold = self.intervals.get(key).copied().unwrap_or_default();
        let result = self.dispatcher.write(key, request, hold).await;
        let result = result.map_err(|error| error.with_context(operation, key))?;
        let result = result.unwrap_or_else(|_| {
            let message = "the Tokio runtime shut down before the write was complete";
            Err(Error::new(ErrorKind::Unavailable, message)
                .with_context(operation, key)
                .with_store(self)
                .indeterminate())
        });
        result.map_err(|error| error.replace_operation(operation))
    }

    /// Returns `true` if a write to `key` bypasses the queue. Fails if the layer is closed for it.
    fn is_written_through(&self, operation: &'static str, key: &Key) -> Result<bool> {
        // A renewal must not wait for bulk work, and a lock is released after that work has ended.
        if InternalFolder::is_coordination(key) {
            return Ok(true);
        }
        if !self.intervals.get(key).is_some_and(|interval| interval.is_zero()) {
            return Ok(false);
        }
        self.dispatcher.check_open().map(|()| true).map_err(|error| error.with_context(operation, key))
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for GroupCommitAdapter {
    forward_calls!([head, get, list, list_level, accepts_conditions, process_registry, backend_of] to self.inner());

    fn capabilities(&self) -> Capabilities {
        let inner = self.inner().capabilities();
        if self.coalesce {
            inner.weakened("the coalescing batch layer", [Capability::UniqueVersions])
        } else {
            inner
        }
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        if self.is_written_through("put", key)? {
            return self.inner().put(key, body, options).await;
        }
        let bytes = match body.try_into_bytes() {
            Ok(bytes) => bytes,
            // A slow stream would delay all other writes of the batch, so it is sent alone.
            Err(stream) => {
                let turn = self.dispatcher.drain_keys(std::slice::from_ref(key)).await;
                turn.map_err(|error| error.with_context("put", key))?;
                return self.inner().put(key, stream, options).await;
            }
        };
        match self.write("put", key, WriteRequest::Put(bytes, options)).await? {
            Outcome::Put(version) => Ok(version),
            _ => Err(mismatch("put", key)),
        }
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        if self.is_written_through("delete", key)? {
            return self.inner().delete(key, options).await;
        }
        match self.write("delete", key, WriteRequest::Delete(options)).await? {
            Outcome::Deleted => Ok(()),
            _ => Err(mismatch("delete", key)),
        }
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        let turn = self.dispatcher.drain_keys(std::slice::from_ref(key)).await;
        turn.map_err(|error| error.with_context("increment", key))?;
        self.inner().increment(key, delta).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        let writes = operations.iter().filter(|operation| !matches!(operation, Operation::Get(..)));
        let keys: Vec<Key> = writes.map(|operation| operation.key().clone()).collect();
        if !keys.is_empty()
            && let Err(error) = self.dispatcher.drain_keys(&keys).await
        {
            return operations
                .iter()
                .map(|operation| Err(error.clone().with_context("batch", operation.key())))
                .collect();
        }
        self.inner().batch(operations, options).await
    }

    async fn flush(&self) -> Result<()> {
        self.dispatcher.flush().await
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        // Queued writes become visible only when they are stored, so the store reports all changes.
        self.inner().watch(scope).await
    }
}

fn mismatch(operation: &'static str, key: &Key) -> Error {
    let message = "the store below returned the result of another operation; this is a bug";
    Error::new(ErrorKind::Unexpected, message).with_context(operation, key).indeterminate()
}
