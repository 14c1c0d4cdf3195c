//! Finds the snapshot that an operation uses.

use leasehold_core::{Error, Result};
use leasehold_snapshots::{Histories, Snapshot, SnapshotRepository};
use leasehold_stack::Stack;

use crate::{Context, text::rfc3339};

/// Returns the finished snapshot whose id starts with `id`.
pub(super) async fn by_id(repository: &SnapshotRepository, id: &str) -> Result<Snapshot> {
    let mut snapshots = repository.finished().await?;
    let position = find_id(snapshots.iter().map(|snapshot| &*snapshot.id), id)?;
    Ok(snapshots.swap_remove(position))
}

/// Returns the newest complete snapshot of `store`, or else of the only store in the repository.
///
/// If the restore `overwrites` values, the same name does not show that two stores are one.
pub(super) async fn for_restore(
    cx: &Context,
    repository: &SnapshotRepository,
    store: &Stack,
    overwrites: bool,
) -> Result<Snapshot> {
    let all = repository.histories().await?;
    let own = own_part(&all, Some(store)).await;
    let histories = own.map_or_else(|| all.current_parts(), |own| vec![own]);
    let newest_of_each = newest_of_each(cx, &histories)?;
    let newest = newest_of_each.last().expect("there is a complete snapshot");
    let is_same = |other: &Snapshot| {
        other.id == newest.id
            || other.source_id().is_none()
                && !overwrites
                && other.source == newest.source
                && !other.is_apart_from(newest)
    };
    if !newest_of_each.iter().all(is_same) {
        let describe = |it: &Snapshot| format!("{} of {} from {}", it.id, it.source, rfc3339(it.started));
        return Err(Error::invalid_input(format!(
            "the repository has snapshots of several stores, and the newest of each are {}; name one",
            Vec::from_iter(newest_of_each.iter().map(describe)).join(", ")
        )));
    }
    if newest.values == 0 && histories.iter().copied().flatten().any(|snapshot| snapshot.values > 0) {
        return Err(Error::invalid_input(format!(
            "the newest complete snapshot {} is empty, and others are not; name one, as leasehold snapshot list \
             shows it",
            newest.id
        )));
    }
    if own.is_none() && histories.len() < all.parts().len() {
        cx.note("passed over the snapshots of a clone; to restore one of them, name it");
    }
    Ok(newest.clone())
}

/// Returns the newest complete snapshot of `store`, or else that of each store.
pub(super) async fn for_verify(
    cx: &Context,
    repository: &SnapshotRepository,
    store: Option<&Stack>,
) -> Result<Vec<Snapshot>> {
    let all = repository.histories().await?;
    match own_part(&all, store).await {
        Some(own) => newest_of_each(cx, &[own]),
        None => newest_of_each(cx, &Vec::from_iter(all.parts().iter().map(Vec::as_slice))),
    }
}

/// Returns the snapshots of `store`, if one of them is complete. A store that is lost has none.
async fn own_part<'a>(histories: &'a Histories, store: Option<&Stack>) -> Option<&'a [Snapshot]> {
    let store = store?.open_existing().await.ok()?.store;
    histories.part_of(&store).await.ok()?.filter(|part| part.iter().any(Snapshot::is_complete))
}

/// Returns the newest complete snapshot of each history that has one. Fails if none has.
fn newest_of_each(cx: &Context, histories: &[&[Snapshot]]) -> Result<Vec<Snapshot>> {
    let newest =
        Vec::from_iter(histories.iter().filter_map(|it| it.iter().rfind(|it| it.is_complete())).cloned());
    let (Some(used), Some(last)) = (newest.last(), histories.last().and_then(|history| history.last()))
    else {
        let next_step = if histories.is_empty() { "check its URL" } else { "see leasehold snapshot list" };
        return Err(Error::conflict(format!("the repository has no complete snapshot; {next_step}")));
    };
    if !last.is_complete() {
        cx.warn(&format!("using snapshot {}, because the newer {} lacks {}", used.id, last.id, last.missing));
    }
    Ok(newest)
}

/// Returns the position of the only id that starts with `start`.
pub(super) fn find_id<'a>(ids: impl Iterator<Item = &'a str>, start: &str) -> Result<usize> {
    if start.is_empty() {
        return Err(Error::invalid_input("the name of the snapshot is empty; see leasehold snapshot list"));
    }
    let found: Vec<usize> =
        ids.enumerate().filter(|(_, id)| id.starts_with(start)).map(|(at, _)| at).collect();
    match found[..] {
        [position] => Ok(position),
        [] => {
            let message = format!("there is no such snapshot: {start}; see leasehold snapshot list");
            Err(Error::conflict(message))
        }
        _ => Err(Error::invalid_input(format!(
            "{} snapshots start with {start}; use more digits",
            found.len()
        ))),
    }
}
