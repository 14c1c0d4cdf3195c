//! Sorts snapshots by the store from which they come. A name alone is no evidence.

use std::{collections::HashMap, future::ready, time::SystemTime};

use futures_util::stream::TryStreamExt;
use leasehold_core::{
    ErrorKind, Result, Store, pair_lists,
    safety::{Encoding, Identity, MissingKey},
};

use crate::{
    OwnSnapshots, Snapshot,
    index::{SavedValue, part_key, read_damaged, read_index},
    origin::read_record,
    parts::{original, parts},
    source::if_readable,
};

/// The finished snapshots of each store, returned by
/// [`SnapshotRepository::histories`](crate::SnapshotRepository::histories).
///
/// A store and its clones have one history. If they have taken turns in it, each has its own part.
#[derive(Clone, Debug)]
pub struct Histories {
    pub(crate) parts: Vec<Vec<Snapshot>>,
    /// The id of the newest snapshot in each part that has an original beside it.
    passed_over: Vec<String>,
    read_at: SystemTime,
}

impl Histories {
    pub(crate) async fn read(repository: &Store, snapshots: Vec<Snapshot>) -> Result<Self> {
        let order: HashMap<_, _> =
            snapshots.iter().map(|snapshot| snapshot.id.clone()).zip(0_usize..).collect();
        let read_at = repository.environment().clock.wall();
        let mut all = Self { parts: Vec::new(), passed_over: Vec::new(), read_at };
        for history in histories(repository, snapshots).await? {
            let mut parts = parts(history);
            parts.iter_mut().for_each(|part| part.sort_by_key(|snapshot| order[&snapshot.id]));
            if let Some(index) = original(&parts) {
                all.parts.push(parts.remove(index));
                all.passed_over.extend(parts.iter().filter_map(|part| Some(part.last()?.id.clone())));
            }
            all.parts.extend(parts);
        }
        all.parts.sort_by_key(|part| part.last().map(|newest| order[&newest.id]));
        Ok(all)
    }

    /// Returns all parts, each from its oldest snapshot on. The newest snapshot is in the last one.
    pub fn parts(&self) -> &[Vec<Snapshot>] {
        &self.parts
    }

    /// Returns the parts that a store without a history chooses from.
    ///
    /// Of one history, this is only the part of the original, if at most one snapshot of its other
    /// parts is newer.
    pub fn current_parts(&self) -> Vec<&[Snapshot]> {
        let is_current =
            |part: &&[Snapshot]| part.last().is_some_and(|it| !self.passed_over.contains(&it.id));
        self.parts.iter().map(Vec::as_slice).filter(is_current).collect()
    }

    /// Returns the part of `store`. Returns `None` if no snapshot [is of it](Snapshot::is_of).
    ///
    /// A clone that has not saved yet has the part of the store from which it was copied.
    ///
    /// # Errors
    /// The errors of [`Store::get`].
    pub async fn part_of(&self, store: &Store) -> Result<Option<&[Snapshot]>> {
        let Some(record) = read_record(store).await? else { return Ok(None) };
        let is_clone = if_readable(Identity::is_clone(store).await)?.unwrap_or(false);
        let evidence = |snapshot: &Snapshot| {
            let origin = snapshot.origin.as_ref().filter(|origin| origin.id.as_ref() == Some(&record.id))?;
            let is_own = record.descends_from(origin);
            let is_alike = is_own || origin.is_clone == is_clone;
            Some(Evidence {
                is_not_undone: !origin.is_undone,
                is_own,
                is_alike,
                generation: origin.generation,
            })
        };
        let rated =
            self.parts.iter().filter_map(|part| Some((part.iter().filter_map(evidence).max()?, part)));
        Ok(rated.max_by_key(|(evidence, _)| *evidence).map(|(_, part)| part.as_slice()))
    }

    /// Works like [`part_of`](Self::part_of), but separates the newer snapshots of the clones of
    /// `store`. Use it to choose the snapshot for a restore.
    ///
    /// # Errors
    /// The errors of [`Store::get`].
    pub async fn of_store(&self, store: &Store) -> Result<Option<OwnSnapshots>> {
        let Some(part) = self.part_of(store).await? else { return Ok(None) };
        let Some(record) = read_record(store).await? else { return Ok(None) };
        let is_clone = if_readable(Identity::is_clone(store).await)?.unwrap_or(false);
        let own = record.instance_of(store, is_clone);
        Ok(Some(OwnSnapshots::new(part, &self.with_id(Some(&record.id)), own, self.read_at)))
    }

    /// Returns the newest complete snapshot of the store from which that of `snapshot` was copied.
    /// Returns `None` if there is none.
    pub fn newest_of_parent(&self, snapshot: &Snapshot) -> Option<&Snapshot> {
        let parent = snapshot.instance()?.parent?;
        let is_of_parent =
            |it: &&Snapshot| it.is_complete() && it.instance().is_some_and(|it| it.id == parent);
        self.with_id(snapshot.source_id()).into_iter().rfind(is_of_parent)
    }

    /// Returns the snapshots of all parts of the history `id`.
    pub(crate) fn with_id(&self, id: Option<&str>) -> Vec<&Snapshot> {
        self.parts.iter().flatten().filter(|snapshot| snapshot.source_id() == id).collect()
    }
}

/// The reasons to take a snapshot for one of a store. An earlier field outweighs the later ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Evidence {
    is_not_undone: bool,
    /// The store, or one that it was copied from, has saved the snapshot.
    is_own: bool,
    /// The snapshot is its own, or both are clones, or both are originals.
    is_alike: bool,
    generation: u64,
}

/// Adds the failures that the catalog does not have: a missing key, and those of format 1.
pub(crate) async fn with_failures(store: &Store, mut snapshots: Vec<Snapshot>) -> Result<Vec<Snapshot>> {
    let encoding = Encoding::of(store);
    for snapshot in &mut snapshots {
        if encoding.encrypts()
            && snapshot.encodings().is_none_or(|saved| saved.repository != encoding)
            && let Err(error) = store.head(part_key(&snapshot.id, 0)).await
            && let Some(key) = MissingKey::of(&error)
        {
            snapshot.missing.encryption_key = Some(key.into());
        } else if snapshot.origin.is_none()
            && let Some(damaged) = read_damaged(store, snapshot).await?
        {
            damaged.add_to(&mut snapshot.missing);
        }
    }
    Ok(snapshots)
}

/// Returns the snapshots of each store with its clones, from the oldest to the newest.
async fn histories(store: &Store, snapshots: Vec<Snapshot>) -> Result<Vec<Vec<Snapshot>>> {
    // The newest snapshot comes first until all are sorted.
    let mut histories: Vec<Vec<Snapshot>> = Vec::new();
    'snapshots: for snapshot in with_failures(store, snapshots).await?.into_iter().rev() {
        for history in &mut histories {
            if precedes(store, &snapshot, history).await? {
                history.push(snapshot);
                continue 'snapshots;
            }
        }
        histories.push(vec![snapshot]);
    }
    histories.iter_mut().for_each(|history| history.reverse());
    Ok(histories)
}

/// Returns `true` if `snapshot` is of the same store as the `newer` ones.
async fn precedes(store: &Store, snapshot: &Snapshot, newer: &[Snapshot]) -> Result<bool> {
    if let Some(id) = snapshot.source_id() {
        if newer.iter().any(|newer| newer.source_id() == Some(id) && !newer.is_undone()) {
            return Ok(!snapshot.is_undone());
        }
        // A read-only clone gives its snapshots no identity, but it did in 0.1.1.
        if !snapshot.is_of_a_copy() || newer[0].source_id().is_some() {
            return Ok(false);
        }
    }
    if newer.iter().any(|newer| newer.is_apart_from(snapshot)) {
        return Ok(false);
    }
    let is_named = |snapshot: &Snapshot| snapshot.origin.as_ref().is_some_and(|origin| origin.is_named);
    let mut same_name = newer.iter().rev().filter(|newer| newer.source == snapshot.source);
    if snapshot.values == 0 || is_named(snapshot) && same_name.clone().any(is_named) {
        return Ok(same_name.next().is_some());
    }
    match same_name.find(|newer| newer.values > 0) {
        Some(next) => share_a_write(store, snapshot, next).await,
        None => Ok(false),
    }
}

/// Returns `true` if a key has the same version and content in both snapshots.
async fn share_a_write(store: &Store, old: &Snapshot, new: &Snapshot) -> Result<bool> {
    let is_same = |old: &SavedValue, new: &SavedValue| {
        let has_other_time = old.stamp.zip(new.stamp).is_some_and(|(old, new)| old != new);
        old.version == new.version && old.crc64 == new.crc64 && !has_other_time
    };
    let pairs = pair_lists(read_index(store, old), read_index(store, new));
    match pairs.try_any(|(old, new)| ready(old.zip(new).is_some_and(|(old, new)| is_same(&old, &new)))).await
    {
        Err(error) if error.kind() == ErrorKind::Corrupt || MissingKey::of(&error).is_some() => Ok(false),
        result => result,
    }
}
