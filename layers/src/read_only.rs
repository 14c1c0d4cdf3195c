//! The `ReadOnly` layer: refuses writes.

use std::{fmt, sync::Arc};

use leasehold_core::{
    BatchOptions, Body, Capabilities, Capability, DeleteOptions, Error, ErrorKind, Key, Layer, Operation,
    Outcome, PutOptions, Result, StorageAdapter, Version, async_trait, forward_calls, validate_batch,
};

/// Refuses all writes. Reads pass unchanged.
///
/// A write returns [`PermissionDenied`](ErrorKind::PermissionDenied) and is never sent to the
/// store.
///
/// # Weakened capabilities
///
/// The layer removes [`ConditionalPut`](Capability::ConditionalPut),
/// [`ConditionalDelete`](Capability::ConditionalDelete), [`AtomicBatch`](Capability::AtomicBatch)
/// and [`Attributes`](Capability::Attributes). Leases, locks and elections therefore refuse the
/// store when they are created.
///
/// # Cost
///
/// None, apart from a function call.
///
/// # Position in a stack
///
/// Outermost, on the handle that must not write. Other handles to the same store can still write.
///
/// # Examples
///
/// ```
/// # use leasehold_core::{ErrorKind, Store};
/// # use leasehold_layers::ReadOnly;
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// let store = Store::new(leasehold_memory::Memory::new());
/// let shown = store.clone().layer(ReadOnly);
/// store.put("k", "v").await?;
/// assert_eq!(shown.get("k").await?.unwrap().text().await?, "v");
/// assert_eq!(shown.put("k", "w").await.unwrap_err().kind(), ErrorKind::PermissionDenied);
/// # Ok(()) }
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadOnly;

impl ReadOnly {
    /// Creates the layer. It has no settings.
    pub fn new() -> Self {
        Self
    }
}

impl Layer for ReadOnly {
    fn layer(self, inner: Arc<dyn StorageAdapter>) -> Arc<dyn StorageAdapter> {
        Arc::new(ReadOnlyAdapter(inner))
    }

    fn describe(&self) -> &'static str {
        "read-only"
    }
}

#[derive(Debug)]
struct ReadOnlyAdapter(Arc<dyn StorageAdapter>);

impl fmt::Display for ReadOnlyAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl ReadOnlyAdapter {
    fn refuse<T>(&self, operation: &'static str, key: &Key) -> Result<T> {
        let message = "the store is read-only; write through another handle";
        Err(Error::new(ErrorKind::PermissionDenied, message).with_context(operation, key).with_store(self))
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for ReadOnlyAdapter {
    forward_calls!([head, get, list, list_level, flush, watch, process_registry, backend_of] to self.0);

    fn capabilities(&self) -> Capabilities {
        [
            Capability::ConditionalPut,
            Capability::ConditionalDelete,
            Capability::AtomicBatch,
            Capability::Attributes,
        ]
        .into_iter()
        .fold(self.0.capabilities(), Capabilities::without)
    }

    async fn put(&self, key: &Key, _: Body, _: PutOptions) -> Result<Version> {
        self.refuse("put", key)
    }

    async fn delete(&self, key: &Key, _: DeleteOptions) -> Result<()> {
        self.refuse("delete", key)
    }

    async fn increment(&self, key: &Key, _: i64) -> Result<i64> {
        self.refuse("increment", key)
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        if let Some(refused) = validate_batch(&self.capabilities(), &operations, options) {
            return refused;
        }
        let mut results = Vec::with_capacity(operations.len());
        let mut reads = Vec::new();
        for operation in operations {
            results.push(match operation {
                Operation::Get(..) => None,
                Operation::Put(ref key, ..) => Some(self.refuse("put", key)),
                Operation::Delete(ref key, _) => Some(self.refuse("delete", key)),
                ref other => Some(self.refuse("batch", other.key())),
            });
            if let Operation::Get(..) = operation {
                reads.push(operation);
            }
        }
        let mut read = self.0.batch(reads, options).await.into_iter();
        let result = |refused: Option<_>| refused.or_else(|| read.next()).expect("each read has a result");
        results.into_iter().map(result).collect()
    }

    fn accepts_conditions(&self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use leasehold_core::{Change, GetOptions, GetResult, Store};
    use leasehold_memory::Memory;

    use super::*;

    #[tokio::test]
    async fn read_only_store_allows_reads_and_refuses_writes() {
        let inner = Store::new(Memory::new());
        let version = inner.put("k", "1").await.unwrap();
        let read_only = inner.clone().layer(ReadOnly);
        assert_eq!(read_only.get("k").await.unwrap().unwrap().text().await.unwrap(), "1");
        assert_eq!(read_only.head("k").await.unwrap().unwrap().version, version);
        assert_eq!(read_only.list("").await.unwrap().len(), 1);
        let refused = [
            read_only.put("k", "2").await.map(drop),
            read_only.put("new", "2").if_absent().await.map(drop),
            read_only.delete("k").await,
            read_only.increment("k", 1).await.map(drop),
            read_only.update("k", |_| Change::Delete).await.map(drop),
        ];
        for refused in refused {
            let error = refused.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::PermissionDenied, "{error}");
            assert!(!error.is_indeterminate() && !error.is_retryable(), "{error}");
        }
        assert_eq!(inner.head("k").await.unwrap().unwrap().version, version);
        assert_eq!(inner.list("").await.unwrap().len(), 1);
    }

    #[tokio::test]
    async fn mixed_batch_runs_gets_and_refuses_writes() {
        let inner = Store::new(Memory::new());
        inner.put("k", "1").await.unwrap();
        let read_only = inner.clone().layer(ReadOnly);
        let key = || Key::new("k").unwrap();
        let operations = vec![
            Operation::Delete(key(), DeleteOptions::default()),
            Operation::Get(key(), GetOptions::default()),
            Operation::Put(key(), "2".into(), PutOptions::default()),
            Operation::Get(Key::new("none").unwrap(), GetOptions::default()),
        ];
        let results = read_only.batch(operations, BatchOptions::default()).await;
        assert!(matches!(results[1], Ok(Outcome::Got(GetResult::Found(_)))));
        assert!(matches!(results[3], Ok(Outcome::Got(GetResult::NotFound))));
        for refused in [&results[0], &results[2]] {
            assert_eq!(refused.as_ref().unwrap_err().kind(), ErrorKind::PermissionDenied);
        }
        let atomic = vec![Operation::Get(key(), GetOptions::default())];
        let refused = read_only.batch(atomic, BatchOptions::atomic()).await;
        assert_eq!(refused[0].as_ref().unwrap_err().kind(), ErrorKind::Unsupported(Capability::AtomicBatch));
    }
}
