//! Deletes the cold values that no key needs, through the deletion guard and after a grace period.

use std::collections::HashSet;

use futures_util::stream::TryStreamExt;
use leasehold_core::{Capability, Entry, Key, ListOptions, Result, safety::Gate};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::{
    cold_name::ColdName,
    run_record::RunLog,
    slot::Slot,
    tally::{Tally, hash},
    tiers::Tiers,
};
use crate::scan::visit_all;

/// The number of running grace periods that a sweep remembers. Each further one costs a request.
const MAX_REMEMBERED: usize = 1 << 20;
/// The end of the key that shows an underlying store of a combined store in another store.
const NESTED_RECORD: &str = "/_leasehold/composite";

/// The part of a run that deletes.
pub(super) struct Sweep<'a> {
    tiers: &'a Tiers,
    log: &'a RunLog,
    tally: &'a Tally,
    gate: Gate,
    /// The hashes of cold keys that had a grace period before this run, and whether it has ended.
    settled: Mutex<HashSet<(u64, bool)>>,
    /// The hashes of the notes that were not read, because their grace period cannot have ended.
    unread: Mutex<HashSet<u64>>,
    /// The prefixes of other stores. They are listed at the first unused value.
    nested: OnceCell<Result<Vec<String>>>,
}

impl<'a> Sweep<'a> {
    pub(super) fn new(tiers: &'a Tiers, log: &'a RunLog, tally: &'a Tally, gate: Gate) -> Self {
        Self {
            tiers,
            log,
            tally,
            gate,
            settled: Mutex::default(),
            unread: Mutex::default(),
            nested: OnceCell::new(),
        }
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
        let settle = async |note: Entry| match self.skips(&note) {
            true => Ok(()),
            false => self.log.count_failure(self.settle(&note.key).await),
        };
        visit_all(self.gate.trash().deferral_notes(), settle).await
    }

    /// Remembers a note and returns `true` if its time in the list is within the grace period.
    fn skips(&self, note: &Entry) -> bool {
        let now = self.tiers.cold_store.environment().clock.wall();
        let age = note.metadata.modified.map(|written| now.duration_since(written).unwrap_or_default());
        let mut unread = self.unread.lock();
        age.is_some_and(|age| age < self.tiers.policy.grace)
            && unread.len() < MAX_REMEMBERED
            && unread.insert(hash(note.key.as_str()))
    }

    /// Deletes the value of a note if its grace period has ended, or the note if it is needed.
    async fn settle(&self, note: &str) -> Result<()> {
        let Some(deferred) = &self.gate.trash().read_deferred(note).await? else { return Ok(()) };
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
        let (slot, note) = (self.tiers.slot(&key).await?, self.gate.trash().deferral_note(cold_key));
        let is_unread = self.unread.lock().contains(&hash(note.as_str()));
        if self.tiers.needs(&slot, &name) {
            if is_unread {
                self.settle(&note).await?;
            }
            if let Slot::Damaged(_, stored) = &slot
                && self.tiers.emptied_stub(stored)?.is_some_and(|stub| stub.name == name)
            {
                self.log.stats.lock().damaged += 1;
                return Err(super::slot::damaged("get", &key));
            }
            // A value of another size leaves the tally unbalanced, so that its stub is checked.
            let has_sizes = self.tiers.cold.capabilities().supports(Capability::ExactListSizes);
            if matches!(slot, Slot::Stub(stub, _) if !has_sizes || stub.size == entry.metadata.size) {
                self.tally.toggle(&key, &name);
            }
            return Ok(());
        }
        let was = |is_deleted| self.settled.lock().contains(&(hash(cold_key.as_str()), is_deleted));
        // A dry run leaves the values that it has counted as deleted.
        if was(true) {
            return Ok(());
        }
        if !was(false) && !is_unread {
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
