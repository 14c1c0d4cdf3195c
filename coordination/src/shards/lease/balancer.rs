//! Acquires and releases the leases of one node, until it owns its share of the shards.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
};

use leasehold_core::{BoxFuture, Error, Result, async_trait};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::parking;
use crate::{
    EndReason, Lease, Leases, NodeName, Token, Ttl,
    lease::validity::Validity,
    membership::{Member, MemberView, Members},
    shards::{
        events::{EventQueue, ShardEvent},
        failures::Failures,
        guard::{ReleaseHandle, ShardGuard, lease_name},
        quota::{NodeWeight, quotas},
        rendezvous::WeightedNode,
        shard::ShardId,
    },
};

/// Number of leases that a node tries in one round, in addition to twice the number that it lacks.
const EXTRA_ATTEMPTS: usize = 16;

/// Number of rounds in a row in which an idle node only reads the heartbeats of the known members.
/// A new member does not wait for the next list, because it can acquire parked shards.
const MAX_ROUNDS_WITHOUT_LIST: u32 = 59;

/// The shards that one node owns, and its membership.
pub(super) struct Balancer {
    pub(super) leases: Leases,
    pub(super) count: u32,
    pub(super) ttl: Ttl,
    pub(super) events: EventQueue,
    pub(super) members: Members,
    parks: bool,
    owned: Mutex<BTreeMap<ShardId, OwnedLease>>,
    /// Notified when a shard was released, or when the node leaves.
    changed: Arc<Notify>,
    /// `None` after the node has left.
    member: Mutex<Option<Member>>,
}

struct OwnedLease {
    token: Token,
    /// `None` while the shard is parked.
    validity: Option<Arc<Validity>>,
    revoke: watch::Sender<bool>,
    /// The application requested this shard, so balancing does not revoke it.
    is_requested: bool,
    is_busy: Arc<AtomicBool>,
}

impl Balancer {
    pub(super) fn new(leases: Leases, count: u32, ttl: Ttl, member: Member, parks: bool) -> Self {
        Self {
            leases,
            count,
            ttl,
            events: EventQueue::default(),
            members: member.members().clone(),
            parks,
            owned: Mutex::default(),
            changed: Arc::default(),
            member: Mutex::new(Some(member)),
        }
    }

    pub(super) fn owns(&self, shard: ShardId) -> bool {
        self.owned.lock().contains_key(&shard)
    }

    pub(super) fn owned_count(&self) -> usize {
        self.owned.lock().len()
    }

    /// Adds a shard whose lease this node has acquired.
    pub(super) fn add_shard(
        self: &Arc<Self>,
        shard: ShardId,
        lease: Lease,
        is_requested: bool,
    ) -> ShardGuard {
        let (revoke, revoked) = watch::channel(false);
        let (token, validity) = (lease.token(), lease.validity().clone());
        let is_busy = Arc::<AtomicBool>::default();
        let owned = OwnedLease {
            token,
            validity: Some(validity.clone()),
            revoke,
            is_requested,
            is_busy: is_busy.clone(),
        };
        self.owned.lock().insert(shard, owned);
        let balancer = Arc::downgrade(self);
        let release = LeaseRelease { lease: Some(lease), shard, token, is_busy, balancer };
        ShardGuard::new(shard, token, validity, self.ttl.poll(), revoked, Box::new(release))
    }

    /// Marks a shard as parked. Returns its revocation, or `None` if it must be released instead.
    fn park(&self, shard: ShardId, token: Token) -> Option<watch::Receiver<bool>> {
        let mut owned = self.owned.lock();
        let lease = owned.get_mut(&shard).filter(|lease| lease.token == token && !lease.is_requested)?;
        self.parks.then(|| {
            lease.validity = None;
            lease.revoke.subscribe()
        })
    }

    /// Slows the heartbeats down if this node has its share and holds no lease. Returns whether so.
    fn update_idle(&self, has_share: bool) -> bool {
        let is_idle =
            self.parks && has_share && self.owned.lock().values().all(|lease| lease.validity.is_none());
        self.member.lock().iter().for_each(|member| member.set_idle(is_idle));
        is_idle
    }

    /// Returns whether this node still balances its shards. Stops if its record was removed from
    /// the cluster, or belongs to another process.
    fn is_balancing(&self) -> bool {
        match self.member.lock().as_ref().map(Member::has_left) {
            Some(true) => {}
            is_member => return is_member.is_some(),
        }
        drop(self.stop());
        false
    }

    /// Revokes all shards and stops balancing. Returns the member, if the node has not left
    /// already.
    pub(super) fn stop(&self) -> Option<Member> {
        let member = self.member.lock().take();
        self.revoke(usize::MAX, |_| 0.0, true);
        self.events.close();
        self.changed.notify_one();
        member
    }

    /// Revokes up to `count` shards that are not revoked yet, starting with the lowest scores.
    /// Busy shards come last. Requested and parked ones are revoked only if the node `is_leaving`.
    fn revoke(&self, count: usize, score: impl Fn(ShardId) -> f64, is_leaving: bool) {
        let owned = self.owned.lock();
        let mut revocable: Vec<_> = owned
            .iter()
            .filter(|(_, lease)| is_leaving || (!lease.is_requested && lease.validity.is_some()))
            .filter(|(_, lease)| !*lease.revoke.borrow())
            .collect();
        revocable.sort_by(|a, b| score(*a.0).total_cmp(&score(*b.0)));
        // Each flag is read once, because it can change during the sort.
        revocable.sort_by_cached_key(|(_, lease)| lease.is_busy.load(Ordering::Relaxed));
        for (shard, lease) in revocable.into_iter().take(count) {
            lease.revoke.send_replace(true);
            self.events.push(ShardEvent::Revoked(*shard));
        }
    }

    /// Revokes the shards whose leases have expired, so that this node can acquire them again.
    fn revoke_lost(&self) {
        self.owned.lock().retain(|shard, lease| {
            let end_reason = lease.validity.as_ref().and_then(|validity| validity.end_reason());
            let is_lost = end_reason.as_ref().is_some_and(|reason| *reason != EndReason::Released);
            if is_lost && !lease.revoke.send_replace(true) {
                self.events.push(ShardEvent::Revoked(*shard));
            }
            !is_lost
        });
    }

    /// Returns the number of shards that are not revoked, and how many of them are not parked.
    fn count_kept(&self) -> (usize, usize) {
        let owned = self.owned.lock();
        let kept = || owned.values().filter(|lease| !*lease.revoke.borrow());
        (kept().count(), kept().filter(|lease| lease.validity.is_some()).count())
    }

    /// Revokes excess shards or acquires missing ones. Returns whether shards are still missing.
    ///
    /// # Errors
    /// The error of a shard, after the other shards were tried.
    async fn balance(self: &Arc<Self>, members: &[MemberView]) -> Result<bool> {
        self.revoke_lost();
        let name = NodeName::from(self.leases.node());
        let available: Vec<_> = members.iter().filter(|member| member.is_available()).collect();
        let weight = |member: &MemberView| member.metadata.weight.unwrap_or(1);
        // All nodes must compute the same quotas, so these must not depend on what the nodes hold
        // now.
        let weights: Vec<_> = available
            .iter()
            .map(|member| NodeWeight { weight: weight(member), avoid: false, held: 0 })
            .collect();
        let quotas = quotas(self.count as usize, &weights, 0);
        let quotas: HashMap<_, _> = available.iter().map(|member| &member.node).zip(quotas).collect();
        let quota = quotas.get(self.leases.node()).copied().unwrap_or(0);
        let own_record = available.iter().find(|member| member.node == *self.leases.node());
        let this_node = WeightedNode::new(&name, own_record.map_or(1, |member| weight(member)));
        let (kept, held) = self.count_kept();
        // Other nodes acquire an excess of parked shards without the help of this one.
        self.revoke(held.saturating_sub(quota), |shard| this_node.score(shard), false);
        let missing = quota.saturating_sub(kept);
        if missing == 0 {
            return Ok(false);
        }
        let other_nodes: Vec<_> = available
            .iter()
            .filter(|member| member.node.name() != name.as_str())
            .filter_map(|member| {
                Some(WeightedNode::new(&NodeName::new(member.node.name()).ok()?, weight(member)))
            })
            .collect();
        let mut shards: Vec<_> = (0..self.count).map(ShardId::new).collect();
        shards.retain(|shard| !self.owns(*shard));
        // Start with the shards for which this node has the highest score of all nodes. The others
        // follow in random order, so that each is tried at some point.
        let random = &self.leases.store().environment().random;
        shards.sort_by_cached_key(|shard| {
            let score = this_node.score(*shard);
            Reverse((other_nodes.iter().all(|node| node.score(*shard) < score), random.next_u64()))
        });
        if self.parks {
            shards = parking::without_parked(&self.leases, shards, &quotas).await;
        }
        shards.truncate(missing * 2 + EXTRA_ATTEMPTS);
        let (mut acquired, mut failure) = (0, None);
        for shard in shards {
            if acquired == missing || self.member.lock().is_none() {
                break;
            }
            let request = self.leases.acquire(lease_name(shard)).ttl(self.ttl).try_now();
            // A shard that is not free or whose request fails is tried again in a later round.
            match request.await {
                Ok(Some(lease)) => {
                    acquired += 1;
                    let guard = self.add_shard(shard, lease, false);
                    self.events.push(ShardEvent::Assigned(guard));
                }
                Ok(None) => {}
                // A transient error does not hide a permanent one.
                Err(error) if failure.as_ref().is_none_or(Error::is_outage) => failure = Some(error),
                Err(_) => {}
            }
        }
        failure.map_or(Ok(acquired < missing), Err)
    }
}

/// Balances the shards of this node until the coordinator is dropped or the node leaves.
pub(super) async fn run(balancer: Weak<Balancer>) {
    let Some((members, changed, ttl, node)) = balancer
        .upgrade()
        .map(|it| (it.members.clone(), it.changed.clone(), it.ttl, it.leases.node().clone()))
    else {
        return;
    };
    let environment = members.store().environment().clone();
    let (mut generation, mut interval) = (None, ttl.poll());
    let mut failures = Failures::default();
    let (mut may_skip_list, mut rounds_without_list) = (false, 0);
    let mut changes = members.change_waiter();
    changes.subscribe().await;
    loop {
        let skips_list = std::mem::take(&mut may_skip_list) && rounds_without_list < MAX_ROUNDS_WITHOUT_LIST;
        let confirmed = if skips_list { Box::pin(members.confirm(&node)).await } else { None };
        rounds_without_list = if confirmed.is_some() { rounds_without_list + 1 } else { 0 };
        let view = match confirmed {
            Some(view) => Ok(view),
            None => members.list().await,
        };
        let Some(balancer) = balancer.upgrade().filter(|balancer| balancer.is_balancing()) else {
            return;
        };
        let view = match view {
            Ok(view) => view,
            Err(error) => {
                failures.report(Err(error), &balancer.events);
                // The node keeps its shards. The next attempt may succeed.
                drop(balancer);
                environment.clock.sleep(environment.jitter(ttl.poll())).await;
                continue;
            }
        };
        let balanced = balancer.balance(&view.members).await;
        let has_changed = generation.replace(view.generation) != Some(view.generation);
        // A list is the most expensive request of a bucket. Changes tend to follow each other, so
        // lists become rare only while there are none.
        interval = if has_changed || !matches!(balanced, Ok(false)) {
            environment.jitter(ttl.poll())
        } else {
            let shortest = view.members.iter().map(|member| member.ttl).fold(ttl, Ttl::min);
            (interval * 2).min(shortest.get() / 2)
        };
        // A store that reports changes is no bucket, and its notifications need a list.
        may_skip_list = balancer.update_idle(matches!(balanced, Ok(false))) && !changes.is_subscribed();
        failures.report(balanced.map(drop), &balancer.events);
        // The task holds no strong reference while it waits, so that dropping the coordinator ends
        // it.
        drop(balancer);
        members.remove_long_dead(&view).await;
        tokio::select! {
            biased;
            // A node that this one does not know yet may have acquired a parked shard.
            () = changed.notified() => may_skip_list = false,
            () = changes.pause(members.until_next_expiry(interval)) => {}
        }
    }
}

/// Releases the lease behind a guard.
struct LeaseRelease {
    lease: Option<Lease>,
    shard: ShardId,
    token: Token,
    is_busy: Arc<AtomicBool>,
    balancer: Weak<Balancer>,
}

#[async_trait]
impl ReleaseHandle for LeaseRelease {
    async fn release(mut self: Box<Self>) -> Result<()> {
        match self.lease.take() {
            Some(lease) => lease.release().await,
            None => Ok(()),
        }
    }

    async fn park(mut self: Box<Self>, work: BoxFuture<'_, ()>) -> Result<()> {
        let revoked = self.balancer.upgrade().and_then(|balancer| balancer.park(self.shard, self.token));
        if let Some(lease) = self.lease.take() {
            lease.release().await?;
        }
        if let Some(mut revoked) = revoked {
            tokio::select! {
                biased;
                _ = revoked.wait_for(|revoked| *revoked) => {}
                () = parking::resume_after(work, &self.balancer, self.shard, self.token) => {}
            }
        }
        Ok(())
    }

    fn set_busy(&self, is_busy: bool) {
        self.is_busy.store(is_busy, Ordering::Relaxed);
    }
}

impl Drop for LeaseRelease {
    fn drop(&mut self) {
        if let Some(balancer) = self.balancer.upgrade() {
            let mut owned = balancer.owned.lock();
            // If the lease was lost and acquired again, the entry belongs to another guard.
            if owned.get(&self.shard).is_some_and(|lease| lease.token == self.token) {
                owned.remove(&self.shard);
            }
            drop(owned);
            balancer.changed.notify_one();
        }
    }
}
