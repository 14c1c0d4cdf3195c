//! The adapter that applies the faults to single calls and lists.

use std::{fmt, future::Future, sync::Arc};

use futures_util::stream::{self, StreamExt};
use leasehold_core::{
    BatchOptions, Body, BoxStream, Capabilities, Capability, ChangeStream, DeleteOptions, Entry, Error,
    ErrorKind, GetOptions, GetResult, Key, ListOptions, Metadata, Object, Operation, Outcome, PutOptions,
    Result, StorageAdapter, Version, WatchScope, async_trait, forward_calls,
};

use super::{Fault, FaultDecision, FaultInjection};
use crate::OperationKind;

/// The number of keys that [`Fault::ShuffleList`] reverses at a time.
const PAGE_ENTRIES: usize = 10;

#[derive(Debug)]
pub(super) struct FaultInjectionAdapter {
    pub(super) faults: FaultInjection,
    pub(super) inner: Arc<dyn StorageAdapter>,
}

impl fmt::Display for FaultInjectionAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.inner, f)
    }
}

/// Returns the error that the caller receives for `fault`.
pub(super) fn error(fault: Fault, write: bool) -> Error {
    let error = match fault {
        Fault::LoseRequest => {
            return Error::new(ErrorKind::Unavailable, "injected fault: the request was lost; try again");
        }
        Fault::LoseReply => Error::new(ErrorKind::Unavailable, "injected fault: the reply was lost"),
        Fault::ApplyLate => Error::new(ErrorKind::Timeout, "injected fault: no response in time"),
        Fault::TruncateBody | Fault::ShuffleList => {
            Error::new(ErrorKind::Unexpected, "injected fault without an error")
        }
    };
    if write { error.indeterminate() } else { error }
}

/// Truncates the body to half of its bytes, but leaves the announced size unchanged.
pub(super) fn truncated(result: GetResult) -> GetResult {
    let GetResult::Found(Object { metadata, range, body, .. }) = result else { return result };
    let size = range.end - range.start;
    let mut remaining = size / 2;
    let half = body.into_stream().map(move |chunk| {
        chunk.map(|mut chunk| {
            chunk.truncate(usize::try_from(remaining).unwrap_or(usize::MAX));
            remaining -= chunk.len() as u64;
            chunk
        })
    });
    GetResult::Found(Object::new(metadata, range, Body::from_stream(half.boxed(), Some(size))))
}

async fn run<T>(decision: FaultDecision, write: bool, call: impl Future<Output = Result<T>>) -> Result<T> {
    match decision {
        FaultDecision::Pass | FaultDecision::Fault(Fault::TruncateBody | Fault::ShuffleList) => call.await,
        FaultDecision::Delay(wait) => {
            wait.await;
            call.await
        }
        FaultDecision::Fault(Fault::LoseReply) => {
            // The reply is lost, whether it is a result or an error.
            drop(call.await);
            Err(error(Fault::LoseReply, write))
        }
        FaultDecision::Fault(fault) => Err(error(fault, write)),
        FaultDecision::Hold(gate) => {
            gate.pass().await;
            call.await
        }
        FaultDecision::HoldReply(gate) => {
            let result = call.await;
            gate.pass().await;
            result
        }
    }
}

impl FaultInjectionAdapter {
    fn with_context(&self, kind: OperationKind, key: &Key) -> impl Fn(Error) -> Error {
        move |error| error.with_context(kind.name(), key).with_store(&self.inner)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for FaultInjectionAdapter {
    forward_calls!([list_level] to None);
    forward_calls!([accepts_conditions, flush, process_registry, backend_of] to self.inner);

    fn capabilities(&self) -> Capabilities {
        let capabilities = self.inner.capabilities();
        if self.faults.has_notifications() { capabilities } else { capabilities.without(Capability::Watch) }
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        if self.faults.has_notifications() { self.inner.watch(scope).await } else { Ok(None) }
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.faults.travel().await;
        let decision = self.faults.decide(OperationKind::Head, Some(key));
        run(decision, false, self.inner.head(key)).await.map_err(self.with_context(OperationKind::Head, key))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.faults.travel().await;
        let decision = self.faults.decide(OperationKind::Get, Some(key));
        let truncate = matches!(decision, FaultDecision::Fault(Fault::TruncateBody));
        let result = run(decision, false, self.inner.get(key, options))
            .await
            .map_err(self.with_context(OperationKind::Get, key));
        if truncate { result.map(truncated) } else { result }
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.faults.travel().await;
        let decision = self.faults.decide(OperationKind::Put, Some(key));
        if matches!(decision, FaultDecision::Fault(Fault::ApplyLate)) {
            let bytes = body.bytes().await.map_err(self.with_context(OperationKind::Put, key))?;
            let (inner, owned_key) = (self.inner.clone(), key.clone());
            self.faults.defer_write(Box::pin(async move {
                inner.put(&owned_key, bytes.into(), options).await.map(drop)
            }));
            return Err(error(Fault::ApplyLate, true)).map_err(self.with_context(OperationKind::Put, key));
        }
        run(decision, true, self.inner.put(key, body, options))
            .await
            .map_err(self.with_context(OperationKind::Put, key))
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.faults.travel().await;
        let decision = self.faults.decide(OperationKind::Delete, Some(key));
        if matches!(decision, FaultDecision::Fault(Fault::ApplyLate)) {
            let (inner, key, options) = (self.inner.clone(), key.clone(), options.clone());
            self.faults.defer_write(Box::pin(async move { inner.delete(&key, options).await }));
        }
        run(decision, true, self.inner.delete(key, options))
            .await
            .map_err(self.with_context(OperationKind::Delete, key))
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let (faults, entries) = (self.faults.clone(), self.inner.list(options));
        let entries = async move {
            faults.travel().await;
            entries
        };
        let entries = stream::once(entries).flatten().boxed();
        let failure = |fault| Err(error(fault, false).with_operation("list").with_store(&self.inner));
        match self.faults.decide(OperationKind::List, None) {
            FaultDecision::Pass | FaultDecision::Fault(Fault::TruncateBody) => entries,
            FaultDecision::Fault(Fault::ShuffleList) => entries
                .chunks(PAGE_ENTRIES)
                .flat_map(|mut page| {
                    page.reverse();
                    stream::iter(page)
                })
                .boxed(),
            FaultDecision::Delay(wait) => stream::once(async move {
                wait.await;
                entries
            })
            .flatten()
            .boxed(),
            // The reply to a list is lost after the first entry.
            FaultDecision::Fault(Fault::LoseReply) => {
                let interrupted = failure(Fault::LoseReply);
                entries.take(1).chain(stream::once(async { interrupted })).boxed()
            }
            FaultDecision::Fault(fault) => {
                let failed = failure(fault);
                stream::once(async { failed }).boxed()
            }
            FaultDecision::Hold(gate) | FaultDecision::HoldReply(gate) => stream::once(async move {
                gate.pass().await;
                entries
            })
            .flatten()
            .boxed(),
        }
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        self.faults.travel().await;
        let decision = self.faults.decide(OperationKind::Increment, Some(key));
        if matches!(decision, FaultDecision::Fault(Fault::ApplyLate)) {
            let (inner, key) = (self.inner.clone(), key.clone());
            self.faults.defer_write(Box::pin(async move { inner.increment(&key, delta).await.map(drop) }));
        }
        run(decision, true, self.inner.increment(key, delta))
            .await
            .map_err(self.with_context(OperationKind::Increment, key))
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        self.faults.travel().await;
        self.run_batch(operations, options).await
    }
}
