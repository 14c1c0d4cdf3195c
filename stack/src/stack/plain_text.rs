//! Keeps decrypted values out of stores that are named by a bare URL.
//!
//! A stack file without the layer `encrypt` is the way to ask for such a copy.

use leasehold_composites::is_member;
use leasehold_core::{
    Error, Result, Store,
    safety::{Kind, Membership},
};

use super::Stack;

/// Returns `true` if `stack` returns values that are only stored encrypted.
///
/// An encrypted replica or cold store does not count, because its values come from a plain store.
pub fn decrypts(stack: &Stack) -> bool {
    let members = stack.source.members();
    let has_followers = matches!(stack.kind(), Some(Kind::Mirror | Kind::Tiered));
    stack.has_own_encryption()
        || members.into_iter().take(if has_followers { 1 } else { usize::MAX }).any(decrypts)
}

/// Returns `true` if `to` is a bare URL, and would store the encrypted values of `from` decrypted.
pub fn exposes(from: &Stack, to: &Stack) -> bool {
    decrypts(from) && to.file.is_none() && to.layers.is_empty() && to.kind().is_none()
}

/// Returns the error for a copy that [exposes] values in `to`.
pub fn refuse_plain_text(to: &Stack) -> Error {
    Error::invalid_input(format!(
        "the values are encrypted, but {} would receive them as plain text, so nothing was copied; name that \
         store through a stack file with the layer encrypt (or without it, to store plain text on purpose)",
        to.stores().join(", ")
    ))
}

/// Returns the indexes of the underlying stores in which `stack` [exposes] values of another one.
pub fn exposing_members(stack: &Stack) -> Vec<usize> {
    let members = stack.source.members();
    let sources = match stack.kind() {
        _ if stack.has_own_encryption() => &[],
        None | Some(Kind::Route) => &[],
        Some(Kind::Mirror | Kind::Tiered | Kind::Migration) => &members[..1],
        Some(_) => &members[..],
    };
    (0..members.len()).filter(|index| sources.iter().any(|from| exposes(from, members[*index]))).collect()
}

/// Refuses to combine `stores` if one of them would start to receive decrypted values.
///
/// A store that has its role already continues, so that an upgrade stops no program.
pub(super) async fn check_new_members(stack: &Stack, stores: &[Store]) -> Result<()> {
    for index in exposing_members(stack) {
        // Only partitions join an existing store by themselves. The others could delay the start.
        let can_join =
            stack.kind() == Some(Kind::Partitions) || matches!(is_member(&stores[0]).await, Ok(false));
        if can_join && matches!(Membership::read(&stores[index]).await, Ok(None)) {
            return Err(refuse_plain_text(stack.source.members()[index]));
        }
    }
    Ok(())
}
