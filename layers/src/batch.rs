//! The `Batch` layer: combines many writes into one request.

mod dispatcher;
mod group_commit;
mod overlay;
mod queue;
#[cfg(test)]
mod tests;
mod write_behind;

use std::{fmt, sync::Arc, time::Duration};

use leasehold_core::{Environment, Error, Key, KeyPattern, Layer, PatternMap, Result, StorageAdapter};
use parking_lot::Mutex;

use dispatcher::BatchDispatcher;
use group_commit::GroupCommitAdapter;
use overlay::Overlay;
use queue::BatchLimits;
use write_behind::WriteBehindAdapter;

/// The largest number of batches in flight at the same time.
const MAX_IN_FLIGHT: usize = 4;

/// Collects concurrent writes and sends them to the store as one batch.
///
/// The layer has two modes:
///
/// - **[Group commit](Batch::group_commit)**: a call returns when its own write is stored, with its
///   own result.
/// - **[Write-behind](Batch::write_behind)**: a call returns immediately, and the write is sent
///   later.
///
/// Reads, and the records of locks and clusters, are never batched. The handle is cheap to clone: keep one to call [`flush`](Batch::flush)
/// and [`close`](Batch::close).
///
/// # When a batch is sent
///
/// In group commit, a write is sent immediately if no batch is in flight, so a single writer never
/// waits. While a batch is in flight, new writes are collected. They are sent when that batch
/// returns, or earlier if there are 1,000 entries or 8 MiB, or if a write has waited 100 ms. In
/// write-behind mode, each write is first held for 100 ms. All these limits can be changed.
///
/// A bucket [needs a request for each put](leasehold_core::Capabilities::has_single_puts). There,
/// group commit collects only deletes, and sends up to 256 puts at a time. In a route, no write to
/// a bucket shares a batch with those to the other stores.
///
/// # Order of writes
///
/// Collected writes to one key are stored in the order of their calls, and a batch contains at most
/// one write per key. Explicit batches, increments and streamed values are sent on their own, after
/// all earlier writes to their keys. The same holds for conditional writes in write-behind mode.
/// Later writes to these keys can overtake them.
///
/// # Write-behind
///
/// - Reads through this layer see pending writes. Other clients do not, and a crash loses them.
/// - A call waits if more than 10,000 entries or 64 MiB are pending.
/// - Each lost write is logged as a warning. Errors are also reported to [`on_error`](Batch::on_error) and by the next [`flush`](Batch::flush).
///   Place a [`Retry`](crate::Retry) below this layer, because the caller cannot retry.
/// - That flush can be one of another task. A task that needs the result of its own write must
///   give it a condition.
/// - The version returned by a write stays valid in conditions until the key is written again. The
///   layer remembers it for the 10,000 most recently used keys.
///
/// # Weakened capabilities
///
/// Group commit weakens none, unless [`coalesce`](Batch::coalesce) is enabled. Write-behind removes
/// [`Linearizable`](leasehold_core::Capability::Linearizable) and
/// [`Durable`](leasehold_core::Capability::Durable).
/// [`Store::latest`](leasehold_core::Store::latest) keeps both.
///
/// # Errors
///
/// If some entries of a batch fail, only their callers receive an error. If the store panics or the
/// Tokio runtime shuts down, the outcome of all writes in the batch is
/// [indeterminate](Error::is_indeterminate).
///
/// # Cancel safety
///
/// Dropping the future of a write does not cancel the write: it stays in the batch. A flush that
/// is dropped loses no error, and the writes are still sent.
///
/// # Cost
///
/// Each write costs one allocation and one task switch. The layer needs a running Tokio runtime,
/// because tasks send the batches. If several runtimes use it, each of them runs these tasks, so an
/// idle one delays no other.
///
/// # Position in a stack
///
/// Inside of a [`Cache`](crate::Cache) and outside of [`Retry`](crate::Retry). The layer helps on
/// directories, databases and servers. On a bucket, it saves requests only for deletes, and with
/// [`coalesce`](Batch::coalesce).
///
/// # Examples
///
/// ```
/// # use std::time::Duration;
/// # use leasehold_core::Store;
/// # use leasehold_layers::Batch;
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// let batch = Batch::write_behind()
///     .interval("balances/**", Duration::ZERO)? // written through
///     .interval("typing/**", Duration::from_millis(500))? // sent twice a second
///     .coalesce(true);
/// let store = Store::new(leasehold_memory::Memory::new()).layer(batch.clone());
/// store.put("typing/ada", "yes").await?; // returns at once
/// assert_eq!(store.get("typing/ada").await?.unwrap().text().await?, "yes");
/// batch.close().await?; // stored by now, or an error says what was not
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Batch {
    is_write_behind: bool,
    limits: BatchLimits,
    /// The times that writes are held before they are sent.
    intervals: PatternMap<Duration>,
    coalesce: bool,
    pending: PendingLimits,
    on_error: Option<OnError>,
    environment: Environment,
    /// One for each store that this layer was added to.
    dispatchers: Arc<Mutex<Vec<Arc<BatchDispatcher>>>>,
}

/// Limits for writes that are pending in write-behind mode.
#[derive(Clone, Copy, Debug)]
struct PendingLimits {
    max_entries: usize,
    max_bytes: u64,
}

type OnError = Arc<dyn Fn(&Key, &Error) + Send + Sync>;

impl Batch {
    /// Creates a layer whose calls return when their write is stored.
    pub fn group_commit() -> Self {
        Self::new(false)
    }

    /// Creates a layer whose calls return before their write is stored.
    ///
    /// Writes are held for up to 100 ms. This mode weakens durability and linearizability.
    pub fn write_behind() -> Self {
        Self::new(true)
    }

    fn new(is_write_behind: bool) -> Self {
        let limits = BatchLimits {
            max_wait: Duration::from_millis(100),
            max_entries: 1_000,
            max_bytes: 8 << 20,
            max_in_flight: MAX_IN_FLIGHT,
        };
        Self {
            is_write_behind,
            limits,
            intervals: PatternMap::default(),
            coalesce: false,
            pending: PendingLimits { max_entries: 10_000, max_bytes: 64 << 20 },
            on_error: None,
            environment: Environment::default(),
            dispatchers: Arc::default(),
        }
    }

    /// Sets the longest time that a write waits for others. The default is 100 ms.
    #[must_use]
    pub fn wait(mut self, wait: Duration) -> Self {
        self.limits.max_wait = wait;
        self
    }

    /// Sets the largest number of entries in a batch.
    ///
    /// The default is 1,000. The limit of the store applies if it is lower.
    #[must_use]
    pub fn max_entries(mut self, entries: usize) -> Self {
        self.limits.max_entries = entries.max(1);
        self
    }

    /// Sets the largest size of a batch in bytes. The default is 8 MiB.
    ///
    /// A value larger than this is sent in a batch of its own.
    #[must_use]
    pub fn max_bytes(mut self, bytes: u64) -> Self {
        self.limits.max_bytes = bytes.max(1);
        self
    }

    /// Sets how many entries and bytes can be pending in write-behind mode before calls wait.
    ///
    /// The defaults are 10,000 entries and 64 MiB.
    #[must_use]
    pub fn max_pending(mut self, entries: usize, bytes: u64) -> Self {
        self.pending = PendingLimits { max_entries: entries.max(1), max_bytes: bytes.max(1) };
        self
    }

    /// Holds writes to keys that match `pattern` for `interval` before sending them.
    ///
    /// A longer interval gives larger batches and, with [`coalesce`](Batch::coalesce), fewer
    /// writes. With an interval of zero, writes are sent immediately and on their own. If several
    /// patterns match a key, the first one applies.
    ///
    /// [`KeyPattern`] describes patterns: `*` matches one segment, `**` any number of them.
    ///
    /// # Errors
    ///
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `pattern` is not valid.
    pub fn interval(mut self, pattern: &str, interval: Duration) -> Result<Self> {
        self.intervals.insert(KeyPattern::new(pattern)?, interval);
        Ok(self)
    }

    /// Sets whether an unconditional put replaces an earlier one to the same key that is still
    /// queued.
    ///
    /// The earlier put is never sent. It succeeds or fails together with the later one. The default
    /// is `false`.
    ///
    /// In group commit, both callers receive the version of the later put. The layer then no longer
    /// supports [`UniqueVersions`](leasehold_core::Capability::UniqueVersions).
    #[must_use]
    pub fn coalesce(mut self, coalesce: bool) -> Self {
        self.coalesce = coalesce;
        self
    }

    /// Sets a function that is called for each write-behind write that failed.
    #[must_use]
    pub fn on_error(mut self, hook: impl Fn(&Key, &Error) + Send + Sync + 'static) -> Self {
        self.on_error = Some(Arc::new(hook));
        self
    }

    /// Sets the clock and the random number generator, for tests and simulations.
    #[must_use]
    pub fn with_environment(mut self, environment: Environment) -> Self {
        self.environment = environment;
        self
    }

    /// Sends all queued writes and waits until every write before this call is stored.
    ///
    /// # Errors
    ///
    /// In write-behind mode, returns the first error since the last flush. Its message contains the
    /// number of failed writes. These writes are lost, or their outcome is unknown. In group
    /// commit, each caller has already received its own error.
    pub async fn flush(&self) -> Result<()> {
        let dispatchers = self.dispatchers.lock().clone();
        let mut first = Ok(());
        for dispatcher in dispatchers {
            dispatcher.drain().await;
            let flushed = dispatcher.inner().flush().await;
            // An error that is not returned now stays for the next flush.
            first = first.and(flushed).and_then(|()| dispatcher.take_failure());
        }
        first
    }

    /// Refuses new writes and waits until all earlier ones are stored.
    ///
    /// Locks can still be renewed and released afterwards.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`flush`](Batch::flush).
    pub async fn close(&self) -> Result<()> {
        self.dispatchers.lock().iter().for_each(|dispatcher| dispatcher.close());
        self.flush().await
    }
}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mode = if self.is_write_behind { "write-behind" } else { "group commit" };
        write!(f, "Batch({mode}, {:?})", self.limits)
    }
}

impl Layer for Batch {
    fn layer(self, inner: Arc<dyn StorageAdapter>) -> Arc<dyn StorageAdapter> {
        let Self { limits, intervals, coalesce, pending, environment, .. } = self;
        let overlay = self
            .is_write_behind
            .then(|| Arc::new(Overlay::new(environment.random.next_u64(), self.on_error.clone())));
        let dispatcher = BatchDispatcher::new(inner, limits, coalesce, environment, overlay.clone());
        let mut dispatchers = self.dispatchers.lock();
        // Stores that were dropped do not need a flush.
        dispatchers.retain(|dispatcher| Arc::strong_count(dispatcher) > 1 || !dispatcher.is_idle());
        dispatchers.push(dispatcher.clone());
        drop(dispatchers);
        match overlay {
            Some(overlay) => Arc::new(WriteBehindAdapter {
                dispatcher,
                overlay,
                intervals,
                pending,
                hold: limits.max_wait,
            }),
            None => Arc::new(GroupCommitAdapter { dispatcher, intervals, coalesce }),
        }
    }

    fn describe(&self) -> &'static str {
        "batch"
    }
}
