//! The deletion guard. Background work uses it to delete or overwrite values in one store because
//! of what another one contains. A log compacts and trims within its own store without it.

use std::time::{Duration, SystemTime};

use futures_util::future::join;

use super::{
    FOLDER, Identity, InternalFolder,
    generation::{Pair, Standing, addresses},
    grace::{Deferred, Trash},
    store_id::{ENCODED, Records},
};
use crate::{
    Body, Capability, DeleteOptions, Error, GetOptions, Key, Precondition, PutOptions, Result, Store, Version,
};

/// The time for which a deletion guard keeps what it has removed without proof: one week.
pub const DEFAULT_GRACE: Duration = Duration::from_secs(7 * 24 * 3600);

/// The reason why a value may be deleted or overwritten.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evidence {
    /// The value is damaged, or the new one has the same content.
    Redundant,
    /// The same value or a newer one was seen in another place, or a caller has replaced it.
    Superseded,
    /// The deciding store lacks the value, or has another one of unknown age.
    ///
    /// An old copy of that store would look the same. So the value is kept for the grace period.
    Unproven,
    /// The key has a tombstone or nothing. A recovery would mistake a kept tombstone for a value.
    NoValue,
}

/// The settings of a [`Gate`].
#[derive(Clone, Copy, Debug)]
pub struct GateOptions {
    /// The time for which values are kept that were removed without proof.
    pub grace: Duration,
    /// Makes the guard check everything, and write nothing.
    pub dry_run: bool,
}

impl Default for GateOptions {
    fn default() -> Self {
        Self { grace: DEFAULT_GRACE, dry_run: false }
    }
}

/// The deletion guard: the permission to delete and overwrite values in one store because of the
/// state of another one.
///
/// For example, the primary of a mirror is the *deciding store*, and a replica is the *target*. A
/// guard opens only if the deciding store is the one that the target has seen before, and is not
/// older.
///
/// The guard keeps each value that it removes without proof for a grace period. If the deciding
/// store is a [clone](Identity), or has one, the target [is contested](Self::is_contested).
///
/// The caller must ensure that each key belongs to the combination of these two stores.
#[derive(Clone, Debug)]
#[doc(alias = "deletion guard")]
pub struct Gate {
    pair: Pair,
    /// The pairs of the guards that this one includes.
    parts: Vec<Pair>,
    trashed: Trash,
    options: GateOptions,
    is_new: bool,
    is_clone: bool,
    /// The time at which the target was marked as contested, if it is.
    contest: Option<SystemTime>,
}

impl Gate {
    /// The start of the names of the guards that logs have in their block stores.
    pub const OF_LOG: &str = "log-";

    /// Returns `true` if `key` shows that its store is a block store, even one without blocks.
    pub fn is_record_of_log(key: &str) -> bool {
        let record = key.strip_prefix(FOLDER).map(|rest| rest.trim_start_matches(ENCODED));
        record
            .and_then(|record| record.strip_prefix("gates/"))
            .is_some_and(|name| name.starts_with(Self::OF_LOG))
    }

    /// Returns the keys that the guard `name` can have in a target whose records are in `folder`.
    pub fn records(folder: &str, name: &str) -> [String; 2] {
        ["", ENCODED].map(|level| format!("{folder}{level}gates/{name}"))
    }

    /// Checks that `decider` may decide about `target`, and makes a
    /// [`checkpoint`](Self::checkpoint).
    ///
    /// `name` is one segment of a key. It separates the deletion guards of one target, such as
    /// `tier`.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) if `decider` is another store than
    /// before, or old. The error has a [`Refusal`](super::Refusal).
    ///
    /// # Cost
    /// Nine reads and two writes. The checks take three round trips.
    pub async fn open(decider: &Store, target: &Store, name: &str, options: GateOptions) -> Result<Self> {
        let mut gate = Self::find(decider, target, name, options).await?;
        let standing = gate.check_pair().await?;
        if !options.dry_run {
            gate.pair.advance(standing).await?;
        }
        Ok(gate)
    }

    /// Works like [`open`](Self::open), but makes a checkpoint only if the stores meet for the
    /// first time.
    ///
    /// It is for work that every short process does. Their checkpoints would compete for two keys.
    ///
    /// # Errors
    /// The errors of [`open`](Self::open).
    pub async fn open_without_checkpoint(
        decider: &Store,
        target: &Store,
        name: &str,
        options: GateOptions,
    ) -> Result<Self> {
        let mut gate = Self::find(decider, target, name, options).await?;
        let standing = gate.check_pair().await?;
        if gate.is_new && !options.dry_run {
            gate.pair.advance(standing).await?;
        }
        Ok(gate)
    }

    /// Works like [`open`](Self::open), but never makes a checkpoint.
    ///
    /// # Errors
    /// The errors of [`open`](Self::open).
    pub async fn check(decider: &Store, target: &Store, name: &str, dry_run: bool) -> Result<Self> {
        let mut gate =
            Self::find(decider, target, name, GateOptions { dry_run, ..Default::default() }).await?;
        gate.check_pair().await.map(|_| gate)
    }

    /// Gives `store` the id and the age of the deciding store of `target`, as a clone has them.
    ///
    /// # Errors
    /// The errors of both stores.
    pub async fn inherit(store: &Store, target: &Store, name: &str) -> Result<()> {
        Self::find(store, target, name, GateOptions::default()).await?.pair.inherit().await
    }

    /// Makes `decider` the deciding store of `target`, in place of the previous one.
    ///
    /// It is for commands with which an operator replaces a store. The caller must first ensure
    /// that `decider` has all values that are still needed. Deletion guards refuse the previous
    /// store then.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) if `decider` is a clone. A command
    /// whose purpose is a takeover calls [`Identity::adopt`](super::Identity::adopt) first.
    pub async fn replace_decider(
        decider: &Store,
        target: &Store,
        name: &str,
        options: GateOptions,
    ) -> Result<Self> {
        let mut gate = Self::find(decider, target, name, options).await?;
        gate.pair.replace(options.dry_run).await?;
        Ok(gate)
    }

    /// Checks only the id and the age of `decider`. Writes nothing.
    ///
    /// Returns `false` if the target has never seen a deciding store.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) if `decider` is another store than
    /// before, or old.
    pub async fn check_age(decider: &Store, target: &Store, name: &str) -> Result<bool> {
        let gate = Self::find(decider, target, name, GateOptions::default()).await?;
        Ok(gate.pair.check_age().await?.is_some())
    }

    /// Returns the names of the stores that have made the last checkpoints in `target`.
    ///
    /// Only guards whose names start with `prefix` count.
    ///
    /// # Errors
    /// The error of the store.
    pub async fn last_deciders(target: &Store, prefix: &str) -> Result<Vec<String>> {
        addresses(&Records::find(target).await?, prefix).await
    }

    /// Returns `true` if any guard of `target` [is contested](Self::is_contested).
    ///
    /// # Errors
    /// The error of the store.
    pub async fn has_contest(target: &Store) -> Result<bool> {
        let Records { store, folder, .. } = Records::without_id(target).await;
        Ok(!store.list(format!("{folder}contested/")).await?.is_empty())
    }

    async fn check_pair(&mut self) -> Result<Standing> {
        let standing = self.pair.check(self.options.dry_run).await?;
        (self.is_new, self.is_clone, self.contest) =
            (standing.seen.is_none(), standing.is_clone, standing.contest);
        Ok(standing)
    }

    async fn find(decider: &Store, target: &Store, name: &str, options: GateOptions) -> Result<Self> {
        let (decider, target) = Box::pin(join(Records::find(decider), Records::find(target))).await;
        let (decider, target) = (decider?, target?);
        let trashed = Trash::new(&target, name);
        let pair = Pair { decider, target, name: name.to_owned() };
        Ok(Self { pair, parts: Vec::new(), trashed, options, is_new: true, is_clone: false, contest: None })
    }

    /// Adds the guard of one of the stores that the deciding store combines.
    ///
    /// Checkpoints then cover that store, and this guard is contested if the added one is.
    pub fn include(&mut self, part: Self) {
        self.is_clone |= part.is_clone;
        self.contest = self.contest.or(part.contest);
        self.parts.extend(part.parts.into_iter().chain([part.pair]));
    }

    /// Checks the deciding store again, and makes all clones of it that exist recognisable as old.
    ///
    /// A scan calls it at its end, and work without an end calls it from time to time.
    ///
    /// # Errors
    /// The errors of [`open`](Self::open).
    pub async fn checkpoint(&self) -> Result<()> {
        for pair in [&self.pair].into_iter().chain(&self.parts) {
            let mut pair = Pair { decider: Records::find(&pair.decider.store).await?, ..pair.clone() };
            let standing = pair.check(self.options.dry_run).await?;
            if !self.options.dry_run {
                pair.advance(standing).await?;
            }
        }
        Ok(())
    }

    /// Returns `true` if the target had not seen the deciding store before this deletion guard was
    /// opened.
    ///
    /// The guard knows nothing about the age of the deciding store then.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// Returns `true` if the target has two possible owners: a store and a clone of it.
    ///
    /// The guard then keeps the first replaced value of each key, and no grace period starts or
    /// ends. [`replace_decider`](Self::replace_decider) ends the contest.
    pub fn is_contested(&self) -> bool {
        self.contest.is_some()
    }

    /// Returns `true` if the deciding store is a clone.
    pub fn is_clone(&self) -> bool {
        self.is_clone
    }

    /// Checks that the target is not [contested](Self::is_contested), for work that must remove.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) if it is.
    pub fn check_uncontested(&self) -> Result<()> {
        let decider = &self.pair.decider.store;
        match self.contest {
            None => Ok(()),
            Some(_) if self.is_clone => Err(Identity::refuse_clone(decider)),
            Some(_) => Err(Error::invalid_input(format!(
                "{decider} and a clone of it have both used {}, so nothing was changed; stop one of them, and run \
                 `leasehold adopt` in the one that stays",
                self.target()
            ))),
        }
    }

    /// Returns `true` if the deletion guard writes nothing.
    pub fn is_dry_run(&self) -> bool {
        self.options.dry_run
    }

    /// Returns the trash: the values that the guard keeps.
    pub fn trash(&self) -> &Trash {
        &self.trashed
    }

    /// Deletes a value of the target.
    ///
    /// # Errors
    /// The errors of [`StorageAdapter::delete`](crate::StorageAdapter::delete). Without proof, also
    /// [`Conflict`](crate::ErrorKind::Conflict) if the value changed while it was being kept.
    pub async fn delete(&self, key: &Key, mut options: DeleteOptions, evidence: Evidence) -> Result<()> {
        if self.options.dry_run {
            return Ok(());
        }
        if self.must_keep(key, evidence).await? {
            let Some(trashed) = self.keep(key, &options.precondition(), evidence).await? else {
                return Ok(());
            };
            if self.target().capabilities().supports(Capability::ConditionalDelete) {
                options.if_match = Some(trashed);
            }
        }
        let (target, is_conditional) = (self.target().adapter(), options.if_match.is_some());
        let Err(error) = target.delete(key, options).await else { return Ok(()) };
        // No store can show which delete has removed a value. A job only needs it to be gone.
        let is_gone =
            is_conditional && error.is_indeterminate() && matches!(target.head(key).await, Ok(None));
        if is_gone { Ok(()) } else { Err(error) }
    }

    /// Writes a value of the target. Returns its version, or `None` in a dry run.
    ///
    /// `evidence` is about the value that is overwritten.
    ///
    /// # Errors
    /// The errors of [`StorageAdapter::put`](crate::StorageAdapter::put). Without proof, also
    /// [`Conflict`](crate::ErrorKind::Conflict) if the value changed while it was being kept.
    pub async fn put(
        &self,
        key: &Key,
        body: Body,
        mut options: PutOptions,
        evidence: Evidence,
    ) -> Result<Option<Version>> {
        if self.options.dry_run {
            return Ok(None);
        }
        if options.precondition != Precondition::Absent && self.must_keep(key, evidence).await? {
            let trashed = self.keep(key, &options.precondition, evidence).await?;
            options.precondition = trashed.map_or(Precondition::Absent, Precondition::Matches);
        }
        self.target().adapter().put(key, body, options).await.map(Some)
    }

    /// Starts the grace period of a value that seems to be unused, and leaves it in its place.
    ///
    /// It is for values that never change, and needs no copy. A later scan finds the key in
    /// [`Trash::deferred`], and calls [`settle`](Self::settle).
    ///
    /// # Errors
    /// The errors of the target.
    pub async fn defer(&self, key: &Key) -> Result<()> {
        match self.options.dry_run || self.is_contested() {
            true => Ok(()),
            false => self.trashed.defer(key).await,
        }
    }

    /// Deletes a deferred value if it is still unused after its grace period, and returns `true`.
    ///
    /// If the value is needed again, its grace period is cancelled.
    ///
    /// # Errors
    /// The errors of the target.
    pub async fn settle(&self, deferred: &Deferred, is_needed: bool) -> Result<bool> {
        let is_due = !is_needed
            && !self.is_contested()
            && self.trashed.has_ended(&deferred.note, deferred.since, self.options.grace).await?;
        if is_due {
            self.delete(&deferred.key, DeleteOptions::default(), Evidence::Superseded).await?;
        }
        if (is_due || is_needed) && !self.options.dry_run {
            self.target().adapter().delete(&deferred.note, DeleteOptions::default()).await?;
        }
        Ok(is_due)
    }

    /// Deletes the values in the trash whose grace period has ended. Returns their number.
    ///
    /// # Errors
    /// The errors of the target.
    pub async fn expire(&self) -> Result<u64> {
        match self.is_contested() {
            true => Ok(0),
            false => self.trashed.expire(self.options.grace, self.options.dry_run).await,
        }
    }

    async fn must_keep(&self, key: &Key, evidence: Evidence) -> Result<bool> {
        Ok(match (evidence, self.contest) {
            // Each renewal of a lease would add a value that never expires.
            (_, Some(_)) if InternalFolder::Locks.contains(key) => false,
            (Evidence::Unproven, _) => true,
            (Evidence::Superseded, Some(start)) => !self.trashed.has_first(key, start).await?,
            _ => false,
        })
    }

    /// Keeps the value of `key`. Returns its version, or `None` if the key does not exist.
    async fn keep(
        &self,
        key: &Key,
        precondition: &Precondition,
        evidence: Evidence,
    ) -> Result<Option<Version>> {
        let object = self.target().adapter().get(key, GetOptions::default()).await?.found();
        let version = object.as_ref().map(|object| object.version().clone());
        precondition.check(version.as_ref()).map_err(|error| error.with_context("get", key))?;
        if let Some(object) = object {
            self.trashed.keep(key, object, self.contest.filter(|_| evidence == Evidence::Superseded)).await?;
        }
        Ok(version)
    }

    fn target(&self) -> &Store {
        &self.pair.target.store
    }
}
