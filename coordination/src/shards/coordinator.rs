//! The interface that all shard coordinators implement.

use std::fmt;

use futures_util::{StreamExt, stream};
use leasehold_core::{BoxStream, Error, Result, async_trait};

use super::{
    assignments::{Assignments, ShardOwner},
    counts::Count,
    events::ShardEvent,
    guard::ShardGuard,
    map::ShardMap,
    routes::{Peer, Routes},
    shard::ShardId,
};
use crate::{Node, Wait};

/// Assigns shards to the nodes of a cluster. This is the handle of one node.
///
/// There are two implementations:
///
/// - [`LeaderCoordinator`](super::LeaderCoordinator): an elected leader assigns the shards in one
///   map. It moves the fewest shards, and its requests do not grow with their number.
/// - [`LeaseCoordinator`](super::LeaseCoordinator): each shard is a lease, and each node acquires
///   its share. It needs no leader, but renews each lease separately.
///
/// All nodes must use the same coordinator and the same number of shards; a node that disagrees
/// with a running one cannot join. Both can change after all nodes have stopped, the number only
/// with [`reshard_from`](super::JoinLeaderCoordinator::reshard_from). So choose several times the
/// number of nodes that you expect. Each coordinator counts its own fencing tokens, so they only
/// grow across a change if the clocks show the right time.
///
/// All coordinators on a store share the same shards. If a program has two sets of shards, for
/// example for mails and for images, join each with a namespace of its own:
/// `store.namespace("mails")`.
///
/// Both guarantee the following:
///
/// - No two nodes hold a valid guard of the same shard, while the clock rates of all nodes are
///   within 1 % of true time.
/// - The fencing tokens of a shard only grow.
/// - A write through a guard is rejected if a newer owner has already accessed the key.
#[async_trait]
pub trait ShardCoordinator: fmt::Debug + Send + Sync + 'static {
    /// Returns the name and the incarnation of this node.
    fn node(&self) -> &Node;

    /// Returns the number of shards. They are numbered from 0.
    fn count(&self) -> u32;

    /// Returns the other numbers of shards that the cluster has had. The default has none.
    ///
    /// A [cell](super::LocalShard::cell) passes to its owner only from its shard under one of them.
    fn former_counts(&self) -> &[u32] {
        &[]
    }

    /// Returns whether this node has reached the store in about the last time to live.
    ///
    /// Otherwise its [routes](Self::routes) can be outdated. The default returns `true`.
    fn is_connected(&self) -> bool {
        true
    }

    /// Returns the shard of a key; see [`ShardId::of`].
    fn shard_of(&self, key: &str) -> ShardId {
        ShardId::of(key, self.count())
    }

    /// Waits for the next shard that is assigned to this node or revoked from it.
    ///
    /// Returns `None` after [`leave`](ShardCoordinator::leave), and after an administrator has
    /// removed this node or another process has joined under its name. To return, join again. Each
    /// event is returned once, to one caller.
    ///
    /// # Cancel safety
    /// The call can be cancelled and repeated at any time; no event is lost.
    async fn next_event(&self) -> Option<ShardEvent>;

    /// Requests a specific shard for this node. Returns `None` if it was not available within
    /// `wait`.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the shard does not exist, or
    ///   if this node already owns it.
    /// - The store's error if it is permanent or lasts longer than `wait`.
    ///
    /// # Cancel safety
    /// A [`LeaseCoordinator`](super::LeaseCoordinator) withdraws a request that is dropped. A
    /// leader can still execute it. The shard then arrives as [`ShardEvent::Assigned`].
    async fn acquire(&self, shard: ShardId, wait: Wait) -> Result<Option<ShardGuard>>;

    /// Releases a shard, so that another node can own it. The same as [`ShardGuard::release`].
    ///
    /// # Errors
    /// Returns the same errors as [`ShardGuard::release`].
    async fn release(&self, guard: ShardGuard) -> Result<()> {
        guard.release().await
    }

    /// Returns the owner of a shard, or `None` if it is unassigned.
    ///
    /// Use it to route requests. The result may be out of date, so the receiving node must check
    /// its own guard.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the shard does not exist.
    /// - The store's error.
    async fn owner(&self, shard: ShardId) -> Result<Option<ShardOwner>>;

    /// Waits until the assignments differ from `known`, and returns them.
    ///
    /// Returns `None` if nothing changed within `wait`. It never misses the last state, but may
    /// skip states in between.
    ///
    /// # Errors
    /// Returns the store's error if it is permanent or lasts longer than `wait`.
    ///
    /// # Cancel safety
    /// The call can be cancelled and repeated at any time. Each call first reads all assignments,
    /// so a deadline must be longer than that.
    async fn watch(&self, known: Option<&Assignments>, wait: Wait) -> Result<Option<Assignments>>;

    /// Returns the owners of all shards with their addresses, and again after each change.
    ///
    /// [`ShardRouter`](super::ShardRouter) keeps the last item in memory. The stream continues
    /// after an outage. The default calls [`watch`](ShardCoordinator::watch), so it knows no
    /// addresses and ends at a permanent error.
    fn routes(&self) -> BoxStream<'_, Routes> {
        let route = |owner: &ShardOwner| (owner.shard, Peer::new(&owner.node, None));
        let next = move |known: Option<Assignments>| async move {
            let assignments = self.watch(known.as_ref(), Wait::Forever).await.ok()??;
            Some((assignments.shards.iter().map(route).collect(), Some(assignments)))
        };
        stream::unfold(None, next).boxed()
    }

    /// Leaves the cluster: this node gets no more shards, and all of its shards are revoked.
    ///
    /// [`next_event`](ShardCoordinator::next_event) returns `None` after the last revocation.
    /// Guards that it returned stay valid until they are released. Shards that it has not returned
    /// yet are released.
    ///
    /// The process may exit when this call and the [release](ShardGuard::release) of each guard
    /// have returned. Other nodes then wait for no time to live.
    ///
    /// # Errors
    /// Returns the store's error. Other nodes then treat this node as dead after its time to live.
    ///
    /// # Cancel safety
    /// If it is cancelled, the node has stopped, but may remain listed as dead.
    async fn leave(&self) -> Result<()>;
}

/// Checks the numbers of shards of a new coordinator.
pub(super) fn check_count(count: Count) -> Result<()> {
    let mut counts = std::iter::once(count.shards).chain(count.replaces);
    let Some(count) = counts.find(|count| !(1..=ShardMap::MAX_SHARDS as u32).contains(count)) else {
        return Ok(());
    };
    let message = format!("the number of shards must be 1 to {}, not {count}", ShardMap::MAX_SHARDS);
    Err(Error::invalid_input(message))
}

/// Checks that a coordinator with `count` shards has this one.
pub(super) fn check_shard(shard: ShardId, count: u32) -> Result<()> {
    if shard.get() < count {
        return Ok(());
    }
    Err(Error::invalid_input(format!("shard {shard} does not exist; use 0 to {}", count - 1)))
}

pub(super) fn already_owned(shard: ShardId) -> Error {
    Error::invalid_input(format!("this node already owns shard {shard}"))
}
