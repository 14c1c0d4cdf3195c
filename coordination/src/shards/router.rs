//! A service on top of a coordinator: routes keys to their owners, and serves the local shards.

mod alarms;
mod call;
mod hooks;
mod load_queue;
mod local;
mod ownership;
mod start;
mod status;
mod table;
mod task;

use std::{
    fmt,
    sync::{Arc, atomic::Ordering},
};

pub use call::Forwarded;
use futures_util::FutureExt;
use leasehold_core::{Error, ErrorKind, Result, Store};
use load_queue::LoadQueue;
pub use local::LocalShard;
pub use start::StartShardRouter;
pub use status::RouterStatus;
pub use table::Route;
use table::Table;
use task::Leave;
use tokio::sync::watch;

use super::coordinator::ShardCoordinator;
use crate::{Wait, call::within, fenced::alarm::Alarm, request_limit::RequestLimit};

/// Routes keys to the owners of their shards, and serves the shards of this node.
///
/// The router reads all events of its coordinator. [`call`](Self::call) brings a request to the
/// owner of its key, whose [`LocalShard`] has the [cells](LocalShard::cell) of the shard, and any
/// other state `S` that the router has [loaded](StartShardRouter::load). Before it releases a
/// shard, it [waits](StartShardRouter#handover) for these requests.
///
/// Clones share one background task. Dropping the last clone ends it and releases the shards
/// without waiting for requests, so call [`shutdown`](Self::shutdown) first.
///
/// # Examples
/// ```
/// # use leasehold_coordination::{Node, Wait, membership::NodeMetadata};
/// # use leasehold_coordination::shards::{LeaderCoordinator, Route, ShardRouter};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
/// let store = store.namespace("greetings")?; // for the cluster and the data of this service
/// let shards = LeaderCoordinator::join(store.clone(), Node::new("node-1")?, 256)
///     .metadata(NodeMetadata::default().address("10.0.0.7:8080"))
///     .await?;
/// let router = ShardRouter::start(shards, store)
///     .load(async |shard| shard.store().get_json::<String>(shard.id().to_string()).await)
///     .await;
/// match router.route("ada", Wait::Forever).await? {
///     Route::Local(shard) => println!("{}, ada", shard.state().as_deref().unwrap_or("hello")),
///     Route::Remote(owner) => println!("forward the request to {:?}", owner.address()),
/// }
/// router.shutdown().await
/// # }
/// ```
pub struct ShardRouter<S = ()>(Arc<Inner<S>>);

struct Inner<S> {
    coordinator: Arc<dyn ShardCoordinator>,
    store: Store,
    /// The task ends when the last receiver is dropped, and drops the sender when it ends.
    table: watch::Receiver<Table<S>>,
    loads: Arc<LoadQueue>,
    leave: Leave,
    alarms: Arc<[Arc<Alarm>]>,
    limit: RequestLimit,
}

impl ShardRouter {
    /// Starts to serve the shards of `coordinator`, whose fenced values are in `store`.
    ///
    /// Await the result to get the router. Call [`next_event`](ShardCoordinator::next_event) on no
    /// clone of the coordinator.
    pub fn start(coordinator: impl ShardCoordinator, store: Store) -> StartShardRouter {
        StartShardRouter::new(Arc::new(coordinator), store)
    }
}

impl<S> ShardRouter<S> {
    /// Returns the coordinator.
    pub fn coordinator(&self) -> &dyn ShardCoordinator {
        &*self.0.coordinator
    }

    /// Returns the place to which a request for `key` belongs.
    ///
    /// Waits while its shard has no owner, or while this node loads it.
    ///
    /// # Errors
    /// - [`Unavailable`](ErrorKind::Unavailable) if the shard had no known owner or was not loaded
    ///   within `wait`, or if the router has [stopped](Self::stopped). Its source is the last
    ///   permanent error of the coordinator, if no shard was assigned since.
    /// - The error of the shard's last [load](StartShardRouter::load), until the next one is due.
    ///
    /// # Cancel safety
    /// The call can be cancelled and repeated at any time.
    ///
    /// # Cost
    /// No request. For the reads in the background, see [`ShardCoordinator::routes`].
    pub async fn route(&self, key: impl AsRef<str>, wait: Wait) -> Result<Route<S>> {
        let (shard, mut table) = (self.0.coordinator.shard_of(key.as_ref()), self.0.table.clone());
        let clock = &*self.0.store.environment().clock;
        let route = Box::pin(async {
            let mut waiting = None;
            loop {
                // The route is taken under the lock, so that a release cannot miss this request.
                if let Some(mut route) = table.borrow_and_update().route(shard) {
                    // After an outage, the oldest requests are the closest to their deadlines.
                    if let (Ok(Route::Local(shard)), Some((since, _))) = (&mut route, waiting) {
                        shard.store.set_waits_since(since);
                    }
                    return route;
                }
                waiting.get_or_insert_with(|| (clock.monotonic(), self.0.loads.add_request(shard)));
                if table.changed().await.is_err() {
                    return Err(has_left());
                }
            }
        });
        let routed = match wait {
            Wait::Try => route.now_or_never(),
            Wait::For(limit) => within(clock, limit, route).await,
            Wait::Forever => Some(route.await),
        };
        routed.unwrap_or_else(|| Err(self.0.table.borrow().timed_out(shard)))
    }

    /// Returns the state of each shard and of the alarms, from memory.
    pub fn status(&self) -> RouterStatus {
        RouterStatus::of(&self.0.table.borrow(), &*self.0.coordinator, &self.0.alarms)
    }

    /// Reads all cells that have an [alarm](StartShardRouter::alarm), and writes the missing hints.
    ///
    /// Call it once on any node after a release has changed the due times of stored cells. Their
    /// owners notice the hints within ten minutes.
    ///
    /// # Errors
    /// The store's error.
    ///
    /// # Cancel safety
    /// The call can be cancelled and repeated at any time.
    ///
    /// # Cost
    /// One read for each cell, and one put for each missing hint.
    pub async fn sweep_alarms(&self) -> Result<()> {
        for alarm in self.0.alarms.iter() {
            alarm.sweep(&self.0.limit, 0).await?;
        }
        Ok(())
    }

    /// Leaves the cluster, waits for the running requests, and releases all shards.
    ///
    /// When it returns, the process may exit, and other nodes wait for no time to live. Until then,
    /// [`route`](Self::route) continues to return the other owners. During an outage of the store,
    /// it returns about 10 s after the ownerships have expired.
    ///
    /// # Errors
    /// Those of [`ShardCoordinator::leave`], which only one call returns. The router has stopped
    /// nevertheless.
    ///
    /// # Cancel safety
    /// If it is cancelled, the shutdown continues in the background. A further call waits for it.
    pub async fn shutdown(&self) -> Result<()> {
        let left = self.0.leave.result.clone().await;
        self.stopped().await;
        // A retry cannot succeed, so a loop around this call would never end.
        if self.0.leave.is_reported.swap(true, Ordering::Relaxed) { Ok(()) } else { left }
    }

    /// Waits until the router has released all shards and routes no more keys.
    ///
    /// That follows a [`shutdown`](Self::shutdown). It also happens if the record of this node was
    /// removed, or another process has its name. Then exit, or join again.
    ///
    /// # Cancel safety
    /// The call can be cancelled and repeated at any time.
    pub async fn stopped(&self) {
        let mut table = self.0.table.clone();
        while table.changed().await.is_ok() {}
    }
}

impl<S> Clone for ShardRouter<S> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<S> fmt::Debug for ShardRouter<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ShardRouter({:?})", self.0.coordinator)
    }
}

fn has_left() -> Error {
    Error::new(ErrorKind::Unavailable, "this node has left the cluster; send the request to another node")
}
