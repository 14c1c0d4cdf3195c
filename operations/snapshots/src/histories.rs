//! Sorts snapshots by the store from which they come. A name alone is no evidence.

use std::{collections::HashSet, future::ready};

use futures_util::stream::TryStreamExt;
use leasehold_core::{
    ErrorKind, Result, Store, pair_lists,
    safety::{Encoding, MissingKey},
};

use crate::{
    Snapshot,
    index::{SavedValue, part_key, read_damaged, read_index},
};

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

/// Returns the snapshots of each store, from the oldest to the newest.
///
/// The store with the newest snapshot is the last one.
pub(crate) async fn histories(store: &Store, snapshots: Vec<Snapshot>) -> Result<Vec<Vec<Snapshot>>> {
    // The newest snapshot comes first until all are sorted.
    let mut histories: Vec<Vec<Snapshot>> = Vec::new();
    let in_use_twice: HashSet<_> = snapshots.iter().filter_map(Snapshot::id_in_use_twice).collect();
    'snapshots: for snapshot in with_failures(store, snapshots).await?.into_iter().rev() {
        for history in &mut histories {
            let is_apart = snapshot.source_id().is_some_and(|id| in_use_twice.contains(id))
                && snapshot.is_of_a_copy() != history[0].is_of_a_copy();
            if !is_apart && precedes(store, &snapshot, history).await? {
                history.push(snapshot);
                continue 'snapshots;
            }
        }
        histories.push(vec![snapshot]);
    }
    histories.iter_mut().for_each(|history| history.reverse());
    histories.reverse();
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
