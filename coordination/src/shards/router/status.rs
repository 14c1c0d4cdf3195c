//! The state of each shard as one router knows it, for health checks and metrics.

use std::{sync::Arc, time::Duration};

use leasehold_core::{Clock, Error, metric, metrics::Gauge};

use super::table::{Route, Slot, Table};
use crate::{
    fenced::alarm::Alarm,
    shards::{coordinator::ShardCoordinator, shard::ShardId},
};

/// The time between two updates of the gauges.
const GAUGE_INTERVAL: Duration = Duration::from_secs(1);

/// The state of all shards, as returned by [`ShardRouter::status`](super::ShardRouter::status).
///
/// Each shard is in one of the lists, which are in ascending order. The gauge
/// `leasehold_router_shards` has their lengths, with the name of the list in the label `state`.
/// `leasehold_router_alarms` has the alarms of this node that are `overdue` or `failing`.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RouterStatus {
    /// The shards that this node serves.
    pub ready: Vec<ShardId>,
    /// The shards that this node loads, or will load next.
    pub loading: Vec<ShardId>,
    /// The shards of this node whose last load has failed, with its error.
    pub failed: Vec<(ShardId, Error)>,
    /// The shards of other nodes.
    pub remote: Vec<ShardId>,
    /// The shards without a known owner, as during a handover.
    pub unrouted: Vec<ShardId>,
    /// The number of alarms that have waited for over a second after their time.
    pub overdue_alarms: usize,
    /// The number of alarms whose last attempt has failed, or left the cell due and unchanged. A
    /// failed search for due cells counts as one.
    pub failing_alarms: usize,
    /// A recent error, while any alarm is failing.
    pub alarm_error: Option<Error>,
    /// Whether the coordinator has reached the store lately. Otherwise `remote` can be outdated.
    pub is_connected: bool,
}

impl RouterStatus {
    /// Returns `true` if this node can serve or forward the requests of any shard.
    ///
    /// Use it for a readiness probe. A probe that asks for all shards would take all nodes out of
    /// service at each handover. It is `false` without a [connection](Self::is_connected).
    pub fn is_ready(&self) -> bool {
        !self.ready.is_empty() || self.is_connected && !self.remote.is_empty()
    }

    pub(super) fn of<S>(table: &Table<S>, coordinator: &dyn ShardCoordinator, alarms: &[Arc<Alarm>]) -> Self {
        let mut status = Self { is_connected: coordinator.is_connected(), ..Self::default() };
        for alarm in alarms {
            let (overdue, failing, error) = alarm.schedule.lock().status(alarm.now());
            status.overdue_alarms += overdue;
            status.failing_alarms += failing;
            status.alarm_error = status.alarm_error.or(error);
        }
        for shard in (0..coordinator.count()).map(ShardId::new) {
            match table.route(shard) {
                Some(Ok(Route::Local(_))) => status.ready.push(shard),
                Some(Ok(Route::Remote(_))) => status.remote.push(shard),
                Some(Err(error)) => status.failed.push((shard, error)),
                None if matches!(table.local.get(&shard), Some(Slot::Loading)) => status.loading.push(shard),
                None => status.unrouted.push(shard),
            }
        }
        status
    }
}

/// The gauges of one router. They return to zero when it ends.
pub(super) struct StatusGauges(Vec<Gauge>);

impl StatusGauges {
    pub(super) fn new(node: &str, store: &str) -> Self {
        let shards = ["ready", "loading", "failed", "remote", "unrouted"].map(|state| {
            metric!(Gauge, "leasehold_router_shards", "node" => node.to_owned(), "store" => store.to_owned(), "state" => state)
        });
        let alarms = ["overdue", "failing"].map(|state| {
            metric!(Gauge, "leasehold_router_alarms", "node" => node.to_owned(), "store" => store.to_owned(), "state" => state)
        });
        Self(shards.into_iter().chain(alarms).collect())
    }

    /// Keeps the gauges current. Never returns.
    pub(super) async fn follow(self, clock: &dyn Clock, status: impl Fn() -> RouterStatus) {
        loop {
            let RouterStatus {
                ready, loading, failed, remote, unrouted, overdue_alarms, failing_alarms, ..
            } = status();
            let counts = [
                ready.len(),
                loading.len(),
                failed.len(),
                remote.len(),
                unrouted.len(),
                overdue_alarms,
                failing_alarms,
            ];
            self.0.iter().zip(counts).for_each(|(gauge, count)| gauge.set(count as f64));
            clock.sleep(GAUGE_INTERVAL).await;
        }
    }
}

impl Drop for StatusGauges {
    fn drop(&mut self) {
        self.0.iter().for_each(|gauge| gauge.set(0));
    }
}
