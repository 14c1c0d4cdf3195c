//! Shared adapter for layers that only run code before and after each call.

use std::{fmt, sync::Arc};

use leasehold_core::{
    BatchOptions, Body, BoxStream, Capabilities, DeleteOptions, Entry, Error, GetOptions, GetResult, Key,
    ListItem, ListOptions, Metadata, Operation, Outcome, Precondition, PutOptions, Result, StorageAdapter,
    Version, async_trait, forward_calls, safety::InternalFolder,
};

use crate::OperationKind;

/// The largest value that counts as a record of coordination, in bytes.
const MAX_RECORD_BYTES: usize = 256 << 10;

/// A call that passes through the layer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Call<'a> {
    pub(crate) kind: OperationKind,
    /// The key of the call. Batches and lists have none.
    pub(crate) key: Option<&'a Key>,
    /// The number of operations in a batch, or 1 for other calls.
    pub(crate) entries: usize,
    pub(crate) priority: Priority,
}

/// How urgent a call is. A [`Limit`](crate::Limit) has a queue for each priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Priority {
    Normal,
    /// A small call for a record of locks or clusters, such as the read of a waiter.
    Record,
    /// The replacement of such a record, such as a release or the renewal of a lease.
    Update,
    /// The renewal of a session, on which all locks of a process depend.
    Session,
}

impl Priority {
    pub(crate) const COUNT: usize = 4;
}

/// The result of a call: a single result, or one for each entry of a batch.
pub(crate) trait Reply: Send {
    /// Creates the result of a call that the layer refuses.
    fn refused(error: Error, entries: usize) -> Self;

    /// Returns the first error, if there is one.
    fn error(&self) -> Option<&Error>;
}

impl<T: Send> Reply for Result<T> {
    fn refused(error: Error, _: usize) -> Self {
        Err(error)
    }

    fn error(&self) -> Option<&Error> {
        self.as_ref().err()
    }
}

impl<T: Send> Reply for Vec<Result<T>> {
    fn refused(error: Error, entries: usize) -> Self {
        (0..entries).map(|_| Err(error.clone())).collect()
    }

    fn error(&self) -> Option<&Error> {
        self.iter().find_map(|result| result.as_ref().err())
    }
}

/// Code that runs around each call.
pub(crate) trait Interceptor: fmt::Debug + Send + Sync + 'static {
    /// Runs `run`, the future of the call, or returns a refusal without polling it.
    fn call<R: Reply>(
        &self,
        call: Call<'_>,
        run: impl Future<Output = R> + Send,
    ) -> impl Future<Output = R> + Send;

    /// Returns the capabilities of a store that has these below the layer.
    fn capabilities(&self, inner: Capabilities) -> Capabilities {
        inner
    }

    /// Wraps a list. The list starts when its first entry is requested.
    fn list<T: Send + 'static>(
        &self,
        entries: BoxStream<'static, Result<T>>,
    ) -> BoxStream<'static, Result<T>>;
}

/// An adapter that passes every call through an [`Interceptor`].
#[derive(Debug)]
pub(crate) struct Intercepted<I> {
    pub(crate) interceptor: I,
    pub(crate) inner: Arc<dyn StorageAdapter>,
}

impl<I> fmt::Display for Intercepted<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.inner, f)
    }
}

fn call_on(kind: OperationKind, key: &Key) -> Call<'_> {
    let priority = if InternalFolder::is_coordination(key) { Priority::Record } else { Priority::Normal };
    Call { kind, key: Some(key), entries: 1, priority }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl<I: Interceptor> StorageAdapter for Intercepted<I> {
    forward_calls!([accepts_conditions, flush, watch, process_registry, backend_of] to self.inner);

    fn capabilities(&self) -> Capabilities {
        self.interceptor.capabilities(self.inner.capabilities())
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.interceptor.call(call_on(OperationKind::Head, key), self.inner.head(key)).await
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.interceptor.call(call_on(OperationKind::Get, key), self.inner.get(key, options)).await
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let mut call = call_on(OperationKind::Put, key);
        if body.as_bytes().is_none_or(|bytes| bytes.len() > MAX_RECORD_BYTES) {
            call.priority = Priority::Normal;
        } else if call.priority == Priority::Record
            && matches!(options.precondition, Precondition::Matches(_))
        {
            call.priority = if leasehold_formats::Record::Session.matches(key) {
                Priority::Session
            } else {
                Priority::Update
            };
        }
        self.interceptor.call(call, self.inner.put(key, body, options)).await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.interceptor.call(call_on(OperationKind::Delete, key), self.inner.delete(key, options)).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        self.interceptor.list(self.inner.list(options))
    }

    fn list_level(&self, options: ListOptions) -> Option<BoxStream<'static, Result<ListItem>>> {
        Some(self.interceptor.list(self.inner.list_level(options)?))
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        self.interceptor.call(call_on(OperationKind::Increment, key), self.inner.increment(key, delta)).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        let call = Call {
            kind: OperationKind::Batch,
            key: None,
            entries: operations.len(),
            priority: Priority::Normal,
        };
        self.interceptor.call(call, self.inner.batch(operations, options)).await
    }
}
