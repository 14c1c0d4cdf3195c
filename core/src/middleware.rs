//! [`Middleware`]: a layer that implements only the calls that it observes or changes.

use std::{any::type_name, fmt, sync::Arc};

use async_trait::async_trait;
use futures_util::stream::BoxStream;

use crate::{
    BatchOptions, Body, Capabilities, Capability, DeleteOptions, Entry, GetOptions, GetResult, Key, Layer,
    ListOptions, Metadata, Operation, Outcome, PutOptions, Result, StorageAdapter, Version,
    batch_by_key::default_batch, counter::default_increment, forward_calls, validate_batch,
};

/// A layer that implements only the calls that it observes or changes.
///
/// Each method receives the store below it as `inner`, and forwards the call by default. It must
/// keep the promises of the method of [`StorageAdapter`] with the same name.
///
/// Batches and increments are performed through [`get`](Self::get), [`put`](Self::put) and
/// [`delete`](Self::delete), so no write bypasses these methods. An atomic batch cannot be split,
/// so it is rejected unless [`ATOMIC_BATCHES`](Self::ATOMIC_BATCHES) is set.
///
/// # Cost
/// A batch sends one request for each operation, 16 at a time. An increment is a read and a
/// conditional write, which are retried after a conflict.
///
/// # Examples
/// ```
/// # use leasehold_core::*;
/// struct LogPuts;
///
/// #[async_trait]
/// impl Middleware for LogPuts {
///     async fn put(
///         &self, inner: &dyn StorageAdapter, key: &Key, body: Body, options: PutOptions,
///     ) -> Result<Version> {
///         let result = inner.put(key, body, options).await;
///         println!("put {key}: {result:?}");
///         result
///     }
/// }
///
/// let store = Store::new(leasehold_memory::Memory::new()).layer(LogPuts.into_layer());
/// ```
#[async_trait]
pub trait Middleware: Sized + Send + Sync + 'static {
    /// Keeps the capability [`AtomicBatch`](Capability::AtomicBatch) if it is `true`.
    ///
    /// The operations of atomic batches then pass only through
    /// [`atomic_batch`](Self::atomic_batch).
    const ATOMIC_BATCHES: bool = false;

    /// Lets transactions compare the keys that they have only read, instead of writing them again.
    ///
    /// Set it if [`atomic_batch`](Self::atomic_batch) passes on each get with its options. See
    /// [`StorageAdapter::accepts_conditions`].
    const CONDITIONS: bool = false;

    /// Returns the capabilities and limits of the layer, given those of the store below it.
    fn capabilities(&self, inner: Capabilities) -> Capabilities {
        inner
    }

    /// Reads the metadata of a value.
    ///
    /// # Errors
    /// As for [`StorageAdapter::head`].
    async fn head(&self, inner: &dyn StorageAdapter, key: &Key) -> Result<Option<Metadata>> {
        inner.head(key).await
    }

    /// Reads a value, or a range of it.
    ///
    /// # Errors
    /// As for [`StorageAdapter::get`].
    async fn get(&self, inner: &dyn StorageAdapter, key: &Key, options: GetOptions) -> Result<GetResult> {
        inner.get(key, options).await
    }

    /// Writes a value.
    ///
    /// # Errors
    /// As for [`StorageAdapter::put`].
    async fn put(
        &self,
        inner: &dyn StorageAdapter,
        key: &Key,
        body: Body,
        options: PutOptions,
    ) -> Result<Version> {
        inner.put(key, body, options).await
    }

    /// Deletes a value.
    ///
    /// # Errors
    /// As for [`StorageAdapter::delete`].
    async fn delete(&self, inner: &dyn StorageAdapter, key: &Key, options: DeleteOptions) -> Result<()> {
        inner.delete(key, options).await
    }

    /// Lists the keys with a prefix.
    fn list(&self, inner: &dyn StorageAdapter, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        inner.list(options)
    }

    /// Performs all operations or none, and returns one result for each.
    ///
    /// It is only called if [`ATOMIC_BATCHES`](Self::ATOMIC_BATCHES) is set.
    async fn atomic_batch(
        &self,
        inner: &dyn StorageAdapter,
        operations: Vec<Operation>,
    ) -> Vec<Result<Outcome>> {
        inner.batch(operations, BatchOptions::atomic()).await
    }

    /// Waits until all acknowledged writes are stored. A middleware that delays work does it here.
    ///
    /// # Errors
    /// As for [`StorageAdapter::flush`].
    async fn flush(&self, inner: &dyn StorageAdapter) -> Result<()> {
        inner.flush().await
    }

    /// Converts the middleware into a layer for [`Store::layer`](crate::Store::layer).
    fn into_layer(self) -> impl Layer {
        |inner| Arc::new(MiddlewareAdapter { middleware: self, inner }) as Arc<dyn StorageAdapter>
    }
}

struct MiddlewareAdapter<M> {
    middleware: M,
    inner: Arc<dyn StorageAdapter>,
}

impl<M> fmt::Debug for MiddlewareAdapter<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple(type_name::<M>()).field(&self.inner).finish()
    }
}

impl<M> fmt::Display for MiddlewareAdapter<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.inner, f)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl<M: Middleware> StorageAdapter for MiddlewareAdapter<M> {
    forward_calls!([list_level] to None);
    forward_calls!([watch, process_registry, backend_of] to self.inner);

    fn capabilities(&self) -> Capabilities {
        let inner = self.inner.capabilities();
        let capabilities = self.middleware.capabilities(inner).attributed_to(type_name::<M>(), &inner);
        match M::ATOMIC_BATCHES {
            true => capabilities,
            false => capabilities.weakened("a middleware without ATOMIC_BATCHES", [Capability::AtomicBatch]),
        }
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.middleware.head(&*self.inner, key).await
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.middleware.get(&*self.inner, key, options).await
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        // The middleware may read the body, and a rejected option must leave it unread.
        let accepted = self.capabilities().check_put(&options);
        accepted.map_err(|error| error.with_context("put", key).with_store(self))?;
        self.middleware.put(&*self.inner, key, body, options).await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.middleware.delete(&*self.inner, key, options).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        self.middleware.list(&*self.inner, options)
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        default_increment(self, key, delta).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        if !options.atomic {
            return default_batch(self, operations, options).await;
        }
        match validate_batch(&self.capabilities(), &operations, options) {
            Some(rejected) => rejected,
            None => self.middleware.atomic_batch(&*self.inner, operations).await,
        }
    }

    async fn flush(&self) -> Result<()> {
        self.middleware.flush(&*self.inner).await
    }

    fn accepts_conditions(&self) -> bool {
        M::ATOMIC_BATCHES && M::CONDITIONS && self.inner.accepts_conditions()
    }
}
