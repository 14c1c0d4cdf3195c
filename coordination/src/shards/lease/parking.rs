//! Parked shards, which have an owner and need no renewals.
//!
//! To park a shard, a node releases its lease and still counts it as a part of its share. The
//! record names the last holder, so the other nodes leave the shard alone while that node is alive.
//! This only saves moves. Any node may acquire the lease, and work always needs it.

use std::{collections::HashMap, sync::Weak};

use futures_util::{StreamExt, future::BoxFuture, stream};

use super::{MAX_CONCURRENT_READS, balancer::Balancer};
use crate::{
    LeaseState, Leases, Node, Token, Ttl,
    shards::{events::ShardEvent, guard::lease_name, shard::ShardId},
};

/// Acquires a parked shard again after `work`. Returns earlier if another node has acquired it.
pub(super) async fn resume_after(
    work: BoxFuture<'_, ()>,
    balancer: &Weak<Balancer>,
    shard: ShardId,
    token: Token,
) {
    let Some((leases, ttl)) = balancer.upgrade().map(|it| (it.leases.clone(), it.ttl)) else { return };
    tokio::select! {
        biased;
        () = work => {}
        () = Box::pin(taken(&leases, ttl, shard, token)) => return,
    }
    // Without a lease, the next round of the balancer replaces the shard, or reports the error.
    if let Ok(Some(lease)) = leases.acquire(lease_name(shard)).ttl(ttl).try_now().await
        && let Some(balancer) = balancer.upgrade()
    {
        balancer.events.push(ShardEvent::Assigned(balancer.add_shard(shard, lease, false)));
    }
}

/// Waits until the lease has another fencing token. Its former owner may then lack a shard that is
/// free.
async fn taken(leases: &Leases, ttl: Ttl, shard: ShardId, token: Token) {
    loop {
        leases.store().environment().clock.sleep(ttl.get() / 2).await;
        if let Ok(view) = leases.observe(lease_name(shard)).await
            && view.is_none_or(|view| view.token != token)
        {
            return;
        }
    }
}

/// Returns `shards` without those that other nodes have parked within their `quotas`.
///
/// `shards` are all that this node does not own. It takes the first ones of a node with too many.
pub(super) async fn without_parked(
    leases: &Leases,
    shards: Vec<ShardId>,
    quotas: &HashMap<&Node, usize>,
) -> Vec<ShardId> {
    // The attempt to acquire a lease reports the error of its record.
    let read = |shard| async move { (shard, leases.observe(lease_name(shard)).await.ok().flatten()) };
    let records: Vec<_> = stream::iter(shards).map(read).buffered(MAX_CONCURRENT_READS).collect().await;
    let mut counts = HashMap::<&Node, usize>::new();
    for view in records.iter().filter_map(|(_, view)| view.as_ref()) {
        *counts.entry(&view.holder).or_default() += 1;
    }
    let mut remaining = Vec::new();
    for (shard, view) in &records {
        if let Some(view) = view.as_ref().filter(|view| view.state == LeaseState::Released)
            && view.holder != *leases.node()
        {
            let count = counts.entry(&view.holder).or_default();
            if *count <= quotas.get(&view.holder).copied().unwrap_or(0) {
                continue;
            }
            *count -= 1;
        }
        remaining.push(*shard);
    }
    remaining
}
