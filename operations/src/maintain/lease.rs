//! The lease that lets one process at a time maintain a store.

use std::time::Duration;

use leasehold_coordination::{Lease, Leases, Node, Ttl};
use leasehold_core::{ErrorKind, Result, Store};
use leasehold_stack::Stack;

use crate::{
    node_name,
    stores::{shape::lasting_members, traces::MAINTENANCE_LEASE},
};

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

/// Requests the lease for `stack`, which is open as `store`. Waits only for an overdue holder.
pub(super) async fn acquire(stack: &Stack, store: &Store) -> Result<Turn> {
    let leases = match Leases::connect(place(stack, store).await?, Node::new(node_name::process())?).await {
        Err(error) if matches!(error.kind(), ErrorKind::Unsupported(_)) => return Ok(Turn::Unsupported),
        leases => leases?,
    };
    if let Some(lease) = leases.acquire(MAINTENANCE_LEASE).ttl(Ttl::new(TTL)?).try_now().await? {
        return Ok(Turn::Own(lease));
    }
    let view = leases.observe(MAINTENANCE_LEASE).await.ok().flatten();
    Ok(Turn::Taken(view.map_or_else(|| "another process".to_owned(), |view| view.holder.name().to_owned())))
}

/// Returns the store of the lease.
///
/// A combined store has it in its first underlying store, beside the records that no sync or run
/// copies or moves. The lease then does not depend on the replicas, and also works for regions
/// with multi-primary keys, which have no leases.
async fn place(stack: &Stack, store: &Store) -> Result<Store> {
    let Some(&(_, mut member)) = lasting_members(stack).first() else {
        return Ok(store.clone());
    };
    while let Some(&(_, inner)) = lasting_members(member).first() {
        member = inner;
    }
    member.open_as_member().await?.store.namespace(NAMESPACE)
}
