//! Keeps decrypted values out of stores that are named by a bare URL.
//!
//! A stack file without the layer `encrypt` is the way to ask for such a copy.

use futures_util::future::join_all;
use leasehold_composites::is_member;
use leasehold_core::{
    Error, Result, Store,
    safety::{Kind, Membership},
    store_url::StoreUrl,
};

use super::{Stack, source::Source};

/// Returns `true` if `stack` [decrypts](Store::decrypts).
///
/// It asks a server, and opens no other store.
pub async fn decrypts(stack: &Stack) -> bool {
    let members = stack.source.members();
    let has_followers = matches!(stack.kind(), Some(Kind::Mirror | Kind::Tiered));
    let mut is_decrypted = stack.has_own_encryption();
    for member in members.into_iter().take(if has_followers { 1 } else { usize::MAX }) {
        is_decrypted = is_decrypted || Box::pin(decrypts(member)).await;
    }
    let is_served = matches!(&stack.source, Source::Url(url) if StoreUrl(url).scheme() == Some("leasehold"));
    is_decrypted || is_served && Box::pin(stack.open_as_member()).await.is_ok_and(|it| it.store.decrypts())
}

/// Returns `true` if `to` is a bare URL, and would store the encrypted values of `from` decrypted.
pub async fn exposes(from: &Stack, to: &Stack) -> bool {
    is_bare(to) && decrypts(from).await && !decrypts(to).await
}

pub(super) fn is_bare(stack: &Stack) -> bool {
    stack.file.is_none() && stack.layers.is_empty() && stack.kind().is_none()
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
pub async fn exposing_members(stack: &Stack) -> Vec<usize> {
    let decrypting = join_all(stack.source.members().into_iter().map(decrypts)).await;
    exposing_among(stack, &decrypting)
}

/// Works like [`exposing_members`] if it is known which of the underlying stores are `decrypting`.
fn exposing_among(stack: &Stack, decrypting: &[bool]) -> Vec<usize> {
    let sources = match stack.kind() {
        _ if stack.has_own_encryption() => &[],
        None | Some(Kind::Route) => &[],
        Some(Kind::Mirror | Kind::Tiered | Kind::Migration) => &decrypting[..1],
        Some(_) => decrypting,
    };
    let members = stack.source.members();
    // A server that decrypts has a bare URL, too.
    (0..members.len())
        .filter(|index| sources.contains(&true) && is_bare(members[*index]) && !decrypting[*index])
        .collect()
}

/// Refuses to combine `stores` if one of them would start to receive decrypted values.
///
/// A store that has its role already continues, so that an upgrade stops no program.
pub(super) async fn check_new_members(stack: &Stack, stores: &[Store]) -> Result<()> {
    for index in exposing_among(stack, &Vec::from_iter(stores.iter().map(Store::decrypts))) {
        // Only partitions join an existing store by themselves. The others could delay the start.
        let can_join =
            stack.kind() == Some(Kind::Partitions) || matches!(is_member(&stores[0]).await, Ok(false));
        if can_join && matches!(Membership::read(&stores[index]).await, Ok(None)) {
            return Err(refuse_plain_text(stack.source.members()[index]));
        }
    }
    Ok(())
}
