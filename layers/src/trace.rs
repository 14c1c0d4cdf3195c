//! The `Trace` layer: creates a span for every call.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use futures_util::stream::{self, StreamExt};
use leasehold_core::{BoxStream, Error, Layer, Result, StorageAdapter};
use tracing::{Instrument, Span, debug_span, field::Empty};

use crate::intercept::{Call, Intercepted, Interceptor, Priority, Reply};

/// Creates a [`tracing`] span for every call.
///
/// The span is called `storage` and has the level DEBUG. Its fields follow the OpenTelemetry
/// conventions for database clients:
///
/// - `db.system.name`: always `leasehold`
/// - `db.operation.name`: `get`, `put` and so on
/// - `db.namespace`: the store
/// - `db.operation.batch.size`: the number of entries, for batches only
/// - `leasehold.key`: the key, unless the layer was created [`without_keys`](Trace::without_keys)
/// - `error.type` and `leasehold.indeterminate`: for failed calls only
///
/// With `tracing-opentelemetry`, the fields `otel.name`, `otel.kind` and `otel.status_code` show it
/// as the span of a client, with the name of the operation, and mark a failed call as an error.
/// A [lost race](Error::is_lost_race) is not marked.
///
/// Spans never contain values or attributes. The span of a list is only entered while the list
/// waits for an entry.
///
/// # Weakened capabilities
///
/// None.
///
/// # Cost
///
/// One comparison if no subscriber is interested in the span.
///
/// # Position in a stack
///
/// Outermost to trace the calls of the application, or inside of [`Retry`](crate::Retry) to trace
/// each attempt.
///
/// # Examples
///
/// ```
/// # use leasehold_core::Store;
/// # use leasehold_layers::Trace;
/// let store = Store::new(leasehold_memory::Memory::new()).layer(Trace::new());
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Trace {
    keys: bool,
}

impl Default for Trace {
    fn default() -> Self {
        Self::new()
    }
}

impl Trace {
    /// Creates a layer whose spans contain the keys.
    pub fn new() -> Self {
        Self { keys: true }
    }

    /// Leaves out the keys, for keys that contain sensitive data.
    #[must_use]
    pub fn without_keys(mut self) -> Self {
        self.keys = false;
        self
    }
}

/// Creates the spans for one store.
#[derive(Clone, Debug)]
struct TraceInterceptor {
    keys: bool,
    store: Arc<str>,
}

impl TraceInterceptor {
    fn span(&self, call: Call<'_>) -> Span {
        let span = debug_span!(
            "storage",
            db.system.name = "leasehold",
            db.operation.name = call.kind.name(),
            db.operation.batch.size = Empty,
            db.namespace = &*self.store,
            leasehold.key = Empty,
            error.r#type = Empty,
            leasehold.indeterminate = Empty,
            otel.name = call.kind.name(),
            otel.kind = "client",
            otel.status_code = Empty,
        );
        if span.is_disabled() {
            return span;
        }
        if let Some(key) = call.key.filter(|_| self.keys) {
            span.record("leasehold.key", key.as_str());
        }
        if call.kind == crate::OperationKind::Batch {
            span.record("db.operation.batch.size", call.entries);
        }
        span
    }
}

fn record_error(span: &Span, error: &Error) {
    span.record("error.type", tracing::field::display(error.kind()));
    span.record("leasehold.indeterminate", error.is_indeterminate());
    // A lost race is an expected result of compare-and-swap.
    if !error.is_lost_race() {
        span.record("otel.status_code", "ERROR");
    }
}

impl Interceptor for TraceInterceptor {
    async fn call<R: Reply>(&self, call: Call<'_>, run: impl Future<Output = R> + Send) -> R {
        let span = self.span(call);
        if span.is_disabled() {
            return run.await;
        }
        let reply = run.instrument(span.clone()).await;
        if let Some(error) = reply.error() {
            record_error(&span, error);
        }
        reply
    }

    fn list<T: Send + 'static>(
        &self,
        entries: BoxStream<'static, Result<T>>,
    ) -> BoxStream<'static, Result<T>> {
        let span = self.span(Call {
            kind: crate::OperationKind::List,
            key: None,
            entries: 1,
            priority: Priority::Normal,
        });
        if span.is_disabled() {
            return entries;
        }
        stream::unfold((entries, span), |(mut entries, span)| async move {
            let entry = entries.next().instrument(span.clone()).await?;
            if let Err(error) = &entry {
                record_error(&span, error);
            }
            Some((entry, (entries, span)))
        })
        .boxed()
    }
}

impl Layer for Trace {
    fn layer(self, inner: Arc<dyn StorageAdapter>) -> Arc<dyn StorageAdapter> {
        let interceptor = TraceInterceptor { keys: self.keys, store: inner.to_string().into() };
        Arc::new(Intercepted { interceptor, inner })
    }

    fn describe(&self) -> &'static str {
        "trace"
    }
}
