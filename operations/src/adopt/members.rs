//! The steps of an adoption that visit the underlying stores one by one.

use leasehold_composites::{check_clone_ids, renew_clone_id};
use leasehold_core::{Error, Result, Store, safety::Refusal};
use leasehold_stack::{Stack, has_clone, members_in_use};

use crate::{
    Context, Mode,
    stores::{
        open::open_as_member,
        shape::{has_peers, inner_first},
        standing::{StoredRole, any_clone},
    },
};

/// Makes stores that belong to different clones open together. Returns `true` if there are any.
///
/// Unless `is_forced`, one of them must be a clone. Two originals can each be in use.
pub(super) async fn accept_mixed_clones(
    cx: &Context,
    stack: &Stack,
    is_forced: bool,
    mode: Mode,
) -> Result<bool> {
    let mut is_mixed = false;
    for combined in inner_first(stack) {
        let mut stores = Vec::new();
        for member in members_in_use(combined).await {
            stores.push(open_as_member(cx, member).await?);
        }
        match check_clone_ids(&stores).await {
            Err(error) if Refusal::of(&error) == Some(Refusal::Foreign) => {
                if !is_forced && !any_clone(combined).await.if_unknown(false) {
                    return Err(Error::invalid_input(
                        "the stores belong to different clones, and each may still be used with other ones, so nothing \
                         was changed; correct the URLs, or use the current stack file (only if a backup has replaced \
                         a lost store, add --force)",
                    ));
                }
                // The combined stores around this one do not open yet.
                if mode.is_dry_run() {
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
pub(super) async fn shared_stores(cx: &Context, stack: &Stack) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for combined in inner_first(stack) {
        for member in members_in_use(combined).await {
            if member.members().is_empty() && !has_clone(member).await? {
                names.push(open_as_member(cx, member).await?.to_string());
            }
        }
    }
    Ok(names)
}

/// Refuses an underlying store. Only its combined store can lock the previous original out of the
/// others.
pub(super) async fn refuse_underlying_store(cx: &Context, stack: &Stack, store: &Store) -> Result<()> {
    let below_layers = open_as_member(cx, &stack.below_all_layers()).await?;
    for store in [store, &below_layers] {
        // Only one of the two can read the record, if a layer such as `encrypt` is between them.
        let role = StoredRole::read_outermost(store).await;
        if let Some(member) = role.known()
            && (member.is_current() || member.is_replaced())
            && !role.is_trial().await.if_unknown(false)
        {
            return Err(Error::invalid_input(format!(
                "{store} is {member}, so nothing was changed; name the stack file that the programs use"
            )));
        }
    }
    Ok(())
}

/// Opens `stack` and its underlying stores at any depth.
///
/// A single cold store or replica needs no identity, so it is left out unless it counts as a clone.
pub(super) async fn own_stores(cx: &Context, stack: &Stack) -> Result<Vec<Store>> {
    let (mut stores, mut remaining) = (Vec::new(), vec![stack]);
    while let Some(stack) = remaining.pop() {
        stores.push(open_as_member(cx, stack).await?);
        for (index, member) in members_in_use(stack).await.into_iter().enumerate() {
            let is_follower = index > 0 && !has_peers(stack) && member.members().is_empty();
            remaining.extend((!is_follower || any_clone(member).await.if_unknown(false)).then_some(member));
        }
    }
    stores.reverse();
    Ok(stores)
}
