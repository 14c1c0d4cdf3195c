//! The parts of `maintain` for the logs in all namespaces: compaction, blocks and dead workers.

use std::{cell::Cell, collections::BTreeSet};

use futures_util::TryStreamExt;
use leasehold::{
    OpenStack, Store,
    coordination::membership::{MemberState, MemberView, Members},
    log::Log,
    safety::Membership,
};
use serde_json::json;

use super::{Printer, sessions};
use crate::{
    contested::Contested,
    exit::CliError,
    log::{self, FoundLogs},
    output,
    pass_report::PassReport,
    progress::Progress,
};

/// The silence after which a worker is removed, in times to live. Running workers do the same.
const LONG_DEAD: u32 = 10;

pub(super) async fn run(
    opened: &OpenStack,
    is_dry_run: bool,
    printer: &mut Printer,
    contested: &mut Contested,
) -> Result<(), CliError> {
    let store = &opened.store;
    let (mut found, mut inner, keys) = (FoundLogs::default(), Vec::new(), Cell::new(0));
    let mut with_sessions = BTreeSet::new();
    let list = async {
        let mut entries = store.list("").stream();
        while let Some(entry) = entries.try_next().await? {
            found.add(&entry.key);
            with_sessions.extend(sessions::namespace_of(&entry.key).map(str::to_owned));
            if let Some(prefix) = Membership::namespace_of(&entry.key) {
                // The layers of that store can make its record unreadable.
                let member = Membership::read(&store.namespace(prefix)?).await;
                let is_current = member.map_or(true, |member| member.is_some_and(|it| it.is_current()));
                inner.extend(is_current.then(|| format!("{prefix}/")));
            }
            keys.set(keys.get() + 1);
        }
        Ok::<_, CliError>(())
    };
    if let Err(error) = Progress::of_keys("keys searched for logs").follow(list, || keys.get()).await {
        printer.part("list", None, Err(error))?;
    }
    // A write would bypass the combined store of such a prefix, which has its own timer.
    let is_own = |namespace: &str| !inner.iter().any(|prefix| namespace.starts_with(prefix));
    found.retain(is_own);
    with_sessions.retain(|namespace| is_own(namespace));
    Box::pin(sessions::run(store, &with_sessions, is_dry_run, printer)).await?;
    let opener = if is_dry_run { log::opener_without_writes() } else { log::opener() };
    for (name, opened) in found.open(store, &opener).await {
        let log = match opened {
            Ok(log) => log,
            Err(error) => {
                printer.part("log", Some(&name), Err(error.into()))?;
                continue;
            }
        };
        printer.part("log", Some(&name), Box::pin(compact(&log, is_dry_run)).await)?;
        if let Some(result) = Box::pin(repair_blocks(&log, is_dry_run, contested)).await.transpose() {
            printer.part("blocks", Some(&name), result)?;
        }
    }
    for group in &found.groups {
        if let Some(result) = Box::pin(remove_workers(store, group, is_dry_run)).await.transpose() {
            printer.part("workers", Some(group), result)?;
        }
    }
    Ok(())
}

async fn compact(log: &Log, is_dry_run: bool) -> Result<PassReport, CliError> {
    if is_dry_run {
        let retention = log::describe_retention(log.status().await?.retention);
        return Ok(PassReport::new(format!("would compact, and keep {retention}"), json!({})));
    }
    let report = log::compact(log).await?;
    log.repair().await?;
    Ok(report)
}

/// Returns `None` if the log has no block stores.
async fn repair_blocks(
    log: &Log,
    is_dry_run: bool,
    contested: &mut Contested,
) -> Result<Option<PassReport>, CliError> {
    let Some(mut status) = log.block_status().await? else { return Ok(None) };
    contested.add_blocks(&status);
    let copies = |count| output::count(count, "copy", "copies");
    if is_dry_run && status.unreadable.is_empty() && status.stores.iter().all(|it| it.problem.is_none()) {
        let line = format!("would restore {}", copies(status.missing()));
        return Ok(Some(PassReport::new(line, json!({"restored": status.missing()}))));
    }
    // A repair reads all copies of all blocks, which is too much for each hour.
    if status.missing() > 0 && !is_dry_run {
        status = log.repair_blocks().await?.unwrap_or(status);
    }
    let line = format!("restored {}", copies(status.restored));
    let report = PassReport::new(line, json!({"restored": status.restored}));
    Ok(Some(PassReport { problems: log::block_problems(&status), ..report }))
}

/// Removes the long dead workers in the namespace `group`. Returns `None` if it has none.
///
/// A worker that was only paused joins again.
async fn remove_workers(
    store: &Store,
    group: &str,
    is_dry_run: bool,
) -> Result<Option<PassReport>, CliError> {
    let members = Members::observe(store.namespace(group)?).await?;
    let members = if is_dry_run { members } else { members.verify_ages() };
    let is_long_dead =
        |it: &MemberView| it.state == MemberState::Dead && it.silent >= it.ttl.get() * LONG_DEAD;
    let dead: Vec<_> = members.list().await?.members.into_iter().filter(is_long_dead).collect();
    if !is_dry_run {
        for worker in &dead {
            members.remove(worker.node.name()).await?;
        }
    }
    let removed = if is_dry_run { "would remove" } else { "removed" };
    let line = format!("{removed} {}", output::count(dead.len() as u64, "dead worker", "dead workers"));
    Ok((!dead.is_empty()).then(|| PassReport::new(line, json!({"removed": dead.len()}))))
}
