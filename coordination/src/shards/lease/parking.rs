//! Parked shards, which have an owner and need no renewals.
//!
//! To park a shard, a node releases its lease and still counts it as a part of its share. The
//! record names the last holder, so the other nodes leave the shard alone while that node is alive.
//! This only saves moves. Any node may acquire the lease, and work always needs it.

use std::{collections::HashMap, sync::Weak};

use futures_util::future::BoxFuture;
use leasehold_core::Routine;

use super::balancer::Balancer;
use crate::{
    Leases, Node, Token, Ttl,
    lease::Availability,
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
        () = Routine::mark(Some(Routine::Poll), work) => {}
        () = Routine::mark(Some(Routine::Poll), taken(&leases, ttl, shard, token)) => return,
    }
    // Without a lease, the next round of the balancer replaces the shard, or reports the error.
    if let Ok(Some(lease)) = leases.acquire(lease_name(shard)).ttl(ttl).without_observation().try_now().await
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

/// Removes the leases that other nodes have parked within their `quotas`.
///
/// `leases` are all that `node` does not own. It takes the first ones of a node with too many.
pub(super) fn remove_parked(
    leases: &mut Vec<(ShardId, Availability)>,
    node: &Node,
    quotas: &HashMap<&Node, usize>,
) {
    let mut counts = HashMap::<Node, usize>::new();
    for holder in leases.iter().filter_map(|(_, lease)| lease.holder.clone()) {
        *counts.entry(holder).or_default() += 1;
    }
    leases.retain(|(_, lease)| {
        let parked_by = lease.holder.as_ref().filter(|holder| lease.is_released && *holder != node);
        let Some((holder, count)) = parked_by.and_then(|it| Some((it, counts.get_mut(it)?))) else {
            return true;
        };
        let is_excess = *count > quotas.get(holder).copied().unwrap_or(0);
        *count -= usize::from(is_excess);
        is_excess
    });
}
