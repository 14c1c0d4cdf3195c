//! Runs a step before the puts of a store, such as a check of its records.

use std::{fmt, sync::Arc};

use async_trait::async_trait;

use super::{Encoding, Frame};
use crate::{
    BatchOptions, Body, DeleteOptions, Key, Operation, Outcome, PutOptions, Result, StorageAdapter, Store,
    Version, forward_calls,
};

/// A step before each put or increment. With `Atomic`, a delete writes a value, too.
///
/// Unlike a [`Middleware`](crate::Middleware), it does not split batches.
#[async_trait]
pub trait PutHook: Send + Sync + Sized + 'static {
    /// Runs before a value is written to `key`.
    ///
    /// # Errors
    /// An error is the result of the write, or of its whole batch. Nothing is written then.
    async fn before_put(&self, key: &Key) -> Result<()>;

    /// Returns `store` with this step.
    fn add_to(self, store: &Store) -> Store {
        let hooked = Hooked {
            hook: self,
            inner: store.adapter().clone(),
            deletes_write: Encoding::of(store).has(Frame::Atomic),
        };
        Store::new(hooked).with_environment(store.environment().clone())
    }
}

struct Hooked<H> {
    hook: H,
    inner: Arc<dyn StorageAdapter>,
    deletes_write: bool,
}

impl<H> fmt::Debug for Hooked<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.inner, f)
    }
}

impl<H> fmt::Display for Hooked<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.inner, f)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl<H: PutHook> StorageAdapter for Hooked<H> {
    forward_calls!([capabilities, accepts_conditions, process_registry] to self.inner);
    forward_calls!([head, get, list, flush, watch] to self.inner);

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.hook.before_put(key).await?;
        self.inner.put(key, body, options).await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        if self.deletes_write {
            self.hook.before_put(key).await?;
        }
        self.inner.delete(key, options).await
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        self.hook.before_put(key).await?;
        self.inner.increment(key, delta).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        let puts = operations.iter().filter(|operation| match operation {
            Operation::Delete(..) => self.deletes_write,
            other => matches!(other, Operation::Put(..)),
        });
        for key in Vec::from_iter(puts.map(Operation::key)) {
            if let Err(error) = self.hook.before_put(key).await {
                return operations.iter().map(|_| Err(error.clone())).collect();
            }
        }
        self.inner.batch(operations, options).await
    }
}
