//! The state of this node, shared by its coordinator handle and its background tasks.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use leasehold_core::{Store, metrics::Gauge};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot, watch};

use crate::{
    Elections, Leases, NodeName, Ttl,
    lease::validity::Validity,
    locks::session::Session,
    membership::{Member, MemberView, Members, NodeMetadata, Removal, Role},
    shards::{
        events::{EventQueue, ShardEvent},
        guard::ShardGuard,
        map::ShardMap,
        plan::PlanOptions,
        shard::ShardId,
        signal::Signal,
    },
};

/// The name of the election in which the nodes elect the leader.
pub(super) const ELECTION: &str = "shards";

/// The member label that contains the name of the node in the shard map.
pub(super) const OWNER_LABEL: &str = "shard-session";

/// The time that a program has to release a shard after its move was cancelled.
const MAX_CANCELLED_HANDOVER: Duration = Duration::from_secs(30);

/// The state of this node.
pub(super) struct ShardNode {
    pub(super) leases: Leases,
    pub(super) elections: Elections,
    /// The number of shards.
    pub(super) count: u32,
    pub(super) is_observer: bool,
    pub(super) ttl: Ttl,
    pub(super) options: PlanOptions,
    pub(super) removal: Removal,
    pub(super) metadata: NodeMetadata,
    pub(super) identity: Mutex<Identity>,
    pub(super) owned: Mutex<BTreeMap<ShardId, OwnedShard>>,
    /// Notified when the follower has something to do.
    pub(super) changed: Arc<Notify>,
    pub(super) events: EventQueue,
    /// The callers that wait for a specific shard.
    pub(super) waiting: Mutex<BTreeMap<ShardId, oneshot::Sender<ShardGuard>>>,
    pub(super) members: Members,
    /// `None` after the node has left.
    pub(super) member: tokio::sync::Mutex<Option<Member>>,
    pub(super) left: watch::Sender<bool>,
    pub(super) signal: Signal,
    pub(super) gauge: Gauge,
    /// The last map that the follower has read.
    pub(super) map: watch::Sender<Option<ShardMap>>,
    /// Has a receiver until the controller has ended, and has resigned.
    pub(super) controller: watch::Sender<()>,
    /// Has a receiver until the follower has ended, and has closed the session.
    pub(super) follower: watch::Sender<()>,
}

/// The session of this node. All of its shards are lost when the session ends.
#[derive(Clone)]
pub(super) struct Identity {
    pub(super) session: Arc<Session>,
    /// The name of this node in the shard map.
    pub(super) owner: NodeName,
}

/// A shard that the map assigns to this node.
pub(super) struct OwnedShard {
    pub(super) epoch: u64,
    pub(super) validity: Arc<Validity>,
    pub(super) revoke: watch::Sender<bool>,
    pub(super) state: OwnedState,
    /// The monotonic time since which the map has a later epoch with the same owner.
    pub(super) superseded_at: Option<Duration>,
}

pub(super) enum OwnedState {
    /// The application has the guard.
    Served,
    /// The guard was released, and the map does not show that yet.
    Released {
        /// Dropping it completes the call of `release`, if there is one.
        reply: Option<oneshot::Sender<()>>,
        /// Whether a task notifies the leader.
        is_reported: bool,
    },
}

impl OwnedShard {
    /// Returns whether the guard of the shard may still be valid.
    pub(super) fn is_served(&self) -> bool {
        matches!(self.state, OwnedState::Served) && self.validity.end_reason().is_none()
    }

    /// Returns whether the guard stays valid, if the map gives the shard to this node in `epoch`.
    ///
    /// A cancelled move starts the next epoch with the same owner. The program may still save its
    /// work, but one that never releases the guard must not keep the shard closed.
    pub(super) fn continues_in(&mut self, epoch: u64, now: Duration) -> bool {
        if epoch <= self.epoch {
            return epoch == self.epoch;
        }
        self.is_served() && now < *self.superseded_at.get_or_insert(now) + MAX_CANCELLED_HANDOVER
    }
}

impl ShardNode {
    pub(super) fn store(&self) -> &Store {
        self.leases.store()
    }

    pub(super) fn has_left(&self) -> bool {
        *self.left.borrow()
    }

    /// Returns whether a guard of this node may still be valid.
    pub(super) fn serves_shards(&self) -> bool {
        self.owned.lock().values().any(OwnedShard::is_served)
    }

    /// Revokes all shards. The session stays open until the last guard is released.
    pub(super) fn stop(&self) {
        self.left.send_replace(true);
        self.revoke_all();
        self.events.close();
        self.changed.notify_one();
    }

    /// Revokes the shards that are not revoked yet.
    pub(super) fn revoke_all(&self) {
        for (shard, owned) in &*self.owned.lock() {
            if !owned.revoke.send_replace(true) {
                self.events.push(ShardEvent::Revoked(*shard));
            }
        }
    }

    /// Publishes the role of this node. Errors are ignored, because the role is only displayed.
    pub(super) async fn publish_role(&self, role: Role) {
        if let Some(member) = &*self.member.lock().await {
            let _ = member.set_role(role).await;
        }
    }
}

/// Returns the name of a member in the shard map, or `None` if it cannot own shards.
pub(super) fn owner_of_member(member: &MemberView) -> Option<NodeName> {
    let owner = member.metadata.labels.get(OWNER_LABEL)?;
    NodeName::new(owner).ok().filter(|_| member.role != Role::Observer)
}
