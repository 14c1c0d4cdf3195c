//! Compares a stack with the roles that its stores have recorded.

use leasehold_composites::{Mirror, is_member};
use leasehold_core::{
    Error, ErrorKind, Result, Store,
    safety::{Encoding, Identity, Kind, Membership, Role, find_record},
};
use leasehold_stack::{OpenStack, Stack, has_clone, key_hidden_by_partitions, keys_hidden_by_routes};
use serde_json::Value;

use super::{shape::inner_first, traces::is_used};
use crate::{Context, error::failed};

/// Refuses an underlying store of a combined store, for a command whose result is about the whole
/// store.
pub(crate) async fn refuse_member(stack: &Stack) -> Result<()> {
    let (store, membership) = find_membership(stack).await?;
    let problem = match membership {
        Some(member) if member.is_current() && !is_trial(&store).await => {
            format!("{member}, so only a part of a combined store; use the stack file of that store")
        }
        Some(member) if member.is_replaced() => {
            "the old store of a migration or of a change of routes; use the new store".to_owned()
        }
        _ => return Ok(()),
    };
    Err(Error::invalid_input(format!("{store} is {problem}")))
}

/// Returns `true` for the old store of a migration or of a change of routes, after its release.
async fn is_released(store: &Store) -> bool {
    Membership::read_outermost(store).await.is_ok_and(|it| it.is_some_and(|it| *it.role() == Role::Released))
}

/// Refuses to call a move of `old` complete, if programs may have used that store again.
pub(crate) async fn refuse_released(old: &Store) -> Result<()> {
    if !is_released(old).await {
        return Ok(());
    }
    Err(Error::invalid_input(format!(
        "{old} was released after its move, so the new store can lack its later writes, and nothing was copied; \
         to move it again, name a new, empty store"
    )))
}

/// Returns `true` if `stack`, which is open as `store`, has a store that still counts as a clone.
pub(crate) async fn is_clone(stack: &Stack, store: &Store) -> Result<bool> {
    match has_clone(stack).await {
        // The caller does not need a replica that is down.
        Err(_) if !stack.members().is_empty() => Ok(Identity::is_clone(store).await?),
        result => result,
    }
}

/// Returns `true` for the finished result of a read-only `mirror restore`.
pub(crate) async fn is_trial(store: &Store) -> bool {
    let Ok(Some(record)) = find_record(store, "restore").await.1 else { return false };
    record.json::<Value>().await.is_ok_and(|record| record["is_filled"] == true)
        && Membership::read_outermost(store)
            .await
            .is_ok_and(|it| it.is_some_and(|it| *it.role() == Role::Home))
}

/// Returns `true` for the old store of a migration or of a change of routes.
pub(crate) async fn is_replaced(stack: &Stack) -> bool {
    matches!(find_membership(stack).await, Ok((_, Some(member))) if member.is_replaced())
}

/// Fails after many writes, if the store was replaced meanwhile. A handle reads its role only once.
pub(crate) async fn check_still_in_use(url: &str) -> Result<()> {
    if !is_replaced(&Stack::from_url(url)?).await {
        return Ok(());
    }
    let message = "the store was migrated, so the new one may lack these writes; run the command again with the \
                   new store";
    Err(failed(message))
}

/// Returns the membership of a stack, or of its store below the layers, with the store that has it.
pub(crate) async fn find_membership(stack: &Stack) -> Result<(Store, Option<Membership>)> {
    let store = open_to_read(stack.clone()).await?;
    let own = Membership::read_outermost(&store).await;
    // A namespace hides the record of the store below it, and `encrypt` cannot read that record.
    if own.is_err() || matches!(own, Ok(None)) && !stack.key_prefix().is_empty() {
        let below = open_to_read(stack.below_all_layers()).await?;
        if let Ok(Some(membership)) = Membership::read_outermost(&below).await {
            return Ok((below, Some(membership)));
        }
    }
    Ok((store, own?))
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
    (is_hidden && Membership::read(&below_layers).await.ok()??.is_current()).then_some(below)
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
        if is_member(&store).await.is_ok_and(|is_member| !is_member) && is_used(&store).await? {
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

async fn open_to_read(stack: Stack) -> Result<Store> {
    Ok(stack.without_writes().open_as_member().await?.store)
}
