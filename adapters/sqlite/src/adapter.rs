//! The [`StorageAdapter`] implementation.

use leasehold_core::{
    BatchOptions, Body, BoxStream, Capabilities, Capability, ChangeStream, DeleteOptions, Entry, Error,
    GetOptions, GetResult, Key, ListOptions, Metadata, Operation, Outcome, PutOptions, Result,
    StorageAdapter, Version, WatchScope, async_trait,
};

use crate::{
    error::from_sqlite,
    list,
    row::{self, NewValue},
    store::Sqlite,
};

#[async_trait]
impl StorageAdapter for Sqlite {
    fn capabilities(&self) -> Capabilities {
        let capabilities = Capabilities::none(self.0.limits)
            .with(Capability::Linearizable)
            .with(Capability::ConditionalPut)
            .with(Capability::ConditionalDelete)
            .with(Capability::UniqueVersions)
            .with(Capability::AtomicBatch)
            .with(Capability::Attributes)
            .with(Capability::ExactListSizes)
            .with(Capability::Watch)
            .with(Capability::AllKeys)
            .with_inode(Some(self.0.file.inode()), self.0.file.born);
        if self.0.settings.durable && !self.0.file.in_memory {
            capabilities.with(Capability::Durable)
        } else {
            capabilities
        }
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        let (owned, now) = (key.clone(), self.0.environment.clock.wall());
        let read = self.read(move |connection| row::head(connection, &owned, now).map_err(from_sqlite)?);
        read.await.map_err(self.annotate("head", key))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let (owned, now) = (key.clone(), self.0.environment.clock.wall());
        let read =
            self.read(move |connection| row::get(connection, &owned, &options, now).map_err(from_sqlite)?);
        read.await.map_err(self.annotate("get", key))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let bytes = body.collect(self.0.limits.max_value_bytes).await.map_err(self.annotate("put", key))?;
        let (owned, environment) = (key.clone(), self.0.environment.clone());
        let put = self.0.writer.write(bytes.len(), move |connection| {
            let value = NewValue { bytes: &bytes, attributes: &options.attributes };
            row::put(connection, &owned, &value, &options.precondition, &environment)
        });
        put.await.map_err(self.annotate("put", key))
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        let (owned, precondition) = (key.clone(), options.precondition());
        let delete = self.0.writer.write(0, move |connection| row::delete(connection, &owned, &precondition));
        delete.await.map_err(self.annotate("delete", key))
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        list::list(self.clone(), options)
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        let (owned, environment) = (key.clone(), self.0.environment.clone());
        let increment =
            self.0.writer.write(0, move |connection| row::increment(connection, &owned, delta, &environment));
        increment.await.map_err(self.annotate("increment", key))
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        self.perform_batch(operations, options).await
    }

    fn accepts_conditions(&self) -> bool {
        true
    }

    /// Returns immediately, because a write is never acknowledged before it is stored.
    async fn flush(&self) -> Result<()> {
        Ok(())
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        let (inner, scope) = (self.0.clone(), scope.clone());
        // Without a thread or a connection for it, the caller polls.
        let changes = self.read(move |connection| inner.watches.add(connection, scope, || inner.connect()));
        Ok(changes.await.ok())
    }
}

impl Sqlite {
    /// Returns a function that adds the operation, the key and the store to an error.
    pub(crate) fn annotate(&self, operation: &'static str, key: &Key) -> impl Fn(Error) -> Error {
        move |error| error.with_context(operation, key).with_store(self)
    }
}
