//! The [`StorageAdapter`] implementation. Each method hands the call over to the file of its
//! operation.

use futures_util::stream::{BoxStream, StreamExt};
use leasehold_core::{
    BatchOptions, Body, Capabilities, Capability, DeleteOptions, Entry, Error, GetOptions, GetResult, Key,
    Limits, ListItem, ListOptions, MAX_KEY_BYTES, Metadata, Operation, Outcome, PutOptions, Result,
    StorageAdapter, Version, async_trait,
};

use crate::{
    increment, list, read,
    store::{MAX_ATTRIBUTES_BYTES, S3},
};

#[async_trait]
impl StorageAdapter for S3 {
    fn capabilities(&self) -> Capabilities {
        let limits = Limits {
            max_value_bytes: self.settings.max_value_bytes,
            max_attributes_bytes: MAX_ATTRIBUTES_BYTES,
            max_key_bytes: MAX_KEY_BYTES,
            ..Limits::default()
        };
        let capabilities = Capabilities::none(limits)
            .with_single_puts()
            .with(Capability::Linearizable)
            .with(Capability::ExactListSizes)
            .with(Capability::ConditionalPut)
            .with(Capability::Durable)
            .with(Capability::Attributes)
            .with(Capability::AllKeys);
        if self.settings.conditional_delete {
            capabilities.with(Capability::ConditionalDelete)
        } else {
            capabilities
        }
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        let read = read::head(&self.client, key);
        self.read_exactly(key, read, None, Option::is_none).await.map_err(self.annotate("head", key))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let (read, is_missing) = (self.get_value(key, options), |it: &_| matches!(it, GetResult::NotFound));
        self.read_exactly(key, read, GetResult::NotFound, is_missing).await.map_err(self.annotate("get", key))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.put_value(key, body, &options).await.map_err(self.annotate("put", key))
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.delete_value(key, &options.precondition()).await.map_err(self.annotate("delete", key))
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let store = self.clone();
        list::list(self, options)
            .map(move |entry| entry.map_err(|error| error.with_operation("list").with_store(&store)))
            .boxed()
    }

    fn list_level(&self, options: ListOptions) -> Option<BoxStream<'static, Result<ListItem>>> {
        let store = self.clone();
        let explain = move |error: Error| error.with_operation("list").with_store(&store);
        Some(list::level(self, options).map(move |item| item.map_err(&explain)).boxed())
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        increment::increment(self, key, delta).await.map_err(self.annotate("increment", key))
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        self.run_batch(operations, options).await
    }

    async fn flush(&self) -> Result<()> {
        Ok(())
    }
}
