//! [`NodeMonitor`]: reports the state of a member through `tracing` and `metrics`.

mod changes;
mod contacts;

use std::{convert::Infallible, sync::Arc};

use leasehold_core::metric;
use parking_lot::Mutex;

use self::contacts::Contacts;
use crate::{Node, group::Group, sessions::MAX_OUTCOME_BYTES};

/// An observer of a member that logs events of its cluster, and exports its state as metrics.
///
/// Clones share their state. `docs/monitoring.md` lists the events and the metrics.
#[derive(Clone, Debug)]
pub struct NodeMonitor {
    group: Arc<Group>,
    contacts: Arc<Mutex<Contacts>>,
}

impl Node {
    /// Creates a monitor of this member. It does nothing until [`run`](NodeMonitor::run) is called.
    pub fn monitor(&self) -> NodeMonitor {
        NodeMonitor { group: self.group.clone(), contacts: Arc::default() }
    }
}

impl NodeMonitor {
    /// Logs elections, changes of members and failed members, until the future is dropped.
    ///
    /// # Cost
    /// One small request per second to each other member.
    pub async fn run(&self) -> Infallible {
        tokio::select! {
            never = changes::report(&self.group) => never,
            never = contacts::report(&self.group, &self.contacts) => never,
        }
    }

    /// Returns `true` if the leader has recently reported that this member responds to it.
    ///
    /// A member that only sends can still read, but only until the next write. The result is
    /// `false` unless [`run`](Self::run) is running.
    pub fn is_reached_by_leader(&self) -> bool {
        self.contacts.lock().is_reached()
    }

    /// Sets the gauges of the member in the current recorder of the crate `metrics`.
    ///
    /// Use a new local recorder for each export. Another one would
    /// keep the gauges of removed members, and the lags that a former leader has measured.
    pub fn record_gauges(&self) {
        let (status, contacts) = (self.group.status(), self.contacts.lock().clone());
        let is_leader = status.leader.as_ref() == Some(&status.name);
        metric!(Gauge, "leasehold_group_has_leader").set(u8::from(is_leader || contacts.has_leader));
        metric!(Gauge, "leasehold_group_is_leader").set(u8::from(is_leader));
        metric!(Gauge, "leasehold_group_term").set(status.term as f64);
        metric!(Gauge, "leasehold_group_applied_index").set(status.applied as f64);
        metric!(Gauge, "leasehold_group_values").set(status.values as f64);
        let outcome_bytes = self.group.replica.current.read().sessions.bytes();
        metric!(Gauge, "leasehold_group_state_bytes").set(status.state_bytes.unwrap_or_default() as f64);
        metric!(Gauge, "leasehold_group_max_state_bytes").set(self.group.max_state_bytes as f64);
        metric!(Gauge, "leasehold_group_log_bytes").set(status.log_bytes as f64);
        metric!(Gauge, "leasehold_group_outcome_bytes").set(outcome_bytes as f64);
        metric!(Gauge, "leasehold_group_max_outcome_bytes").set(MAX_OUTCOME_BYTES as f64);
        metric!(Gauge, "leasehold_group_sync_stalled_seconds").set(self.group.log.stalled().as_secs_f64());
        for member in status.members {
            let labels = [("member", member.name.clone())];
            metric!(Gauge, "leasehold_group_member_is_voter", &labels).set(u8::from(member.is_voter));
            if let Some(responds) = contacts.responds.get(&member.name) {
                metric!(Gauge, "leasehold_group_member_up", &labels).set(u8::from(*responds));
            }
            if let Some((entries, millis)) = member.lag.zip(member.lag_ms) {
                metric!(Gauge, "leasehold_group_member_lag_entries", &labels).set(entries as f64);
                metric!(Gauge, "leasehold_group_member_lag_seconds", &labels).set(millis as f64 / 1_000.0);
            }
        }
    }
}
