//! Deletes the cold values that no key needs, through the deletion guard and after a grace period.

use std::collections::HashSet;

use futures_util::stream::TryStreamExt;
use leasehold_core::{
    Capability, Entry, Key, ListOptions, Result,
    safety::{Deferred, Gate},
};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::{
    cold_name::ColdName,
    pass_record::PassLog,
    slot::Slot,
    tally::{Tally, hash},
    tiers::Tiers,
};
use crate::pass::visit_all;

/// The number of running grace periods that a sweep remembers. Each further one costs a request.
const MAX_REMEMBERED: usize = 1 << 20;
/// The end of the key that shows an underlying store of a combined store in another store.
const NESTED_RECORD: &str = "/_leasehold/composite";

/// The part of a run that deletes.
pub(super) struct Sweep<'a> {
    tiers: &'a Tiers,
    log: &'a PassLog,
    tally: &'a Tally,
    gate: Gate,
    /// The hashes of cold keys that had a grace period before this run, and whether it has ended.
    settled: Mutex<HashSet<(u64, bool)>>,
    /// The prefixes of other stores. They are listed at the first unused value.
    nested: OnceCell<Result<Vec<String>>>,
}

impl<'a> Sweep<'a> {
    pub(super) fn new(tiers: &'a Tiers, log: &'a PassLog, tally: &'a Tally, gate: Gate) -> Self {
        Self { tiers, log, tally, gate, settled: Mutex::default(), nested: OnceCell::new() }
    }

    /// Deletes the values whose grace period has ended, and starts that of other unused ones.
    pub(super) async fn run(self, includes_unowned: bool) -> Result<()> {
        self.settle_all().await?;
        let visit = async |entry: Entry| self.log.count_failure(self.visit(&entry, includes_unowned).await);
        visit_all(self.tiers.cold.list(ListOptions::default()), visit).await?;
        if self.tiers.policy.grace.is_zero() && !self.gate.is_dry_run() {
            self.settle_all().await?;
        }
        Ok(())
    }

    async fn settle_all(&self) -> Result<()> {
        let settle = async |deferred: Deferred| self.log.count_failure(self.settle(&deferred).await);
        visit_all(self.gate.kept().deferred(), settle).await
    }

    async fn settle(&self, deferred: &Deferred) -> Result<()> {
        let Some((key, name)) = ColdName::split(&deferred.key) else { return Ok(()) };
        let is_needed =
            self.tiers.needs(&self.tiers.slot(&key).await?, &name) || self.is_nested(&deferred.key).await?;
        let is_deleted = self.gate.settle(deferred, is_needed).await?;
        self.log.stats.lock().swept += u64::from(is_deleted);
        let mut settled = self.settled.lock();
        if !is_needed && settled.len() < MAX_REMEMBERED {
            settled.insert((hash(deferred.key.as_str()), is_deleted));
        }
        Ok(())
    }

    /// Starts the grace period of a value if it is unused.
    async fn visit(&self, entry: &Entry, includes_unowned: bool) -> Result<()> {
        let cold_key = &entry.key;
        let Some((key, name)) = ColdName::split(cold_key) else { return Ok(()) };
        if name.owner().is_some_and(|owner| owner != self.tiers.owner) {
            return Ok(());
        }
        let slot = self.tiers.slot(&key).await?;
        if self.tiers.needs(&slot, &name) {
            // A value of another size leaves the tally unbalanced, so that its stub is checked.
            let has_sizes = self.tiers.cold.capabilities().supports(Capability::ExactListSizes);
            if matches!(slot, Slot::Mark(mark, _) if !has_sizes || mark.size == entry.metadata.size) {
                self.tally.toggle(&key, &name);
            }
            return Ok(());
        }
        let was = |is_deleted| self.settled.lock().contains(&(hash(cold_key.as_str()), is_deleted));
        // A dry run leaves the values that it has counted as deleted.
        if was(true) {
            return Ok(());
        }
        if !was(false) {
            let is_nested = self.is_nested(cold_key).await?;
            let is_included = includes_unowned && !is_nested;
            if name.owner().is_none() && !is_included {
                self.log.stats.lock().unowned += 1;
                return Ok(());
            }
            if is_nested {
                return Ok(());
            }
            self.gate.defer(cold_key).await?;
        }
        if let Some(bytes) = &mut *self.log.contested_bytes.lock() {
            *bytes += entry.metadata.size;
            return Ok(());
        }
        let mut stats = self.log.stats.lock();
        match self.tiers.policy.grace.is_zero() {
            true => stats.swept += u64::from(self.gate.is_dry_run()),
            false => stats.kept += 1,
        }
        Ok(())
    }

    /// Returns `true` if `cold_key` is in another store. A clone of this one has the same owner.
    async fn is_nested(&self, cold_key: &Key) -> Result<bool> {
        let nested = self.nested.get_or_init(|| self.tiers.nested_stores()).await;
        Ok(nested.as_ref().map_err(Clone::clone)?.iter().any(|prefix| cold_key.starts_with(prefix)))
    }
}

impl Tiers {
    /// Returns the prefixes in the cold store that belong to other combined stores.
    pub(super) async fn nested_stores(&self) -> Result<Vec<String>> {
        let prefix = async |entry: Entry| {
            let prefix =
                entry.key.strip_suffix(NESTED_RECORD).filter(|prefix| !prefix.ends_with("_leasehold"));
            Ok(prefix.map(|prefix| format!("{prefix}/")))
        };
        self.cold.list(ListOptions::default()).try_filter_map(prefix).try_collect().await
    }
}
