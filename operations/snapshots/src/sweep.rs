//! Deletes the data that no snapshot uses any more.
//!
//! It needs no lock, also beside processes that create snapshots. A new snapshot uses only the data
//! of its own attempts, and that of a complete snapshot, which cannot be deleted until it ends.

use std::{collections::HashSet, future::ready};

use futures_util::stream::TryStreamExt;
use leasehold_core::{Entry, Result, Store, job::MAX_CONCURRENT_KEYS};
use leasehold_formats::snapshots::{DATA, INDEXES};

use crate::{SnapshotProgress, catalog::Catalog, data::object_id, index::read_index};

/// The data that a [`Prune`](crate::Prune) has deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PruneStats {
    /// The number of deleted data objects. Each contains one or many values.
    pub objects: u64,
    /// The size of these objects in bytes.
    pub bytes: u64,
}

/// Deletes the data and the indexes that nothing in `catalog` uses.
///
/// The catalog must know all snapshots that have an index. That proves that nothing else uses them.
pub(crate) async fn sweep(
    store: &Store,
    catalog: &Catalog,
    is_dry_run: bool,
    progress: &SnapshotProgress,
) -> Result<PruneStats> {
    let mut used = HashSet::new();
    for snapshot in &catalog.snapshots {
        let mut values = read_index(store, snapshot);
        while let Some(value) = values.try_next().await? {
            used.extend(object_id(&value.data));
        }
    }
    let removable = catalog.removable();
    let deleted: HashSet<&str> = catalog.deleted.iter().map(|id| &**id).collect();
    let mut found = HashSet::new();
    let mut stats = PruneStats::default();
    let data = delete_all(store, is_dry_run, DATA, |id, entry| {
        found.insert(id.to_owned());
        let is_used = object_id(&entry.key).is_none_or(|id| used.contains(&id));
        let is_deleted = removable.contains(id) && !is_used;
        if is_deleted {
            stats.objects += 1;
            stats.bytes += entry.metadata.size;
            progress.add_values(1);
            progress.add_bytes(entry.metadata.size);
        }
        is_deleted
    });
    data.await?;
    let indexes = delete_all(store, is_dry_run, INDEXES, |id, _| {
        found.insert(id.to_owned());
        deleted.contains(id)
    });
    indexes.await?;
    if is_dry_run {
        return Ok(stats);
    }
    // A deleted snapshot is remembered until the lists have none of its objects. A process that
    // still creates it may have stored more of them.
    Catalog::change(store, |current| {
        let count = current.deleted.len();
        current.deleted.retain(|id| found.contains(id) || !deleted.contains(&**id));
        Ok(current.deleted.len() < count)
    })
    .await?;
    Ok(stats)
}

/// Deletes the objects below `folder` that `is_unused` selects by the id of their snapshot.
async fn delete_all(
    store: &Store,
    is_dry_run: bool,
    folder: &str,
    mut is_unused: impl FnMut(&str, &Entry) -> bool + Send,
) -> Result<()> {
    let unused = store.list(folder).stream().try_filter(|entry| {
        let id = entry.key.strip_prefix(folder).and_then(|key| key.split('/').next()).unwrap_or_default();
        ready(is_unused(id, entry) && !is_dry_run)
    });
    let delete = |entry: Entry| async move { store.delete(entry.key).await };
    unused.try_for_each_concurrent(MAX_CONCURRENT_KEYS, delete).await
}
