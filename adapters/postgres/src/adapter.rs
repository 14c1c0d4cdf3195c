//! The [`StorageAdapter`] implementation.

use leasehold_core::{
    Backoff, BatchOptions, Body, BoxStream, Capabilities, ChangeStream, DeleteOptions, Entry, Error,
    GetOptions, GetResult, Key, ListOptions, Metadata, Operation, Outcome, PutOptions, Result,
    StorageAdapter, Version, WatchScope, async_trait, increment_with_cas,
};
use tokio_postgres::types::Type;

use crate::{read, statements::Parameter, store::Postgres};

#[async_trait]
impl StorageAdapter for Postgres {
    fn capabilities(&self) -> Capabilities {
        self.0.capabilities
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.0.head(key).await.map_err(self.annotate("head", key))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.0.get(key, &options).await.map_err(self.annotate("get", key))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let content = body.collect(self.0.limits.max_value_bytes).await.map_err(self.annotate("put", key))?;
        let put = self.0.put(key, &content, &options.attributes, &options.precondition);
        put.await.map_err(self.annotate("put", key))
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.0.delete(key, &options).await.map_err(self.annotate("delete", key))
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let inner = self.0.clone();
        read::list(self.clone(), options, move |page| {
            let inner = inner.clone();
            Box::pin(async move { inner.read(None, &inner.statements.list, &page.parameters()).await })
        })
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        let key_text = key.as_str();
        let parameters: [Parameter<'_>; 2] = [(&key_text, Type::TEXT), (&delta, Type::INT8)];
        let written = self
            .0
            .write(key, &self.0.statements.increment, &parameters)
            .await
            .map_err(self.annotate("increment", key))?;
        if let Some(written) = written {
            return Ok(written.sum);
        }
        // The value is not an integer, or is written in an unusual way, such as " 7".
        increment_with_cas(self, key, delta, &Backoff::default(), &self.0.environment).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        self.perform_batch(operations, options).await
    }

    fn accepts_conditions(&self) -> bool {
        true
    }

    /// Returns immediately, because the server acknowledges a write after it has stored it.
    async fn flush(&self) -> Result<()> {
        Ok(())
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        let Some(listener) = &self.0.listener else { return Ok(None) };
        // Without a connection for it, the caller polls.
        Ok(listener.watch(scope).await.ok())
    }
}

impl Postgres {
    /// Returns a function that adds the operation, the key and the store to an error.
    pub(crate) fn annotate(&self, operation: &'static str, key: &Key) -> impl Fn(Error) -> Error {
        move |error| error.with_context(operation, key).with_store(self)
    }
}
