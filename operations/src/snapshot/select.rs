//! Finds the snapshot that an operation uses.

use leasehold_core::{Error, ErrorKind, Result};
use leasehold_snapshots::{RestoreChoice, SeriesList, Snapshot, SnapshotRepository};
use leasehold_stack::Stack;

use crate::{
    Context,
    text::{escape_control, rfc3339, shell_word},
};

/// The number of series that a message names. A volume that is copied for each run has many.
pub(super) const MAX_NAMED_SERIES: usize = 10;

/// Returns the finished snapshot whose id starts with `id`.
pub(super) async fn by_id(repository: &SnapshotRepository, id: &str) -> Result<Snapshot> {
    let mut snapshots = repository.finished().await?;
    let position = find_id(snapshots.iter().map(|snapshot| &*snapshot.id), id)?;
    Ok(snapshots.swap_remove(position))
}

/// Returns the series in `repository`, or only those whose newest snapshot has `name`.
pub(super) async fn read_series(repository: &SnapshotRepository, name: Option<&str>) -> Result<SeriesList> {
    let all = repository.series().await?.named(name);
    match name {
        Some(name) if all.snapshots().is_empty() => {
            Err(Error::conflict(format!("no series has the name {name:?}; see leasehold snapshot list")))
        }
        _ => Ok(all),
    }
}

/// Returns the snapshot that a restore into `store` uses, or an error that lists the candidates.
pub(super) async fn for_restore(
    cx: &Context,
    all: &SeriesList,
    store: &Stack,
    repository: &str,
) -> Result<Snapshot> {
    let choose = async { all.for_restore(Some(&store.open_existing().await?.store)).await };
    let RestoreChoice { snapshot, candidates, .. } = match choose.await {
        // The snapshot of another store could be chosen in its place.
        Err(error) if error.is_outage() || error.kind() == ErrorKind::Unexpected => return Err(error),
        Err(_) => all.for_restore(None).await?,
        Ok(choice) => choice,
    };
    let ask = |fact: &str, series: &SeriesList| {
        Error::invalid_input(format!(
            "{fact}, and the newest of each series are {}; add one to this command, as in `leasehold \
             snapshot restore {} SNAPSHOT`",
            describe(series),
            shell_word(repository)
        ))
    };
    let Some(snapshot) = snapshot else {
        newest_of_each(all)?;
        return Err(match candidates.snapshots().iter().any(Snapshot::is_complete) {
            true => ask("the repository has snapshots of several stores", &candidates),
            false => ask("the repository has no complete snapshot of this store", all),
        });
    };
    // A timer can have saved a new store before the restore into it.
    if snapshot.values == 0 && all.snapshots().iter().any(|other| other.values > 0) {
        return Err(ask(
            &format!("the newest complete snapshot {} is empty, but others are not", snapshot.id),
            all,
        ));
    }
    warn_of_newer(cx, &snapshot, &candidates);
    Ok(snapshot)
}

/// Returns the newest complete snapshot of `store`, or else that of each series.
pub(super) async fn for_verify(
    cx: &Context,
    all: SeriesList,
    store: Option<&Stack>,
    name: Option<&str>,
) -> Result<Vec<Snapshot>> {
    let own = async { all.of_store(&store?.open_existing().await.ok()?.store, name).await.ok() };
    let series = own.await.filter(|own| !own.snapshots().is_empty()).unwrap_or(all);
    let newest = newest_of_each(&series)?;
    newest.last().into_iter().for_each(|used| warn_of_newer(cx, used, &series));
    Ok(newest)
}

/// Names the newest complete snapshot of each series, or the newest one if none is complete.
fn describe(list: &SeriesList) -> String {
    let describe = |series: &Vec<&Snapshot>| {
        let it = series.iter().rfind(|it| it.is_complete()).or(series.last()).expect("no series is empty");
        let state = if it.is_complete() { "" } else { " (incomplete)" };
        format!("{} of {} from {}{state}", it.id, escape_control(&it.source), rfc3339(it.started))
    };
    let all = list.each();
    let mut named = Vec::from_iter(all.iter().rev().take(MAX_NAMED_SERIES).map(describe));
    named.extend(
        (all.len() > named.len()).then(|| "older ones that `leasehold snapshot list` shows".to_owned()),
    );
    named.join(", ")
}

/// Returns the newest complete snapshot of each series that has one. Fails if none has.
fn newest_of_each(list: &SeriesList) -> Result<Vec<Snapshot>> {
    let newest = |series: Vec<&Snapshot>| series.into_iter().rfind(|it| it.is_complete()).cloned();
    let newest = Vec::from_iter(list.each().into_iter().filter_map(newest));
    if newest.is_empty() {
        let next_step =
            if list.snapshots().is_empty() { "check its URL" } else { "see leasehold snapshot list" };
        return Err(Error::conflict(format!("the repository has no complete snapshot; {next_step}")));
    }
    Ok(newest)
}

fn warn_of_newer(cx: &Context, used: &Snapshot, list: &SeriesList) {
    if let Some(last) = list.snapshots().last().filter(|last| !last.is_complete()) {
        cx.warn(&format!("using snapshot {}, because the newer {} lacks {}", used.id, last.id, last.missing));
    }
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
