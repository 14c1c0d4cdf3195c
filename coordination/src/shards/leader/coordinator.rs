//! The `LeaderCoordinator` handle and the request that creates it.

use std::{fmt, future::IntoFuture, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use leasehold_core::{BoxStream, Key, Result, Store, async_trait};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::{
    controller, follower,
    node::{ELECTION, Identity, OWNER_LABEL, ShardNode},
    records::{MAP, Topology, assignments, owner_name, read_map, read_topology},
    requests::{LeaderRequest, LeaderResponse, send_request},
    routes,
};
use crate::{
    Elections, Leases, Node, Ttl, Wait,
    election::LeaderView,
    locks::session::Session,
    membership::{Members, NodeMetadata, Removal, Role},
    shards::{
        assignments::{Assignments, ShardOwner},
        coordinator::{ShardCoordinator, already_owned, check_count, check_shard},
        counts::Count,
        events::{EventQueue, ShardEvent},
        guard::{ShardGuard, guard_gauge},
        map::ShardMap,
        plan::PlanOptions,
        routes::Routes,
        settings::Settings,
        shard::ShardId,
        signal::Signal,
    },
    watch::DeadlineWaiter,
};

/// A request to join a cluster, created by [`LeaderCoordinator::join`]. Await it to get the
/// coordinator.
#[must_use = "the node does not join unless this is awaited"]
#[derive(Debug)]
pub struct JoinLeaderCoordinator {
    store: Store,
    node: Node,
    count: Count,
    ttl: Ttl,
    role: Role,
    metadata: NodeMetadata,
    options: PlanOptions,
    removal: Removal,
}

impl JoinLeaderCoordinator {
    /// Sets how long a dead node remains the leader or the owner of its shards. The default is
    /// 10 s.
    pub fn ttl(mut self, ttl: Ttl) -> Self {
        self.ttl = ttl;
        self
    }

    /// Sets the metadata that other nodes can read. Its weight determines how many shards the node
    /// gets.
    pub fn metadata(mut self, metadata: NodeMetadata) -> Self {
        self.metadata = metadata;
        self
    }

    /// Sets the options that this node plans with while it is the leader.
    pub fn options(mut self, options: PlanOptions) -> Self {
        self.options = options;
        self
    }

    /// Removes the records of dead nodes while this node is the leader, for clusters whose nodes
    /// get a new name at each start.
    ///
    /// A record is removed after ten times its time to live, and earlier if more than 100 nodes are
    /// dead. A node that was only paused then stops taking part, and must join again. The leader
    /// first sees the node dead for one time to live while the store works, so an outage of the
    /// store removes no healthy node.
    pub fn remove_dead_nodes(mut self) -> Self {
        self.removal = Removal::Confirmed;
        self
    }

    /// Allows this node to replace the number of shards of the cluster, if that is `present`.
    ///
    /// All nodes with that number must have stopped. Most keys then have another shard.
    /// [Cells](crate::shards::LocalShard::cell) follow them, but other data does not. After the
    /// change, this setting has no effect.
    pub fn reshard_from(mut self, present: u32) -> Self {
        self.count.replaces = Some(present);
        self
    }

    /// Joins as an observer, which owns no shards and never becomes the leader. It can send
    /// requests.
    pub fn observer(mut self) -> Self {
        self.role = Role::Observer;
        self
    }
}

impl IntoFuture for JoinLeaderCoordinator {
    type Output = Result<LeaderCoordinator>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let Self { store, node, count, ttl, role, metadata, options, removal } = self;
            check_count(count)?;
            let leases = Leases::connect(store.clone(), node.clone()).await?;
            crate::outdated::check_cluster(&store, "_cluster/elections/shards/leader").await?;
            let session = Arc::new(Session::open(&leases, ttl).await?);
            let owner = owner_name(&node, &session.id)?;
            let settings = Settings::leader(count.shards);
            let metadata = settings.add_to(metadata);
            let published = metadata.clone().label(OWNER_LABEL, owner.as_str());
            let join = Members::join(store.clone(), node).ttl(ttl).role(role).metadata(published);
            let members = Members::connect(store).await?;
            let members = if removal == Removal::Never { members } else { members.removing_dead() };
            let join = join.renewal_thread(leases.renewal_thread());
            let (member, former_counts) = settings.join(members, join, Some(count)).await?;
            let node = Arc::new(ShardNode {
                signal: Signal::start(&leases, ttl)?,
                gauge: guard_gauge(&leases),
                elections: Elections::beside(&leases),
                leases,
                count: count.shards,
                is_observer: role == Role::Observer,
                ttl,
                options,
                removal,
                metadata,
                identity: Mutex::new(Identity { session, owner }),
                owned: Mutex::default(),
                changed: Arc::default(),
                events: EventQueue::default(),
                waiting: Mutex::default(),
                members: member.members().clone(),
                member: tokio::sync::Mutex::new(Some(member)),
                left: watch::Sender::new(false),
                map: watch::Sender::new(None),
                controller: watch::Sender::new(()),
                follower: watch::Sender::new(()),
            });
            let weak = Arc::downgrade(&node);
            node.leases.in_background(Box::pin(follower::run(weak.clone(), node.follower.subscribe())))?;
            if role != Role::Observer {
                node.signal.notify();
                node.leases.in_background(Box::pin(controller::run(weak, node.controller.subscribe())))?;
            }
            Ok(LeaderCoordinator { node, former_counts })
        })
    }
}

/// A shard coordinator whose leader assigns all shards in one map, stored as `_cluster/shard-map`.
///
/// The nodes elect a leader in the election `shards`. Only the leader writes the map and the
/// [`Topology`], under the fencing token of its term. Every node follows the map and owns its
/// shards while its session is valid.
///
/// A shard moves in three steps:
///
/// 1. The leader marks the shard as moving.
/// 2. The old owner finishes its work and releases the guard.
/// 3. The leader assigns the shard to the new owner, in the next epoch.
///
/// A dead node loses its shards when its session ends, not earlier. If the new owner leaves during
/// a move, the old one has 30 s more to release its guard, and then gets the shard again.
///
/// The leader moves as few shards as possible, and only a limited number at the same time; see
/// [`plan`](crate::shards::plan()).
///
/// # Errors in the background
/// Background tasks retry after an error, and report a permanent one as [`ShardEvent::Failed`]. A
/// node that cannot reach the store loses its session and its shards. It opens a new session as
/// soon as the store is available again.
///
/// # Cost
/// - One write of the map for each change or group of changes.
/// - For each node, the cost of [membership](crate::membership) and the renewals of one session.
/// - For each node, one read of the map and one of the election every tenth of the time to live.
///   If the store reports changes, the map is read ten times less often.
/// - For the leader, a list of the requests and of the members every third of the time to live,
///   and one read of a shared key every second, which announces changes.
#[derive(Clone)]
pub struct LeaderCoordinator {
    node: Arc<ShardNode>,
    former_counts: Vec<u32>,
}

impl LeaderCoordinator {
    /// Joins a cluster with `count` shards, numbered from 0.
    ///
    /// All nodes must use the same count.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `count` is 0 or more than
    ///   65,536, or if the name of the node is longer than 95 bytes.
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if a running node uses another
    ///   coordinator or count. If such a node has crashed, joining waits for its time to live.
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the store has recorded
    ///   another count; see [`reshard_from`](JoinLeaderCoordinator::reshard_from).
    /// - The errors of [`Leases::connect`].
    pub fn join(store: Store, node: Node, count: u32) -> JoinLeaderCoordinator {
        JoinLeaderCoordinator {
            store,
            node,
            count: Count { shards: count, replaces: None },
            ttl: Ttl::default(),
            role: Role::Follower,
            metadata: NodeMetadata::default(),
            options: PlanOptions::default(),
            removal: Removal::Never,
        }
    }

    /// Returns a client that lists the members of the cluster.
    pub fn members(&self) -> &Members {
        &self.node.members
    }

    /// Returns the leader that the store knows, or `None` if there was none yet. Costs two reads.
    ///
    /// # Errors
    /// Returns the same errors as [`Elections::observe`](crate::Elections::observe).
    pub async fn leader(&self) -> Result<Option<LeaderView>> {
        self.node.elections.observe(ELECTION).await
    }

    /// Reads the shard map. Returns `None` if no leader has written one yet. Costs one read.
    ///
    /// # Errors
    /// - [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if the stored value is not a shard map.
    /// - The store's error.
    pub async fn map(store: &Store) -> Result<Option<ShardMap>> {
        read_map(store).await
    }

    /// Reads the topology. Returns `None` if no leader has written one yet. Costs one read.
    ///
    /// # Errors
    /// - [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if the stored value is not a topology.
    /// - The store's error.
    pub async fn topology(store: &Store) -> Result<Option<Topology>> {
        read_topology(store).await
    }

    /// Sends a request to the leader through the store, and waits for the response.
    ///
    /// `key` identifies the request. The leader executes requests with the same key once, so retry
    /// with the same key after a timeout.
    ///
    /// # Errors
    /// - An indeterminate [`Timeout`](leasehold_core::ErrorKind::Timeout) if there was no response
    ///   within `timeout`.
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the key was used for another
    ///   request.
    /// - The store's error if it is permanent or lasts longer than 10 s.
    ///
    /// # Cost
    /// Two puts and one delete, and one read every tenth of the time to live. If the store reports
    /// changes, the response is read as soon as it is written.
    pub async fn request(
        &self,
        key: &str,
        request: LeaderRequest,
        timeout: Duration,
    ) -> Result<LeaderResponse> {
        let node = &self.node;
        send_request(node.store(), key, request, timeout, node.ttl.poll(), &|| node.signal.notify()).await
    }
}

#[async_trait]
impl ShardCoordinator for LeaderCoordinator {
    fn node(&self) -> &Node {
        self.node.leases.node()
    }

    fn count(&self) -> u32 {
        self.node.count
    }

    fn former_counts(&self) -> &[u32] {
        &self.former_counts
    }

    fn is_connected(&self) -> bool {
        self.node.identity.lock().session.validity().end_reason().is_none()
    }

    async fn next_event(&self) -> Option<ShardEvent> {
        self.node.events.next().await
    }

    /// Requests a specific shard from the leader. Returns `None` if it was not available within
    /// `wait`.
    ///
    /// The shard moves here like any other shard, so its owner has to release it first.
    async fn acquire(&self, shard: ShardId, wait: Wait) -> Result<Option<ShardGuard>> {
        let node = &self.node;
        check_shard(shard, node.count)?;
        if node.owned.lock().contains_key(&shard) {
            return Err(already_owned(shard));
        }
        let environment = node.store().environment();
        let timeout = match wait {
            // The leader needs some time to respond.
            Wait::Try => node.ttl.get(),
            Wait::For(duration) => duration,
            Wait::Forever => Duration::from_secs(100 * 365 * 24 * 3600),
        };
        let start = environment.clock.monotonic();
        let (sender, receiver) = oneshot::channel();
        node.waiting.lock().insert(shard, sender);
        let registration = WaitRegistration { node: node.clone(), shard };
        let to = node.identity.lock().owner.to_string();
        let request = LeaderRequest::Acquire { shard, to };
        let response = self.request(&environment.random_id(), request, timeout).await?;
        if let LeaderResponse::Refused(_) = response {
            return Ok(None);
        }
        let remaining = timeout.saturating_sub(environment.clock.monotonic().saturating_sub(start));
        tokio::select! {
            biased;
            guard = receiver => {
                drop(registration);
                Ok(guard.ok())
            }
            () = environment.clock.sleep(remaining) => Ok(None),
        }
    }

    /// Returns the owner of a shard, or `None` if it is unassigned. Costs one read.
    async fn owner(&self, shard: ShardId) -> Result<Option<ShardOwner>> {
        check_shard(shard, self.node.count)?;
        let map = read_map(self.node.store()).await?;
        Ok(map.and_then(|map| assignments(&map).shards.into_iter().find(|owner| owner.shard == shard)))
    }

    /// Waits until the assignments differ from `known`, and returns them.
    ///
    /// Costs one read of the map every tenth of the time to live, and after each change that the
    /// store reports.
    async fn watch(&self, known: Option<&Assignments>, wait: Wait) -> Result<Option<Assignments>> {
        let store = self.node.store();
        let mut changes = DeadlineWaiter::of_key(store, &Key::new(MAP)?, wait);
        loop {
            let current =
                changes.retry(|| read_map(store)).await?.map(|map| assignments(&map)).unwrap_or_default();
            if known != Some(&current) {
                return Ok(Some(current));
            }
            if !changes.pause(self.node.ttl.poll()).await {
                return Ok(None);
            }
        }
    }

    /// Returns the owners of all shards with their addresses, and again after each change.
    ///
    /// Costs a list of the members when the map has an unknown owner.
    fn routes(&self) -> BoxStream<'_, Routes> {
        routes::follow(&self.node)
    }

    /// Leaves the cluster: this node gets no more shards, and all of its shards are revoked.
    ///
    /// The session stays open until all guards are released, so that the node can finish its work.
    async fn leave(&self) -> Result<()> {
        let node = &self.node;
        let member = node.member.lock().await.take();
        node.stop();
        let left = match member {
            Some(member) => member.leave().await,
            None => Ok(()),
        };
        if !node.serves_shards() {
            node.follower.closed().await;
        }
        node.signal.send().await;
        left
    }
}

impl fmt::Debug for LeaderCoordinator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let owned = self.node.owned.lock().len();
        write!(f, "LeaderCoordinator({owned} of {} in {:?})", self.node.count, self.node.leases)
    }
}

/// Removes the entry of a caller that waits for a shard, also if the call is cancelled.
struct WaitRegistration {
    node: Arc<ShardNode>,
    shard: ShardId,
}

impl Drop for WaitRegistration {
    fn drop(&mut self) {
        self.node.waiting.lock().remove(&self.shard);
    }
}
