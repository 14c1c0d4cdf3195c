//! A service on top of a coordinator: routes keys to their owners, and serves the local shards.

mod local;
mod table;
mod task;

use std::{fmt, future::IntoFuture, sync::Arc};

use futures_util::{FutureExt, future::BoxFuture};
use leasehold_core::{Error, ErrorKind, Result, Store};
pub use local::LocalShard;
pub use table::Route;
use table::Table;
use task::Hooks;
use tokio::sync::watch;

use super::coordinator::ShardCoordinator;
use crate::{Wait, call::within};

/// Routes keys to the owners of their shards, and serves the shards of this node.
///
/// The router reads all events of its coordinator. It releases a revoked shard when the running
/// requests have ended, which is when all values of its [`LocalShard`] are dropped.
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
/// let shards = LeaderCoordinator::join(store.clone(), Node::new("node-1")?, 256)
///     .metadata(NodeMetadata::default().address("10.0.0.7:8080"))
///     .await?;
/// let router = ShardRouter::start(shards, store.namespace("visits")?).await;
/// match router.route("ada", Wait::Forever).await? {
///     Route::Local(shard) => assert_eq!(shard.store().increment("ada", 1).await?, 1),
///     Route::Remote(owner) => println!("forward the request to {:?}", owner.address()),
/// }
/// router.shutdown().await
/// # }
/// ```
#[derive(Clone)]
pub struct ShardRouter {
    coordinator: Arc<dyn ShardCoordinator>,
    store: Store,
    /// The task ends when the last receiver is dropped, and drops the sender when it ends.
    table: watch::Receiver<Table>,
}

impl ShardRouter {
    /// Starts to serve the shards of `coordinator`, whose fenced values are in `store`.
    ///
    /// Await the result to get the router. Call [`next_event`](ShardCoordinator::next_event) on no
    /// clone of the coordinator.
    pub fn start(coordinator: impl ShardCoordinator, store: Store) -> StartShardRouter {
        StartShardRouter { coordinator: Arc::new(coordinator), store, hooks: Hooks::default() }
    }

    /// Returns the coordinator.
    pub fn coordinator(&self) -> &dyn ShardCoordinator {
        &*self.coordinator
    }

    /// Returns the place to which a request for `key` belongs. Waits while its shard has no owner.
    ///
    /// # Errors
    /// [`Unavailable`](ErrorKind::Unavailable) if the shard had no known owner within `wait`, or if
    /// the router has [stopped](Self::stopped). Its source is the last permanent error of the
    /// coordinator, if no shard was assigned since.
    ///
    /// # Cancel safety
    /// The call can be cancelled and repeated at any time.
    ///
    /// # Cost
    /// No request. For the reads in the background, see [`ShardCoordinator::routes`].
    pub async fn route(&self, key: impl AsRef<str>, wait: Wait) -> Result<Route> {
        let (shard, mut table) = (self.coordinator.shard_of(key.as_ref()), self.table.clone());
        let route = Box::pin(async {
            loop {
                // The route is taken under the lock, so that a release cannot miss this request.
                if let Some(route) = table.borrow_and_update().route(shard) {
                    return Ok(route);
                }
                if table.changed().await.is_err() {
                    let message = "this node has left the cluster; send the request to another node";
                    return Err(Error::new(ErrorKind::Unavailable, message));
                }
            }
        });
        let routed = match wait {
            Wait::Try => route.now_or_never(),
            Wait::For(limit) => within(&*self.store.environment().clock, limit, route).await,
            Wait::Forever => Some(route.await),
        };
        routed.unwrap_or_else(|| {
            let message = format!("shard {shard} has no owner at the moment; retry, or wait longer");
            let failure = self.table.borrow().failure.clone();
            Err(failure.into_iter().fold(Error::new(ErrorKind::Unavailable, message), Error::with_source))
        })
    }

    /// Leaves the cluster, waits for the running requests, and releases all shards.
    ///
    /// When it returns, the process may exit, and other nodes wait for no time to live. Until then,
    /// [`route`](Self::route) continues to return the other owners.
    ///
    /// # Errors
    /// Those of [`ShardCoordinator::leave`]. The router has stopped nevertheless.
    ///
    /// # Cancel safety
    /// As for [`ShardCoordinator::leave`]. The shards are still released in the background.
    pub async fn shutdown(&self) -> Result<()> {
        let left = self.coordinator.leave().await;
        self.stopped().await;
        left
    }

    /// Waits until the router has released all shards and routes no more keys.
    ///
    /// That follows a [`shutdown`](Self::shutdown). It also happens if the record of this node was
    /// removed, or another process has its name. Then exit, or join again.
    ///
    /// # Cancel safety
    /// The call can be cancelled and repeated at any time.
    pub async fn stopped(&self) {
        let mut table = self.table.clone();
        while table.changed().await.is_ok() {}
    }
}

impl fmt::Debug for ShardRouter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ShardRouter({:?})", self.coordinator)
    }
}

/// A request to start a router, created by [`ShardRouter::start`]. Await it to get the router.
///
/// The hooks of one shard are called in turn: gain, loss, gain. Those of different shards run
/// concurrently, in tasks of the caller's runtime. If a hook panics, its shard is released.
///
/// # Panics
/// Awaiting it panics outside of a Tokio runtime.
#[must_use = "the router does not start unless this is awaited"]
pub struct StartShardRouter {
    coordinator: Arc<dyn ShardCoordinator>,
    store: Store,
    hooks: Hooks,
}

impl StartShardRouter {
    /// Calls `hook` when this node has gained a shard. Its requests wait until the hook returns.
    ///
    /// Use it to load state, or to spawn a task that keeps the shard until it is
    /// [revoked](LocalShard::revoked).
    pub fn on_gain<F>(mut self, hook: impl Fn(LocalShard) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.hooks.gain = Some(Box::new(move |shard| Box::pin(hook(shard))));
        self
    }

    /// Calls `hook` when this node loses a shard. The shard is released when it returns.
    ///
    /// After a revocation, the running requests have ended, and the hook can still write. If the
    /// ownership has expired, requests may still run, and all writes fail with `Fenced`.
    pub fn on_loss<F>(mut self, hook: impl Fn(LocalShard) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.hooks.loss = Some(Box::new(move |shard| Box::pin(hook(shard))));
        self
    }
}

impl IntoFuture for StartShardRouter {
    type Output = ShardRouter;
    type IntoFuture = BoxFuture<'static, ShardRouter>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let Self { coordinator, store, hooks } = self;
            let (sender, table) = watch::channel(Table::default());
            tokio::spawn(task::run(coordinator.clone(), store.clone(), hooks, sender));
            ShardRouter { coordinator, store, table }
        })
    }
}

impl fmt::Debug for StartShardRouter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StartShardRouter({:?})", self.coordinator)
    }
}
