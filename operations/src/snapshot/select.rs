//! Finds the snapshot that an operation uses.

use leasehold_core::{Error, ErrorKind, Result};
use leasehold_snapshots::{Histories, OwnSnapshots, Snapshot, SnapshotRepository};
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
    let own = match own_snapshots(&all, store).await {
        // The snapshot of another store could be chosen in its place.
        Err(error) if error.is_outage() || error.kind() == ErrorKind::Unexpected => {
            return Err(error);
        }
        own => own.unwrap_or(None),
    };
    let histories = own.as_ref().map_or_else(|| all.current_parts(), |own| vec![&own.part]);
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
        // A part ends with the newest clone, which hides the store that it was copied from.
        let clone = newest_of_each.iter().rfind(|it| it.is_of_a_copy());
        let parent = clone.and_then(|it| all.newest_of_parent(it)).filter(|it| !newest_of_each.contains(it));
        return Err(Error::invalid_input(format!(
            "the repository has snapshots of several stores, and the newest of each are {}; name one",
            describe(parent.into_iter().chain(&newest_of_each))
        )));
    }
    if let Some(OwnSnapshots { of_clones, may_have_moved: true, .. }) = &own {
        return Err(Error::invalid_input(format!(
            "the store may have moved, because only its clones have saved since its snapshot {}, last {}; name one",
            describe([newest]),
            describe(of_clones.iter().rev().take(2))
        )));
    }
    own.iter().for_each(|own| note_clone(cx, own));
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
    if let Some(store) = store
        && let Ok(Some(own)) = own_snapshots(&all, store).await
    {
        note_clone(cx, &own);
        return newest_of_each(cx, &[&own.to_check()]);
    }
    newest_of_each(cx, &Vec::from_iter(all.parts().iter().map(Vec::as_slice)))
}

/// Returns the snapshots of `store`, if one of them is complete.
async fn own_snapshots(histories: &Histories, store: &Stack) -> Result<Option<OwnSnapshots>> {
    let own = histories.of_store(&store.open_existing().await?.store).await?;
    Ok(own.filter(|own| own.part.iter().any(Snapshot::is_complete)))
}

/// Returns a sentence about the newer snapshot of a clone, if one does not count.
pub(crate) fn passed_over(own: &OwnSnapshots) -> Option<String> {
    let newest = own.of_clones.last().filter(|_| !own.may_have_moved)?;
    Some(format!("passed over the newer snapshot {}, which is of a clone", describe([newest])))
}

fn note_clone(cx: &Context, own: &OwnSnapshots) {
    passed_over(own).iter().for_each(|note| cx.note(note));
}

fn describe<'a>(snapshots: impl IntoIterator<Item = &'a Snapshot>) -> String {
    let describe = |it: &Snapshot| format!("{} of {} from {}", it.id, it.source, rfc3339(it.started));
    Vec::from_iter(snapshots.into_iter().map(describe)).join(", ")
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
