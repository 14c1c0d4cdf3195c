//! The catalog: the record with all snapshots of a repository.
//!
//! Every change is one conditional write, and can be retried if its outcome is unknown.

use std::{cmp::Ordering, collections::HashSet, time::SystemTime};

use leasehold_core::{Backoff, Bytes, Capability, Change, Error, ErrorKind, Json, Result, Store, versioned};
use leasehold_formats::snapshots::{CATALOG, FORMAT, OLDEST_FORMAT};
use serde::{Deserialize, Serialize};

use crate::{Snapshot, UnfinishedSnapshot, origin::Origin};

/// The number of times that a change with an unknown outcome is retried.
const MAX_REPEATS: u32 = 5;
/// The number of incremental snapshots after which a full one follows.
///
/// An incremental snapshot keeps the data of earlier ones, even if only a part is still used.
const MAX_INCREMENTS: u32 = 30;

/// All snapshots of a repository.
///
/// A mirror reads it as [`Finished`](leasehold_formats::snapshots::Finished).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Catalog {
    /// It is raised by the first change that an older program would mishandle.
    format: u32,
    /// The number of changes. It gives each catalog another content. Otherwise a late write could
    /// replace a newer catalog on a store whose versions are derived from the content.
    changes: u64,
    /// The finished snapshots, from the oldest to the newest.
    pub(crate) snapshots: Vec<Snapshot>,
    pub(crate) unfinished: Vec<UnfinishedSnapshot>,
    /// The ids of deleted snapshots that may still have data.
    pub(crate) deleted: Vec<String>,
}

impl Default for Catalog {
    fn default() -> Self {
        let (snapshots, unfinished, deleted) = Default::default();
        Self { format: OLDEST_FORMAT, changes: 0, snapshots, unfinished, deleted }
    }
}

impl Catalog {
    pub(crate) async fn read(store: &Store) -> Result<Self> {
        let read = async {
            let Some(object) = store.get(CATALOG).await? else { return Ok(Self::default()) };
            Self::parse(&object.bytes().await?)
        };
        read.await.map_err(|error| {
            let message = "the catalog of snapshots cannot be read; check that the repository has the same \
                           layers and keys as before, or rebuild the catalog with `leasehold snapshot repair`";
            match error.kind() {
                ErrorKind::Corrupt => Error::new(ErrorKind::Corrupt, message).with_store(store),
                _ => error.with_store(store),
            }
        })
    }

    pub(crate) fn parse(bytes: &Bytes) -> Result<Self> {
        versioned::decode("the catalog of snapshots", bytes, FORMAT)
    }

    /// Replaces a catalog with an empty one, if `is_lost` holds for the error of its read.
    pub(crate) async fn replace_damaged(store: &Store, is_lost: impl Fn(&Error) -> bool) -> Result<()> {
        let listed = store.list(CATALOG).await?.into_iter().find(|entry| *entry.key == *CATALOG);
        match (Self::read(store).await, listed) {
            (Err(error), Some(damaged)) if is_lost(&error) => {
                store.put(CATALOG, Json(Self::default())).if_match(damaged.metadata.version).await.map(drop)
            }
            (read, _) => read.map(drop),
        }
    }

    /// Changes the catalog, and returns the stored one.
    ///
    /// `change` returns `false` if there is nothing to do. It runs again after a conflict, and if
    /// the outcome of the write is unknown. So it must have no effect if it was applied already.
    pub(crate) async fn change(
        store: &Store,
        mut change: impl FnMut(&mut Self) -> Result<bool> + Send,
    ) -> Result<Self> {
        store.require(Capability::ConditionalPut)?;
        let mut attempt = 0;
        loop {
            let changed = store.try_update(CATALOG, |stored| -> Result<Change> {
                let mut catalog = stored.as_ref().map(Self::parse).transpose()?.unwrap_or_default();
                if !change(&mut catalog)? {
                    return Ok(Change::Keep);
                }
                catalog.changes = catalog.changes.wrapping_add(1);
                Json(catalog).to_bytes().map(Change::Put)
            });
            match changed.await {
                Err(error) if error.is_indeterminate() && attempt < MAX_REPEATS => {
                    Backoff::default().wait(attempt, store.environment()).await;
                    attempt += 1;
                }
                stored => return stored?.as_ref().map_or_else(|| Ok(Self::default()), Self::parse),
            }
        }
    }

    /// Adds an unfinished snapshot. It builds on the newest complete one with the same identity, or
    /// else with the same name, unless `is_full` is set, or that one builds on too many others or
    /// is stored through other layers.
    ///
    /// It replaces the entry of the same snapshot from before its origin was known.
    pub(crate) fn start(&mut self, new: &UnfinishedSnapshot, is_full: bool) -> bool {
        self.unfinished.retain(|old| old.id != new.id || old.origin.is_some() || new.origin.is_none());
        if self.knows(&new.id) {
            return false;
        }
        let mut complete = self.snapshots.iter().rev().filter(|snapshot| snapshot.is_complete());
        let same_id =
            complete.clone().find(|old| old.source_id().is_some() && old.source_id() == new.source_id());
        let newest = same_id.or_else(|| complete.find(|old| old.source == new.source));
        let can_reuse = |base: &&Snapshot| new.encodings().unwrap_or_default().can_reuse(base.encodings());
        let base = newest.filter(|base| !is_full && base.increments < MAX_INCREMENTS).filter(can_reuse);
        self.unfinished.push(UnfinishedSnapshot { base: base.map(|base| base.id.clone()), ..new.clone() });
        self.format = FORMAT;
        true
    }

    /// Adds `new` as another attempt at the unfinished snapshot `old`, unless that was deleted.
    pub(crate) fn restart(&mut self, old: &str, new: &UnfinishedSnapshot) -> bool {
        let is_added = self.is_unfinished(old) && !self.knows(&new.id);
        self.unfinished.extend(is_added.then(|| new.clone()));
        is_added
    }

    /// Turns an unfinished snapshot into the `finished` one. Returns `false` if there is none.
    pub(crate) fn finish(&mut self, finished: &Snapshot) -> bool {
        let Some(index) = self.unfinished.iter().position(|unfinished| unfinished.id == finished.id) else {
            return false;
        };
        let base = self.unfinished.remove(index).base;
        let increments = base.and_then(|base| self.find(&base)).map_or(0, |base| base.increments + 1);
        // A slow or resumed snapshot has older values than those that have started after it.
        let is_later = |other: &Snapshot| compare_generations(other, finished) == Some(Ordering::Greater);
        let position = self.snapshots.iter().position(is_later).unwrap_or(self.snapshots.len());
        self.snapshots.insert(position, Snapshot { increments, ..finished.clone() });
        true
    }

    /// Lets the next prune delete the objects of a snapshot that was deleted while it was created.
    pub(crate) fn abandon(&mut self, id: &str) -> bool {
        let is_forgotten = !self.knows(id);
        self.deleted.extend(is_forgotten.then(|| id.to_owned()));
        is_forgotten
    }

    /// Adds the finished snapshots that the catalog lacks, each at its place by age.
    pub(crate) fn recover(&mut self, found: &[Snapshot]) -> bool {
        let mut is_changed = false;
        for snapshot in found {
            // A repair with a wrong key lists a complete snapshot as truncated. Replace that entry.
            self.snapshots
                .retain(|old| old.id != snapshot.id || !old.lacks_its_end() || snapshot.lacks_its_end());
            if !self.removable().contains(&*snapshot.id) {
                self.unfinished.retain(|unfinished| unfinished.id != snapshot.id);
                let is_older = |other: &Snapshot| Self::age_order(other) <= Self::age_order(snapshot);
                // A clock can be wrong, so the generations decide among the snapshots of one store.
                let is_before =
                    |other: &Snapshot| compare_generations(other, snapshot) == Some(Ordering::Less);
                let is_after =
                    |other: &Snapshot| compare_generations(other, snapshot) == Some(Ordering::Greater);
                let at = self.snapshots.iter().rposition(|other| is_older(other) || is_before(other));
                let at = at.map_or(0, |older| older + 1);
                let at = self.snapshots[..at].iter().position(is_after).unwrap_or(at);
                self.snapshots.insert(at, Snapshot { increments: MAX_INCREMENTS, ..snapshot.clone() });
                (self.format, is_changed) = (FORMAT, true);
            }
        }
        is_changed
    }

    /// Returns a key that sorts snapshots from the oldest to the newest.
    pub(crate) fn age_order(snapshot: &Snapshot) -> (SystemTime, u64) {
        (snapshot.started, snapshot.generation())
    }

    /// Stores the number of values of a snapshot whose data is damaged.
    pub(crate) fn set_damaged(&mut self, id: &str, values: u64) -> bool {
        let Some(snapshot) = self.snapshots.iter_mut().find(|snapshot| snapshot.id == id) else {
            return false;
        };
        if std::mem::replace(&mut snapshot.missing.damaged, values) == values {
            return false;
        }
        // Other snapshots may use the same data, so the next ones must not build on any.
        self.snapshots.iter_mut().for_each(|snapshot| snapshot.increments = MAX_INCREMENTS);
        self.format = FORMAT;
        true
    }

    /// Calls [`set_damaged`](Self::set_damaged) with each id and number.
    pub(crate) fn set_all_damaged(&mut self, damaged: &[(String, u64)]) -> bool {
        damaged.iter().filter(|(id, values)| self.set_damaged(id, *values)).count() > 0
    }

    /// Returns the origin with the last generation of the source with the identity `id`.
    pub(crate) fn last_origin(&self, id: &str) -> Option<&Origin> {
        let finished = self.snapshots.iter().map(|snapshot| &snapshot.origin);
        let origins = finished.chain(self.unfinished.iter().map(|snapshot| &snapshot.origin)).flatten();
        let same = origins.filter(|origin| origin.id.as_deref() == Some(id));
        same.max_by_key(|origin| origin.generation)
    }

    /// Deletes the snapshots with these ids, complete or not. Keeps those on which unfinished ones
    /// build.
    pub(crate) fn delete(&mut self, ids: &[String]) -> bool {
        let count = self.deleted.len();
        let deleted = &mut self.deleted;
        let mut is_kept = |id: &String| {
            let is_deleted = ids.contains(id);
            deleted.extend(is_deleted.then(|| id.clone()));
            !is_deleted
        };
        self.unfinished.retain(|unfinished| is_kept(&unfinished.id));
        let bases: HashSet<&String> = self.unfinished.iter().filter_map(|new| new.base.as_ref()).collect();
        self.snapshots.retain(|snapshot| bases.contains(&snapshot.id) || is_kept(&snapshot.id));
        self.deleted.len() > count
    }

    /// Returns the ids of the snapshots whose data can be deleted if no complete snapshot uses it.
    ///
    /// Others may belong to a snapshot that was started later. Its data is not used yet.
    pub(crate) fn removable(&self) -> HashSet<&str> {
        let complete = self.snapshots.iter().map(|snapshot| &*snapshot.id);
        complete.chain(self.deleted.iter().map(|id| &**id)).collect()
    }

    pub(crate) fn find(&self, id: &str) -> Option<&Snapshot> {
        self.snapshots.iter().find(|snapshot| snapshot.id == id)
    }

    pub(crate) fn knows(&self, id: &str) -> bool {
        self.removable().contains(id) || self.is_unfinished(id)
    }

    pub(crate) fn is_unfinished(&self, id: &str) -> bool {
        self.unfinished.iter().any(|unfinished| unfinished.id == id)
    }
}

/// Returns the order in which one store has started two snapshots, or `None` for different stores.
fn compare_generations(one: &Snapshot, other: &Snapshot) -> Option<Ordering> {
    let (one, other) = one.origin.as_ref().zip(other.origin.as_ref())?;
    (one.id.is_some() && one.id == other.id).then(|| one.generation.cmp(&other.generation))
}
