//! A store that forwards all calls, except those that a test replaces.

use std::{fmt, sync::Arc};

use leasehold_core::{
    BatchOptions, Body, BoxStream, Capabilities, ChangeStream, DeleteOptions, Entry, GetOptions, GetResult,
    Key, ListOptions, Metadata, Operation, Outcome, ProcessRegistry, PutOptions, Result, StorageAdapter,
    Version, WatchScope, async_trait,
};

/// The calls of a store that a test replaces. [`Hooked`] makes a store of them.
///
/// Each call is forwarded unchanged by default, so a batch does not pass through `put`. A hook may
/// break the contract.
#[async_trait]
#[expect(missing_docs, reason = "the methods are those of `StorageAdapter`")]
pub trait Hooks: Send + Sync + 'static {
    /// Returns the store to which calls are forwarded.
    fn inner(&self) -> &dyn StorageAdapter;

    fn capabilities(&self) -> Capabilities {
        self.inner().capabilities()
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.inner().head(key).await
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.inner().get(key, options).await
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.inner().put(key, body, options).await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.inner().delete(key, options).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        self.inner().list(options)
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        self.inner().increment(key, delta).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        self.inner().batch(operations, options).await
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        self.inner().watch(scope).await
    }
}

/// A store whose calls pass through [`Hooks`].
pub struct Hooked<H>(pub H);

impl<H: Hooks> fmt::Debug for Hooked<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Hooked").field(&self.0.inner()).finish()
    }
}

impl<H: Hooks> fmt::Display for Hooked<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.0.inner(), f)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl<H: Hooks> StorageAdapter for Hooked<H> {
    fn capabilities(&self) -> Capabilities {
        self.0.capabilities()
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.0.head(key).await
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.0.get(key, options).await
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.0.put(key, body, options).await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.0.delete(key, options).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        self.0.list(options)
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        self.0.increment(key, delta).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        self.0.batch(operations, options).await
    }

    fn accepts_conditions(&self) -> bool {
        false
    }

    async fn flush(&self) -> Result<()> {
        self.0.inner().flush().await
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        self.0.watch(scope).await
    }

    fn process_registry(&self) -> Option<Arc<dyn ProcessRegistry>> {
        self.0.inner().process_registry()
    }
}
