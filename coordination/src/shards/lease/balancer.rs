//! The leases that one node owns, and their revocation.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use leasehold_core::{Clock, metrics::Gauge};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use crate::{
    EndReason, Lease, Leases, Token, Ttl,
    lease::validity::Validity,
    membership::{Member, Members},
    shards::{
        events::{EventQueue, ShardEvent},
        guard::guard_gauge,
        shard::ShardId,
        signal::Signal,
    },
};

/// The shards that one node owns, and its membership.
pub(super) struct Balancer {
    pub(super) leases: Leases,
    pub(super) count: u32,
    pub(super) ttl: Ttl,
    pub(super) events: EventQueue,
    pub(super) members: Members,
    pub(super) signal: Signal,
    pub(super) parks: bool,
    pub(super) gauge: Gauge,
    /// Has a receiver for each background write that must end before the process exits.
    pub(super) writes: watch::Sender<()>,
    owned: Mutex<BTreeMap<ShardId, OwnedLease>>,
    /// Notified when a shard was released, or when the node leaves.
    pub(super) changed: Arc<Notify>,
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
    pub(super) fn new(
        leases: Leases,
        count: u32,
        ttl: Ttl,
        member: Member,
        signal: Signal,
        parks: bool,
    ) -> Self {
        leases.reserve(count as usize);
        Self {
            gauge: guard_gauge(&leases),
            leases,
            count,
            ttl,
            events: EventQueue::default(),
            members: member.members().clone(),
            signal,
            parks,
            writes: watch::Sender::new(()),
            owned: Mutex::default(),
            changed: Arc::default(),
            member: Mutex::new(Some(member)),
        }
    }

    pub(super) fn clock(&self) -> &dyn Clock {
        &*self.leases.store().environment().clock
    }

    pub(super) fn owns(&self, shard: ShardId) -> bool {
        self.owned.lock().contains_key(&shard)
    }

    /// Returns the shards that this node does not own.
    pub(super) fn other_shards(&self) -> Vec<ShardId> {
        (0..self.count).map(ShardId::new).filter(|shard| !self.owns(*shard)).collect()
    }

    pub(super) fn owned_count(&self) -> usize {
        self.owned.lock().len()
    }

    /// Records a lease that this node has acquired. Returns its revocation and its busy flag.
    pub(super) fn insert(
        &self,
        shard: ShardId,
        lease: &Lease,
        is_requested: bool,
    ) -> (watch::Receiver<bool>, Arc<AtomicBool>) {
        let (revoke, revoked) = watch::channel(false);
        let (token, validity) = (lease.token(), Some(lease.validity().clone()));
        let is_busy = Arc::<AtomicBool>::default();
        let owned = OwnedLease { token, validity, revoke, is_requested, is_busy: is_busy.clone() };
        self.owned.lock().insert(shard, owned);
        (revoked, is_busy)
    }

    /// Removes a shard whose guard has ended.
    pub(super) fn remove(&self, shard: ShardId, token: Token) {
        let mut owned = self.owned.lock();
        // If the lease was lost and acquired again, the entry belongs to another guard.
        if owned.get(&shard).is_some_and(|lease| lease.token == token) {
            owned.remove(&shard);
        }
        drop(owned);
        self.changed.notify_one();
    }

    /// Marks a shard as parked. Returns its revocation, or `None` if it must be released instead.
    pub(super) fn park(&self, shard: ShardId, token: Token) -> Option<watch::Receiver<bool>> {
        let mut owned = self.owned.lock();
        let lease = owned.get_mut(&shard).filter(|lease| lease.token == token && !lease.is_requested)?;
        self.parks.then(|| {
            lease.validity = None;
            lease.revoke.subscribe()
        })
    }

    /// Slows the heartbeats down if this node has its share and holds no lease. Returns whether so.
    pub(super) fn update_idle(&self, has_share: bool) -> bool {
        let is_idle =
            self.parks && has_share && self.owned.lock().values().all(|lease| lease.validity.is_none());
        self.member.lock().iter().for_each(|member| member.set_idle(is_idle));
        is_idle
    }

    /// Returns whether this node still balances its shards. Stops if its record was removed from
    /// the cluster, or belongs to another process.
    pub(super) fn is_balancing(&self) -> bool {
        match self.member.lock().as_ref().map(Member::has_left) {
            Some(true) => {}
            is_member => return is_member.is_some(),
        }
        drop(self.stop());
        false
    }

    pub(super) fn has_left(&self) -> bool {
        self.member.lock().is_none()
    }

    /// Waits until the process may exit without delaying a shard that it has released.
    pub(super) async fn finish(&self) {
        self.writes.closed().await;
        self.signal.send().await;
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
    pub(super) fn revoke(&self, count: usize, score: impl Fn(ShardId) -> f64, is_leaving: bool) {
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
    pub(super) fn revoke_lost(&self) {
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
    pub(super) fn count_kept(&self) -> (usize, usize) {
        let owned = self.owned.lock();
        let kept = || owned.values().filter(|lease| !*lease.revoke.borrow());
        (kept().count(), kept().filter(|lease| lease.validity.is_some()).count())
    }
}
