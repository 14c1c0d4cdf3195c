//! [`Tiered`]: moves unused values to a cheaper store.

mod adapter;
mod change;
mod cold_name;
mod gates;
mod mover;
mod outer_records;
mod policy;
mod promotion;
mod read_record;
mod run;
mod run_record;
mod slot;
mod spill;
mod stub;
mod sweep;
mod tally;
#[cfg(test)]
mod tests;
mod tiers;
mod usage;
mod write;

use std::{num::NonZeroU64, sync::Arc, time::Duration};

use leasehold_core::{
    Backend, BoxFuture, Capability, Result, Store,
    safety::{Kind, Refusal, Role, check_outlasts},
};

use crate::{
    agreement::{Member, agree_without_hiding},
    scan::Progress,
};
use adapter::TieredAdapter;
use gates::Gates;
use policy::Policy;
use run::TierRun;
use run_record::RunLog;
use tiers::Tiers;

pub use change::{TierChange, TierChangeReport};
pub(crate) use cold_name::is_cold_key;
pub(crate) use gates::GATE as TIER_GATE;
pub use run::TierPassOptions;
pub use run_record::{TierPass, TieringStats};
pub(crate) use slot::may_be_stub;
pub(crate) use stub::is_emptied_stub;
pub use usage::TierUsage;

/// The settings and the roles in the records of the two stores.
const SETTINGS: &str = Kind::Tiered.as_str();

/// Combines a fast store with a cheap one. Values that are not used for some time move to the
/// cheap one.
///
/// ```text
///                     ┌─ hot    all keys, and the values in use
///     one Store  ─────┤
///                     └─ cold   values that were not used for 7 days
/// ```
///
/// The hot store decides all writes. After a value was moved, its key has a small stub there, and
/// callers find the value in the cold store with the same version and attributes. The next write of
/// the key is stored in the hot store again. A read does not move a value back, but
/// [`promote`](Tiered::promote) keeps copies of the cold values that are read often.
///
/// [`TieredStore::run`] moves the values. Run it in one process or in several. Keys in the cold
/// store are 48 bytes longer. A value stays in the hot store if that is too long.
///
/// Back up the combined store. A backup of only one of the two stores is not complete.
/// [`TierChange`] moves the hot store, and recovers the cold values after it was lost.
///
/// Use a hot store that all processes share. For machines that each have a disk of their own, use a
/// `Cache` over the shared store instead.
///
/// # Several processes
///
/// All processes must combine the same two stores, which is checked when they open them. No other
/// program may write to them directly. Callers cannot use keys below `_leasehold/` and attributes
/// that start with `leasehold-`.
///
/// # Capabilities
///
/// The hot store must be [`Linearizable`](Capability::Linearizable), and have
/// [`ConditionalPut`](Capability::ConditionalPut), [`UniqueVersions`](Capability::UniqueVersions),
/// [`Attributes`](Capability::Attributes) and [`ExactListSizes`](Capability::ExactListSizes).
/// Directories and memory have them, S3 has no unique versions. Add `Compress` or `Encrypt` above
/// the tiered store. The result has the capabilities of the hot store, except
/// [`AtomicBatch`](Capability::AtomicBatch). It is [`Durable`](Capability::Durable) if both are.
///
/// # Cost
///
/// Nothing for values in the hot store, except for a `head` or a range of a value that has the size
/// of a stub, 42 bytes.
///
/// Reading a cold value takes one request to each store. Lists
/// take one more request for each value that was moved.
///
/// # Examples
///
/// ```
/// # use std::time::Duration;
/// # use leasehold_composites::Tiered;
/// # use leasehold_core::Store;
/// # use leasehold_memory::Memory;
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let (hot, cold) = (Store::new(Memory::new()), Store::new(Memory::new()));
/// let tiered = Tiered::new(hot, cold).min_idle(Duration::ZERO).min_bytes(1_000).open().await?;
/// let store = tiered.store();
/// store.put("report", "42 orders\n".repeat(1_000)).await?;
/// assert_eq!(tiered.run().await?.moved, 1);
/// assert_eq!(store.get("report").await?.unwrap().bytes().await?.len(), 10_000);
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "the stores are combined by `open`"]
#[doc(alias = "stub")]
pub struct Tiered {
    hot: Store,
    hot_parts: Vec<Store>,
    cold: Store,
    policy: Policy,
}

impl Tiered {
    /// Creates a tiered store with the default settings.
    pub fn new(hot: Store, cold: Store) -> Self {
        Self { hot, hot_parts: Vec::new(), cold, policy: Policy::default() }
    }

    /// Names the underlying stores of a hot store that is a [`Route`](crate::Route) or
    /// [`Partitioned`](crate::Partitioned). Stack files do this by themselves.
    ///
    /// A run then refuses an old clone of each underlying store, instead of only one of them.
    pub fn hot_parts(mut self, parts: impl IntoIterator<Item = Store>) -> Self {
        self.hot_parts = parts.into_iter().collect();
        self
    }

    /// Sets how long a value must not have been used before it is moved. The default is 7 days.
    ///
    /// Reads count in whole days. For less than a day, only the time of the last write counts.
    pub fn min_idle(mut self, time: Duration) -> Self {
        self.policy.min_idle = time;
        self
    }

    /// Sets the size of the smallest value that is moved, in bytes. The default is 128 KiB.
    pub fn min_bytes(mut self, bytes: u64) -> Self {
        self.policy.min_bytes = bytes;
        self
    }

    /// Sets the capacity of the hot store in bytes. There is no limit by default.
    ///
    /// If 90 % are used, [`run`](TieredStore::run) also moves values that are still in use, until
    /// 80 % are used. It starts with those that were written longest ago. If the hot store rejects
    /// a put because it is full, the put frees space in the same way and is retried once, unless
    /// its body is a stream. Values below [`min_bytes`](Tiered::min_bytes) stay.
    pub fn max_hot_bytes(mut self, bytes: u64) -> Self {
        self.policy.max_hot_bytes = Some(bytes);
        self
    }

    /// Limits how many bytes [`run`](TieredStore::run) moves in a second. 0 means no limit, which
    /// is the default.
    pub fn max_bytes_per_second(mut self, bytes: u64) -> Self {
        self.policy.max_bytes_per_second = NonZeroU64::new(bytes);
        self
    }

    /// Sets how long a value stays in the cold store after a run has found that its key was written
    /// or deleted. The default is 7 days.
    ///
    /// An old clone of the hot store can look like one whose keys were deleted. Within this time,
    /// [`TierChange::recover`] restores them.
    pub fn grace(mut self, time: Duration) -> Self {
        self.policy.grace = time;
        self
    }

    /// Keeps copies of cold values that are read repeatedly in the hot store, up to `bytes` bytes.
    /// 0 means no copies, which is the default.
    ///
    /// A value is copied in the background when one process reads it twice within an hour. All
    /// processes then read the copy, and send no request to the cold store. Versions do not change,
    /// and a copy is never returned after its key was written.
    ///
    /// The copies are a [`Cache::on_disk`](leasehold_layers::Cache::on_disk), and its rules for
    /// space apply. They need space in addition to [`max_hot_bytes`](Tiered::max_hot_bytes). A
    /// [run](TieredStore::run) without this setting deletes them.
    pub fn promote(mut self, bytes: u64) -> Self {
        self.policy.promote_bytes = NonZeroU64::new(bytes);
        self
    }

    /// Opens the combined store.
    ///
    /// # Errors
    /// - [`Unsupported`](leasehold_core::ErrorKind::Unsupported) if the hot store lacks a
    ///   capability.
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if one of the stores was
    ///   combined with another one before, if they overlap, or if a new cold store has keys.
    /// - The error of a store that cannot be read. After the first call, the cold store can be
    ///   unavailable.
    ///
    /// # Cost
    /// One read for each store.
    pub fn open(self) -> BoxFuture<'static, Result<TieredStore>> {
        Box::pin(async move {
            self.require_capabilities()?;
            let (reserved, stores) =
                agree_without_hiding(&self.members(), SETTINGS, &|index, _| index == 1).await?;
            if reserved.is_new {
                // A recovery looks there for a hot store that is alive. Each run records it, too.
                _ = Box::pin(self.gates().record_hot_name()).await;
            }
            let tiers = Tiers::new(stores[0].clone(), stores[1].clone(), reserved, self.policy);
            let tiers = Arc::new(Tiers { hot_parts: self.hot_parts, ..tiers });
            let store = Store::new(TieredAdapter(tiers.clone())).with_environment(tiers.environment.clone());
            let store = store.combining("tiered", [("hot".into(), self.hot), ("cold".into(), self.cold)]);
            Ok(TieredStore { store, tiers, log: Progress::default() })
        })
    }

    fn require_capabilities(&self) -> Result<()> {
        use Capability::{Attributes, ConditionalPut, ExactListSizes, Linearizable, UniqueVersions};
        check_outlasts(&self.cold, &self.hot)?;
        let required = [Linearizable, ConditionalPut, UniqueVersions, Attributes, ExactListSizes];
        required.into_iter().try_for_each(|capability| self.hot.require(capability)).map_err(|error| {
            match self.hot.capabilities().backend() {
                Backend::Bucket => error.with_next_step(
                    "a bucket can only be the cold store of tiers, so use a directory or a database as the \
                     hot store",
                ),
                _ => error,
            }
        })
    }

    fn gates(&self) -> Gates<'_> {
        Gates { hot: &self.hot, parts: &self.hot_parts, cold: &self.cold }
    }

    fn members(&self) -> [Member<'_>; 2] {
        [(Role::Hot, &self.hot), (Role::Cold, &self.cold)].map(|(role, store)| Member {
            role,
            store,
            can_join: false,
        })
    }
}

/// An open [`Tiered`] store. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct TieredStore {
    store: Store,
    tiers: Arc<Tiers>,
    /// The log of the last run that was started.
    log: Progress<RunLog>,
}

impl TieredStore {
    /// Returns the combined store.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Moves all unused values to the cold store, deletes unused ones there after their [grace
    /// period](Tiered::grace), and checks that each stub has its value.
    ///
    /// Any number of processes can do this at the same time. They repeat some work, but lose
    /// nothing. The result is stored for [`last_pass`](Self::last_pass).
    ///
    /// After a clone of the hot store has made a run, none deletes until one of the two is
    /// [adopted](Self::adopt).
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the hot store is old. Nothing
    ///   is moved or deleted until it is [adopted](Self::adopt) or [recovered](TierChange::recover).
    /// - The error of a store that cannot be reached or listed. Errors of single values are counted
    ///   in the result.
    ///
    /// # Cancel safety
    /// If the future is dropped, another run continues the work.
    ///
    /// # Cost
    /// A list of both stores, and about 30 requests for records. One read and two writes for each
    /// moved value. Two requests to the hot store for each cold value, and one to each store for
    /// each value in its grace period. Another list of the cold store if a value is unused.
    pub async fn run(&self) -> Result<TieringStats> {
        self.run_with(TierPassOptions::default()).await.map(|run| run.stats)
    }

    /// Works like [`run`](Self::run) with these options. Also returns the problems of the run.
    ///
    /// # Errors
    /// The errors of [`run`](Self::run).
    pub fn run_with(&self, options: TierPassOptions) -> BoxFuture<'_, Result<TierPass>> {
        Box::pin(async move {
            let log = self.log.start();
            Box::pin(TierRun::new(&self.tiers, &log, options).run()).await?;
            if self.tiers.promotion.is_none() && !options.is_dry_run {
                self.tiers.promoted.clear().await?;
            }
            let (stats, problems) = (*log.stats.lock(), log.problems.lock().clone());
            Ok(TierPass { ended: self.tiers.environment.clock.wall(), stats, problems })
        })
    }

    /// Checks that the hot store has not gone back in time. Writes nothing.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the cold store has seen
    /// a later run than the hot store, or another hot store.
    pub async fn check_age(&self) -> Result<()> {
        self.tiers.gates().check_age().await.map(drop)
    }

    /// Makes a clone of the hot store the original, as after a move to another disk.
    ///
    /// Runs refuse the previous original afterwards. With `accepts_older`, the hot store can be
    /// old. The cold values that it lacks are then deleted after their grace period.
    ///
    /// # Errors
    /// The errors of [`check_age`](Self::check_age), and those of both stores.
    pub async fn adopt(&self, accepts_older: bool) -> Result<()> {
        match self.check_age().await {
            Err(error) if !accepts_older || Refusal::of(&error) != Some(Refusal::OldCopy) => Err(error),
            _ => self.tiers.gates().take_over().await,
        }
    }

    /// Makes the reads through this handle not count as a use of their values.
    ///
    /// Call it in a job that reads all values, such as a backup. Otherwise they would stay hot.
    pub fn ignore_reads(&self) {
        self.tiers.reads.is_ignored.store(true, std::sync::atomic::Ordering::Relaxed);
    }

    /// Returns the progress of the last run that was started, or its result.
    pub fn progress(&self) -> TieringStats {
        *self.log.last().stats.lock()
    }

    /// Returns the name of the cold store and its unused bytes, if the last run found it contested.
    #[doc(hidden)]
    pub fn contested_store(&self) -> Option<(String, u64)> {
        self.log.last().contested_bytes.lock().map(|bytes| (self.tiers.cold.to_string(), bytes))
    }

    /// Returns the last run that has ended in any process, or `None` if there was none.
    ///
    /// # Errors
    /// The error of the hot store.
    pub async fn last_pass(&self) -> Result<Option<TierPass>> {
        self.tiers.last_pass().await
    }

    /// Counts the values in each store, and the reads of promoted ones.
    ///
    /// # Errors
    /// The error of the hot store.
    ///
    /// # Cost
    /// A list of the hot store, and one request for each value in the cold store.
    pub async fn usage(&self) -> Result<TierUsage> {
        self.tiers.usage().await
    }

    /// Calls [`run`](TieredStore::run) again and again, with a pause of `interval`. Never returns.
    ///
    /// Spawn it as a task, and abort the task to stop. After an error, the next run tries again.
    pub async fn run_every(&self, interval: Duration) {
        loop {
            match self.run_with(TierPassOptions::default()).await {
                Ok(run) if run.is_complete() => {}
                Ok(run) => {
                    tracing::warn!(problems = ?run.problems, "a run of a tiered store has missed values")
                }
                Err(error) => tracing::warn!(%error, "a run of a tiered store has failed"),
            }
            self.tiers.environment.clock.sleep(interval).await;
        }
    }
}
