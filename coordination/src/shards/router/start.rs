//! The request that starts a router, with the functions of the program and the limits.

use std::{
    collections::BTreeMap,
    fmt,
    future::IntoFuture,
    sync::{Arc, Weak},
    time::{Duration, SystemTime},
};

use futures_util::future::BoxFuture;
use leasehold_core::{Key, Result, Store, metric};
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use super::{
    Inner, ShardRouter,
    alarms::Runner,
    has_left,
    hooks::{Hook, Hooks, Limits},
    load_queue::LoadQueue,
    local::{LocalShard, WeakRouter},
    ownership::Service,
    status::StatusGauges,
    table::Table,
    task::{self, Leave},
};
use crate::{
    Cell,
    fenced::{
        CellCache, VersionCache,
        alarm::{Alarm, due_of},
    },
    request_limit::RequestLimit,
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
    /// By their namespaces.
    alarms: BTreeMap<String, (Alarm, Hook<S, (), Key>)>,
    limits: Limits,
}

impl StartShardRouter {
    pub(super) fn new(coordinator: Arc<dyn ShardCoordinator>, store: Store) -> Self {
        let hooks = Hooks { load: Hook::new(async |_, ()| Ok(())), save: None };
        Self { coordinator, store, hooks, alarms: BTreeMap::new(), limits: Limits::default() }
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
    pub fn load<S: 'static, F>(
        self,
        load: impl Fn(LocalShard) -> F + Send + Sync + 'static,
    ) -> StartShardRouter<S>
    where
        F: Future<Output = Result<S>> + Send + 'static,
    {
        let Self { coordinator, store, hooks, alarms, limits } = self;
        let save = hooks.save.map(Hook::ignoring_state);
        let hooks = Hooks { load: Hook::new(move |shard, ()| load(shard)), save };
        let alarms =
            alarms.into_iter().map(|(name, (alarm, handler))| (name, (alarm, handler.ignoring_state())));
        StartShardRouter { coordinator, store, hooks, alarms: alarms.collect(), limits }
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
        self.hooks.save = Some(Hook::new(move |shard, ()| save(shard)));
        self
    }

    /// Calls `handler` for each cell in `namespace` that is due, also after a crash.
    ///
    /// `due` returns the time of a value, or `None` if nothing is due. All keys in the namespace
    /// must be cells of the type `T`, from `shard.store().namespace(namespace)`. An empty namespace
    /// stands for the cells of [`LocalShard::cell`]. A second alarm of a namespace replaces the
    /// first.
    ///
    /// # Guarantees
    /// - While a stored cell is due on the wall clock of its owner, that node calls the handler. It
    ///   repeats that, with pauses of up to a minute, until the handler has updated the cell.
    /// - A handler runs at least once, and not beside another one for its cell in the same
    ///   ownership. It is cancelled 2 s after its shard is revoked, and at the
    ///   [timeout](Self::alarm_timeout).
    /// - A value that no cell with this alarm has written is found by a daily sweep. That concerns
    ///   a restore, an older release and a plain fenced put.
    ///
    /// # Panics
    /// Panics if `namespace` is neither empty nor a valid [namespace](Store::namespace).
    ///
    /// # Cost
    /// An update that sets a due time first puts a small key, the *hint*, which is deleted after
    /// that time. While the cell stays in memory, an unchanged or later time costs nothing. Each
    /// node lists the hints of the next hour every ten minutes, and keeps up to 100,000 in memory.
    /// The sweep lists the namespace, and reads the cells that have changed.
    ///
    /// # Examples
    /// ```
    /// # use std::time::SystemTime;
    /// # use leasehold_coordination::{Cell, Node, shards::{LeaderCoordinator, ShardRouter}};
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
    /// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
    /// # let shards = LeaderCoordinator::join(store.clone(), Node::new("node-1")?, 4).await?;
    /// #[derive(Default, serde::Serialize, serde::Deserialize)]
    /// struct Cart {
    ///     expires: Option<SystemTime>,
    /// }
    ///
    /// let is_expired = |cart: &Cart| cart.expires.is_some_and(|time| time <= SystemTime::now());
    /// let router = ShardRouter::start(shards, store)
    ///     .alarm("carts", |cart: &Cart| cart.expires, move |_, cart| async move {
    ///         cart.erase_if(is_expired).await.map(drop)
    ///     })
    ///     .await;
    /// # router.shutdown().await }
    /// ```
    pub fn alarm<T, F>(
        mut self,
        namespace: &str,
        due: impl Fn(&T) -> Option<SystemTime> + Send + Sync + 'static,
        handler: impl Fn(LocalShard<S>, Cell<T>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        T: DeserializeOwned + Default + 'static,
        F: Future<Output = Result<()>> + Send + 'static,
    {
        let alarm = Alarm::new(&self.store, namespace, due_of(due), self.limits.periods);
        let (alarm, name) = (alarm.expect("the namespace of an alarm must be valid"), namespace.to_owned());
        let handler = Hook::new(move |shard: LocalShard<S>, cell| {
            let handled = shard.cell_in(&name, &cell).map(|cell| handler(shard, cell));
            async { handled?.await }
        });
        self.alarms.insert(namespace.to_owned(), (alarm, handler));
        self
    }

    /// Limits the handlers of each alarm that run at a time, to at least 1. The default is 64.
    ///
    /// Those that have failed before get at most half of that, so that they delay no other.
    pub fn max_alarms(mut self, max_alarms: usize) -> Self {
        self.limits.max_alarms = max_alarms.max(1);
        self
    }

    /// Sets the time after which the handler of an alarm is cancelled. The default is 60 s.
    pub fn alarm_timeout(mut self, timeout: Duration) -> Self {
        self.limits.alarm_timeout = timeout;
        self
    }

    /// Sets the periods of the alarms that are added afterwards.
    #[cfg(test)]
    pub(crate) fn periods(mut self, periods: crate::fenced::alarm::Periods) -> Self {
        self.limits.periods = periods;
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
    /// Shards with waiting requests are loaded first. The number is also the lowest
    /// [limit](crate::FencedStore#bursts) of the router's reads, and of its writes.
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
            let Self { coordinator, store, hooks, alarms, limits } = self;
            let (sender, table) = watch::channel(Table::new());
            let runners =
                alarms.into_iter().map(|(name, (alarm, handler))| Runner::new(alarm, name, handler));
            let runners = Vec::from_iter(runners);
            let router = Arc::new(Inner {
                coordinator: coordinator.clone(),
                store: store.clone(),
                table,
                loads: Arc::new(LoadQueue::new(limits.max_loads)),
                leave: Leave::new(coordinator.clone()),
                alarms: runners.iter().map(|runner| runner.alarm.clone()).collect(),
                limit: RequestLimit::new(limits.max_loads),
            });
            let (node, name) = (coordinator.node().name().to_owned(), store.to_string());
            let service = Service {
                store,
                versions: VersionCache::default(),
                cells: CellCache::new(limits.max_cell_bytes),
                counts: (coordinator.count(), coordinator.former_counts().into()),
                limit: router.limit.clone(),
                alarms: router.alarms.clone(),
                router: weak_router(Arc::downgrade(&router)),
                hooks,
                limits,
                loads: router.loads.clone(),
                table: sender,
                stuck_shards: metric!(Gauge, "leasehold_shards_stuck", "node" => node.clone(), "store" => name.clone()),
            };
            task::start(coordinator, service, router.leave.clone(), runners, StatusGauges::new(&node, &name));
            ShardRouter(router)
        })
    }
}

impl<S> fmt::Debug for StartShardRouter<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StartShardRouter({:?})", self.coordinator)
    }
}

fn weak_router<S: Send + Sync + 'static>(router: Weak<Inner<S>>) -> WeakRouter<S> {
    Arc::new(move |key, wait| {
        let (router, key) = (router.upgrade(), key.to_owned());
        Box::pin(async move { ShardRouter(router.ok_or_else(has_left)?).route(key, wait).await })
    })
}
