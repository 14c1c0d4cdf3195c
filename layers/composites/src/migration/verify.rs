//! Compares the copied values with those of the old store, and finds writes to the old store.

use std::{
    future::ready,
    time::{Duration, SystemTime},
};

use futures_util::{future::try_join, stream::TryStreamExt};
use leasehold_core::{
    Entry, Key, ListOptions, Prefix, Result,
    job::{MAX_CONCURRENT_KEYS, Memory},
    pair_lists,
};

use super::stores::Stores;
use crate::{overlay::EntryPair, phase_record::PhaseRecord, same_value::has_same_content};

/// The number of keys of each kind that are returned.
const MAX_REPORTED_KEYS: usize = 100;

/// The result of [`MigratingStore::verify`](super::MigratingStore::verify).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Verification {
    /// The number of copied values with the same content in both stores.
    pub equal: u64,
    /// The number of values in the old store that were written, deleted, or not copied since.
    pub skipped: u64,
    /// The number of copied values with different content.
    pub different: u64,
    /// The keys of the first 100 of them.
    pub different_keys: Vec<Key>,
    /// The number of keys that another program has written or deleted in the old store. The new
    /// store lacks these changes.
    pub changed_in_old: u64,
    /// The first 100 of these keys.
    pub changed_in_old_keys: Vec<Key>,
    /// The number of equal values that another program wrote to the old store after the start.
    pub copied_late: u64,
}

/// The result for one key.
enum Finding {
    /// The key is only in the new store, or reserved.
    Unrelated,
    Equal,
    CopiedLate,
    Skipped,
    Different(Key),
    ChangedInOld(Key),
}

/// The state of the migration during a comparison.
#[derive(Clone, Copy)]
struct Comparison {
    /// Whether a copy is read although its original still has the same version.
    reads_copies: bool,
    has_ended: bool,
    /// The time of the last write of the migration to the old store, by the clock of that store.
    since: Option<SystemTime>,
}

impl Comparison {
    fn is_late(self, old: &Entry) -> bool {
        let Some((since, modified)) = self.since.zip(old.metadata.modified) else { return false };
        // The end waits for a second in which the old store has no other write.
        modified > since || modified == since && self.has_ended && is_whole_second(since)
    }
}

fn is_whole_second(time: SystemTime) -> bool {
    time.duration_since(SystemTime::UNIX_EPOCH).is_ok_and(|time| time.subsec_nanos() == 0)
}

impl Verification {
    fn add(mut self, finding: Finding) -> Self {
        let report = |count: &mut u64, keys: &mut Vec<Key>, key| {
            *count += 1;
            if keys.len() < MAX_REPORTED_KEYS {
                keys.push(key);
            }
        };
        match finding {
            Finding::Unrelated => {}
            Finding::Equal => self.equal += 1,
            Finding::CopiedLate => (self.equal, self.copied_late) = (self.equal + 1, self.copied_late + 1),
            Finding::Skipped => self.skipped += 1,
            Finding::Different(key) => report(&mut self.different, &mut self.different_keys, key),
            Finding::ChangedInOld(key) => {
                report(&mut self.changed_in_old, &mut self.changed_in_old_keys, key)
            }
        }
        self
    }
}

impl Stores {
    /// Compares both stores. Without `reads_copies`, it trusts copies of the current version.
    pub(super) async fn verify(&self, reads_copies: bool) -> Result<Verification> {
        let has_ended = self.has_ended().await?;
        let since = self.last_write().await?;
        // After the end, programs can change a copy and keep its attribute.
        let comparison = Comparison { reads_copies: reads_copies && !has_ended, has_ended, since };
        let [old, new] =
            [&self.overlay.old, &self.overlay.new].map(|store| store.list(ListOptions::default()));
        let memory = Memory::default();
        let findings = pair_lists(old, new).map_ok(|pair| self.compare(pair, comparison, &memory));
        let findings = findings.try_buffered(MAX_CONCURRENT_KEYS);
        findings.try_fold(Verification::default(), |sum, finding| ready(Ok(sum.add(finding)))).await
    }

    /// Waits until a write to the old store gets a later time than all existing values.
    pub(super) async fn await_later_time(&self) -> Result<()> {
        if self.last_write().await?.is_some_and(is_whole_second) {
            self.old.environment().clock.sleep(Duration::from_secs(1)).await;
        }
        Ok(())
    }

    /// Returns the time of the record in the old store, as exactly as lists have it.
    ///
    /// A read of a bucket returns whole seconds, so earlier writes in a list would seem to be
    /// later.
    async fn last_write(&self) -> Result<Option<SystemTime>> {
        let Some(PhaseRecord { key, .. }) = self.old_record().await? else { return Ok(None) };
        let mut entries = self.old.adapter().list(ListOptions::prefix(Prefix::new(key.as_str())?));
        let listed = entries.try_next().await?.filter(|entry| entry.key == key).map(|entry| entry.metadata);
        let stored = if listed.is_some() { listed } else { self.old.head(key).await? };
        Ok(stored.and_then(|stored| stored.modified))
    }

    async fn compare(&self, pair: EntryPair, comparison: Comparison, memory: &Memory) -> Result<Finding> {
        match pair {
            (Some(entry), _) | (_, Some(entry)) if self.reserved.contains(&entry.key) => {
                Ok(Finding::Unrelated)
            }
            (Some(old), Some(_)) => self.compare_both(old, comparison, memory).await,
            // Before the end, the value is copied like all others.
            (Some(old), None) if comparison.has_ended && comparison.is_late(&old) => {
                Ok(Finding::ChangedInOld(old.key))
            }
            (Some(_), None) => Ok(Finding::Skipped),
            (None, Some(new)) => {
                let stored = self.overlay.new.head(&new.key).await?;
                let attributes = &self.overlay.attributes;
                let is_copy =
                    stored.is_some_and(|stored| attributes.copied_from(&stored.attributes).is_some());
                Ok(if is_copy { Finding::ChangedInOld(new.key) } else { Finding::Unrelated })
            }
            (None, None) => Ok(Finding::Unrelated),
        }
    }

    async fn compare_both(&self, mut old: Entry, comparison: Comparison, memory: &Memory) -> Result<Finding> {
        let Some(new) = self.overlay.new.head(&old.key).await? else { return Ok(Finding::Skipped) };
        let (is_late, overlay) = (comparison.is_late(&old), &self.overlay);
        if overlay.attributes.copied_from(&new.attributes).is_none() && !is_late {
            return Ok(Finding::Skipped);
        }
        overlay.translate_old(&mut old.metadata);
        let is_current = overlay.is_copy_of(&new, &old.metadata.version);
        let is_equal = (is_current && !comparison.reads_copies) || {
            let _memory = memory.reserve(old.metadata.size + new.size).await;
            has_same_content(&*overlay.old, &*overlay.new, &old.key).await?
        };
        if is_equal {
            return Ok(if is_late { Finding::CopiedLate } else { Finding::Equal });
        }
        // A list can have other versions than a read, and a caller can have written the key since.
        let (stored, after) = try_join(overlay.old.head(&old.key), overlay.new.head(&old.key)).await?;
        let is_current = stored.is_some_and(|mut stored| {
            overlay.translate_old(&mut stored);
            overlay.is_copy_of(&new, &stored.version)
        });
        let is_unchanged = after.is_some_and(|after| after.version == new.version);
        Ok(match is_current {
            true if is_unchanged && !comparison.has_ended => Finding::Different(old.key),
            true => Finding::Skipped,
            false => Finding::ChangedInOld(old.key),
        })
    }
}
