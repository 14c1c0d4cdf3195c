//! Maintains the logs and the lock sessions in all namespaces of a store.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_coordination::membership::Members;
use leasehold_core::{
    Entry, Key, Result, Store,
    safety::{FOLDER, Membership},
};
use leasehold_log::Log;

use super::{
    report::{MaintainedPart, Task, Work},
    sessions::remove_abandoned,
};
use crate::{
    Context, Emit, Progress,
    contested::Contested,
    logs::{addresses::opener_with, found::FoundLogs},
    stores::standing::is_member,
};

/// On a store without ages, each group with a dead worker is observed for its time to live.
const MAX_CONCURRENT_GROUPS: usize = 16;

/// The things that one list of all keys has found.
#[derive(Default)]
struct Inventory {
    logs: FoundLogs,
    /// The namespaces that have sessions of locks.
    with_sessions: BTreeSet<String>,
    /// The prefixes that are underlying stores of other combined stores.
    foreign: Vec<String>,
    last_key: Option<Key>,
}

impl Inventory {
    async fn fill(&mut self, store: &Store, listed: &AtomicU64) -> Result<()> {
        let mut entries = store.list("").all().stream();
        while let Some(Entry { key, .. }) = entries.try_next().await? {
            self.logs.add(&key);
            self.with_sessions.extend(super::sessions::namespace_of(&key).map(str::to_owned));
            if let Some(prefix) = Membership::namespace_of(&key) {
                // The layers of that store can make its record unreadable.
                let is_current = is_member(&store.namespace(prefix)?).await.if_unknown(true);
                self.foreign.extend(is_current.then(|| format!("{prefix}/")));
            }
            listed.fetch_add(1, Relaxed);
            self.last_key = Some(key);
        }
        Ok(())
    }
}

pub(super) async fn run(
    cx: &Context,
    store: &Store,
    contested: &mut Contested,
    emit: Emit<'_, MaintainedPart>,
) {
    let (mut found, listed) = (Inventory::default(), AtomicU64::new(0));
    let progress = || Progress::Keys(listed.load(Relaxed), "keys searched for logs");
    if let Err(error) = cx.track(found.fill(store, &listed), progress).await {
        emit(Task::List.ended(None, Err(error)));
        // The list may have ended in a prefix before its record.
        let last = found.last_key.as_deref().unwrap_or_default();
        let folders = last.match_indices('/').map(|(slash, _)| last.split_at(slash + 1));
        let unfinished = folders.filter(|(_, rest)| *rest < FOLDER || rest.starts_with(FOLDER));
        found.foreign.extend(unfinished.map(|(folder, _)| folder.to_owned()));
    }
    // A write would bypass the combined store of such a prefix, which has its own timer.
    let is_own = |namespace: &str| !found.foreign.iter().any(|prefix| namespace.starts_with(prefix));
    found.logs.retain(is_own);
    found.with_sessions.retain(|namespace| is_own(namespace));
    let mut removed = 0;
    for namespace in &found.with_sessions {
        // A record that remains is harmless, and this stack may have no right to take locks.
        removed += remove_abandoned(cx, store, namespace).await.unwrap_or(0);
    }
    if removed > 0 {
        emit(Task::Locks.ended(None, Ok(Work::RemovedSessions(removed))));
    }
    let opener = opener_with(&cx.registry, cx.mode());
    for (name, log) in found.logs.open(store, &opener).await {
        let Ok(log) = log.map_err(|error| emit(Task::Log.ended(Some(name.clone()), Err(error)))) else {
            continue;
        };
        emit(Task::Log.ended(Some(name.clone()), compact_and_repair(cx, &log).await));
        if let Some(result) = scale(cx, &log).await.transpose() {
            emit(Task::Scaling.ended(Some(name.clone()), result));
        }
        if let Some(result) = repair_blocks(cx, &log, contested).await.transpose() {
            emit(Task::Blocks.ended(Some(name), result));
        }
    }
    let remove = async |group: String| (remove_workers(cx, store, &group).await, group);
    let mut groups = stream::iter(found.logs.groups).map(remove).buffered(MAX_CONCURRENT_GROUPS);
    while let Some((result, group)) = groups.next().await {
        if !matches!(result, Ok(0)) {
            emit(Task::Workers.ended(Some(group), result.map(Work::RemovedWorkers)));
        }
    }
}

async fn compact_and_repair(cx: &Context, log: &Log) -> Result<Work> {
    if cx.is_dry_run() {
        return Ok(Work::WouldCompact(log.status().await?.retention));
    }
    log.maintain().await.map(Work::Compacted)
}

/// Returns `None` if the log has no scaling rules, or if another process has just applied them.
async fn scale(cx: &Context, log: &Log) -> Result<Option<Work>> {
    let Some(plan) = log.plan_scaling().await? else { return Ok(None) };
    Ok((cx.is_dry_run() || plan.apply().await?).then(|| Work::Scaled(Box::new(plan))))
}

/// Returns `None` if the log has no block stores.
async fn repair_blocks(cx: &Context, log: &Log, contested: &mut Contested) -> Result<Option<Work>> {
    let Some(mut status) = log.block_status().await? else { return Ok(None) };
    contested.add_blocks(&status);
    if cx.is_dry_run() && status.unreadable.is_empty() && status.stores.iter().all(|it| it.problem.is_none())
    {
        return Ok(Some(Work::WouldRestoreBlocks(status.missing())));
    }
    // A repair reads all copies of all blocks, which is too much for each hour.
    if status.missing() > 0 && !cx.is_dry_run() {
        status = log.repair_blocks().await?.unwrap_or(status);
    }
    Ok(Some(Work::RestoredBlocks(status)))
}

/// Removes the long dead workers in the namespace `group`, and returns their number.
///
/// A worker that was only paused joins again.
async fn remove_workers(cx: &Context, store: &Store, group: &str) -> Result<u64> {
    let members = Members::observe(store.namespace(group)?).await?;
    let members = if cx.is_dry_run() { members } else { members.verify_ages() };
    let dead = members.long_dead().await?;
    if !cx.is_dry_run() {
        for worker in &dead {
            members.remove(worker.node.name()).await?;
        }
    }
    Ok(dead.len() as u64)
}
