//! A sync: compares the keys of a primary and of a replica, and copies those that differ.

pub(super) mod index;
pub(super) mod options;
pub(super) mod pairs;
pub(super) mod primary_clock;
pub(super) mod report;
pub(super) mod status;
pub(super) mod verify;

use std::{
    collections::HashSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use leasehold_core::{
    Capability, DeleteOptions, ErrorKind, Key, Metadata, OmittedNames, Precondition, PutOptions, Result,
    job::{MAX_CONCURRENT_KEYS, Memory, max_keys},
    safety::{Evidence, LayerRecord},
};
use parking_lot::Mutex;

use self::{
    index::{Index, fingerprint, seconds},
    options::MirrorOptions,
    pairs::{Pair, visit_pairs},
    primary_clock::PrimaryClock,
    report::SyncReport,
};
use super::replica::{
    Copied, CopyRules, Replica,
    references::may_be_final,
    source_attribute::{Stored, absent_at, found_tombstone, with_absent_at},
};
use crate::{placeholders::placeholder_body, same_value::starts_with};

/// The progress or the result of [`MirrorStore::run`](super::MirrorStore::run).
///
/// Each number counts a key once for each replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MirrorStats {
    /// The number of keys that were compared.
    pub compared: u64,
    /// The number of keys whose copy was missing or old, and is up to date now.
    pub copied: u64,
    /// The number of keys that could not be compared or copied.
    pub failed: u64,
    /// The number of values that were deleted from a replica, because the primary lacks them.
    pub deleted: u64,
    /// The number of deleted or overwritten values that are in the
    /// [trash](super::MirrorStore::kept).
    pub kept: u64,
    /// The number of values that were deleted from the trash, because their grace period has ended.
    pub expired: u64,
    /// The number of cold values and blocks that the primary lacked, and has received again.
    pub restored: u64,
    /// The number of files or objects in the primary whose names are not valid keys. They are not
    /// copied.
    pub omitted: u64,
}

impl MirrorStats {
    /// Returns `true` if the sync has missed nothing.
    pub fn is_complete(&self) -> bool {
        self.failed == 0 && self.omitted == 0
    }
}

/// A running sync over one replica.
struct RunningSync<'a> {
    replica: &'a Arc<Replica>,
    rules: CopyRules<'a>,
    memory: Memory,
    full_warning: std::sync::Once,
    max_keys: usize,
    clock: PrimaryClock<'a>,
    /// The number of syncs before this one that have compared all keys.
    scans: u64,
    /// The counters of the syncs over all replicas.
    stats: &'a Mutex<MirrorStats>,
    report: Mutex<SyncReport>,
    /// Whether another replica has failed. Each further request could wait for its time limit.
    has_failed_peer: AtomicBool,
}

impl Replica {
    /// Compares all keys, copies those that differ, and stores what it has missed.
    ///
    /// `unmerged` is the number of failures among the multi-primary keys, which count as missed.
    /// `replicas` is the number of syncs that run at the same time, and share the open files.
    ///
    /// # Errors
    /// The error of a list or of the deletion guard. The sync ends then. Errors of single keys are
    /// counted.
    pub(crate) async fn run_sync(
        self: Arc<Self>,
        options: MirrorOptions,
        unmerged: u64,
        replicas: usize,
        stats: &Mutex<MirrorStats>,
    ) -> Result<()> {
        let gate = self.link.open_gate_of_sync(options).await.inspect_err(|_| self.gate.close())?;
        let record = self.link.sync_record().await?.unwrap_or_default();
        let previous = self.link.report().await?.index;
        let (overflows, omitted) = (self.due.overflows(), OmittedNames::default());
        let capabilities = self.primary.capabilities().intersection(self.store.capabilities());
        let own_folders = Mutex::<HashSet<_>>::default();
        let sync = RunningSync {
            replica: &self,
            rules: CopyRules { own_folders: Some(&own_folders), ..CopyRules::of_sync(&gate, options) },
            memory: Memory::default(),
            full_warning: std::sync::Once::new(),
            max_keys: (max_keys(&capabilities) / replicas).max(MAX_CONCURRENT_KEYS),
            clock: PrimaryClock::read(&self.link).await?,
            scans: record.scans(),
            stats,
            report: Mutex::new(SyncReport { failed: unmerged, ..SyncReport::default() }),
            has_failed_peer: AtomicBool::new(false),
        };
        let mut index = Index::new(&self.link, previous);
        let result = async {
            sync.compare_all(&mut index, &omitted).await?;
            if gate.is_dry_run() {
                return Ok(());
            }
            gate.checkpoint().await?;
            LayerRecord::copy(&self.link.primary, &self.link.replica).await
        };
        let result = result.await;
        stats.lock().omitted += omitted.count();
        let report = SyncReport {
            syncs: record.syncs,
            omitted: omitted.count(),
            error: result.as_ref().err().map(ToString::to_string),
            index: if result.is_ok() { index.next } else { previous },
            ..sync.report.into_inner()
        };
        let stored = if gate.is_dry_run() { Ok(()) } else { self.link.put_report(&report).await };
        result.and(stored)?;
        if !gate.is_dry_run() {
            self.due.cover(overflows);
            self.link.count_sync(&report, gate.is_clone()).await?;
        }
        let expired = gate.expire().await?;
        stats.lock().expired += expired;
        Ok(())
    }
}

impl RunningSync<'_> {
    async fn compare_all(&self, index: &mut Index<'_>, omitted: &OmittedNames) -> Result<()> {
        let mut batches = self.replica.pairs(omitted);
        while let Some(batch) = batches.try_next().await? {
            // A store writes its record before its values. So a later check covers all listed keys.
            self.rules.own_folders.inspect(|own| own.lock().clear());
            let last_key = batch.last().expect("a batch is not empty").key.clone();
            self.report.lock().keys += batch.iter().filter(|pair| pair.primary.is_some()).count() as u64;
            let (mut equal, mut unknown) = (Vec::new(), Vec::new());
            for pair in batch {
                // The index of an earlier release also has the tombstones that can be deleted.
                let stored =
                    pair.stored.as_ref().filter(|_| pair.primary.is_some() || !may_be_final(&pair.key));
                match stored.map(|stored| self.fingerprint(&pair, stored)) {
                    Some(listed) if index.contains(&pair.key, listed).await? => equal.push(listed),
                    _ => unknown.push(pair),
                }
            }
            self.stats.lock().compared += equal.len() as u64;
            let (equal, unlisted) = (Mutex::new(equal), Mutex::default());
            visit_pairs(self.max_keys, unknown, |pair| self.visit(pair, &equal, &unlisted)).await?;
            // The tombstone of a folder can hide its keys. Its own visit would write it again.
            let unblock = |key| Box::pin(self.unblock(key));
            stream::iter(unlisted.into_inner()).for_each_concurrent(self.max_keys, unblock).await;
            if !self.rules.gate.is_dry_run() {
                index.append(&last_key, &equal.into_inner()).await?;
            }
        }
        Ok(())
    }

    async fn unblock(&self, key: Key) {
        if let Err(error) = self.replica.unblock(&key, self.rules).await {
            tracing::warn!(%error, "the replica does not list a key");
            self.stats.lock().failed += 1;
        }
    }

    /// Brings one key up to date, and counts the result. Adds its fingerprint to `equal`.
    ///
    /// Adds the key to `unlisted` if the replica has it, but has not listed it.
    async fn visit(&self, pair: Pair, equal: &Mutex<Vec<u64>>, unlisted: &Mutex<Vec<Key>>) -> Result<()> {
        let result = self.compare(&pair).await;
        if pair.stored.is_none() && matches!(result, Ok((Copied::Unchanged, _))) {
            unlisted.lock().push(pair.key.clone());
        }
        let mut stats = self.stats.lock();
        stats.compared += 1;
        match result {
            Ok((Copied::PrimaryIsOlder, _)) => {
                // In a bucket, a slow upload has the time of its start, so each sync decides again.
                self.report.lock().older = self.replica.has_unique_versions().then(|| pair.key.to_string());
                return Err(self.replica.link.older_primary(&pair.key));
            }
            Ok((copied, stored)) => {
                stats.copied += u64::from(matches!(copied, Copied::Written { .. }));
                stats.deleted += u64::from(matches!(copied, Copied::Deleted { .. }));
                stats.kept += u64::from(copied.is_trashed());
                equal.lock().extend(stored.map(|stored| self.fingerprint(&pair, &stored)));
            }
            Err(error) => {
                let warn = || tracing::warn!(%error, "a key was not copied");
                // The sync continues, because its deletes can free space.
                if error.kind() == ErrorKind::StorageFull {
                    self.full_warning.call_once(warn)
                } else {
                    warn()
                }
                stats.failed += 1;
                self.report.lock().failed += 1;
                // The key may be a forgotten one. It is retried alone, and needs no further sync.
                if self.replica.due.has_overflowed() && !self.rules.gate.is_dry_run() {
                    self.replica.add_due(&pair.key, None);
                }
            }
        }
        Ok(())
    }

    /// Copies a key if its copy is missing or old.
    ///
    /// Also returns the metadata in the replica, if the next sync can skip the key while both
    /// entries stay the same.
    async fn compare(&self, pair: &Pair) -> Result<(Copied, Option<Metadata>)> {
        let (replica, Pair { key, primary, stored: listed }) = (self.replica, pair);
        let size = primary.iter().chain(listed).map(|listed| listed.size).max().unwrap_or(0);
        let rules = CopyRules { memory: Some((&self.memory, size)), ..self.rules };
        // A list may show another time than `head`, so the next list is more like this one.
        let as_listed = |stored: Metadata| listed.clone().filter(|listed| listed.version == stored.version);
        if listed.is_some()
            && (primary.is_none() || replica.has_unique_versions())
            && let Some(stored) = replica.store.head(key).await?
        {
            match (replica.read_stored(stored.clone())?, primary) {
                (Stored::Copy(copied), Some(primary)) if copied.version == primary.version => {
                    // A truncated file keeps the attribute with its version.
                    if copied.size < primary.size
                        && replica.primary.capabilities().supports(Capability::ExactListSizes)
                        && Box::pin(starts_with(&*replica.primary, &*replica.store, key)).await?
                    {
                        let repair = CopyRules { is_repair: true, ..rules };
                        return Ok((Box::pin(replica.copy_unless_older(key, repair)).await?, None));
                    }
                    return Ok((Copied::Unchanged, as_listed(stored)));
                }
                (Stored::Tombstone(found), None) => {
                    if !self.has_conditional_delete() && !Box::pin(replica.is_final(key)).await? {
                        return Ok((Copied::Unchanged, as_listed(stored)));
                    }
                    self.expire_tombstone(key, stored, found).await?;
                    return Ok((Copied::Unchanged, None));
                }
                _ => {}
            }
        }
        if listed.is_some() && Box::pin(replica.restore_write_once(key, self.rules)).await? {
            self.stats.lock().restored += 1;
            if self.rules.gate.is_dry_run() {
                return Ok((Copied::Unchanged, None));
            }
        }
        // This must be decided before the primary is read.
        let settled = primary
            .as_ref()
            .filter(|primary| self.clock.is_settled(primary) && !self.rules.gate.is_dry_run());
        let copied = replica.copy_unless_older(key, rules).await?;
        let Some(primary) = settled else { return Ok((copied, None)) };
        let stored = replica.store.head(key).await?.filter(|stored| self.is_copy_of(stored, primary));
        Ok((copied, if copied == Copied::Unchanged { stored.and_then(as_listed) } else { stored }))
    }

    /// Returns `true` if `stored` was copied from the value that the list of the primary has shown.
    fn is_copy_of(&self, stored: &Metadata, primary: &Metadata) -> bool {
        let Ok(Stored::Copy(copied)) = self.replica.read_stored(stored.clone()) else { return false };
        copied.version == primary.version
            && (self.replica.has_unique_versions() || seconds(copied.modified) == seconds(primary.modified))
    }

    fn has_conditional_delete(&self) -> bool {
        self.replica.store.capabilities().supports(Capability::ConditionalDelete)
    }

    fn fingerprint(&self, pair: &Pair, stored: &Metadata) -> u64 {
        fingerprint(&self.replica.link, &pair.key, pair.primary.as_ref(), stored)
    }

    /// Returns `true` if another replica may have missed the acknowledged delete of `key`.
    async fn may_be_in_peer(&self, key: &Key) -> bool {
        for peer in &self.replica.scope.peers {
            if self.has_failed_peer.load(Ordering::Relaxed) {
                break;
            }
            match peer.adapter().head(key).await {
                Ok(Some(stored)) if !self.replica.attributes.is_tombstone(&stored) => return true,
                Ok(_) => {}
                Err(_) => self.has_failed_peer.store(true, Ordering::Relaxed),
            }
        }
        self.has_failed_peer.load(Ordering::Relaxed)
    }

    /// Deletes a tombstone in the second complete sync after it was written.
    ///
    /// Until then, it rejects late calls of a process that was paused while it copied an older
    /// value. After that, such a call can succeed, and the next sync corrects it.
    ///
    /// A delete without a condition could remove a new value, so its key must be
    /// [final](Replica::is_final).
    async fn expire_tombstone(&self, key: &Key, stored: Metadata, found: Option<u64>) -> Result<()> {
        let (replica, gate) = (self.replica, self.rules.gate);
        if found.is_some_and(|found| found >= self.scans) {
            return Ok(());
        }
        if found.is_some() && self.may_be_in_peer(key).await {
            return Ok(());
        }
        replica.check_is_not_nested(key, self.rules).await?;
        let (time, version) = (absent_at(&stored, &replica.attributes), stored.version);
        let result =
            match found {
                Some(_) if !self.has_conditional_delete() => {
                    gate.delete(key, DeleteOptions::default(), Evidence::NoValue).await
                }
                Some(_) => gate.delete(key, DeleteOptions::matching(version), Evidence::NoValue).await,
                None => {
                    let tombstone = found_tombstone(self.scans, &replica.attributes);
                    let options = PutOptions::from(Precondition::Matches(version))
                        .attributes(with_absent_at(tombstone, time, &replica.attributes));
                    gate.put(key, placeholder_body(&replica.environment), options, Evidence::NoValue)
                        .await
                        .map(drop)
                }
            };
        match result {
            // The key was written again.
            Err(error) if error.is_conflict() => Ok(()),
            result => result,
        }
    }
}
