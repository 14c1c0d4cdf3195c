//! Follows the holders of all leases with few reads.
//!
//! A node signals each release, and each takeover of an expired lease. So between two signals, only
//! the shards without a healthy holder are read.

use std::{
    collections::{BTreeSet, HashMap},
    time::Duration,
};

use futures_util::{StreamExt, stream};
use leasehold_core::BoxStream;
use tokio::sync::watch;

use super::{balancer::Balancer, window::Window};
use crate::{
    LeaseState, LeaseView, Node,
    membership::{MemberState, MemberView},
    shards::{
        guard::lease_name,
        routes::{Peer, Routes},
        shard::ShardId,
    },
};

/// The longest time between two reads of all leases, for each shard. These reads find the changes
/// whose signal was lost.
const MAX_INTERVAL_PER_SHARD: Duration = Duration::from_secs(4);

/// The time after a change for which shards without a healthy holder are polled, in times to live.
const POLLED_TTLS: u32 = 3;

/// The time of a response above which the store had an outage, and is not only busy.
const MAX_RESPONSE_TIME: Duration = Duration::from_secs(3);

/// The longest pause after a slow read. The store can be fast again right afterwards.
const MAX_PAUSE: Duration = Duration::from_secs(3);

/// Returns the routes, and again after each change.
pub(super) fn follow(balancer: &Balancer) -> BoxStream<'_, Routes> {
    let mut signals = balancer.signal.subscribe();
    signals.mark_changed();
    let (leases, acquired_at, failed, healthy, routes) = Default::default();
    let [changed_at, read_all_at, no_read_until, no_scan_until] = [Duration::ZERO; 4];
    let table = Table {
        balancer,
        signals,
        leases,
        acquired_at,
        failed,
        healthy,
        routes,
        changed_at,
        read_all_at,
        no_read_until,
        no_scan_until,
    };
    stream::unfold(table, async |mut table| Some((table.next().await, table))).boxed()
}

struct Table<'a> {
    balancer: &'a Balancer,
    signals: watch::Receiver<()>,
    leases: HashMap<ShardId, LeaseView>,
    /// The nodes that have acquired a lease within a time to live, with the monotonic time.
    acquired_at: HashMap<Node, Duration>,
    /// The shards whose last read has failed.
    failed: BTreeSet<ShardId>,
    /// The members that have not missed a heartbeat.
    healthy: Vec<Node>,
    routes: Routes,
    /// The monotonic time of the last signal, or of the last change of `healthy`.
    changed_at: Duration,
    /// The monotonic time at which all leases must be read again.
    read_all_at: Duration,
    /// The monotonic time before which no lease is read.
    no_read_until: Duration,
    /// The monotonic time before which only the shards without a healthy holder are read.
    no_scan_until: Duration,
}

impl Table<'_> {
    /// Waits until the routes have changed.
    async fn next(&mut self) -> Routes {
        let Balancer { members, ttl, .. } = self.balancer;
        let clock = self.balancer.clock();
        loop {
            let is_signalled = tokio::select! {
                biased;
                Ok(()) = self.signals.changed() => true,
                () = clock.sleep(ttl.poll() / 2) => false,
            };
            // A node that balances its shards lists the members more often by itself.
            if is_signalled || members.last_view().1 + ttl.get() * 3 / 4 < clock.monotonic() {
                // After an error, the last list is the best that is known.
                let _ = members.list().await;
            }
            let members = members.last_view().0.members;
            let due = self.due_shards(&members, is_signalled, clock.monotonic());
            if due.is_empty() {
                continue;
            }
            self.read(due).await;
            self.acquired_at.retain(|_, time| clock.monotonic() < *time + ttl.get());
            // After an outage, a node can acquire leases before its next heartbeat.
            let is_live =
                |it: &&MemberView| it.state != MemberState::Dead || self.acquired_at.contains_key(&it.node);
            let live = members.iter().filter(is_live);
            let peers: HashMap<_, _> = live.map(|member| (&member.node, Peer::of(member))).collect();
            let route = |shard: &ShardId| Some((*shard, peers.get(self.holder(*shard)?)?.clone()));
            let routes: Routes = self.leases.keys().filter_map(route).collect();
            if routes != self.routes {
                self.routes.clone_from(&routes);
                return routes;
            }
        }
    }

    /// Returns the shards whose leases must be read now.
    fn due_shards(&mut self, members: &[MemberView], is_signalled: bool, now: Duration) -> Vec<ShardId> {
        let Balancer { count, ttl, .. } = *self.balancer;
        let healthy: Vec<_> =
            members.iter().filter(|it| !it.is_overdue()).map(|it| it.node.clone()).collect();
        if is_signalled || healthy != self.healthy {
            (self.healthy, self.changed_at, self.read_all_at) = (healthy, now, now);
        }
        let (all, quiet_for) = ((0..count).map(ShardId::new), now.saturating_sub(self.changed_at));
        if now < self.no_read_until {
            return Vec::new();
        }
        if now >= self.read_all_at.max(self.no_scan_until) {
            self.read_all_at = now + quiet_for.max(ttl.renewal()).min(MAX_INTERVAL_PER_SHARD * count);
            return all.collect();
        }
        if quiet_for > ttl.get() * POLLED_TTLS {
            return Vec::new();
        }
        let is_healthy = |shard: &ShardId| self.holder(*shard).is_some_and(|it| self.healthy.contains(it));
        all.filter(|shard| self.failed.contains(shard) || !is_healthy(shard)).collect()
    }

    fn holder(&self, shard: ShardId) -> Option<&Node> {
        self.leases.get(&shard).filter(|lease| lease.state == LeaseState::Held).map(|lease| &lease.holder)
    }

    async fn read(&mut self, shards: Vec<ShardId>) {
        let (leases, clock) = (&self.balancer.leases, self.balancer.clock());
        let (start, is_scan) = (clock.monotonic(), shards.len() == self.balancer.count as usize);
        let read = |shard| async move {
            let sent = clock.monotonic();
            (shard, leases.observe(lease_name(shard)).await, clock.monotonic().saturating_sub(sent))
        };
        let (reads, now) = (Window::default().send_all(clock, shards, read).await, clock.monotonic());
        // On a slow store, routes must leave most of the time to the nodes that lack shards. But
        // the time of an outage says nothing about the store, and the routes are needed right after
        // it.
        if reads.iter().all(|(.., time)| *time < MAX_RESPONSE_TIME) {
            match is_scan {
                true => self.no_scan_until = now + (now.saturating_sub(start) * 2).min(MAX_PAUSE),
                false => self.no_read_until = now + (now.saturating_sub(start) * 3).min(MAX_PAUSE),
            }
        }
        self.failed.clear();
        for (shard, lease, _) in reads {
            match lease {
                Ok(Some(lease)) => {
                    if self.leases.get(&shard).is_some_and(|last| last.token != lease.token) {
                        self.acquired_at.insert(lease.holder.clone(), now);
                    }
                    self.leases.insert(shard, lease);
                }
                Ok(None) => drop(self.leases.remove(&shard)),
                Err(_) => drop(self.failed.insert(shard)),
            }
        }
    }
}
