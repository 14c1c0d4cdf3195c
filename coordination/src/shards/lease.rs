//! A shard coordinator without a leader: each shard is a lease, and each node acquires its share.

mod balancer;
mod parking;
mod release;
mod rounds;
mod routes;
mod schedule;
mod search;
mod window;

use std::{fmt, future::IntoFuture, sync::Arc, time::Duration};

use balancer::Balancer;
use futures_util::{StreamExt, TryStreamExt, future::BoxFuture, stream};
use leasehold_core::{BoxStream, Result, Store, async_trait};

use super::{
    assignments::{Assignments, ShardOwner},
    coordinator::{ShardCoordinator, already_owned, check_count, check_shard},
    counts::Count,
    events::ShardEvent,
    guard::{ShardGuard, lease_name},
    leader::remove_map,
    routes::Routes,
    settings::Settings,
    shard::ShardId,
    signal::Signal,
};
use crate::{
    LeaseState, Leases, Node, Token, Ttl, Wait,
    call::listed,
    lease::{driver::Driver, record::Record},
    membership::{Members, NodeMetadata, Removal, Role, read_heartbeat},
    watch::DeadlineWaiter,
};

const MAX_CONCURRENT_READS: usize = 16;

/// A request to join a cluster, created by [`LeaseCoordinator::join`]. Await it to get the
/// coordinator.
#[must_use = "the node does not join unless this is awaited"]
#[derive(Debug)]
pub struct JoinLeaseCoordinator {
    store: Store,
    node: Node,
    count: Count,
    records_count: bool,
    ttl: Ttl,
    metadata: NodeMetadata,
    takes_share: bool,
    removal: Removal,
    parks: bool,
}

impl JoinLeaseCoordinator {
    /// Sets how long a shard stays assigned to a dead node. The default is 30 s.
    ///
    /// The leases are renewed at least three times in this time.
    pub fn ttl(mut self, ttl: Ttl) -> Self {
        self.ttl = ttl;
        self
    }

    /// Sets the metadata that other nodes can read. Its weight determines the node's share of the
    /// shards.
    pub fn metadata(mut self, metadata: NodeMetadata) -> Self {
        self.metadata = metadata;
        self
    }

    /// Allows this node to replace the number of shards of the cluster, if that is `present`; see
    /// [`JoinLeaderCoordinator::reshard_from`](super::JoinLeaderCoordinator::reshard_from).
    pub fn reshard_from(mut self, present: u32) -> Self {
        self.count.replaces = Some(present);
        self
    }

    /// Neither checks nor records the number of shards, for a log, whose settings have it.
    #[doc(hidden)]
    pub fn without_recorded_count(mut self) -> Self {
        self.records_count = false;
        self
    }

    /// Assigns no shards to this node automatically. It owns only the shards that it requests with
    /// [`acquire`](ShardCoordinator::acquire).
    pub fn on_request_only(mut self) -> Self {
        self.takes_share = false;
        self
    }

    /// Removes the records of dead nodes, for clusters whose nodes get a new name at each start.
    ///
    /// A record is removed after ten times its time to live, and earlier if more than 100 nodes are
    /// dead. A node that was only paused then stops taking part, and must join again. This node
    /// first sees the other one dead for one time to live while the store works, so an outage of
    /// the store removes no healthy node.
    ///
    /// If the store reports the [age](leasehold_core::Metadata::age) of its values, a node that
    /// joins does not wait for dead ones.
    pub fn remove_dead_nodes(mut self) -> Self {
        self.removal = Removal::Confirmed;
        self
    }

    /// Works like [`remove_dead_nodes`](Self::remove_dead_nodes), but trusts a single list. It
    /// suits processes that run for less than a time to live.
    ///
    /// After a long outage of the store, it also removes healthy nodes. Use it only if all nodes
    /// join again by themselves.
    pub fn remove_dead_nodes_at_once(mut self) -> Self {
        self.removal = Removal::AtOnce;
        self
    }

    /// Lets this node [park](ShardGuard::park_until) shards without work, which need no renewals.
    ///
    /// It leaves the parked shards of other live nodes alone, unless they exceed their share. Nodes
    /// without this option acquire them like free ones, which is safe.
    ///
    /// # Cost
    /// A node that holds no lease sends four heartbeats in three times to live. If it knows at most
    /// 12 nodes, it reads their heartbeats instead of most lists. It neither polls nor writes the
    /// key that announces changes, so a handover can take half the time to live.
    pub fn parking(mut self) -> Self {
        self.parks = true;
        self
    }
}

impl IntoFuture for JoinLeaseCoordinator {
    type Output = Result<LeaseCoordinator>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let Self { store, node, count, records_count, ttl, metadata, takes_share, removal, parks } = self;
            check_count(count)?;
            let leases = Leases::connect(store.clone(), node.clone()).await?;
            crate::outdated::check_cluster(&store, "_locks/shard-0").await?;
            let role = if takes_share { Role::Follower } else { Role::Observer };
            let settings = Settings::lease(count.shards);
            let join =
                Members::join(store.clone(), node).ttl(ttl).role(role).metadata(settings.add_to(metadata));
            let members = Members::connect(store.clone()).await?;
            let members = if removal == Removal::Never { members } else { members.removing_dead() };
            let join = join.renewal_thread(leases.renewal_thread());
            let (member, former_counts) =
                settings.join(members, join, records_count.then_some(count)).await?;
            remove_map(&store).await?;
            let parks = parks && takes_share;
            let signal = if parks { Signal::disabled(&leases, ttl) } else { Signal::start(&leases, ttl)? };
            let balancer = Arc::new(Balancer::new(leases, count.shards, ttl, member, signal, parks));
            if takes_share {
                balancer.signal.notify();
                let task = rounds::run(Arc::downgrade(&balancer), removal);
                balancer.leases.in_background(Box::pin(task))?;
            }
            Ok(LeaseCoordinator { balancer, former_counts })
        })
    }
}

/// A shard coordinator without a leader. Shard `n` is the lease `_locks/shard-n`.
///
/// All nodes read the same list of members, so each node can compute its own share, by weight. It
/// acquires free shards up to this share, starting with those for which it has the highest
/// rendezvous score. When another node joins, it releases the excess shards with the lowest scores.
/// The shards of a dead node become free after the time to live of their leases.
///
/// # Cost
/// One put for each renewal of each shard, which is every 10 s or more often with the default time
/// to live, and the heartbeats of a [member](crate::membership). Two lists of the members in each
/// time to live, and one read of a shared key every second, which announces changes.
///
/// A node that lacks shards reads all leases after each change, and at growing intervals until it
/// has its share. Above 4,096 shards, that delays a handover by more than a second. With many
/// shards, a [`LeaderCoordinator`](super::LeaderCoordinator) is much cheaper.
///
/// # Examples
/// ```
/// # use leasehold_coordination::{Node, shards::{LeaseCoordinator, ShardEvent, ShardCoordinator}};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
/// let shards = LeaseCoordinator::join(store.clone(), Node::new("node-1")?, 1).await?;
/// while let Some(event) = shards.next_event().await {
///     if let ShardEvent::Assigned(guard) = event {
///         guard.fenced(store.namespace("results")?).put("last", "42").await?;
/// #       shards.leave().await?;
///     }
/// }
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct LeaseCoordinator {
    balancer: Arc<Balancer>,
    former_counts: Vec<u32>,
}

impl LeaseCoordinator {
    /// Joins a cluster with `count` shards, numbered from 0. All nodes must use the same count.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `count` is 0 or more than
    ///   65,536.
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if a running node uses another
    ///   coordinator or count. If such a node has crashed, joining waits for its time to live.
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the store has recorded
    ///   another count; see [`reshard_from`](JoinLeaseCoordinator::reshard_from).
    /// - The errors of [`Leases::connect`].
    pub fn join(store: Store, node: Node, count: u32) -> JoinLeaseCoordinator {
        let ttl = Ttl::new(Duration::from_secs(30)).unwrap_or_default();
        let metadata = NodeMetadata::default();
        JoinLeaseCoordinator {
            store,
            node,
            count: Count { shards: count, replaces: None },
            records_count: true,
            ttl,
            metadata,
            takes_share: true,
            removal: Removal::Never,
            parks: false,
        }
    }

    /// Returns the owners of the shards in `store`, without joining. This does not write.
    ///
    /// Unlike [`owners`](super::owners), it leaves out expired leases, if the store reports the
    /// [age](leasehold_core::Metadata::age) of its values. A released shard may be
    /// [parked](ShardGuard::park_until), so it counts for its last owner while that node sends
    /// heartbeats, with [`is_released`](ShardOwner::is_released). Use the result only for display.
    ///
    /// # Errors
    /// Those of `owners`.
    ///
    /// # Cost
    /// One list request, one read for each shard, and one more for each that is released.
    pub async fn live_owners(store: &Store) -> Result<Assignments> {
        let owner = |shard, Record { holder, token, state, ttl, .. }, age: Option<Duration>| async move {
            let is_released = state == LeaseState::Released;
            let (state, age) = match state {
                LeaseState::Released => match read_heartbeat(store, holder.name()).await? {
                    Some(heartbeat) => (LeaseState::Held, heartbeat.age),
                    None => return Ok(None),
                },
                state => (state, age),
            };
            let is_live = age.unwrap_or_default() < ttl.takeover_delay();
            let owner = shard_owner(shard, holder.name(), token, state).filter(|_| is_live);
            Ok(owner.map(|owner| ShardOwner { is_released, ..owner }))
        };
        read_owners(store, owner).await
    }

    /// Returns a client that lists the members of the cluster.
    pub fn members(&self) -> &Members {
        &self.balancer.members
    }

    async fn assignments(&self) -> Result<Assignments> {
        let reads = (0..self.balancer.count).map(|number| self.owner(ShardId::new(number)));
        let owners: Vec<_> = stream::iter(reads).buffered(MAX_CONCURRENT_READS).try_collect().await?;
        Ok(Assignments { shards: owners.into_iter().flatten().collect() })
    }
}

#[async_trait]
impl ShardCoordinator for LeaseCoordinator {
    fn node(&self) -> &Node {
        self.balancer.leases.node()
    }

    fn count(&self) -> u32 {
        self.balancer.count
    }

    fn former_counts(&self) -> &[u32] {
        &self.former_counts
    }

    fn is_connected(&self) -> bool {
        let Balancer { members, ttl, .. } = &*self.balancer;
        self.balancer.clock().monotonic() < members.last_view().1 + 2 * ttl.get()
    }

    async fn next_event(&self) -> Option<ShardEvent> {
        self.balancer.events.next().await
    }

    async fn acquire(&self, shard: ShardId, wait: Wait) -> Result<Option<ShardGuard>> {
        let balancer = &self.balancer;
        check_shard(shard, balancer.count)?;
        if balancer.owns(shard) {
            return Err(already_owned(shard));
        }
        let request = balancer.leases.acquire(lease_name(shard)).ttl(balancer.ttl).wait(wait).into_future();
        let clock = &balancer.leases.store().environment().clock;
        // This node can get the shard as a part of its share in the meantime.
        let is_assigned = async {
            while !balancer.owns(shard) {
                clock.sleep(balancer.ttl.poll()).await;
            }
        };
        tokio::select! {
            biased;
            lease = request => Ok(lease?.map(|lease| {
                // No release precedes this change of the routes.
                balancer.signal.notify();
                balancer.add_shard(shard, lease, true)
            })),
            () = is_assigned => Err(already_owned(shard)),
        }
    }

    /// Returns the owner of a shard, or `None` if it is unassigned. Costs one read.
    async fn owner(&self, shard: ShardId) -> Result<Option<ShardOwner>> {
        check_shard(shard, self.balancer.count)?;
        let view = self.balancer.leases.observe(lease_name(shard)).await?;
        Ok(view.and_then(|view| shard_owner(shard, view.holder.name(), view.token, view.state)))
    }

    /// Waits until the assignments differ from `known`, and returns them.
    ///
    /// Costs one read for each shard every third of the time to live, and after each change that
    /// the store reports.
    async fn watch(&self, known: Option<&Assignments>, wait: Wait) -> Result<Option<Assignments>> {
        let store = self.balancer.leases.store();
        let mut changes = DeadlineWaiter::of_prefix(store, &lease_prefix(), wait)?;
        loop {
            let assignments = changes.retry(|| self.assignments()).await?;
            if known != Some(&assignments) {
                return Ok(Some(assignments));
            }
            if !changes.pause(self.balancer.ttl.renewal()).await {
                return Ok(None);
            }
        }
    }

    /// Returns the owners of all shards with their addresses, and again after each change.
    ///
    /// Costs one read for each shard after a change, and then at growing intervals. An idle node
    /// finally sends one read in 4 s on average.
    fn routes(&self) -> BoxStream<'_, Routes> {
        routes::follow(&self.balancer)
    }

    async fn leave(&self) -> Result<()> {
        let left = match self.balancer.stop() {
            Some(member) => member.leave().await,
            None => Ok(()),
        };
        self.balancer.finish().await;
        left
    }
}

impl fmt::Debug for LeaseCoordinator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Balancer { leases, count, .. } = &*self.balancer;
        write!(f, "LeaseCoordinator({} of {count} in {leases:?})", self.balancer.owned_count())
    }
}

/// Reads the owners of all shards in `store` from their leases, without joining the cluster.
pub(super) async fn read_assignments(store: &Store) -> Result<Assignments> {
    let owner = |shard, Record { holder, token, state, .. }, _| async move {
        Ok(shard_owner(shard, holder.name(), token, state))
    };
    read_owners(store, owner).await
}

/// Reads all leases. `owner` receives the record of each, and its age.
async fn read_owners<F: Future<Output = Result<Option<ShardOwner>>>>(
    store: &Store,
    owner: impl Fn(ShardId, Record, Option<Duration>) -> F + Copy,
) -> Result<Assignments> {
    let prefix = lease_prefix();
    let mut shards: Vec<_> = listed(store, &prefix)
        .try_filter_map(|entry| {
            let number = entry.key.as_str().strip_prefix(&prefix).and_then(|number| number.parse().ok());
            async move { Ok(number.map(|number| (ShardId::new(number), entry.key))) }
        })
        .map_ok(|(shard, key)| async move {
            match Driver::new(store.clone(), key).record().await {
                Ok(Some((record, age))) => owner(shard, record, age).await,
                // A lock can have the name of a shard.
                Err(error) if error.kind() == leasehold_core::ErrorKind::InvalidInput => Ok(None),
                result => result.map(|_| None),
            }
        })
        .try_buffered(MAX_CONCURRENT_READS)
        .try_filter_map(|owner| async move { Ok(owner) })
        .try_collect()
        .await?;
    shards.sort_unstable_by_key(|owner: &ShardOwner| owner.shard);
    Ok(Assignments { shards })
}

/// Returns the key prefix of all shard leases.
fn lease_prefix() -> String {
    format!("{}/shard-", crate::lease::PREFIX)
}

/// Returns the owner of a shard from the record of its lease, or `None` if the lease was released.
fn shard_owner(shard: ShardId, node: &str, token: Token, state: LeaseState) -> Option<ShardOwner> {
    let moving_to = match state {
        LeaseState::Released => return None,
        LeaseState::Transferred { to } => Some(to),
        LeaseState::Held => None,
    };
    Some(ShardOwner { shard, node: node.to_owned(), token, moving_to, is_released: false })
}
