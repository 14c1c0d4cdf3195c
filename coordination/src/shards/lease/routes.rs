//! Follows the holders of all leases with few reads.
//!
//! A shard gets another owner only after a release, which is signalled, or after its holder has
//! become silent. So between two signals, only the shards without a healthy holder are read.

use std::{
    collections::{BTreeSet, HashMap},
    time::Duration,
};

use futures_util::{StreamExt, stream};
use leasehold_core::BoxStream;
use tokio::sync::watch;

use super::{balancer::Balancer, window::Window};
use crate::{
    LeaseState, Node,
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

/// Returns the routes, and again after each change.
pub(super) fn follow(balancer: &Balancer) -> BoxStream<'_, Routes> {
    let mut signals = balancer.signal.subscribe();
    signals.mark_changed();
    let (holders, failed, healthy, routes, changed_at, read_all_at, pause_until) = Default::default();
    let table =
        Table { balancer, signals, holders, failed, healthy, routes, changed_at, read_all_at, pause_until };
    stream::unfold(table, async |mut table| Some((table.next().await, table))).boxed()
}

struct Table<'a> {
    balancer: &'a Balancer,
    signals: watch::Receiver<()>,
    holders: HashMap<ShardId, Node>,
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
    pause_until: Duration,
}

impl Table<'_> {
    /// Waits until the routes have changed.
    async fn next(&mut self) -> Routes {
        let Balancer { members, ttl, .. } = self.balancer;
        let clock = self.balancer.clock();
        loop {
            clock.sleep(self.pause_until.saturating_sub(clock.monotonic())).await;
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
            let live = members.iter().filter(|member| member.state != MemberState::Dead);
            let peers: HashMap<_, _> = live.map(|member| (&member.node, Peer::of(member))).collect();
            let route = |(shard, holder): (&ShardId, &Node)| Some((*shard, peers.get(holder)?.clone()));
            let routes: Routes = self.holders.iter().filter_map(route).collect();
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
        if now >= self.read_all_at {
            self.read_all_at = now + quiet_for.max(ttl.renewal()).min(MAX_INTERVAL_PER_SHARD * count);
            return all.collect();
        }
        if quiet_for > ttl.get() * POLLED_TTLS {
            return Vec::new();
        }
        let is_healthy =
            |shard: &ShardId| self.holders.get(shard).is_some_and(|it| self.healthy.contains(it));
        all.filter(|shard| self.failed.contains(shard) || !is_healthy(shard)).collect()
    }

    async fn read(&mut self, shards: Vec<ShardId>) {
        let leases = &self.balancer.leases;
        let read = |shard| async move { (shard, leases.observe(lease_name(shard)).await) };
        let (clock, start) = (self.balancer.clock(), self.balancer.clock().monotonic());
        let reads = Window::default().send_all(clock, shards, read).await;
        // On a slow store, routes must leave most of the time to the nodes that lack shards.
        self.pause_until = clock.monotonic() + clock.monotonic().saturating_sub(start) * 2;
        self.failed.clear();
        for (shard, lease) in reads {
            match lease {
                Ok(Some(lease)) if lease.state == LeaseState::Held => {
                    drop(self.holders.insert(shard, lease.holder))
                }
                Ok(_) => drop(self.holders.remove(&shard)),
                Err(_) => drop(self.failed.insert(shard)),
            }
        }
    }
}
