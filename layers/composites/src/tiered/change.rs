//! [`TierChange`]: repairs, recovers, moves or detaches the hot store.

mod fetch;
mod move_hot;
mod pairing;
mod recover;

use leasehold_core::{
    Error, Key, Result, Store,
    job::Memory,
    safety::{Identity, LayerRecord, UNFINISHED_RESTORE, check_outlasts},
};
use parking_lot::Mutex;

use super::{SETTINGS, Tiered, tiers::Tiers};
use crate::agreement::{agree, begin_alone, find};

/// The number of keys that a report names for each problem.
const MAX_EXAMPLES: usize = 10;

/// A change of the stores of a [`Tiered`] store, which an operator makes.
///
/// [`plan`](Self::plan) reports what [`apply`](Self::apply) would do. No change deletes a value of
/// the cold store or of the old hot store. All values that it touches receive new versions.
///
/// Stop all processes that use the stores before a recovery or a move. If it is interrupted, retry
/// it. Until then, the stores do not open.
///
/// # Examples
///
/// ```
/// # use std::time::Duration;
/// # use leasehold_composites::{TierChange, Tiered};
/// # use leasehold_core::Store;
/// # use leasehold_memory::Memory;
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let [lost, new, cold] = [(); 3].map(|()| Store::new(Memory::new()));
/// let tiered = Tiered::new(lost, cold.clone()).min_idle(Duration::ZERO).min_bytes(1).open().await?;
/// tiered.store().put("report", "42 orders").await?;
/// tiered.run().await?;
///
/// let tiered = Tiered::new(new, cold);
/// assert_eq!(TierChange::recover(tiered.clone()).apply().await?.restored, 1);
/// assert!(tiered.open().await?.store().get("report").await?.is_some());
/// # Ok(()) }
/// ```
#[derive(Debug)]
#[must_use = "the stores are changed by `apply`"]
pub struct TierChange {
    tiered: Tiered,
    kind: Kind,
    prefers_cold: bool,
    accepts_empty_cold: bool,
    is_read_only: bool,
    report: Mutex<TierChangeReport>,
    memory: Memory,
}

#[derive(Debug)]
enum Kind {
    Repair,
    Recover,
    Detach,
    /// The old hot store.
    Move(Store),
}

/// The plan, the progress or the result of a [`TierChange`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TierChangeReport {
    /// The number of values and stubs that are copied from the old hot store, or from the cold one.
    pub copied: u64,
    /// Their size in bytes.
    pub copied_bytes: u64,
    /// The number of stubs that receive their attributes again.
    pub repaired: u64,
    /// The number of keys that the hot store lacks, and that return with their last cold value.
    pub restored: u64,
    /// The number of keys whose value is replaced with their last cold value.
    ///
    /// The replaced value stays in the cold store for the grace period.
    pub replaced: u64,
    /// The number of keys that keep their value, although their last cold value is another one.
    pub unchanged: u64,
    /// The number of stubs whose value is not in the cold store. These keys cannot be read.
    pub missing: u64,
    /// The first ten of these keys.
    pub missing_keys: Vec<Key>,
}

/// One run of a change over open stores.
#[derive(Clone, Copy)]
struct Run<'a> {
    tiers: &'a Tiers,
    report: &'a Mutex<TierChangeReport>,
    memory: &'a Memory,
    is_dry_run: bool,
    prefers_cold: bool,
    is_read_only: bool,
}

impl TierChange {
    /// Creates a change that repairs stubs which have lost their attributes or their content.
    ///
    /// Other processes can continue to use the stores.
    pub fn repair(tiered: Tiered) -> Self {
        Self::new(tiered, Kind::Repair)
    }

    /// Creates a change that gives the hot store all that the cold store has.
    ///
    /// The hot store can be a new one, an old clone, or one that has lost its record. Keys return
    /// that were deleted within the grace period. Values that were never moved do not return.
    ///
    /// It takes the cold store over, so the previous hot store is refused afterwards. For a trial,
    /// add [`read_only`](Self::read_only).
    pub fn recover(tiered: Tiered) -> Self {
        Self::new(tiered, Kind::Recover)
    }

    /// Creates a change that copies `old` into the empty hot store of `tiered`, which replaces it.
    pub fn move_hot(tiered: Tiered, old: Store) -> Self {
        Self::new(tiered, Kind::Move(old))
    }

    /// Creates a change that copies the cold values into the hot store, and makes it independent.
    ///
    /// It only reads the cold store, so it suits a clone of the hot store. It fails if a value is
    /// missing. Use the hot store alone afterwards.
    pub fn detach(tiered: Tiered) -> Self {
        Self::new(tiered, Kind::Detach)
    }

    fn new(tiered: Tiered, kind: Kind) -> Self {
        Self {
            tiered,
            kind,
            prefers_cold: false,
            accepts_empty_cold: false,
            is_read_only: false,
            memory: Memory::default(),
            report: Mutex::default(),
        }
    }

    /// Makes a recovery use the last cold value also if the hot store has one with a later time.
    ///
    /// Use it for an old clone whose files have the time at which they were copied.
    pub fn prefer_cold(mut self, prefers_cold: bool) -> Self {
        self.prefers_cold = prefers_cold;
        self
    }

    /// Makes a recovery accept an empty store in place of a cold store that is lost.
    pub fn accept_empty_cold(mut self, accepts_empty_cold: bool) -> Self {
        self.accepts_empty_cold = accepts_empty_cold;
        self
    }

    /// Makes a recovery only read the cold store, and copy its values into an empty hot store.
    ///
    /// The result is an independent store. If the recovery is interrupted, use another empty one.
    pub fn read_only(mut self, is_read_only: bool) -> Self {
        self.is_read_only = is_read_only;
        self
    }

    /// Returns the name of the hot store from which a recovery would take the cold store over.
    ///
    /// Returns `None` if the cold store accepts the given hot store already, or knows no name.
    ///
    /// # Errors
    /// The error of the cold store.
    pub async fn previous_hot(&self) -> Result<Option<String>> {
        match self.tiered.gates().check(true).await {
            Ok(gate) if !gate.is_clone() && !gate.is_new() => Ok(None),
            _ => self.tiered.gates().hot_name().await,
        }
    }

    /// Returns what [`apply`](Self::apply) would do. Writes nothing.
    ///
    /// # Errors
    /// The errors of [`apply`](Self::apply).
    pub async fn plan(&self) -> Result<TierChangeReport> {
        Box::pin(self.run(true)).await
    }

    /// Makes the change.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if nothing shows that the stores
    ///   belong together. Nothing is written then.
    /// - The first error of a store.
    ///
    /// # Cancel safety
    /// If the future is dropped, the same change continues the work.
    ///
    /// # Cost
    /// Lists of both stores, and a request to each for each cold value. A move also copies all
    /// values of the hot store.
    pub async fn apply(&self) -> Result<TierChangeReport> {
        Box::pin(self.run(false)).await
    }

    /// Returns the progress of the last plan or change that was started.
    pub fn progress(&self) -> TierChangeReport {
        self.report.lock().clone()
    }

    async fn run(&self, is_dry_run: bool) -> Result<TierChangeReport> {
        *self.report.lock() = TierChangeReport::default();
        self.tiered.require_capabilities()?;
        let Tiered { hot, cold, policy, .. } = &self.tiered;
        let tiers = |reserved| Tiers::new(hot.clone(), cold.clone(), reserved, *policy);
        match &self.kind {
            Kind::Repair => {
                pairing::for_repair(&self.tiered).await?;
                let tiers = tiers(agree(&self.tiered.members(), SETTINGS).await?);
                self.start(&tiers, is_dry_run).check_stubs().await?;
            }
            Kind::Detach => {
                pairing::require_records(&self.tiered).await?;
                // The cold store may have been taken over since, and still has the values.
                let tiers = tiers(Box::pin(pairing::for_recovery(&self.tiered, false)).await?.reserved);
                Box::pin(self.start(&tiers, is_dry_run).detach()).await?;
            }
            Kind::Recover if self.is_read_only => {
                let tiers = tiers(Box::pin(pairing::for_read_only(&self.tiered)).await?);
                if !is_dry_run {
                    hot.put(UNFINISHED_RESTORE, "").await?;
                    // With this role, programs receive no locks and ids before those are raised.
                    let members = self.tiered.members();
                    Box::pin(begin_alone(&members[0], &members, SETTINGS, pairing::RECOVER)).await?;
                    hot.flush().await?;
                }
                Box::pin(self.start(&tiers, is_dry_run).restore_all()).await?;
                if !is_dry_run {
                    LayerRecord::copy(cold, hot).await?;
                    Identity::derive(hot).await?;
                    hot.delete(find(hot).await?.0).await?;
                    hot.delete(UNFINISHED_RESTORE).await?;
                    hot.flush().await?;
                }
            }
            Kind::Recover => {
                let pairing = Box::pin(pairing::for_recovery(&self.tiered, self.accepts_empty_cold)).await?;
                let tiers = tiers(pairing.reserved.clone());
                Box::pin(self.start(&tiers, is_dry_run).recover(&self.tiered, pairing)).await?;
            }
            Kind::Move(old) => {
                check_outlasts(&self.tiered.hot, old)?;
                let pairing = Box::pin(pairing::for_move(&self.tiered, old)).await?;
                let tiers = tiers(pairing.reserved.clone());
                Box::pin(self.start(&tiers, is_dry_run).move_hot(&self.tiered, old, pairing)).await?;
            }
        }
        Ok(self.progress())
    }

    fn start<'a>(&'a self, tiers: &'a Tiers, is_dry_run: bool) -> Run<'a> {
        let Self { report, memory, prefers_cold, is_read_only, .. } = self;
        Run { tiers, report, memory, is_dry_run, prefers_cold: *prefers_cold, is_read_only: *is_read_only }
    }
}

impl Run<'_> {
    fn count_copy(&self, bytes: u64) {
        let mut report = self.report.lock();
        report.copied += 1;
        report.copied_bytes += bytes;
    }

    fn count_missing(&self, key: &Key) {
        let mut report = self.report.lock();
        report.missing += 1;
        if report.missing_keys.len() < MAX_EXAMPLES {
            report.missing_keys.push(key.clone());
        }
    }
}

fn refuse<T>(store: &Store, message: &str) -> Result<T> {
    Err(Error::invalid_input(message).with_store(store))
}
