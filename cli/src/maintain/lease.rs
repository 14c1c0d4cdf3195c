//! The lease that lets one process at a time maintain a store.

use std::time::Duration;

use leasehold::{
    ErrorKind, Result, Stack, Store,
    coordination::{Lease, Leases, Node, Ttl},
};

use crate::node_name;

const NAME: &str = "leasehold-maintain";
/// The namespace of the lease in an underlying store of a combined store.
const NAMESPACE: &str = "_leasehold/maintenance";
/// Syncs and tier runs load the store, so a renewal can be slow.
const TTL: Duration = Duration::from_secs(60);

/// The result of a request for the lease.
pub(super) enum Turn {
    Own(Lease),
    /// The node with this name has the lease.
    Taken(String),
    /// The store lacks a capability that leases need.
    Unsupported,
}

/// Requests the lease for `stack`, which is open as `store`. Does not wait.
pub(super) async fn acquire(stack: &Stack, store: &Store) -> Result<Turn> {
    let leases = match Leases::connect(place(stack, store).await?, Node::new(node_name::process())?).await {
        Err(error) if matches!(error.kind(), ErrorKind::Unsupported(_)) => return Ok(Turn::Unsupported),
        leases => leases?,
    };
    if let Some(lease) = leases.acquire(NAME).ttl(Ttl::new(TTL)?).try_now().await? {
        return Ok(Turn::Own(lease));
    }
    let view = leases.observe(NAME).await.ok().flatten();
    Ok(Turn::Taken(view.map_or_else(|| "another process".to_owned(), |view| view.holder.name().to_owned())))
}

/// Returns `true` for the keys that [`acquire`] writes into a store that has no others.
pub(crate) fn is_own_record(key: &str) -> bool {
    key.strip_prefix("_locks/").is_some_and(|name| name == NAME || name.starts_with(".preflight/"))
}

/// Returns the store of the lease.
///
/// A combined store has it in its first underlying store, beside the records that no sync or run
/// copies or moves. The lease then does not depend on the replicas, and also works for regions,
/// which have no leases.
async fn place(stack: &Stack, store: &Store) -> Result<Store> {
    let Some(mut member) = first_member(stack) else {
        return Ok(store.clone());
    };
    while let Some(inner) = first_member(member) {
        member = inner;
    }
    member.open_as_member().await?.store.namespace(NAMESPACE)
}

fn first_member(stack: &Stack) -> Option<&Stack> {
    // The old store of a migration is removed at some time.
    stack.members().into_iter().find(|(role, _)| role != "old").map(|(_, member)| member)
}
