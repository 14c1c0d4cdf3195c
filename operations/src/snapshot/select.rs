//! Finds the snapshot that an operation uses.

use leasehold_core::{Error, Result};
use leasehold_snapshots::{Snapshot, SnapshotRepository};
use leasehold_stack::Stack;

use crate::Context;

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
    let mut histories = candidates(repository, Some(store)).await?;
    let all = histories.clone();
    histories.retain(|history| !history.iter().any(|it| it.is_of_a_copy() && has_twin(&all, it)));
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
        return Err(Error::invalid_input(
            "the repository has snapshots of several stores; name one, as leasehold snapshot list shows it",
        ));
    }
    if newest.values == 0 && histories.iter().flatten().any(|snapshot| snapshot.values > 0) {
        return Err(Error::invalid_input(format!(
            "the newest complete snapshot {} is empty, and others are not; name one, as leasehold snapshot list \
             shows it",
            newest.id
        )));
    }
    if histories.len() < all.len() {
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
    newest_of_each(cx, &candidates(repository, store).await?)
}

/// Returns `true` if `snapshot` has the identity of two histories: of a store, and of its clone.
pub(crate) fn has_twin(histories: &[Vec<Snapshot>], snapshot: &Snapshot) -> bool {
    let is_twin = |other: &Snapshot| {
        other.source_id().is_some_and(|id| Some(id) == snapshot.source_id())
            && other.is_of_a_copy() != snapshot.is_of_a_copy()
    };
    histories.iter().any(|history| !history.contains(snapshot) && history.iter().any(is_twin))
}

/// Returns the histories with the identity of `store`, or all if it has none in the repository.
async fn candidates(repository: &SnapshotRepository, store: Option<&Stack>) -> Result<Vec<Vec<Snapshot>>> {
    let (histories, mut own) = (repository.by_source().await?, Vec::new());
    // A store that is lost has no history.
    if let Some(stack) = store
        && let Ok(opened) = stack.open_existing().await
    {
        for history in &histories {
            if let Some(snapshot) = history.iter().rfind(|snapshot| snapshot.source_id().is_some())
                && snapshot.is_of(&opened.store).await.unwrap_or(false)
            {
                own.push(history.clone());
            }
        }
    }
    Ok(if own.iter().flatten().any(Snapshot::is_complete) { own } else { histories })
}

/// Returns the newest complete snapshot of each history that has one. Fails if none has.
fn newest_of_each(cx: &Context, histories: &[Vec<Snapshot>]) -> Result<Vec<Snapshot>> {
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
