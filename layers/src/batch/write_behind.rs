//! The adapter for write-behind: a call returns before its write is stored.

use std::{fmt, sync::Arc, time::Duration};

use futures_util::stream::{self, StreamExt};
use leasehold_core::{
    BatchOptions, Body, BoxStream, Bytes, Capabilities, Capability, ChangeStream, DeleteOptions, Entry,
    Error, GetOptions, GetResult, Key, ListOptions, Metadata, Operation, Outcome, PatternMap, Precondition,
    ProcessRegistry, PutOptions, Result, StorageAdapter, Version, WatchScope, async_trait,
};

use super::{PendingLimits, dispatcher::BatchDispatcher, overlay::Overlay, queue::WriteRequest};
use crate::cached_read::CachedRead;

pub(super) struct WriteBehindAdapter {
    pub(super) dispatcher: Arc<BatchDispatcher>,
    pub(super) overlay: Arc<Overlay>,
    pub(super) intervals: PatternMap<Duration>,
    pub(super) pending: PendingLimits,
    /// The time for which writes are held that match no pattern.
    pub(super) hold: Duration,
}

impl WriteBehindAdapter {
    fn inner(&self) -> &Arc<dyn StorageAdapter> {
        self.dispatcher.inner()
    }

    /// Returns how long to hold a write, or `None` if it must be sent immediately.
    fn hold_time(&self, key: &Key) -> Option<Duration> {
        match self.intervals.get(key).copied() {
            Some(interval) if interval.is_zero() => None,
            interval => Some(interval.unwrap_or(self.hold)),
        }
    }

    async fn enqueue(
        &self,
        key: &Key,
        request: WriteRequest,
        hold: Duration,
        value: CachedRead,
    ) -> Result<()> {
        let PendingLimits { max_entries, max_bytes } = self.pending;
        self.dispatcher.wait_for_capacity(|size| size.entries < max_entries && size.bytes < max_bytes).await;
        self.dispatcher.submit(key, request, hold, |number| self.overlay.insert(key, number, value))?;
        self.overlay.watchers.notify(key);
        Ok(())
    }

    /// Returns the errors that the store would return for the key of a write, because the caller
    /// can still receive them.
    fn validate_key(&self, key: &Key) -> Result<()> {
        let capabilities = self.inner().capabilities();
        let limits = capabilities.limits();
        if !key.has_regular_segments() && !capabilities.supports(Capability::AllKeys) {
            return Err(Error::unsupported(Capability::AllKeys));
        }
        if key.as_str().len() > limits.max_key_bytes {
            let (size, limit) = (key.as_str().len(), limits.max_key_bytes);
            return Err(Error::invalid_input(format!(
                "a key of {size} bytes exceeds the limit of {limit} bytes"
            )));
        }
        Ok(())
    }

    /// Returns the errors that the store would return for a value.
    fn check_value(&self, bytes: &Bytes, options: &PutOptions) -> Result<()> {
        let capabilities = self.inner().capabilities();
        let (size, limit) = (bytes.len(), capabilities.limits().max_value_bytes);
        if size as u64 > limit {
            return Err(Error::invalid_input(format!(
                "a value of {size} bytes exceeds the limit of {limit} bytes"
            )));
        }
        capabilities.check_put(options)
    }

    async fn put_through(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.dispatcher.drain_keys(std::slice::from_ref(key)).await?;
        self.inner().put(key, body, self.overlay.put_options(key, options)).await
    }

    async fn put_inner(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let may_wait = options.precondition == Precondition::None && !options.is_latest;
        let Some(hold) = self.hold_time(key).filter(|_| may_wait) else {
            return self.put_through(key, body, options).await;
        };
        let bytes = match body.try_into_bytes() {
            Ok(bytes) => bytes,
            Err(stream) => return self.put_through(key, stream, options).await,
        };
        self.validate_key(key)?;
        self.check_value(&bytes, &options)?;
        let version = self.overlay.next_version();
        let metadata =
            Metadata::new(version.clone(), bytes.len() as u64).attributes(options.attributes.clone());
        let value = CachedRead::Value(metadata, bytes.clone());
        self.enqueue(key, WriteRequest::Put(bytes, options), hold, value).await?;
        Ok(version)
    }

    async fn delete_inner(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        match self.hold_time(key).filter(|_| options.if_match.is_none() && !options.is_latest) {
            Some(hold) => {
                self.validate_key(key)?;
                self.enqueue(key, WriteRequest::Delete(options), hold, CachedRead::Absent).await
            }
            None => {
                self.dispatcher.drain_keys(std::slice::from_ref(key)).await?;
                self.inner().delete(key, self.overlay.delete_options(key, options)).await
            }
        }
    }
}

impl fmt::Debug for WriteBehindAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WriteBehindAdapter({:?})", self.dispatcher)
    }
}

impl fmt::Display for WriteBehindAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.inner(), f)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for WriteBehindAdapter {
    leasehold_core::forward_calls!([list_level] to None);
    leasehold_core::forward_calls!([backend_of] to self.dispatcher.inner());

    fn capabilities(&self) -> Capabilities {
        let removed = [Capability::Linearizable, Capability::Durable];
        self.inner().capabilities().relaxed("the write-behind batch", removed)
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        if let Some(value) = self.overlay.pending(key) {
            return Ok(value.metadata().cloned());
        }
        let mut metadata = self.inner().head(key).await?;
        if let Some(metadata) = &mut metadata {
            self.overlay.to_returned_version(key, metadata);
        }
        Ok(metadata)
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        if options.is_latest {
            // A pending write can still fail. A closed layer has none, and can be read.
            _ = self.dispatcher.drain_keys(std::slice::from_ref(key)).await;
        } else if let Some(value) = self.overlay.pending(key) {
            return value
                .to_result(&options)
                .map_err(|error| error.with_context("get", key).with_store(self));
        }
        let result = self.inner().get(key, self.overlay.get_options(key, options)).await?;
        Ok(self.overlay.restore_result(key, result))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.put_inner(key, body, options)
            .await
            .map_err(|error| error.with_context("put", key).with_store(self))
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.delete_inner(key, options)
            .await
            .map_err(|error| error.with_context("delete", key).with_store(self))
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let (dispatcher, overlay) = (self.dispatcher.clone(), self.overlay.clone());
        let entries = async move {
            dispatcher.drain().await;
            dispatcher.inner().list(options)
        };
        let restore = move |entry: Result<Entry>| {
            let mut entry = entry?;
            overlay.to_returned_version(&entry.key, &mut entry.metadata);
            Ok(entry)
        };
        stream::once(entries).flatten().map(restore).boxed()
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        let turn = self.dispatcher.drain_keys(std::slice::from_ref(key)).await;
        turn.map_err(|error| error.with_context("increment", key))?;
        self.inner().increment(key, delta).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        let keys: Vec<Key> = operations.iter().map(|operation| operation.key().clone()).collect();
        if let Err(error) = self.dispatcher.drain_keys(&keys).await
            && !operations.iter().all(|operation| matches!(operation, Operation::Get(..)))
        {
            return keys.iter().map(|key| Err(error.clone().with_context("batch", key))).collect();
        }
        let operations = operations.into_iter().map(|operation| match operation {
            Operation::Get(key, options) => {
                let options = self.overlay.get_options(&key, options);
                Operation::Get(key, options)
            }
            Operation::Put(key, body, options) => {
                let options = self.overlay.put_options(&key, options);
                Operation::Put(key, body, options)
            }
            Operation::Delete(key, options) => {
                let options = self.overlay.delete_options(&key, options);
                Operation::Delete(key, options)
            }
            other => other,
        });
        let results = self.inner().batch(operations.collect(), options).await;
        let restore = |(result, key): (Result<Outcome>, Key)| {
            result.map(|outcome| match outcome {
                Outcome::Got(result) => Outcome::Got(self.overlay.restore_result(&key, result)),
                other => other,
            })
        };
        results.into_iter().zip(keys).map(restore).collect()
    }

    fn accepts_conditions(&self) -> bool {
        false
    }

    async fn flush(&self) -> Result<()> {
        self.dispatcher.flush().await
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        let Some(inner) = self.inner().watch(scope).await? else { return Ok(None) };
        // Reads through this layer see pending writes, so watchers are notified of these as well.
        Ok(Some(inner.merge(self.overlay.watchers.watch(scope))))
    }

    fn process_registry(&self) -> Option<Arc<dyn ProcessRegistry>> {
        self.inner().process_registry()
    }
}
