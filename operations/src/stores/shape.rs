//! Answers questions about a stack from its file alone.

use leasehold_core::{safety::Kind, store_url::StoreUrl};
use leasehold_stack::Stack;

/// The part of a stack that a command cannot see if it [has a server](has_server).
pub(crate) const BEHIND_SERVER: &str = "\
the encryption, replicas and tiers behind a server; if it has any, also run this command with its \
stack file and the layers of its clients";

/// Returns `true` if `stack` has a store on a server, whose own stores and layers are unknown.
pub(crate) fn has_server(stack: &Stack) -> bool {
    stack.stores().into_iter().any(|url| StoreUrl(url).scheme() == Some("leasehold"))
}

/// Returns `stack` and its underlying stacks at any depth, each after those that it combines.
pub(crate) fn inner_first(stack: &Stack) -> Vec<&Stack> {
    stack.members().into_iter().flat_map(|(_, member)| inner_first(member)).chain([stack]).collect()
}

/// Returns the underlying stores with their roles, without the old store of a migration.
///
/// An operator deletes that store at some time.
pub(crate) fn lasting_members(stack: &Stack) -> Vec<(String, &Stack)> {
    stack.members().split_off(usize::from(stack.kind() == Some(Kind::Migration)))
}

/// Returns `true` if `stack`, or one of its underlying stores, has no single store with all keys.
pub(crate) fn divides_keys(stack: &Stack) -> bool {
    inner_first(stack)
        .iter()
        .any(|it| matches!(it.kind(), Some(Kind::Route | Kind::Partitions | Kind::Regions)))
}

/// Returns `true` if programs write to other underlying stores than the first one.
pub(crate) fn has_peers(stack: &Stack) -> bool {
    stack.kind().is_some() && !has_followers(stack)
}

/// Returns `true` if all underlying stores follow the first one, as replicas and cold stores do.
pub(crate) fn has_followers(stack: &Stack) -> bool {
    matches!(stack.kind(), Some(Kind::Mirror | Kind::Tiered))
}
