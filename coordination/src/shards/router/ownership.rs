//! One ownership of a shard: its load, its requests and its handover.

use std::{future::pending, pin::pin, sync::Arc, time::Duration};

use leasehold_core::{Backoff, Clock, Error, Result, Store, metrics::Gauge};
use tokio::sync::watch;
use tracing::warn;

use super::{
    hooks::{Hooks, Limits},
    load_queue::LoadQueue,
    local::{LocalShard, WeakRouter, without_state},
    table::{Slot, Table},
};
use crate::{
    FencedStore,
    call::within,
    fenced::{CellCache, VersionCache, alarm::Alarm},
    request_limit::RequestLimit,
    shards::{
        guard::{ShardGuard, lease_name},
        shard::ShardId,
    },
};

/// The pause after the first failure of a load. It doubles with each further one.
const FIRST_BACKOFF: Duration = Duration::from_millis(200);

/// The time between two warnings about a handover that waits for the program.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// The state that all ownerships of a router share.
pub(super) struct Service<S> {
    pub(super) store: Store,
    pub(super) versions: VersionCache,
    pub(super) cells: Arc<CellCache>,
    /// The number of shards, and the former ones.
    pub(super) counts: (u32, Arc<[u32]>),
    pub(super) limit: RequestLimit,
    pub(super) alarms: Arc<[Arc<Alarm>]>,
    pub(super) router: WeakRouter<S>,
    pub(super) hooks: Hooks<S>,
    pub(super) limits: Limits,
    pub(super) loads: Arc<LoadQueue>,
    pub(super) table: watch::Sender<Table<S>>,
    pub(super) stuck_shards: Gauge,
}

impl<S: Send + Sync + 'static> Service<S> {
    /// Accepts requests for a shard until it is revoked or lost, and then releases it.
    pub(super) async fn serve(&self, mut guard: ShardGuard) {
        let (id, revoke, (count, former)) = (guard.shard(), watch::Sender::new(false), self.counts.clone());
        guard.share(self.cells.clone(), &self.limit);
        let store = guard
            .fenced(self.store.clone())
            .with_cache(self.versions.clone())
            .with_alarms(self.alarms.clone());
        let store = store.with_placement(move |name| former_leases(name, id, count, &former));
        Ownership { service: self, guard: &guard, id, store, revoke }.run().await;
        if let Err(error) = guard.release().await {
            tracing::debug!(shard = id.get(), %error, "the shard is free after its time to live");
        }
    }

    /// Runs `task` in the caller's runtime, until it ends or the router is dropped.
    pub(super) fn spawn<F>(self: &Arc<Self>, task: impl FnOnce(Arc<Self>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (service, task) = (self.clone(), task(self.clone()));
        let task = Box::pin(async move {
            tokio::select! {
                biased;
                () = service.table.closed() => {}
                () = task => {}
            }
        });
        // The simulation runs the tasks of its machines itself.
        #[cfg(test)]
        let Some(task) = crate::testing::simulation::adopt_user_task(task) else { return };
        tokio::spawn(task);
    }

    pub(super) fn clock(&self) -> &dyn Clock {
        &*self.store.environment().clock
    }
}

/// Returns the leases of the other shards that the cell `name` had under the `former` numbers.
fn former_leases(name: &str, shard: ShardId, count: u32, former: &[u32]) -> Result<Vec<String>> {
    let owner = ShardId::of(name, count);
    if owner != shard {
        return Err(Error::invalid_input(format!(
            "the cell belongs to shard {owner}, not to shard {shard}; route the request by the name of the cell"
        )));
    }
    let shards = former.iter().map(|count| ShardId::of(name, *count));
    Ok(shards.filter(|former| *former != shard).map(lease_name).collect())
}

struct Ownership<'a, S> {
    service: &'a Service<S>,
    guard: &'a ShardGuard,
    id: ShardId,
    store: FencedStore,
    /// Has a receiver for each [`LocalShard`].
    revoke: watch::Sender<bool>,
}

impl<S: Send + Sync + 'static> Ownership<'_, S> {
    /// Returns when the shard may be released.
    async fn run(&self) {
        let mut loaded = None;
        let accept_requests = async {
            let state = loaded.insert(self.load().await);
            self.publish(Slot::Ready(self.local(state.clone(), self.service.router.clone())));
            self.service.alarms.iter().for_each(|alarm| alarm.outdated.notify_one());
            pending().await
        };
        tokio::select! {
            biased;
            () = self.guard.revoked() => {}
            _ = self.guard.ended() => {}
            () = accept_requests => {}
        }
        self.service.table.send_modify(|table| drop(table.local.remove(&self.id)));
        self.revoke.send_replace(true);
        let Some(state) = loaded else { return };
        tokio::select! {
            biased;
            () = self.hand_over(state) => {}
            () = self.report_stuck() => {}
        }
    }

    /// Loads the state, and retries until that succeeds.
    async fn load(&self) -> Arc<S> {
        let Service { limits, loads, store, .. } = self.service;
        let backoff = Backoff::new(FIRST_BACKOFF, limits.max_backoff.max(FIRST_BACKOFF));
        let mut failures = 0;
        loop {
            self.publish(Slot::Loading);
            let error = match self.attempt(loads.admit(self.id).await).await {
                Ok(state) => return Arc::new(state),
                Err(error) => error,
            };
            warn!(shard = self.id.get(), %error, "the shard could not be loaded; it is tried again");
            if self.guard.is_valid() {
                self.publish(Slot::Failed(error));
            }
            backoff.wait(failures, store.environment()).await;
            failures = failures.saturating_add(1);
        }
    }

    /// Calls the load of the program. Drops `permit` when the load ends, or has become slow.
    async fn attempt(&self, permit: impl Sized) -> Result<S> {
        let Service { hooks, limits, router, .. } = self.service;
        let mut load = pin!(hooks.load.call(self.local(Arc::new(()), without_state(router.clone())), ()));
        if let Some(result) = within(self.clock(), limits.slow_load, &mut load).await {
            return result;
        }
        drop(permit);
        warn!(shard = self.id.get(), time = ?limits.slow_load, "the shard is still loading");
        load.await
    }

    /// Waits for the running requests, and lets the program save `state`.
    async fn hand_over(&self, state: Arc<S>) {
        let Service { hooks, limits, router, .. } = self.service;
        let shard = self.id.get();
        let drain = pin!(async {
            tokio::select! {
                biased;
                () = self.revoke.closed() => {}
                // The store rejects the requests that still run, and one may never end.
                _ = self.guard.ended() => {}
            }
        });
        if within(self.clock(), limits.drain_timeout, drain).await.is_none() {
            warn!(shard, "the handover continues although the program still holds a LocalShard");
        }
        let Some(save) = &hooks.save else { return };
        match within(
            self.clock(),
            limits.save_timeout,
            pin!(save.call(self.local(state, router.clone()), ())),
        )
        .await
        {
            Some(Ok(())) => {}
            Some(Err(error)) => warn!(shard, %error, "the shard is released although it was not saved"),
            None => warn!(shard, "the shard is released although its save has not ended in time"),
        }
    }

    /// Reports a handover that takes long, in the log and in a metric. Never returns.
    async fn report_stuck(&self) {
        self.clock().sleep(WARNING_INTERVAL).await;
        let _counted = Counted::new(&self.service.stuck_shards);
        loop {
            let (shard, holders) = (self.id.get(), self.revoke.receiver_count());
            warn!(
                shard,
                holders, "the shard serves no requests until its save ends and each LocalShard is dropped"
            );
            self.clock().sleep(WARNING_INTERVAL).await;
        }
    }

    fn local<T>(&self, state: Arc<T>, router: WeakRouter<T>) -> LocalShard<T> {
        LocalShard { id: self.id, store: self.store.clone(), state, revoked: self.revoke.subscribe(), router }
    }

    fn publish(&self, slot: Slot<S>) {
        self.service.table.send_modify(|table| {
            table.local.insert(self.id, slot);
            table.failure = None;
        });
    }

    fn clock(&self) -> &dyn Clock {
        self.service.clock()
    }
}

/// Adds one to a gauge until it is dropped.
struct Counted<'a>(&'a Gauge);

impl<'a> Counted<'a> {
    fn new(gauge: &'a Gauge) -> Self {
        gauge.add(1);
        Self(gauge)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.add(-1);
    }
}
