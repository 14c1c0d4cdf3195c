//! Compares the shards of a node with its share, and acquires free leases for the missing ones.

use std::{
    cmp::Reverse,
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use leasehold_core::{Error, Result};

use super::{balancer::Balancer, parking, window::Window};
use crate::{
    Node, NodeName,
    lease::Availability,
    membership::MemberView,
    shards::{
        MAX_CONCURRENT_REQUESTS,
        events::ShardEvent,
        guard::lease_name,
        quota::{NodeWeight, quotas},
        rendezvous::WeightedNode,
        shard::ShardId,
    },
};

/// The attempt of a node to reach its share, for one list of the members.
#[derive(Default)]
pub(super) struct Search {
    quota: usize,
    /// The leases that other nodes hold, by the monotonic time of their expiry.
    expiries: BTreeSet<(Duration, ShardId)>,
    failure: Option<Error>,
    window: Window,
}

impl Search {
    /// Revokes excess shards, or reads all leases and acquires the missing ones.
    pub(super) async fn start(balancer: &Arc<Balancer>, members: &[MemberView]) -> Self {
        balancer.revoke_lost();
        let (node, mut search) = (balancer.leases.node(), Self::default());
        let mut sharing = Vec::from_iter(members.iter().filter(|it| it.is_available()));
        let mut leases = None;
        if sharing.iter().any(|member| may_be_dead(balancer, member)) {
            let leases = leases.insert(search.read(balancer, balancer.other_shards()).await);
            sharing.retain(|member| !may_be_dead(balancer, member) || keeps_share(member, leases));
        }
        let quotas = quotas_of(&sharing, balancer.count);
        search.quota = quotas.get(node).copied().unwrap_or(0);

        let (own, others): (Vec<_>, Vec<_>) = sharing.into_iter().partition(|it| it.node == *node);
        let this_node = WeightedNode::new(&NodeName::from(node), own.first().map_or(1, |it| weight(it)));
        // Other nodes acquire an excess of parked shards without the help of this one.
        let (_, held) = balancer.count_kept();
        balancer.revoke(held.saturating_sub(search.quota), |shard| this_node.score(shard), false);
        if search.missing(balancer) > 0 {
            let mut leases = match leases {
                Some(leases) => leases,
                None => search.read(balancer, balancer.other_shards()).await,
            };
            sort_by_preference(&mut leases, balancer, this_node, &others);
            if balancer.parks {
                parking::remove_parked(&mut leases, node, &quotas);
            }
            search.acquire(balancer, leases).await;
        }
        search
    }

    /// Returns the number of shards that the node lacks.
    pub(super) fn missing(&self, balancer: &Balancer) -> usize {
        if balancer.has_left() { 0 } else { self.quota.saturating_sub(balancer.count_kept().0) }
    }

    /// Returns the next monotonic time at which [`resume`](Self::resume) may find a lease.
    pub(super) fn next_expiry(&self) -> Option<Duration> {
        self.expiries.first().map(|(time, _)| *time)
    }

    /// Acquires the leases that have expired since they were read.
    pub(super) async fn resume(&mut self, balancer: &Arc<Balancer>) {
        let now = balancer.clock().monotonic();
        let later = self.expiries.split_off(&(now + Duration::from_nanos(1), ShardId::new(0)));
        let due = std::mem::replace(&mut self.expiries, later).into_iter().map(|(_, shard)| shard).collect();
        let mut leases = self.read(balancer, due).await;
        // A lease that was released meanwhile may be parked.
        leases.retain(|(_, lease)| !lease.is_released);
        self.acquire(balancer, leases).await;
    }

    /// Returns the error of a shard. The other shards were tried nevertheless.
    pub(super) fn result(&mut self) -> Result<()> {
        self.failure.take().map_or(Ok(()), Err)
    }

    /// Reads the leases of `shards`, roughly in their order.
    async fn read(&mut self, balancer: &Balancer, shards: Vec<ShardId>) -> Vec<(ShardId, Availability)> {
        let read = |shard| async move { Ok((shard, balancer.leases.monitor(&lease_name(shard)).await?)) };
        let reads = self.window.send_all(balancer.clock(), shards, read).await;
        reads.into_iter().filter_map(|read| self.value_of(read)).collect()
    }

    /// Acquires the first free leases, until none is left or the node has its share.
    async fn acquire(&mut self, balancer: &Arc<Balancer>, leases: Vec<(ShardId, Availability)>) {
        let is_expired = |lease: &Availability| lease.holder.is_some() && !lease.is_released;
        let expired: BTreeSet<_> =
            leases.iter().filter(|(_, it)| is_expired(it)).map(|(shard, _)| *shard).collect();
        let mut free = self.free_shards(leases);
        while !free.is_empty() && self.missing(balancer) > 0 {
            let count = self.missing(balancer).min(free.len()).min(MAX_CONCURRENT_REQUESTS);
            let (shards, attempt) = (free.drain(..count).collect(), |shard| {
                try_acquire(balancer, shard, expired.contains(&shard))
            });
            let results = self.window.send_all(balancer.clock(), shards, attempt).await;
            // Each further attempt would be retried for seconds.
            let is_outage = results.iter().any(|result| result.as_ref().is_err_and(Error::is_outage));
            let lost = results.into_iter().filter_map(|result| self.value_of(result)).filter(|won| !won);
            let has_rivals = lost.count() > 0;
            if is_outage {
                break;
            }
            if has_rivals && self.missing(balancer) > 0 {
                let leases = self.read(balancer, free).await;
                free = self.free_shards(leases);
            }
        }
        if self.missing(balancer) == 0 {
            self.expiries.clear();
        }
    }

    /// Returns the shards that are free, and records the expiry of the others.
    fn free_shards(&mut self, leases: Vec<(ShardId, Availability)>) -> Vec<ShardId> {
        self.expiries.extend(leases.iter().filter_map(|(shard, lease)| Some((lease.expires_at?, *shard))));
        leases.into_iter().filter(|(_, lease)| lease.expires_at.is_none()).map(|(shard, _)| shard).collect()
    }

    /// Returns the value of `result`, or records its error.
    fn value_of<T>(&mut self, result: Result<T>) -> Option<T> {
        // A transient error does not hide a permanent one.
        let may_replace = self.failure.as_ref().is_none_or(Error::is_outage);
        result.map_err(|error| may_replace.then(|| self.failure = Some(error))).ok()
    }
}

/// Acquires and assigns a shard. Returns `false` if another node was faster.
async fn try_acquire(balancer: &Arc<Balancer>, shard: ShardId, is_expired: bool) -> Result<bool> {
    let _write = balancer.writes.subscribe();
    if balancer.has_left() {
        return Ok(false);
    }
    let request =
        balancer.leases.acquire(lease_name(shard)).ttl(balancer.ttl).without_observation().try_now();
    let Some(lease) = request.await? else { return Ok(false) };
    if is_expired {
        // No release precedes this change of the routes.
        balancer.signal.notify();
    }
    balancer.events.push(ShardEvent::Assigned(balancer.add_shard(shard, lease, false)));
    Ok(true)
}

/// Returns whether another member has missed a heartbeat, or has sent none since this node joined.
///
/// The other nodes may know that the latter is dead, and release its share for this one. Nodes that
/// park shards send few heartbeats, so they wait until a member counts as dead.
fn may_be_dead(balancer: &Balancer, member: &MemberView) -> bool {
    let is_silent = member.is_overdue() || !balancer.members.has_heard_from(&member.node);
    is_silent && !balancer.parks && member.node != *balancer.leases.node()
}

/// Returns whether a member that may be dead keeps its share, because of its leases.
///
/// Held leases do not count for an overdue member, because the wait for their expiry must start
/// early. They stay with the member if it renews them. Released ones may be parked.
fn keeps_share(member: &MemberView, leases: &[(ShardId, Availability)]) -> bool {
    let mut own = leases.iter().filter(|(_, lease)| lease.holder.as_ref() == Some(&member.node));
    own.any(|(_, lease)| lease.is_released || lease.expires_at.is_some() && !member.is_overdue())
}

/// Returns the share of each member.
fn quotas_of<'a>(members: &[&'a MemberView], count: u32) -> HashMap<&'a Node, usize> {
    // All nodes must compute the same quotas, so these must not depend on what the nodes hold now.
    let weights = members.iter().map(|it| NodeWeight { weight: weight(it), avoid: false, held: 0 });
    members.iter().map(|it| &it.node).zip(quotas(count as usize, &Vec::from_iter(weights), 0)).collect()
}

/// Puts those leases first for which the node has the highest score of all nodes. The others follow
/// in random order, so that two nodes seldom try the same.
fn sort_by_preference(
    leases: &mut [(ShardId, Availability)],
    balancer: &Balancer,
    this_node: WeightedNode,
    others: &[&MemberView],
) {
    let weighted = |it: &&MemberView| WeightedNode::new(&NodeName::from(&it.node), weight(it));
    let others: Vec<_> = others.iter().map(weighted).collect();
    let random = &balancer.leases.store().environment().random;
    leases.sort_by_cached_key(|(shard, _)| {
        let score = this_node.score(*shard);
        Reverse((others.iter().all(|node| node.score(*shard) < score), random.next_u64()))
    });
}

fn weight(member: &MemberView) -> u32 {
    member.metadata.weight.unwrap_or(1)
}
