//! The steps of `adopt` and `detach` that visit the underlying stores of a stack one by one.

use futures_util::stream::TryStreamExt;
use leasehold::{
    Stack, Store,
    layers::{check_clone_ids, renew_clone_id},
    safety::Refusal,
};

use super::open;
use crate::exit::CliError;

/// Makes stores that belong to different clones open together. Returns `true` if there are any.
///
/// Unless `is_forced`, one of them must be a clone. Two originals can each be in use.
pub(super) async fn accept_mixed_clones(
    stack: &Stack,
    is_forced: bool,
    dry_run: bool,
) -> Result<bool, CliError> {
    let mut is_mixed = false;
    for combined in inner_first(stack) {
        let stores = open_members(combined).await?;
        match check_clone_ids(&stores).await {
            Err(error) if Refusal::of(&error) == Some(Refusal::Foreign) => {
                if !is_forced && !Box::pin(combined.has_copy()).await.unwrap_or(false) {
                    return Err(CliError::usage(
                        "the stores belong to different clones, and each may still be used with other ones, so nothing \
                         was changed; correct the URLs, or use the current stack file (only if a backup has replaced \
                         a lost store, add --force)",
                    ));
                }
                // The combined stores around this one do not open yet.
                if dry_run {
                    return Ok(true);
                }
                is_mixed |= renew_clone_id(&stores, true).await?;
            }
            checked => checked?,
        }
    }
    Ok(is_mixed)
}

/// Returns the names of the single stores in a combined `stack` that are not known to be clones.
pub(super) async fn shared_stores(stack: &Stack) -> Result<Vec<String>, CliError> {
    let mut names = Vec::new();
    for combined in inner_first(stack) {
        for member in combined.members_in_use().await {
            if member.members().is_empty() && !member.has_copy().await? {
                names.push(open(member).await?.to_string());
            }
        }
    }
    Ok(names)
}

/// Refuses a stack whose stores have no key at all. A mistyped prefix of a bucket looks like that.
pub(super) async fn refuse_empty(stack: &Stack) -> Result<(), CliError> {
    for single in inner_first(stack).into_iter().filter(|stack| stack.members().is_empty()) {
        // The command reports a store that fails when it needs that store.
        let Ok(store) = open(&single.below_all_layers()).await else { return Ok(()) };
        if !matches!(store.list("").stream().try_next().await, Ok(None)) {
            return Ok(());
        }
    }
    Err(CliError::usage("the store has no keys, so nothing was changed; check its URL"))
}

/// Returns `stack` and its underlying stacks at any depth, each after those that it combines.
pub(crate) fn inner_first(stack: &Stack) -> Vec<&Stack> {
    stack.members().into_iter().flat_map(|(_, member)| inner_first(member)).chain([stack]).collect()
}

async fn open_members(stack: &Stack) -> Result<Vec<Store>, CliError> {
    let mut stores = Vec::new();
    for member in stack.members_in_use().await {
        stores.push(open(member).await?);
    }
    Ok(stores)
}

/// Refuses the layer `read-only`, which would stop the command after its steps below that layer.
pub(super) fn refuse_read_only(stack: &Stack) -> Result<(), CliError> {
    if stack.is_read_only() {
        return Err(CliError::usage(
            "the stack has the layer read-only, so nothing was changed; use one without it",
        ));
    }
    Ok(())
}
