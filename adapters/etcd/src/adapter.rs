//! The [`StorageAdapter`] implementation.

use leasehold_core::{
    Attributes, Backoff, BatchOptions, Body, BoxStream, Bytes, Capabilities, Capability, ChangeStream,
    DeleteOptions, Entry, Error, ErrorKind, GetOptions, GetResult, Key, ListOptions, Metadata, Operation,
    Outcome, Precondition, PutOptions, Result, StorageAdapter, Version, WatchScope, WriteError, async_trait,
    increment_with_cas,
};

use crate::{
    error::Failure,
    list,
    messages::RangeRequest,
    store::{Etcd, Inner},
    value::{self, Value},
    write::{Written, conditions},
};

#[async_trait]
impl StorageAdapter for Etcd {
    fn capabilities(&self) -> Capabilities {
        Capabilities::none(self.0.limits)
            .with(Capability::Linearizable)
            .with(Capability::ConditionalPut)
            .with(Capability::ConditionalDelete)
            .with(Capability::Durable)
            .with(Capability::UniqueVersions)
            .with(Capability::AtomicBatch)
            .with(Capability::Attributes)
            .with(Capability::ExactListSizes)
            .with(Capability::Watch)
            .with(Capability::AllKeys)
            .with_adding_by_swap()
            .with_database_ids(self.0.cluster_id, None)
    }

    /// Reads the whole value, because etcd has no request for its size.
    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        let value = self.read(key).await.map_err(self.annotate("head", key))?;
        Ok(value.map(|value| value.metadata()))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let value = self.read(key).await;
        let result = value.and_then(|value| value::get(value.as_ref(), &options));
        result.map_err(self.annotate("get", key))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let annotate = self.annotate("put", key);
        self.capabilities().check_put(&options).map_err(&annotate)?;
        let value = body.collect(self.0.limits.max_value_bytes).await.map_err(&annotate)?;
        self.change(key, Some((value, &options.attributes)), &options.precondition).await.map_err(&annotate)
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        let deleted = self.change(key, None, &options.precondition()).await;
        deleted.map(drop).map_err(self.annotate("delete", key))
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        list::list(self.clone(), options)
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        increment_with_cas(self, key, delta, &Backoff::default(), &self.0.client.environment).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        self.perform_batch(operations, options).await
    }

    fn accepts_conditions(&self) -> bool {
        true
    }

    /// Returns immediately, because a write is acknowledged only after most members have stored it.
    async fn flush(&self) -> Result<()> {
        Ok(())
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        let changes = self.watch_scope(scope).await;
        changes.map(Some).map_err(|error| error.with_operation("watch").with_store(self))
    }
}

impl Etcd {
    /// Returns a function that adds the operation, the key and the store to an error.
    pub(crate) fn annotate(&self, operation: &'static str, key: &Key) -> impl Fn(Error) -> Error {
        move |error| error.with_context(operation, key).with_store(self)
    }

    async fn read(&self, key: &Key) -> Result<Option<Value>> {
        let Inner { client, keyspace, .. } = &*self.0;
        let name = keyspace.name(key);
        let revision = self.revision(&name).await?;
        match client.call_idempotent(value::read(keyspace, key, revision)).await {
            // A user who may read only some keys has no access to attributes.
            Err(Failure::Rejected(error)) if error.kind() == ErrorKind::PermissionDenied => {
                let request = RangeRequest { key: name, revision, ..RangeRequest::default() };
                let response = client.call_idempotent(request).await.map_err(Failure::into_error)?;
                Ok(response.kvs.into_iter().next().map(Value::from))
            }
            response => Value::from_response(response.map_err(Failure::into_error)?),
        }
    }

    /// Stores or deletes the value of `key` if the precondition holds.
    async fn change(
        &self,
        key: &Key,
        value: Option<(Bytes, &Attributes)>,
        precondition: &Precondition,
    ) -> Result<Version> {
        let conditions = conditions(&self.0.keyspace.name(key), precondition);
        match self.0.write(conditions, value::write(&self.0.keyspace, key, value)).await? {
            Written::Applied(revision) => Ok(value::version(revision)),
            Written::Refused => Err(WriteError::Conflict.into_error(precondition)),
        }
    }
}
