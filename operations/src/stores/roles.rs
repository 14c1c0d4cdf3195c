//! Compares a stack with the roles that its stores have recorded.

use leasehold_composites::Mirror;
use leasehold_core::{
    Error, ErrorKind, Result, Store,
    safety::{Encoding, Identity, Kind, Role},
};
use leasehold_stack::{OpenStack, Stack, has_clone, key_hidden_by_partitions, keys_hidden_by_routes};

use super::{
    shape::inner_first,
    standing::{StoredRole, is_member, is_replaced, open_to_read},
    traces::is_used,
};
use crate::{Context, error::failed};

/// Refuses an underlying store of a combined store, for a command whose result is about the whole
/// store.
pub(crate) async fn refuse_member(stack: &Stack) -> Result<()> {
    let role = StoredRole::find(stack).await?;
    let problem = match role.known() {
        Some(member) if member.is_current() && !role.is_trial().await.if_unknown(false) => {
            format!("{member}, so only a part of a combined store; use the stack file of that store")
        }
        Some(member) if member.is_replaced() => {
            "the old store of a migration or of a change of routes; use the new store".to_owned()
        }
        _ => return role.membership.map(drop),
    };
    Err(Error::invalid_input(format!("{} is {problem}", role.store)))
}

/// Refuses a job that moves or deletes values below the layer `read-only`, which would not stop it.
pub fn refuse_read_only(cx: &Context, stack: &Stack) -> Result<()> {
    let is_bypassed = |inner: &&Stack| inner.is_read_only() && !inner.members().is_empty();
    if cx.is_dry_run() || !stack.is_read_only() && !inner_first(stack).iter().any(is_bypassed) {
        return Ok(());
    }
    Err(Error::invalid_input(
        "the stack file has the layer read-only, so nothing was changed; use that of the writers, or --dry-run",
    ))
}

/// Refuses to call a move of `old` complete, if programs may have used that store again.
pub(crate) async fn refuse_released(old: &Store) -> Result<()> {
    if !StoredRole::read_outermost(old).await.is(|it| *it.role() == Role::Released).if_unknown(false) {
        return Ok(());
    }
    Err(Error::invalid_input(format!(
        "{old} was released after its move, so the new store can lack its later writes, and nothing was copied; \
         to move it again, name a new, empty store"
    )))
}

/// Returns `true` if `stack`, which is open as `store`, has a store that still counts as a clone.
pub(crate) async fn counts_as_clone(stack: &Stack, store: &Store) -> Result<bool> {
    match has_clone(stack).await {
        // The caller does not need a replica that is down.
        Err(_) if !stack.members().is_empty() => Ok(Identity::is_clone(store).await?),
        result => result,
    }
}

/// Fails after many writes, if the store was replaced meanwhile. A handle reads its role only once.
pub(crate) async fn check_still_in_use(url: &str) -> Result<()> {
    if !is_replaced(&Stack::from_url(url)?).await.if_unknown(false) {
        return Ok(());
    }
    let message = "the store was migrated, so the new one may lack these writes; run the command again with the \
                   new store";
    Err(failed(message))
}

/// Returns the stack without its layers, if these hide the role and the identity of its store.
///
/// They are then the layers of a combined store, of which the stack names only one part.
pub(crate) async fn hidden_member(stack: &Stack) -> Option<Stack> {
    let below = stack.below_all_layers();
    let [above_layers, below_layers] =
        [open_to_read(stack.clone()).await.ok()?, open_to_read(below.clone()).await.ok()?];
    let is_hidden =
        Encoding::of(&above_layers).changes_records() && !Encoding::of(&below_layers).changes_records();
    (is_hidden && is_member(&below_layers).await.if_unknown(false)).then_some(below)
}

/// Refuses a stack that is not combined yet, if one of its stores has values. Writes nothing.
///
/// Such a stack looks like a new store, but its first use changes one that programs may use.
pub(crate) async fn refuse_uncombined(stack: &Stack) -> Result<()> {
    let stack = stack.clone().without_writes();
    let is_new =
        |error: Error| matches!(error.kind(), ErrorKind::StoreNotFound | ErrorKind::PermissionDenied);
    let mut remaining = stack.members();
    if remaining.is_empty() || !stack.open_existing().await.is_err_and(is_new) {
        return Ok(());
    }
    while let Some((_, member)) = remaining.pop() {
        let Ok(OpenStack { store, .. }) = member.open_as_member().await else {
            remaining.extend(member.members());
            continue;
        };
        if !is_member(&store).await.if_unknown(true) && is_used(&store).await? {
            return Err(Error::invalid_input(format!(
                "{store} has values, and is not combined with the other stores yet, so nothing was written; name a \
                 new store in its place, or, if all its programs use this stack file, run `leasehold init` first"
            )));
        }
    }
    Ok(())
}

/// Refuses a stack that names fewer replicas than one of its primaries has recorded.
///
/// A primary that fails is skipped.
pub(crate) async fn check_has_all_replicas(stack: &Stack) -> Result<()> {
    for stack in inner_first(stack).into_iter().rev() {
        if let (Some(Kind::Mirror | Kind::Regions), [(_, primary), replicas @ ..]) =
            (stack.kind(), &*stack.members())
            && let Ok(store) = open_to_read(Stack::clone(primary)).await
            && let Ok(Some(count)) = Mirror::recorded_replicas(&store).await
            && count > replicas.len()
        {
            return Err(Error::invalid_input(format!(
                "{store} has {count} replicas, but the stack file names only {}; use the current stack file (to \
                 remove a replica, see `leasehold mirror set-copies --help`)",
                replicas.len()
            )));
        }
    }
    Ok(())
}

/// Fails if a route or partitions hide keys, which a copy of the store lacks. Only warns with
/// `--skip-foreign`.
pub(crate) async fn check_hidden_keys(cx: &Context, stack: &Stack, skip_foreign: bool) -> Result<()> {
    // The route can be a replica that is down, and that the copy does not need.
    let (what, hidden) = match keys_hidden_by_routes(stack).await.unwrap_or_default().into_iter().next() {
        None => ("table of partitions", key_hidden_by_partitions(stack).await),
        hidden => ("route", hidden),
    };
    let Some((store, key)) = hidden else { return Ok(()) };
    let fact = format!("the {what} hides keys of {store}, such as {key:?}, so they are not copied");
    if skip_foreign {
        cx.warn(&fact);
        return Ok(());
    }
    let message = format!(
        "{fact}; move them from the URL of that store into the combined store, or add --skip-foreign if they are not needed"
    );
    Err(failed(message))
}
