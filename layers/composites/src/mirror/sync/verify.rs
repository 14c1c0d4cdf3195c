//! Compares the values of the primary and of a replica, and repairs damaged ones.

use std::sync::Arc;

use futures_util::{future::try_join, stream::TryStreamExt};
use leasehold_core::{
    Backend, Capability, ErrorKind, GetOptions, GetResult, Key, Metadata, OmittedNames, Precondition,
    PutOptions, Result, Store, Version,
    job::{MAX_CONCURRENT_KEYS, Memory},
};
use parking_lot::Mutex;

use super::{
    index::{Index, IndexLocation, fingerprint},
    options::MirrorOptions,
    pairs::{Pair, visit_pairs},
};
use crate::{
    mirror::{
        replica::{
            Copied, CopyRules, Replica, damage::unless_damaged, manifest::Order, source_attribute::Stored,
        },
        restore::contents::intact_contents,
    },
    same_value::read_digest,
};

/// The largest number of keys that a check or a restore names.
pub(crate) const MAX_REPORTED_KEYS: usize = 1_000;

/// The result of comparing the primary with all replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MirrorCheck {
    /// The number of keys that were compared, once for each replica.
    pub compared: u64,
    /// The number of keys whose copy is missing, old or damaged, or whose value in the primary is
    /// damaged.
    ///
    /// Keys that were written a moment ago can be among them.
    pub different: u64,
    /// The number of keys that were repaired.
    pub healed: u64,
    /// Up to 1,000 keys that differ and were not repaired.
    pub keys: Vec<Key>,
    /// The number of repairs that deleted a value from a replica, because the primary lacks it.
    pub deleted: u64,
    /// The number of deleted or overwritten values that are in the
    /// [trash](crate::MirrorStore::kept).
    pub kept: u64,
    /// The number of files or objects in the primary whose names are not valid keys, once for each
    /// replica.
    pub omitted: u64,
}

impl MirrorCheck {
    /// Adds a key that differs and was not repaired.
    pub(crate) fn report(&mut self, key: Key) {
        if self.keys.len() < MAX_REPORTED_KEYS {
            self.keys.push(key);
        }
    }
}

/// What to compare, and what to do with a difference.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CheckMode {
    Versions,
    Contents,
    Heal(MirrorOptions),
}

impl Replica {
    /// Compares all keys, and adds the result to `check`. `all` are the replicas of all primaries.
    ///
    /// # Errors
    /// The error of a list or of the deletion guard, or the first key that cannot be read.
    pub(crate) async fn check(
        self: Arc<Self>,
        mode: CheckMode,
        all: &[Arc<Self>],
        check: &Mutex<MirrorCheck>,
    ) -> Result<()> {
        let gate = match mode {
            CheckMode::Heal(options) => Some((self.link.open_gate_of_sync(options).await?, options)),
            CheckMode::Versions | CheckMode::Contents => None,
        };
        let rules = gate.as_ref().map(|(gate, options)| CopyRules::of_repair(gate, *options));
        let (replica, omitted, memory) = (&self, OmittedNames::default(), &Memory::default());
        let location = match mode {
            CheckMode::Versions => self.link.report().await?.index,
            CheckMode::Contents | CheckMode::Heal(_) => IndexLocation::default(),
        };
        let (mut index, mut batches) = (Index::new(&self.link, location), self.pairs(&omitted));
        while let Some(batch) = batches.try_next().await? {
            let (mut unchanged, mut unknown) = (Vec::new(), Vec::new());
            for pair in batch {
                match self.is_unchanged(&pair, &mut index).await? {
                    true => unchanged.push(pair),
                    false => unknown.push(pair),
                }
            }
            // A file keeps its version if it loses its attributes or becomes unreadable. That
            // does not happen in a bucket or a database, where each request costs money or time.
            let is_file = |pair: &Pair| self.store.backend_of(&pair.key) == Backend::Other;
            let (files, others): (Vec<_>, Vec<_>) = unchanged.into_iter().partition(is_file);
            check.lock().compared += others.len() as u64;
            visit_pairs(MAX_CONCURRENT_KEYS, files, |pair| self.check_attribute(pair.key, all, check))
                .await?;
            let check_key = |Pair { key, primary, stored }| async move {
                let sizes = primary.iter().chain(&stored).map(|listed| listed.size).sum();
                let _memory = memory.reserve(if let CheckMode::Versions = mode { 0 } else { sizes }).await;
                replica.check_key(key, mode, rules, all, check).await
            };
            visit_pairs(MAX_CONCURRENT_KEYS, unknown, check_key).await?;
        }
        check.lock().omitted += omitted.count();
        match gate {
            Some((gate, _)) if !gate.is_dry_run() => gate.checkpoint().await,
            _ => Ok(()),
        }
    }

    /// Returns `true` if the last sync has found the same two entries, and their values were equal.
    async fn is_unchanged(
        &self,
        Pair { key, primary, stored }: &Pair,
        index: &mut Index<'_>,
    ) -> Result<bool> {
        let Some(stored) = stored else { return Ok(false) };
        // A sync compares only the versions.
        let has_other_size = primary.as_ref().is_some_and(|primary| primary.size != stored.size)
            && [&self.primary, &self.store]
                .iter()
                .all(|it| it.capabilities().supports(Capability::ExactListSizes));
        Ok(!has_other_size
            && index.contains(key, fingerprint(&self.link, key, primary.as_ref(), stored)).await?)
    }

    /// Compares an unchanged key only if the replica no longer shows that it is a copy.
    async fn check_attribute(&self, key: Key, all: &[Arc<Self>], check: &Mutex<MirrorCheck>) -> Result<()> {
        if let Ok(Some(stored)) = self.store.head(&key).await
            && let Ok(Stored::Copy(_) | Stored::Tombstone(_)) = self.read_stored(stored)
        {
            check.lock().compared += 1;
            return Ok(());
        }
        self.check_key(key, CheckMode::Versions, None, all, check).await
    }

    /// Compares one key, and repairs it if there are `rules`.
    async fn check_key(
        &self,
        key: Key,
        mode: CheckMode,
        rules: Option<CopyRules<'_>>,
        all: &[Arc<Self>],
        check: &Mutex<MirrorCheck>,
    ) -> Result<()> {
        let is_same = unless_damaged(self.is_same(&key, !matches!(mode, CheckMode::Versions)).await)?;
        let repair = match rules {
            Some(rules) if !is_same => unless_damaged(self.heal(&key, rules, all).await)?,
            _ => None,
        };
        if repair == Some(Copied::PrimaryIsOlder) {
            return Err(self.link.older_primary(&key));
        }
        let mut check = check.lock();
        check.compared += 1;
        check.different += u64::from(!is_same);
        check.healed += u64::from(repair.is_some());
        check.deleted += u64::from(matches!(repair, Some(Copied::Deleted { .. })));
        check.kept += u64::from(repair.is_some_and(Copied::is_trashed));
        if !is_same && repair.is_none() {
            check.report(key);
        }
        Ok(())
    }

    pub(crate) async fn is_same(&self, key: &Key, compares_contents: bool) -> Result<bool> {
        let stored = self.store.head(key).await?.map(|stored| self.read_stored(stored)).transpose()?;
        let copied = match (stored, self.head_in_primary(key).await?) {
            (None | Some(Stored::Tombstone(_)), None) => return Ok(true),
            (Some(Stored::Copy(copied)), Some(primary)) if is_same_value(&copied, &primary) => copied,
            _ => return Ok(false),
        };
        if !compares_contents {
            return Ok(true);
        }
        let digests = try_join(read_digest(&*self.primary, key), read_digest(&*self.store, key));
        let (Some((mut primary, primary_digest)), Some((stored, digest))) = digests.await? else {
            return Ok(false);
        };
        self.attributes.remove_from(&mut primary.attributes);
        // Another version means that the key was written since.
        let is_copy = matches!(self.read_stored(stored)?, Stored::Copy(now) if is_same_value(&now, &primary));
        Ok(is_copy && is_same_value(&copied, &primary) && primary_digest == digest)
    }

    /// Repairs a value in the primary or its copy. Returns `None` if neither has an intact value.
    async fn heal(&self, key: &Key, rules: CopyRules<'_>, all: &[Arc<Self>]) -> Result<Option<Copied>> {
        // A replica accepts no change of content while its manifest cannot be copied.
        if let Some(Order::Content { manifest }) = Order::of(key) {
            unless_damaged(
                Box::pin(self.restore_lost_content(&Key::from_stored(manifest)?, rules, all)).await,
            )?;
        }
        let mut is_restored = unless_damaged(Box::pin(self.restore_lost_content(key, rules, all)).await)?
            || unless_damaged(Box::pin(self.restore_write_once(key, rules)).await)?;
        if !is_restored
            && (self.is_damaged(&self.link.primary, key).await?
                || Box::pin(self.is_outvoted(key, all)).await?)
        {
            is_restored = self.restore_damaged(key, rules).await?;
            if !is_restored {
                return Ok(None);
            }
        }
        if is_restored && rules.gate.is_dry_run() {
            return Ok(Some(Copied::Unchanged));
        }
        // The value has a new version, and the replicas before this one are not compared again.
        let earlier = all.iter().take_while(|other| is_restored && !std::ptr::eq(&***other, self));
        for other in Vec::from_iter(earlier.filter(|other| other.scope.contains(key))) {
            other.copy_key(key, None).await?;
        }
        self.copy_unless_older(key, rules).await.map(Some)
    }

    /// Returns `true` if a layer of `store`, or one above the mirror, rejects the value of `key`.
    pub(crate) async fn is_damaged(&self, store: &Store, key: &Key) -> Result<bool> {
        match read_digest(&**store.adapter(), key).await {
            Err(error) if error.kind() == ErrorKind::Corrupt => Ok(true),
            Err(error) => Err(error),
            Ok(_) => self.scope.is_rejected(store, key).await,
        }
    }

    /// Returns `true` if several replicas agree on another content for the write in the primary.
    async fn is_outvoted(&self, key: &Key, all: &[Arc<Self>]) -> Result<bool> {
        let replicas: Vec<_> =
            all.iter().map(|replica| &**replica).filter(|replica| replica.scope.contains(key)).collect();
        if replicas.len() < 2 {
            return Ok(false);
        }
        let Some((primary, digest)) = read_digest(&*self.primary, key).await? else { return Ok(false) };
        // A replica that has failed must not stop the repair of this one. Its own check reports it.
        let contents = intact_contents(&replicas, key, &primary.version).await.unwrap_or_default();
        Ok(matches!(&contents[..], [only] if only.votes > 1 && only.digest != digest))
    }

    /// Returns lost data of a log or a snapshot to the primary. Returns `false` for other keys.
    async fn restore_lost_content(&self, key: &Key, rules: CopyRules<'_>, all: &[Arc<Self>]) -> Result<bool> {
        let Some(mut newest) = self.head_in_replica(key).await? else { return Ok(false) };
        let (primary, mut source) = (self.primary.head(key).await?, self);
        if !self.has_lost_content(key, &newest, primary.as_ref(), rules).await? {
            return Ok(false);
        }
        // An old root would make the later messages in another replica look unused.
        for other in all.iter().filter(|other| other.scope.contains(key)) {
            if let Some(copied) = other.head_in_replica(key).await?.filter(|it| it.modified > newest.modified)
            {
                (newest, source) = (copied, other);
            }
        }
        if let Some(log) = key.strip_suffix("/settings") {
            tracing::warn!(
                "the replica can have outdated settings of {log:?}; check its retention before it is used"
            );
        }
        source.restore_primary(key, &newest.version, primary, rules).await
    }

    /// Returns the metadata that the replicated value had in the primary, if there is such a value.
    pub(crate) async fn head_in_replica(&self, key: &Key) -> Result<Option<Metadata>> {
        let stored = self.store.head(key).await?.map(|stored| self.read_stored(stored)).transpose()?;
        Ok(if let Some(Stored::Copy(copied)) = stored { Some(copied) } else { None })
    }

    /// Replaces a damaged value in the primary by its copy, if the replica has the same version.
    async fn restore_damaged(&self, key: &Key, rules: CopyRules<'_>) -> Result<bool> {
        let Some(damaged) = self.primary.head(key).await? else { return Ok(true) };
        self.restore_primary(key, &damaged.version.clone(), Some(damaged), rules).await
    }

    /// Replaces the `current` value in the primary, if the replica has an intact copy of `version`.
    pub(crate) async fn restore_primary(
        &self,
        key: &Key,
        version: &Version,
        current: Option<Metadata>,
        rules: CopyRules<'_>,
    ) -> Result<bool> {
        if self.is_damaged(&self.link.replica, key).await? {
            return Ok(false);
        }
        let GetResult::Found(object) = self.store.get(key, GetOptions::default()).await? else {
            return Ok(false);
        };
        let Stored::Copy(copied) = self.read_stored(object.metadata)? else { return Ok(false) };
        if copied.version != *version {
            return Ok(false);
        }
        if rules.gate.is_dry_run() {
            return Ok(true);
        }
        let condition =
            current.map_or(Precondition::Absent, |current| Precondition::Matches(current.version));
        let options = PutOptions::from(condition).attributes(copied.attributes);
        match self.primary.put(key, object.body, options).await {
            Ok(_) => Ok(true),
            // The key was written in the meantime, so it is not damaged any more.
            Err(error) if error.is_conflict() => Ok(true),
            result => result.map(|_| true),
        }
    }
}

/// Returns `true` if two values have the same version and attributes.
fn is_same_value(one: &Metadata, other: &Metadata) -> bool {
    one.version == other.version && one.size == other.size && one.attributes == other.attributes
}
