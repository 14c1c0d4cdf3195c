//! The steps that adoptions and the recoveries of mirrors, tiers and partitions share.

pub(crate) mod previous;
pub(crate) mod references;

use futures_util::TryStreamExt;
use leasehold_core::{
    Error, Result, Store,
    safety::{Frame, Identity, Role, SNAPSHOT_HISTORY},
};
use leasehold_stack::Stack;

use crate::{
    Context,
    stores::{
        open::open_as_member,
        roles::refuse_uncombined,
        shape::inner_first,
        standing::{StoredRole, is_clone, is_member},
    },
};

/// Checks that `adopt` or `detach` can change all stores of `stack`.
pub(crate) async fn check_can_change_owner(cx: &Context, stack: &Stack) -> Result<()> {
    // That layer would stop the operation halfway, after its steps in the underlying stores.
    if stack.is_read_only() {
        return Err(Error::invalid_input(
            "the stack has the layer read-only, so nothing was changed; use one without it",
        ));
    }
    refuse_empty(cx, stack).await?;
    refuse_uncombined(stack).await
}

/// Refuses a stack whose stores have no key at all. A mistyped prefix of a bucket looks like that.
pub(crate) async fn refuse_empty(cx: &Context, stack: &Stack) -> Result<()> {
    for single in inner_first(stack).into_iter().filter(|stack| stack.members().is_empty()) {
        // The command reports a store that fails when it needs that store.
        let Ok(store) = open_as_member(cx, &single.below_all_layers()).await else { return Ok(()) };
        if !matches!(store.list("").all().stream().try_next().await, Ok(None)) {
            return Ok(());
        }
    }
    Err(Error::invalid_input("the store has no keys, so nothing was changed; check its URL"))
}

/// Makes a recovered store the original, with a new series of snapshots.
///
/// The earlier snapshots can have the only copy of the values that the recovery has lost.
pub(crate) async fn adopt_recovered(store: &Store) -> Result<()> {
    // An underlying store is adopted with its combined store.
    let is_whole = !is_member(store).await.if_unknown(true);
    if is_whole && has_snapshots(store).await {
        store.delete(SNAPSHOT_HISTORY).await?;
    }
    if is_whole && is_clone(store).await.if_unknown(false) {
        Identity::adopt(store).await?;
    }
    Ok(())
}

/// Returns `true` if `store` has a series of snapshots, and the layers of its backup job.
async fn has_snapshots(store: &Store) -> bool {
    store.head(SNAPSHOT_HISTORY).await.is_ok_and(|record| record.is_some())
        && Frame::is_foreign(store, SNAPSHOT_HISTORY).await.is_ok_and(|is_foreign| !is_foreign)
}

/// Names the next step after a recovery of `store`, if it is part of another combined store.
pub(crate) async fn note_outer_store(cx: &Context, store: &Store) {
    let role = StoredRole::read(store).await;
    let Some(member) = role.known() else { return };
    let command = match member.role() {
        _ if !member.is_current() => return,
        Role::Primary | Role::Region(_) => {
            "mirror restore --help`, because its replicas can have more values"
        }
        Role::Replica(_) => {
            "maintain` with the outermost stack file; but if its primary is lost or outdated, first see `leasehold \
             mirror restore --help`"
        }
        _ => {
            "adopt --accept-older` with the outermost stack file; but if a mirror contains this store, see \
             `leasehold mirror restore --help`, because its replicas can have more values"
        }
    };
    cx.note(&format!("the store is {member}; continue with `leasehold {command}"));
}
