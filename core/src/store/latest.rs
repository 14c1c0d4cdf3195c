//! [`Store::latest`]: a linearizable handle of a store that has caches, replicas or delayed writes.

use std::{fmt, sync::Arc};

use async_trait::async_trait;
use futures_util::stream::{self, BoxStream, StreamExt};

use super::Namespaces;
use crate::{
    BatchOptions, Body, Capabilities, Capability, DeleteOptions, Entry, GetOptions, GetResult, Key, Layer,
    ListItem, ListOptions, Metadata, Operation, Outcome, PutOptions, Result, StorageAdapter, Store, Version,
    forward_calls,
};

impl Store {
    /// Returns a [linearizable](Capability::Linearizable) handle of this store, with its layers.
    ///
    /// Its reads bypass caches and replicas, and fail while the primary store is unavailable. They
    /// see the writes that wait in a batch of this store. Its writes are stored when they return.
    /// Pass it to locks, elections, shards and logs, and read through it while you hold a lock.
    /// This store stays as fast as it was.
    ///
    /// If the store lacks [`LatestReads`](Capability::LatestReads), each call of the handle fails
    /// with [`Unsupported`](crate::ErrorKind::Unsupported). The message names the layer.
    ///
    /// # Cost
    /// None if this store is linearizable, because the handle is then a clone.
    ///
    /// # Examples
    /// ```
    /// # use leasehold_core::{Capability, Store};
    /// # let store = Store::new(leasehold_memory::Memory::new());
    /// assert!(store.latest().capabilities().supports(Capability::Linearizable));
    /// ```
    #[must_use]
    pub fn latest(&self) -> Self {
        if self.capabilities().supports(Capability::Linearizable) {
            return self.clone();
        }
        // Both handles reach the same values, so they must share the cells of a lease.
        let (base, prefix) = self.base_and_prefix();
        let namespaces = Some(Arc::new(Namespaces { prefix: prefix.to_owned(), base: base.clone() }));
        Self { namespaces, ..self.clone().layer(Latest).with_moments_of(self) }
    }
}

struct Latest;

impl Layer for Latest {
    fn layer(self, inner: Arc<dyn StorageAdapter>) -> Arc<dyn StorageAdapter> {
        let support = Store::from_adapter(inner.clone()).require(Capability::LatestReads);
        Arc::new(LatestAdapter { inner, support })
    }

    fn describe(&self) -> &'static str {
        "latest"
    }
}

#[derive(Debug)]
struct LatestAdapter {
    inner: Arc<dyn StorageAdapter>,
    /// The error of each call, if `inner` has no latest reads.
    support: Result<()>,
}

impl LatestAdapter {
    fn checked(&self) -> Result<&dyn StorageAdapter> {
        self.support.clone().map(|()| &*self.inner)
    }
}

impl fmt::Display for LatestAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.inner, f)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for LatestAdapter {
    forward_calls!([accepts_conditions, backend_of, flush, watch, process_registry] to self.inner);
    forward_calls!(async [increment] to self.checked()?);

    fn capabilities(&self) -> Capabilities {
        self.inner.capabilities().of_latest()
    }

    /// Reads an empty range, because `head` has no options.
    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        let result = self.get(key, GetOptions::default().range(0..0)).await;
        Ok(result.map_err(|error| error.replace_operation("head"))?.found().map(|object| object.metadata))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.checked()?.get(key, options.latest()).await
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.checked()?.put(key, body, PutOptions { is_latest: true, ..options }).await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.checked()?.delete(key, DeleteOptions { is_latest: true, ..options }).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        match self.checked() {
            Ok(inner) => inner.list(ListOptions { is_latest: true, ..options }),
            Err(error) => stream::iter([Err(error)]).boxed(),
        }
    }

    fn list_level(&self, options: ListOptions) -> Option<BoxStream<'static, Result<ListItem>>> {
        self.checked().ok()?.list_level(ListOptions { is_latest: true, ..options })
    }

    async fn batch(&self, mut operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        operations.iter_mut().for_each(Operation::set_latest);
        match self.checked() {
            Ok(inner) => inner.batch(operations, options).await,
            Err(error) => operations.iter().map(|_| Err(error.clone())).collect(),
        }
    }
}
