//! Finds the rollbacks of a store that the [stamps](crate::origin) in it have not shown.
//!
//! A read-only backup job can leave no stamps, and they remain if older files are copied over the
//! store. The evidence is a value that has changed, and has an earlier time than before, or a log
//! that ends earlier. A missing key is none, because it may have been deleted.

use std::{
    collections::{BTreeMap, HashMap},
    time::SystemTime,
};

use leasehold_core::{Metadata, Result, Store};

use crate::{Snapshot, histories::any_common_key, index::SavedValue, origin::Origin};

/// Returns the time of a value in microseconds since 1970, on the clock of its store.
pub(crate) fn write_time(listed: &Metadata) -> Option<u64> {
    listed.modified?.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_micros().try_into().ok()
}

/// Returns the id of the snapshot before `new`, if the store has lost writes that it contains.
///
/// The `earlier` snapshots must have ended before `new` has read a value.
pub(crate) async fn find_undone<'a>(
    repository: &Store,
    earlier: &[&'a Snapshot],
    new: &Snapshot,
) -> Result<Option<&'a str>> {
    let is_previous = |old: &&&Snapshot| {
        let is_same_store = (&old.source, old.source_id()) == (&new.source, new.source_id());
        is_same_store && old.values > 0 && old.is_complete() && !old.is_apart_from(new)
    };
    let Some(old) = earlier.iter().rfind(is_previous).filter(|_| new.values > 0) else { return Ok(None) };
    // The two may be of different stores with one name. Then, too, neither replaces the other.
    Ok(any_common_key(repository, old, new, has_gone_back).await?.then_some(&old.id))
}

/// Returns the id of each store's last `recovered` snapshot whose generation another one has, too.
///
/// The store has gone back together with the catalog, so the other snapshot could not notice that.
pub(crate) fn find_forks(all: &[Snapshot], recovered: &[Snapshot]) -> Vec<String> {
    let (mut seen, mut forks) = (HashMap::new(), BTreeMap::new());
    let is_lost = |it: &&Snapshot| it.is_complete() && recovered.iter().any(|other| other.id == it.id);
    for snapshot in all {
        if let Some(Origin { id: Some(id), generation, is_copy: false, .. }) = &snapshot.origin
            && let Some(earlier) = seen.insert((id, generation), snapshot)
            && let Some(lost) = [earlier, snapshot].into_iter().find(is_lost)
        {
            forks.insert(id, lost.id.clone());
        }
    }
    forks.into_values().collect()
}

/// Returns `true` if both numbers are known, and `new` is the lower one.
pub(crate) fn is_lower(new: Option<u64>, old: Option<u64>) -> bool {
    new.is_some() && new < old
}

fn has_gone_back(old: &SavedValue, new: &SavedValue) -> bool {
    // A value that has moved between underlying stores has the time of another clock.
    let is_older_value = old.crc64 != new.crc64 && is_lower(new.modified, old.modified);
    // A log that was created again has another version of its settings.
    is_older_value || old.version == new.version && is_lower(new.appended, old.appended)
}
