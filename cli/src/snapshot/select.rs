//! Finds the snapshot that a command uses.

use leasehold::snapshots::{Snapshot, SnapshotRepository};

use crate::{
    exit::{CliError, EXIT_NEGATIVE},
    output,
};

/// Returns the finished snapshot whose id starts with `id`, or else the newest complete one.
///
/// Without an id, all snapshots must be of one store. If the command `overwrites` values, the same
/// name is not enough for that.
pub(super) async fn find(
    repository: &SnapshotRepository,
    id: Option<&str>,
    overwrites: bool,
) -> Result<Snapshot, CliError> {
    if let Some(id) = id {
        let mut snapshots = repository.finished().await?;
        let position = find_id(snapshots.iter().map(|snapshot| &*snapshot.id), id)?;
        return Ok(snapshots.swap_remove(position));
    }
    let stores = repository.by_source().await?;
    let newest_of_each: Vec<&Snapshot> =
        stores.iter().filter_map(|store| store.iter().rfind(|snapshot| snapshot.is_complete())).collect();
    let all = repository.finished().await?;
    let Some(position) = all.iter().rposition(Snapshot::is_complete) else {
        let next_step = if all.is_empty() { "check its URL" } else { "see leasehold snapshot list" };
        return Err(CliError::new(
            EXIT_NEGATIVE,
            format!("the repository has no complete snapshot; {next_step}"),
        ));
    };
    let newest = &all[position];
    let is_alike = |other: &Snapshot| match other.source_id() {
        Some(id) => newest.source_id() == Some(id),
        None => !overwrites && other.source == newest.source,
    };
    let is_same =
        |other: &&Snapshot| other.id == newest.id || is_alike(other) && !other.is_apart_from(newest);
    if !newest_of_each.iter().all(is_same) {
        return Err(CliError::usage(
            "the repository has snapshots of several stores; name one, as leasehold snapshot list shows it",
        ));
    }
    if newest.values == 0 && all.iter().any(|snapshot| snapshot.values > 0) {
        return Err(CliError::usage(format!(
            "the newest complete snapshot {} is empty, and others are not; name one, as leasehold snapshot list \
             shows it",
            newest.id
        )));
    }
    if let Some(failed) = all[position + 1..].last() {
        output::print_error(&format!(
            "warning: using snapshot {}, because the newer {} lacks {}",
            newest.id, failed.id, failed.missing
        ));
    }
    Ok(newest.clone())
}

/// Returns the position of the only id that starts with `start`.
pub(super) fn find_id<'a>(ids: impl Iterator<Item = &'a str>, start: &str) -> Result<usize, CliError> {
    if start.is_empty() {
        return Err(CliError::usage("the name of the snapshot is empty; see leasehold snapshot list"));
    }
    let found: Vec<usize> =
        ids.enumerate().filter(|(_, id)| id.starts_with(start)).map(|(at, _)| at).collect();
    match found[..] {
        [position] => Ok(position),
        [] => {
            let message = format!("there is no such snapshot: {start}; see leasehold snapshot list");
            Err(CliError::new(EXIT_NEGATIVE, message))
        }
        _ => Err(CliError::usage(format!("{} snapshots start with {start}; use more digits", found.len()))),
    }
}
