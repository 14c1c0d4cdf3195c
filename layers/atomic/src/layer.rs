//! [`Atomic`]: the settings of the layer.

use std::{sync::Arc, time::Duration};

use leasehold_core::{Environment, Layer, StorageAdapter};

use crate::adapter::AtomicAdapter;

/// A layer that adds atomic batches, and so [transactions](leasehold_core::Store::transaction).
///
/// It is for stores without atomic batches of their own: a directory, a bucket, or several stores
/// that are combined into one. Any number of processes can use the same keys. If one of them
/// crashes, its batch is applied completely or not at all.
///
/// The layer stores a header before each value, so all programs must use these keys through it.
/// Existing values need no migration. Keys in `_locks/` and `_cluster/` are stored unchanged, so
/// leases, elections and logs are the same with and without the layer.
///
/// # Capabilities and limits
/// The store below must have [`Linearizable`](leasehold_core::Capability::Linearizable) and
/// [`ConditionalPut`](leasehold_core::Capability::ConditionalPut). Otherwise calls fail with
/// [`Unsupported`](leasehold_core::ErrorKind::Unsupported). The layer removes
/// [`Attributes`](leasehold_core::Capability::Attributes).
///
/// A stack has the layer once. Above another one, also that of a server, calls fail with
/// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput).
///
/// An atomic batch has at most 100 keys, and writes at most 4 MiB. A value has at most 4 MiB, and
/// less than half of the limit of the store. A larger value that existed before can be read,
/// replaced and deleted, but not in an atomic batch with other keys.
///
/// # Cancel safety
/// A batch that has begun to write continues in a task, also if its future is dropped. After the
/// commit, that task removes the traces of the batch. [`flush`](leasehold_core::Store::flush) waits
/// for these tasks. They stop if the last handle is dropped, or if their runtime is idle or ends.
/// That loses no data. But reads then need more requests, watches notice the commit only when they
/// poll, and a batch that was not committed delays writers for [`abort_after`](Self::abort_after).
///
/// The handle remembers how long it has waited for such a batch. So writes with a shorter deadline
/// succeed if they are retried.
///
/// # Cost
/// | call | requests |
/// |---|---|
/// | transaction with n keys | 2n gets and 2n + 1 puts; it returns after 4 round trips |
/// | get | 1 get; 2 or 3 while a batch changes the key |
/// | put, delete | 1 get, 1 put |
/// | list | 1 more get for each key, and for each tombstone that is new to the handle |
///
/// The first batches of a handle need a few more. A deleted key permanently keeps a tombstone of
/// about 100 bytes.
///
/// # Examples
/// ```
/// # use leasehold_atomic::Atomic;
/// # use leasehold_core::{Result, Store};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<()> {
/// # let store = Store::new(leasehold_memory::Memory::new());
/// let bank = store.namespace("bank")?.layer(Atomic::new());
/// bank.transaction(|tx| async move {
///     let a: i64 = tx.get_json("a").await?.unwrap_or(0);
///     let b: i64 = tx.get_json("b").await?.unwrap_or(0);
///     tx.put_json("a", &(a - 10))?;
///     tx.put_json("b", &(b + 10))
/// }).await?;
/// bank.flush().await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a layer has no effect until it is passed to `Store::layer`"]
pub struct Atomic {
    abort_after: Duration,
    environment: Environment,
}

impl Atomic {
    /// Creates the layer with the default settings.
    pub fn new() -> Self {
        Self { abort_after: Duration::from_secs(3), environment: Environment::default() }
    }

    /// Sets how long a writer waits for another batch before it aborts that batch. The default is
    /// 3 seconds.
    ///
    /// Every value is safe. A long time delays writers after a crash. A short time aborts batches
    /// that are only slow, which then start again.
    ///
    /// It also limits how long a write or a flush waits for a stalled call of the same handle.
    pub fn abort_after(mut self, wait: Duration) -> Self {
        self.abort_after = wait;
        self
    }

    /// Replaces the clock and the source of random numbers, for tests.
    ///
    /// Two handles must not receive the same random numbers, because ids are made of them.
    pub fn with_environment(mut self, environment: Environment) -> Self {
        self.environment = environment;
        self
    }
}

impl Default for Atomic {
    fn default() -> Self {
        Self::new()
    }
}

impl Layer for Atomic {
    fn layer(self, inner: Arc<dyn StorageAdapter>) -> Arc<dyn StorageAdapter> {
        Arc::new(AtomicAdapter::new(inner, self.abort_after, self.environment))
    }

    fn describe(&self) -> &'static str {
        "atomic"
    }
}
