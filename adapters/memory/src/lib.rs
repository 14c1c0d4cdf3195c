//! [`Memory`]: a store in the memory of this process.
//!
//! It serves three purposes: a store for tests and examples, the simplest complete
//! [`StorageAdapter`] to learn from, and the reference that other adapters are tested against.

mod state;

use std::{fmt, sync::Arc};

use futures_util::stream::{self, BoxStream, StreamExt};
use leasehold_core::{
    BatchOptions, BatchStep, Body, Capabilities, Capability, ChangeStream, Clock, DeleteOptions, Entry,
    Error, GetOptions, GetResult, Key, Limits, ListOptions, Metadata, Operation, Outcome, PutOptions, Random,
    Result, StorageAdapter, SystemClock, SystemRandom, Version, WatchRegistry, WatchScope, async_trait,
    validate_batch,
};
use parking_lot::RwLock;
pub use state::{State, StoredValue};

/// The number of entries that a list copies while it holds the lock.
const PAGE_ENTRIES: usize = 1000;

/// A store in the memory of this process.
///
/// Clones share the store. Its content is lost when the last clone is dropped. It claims every
/// [`Capability`] except [`Durable`](Capability::Durable).
///
/// By default, a value has at most 64 MiB, and all values together have at most 4 GiB.
///
/// ```
/// use leasehold_core::Store;
/// use leasehold_memory::Memory;
///
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// let store = Store::new(Memory::new());
/// store.put("greeting", "hello").await?;
/// assert_eq!(store.get("greeting").await?.unwrap().text().await?, "hello");
/// # Ok(()) }
/// ```
///
/// # Cost
/// A read takes a shared lock and copies no content.
#[derive(Clone)]
pub struct Memory {
    state: Arc<RwLock<State>>,
    watches: Arc<WatchRegistry>,
    clock: Arc<dyn Clock>,
    limits: Limits,
    is_volatile: bool,
}

impl Memory {
    /// Creates an empty store.
    pub fn new() -> Self {
        Self {
            // Otherwise a client of an earlier process could know the versions of other values.
            state: Arc::new(RwLock::new(State::restore([], SystemRandom.next_u64() >> 16, 4 << 30))),
            watches: Arc::default(),
            clock: Arc::new(SystemClock),
            limits: Limits { max_value_bytes: 64 << 20, ..Limits::default() },
            is_volatile: true,
        }
    }

    /// Creates an empty store for a dry run, in place of a lasting one that does not exist yet.
    #[doc(hidden)]
    pub fn stand_in() -> Self {
        Self { is_volatile: false, ..Self::new() }
    }

    /// Replaces the limits for a single call.
    #[must_use]
    pub fn limits(mut self, limits: Limits) -> Self {
        self.limits = limits;
        self
    }

    /// Sets the maximum size of all values and their attributes together, in bytes.
    ///
    /// A write that exceeds it fails with [`StorageFull`](leasehold_core::ErrorKind::StorageFull).
    /// The capacity applies to all clones.
    #[must_use]
    pub fn capacity_bytes(self, bytes: u64) -> Self {
        self.state.write().set_capacity(bytes);
        self
    }

    fn perform(&self, key: &Key, step: BatchStep) -> Result<Outcome> {
        let outcome = self.state.write().perform(key, step, self.clock.wall())?;
        self.watches.notify(key);
        Ok(outcome)
    }
}

impl Default for Memory {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Memory")
    }
}

impl fmt::Display for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("mem:")
    }
}

#[async_trait]
impl StorageAdapter for Memory {
    fn capabilities(&self) -> Capabilities {
        let none = Capabilities::none(self.limits);
        let base = if self.is_volatile { none.volatile() } else { none };
        base.with(Capability::Linearizable)
            .with(Capability::ExactListSizes)
            .with(Capability::ConditionalPut)
            .with(Capability::ConditionalDelete)
            .with(Capability::UniqueVersions)
            .with(Capability::AtomicBatch)
            .with(Capability::Attributes)
            .with(Capability::Watch)
            .with(Capability::AllKeys)
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        Ok(self.state.read().head(key))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.state.read().get(key, &options).map_err(|error| error.with_context("get", key).with_store(self))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let with_context = |error: Error| error.with_context("put", key).with_store(self);
        let bytes = body.collect(self.limits.max_value_bytes).await.map_err(with_context)?;
        match self.perform(key, BatchStep::Put(bytes, options)).map_err(with_context)? {
            Outcome::Put(version) => Ok(version),
            _ => unreachable!("a put returns a version"),
        }
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.perform(key, BatchStep::Delete(options))
            .map(drop)
            .map_err(|error| error.with_context("delete", key).with_store(self))
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let store = self.clone();
        let pages = stream::unfold(Some(options), move |next_page| {
            let store = store.clone();
            async move {
                let mut options = next_page?;
                let page = store.state.read().page(&options, PAGE_ENTRIES);
                options.start_after = Some(page.last()?.key.clone());
                Some((stream::iter(page.into_iter().map(Ok)), Some(options)))
            }
        });
        pages.flatten().boxed()
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        let sum = self.state.write().increment(key, delta, self.clock.wall());
        if sum.is_ok() {
            self.watches.notify(key);
        }
        sum.map_err(|error| error.with_context("increment", key).with_store(self))
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        if let Some(rejected) = validate_batch(&self.capabilities(), &operations, options) {
            return rejected;
        }
        // Read all streams before taking the lock. A slow stream would block every other caller.
        let mut steps = Vec::with_capacity(operations.len());
        for operation in operations {
            let key = operation.key().clone();
            let step = operation.into_step(self.limits.max_value_bytes).await;
            steps.push(match step {
                Ok(step) => Ok((key, step)),
                Err(error) => Err(error.with_context("batch", &key).with_store(self)),
            });
        }
        let (results, changed) = self.state.write().perform_batch(steps, options.atomic, self.clock.wall());
        changed.iter().for_each(|key| self.watches.notify(key));
        results
    }

    fn accepts_conditions(&self) -> bool {
        true
    }

    async fn flush(&self) -> Result<()> {
        Ok(())
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        Ok(Some(self.watches.watch(scope)))
    }
}
