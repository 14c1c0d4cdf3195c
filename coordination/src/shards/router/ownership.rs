//! One ownership of a shard: its load, its requests and its handover.

use std::{future::pending, pin::pin, sync::Arc, time::Duration};

use leasehold_core::{Backoff, Clock, Error, Result, Store, metrics::Gauge};
use tokio::sync::watch;
use tracing::warn;

use super::{
    hooks::{Hooks, Limits},
    load_queue::LoadQueue,
    local::LocalShard,
    table::{Slot, Table},
};
use crate::{
    FencedStore,
    call::within,
    fenced::{CellCache, ReadLimit, VersionCache},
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
    /// Limits the reads of all loads.
    pub(super) read_limit: ReadLimit,
    pub(super) hooks: Hooks<S>,
    pub(super) limits: Limits,
    pub(super) loads: Arc<LoadQueue>,
    pub(super) table: watch::Sender<Table<S>>,
    pub(super) stuck_shards: Gauge,
}

impl<S> Service<S> {
    /// Accepts requests for a shard until it is revoked or lost, and then releases it.
    pub(super) async fn serve(&self, mut guard: ShardGuard) {
        let (id, revoke, (count, former)) = (guard.shard(), watch::Sender::new(false), self.counts.clone());
        guard.share_cells(self.cells.clone());
        let store = guard.fenced(self.store.clone()).with_cache(self.versions.clone());
        let store = store.with_placement(move |name| former_leases(name, id, count, &former));
        Ownership { service: self, guard: &guard, id, store, revoke }.run().await;
        if let Err(error) = guard.release().await {
            tracing::debug!(shard = id.get(), %error, "the shard is free after its time to live");
        }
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

impl<S> Ownership<'_, S> {
    /// Returns when the shard may be released.
    async fn run(&self) {
        let mut loaded = None;
        let accept_requests = async {
            let state = loaded.insert(self.load().await);
            self.publish(Slot::Ready(self.local(state.clone())));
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
        let Service { hooks, limits, read_limit, .. } = self.service;
        // The state can keep the store, whose limit ends with this call.
        let read_limit = Arc::new(read_limit.clone());
        let shard =
            LocalShard { store: self.store.clone().with_read_limit(&read_limit), ..self.local(Arc::new(())) };
        let mut load = pin!(hooks.load.call(shard));
        if let Some(result) = within(self.clock(), limits.slow_load, &mut load).await {
            return result;
        }
        drop(permit);
        warn!(shard = self.id.get(), time = ?limits.slow_load, "the shard is still loading");
        load.await
    }

    /// Waits for the running requests, and lets the program save `state`.
    async fn hand_over(&self, state: Arc<S>) {
        let Service { hooks, limits, .. } = self.service;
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
        match within(self.clock(), limits.save_timeout, pin!(save.call(self.local(state)))).await {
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

    fn local<T>(&self, state: Arc<T>) -> LocalShard<T> {
        LocalShard { id: self.id, store: self.store.clone(), state, revoked: self.revoke.subscribe() }
    }

    fn publish(&self, slot: Slot<S>) {
        self.service.table.send_modify(|table| {
            table.local.insert(self.id, slot);
            table.failure = None;
        });
    }

    fn clock(&self) -> &dyn Clock {
        &*self.service.store.environment().clock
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
