//! The [`StorageAdapter`] implementation.

use std::sync::Arc;

use futures_util::stream::BoxStream;
use leasehold_core::{
    BatchOptions, Body, Capabilities, Capability, ChangeStream, DeleteOptions, Entry, GetOptions, GetResult,
    Key, ListOptions, Metadata, Operation, Outcome, ProcessRegistry, PutOptions, Result, StorageAdapter,
    Version, WatchScope, async_trait, batch_by_key,
};

use crate::store::R2;

/// The number of operations of a batch that run at the same time.
const OPERATIONS_IN_FLIGHT: usize = 32;

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for R2 {
    fn capabilities(&self) -> Capabilities {
        let capabilities = self.bucket.capabilities();
        if self.edge.is_some() {
            capabilities.relaxed("the edge cache", [Capability::Linearizable])
        } else {
            capabilities
        }
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        if let Some(edge) = &self.edge
            && let Some(result) = edge.head(key).await.map_err(self.annotate("head", key))?
        {
            return Ok(result);
        }
        self.bucket.head(key).await
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        if let Some(edge) = &self.edge
            && let Some(result) = edge.get(key, options.clone()).await.map_err(self.annotate("get", key))?
        {
            return Ok(result);
        }
        self.bucket.get(key, options).await
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.write_and_purge(key, self.bucket.put(key, body, options)).await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.write_and_purge(key, self.bucket.delete(key, options)).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        self.bucket.list(options)
    }

    leasehold_core::forward_calls!([list_level, backend_of] to self.bucket);

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        self.write_and_purge(key, self.bucket.increment(key, delta)).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        if self.edge.is_none() {
            return self.bucket.batch(operations, options).await;
        }
        // Calls the methods above, so that reads use the edge cache and writes purge it.
        batch_by_key(self, operations, options, OPERATIONS_IN_FLIGHT).await
    }

    fn accepts_conditions(&self) -> bool {
        false
    }

    async fn flush(&self) -> Result<()> {
        Ok(())
    }

    async fn watch(&self, _: &WatchScope) -> Result<Option<ChangeStream>> {
        Ok(None)
    }

    fn process_registry(&self) -> Option<Arc<dyn ProcessRegistry>> {
        None
    }
}
