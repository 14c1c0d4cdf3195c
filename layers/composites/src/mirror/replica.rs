//! One replica of a primary: brings single keys up to date, and reads them.

pub(super) mod damage;
pub(super) mod evidence;
pub(super) mod layers_above;
pub(super) mod link;
pub(super) mod manifest;
mod nested_keys;
mod primary_reads;
pub(super) mod references;
pub(super) mod shared_gate;
pub(super) mod source_attribute;
pub(super) mod write_once;

use std::{
    collections::HashSet,
    fmt,
    sync::{Arc, Once, atomic::AtomicBool},
    time::{Duration, SystemTime},
};

use futures_util::future::{FutureExt, OptionFuture, join};
use leasehold_core::{
    Capability, Environment, Error, ErrorKind, GetResult, Key, Metadata, Object, PatternMap, Precondition,
    PutOptions, Result, StorageAdapter, Store,
    job::Memory,
    safety::{Evidence, Gate},
};
use leasehold_formats::KnownKey;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use self::{
    layers_above::LayersAbove,
    link::Link,
    manifest::Order,
    nested_keys::is_unfit,
    references::UsedData,
    shared_gate::SharedGate,
    source_attribute::{Stored, copy_attributes, with_absent_at, with_read_time},
};
use super::{
    calls::{circuit_breaker::CircuitBreaker, own_write::OwnWrite},
    replication::due_keys::{Claim, DueKeys},
    sync::options::MirrorOptions,
};
use crate::{
    placeholders::placeholder_body, reserved_attributes::ReservedAttributes, reserved_keys::ReservedKeys,
};

/// The number of times that copying a key starts over because another process copied it.
const MAX_ATTEMPTS: usize = 16;
/// The time for which a sync waits until the writer of a value with an earlier time has copied it.
pub(crate) const WRITER_DELAY: Duration = Duration::from_secs(1);

/// A store that follows a primary.
///
/// Callers never write to it. All writes pass through a [`Gate`].
#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) primary: Arc<dyn StorageAdapter>,
    pub(crate) store: Arc<dyn StorageAdapter>,
    pub(crate) link: Link,
    pub(crate) gate: SharedGate,
    pub(crate) scope: Scope,
    pub(crate) attributes: ReservedAttributes,
    pub(crate) due: DueKeys,
    /// Whether the replica is known to have had all keys of the primary at some time.
    pub(crate) is_complete: AtomicBool,
    /// Decides whether reads ask the replica.
    pub(crate) breaker: CircuitBreaker,
    /// Lets one removal at a time copy a [manifest](Order::Manifest).
    pub(crate) manifest_turn: Semaphore,
    pub(crate) used_data: UsedData,
    /// The memory for the values that this process replicates outside of a sync.
    memory: Memory,
    /// Logs the first value that the replica does not accept. Each sync reports all of them.
    rejection_warning: Once,
    pub(crate) environment: Environment,
}

/// The keys that belong to a primary, and the layers through which programs read them.
#[derive(Clone, Debug)]
pub(crate) struct Scope {
    pub(crate) reserved: ReservedKeys,
    /// The name of the primary in this combined store.
    pub(crate) primary: String,
    /// The stores between which the keys of the primary are divided.
    pub(crate) parts: Vec<Store>,
    /// The patterns of all regions, and the index of the region. `None` for all keys.
    pub(crate) region: Option<(Arc<PatternMap<usize>>, usize)>,
    pub(crate) above: Option<LayersAbove>,
    /// All replicas if a write waits for only some of them, and none otherwise.
    ///
    /// A restore then depends on the tombstones to find the acknowledged state of a key.
    pub(crate) peers: Vec<Store>,
}

impl Scope {
    pub(crate) fn contains(&self, key: &Key) -> bool {
        let is_in_region =
            || self.region.as_ref().is_none_or(|(map, region)| map.get(key).copied().unwrap_or(0) == *region);
        self.reserved.check(key).is_ok() && is_in_region()
    }

    /// Returns `true` if the layers above the mirror reject the value of `key` in `store`.
    pub(crate) async fn is_rejected(&self, store: &Store, key: &Key) -> Result<bool> {
        let Some(above) = &self.above else { return Ok(false) };
        Box::pin(above.reject(store, key)).await
    }
}

/// The reason for which a key is copied, and what may be replaced.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CopyRules<'a> {
    pub(crate) gate: &'a Gate,
    /// The write of the key by this process that the primary has just acknowledged, if there is
    /// one.
    pub(crate) own_write: Option<OwnWrite>,
    /// Whether a value can replace one that was written later. That one goes to the trash.
    pub(crate) accepts_older: bool,
    /// Whether the value is copied although the replica seems to be up to date.
    pub(crate) is_repair: bool,
    /// Whether a value can be replaced that was not copied from the primary. It goes to the trash.
    pub(crate) replaces_foreign: bool,
    /// The time at which the read of the primary began, if the replica must record it.
    pub(crate) read_at: Option<SystemTime>,
    /// The memory of the sync, and the size with which it has listed the value.
    pub(crate) memory: Option<(&'a Memory, u64)>,
    /// The folders of the replica that were found to contain no other store, since the key was
    /// listed.
    pub(crate) own_folders: Option<&'a Mutex<HashSet<String>>>,
}

impl<'a> CopyRules<'a> {
    pub(crate) fn of_sync(gate: &'a Gate, options: MirrorOptions) -> Self {
        let MirrorOptions { accepts_older_primary: accepts_older, replaces_foreign, .. } = options;
        Self {
            gate,
            own_write: None,
            accepts_older,
            is_repair: false,
            replaces_foreign,
            read_at: None,
            memory: None,
            own_folders: None,
        }
    }

    pub(crate) fn of_repair(gate: &'a Gate, options: MirrorOptions) -> Self {
        Self { is_repair: true, ..Self::of_sync(gate, options) }
    }

    /// Returns `true` if a write of this process has replaced the value that was `copied`.
    pub(crate) fn supersedes(self, copied: &Metadata) -> bool {
        self.own_write.is_some_and(|write| write.supersedes(copied))
    }
}

/// The content of a key in the replica before a write.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Replaced {
    /// No value, or a tombstone.
    Nothing,
    /// The copy of a value that had this metadata in the primary.
    Copy(Metadata),
    /// A value without the attribute of a replicated value, with its stored metadata.
    Foreign(Metadata),
}

/// The effect of copying a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Copied {
    /// No value has changed, or another process has copied the key.
    Unchanged,
    Written {
        /// Whether the previous value goes to the trash.
        is_trashed: bool,
    },
    Deleted {
        is_trashed: bool,
    },
    /// Nothing was written, because the primary has an older value than the replica.
    PrimaryIsOlder,
}

impl Copied {
    pub(crate) fn is_trashed(self) -> bool {
        matches!(self, Self::Written { is_trashed: true } | Self::Deleted { is_trashed: true })
    }
}

impl Replaced {
    fn new(stored: Stored, metadata: Metadata) -> Self {
        match stored {
            Stored::Copy(copied) => Self::Copy(copied),
            Stored::Tombstone(_) => Self::Nothing,
            Stored::Foreign => Self::Foreign(metadata),
        }
    }
}

impl Replica {
    pub(crate) fn new(primary: &Store, store: &Store, scope: Scope) -> Self {
        let (folder, name) = (scope.reserved.folder().to_owned(), scope.primary.clone());
        Self {
            memory: Memory::default(),
            primary: primary.adapter().clone(),
            store: store.adapter().clone(),
            link: Link {
                primary: primary.clone(),
                parts: scope.parts.clone(),
                replica: store.clone(),
                folder,
                name,
            },
            gate: SharedGate::default(),
            attributes: ReservedAttributes::new(&scope.reserved),
            scope,
            due: DueKeys::default(),
            is_complete: AtomicBool::default(),
            breaker: CircuitBreaker::default(),
            manifest_turn: Semaphore::new(1),
            used_data: UsedData::default(),
            rejection_warning: Once::new(),
            environment: primary.environment().clone(),
        }
    }

    /// Brings the copy of a key up to date outside of a sync.
    ///
    /// # Errors
    /// Those of [`copy_with`](Self::copy_with), and the refusal of the deletion guard.
    pub(crate) async fn copy_key(&self, key: &Key, own_write: Option<OwnWrite>) -> Result<()> {
        self.copy_key_for(false, key, own_write).await
    }

    /// Works like [`copy_key`](Self::copy_key). If the writer `is_waiting` until the end, it bounds
    /// the memory itself, and must not wait behind the uploads of other keys.
    pub(crate) async fn copy_key_for(
        &self,
        is_waiting: bool,
        key: &Key,
        own_write: Option<OwnWrite>,
    ) -> Result<()> {
        let last_write = self.due.last_write();
        let gate = self.gate.get(&self.link).map(|gate| (gate, self.due.start_copy(key) != last_write));
        // This saves the first write of a process a round trip.
        let ((gate, has_new_writes), stored) = join(gate, self.store.head(key)).await;
        let gate = &*gate?;
        // This call also copies the writes during that wait, so it reads the replica after them.
        let stored = if has_new_writes { self.store.head(key).await? } else { stored? };
        let rules = CopyRules {
            gate,
            own_write,
            accepts_older: true,
            is_repair: false,
            replaces_foreign: false,
            read_at: None,
            memory: (!is_waiting).then_some((&self.memory, 0)),
            own_folders: None,
        };
        self.copy_with(key, stored, rules).await?;
        self.due.activity.advance(self.environment.clock.monotonic());
        Ok(())
    }

    /// Copies a key for a sync or a repair.
    pub(crate) async fn copy_unless_older(&self, key: &Key, rules: CopyRules<'_>) -> Result<Copied> {
        let rules = || CopyRules { own_write: self.due.own_write(key).filter(|_| !rules.is_repair), ..rules };
        let mut copied = self.copy_with(key, self.store.head(key).await?, rules()).await?;
        if copied == Copied::PrimaryIsOlder {
            // The times of two concurrent writes can be in the wrong order.
            self.environment.clock.sleep(WRITER_DELAY).await;
            copied = self.copy_with(key, self.store.head(key).await?, rules()).await?;
        }
        if copied != Copied::Unchanged {
            tracing::debug!(%key, copy = %self, effect = ?copied, "a key differed");
        }
        Ok(copied)
    }

    /// Brings the copy of one key up to date. The caller has just read its metadata, `stored`.
    ///
    /// Any number of processes can copy the same key, and their calls can arrive late: the replica
    /// never returns to an older value. If its versions are not unique, a late call can restore
    /// one, which the same call then replaces.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) if the replica has a value that was not
    /// copied from the primary.
    async fn copy_with(
        &self,
        key: &Key,
        mut stored: Option<Metadata>,
        rules: CopyRules<'_>,
    ) -> Result<Copied> {
        let (mut conflicts, mut written) = (0, None);
        for attempt in 0..MAX_ATTEMPTS {
            if attempt > 0 {
                stored = self.store.head(key).await?;
            }
            let so_far = written.unwrap_or(Copied::Unchanged);
            // The replica must be read first. If the write below succeeds, the replica has not
            // changed since, so the value that was read from the primary is at least as new.
            let (condition, replaced) = match stored.take() {
                None => (Precondition::Absent, Replaced::Nothing),
                Some(metadata) => {
                    let condition = Precondition::Matches(metadata.version.clone());
                    let stored = self.read_stored(metadata.clone())?;
                    // Two other processes were faster, one after the other. So the second one has
                    // read the primary after this call began. Syncs also replace tombstones, but
                    // they do not read the primary for that.
                    if conflicts >= 2 && !matches!(stored, Stored::Tombstone(Some(_)) | Stored::Foreign) {
                        return Ok(so_far);
                    }
                    (condition, Replaced::new(stored, metadata))
                }
            };
            let trusted = match &replaced {
                Replaced::Copy(copied) if !rules.is_repair || written.is_some() => Some(copied.clone()),
                _ => None,
            };
            let expects_change = attempt == 0 && rules.own_write.is_some();
            if !expects_change && self.has_same_metadata(key, trusted.as_ref()).await? {
                return Ok(so_far);
            }
            let mut memory =
                OptionFuture::from(rules.memory.map(|(memory, size)| memory.reserve(size))).await;
            let read_at = (!self.scope.peers.is_empty()).then(|| self.environment.clock.wall());
            // The keys that must be copied before this one cannot wait for its memory.
            let rules = CopyRules { read_at, memory: None, ..rules };
            let primary = match self.read_reserved(key, trusted, memory.as_mut()).await? {
                GetResult::NotModified => return Ok(so_far),
                GetResult::NotFound if written.is_some() && replaced == Replaced::Nothing => {
                    return Ok(so_far);
                }
                primary => primary.found(),
            };
            let can_replace_newer = matches!(condition, Precondition::Matches(_))
                && !self.store.capabilities().supports(Capability::UniqueVersions);
            let read = primary.as_ref().map(|primary| primary.metadata.clone());
            let is_absent = condition == Precondition::Absent;
            match self.replace(key, condition, replaced, primary, rules).await {
                Err(error) if error.is_lost_race() => conflicts += 1,
                // The replica would refuse a late copy of the value, too.
                Err(error) if is_unfit(&error) && read.is_none() && is_absent => return Ok(so_far),
                Err(error) if is_unfit(&error) && Box::pin(self.unblock(key, rules)).await? => {}
                Err(error) if is_unfit(&error) => return Err(self.warn_of_rejection(key, rules, error)),
                Err(_) if self.has_changed_while_waiting(key, read.as_ref()).await => {}
                Ok(Copied::PrimaryIsOlder) => return Ok(Copied::PrimaryIsOlder),
                // Others may have copied a newer value, and then one that equals the first one. It
                // had the expected version, so check that the primary still has the copied value.
                Ok(effect) if can_replace_newer && !rules.gate.is_dry_run() => {
                    let effect = *written.get_or_insert(effect);
                    if self.primary.head(key).await? == read {
                        return Ok(effect);
                    }
                }
                result => return result,
            }
        }
        if let Some(written) = written {
            // The value in the primary changes faster than it is copied.
            self.add_due(key, rules.own_write);
            return Ok(written);
        }
        let message = "other processes changed the key during each attempt; it is copied again later";
        Err(Error::new(ErrorKind::Unavailable, message).with_context("copy", key).with_store(&self.store))
    }

    /// Writes the value of `primary` or a tombstone.
    pub(crate) async fn replace(
        &self,
        key: &Key,
        condition: Precondition,
        replaced: Replaced,
        mut primary: Option<Object>,
        rules: CopyRules<'_>,
    ) -> Result<Copied> {
        let read_time = rules.read_at.map(|start| start..=self.environment.clock.wall().max(start));
        let evidence = match (&replaced, &mut primary) {
            (Replaced::Copy(copied), Some(primary)) => {
                match Box::pin(self.evidence(key, copied, primary, rules)).await? {
                    Some(evidence) => evidence,
                    None => return Ok(Copied::PrimaryIsOlder),
                }
            }
            // No prune deletes a catalog. The removal of all snapshots would follow it.
            (Replaced::Copy(_), None)
                if matches!(KnownKey::of(key), Some((_, KnownKey::Catalog)))
                    && rules.own_write.is_none()
                    && !rules.accepts_older =>
            {
                return Ok(Copied::PrimaryIsOlder);
            }
            (Replaced::Copy(copied), None) if !rules.supersedes(copied) => {
                Box::pin(self.check_primary_is_intact(key, copied, None, rules)).await?;
                Evidence::Unproven
            }
            (Replaced::Foreign(stored), primary) => {
                Box::pin(self.evidence_for_foreign(key, stored, primary.as_mut(), rules)).await?
            }
            (Replaced::Copy(_), None) => Evidence::Superseded,
            (Replaced::Nothing, _) => Evidence::NoValue,
        };
        if let Some(order) = Order::of(key).filter(|_| !rules.gate.is_dry_run())
            && !self.copy_earlier_keys(order, &replaced, rules).await?
        {
            return Ok(Copied::PrimaryIsOlder);
        }
        let is_trashed = evidence == Evidence::Unproven;
        if is_trashed {
            self.check_is_not_nested(key, rules).await?;
            if rules.own_write.is_some() && !rules.gate.is_dry_run() {
                // The value may be of a primary that has replaced this one since the guard opened.
                Box::pin(self.link.check_age()).await.inspect_err(|_| self.gate.close())?;
            }
        }
        let mut upload = None;
        let (effect, body, attributes) = match primary {
            Some(primary) => {
                let read_time = read_time.filter(|_| primary.metadata.modified.is_none());
                let attributes = copy_attributes(primary.metadata, &self.attributes)?;
                let (body, observed) = self.due.activity.observe(primary.body, &self.environment.clock);
                upload = Some(observed);
                (
                    Copied::Written { is_trashed },
                    body,
                    with_read_time(attributes, read_time, &self.attributes)?,
                )
            }
            // A new tombstone is needed even if the key has one or does not exist: it changes the
            // version, so that a late call with an older value fails.
            None => {
                let had_value = is_trashed || matches!(replaced, Replaced::Copy(_));
                let effect = if had_value { Copied::Deleted { is_trashed } } else { Copied::Unchanged };
                let attributes = with_absent_at(self.attributes.tombstone(), rules.read_at, &self.attributes);
                (effect, placeholder_body(&self.environment), attributes)
            }
        };
        let mut options = PutOptions::from(condition).attributes(attributes);
        options.is_of_job = rules.own_write.is_none();
        // A small request reaches the buffers of a replica that hangs, too.
        let is_large =
            body.size().is_none_or(|size| size > leasehold_core::transfer::Link::MAX_SMALL_BYTES as u64);
        options.progress = upload.as_ref().filter(|_| is_large).map(|upload| upload.progress());
        rules.gate.put(key, body, options, evidence).await.map(|_| effect).map_err(|error| {
            // The caller can still remove the cause.
            if is_unfit(&error) { error } else { self.warn_of_rejection(key, rules, error) }
        })
    }

    /// Returns `error`, and logs it if it is the first refusal of a write of this process.
    fn warn_of_rejection(&self, key: &Key, rules: CopyRules<'_>, error: Error) -> Error {
        if rules.own_write.is_some() && error.kind() == ErrorKind::InvalidInput {
            let warn =
                || tracing::warn!("only the primary has {key:?}, because a replica refuses it: {error}");
            self.rejection_warning.call_once(warn);
        }
        error
    }

    /// Interprets the metadata of a value in the replica.
    pub(crate) fn read_stored(&self, stored: Metadata) -> Result<Stored> {
        Stored::read(stored, &self.attributes)
    }

    /// Copies a due key. If that fails, the key is due again later.
    pub(crate) async fn copy_due_key(&self, claim: Claim) {
        let result = self.copy_key(&claim.key, self.due.own_write(&claim.key)).await;
        if let Err(error) = &result {
            tracing::debug!(%error, "a key was not copied");
        }
        self.due.finish(claim, result.is_ok(), self.environment.clock.monotonic());
    }

    /// Remembers that the copy of `key` may be old.
    pub(crate) fn add_due(&self, key: &Key, own_write: Option<OwnWrite>) {
        if self.scope.contains(key) {
            self.due.insert(key, own_write, self.environment.clock.monotonic());
        }
    }
}

impl fmt::Display for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.store, f)
    }
}
