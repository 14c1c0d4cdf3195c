//! Finds a store that has gone back in time, for commands that open no deletion guard.

use futures_util::future::{join_all, try_join_all};
use leasehold::{
    Error, Key, OpenStack, Result, Stack,
    layers::{MirrorOptions, is_member},
    safety::{Gate, Refusal, SNAPSHOT_CATALOG},
};

use crate::{adopt::inner_first, exit::CliError, health::is_in_future, output, routes};

/// Refuses a stack in which a store is older than another one has seen it. Writes nothing.
///
/// A command that rewrites, moves or saves the old values would make them look current.
pub(crate) async fn refuse(stack: &Stack) -> Result<(), CliError> {
    let Some(opened) = open(stack).await else { return Ok(()) };
    Box::pin(routes::check_ages(stack)).await.map_err(|error| CliError::usage(error.message))?;
    let mut ages = ages_of_leaders(&opened).await;
    ages.extend(join_all(opened.partitioned.iter().map(|partitioned| partitioned.check_age())).await);
    Ok(ages.into_iter().find(is_old).unwrap_or(Ok(()))?)
}

/// Works like [`refuse`], and also refuses a primary whose replica follows another one.
///
/// The mirror still works then, but a restore may have replaced this primary.
pub(crate) async fn refuse_old_or_replaced(stack: &Stack) -> Result<(), CliError> {
    Box::pin(refuse(stack)).await?;
    let Some(opened) = open(stack).await else { return Ok(()) };
    let ages = join_all(opened.mirrors.iter().map(|mirror| mirror.check_age())).await;
    let is_foreign = |error: &Error| Refusal::of(error) == Some(Refusal::Foreign);
    ages.into_iter().filter_map(Result::err).find(is_foreign).map_or(Ok(()), |error| Err(error.into()))
}

/// Refuses to move values while an underlying store is a mirror with an outdated primary.
///
/// Its replicas would not receive them, so a restore of that mirror would lose their only copies.
pub(crate) async fn refuse_inner_primaries(opened: &OpenStack) -> Result<()> {
    for mirror in &opened.mirrors {
        if is_member(mirror.store()).await.unwrap_or(false) {
            Some(mirror.check_age().await).filter(is_old).transpose()?;
        }
    }
    Ok(())
}

/// Returns `true` if another store of `repository` can have a later state.
pub(crate) async fn may_lack_snapshots(repository: &Stack) -> Result<bool> {
    let Some(opened) = open(repository).await else { return Ok(false) };
    if repository.members()[0].1.has_copy().await.unwrap_or(false) {
        // A clone can have any age, so its replicas must confirm it.
        let checks = opened.mirrors.iter().map(|mirror| mirror.check_has_writes_of(|_| true));
        if try_join_all(checks).await.is_err() {
            return Ok(true);
        }
    }
    Ok(Box::pin(refuse_old_or_replaced(repository)).await.is_err()
        || refuse_older_keys(repository, &opened, &[Key::new(SNAPSHOT_CATALOG)?]).await.is_err())
}

/// Refuses an outdated hot store, and a primary that was set back after its last sync.
///
/// A job that writes old values there would replace the later ones in the other stores.
pub(crate) async fn refuse_older_values(stack: &Stack) -> Result<()> {
    let Some(opened) = open(stack).await else { return Ok(()) };
    check_hot_stores(&opened).await?;
    for mirror in &opened.mirrors {
        // A primary that the deletion guard refuses changes no replica.
        if is_old(&mirror.check_age().await) {
            continue;
        }
        let synced = Box::pin(mirror.run_with(MirrorOptions::default().dry_run())).await.map(drop);
        if is_old(&synced) {
            return synced;
        }
    }
    Ok(())
}

/// Refuses a primary that lacks a value of a replica, before a job fills absent keys of `prefix`.
///
/// If the primary has lost the value, the older one of the job would replace its last copy.
pub(crate) async fn refuse_lost_values(stack: &Stack, prefix: &str) -> Result<(), CliError> {
    let Some(opened) = open(stack).await else { return Ok(()) };
    let prefix = stack.key_prefix() + prefix;
    for mirror in &opened.mirrors {
        if let Some(key) = Box::pin(mirror.find_only_in_replica(&prefix)).await? {
            return Err(CliError::usage(format!(
                "only a replica has {key:?}, whose value may be the newest one, so nothing was written; run \
                 `leasehold mirror run`, and if the primary has lost such keys, `leasehold mirror recover`"
            )));
        }
    }
    Ok(())
}

/// Refuses a primary with a damaged value that a replica has, before a job overwrites `prefix`.
///
/// The job would replace the last intact copy with an older value, and look like a repair.
pub(crate) async fn refuse_damaged_values(stack: &Stack, prefix: &str) -> Result<(), CliError> {
    let Some(opened) = open(stack).await else { return Ok(()) };
    let prefix = stack.key_prefix() + prefix;
    for mirror in &opened.mirrors {
        if let Some(key) = Box::pin(mirror.find_intact_only_in_replica(&prefix)).await? {
            return Err(CliError::usage(format!(
                "{key:?} is damaged, but a replica has an intact value that may be the newest one, so nothing was \
                 written; run `leasehold mirror verify --heal`, and check whether you still need a restore"
            )));
        }
    }
    Ok(())
}

/// Refuses an outdated hot store, in which a key with a later cold value looks absent.
pub(crate) async fn refuse_hot_store(stack: &Stack) -> Result<()> {
    let Some(opened) = open(stack).await else { return Ok(()) };
    check_hot_stores(&opened).await
}

async fn check_hot_stores(opened: &OpenStack) -> Result<()> {
    let ages = join_all(opened.tiered.iter().map(|tiered| tiered.check_age())).await;
    ages.into_iter().find(is_old).unwrap_or(Ok(()))
}

/// Refuses to accept an old copy on a machine whose clock has gone back with it.
///
/// The grace period of the later values would end as soon as the clock is set.
pub(crate) async fn refuse_old_clock(stack: &Stack) -> Result<(), CliError> {
    for (_, member) in inner_first(&stack.clone().without_writes()).into_iter().flat_map(Stack::members) {
        // The command itself reports a store that fails.
        if let Ok(OpenStack { store, .. }) = member.open_as_member().await
            && let Ok(Some(time)) = Gate::last_checkpoint(&store).await
            && is_in_future(time)
        {
            return Err(CliError::usage(format!(
                "{store} was last maintained at {}, which is ahead of this clock, so nothing was changed; set the \
                 clock (if it is right, run `leasehold adopt --accept-older --trust-clock`)",
                output::rfc3339(time)
            )));
        }
    }
    Ok(())
}

/// Makes [`refuse`] find each store with a part of the keys that goes back behind this moment.
///
/// Only one of them has the record that shows this to a repository. Ignores all errors, because a
/// backup job can be read-only.
pub(crate) async fn checkpoint_parts(opened: &OpenStack) {
    join_all(opened.partitioned.iter().map(|partitioned| partitioned.checkpoint())).await;
    join_all(opened.tiered.iter().map(|tiered| tiered.checkpoint_parts())).await;
    join_all(opened.mirrors.iter().map(|mirror| mirror.checkpoint_parts())).await;
}

/// Returns `true` if the check of an age has found an old copy, and has not only failed.
pub(crate) fn is_old(age: &Result<()>) -> bool {
    age.as_ref().is_err_and(|error| Refusal::of(error) == Some(Refusal::OldCopy))
}

/// Compares each hot store and each primary with the state that its other stores have seen.
pub(crate) async fn ages_of_leaders(opened: &OpenStack) -> Vec<Result<()>> {
    let mut ages = join_all(opened.tiered.iter().map(|tiered| tiered.check_age())).await;
    ages.extend(join_all(opened.mirrors.iter().map(|mirror| mirror.check_age())).await);
    ages
}

/// Refuses a primary that was set back after its last sync, before a job writes one of `keys`.
pub(crate) async fn refuse_older_keys(stack: &Stack, opened: &OpenStack, keys: &[Key]) -> Result<()> {
    let stored = |key: &Key| Key::from_stored(stack.key_prefix() + key.as_str());
    let keys = keys.iter().map(stored).collect::<Result<Vec<_>>>()?;
    try_join_all(opened.mirrors.iter().map(|mirror| mirror.check_age_of(&keys))).await.map(drop)
}

/// Opens a combined store without writes. Returns `None` for a single store, and for any error.
///
/// The command itself reports a store that fails, or belongs to another clone.
pub(crate) async fn open(stack: &Stack) -> Option<OpenStack> {
    stack.members().first()?;
    Box::pin(stack.clone().without_writes().open_as_member()).await.ok()
}
