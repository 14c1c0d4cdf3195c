//! The request that starts a router, with the functions of the program and the limits.

use std::{fmt, future::IntoFuture, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use leasehold_core::{Result, Store, metric};
use tokio::sync::watch;

use super::{
    ShardRouter,
    hooks::{Hook, Hooks, Limits},
    load_queue::LoadQueue,
    local::LocalShard,
    ownership::Service,
    status::StatusGauges,
    table::Table,
    task::{self, Leave},
};
use crate::{
    fenced::{CellCache, ReadLimit, VersionCache},
    shards::coordinator::ShardCoordinator,
};

/// A request to start a router, created by [`ShardRouter::start`]. Await it to get the router.
///
/// The router calls the functions of one shard in turn: [`load`](Self::load), [`save`](Self::save),
/// and `load` again in the next ownership. Those of different shards run concurrently, in tasks of
/// the caller's runtime.
///
/// # Handover
/// When a shard is revoked, the router accepts no more requests for it, and then does this:
///
/// 1. It waits for the running requests, at most for [`drain_timeout`](Self::drain_timeout).
/// 2. It calls `save`, and cancels it after [`save_timeout`](Self::save_timeout).
/// 3. It releases the shard. The store of a request that still runs then fails with `Fenced`.
///
/// It logs a warning if it has cut a step short. If the ownership has expired instead, it skips the
/// first step, and `save` cannot write.
///
/// With longer limits, a handover that waits logs a warning every 30 s, and the metric
/// `leasehold_shards_stuck` counts its shard.
///
/// # Panics
/// Awaiting it panics outside of a Tokio runtime.
#[must_use = "the router does not start unless this is awaited"]
pub struct StartShardRouter<S = ()> {
    coordinator: Arc<dyn ShardCoordinator>,
    store: Store,
    hooks: Hooks<S>,
    limits: Limits,
}

impl StartShardRouter {
    pub(super) fn new(coordinator: Arc<dyn ShardCoordinator>, store: Store) -> Self {
        let hooks = Hooks { load: Hook::new(async |_| Ok(())), save: None };
        Self { coordinator, store, hooks, limits: Limits::default() }
    }

    /// Calls `load` when this node has gained a shard. Its result is the [state](LocalShard::state)
    /// of that ownership.
    ///
    /// The requests of the shard wait until it returns. If it fails or panics, they receive the
    /// error, as do further requests until the router calls it again after a
    /// [backoff](Self::max_load_backoff). If the shard is lost meanwhile, the load is cancelled.
    ///
    /// The state can keep a clone of [`LocalShard::store`]. It must not keep the shard itself,
    /// which would delay each handover like a request that never ends.
    pub fn load<S, F>(self, load: impl Fn(LocalShard) -> F + Send + Sync + 'static) -> StartShardRouter<S>
    where
        F: Future<Output = Result<S>> + Send + 'static,
    {
        let Self { coordinator, store, hooks, limits } = self;
        let save = hooks.save.map(Hook::ignoring_state);
        let hooks = Hooks { load: Hook::new(load), save };
        StartShardRouter { coordinator, store, hooks, limits }
    }
}

impl<S> StartShardRouter<S> {
    /// Calls `save` once when this node loses a shard that it has loaded; see
    /// [above](Self#handover).
    ///
    /// If it fails or panics, the router logs a warning and releases the shard. After an expiry or
    /// a crash, nothing can be saved, so write what must not be lost before you acknowledge it.
    pub fn save<F>(mut self, save: impl Fn(LocalShard<S>) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<()>> + Send + 'static,
    {
        self.hooks.save = Some(Hook::new(save));
        self
    }

    /// Limits the memory of the [cells](LocalShard::cell) of all shards. The default is 256 MiB.
    ///
    /// Beyond it, the cells that were used least recently are evicted. Three quarters are for JSON,
    /// with 1 KiB more for each cell. The rest is for the parsed values that were used last, each
    /// of which counts as eight times its JSON.
    pub fn max_cell_bytes(mut self, max_bytes: usize) -> Self {
        self.limits.max_cell_bytes = max_bytes;
        self
    }

    /// Limits the loads that run at a time, to at least 1. The default is 16.
    ///
    /// Shards with waiting requests are loaded first. Together, the loads send `max_loads` reads
    /// at a time through their fenced stores, and up to 16 times as many while the store responds
    /// within a second. More would delay the renewals on a small server, until all shards expire.
    pub fn max_loads(mut self, max_loads: usize) -> Self {
        self.limits.max_loads = max_loads;
        self
    }

    /// Sets the time after which a load no longer counts for [`max_loads`](Self::max_loads). The
    /// default is 30 s.
    ///
    /// The load continues, and the router logs a warning.
    pub fn slow_load_after(mut self, time: Duration) -> Self {
        self.limits.slow_load = time;
        self
    }

    /// Sets the longest pause after a failed load. The default is 30 s.
    ///
    /// The pauses of a shard start at 0.2 s and double.
    pub fn max_load_backoff(mut self, max_backoff: Duration) -> Self {
        self.limits.max_backoff = max_backoff;
        self
    }

    /// Sets how long a [handover](Self#handover) waits for running requests. The default is 20 s.
    pub fn drain_timeout(mut self, timeout: Duration) -> Self {
        self.limits.drain_timeout = timeout;
        self
    }

    /// Sets how long a [handover](Self#handover) waits for `save`. The default is 10 s.
    pub fn save_timeout(mut self, timeout: Duration) -> Self {
        self.limits.save_timeout = timeout;
        self
    }
}

impl<S: Send + Sync + 'static> IntoFuture for StartShardRouter<S> {
    type Output = ShardRouter<S>;
    type IntoFuture = BoxFuture<'static, ShardRouter<S>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let Self { coordinator, store, hooks, limits } = self;
            let (sender, table) = watch::channel(Table::new());
            let loads = Arc::new(LoadQueue::new(limits.max_loads));
            let (node, name) = (coordinator.node().name().to_owned(), store.to_string());
            let service = Service {
                store: store.clone(),
                versions: VersionCache::default(),
                cells: CellCache::new(limits.max_cell_bytes),
                counts: (coordinator.count(), coordinator.former_counts().into()),
                read_limit: ReadLimit::new(limits.max_loads),
                hooks,
                limits,
                loads: loads.clone(),
                table: sender,
                stuck_shards: metric!(Gauge, "leasehold_shards_stuck", "node" => node.clone(), "store" => name.clone()),
            };
            let leave = Leave::new(coordinator.clone());
            task::start(coordinator.clone(), service, leave.clone(), StatusGauges::new(&node, &name));
            ShardRouter { coordinator, store, table, loads, leave }
        })
    }
}

impl<S> fmt::Debug for StartShardRouter<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StartShardRouter({:?})", self.coordinator)
    }
}
