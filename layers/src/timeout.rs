//! The `Timeout` layer: ends calls that take too long.

#[cfg(test)]
mod tests;

use std::{fmt, future::Future, pin::pin, sync::Arc, time::Duration};

use futures_util::{
    future::{Either, select},
    stream::{self, StreamExt},
};
use leasehold_core::{
    BatchOptions, Body, BoxStream, ChangeStream, DeleteOptions, Entry, Environment, Error, ErrorKind,
    GetOptions, GetResult, Key, Layer, ListItem, ListOptions, Metadata, Object, Operation, Outcome,
    PutOptions, Result, StorageAdapter, Version, WatchScope, async_trait, forward_calls,
};

/// Ends calls that take longer than a limit, with an [`ErrorKind::Timeout`] error.
///
/// A read that timed out can be retried. A write that timed out may have been applied, or may still
/// be applied later, so its error is [indeterminate](Error::is_indeterminate).
///
/// The limit applies to:
///
/// - each `head`, put, delete, increment and batch, including the time to send the body
/// - the start of a get, and then each piece of its body
/// - each entry of a list
///
/// # Weakened capabilities
///
/// None.
///
/// # Cancel safety
///
/// A call that times out is cancelled, with the same effects as if the caller had dropped it.
///
/// # Cost
///
/// One timer per call. A call that completes immediately needs none.
///
/// # Position in a stack
///
/// Inside of [`Retry`](crate::Retry) to limit each attempt, or outside to limit the whole call.
/// Inside of a [`Cache`](crate::Cache), because a request that never returns blocks later reads of
/// its key.
///
/// # Examples
///
/// ```
/// # use std::time::Duration;
/// # use leasehold_core::Store;
/// # use leasehold_layers::Timeout;
/// let store = Store::new(leasehold_memory::Memory::new()).layer(Timeout::after(Duration::from_secs(5)));
/// ```
#[derive(Clone, Debug)]
pub struct Timeout {
    limit: Duration,
    environment: Environment,
}

impl Timeout {
    /// Creates a layer that ends calls after `limit`.
    pub fn after(limit: Duration) -> Self {
        Self { limit, environment: Environment::default() }
    }

    /// Sets the clock, for tests and simulations.
    #[must_use]
    pub fn with_environment(mut self, environment: Environment) -> Self {
        self.environment = environment;
        self
    }

    /// Runs `call`, or returns an error if it takes longer than the limit.
    async fn run<T>(&self, call: impl Future<Output = T>) -> Result<T> {
        let mut call = pin!(call);
        // Calls to a local store often complete immediately and need no timer.
        if let Some(result) = futures_util::FutureExt::now_or_never(&mut call) {
            return Ok(result);
        }
        match select(call, self.environment.clock.sleep(self.limit)).await {
            Either::Left((result, _)) => Ok(result),
            Either::Right(_) => {
                let message =
                    format!("no response within {:?}; try again or increase the timeout", self.limit);
                Err(Error::new(ErrorKind::Timeout, message))
            }
        }
    }

    /// Returns the error for a write that timed out.
    fn indeterminate_error(&self) -> Error {
        let message = format!(
            "no response within {:?}; the write may have been applied, check before you try again",
            self.limit
        );
        Error::new(ErrorKind::Timeout, message).indeterminate()
    }

    fn limit_stream<T: Send + 'static>(
        &self,
        pieces: BoxStream<'static, Result<T>>,
    ) -> BoxStream<'static, Result<T>> {
        let limit = self.clone();
        stream::try_unfold((pieces, limit), |(mut pieces, limit)| async move {
            match limit.run(pieces.next()).await? {
                Some(piece) => Ok(Some((piece?, (pieces, limit)))),
                None => Ok(None),
            }
        })
        .boxed()
    }

    fn limit_body(&self, result: GetResult) -> GetResult {
        match result {
            GetResult::Found(Object { metadata, range, body, .. }) => {
                let size = body.size();
                let body = match body.try_into_bytes() {
                    Ok(bytes) => Body::from_bytes(bytes),
                    Err(body) => Body::from_stream(self.limit_stream(body.into_stream()), size),
                };
                GetResult::Found(Object::new(metadata, range, body))
            }
            other => other,
        }
    }
}

impl Layer for Timeout {
    fn layer(self, inner: Arc<dyn StorageAdapter>) -> Arc<dyn StorageAdapter> {
        Arc::new(TimeoutAdapter { timeout: self, inner })
    }

    fn describe(&self) -> &'static str {
        "timeout"
    }
}

#[derive(Debug)]
struct TimeoutAdapter {
    timeout: Timeout,
    inner: Arc<dyn StorageAdapter>,
}

impl fmt::Display for TimeoutAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.inner, f)
    }
}

impl TimeoutAdapter {
    async fn read<T>(
        &self,
        operation: &'static str,
        key: &Key,
        call: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        self.timeout
            .run(call)
            .await
            .unwrap_or_else(|timed_out| Err(timed_out.with_context(operation, key).with_store(self)))
    }

    async fn write<T>(
        &self,
        operation: &'static str,
        key: &Key,
        call: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let result = self.timeout.run(call).await;
        result.unwrap_or_else(|_| {
            Err(self.timeout.indeterminate_error().with_context(operation, key).with_store(self))
        })
    }
}

impl TimeoutAdapter {
    fn limit_list<T: Send + 'static>(
        &self,
        entries: BoxStream<'static, Result<T>>,
    ) -> BoxStream<'static, Result<T>> {
        let store = self.to_string();
        let entries = self.timeout.limit_stream(entries);
        entries
            .map(move |entry| entry.map_err(|error| error.with_operation("list").with_store(&store)))
            .boxed()
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for TimeoutAdapter {
    forward_calls!([capabilities, accepts_conditions, process_registry, backend_of] to self.inner);

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.read("head", key, self.inner.head(key)).await
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let result = self.read("get", key, self.inner.get(key, options)).await?;
        Ok(self.timeout.limit_body(result))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.write("put", key, self.inner.put(key, body, options)).await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.write("delete", key, self.inner.delete(key, options)).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        self.limit_list(self.inner.list(options))
    }

    fn list_level(&self, options: ListOptions) -> Option<BoxStream<'static, Result<ListItem>>> {
        Some(self.limit_list(self.inner.list_level(options)?))
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        self.write("increment", key, self.inner.increment(key, delta)).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        let entries: Vec<(Key, bool)> = operations
            .iter()
            .map(|operation| (operation.key().clone(), matches!(operation, Operation::Get(..))))
            .collect();
        let results = match self.timeout.run(self.inner.batch(operations, options)).await {
            Ok(results) => results,
            Err(timeout) => {
                let entry_error = |(key, is_read): (Key, bool)| {
                    let error = if is_read {
                        Error::new(timeout.kind(), timeout.message())
                    } else {
                        self.timeout.indeterminate_error()
                    };
                    Err(error.with_context("batch", &key).with_store(self))
                };
                entries.into_iter().map(entry_error).collect()
            }
        };
        let limit_body = |outcome| match outcome {
            Outcome::Got(result) => Outcome::Got(self.timeout.limit_body(result)),
            other => other,
        };
        results.into_iter().map(|result| result.map(limit_body)).collect()
    }

    async fn flush(&self) -> Result<()> {
        let timed_out = |_| Err(self.timeout.indeterminate_error().with_operation("flush").with_store(self));
        self.timeout.run(self.inner.flush()).await.unwrap_or_else(timed_out)
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        let timed_out = |error: Error| Err(error.with_operation("watch").with_store(self));
        self.timeout.run(self.inner.watch(scope)).await.unwrap_or_else(timed_out)
    }
}
