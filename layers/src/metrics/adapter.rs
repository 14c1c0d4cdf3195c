//! The adapter that counts calls and bytes.

use std::{fmt, sync::Arc};

use futures_util::stream::{self, StreamExt};
use leasehold_core::{
    BatchOptions, Body, BoxStream, DeleteOptions, Entry, GetOptions, GetResult, Key, ListItem, ListOptions,
    Metadata, Object, Operation, Outcome, PutOptions, Result, StorageAdapter, Version, async_trait,
    forward_calls,
};

use super::Metrics;
use crate::OperationKind;

#[derive(Debug)]
pub(super) struct MetricsAdapter {
    pub(super) metrics: Metrics,
    pub(super) inner: Arc<dyn StorageAdapter>,
}

impl fmt::Display for MetricsAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.inner, f)
    }
}

impl MetricsAdapter {
    /// Counts a call with a single result.
    async fn call<T>(&self, kind: OperationKind, call: impl Future<Output = Result<T>>) -> Result<T> {
        let running = self.metrics.start_call(kind);
        let result = call.await;
        if let Some(running) = running {
            running.finish(result.as_ref().err());
        }
        result.inspect_err(|error| self.metrics.record_error(error))
    }

    fn count_body(&self, result: GetResult) -> GetResult {
        match result {
            GetResult::Found(Object { metadata, range, body, .. }) => {
                let body = counted(body, &self.metrics, Metrics::record_bytes_out);
                GetResult::Found(Object::new(metadata, range, body))
            }
            other => other,
        }
    }
}

/// Counts the bytes of a body: immediately if they are in memory, otherwise while they are
/// streamed.
fn counted(body: Body, metrics: &Metrics, count: fn(&Metrics, u64)) -> Body {
    let size = body.size();
    match body.try_into_bytes() {
        Ok(bytes) => {
            count(metrics, bytes.len() as u64);
            Body::from_bytes(bytes)
        }
        Err(stream) => {
            let metrics = metrics.clone();
            let chunks = stream.into_stream().inspect(move |chunk| {
                if let Ok(chunk) = chunk {
                    count(&metrics, chunk.len() as u64);
                }
            });
            Body::from_stream(chunks.boxed(), size)
        }
    }
}

impl MetricsAdapter {
    fn measure_list<T: Send + 'static>(
        &self,
        entries: BoxStream<'static, Result<T>>,
    ) -> BoxStream<'static, Result<T>> {
        let state = (entries, self.metrics.clone(), self.metrics.start_call(OperationKind::List));
        stream::unfold(state, |(mut entries, metrics, mut running)| async move {
            let entry = entries.next().await;
            let error = entry.as_ref().and_then(|entry| entry.as_ref().err());
            if let Some(error) = error {
                metrics.record_error(error);
            }
            if entry.is_none() || error.is_some() {
                running.take().into_iter().for_each(|running| running.finish(error));
            }
            Some((entry?, (entries, metrics, running)))
        })
        .boxed()
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for MetricsAdapter {
    forward_calls!([capabilities, accepts_conditions, flush, watch, process_registry, backend_of] to self.inner);

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.call(OperationKind::Head, self.inner.head(key)).await
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.call(OperationKind::Get, self.inner.get(key, options))
            .await
            .map(|result| self.count_body(result))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let body = counted(body, &self.metrics, Metrics::record_bytes_in);
        self.call(OperationKind::Put, self.inner.put(key, body, options)).await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.call(OperationKind::Delete, self.inner.delete(key, options)).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        self.measure_list(self.inner.list(options))
    }

    fn list_level(&self, options: ListOptions) -> Option<BoxStream<'static, Result<ListItem>>> {
        Some(self.measure_list(self.inner.list_level(options)?))
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        self.call(OperationKind::Increment, self.inner.increment(key, delta)).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        let running = self.metrics.start_call(OperationKind::Batch);
        self.metrics.record_batch_entries(operations.len());
        let operations = operations
            .into_iter()
            .map(|operation| match operation {
                Operation::Put(key, body, options) => {
                    Operation::Put(key, counted(body, &self.metrics, Metrics::record_bytes_in), options)
                }
                other => other,
            })
            .collect();
        let results = self.inner.batch(operations, options).await;
        if let Some(running) = running {
            running.finish(results.iter().find_map(|result| result.as_ref().err()));
        }
        results
            .into_iter()
            .map(|result| match result.inspect_err(|error| self.metrics.record_error(error))? {
                Outcome::Got(result) => Ok(Outcome::Got(self.count_body(result))),
                other => Ok(other),
            })
            .collect()
    }
}
