//! One run over both stores: moves idle values, sweeps the cold store, and checks all stubs.

use std::time::{Duration, SystemTime};

use fastbloom::AtomicBloomFilter;
use leasehold_core::{
    Entry, ListOptions, Prefix, Result,
    job::Memory,
    metric,
    safety::{GateOptions, InternalFolder, SNAPSHOT_HISTORY},
};
use parking_lot::Mutex;

use super::{
    run_record::RunLog,
    slot::{Slot, damaged, may_be_stub},
    sweep::Sweep,
    tally::Tally,
    tiers::Tiers,
};
use crate::{placeholders::PLACEHOLDER_BYTES, scan::visit_all};

/// The settings of one call of [`TieredStore::run_with`](super::TieredStore::run_with).
#[derive(Clone, Copy, Debug, Default)]
#[must_use]
pub struct TierPassOptions {
    pub(super) is_dry_run: bool,
    pub(super) sweeps_unowned: bool,
}

impl TierPassOptions {
    /// Makes the run count what it would move and delete, and write nothing.
    pub fn dry_run(mut self, is_dry_run: bool) -> Self {
        self.is_dry_run = is_dry_run;
        self
    }

    /// Also starts the grace period of [unused values without an
    /// owner](super::TieringStats::unowned).
    ///
    /// Use it only if no other tiered store has ever written below the prefix of the cold store.
    pub fn sweep_unowned(mut self, sweeps_unowned: bool) -> Self {
        self.sweeps_unowned = sweeps_unowned;
        self
    }
}

/// A run over both stores.
#[derive(Debug)]
pub(super) struct TierRun<'a> {
    tiers: &'a Tiers,
    log: &'a RunLog,
    options: TierPassOptions,
    tally: Tally,
    /// The keys that were read lately, if the policy depends on that.
    read_keys: Option<AtomicBloomFilter>,
    /// Values that were written up to this time are moved to free space.
    spill_time: Option<SystemTime>,
    /// The time on the monotonic clock at which the next value can be moved.
    next_move: Mutex<Duration>,
    memory: Memory,
}

impl<'a> TierRun<'a> {
    pub(super) fn new(tiers: &'a Tiers, log: &'a RunLog, options: TierPassOptions) -> Self {
        Self {
            tiers,
            log,
            options,
            tally: Tally::new(),
            read_keys: None,
            spill_time: None,
            next_move: Mutex::default(),
            memory: Memory::default(),
        }
    }

    /// Performs the run, and stores its result.
    ///
    /// # Errors
    /// The error of the deletion guard or of a list. The run ends then. Errors of single values are
    /// counted.
    pub(super) async fn run(mut self) -> Result<()> {
        let result = self.run_steps().await;
        if let Err(error) = &result {
            self.log.problems.lock().push(error.to_string());
        }
        if self.options.is_dry_run {
            return result;
        }
        let outcome = if self.log.problems.lock().is_empty() { "ok" } else { "failed" };
        metric!(Counter, "leasehold_tier_runs_total", "outcome" => outcome).increment(1);
        metric!(Counter, "leasehold_tier_moved_bytes_total").increment(self.log.stats.lock().moved_bytes);
        result.and(self.tiers.store_run(self.log).await)
    }

    /// Moves values out of a hot store that has rejected a write because it is full.
    pub(super) async fn free_space(mut self) -> Result<()> {
        // Without the mark of a clone, its original would delete the values that it has moved.
        self.tiers.gates().check(false).await?;
        self.spill_time = self.tiers.spill_time(true).await?;
        self.for_each_hot_key(|entry| self.move_value(entry)).await
    }

    async fn run_steps(&mut self) -> Result<()> {
        // A hot store that is full accepts the record of the deletion guard only after the moves.
        self.tiers.gates().check(self.options.is_dry_run).await?;
        let policy = &self.tiers.policy;
        if policy.depends_on_reads() {
            let keys = self.tiers.reads.read_within(policy.min_idle, !self.options.is_dry_run).await?;
            self.read_keys = Some(keys);
        }
        self.spill_time = self.tiers.spill_time(false).await?;
        self.for_each_hot_key(|entry| self.visit(entry)).await?;
        // This hot store is an incomplete clone. The guard must continue to accept the original.
        if self.log.stats.lock().damaged > 0 {
            return Ok(());
        }
        let options = GateOptions { grace: self.tiers.policy.grace, dry_run: self.options.is_dry_run };
        let gate = self.tiers.gates().open(options).await?;
        *self.log.contested_bytes.lock() = gate.is_contested().then_some(0);
        if !self.options.is_dry_run && !gate.is_clone() {
            self.log.count_failure(self.tiers.save_outer_records().await)?;
        }
        Sweep::new(self.tiers, self.log, &self.tally, gate).run(self.options.sweeps_unowned).await?;
        if !self.tally.is_balanced() {
            self.for_each_hot_key(|entry| self.check_stub(entry)).await?;
        }
        Ok(())
    }

    /// Calls `step` for each key of a caller in the hot store, and counts its errors.
    async fn for_each_hot_key<F: Future<Output = Result<()>> + Send>(
        &self,
        step: impl Fn(Entry) -> F + Sync,
    ) -> Result<()> {
        let visit = async |entry: Entry| match self.tiers.reserved.hides(&entry.key, &Prefix::default()) {
            true => Ok(()),
            false => self.log.count_failure(step(entry).await),
        };
        visit_all(self.tiers.hot.list(ListOptions::default()), visit).await
    }

    /// Adds a stub to the tally, or moves a value.
    async fn visit(&self, entry: Entry) -> Result<()> {
        // The sweep finds a stub that has lost its content, by its cold value.
        if entry.metadata.size == 0 {
            return Ok(());
        }
        if may_be_stub(&entry.metadata) {
            match self.tiers.slot(&entry.key).await? {
                Slot::Value(_) => {}
                Slot::Empty => return Ok(()),
                Slot::Stub(stub, _) => {
                    self.tally.toggle(&entry.key, &stub.name);
                    return Ok(());
                }
                Slot::Damaged(..) => {
                    self.log.stats.lock().damaged += 1;
                    return Err(damaged("get", &entry.key));
                }
            }
        }
        self.move_value(entry).await
    }

    /// Moves a value if it is idle, or if the hot store needs its space.
    async fn move_value(&self, entry: Entry) -> Result<()> {
        let Entry { key, metadata, .. } = entry;
        let policy = &self.tiers.policy;
        let is_spilled =
            self.spill_time.is_some_and(|time| metadata.modified.is_none_or(|written| written < time));
        let was_read = || self.read_keys.as_ref().is_some_and(|keys| keys.contains(key.as_str()));
        let is_idle = || policy.is_idle(&metadata, self.tiers.environment.clock.wall()) && !was_read();
        // A recovery would return this record, and its snapshots would replace the whole ones.
        // Locks must work without the cold store, and no backup would restore them.
        let must_stay = key.ends_with(SNAPSHOT_HISTORY) || InternalFolder::Locks.contains(&key);
        if metadata.size < policy.min_bytes || must_stay || !(is_spilled || is_idle()) {
            return Ok(());
        }
        let mut size = metadata.size;
        if !self.options.is_dry_run {
            self.wait_for_rate(size).await;
            let reservation = self.memory.reserve(size).await;
            let Some(stub) = self.tiers.move_out(&key, reservation).await? else { return Ok(()) };
            self.tally.toggle(&key, &stub.name);
            size = stub.size;
        }
        let mut stats = self.log.stats.lock();
        stats.moved += 1;
        stats.moved_bytes += size;
        Ok(())
    }

    /// Waits until `bytes` more can be moved without exceeding the rate.
    async fn wait_for_rate(&self, bytes: u64) {
        let Some(rate) = self.tiers.policy.max_bytes_per_second else { return };
        let clock = &self.tiers.environment.clock;
        let now = clock.monotonic();
        let start = {
            let mut next = self.next_move.lock();
            let start = now.max(*next);
            *next = start + Duration::from_secs_f64(bytes as f64 / rate.get() as f64);
            start
        };
        if start > now {
            clock.sleep(start.saturating_sub(now)).await;
        }
    }

    /// Fails if the entry is a stub whose value is not in the cold store.
    async fn check_stub(&self, entry: Entry) -> Result<()> {
        let key = &entry.key;
        if entry.metadata.size != PLACEHOLDER_BYTES
            || !self.tally.suspects(key)
            || !self.tiers.is_missing(key).await?
        {
            return Ok(());
        }
        self.log.stats.lock().missing += 1;
        Err(self.tiers.missing(key))
    }
}
