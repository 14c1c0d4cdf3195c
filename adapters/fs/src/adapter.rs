//! The [`StorageAdapter`] implementation. Each method hands the call over to the file of its
//! operation.

use std::sync::Arc;

use futures_util::stream::BoxStream;
use leasehold_core::{
    BatchOptions, Body, Capabilities, Capability, ChangeStream, DeleteOptions, Entry, GetOptions, GetResult,
    Key, ListOptions, Metadata, Operation, Outcome, ProcessRegistry, PutOptions, Result, StorageAdapter,
    Version, WatchScope, async_trait,
};

use crate::{list::Listing, process_registry::FsProcessRegistry, read, store::Fs, system};

#[async_trait]
impl StorageAdapter for Fs {
    fn capabilities(&self) -> Capabilities {
        let mut capabilities = Capabilities::none(self.0.limits)
            .with_serial_adding()
            .with(Capability::Linearizable)
            .with(Capability::ExactListSizes)
            .with(Capability::ConditionalPut)
            .with(Capability::ConditionalDelete)
            .with(Capability::UniqueVersions)
            .with(Capability::AllKeys);
        if self.0.is_durable() {
            capabilities = capabilities.with(Capability::Durable);
        }
        if self.0.root.supports_attributes {
            capabilities = capabilities.with(Capability::Attributes);
        }
        if system::SUPPORTS_WATCH {
            capabilities = capabilities.with(Capability::Watch);
        }
        capabilities.with_inode(Some(self.0.root.inode), self.0.born)
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.0.check_location().map_err(self.annotate("head", key))?;
        let path = self.0.layout.path_encoding.key_path(key);
        match read::head_cached(&self.0.root, path.as_str()) {
            Some(result) => result,
            None => self.run_read(move |inner| read::head(&inner.root, path.as_str())).await,
        }
        .map(|mut metadata| {
            metadata.iter_mut().for_each(|metadata| self.set_age(metadata));
            metadata
        })
        .map_err(self.annotate("head", key))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.0.check_location().map_err(self.annotate("get", key))?;
        let path = self.0.layout.path_encoding.key_path(key);
        match read::get_cached(&self.0.root, path.as_str(), &options) {
            Some(result) => result,
            None => self.run_read(move |inner| read::get(&inner.root, path.as_str(), &options)).await,
        }
        .map(|mut result| {
            if let GetResult::Found(object) = &mut result {
                self.set_age(&mut object.metadata);
            }
            result
        })
        .map_err(self.annotate("get", key))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.0.check_location().map_err(self.annotate("put", key))?;
        self.put_value(key.clone(), body, options).await.map_err(self.annotate("put", key))
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.0.check_location().map_err(self.annotate("delete", key))?;
        let (owned, precondition) = (key.clone(), options.precondition());
        self.run_small_write(key, true, move |inner, wait| inner.delete(&owned, &precondition, wait))
            .await
            .map_err(self.annotate("delete", key))
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        Box::pin(Listing::new(self.clone(), options))
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        self.0.check_location().map_err(self.annotate("increment", key))?;
        let owned = key.clone();
        self.run_small_write(key, true, move |inner, wait| inner.increment(&owned, delta, wait))
            .await
            .map_err(self.annotate("increment", key))
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        self.perform_batch(operations, options).await
    }

    /// Returns immediately, because a write is never acknowledged before it is stored.
    async fn flush(&self) -> Result<()> {
        Ok(())
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        Ok(self.0.watches.watch(&self.0.root, self.0.layout.path_encoding, scope).await)
    }

    fn process_registry(&self) -> Option<Arc<dyn ProcessRegistry>> {
        let (root, environment) = (self.0.root.clone(), self.0.environment.clone());
        Some(Arc::new(FsProcessRegistry { root, environment }))
    }
}

impl Fs {
    /// Sets the time since the write, by the clock of this machine.
    fn set_age(&self, metadata: &mut Metadata) {
        let now = self.0.environment.clock.wall();
        metadata.age = metadata.modified.map(|modified| now.duration_since(modified).unwrap_or_default());
    }
}
