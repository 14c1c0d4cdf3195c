//! The state that a proxy shares with its connections.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http::request::Parts;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::fault::Fault;
use crate::fault_plan::FaultPlan;
use crate::in_flight::InFlight;
use crate::planted_bug::PlantedBug;
use crate::recorded_request::{RecordedRequest, RequestLog};
use crate::service::Profile;
use crate::tasks::Tasks;
use crate::upstream::Upstream;

#[derive(Debug)]
pub(crate) struct ProxyState {
    pub(crate) upstream: Upstream,
    pub(crate) in_flight: InFlight,
    pub(crate) plan: Mutex<FaultPlan>,
    pub(crate) log: Mutex<RequestLog>,
    pub(crate) profile: Mutex<Option<Arc<Profile>>>,
    pub(crate) bug: Mutex<Option<Arc<PlantedBug>>>,
    latency_nanos: AtomicU64,
    started: Instant,
}

impl ProxyState {
    pub(crate) fn new(upstream: SocketAddr) -> Self {
        Self {
            upstream: Upstream { address: upstream, tasks: Arc::new(Tasks::new()) },
            in_flight: InFlight::new(),
            plan: Mutex::default(),
            log: Mutex::default(),
            profile: Mutex::default(),
            bug: Mutex::default(),
            latency_nanos: AtomicU64::new(0),
            started: Instant::now(),
        }
    }

    /// Selects the fault for a request and records both.
    pub(crate) fn next_fault(&self, head: &Parts) -> Fault {
        let fault = self.plan.lock().next_fault(head);
        self.log.lock().push(RecordedRequest::new(head, self.started.elapsed(), fault.clone()));
        fault
    }

    pub(crate) fn set_latency(&self, latency: Duration) {
        let nanos = u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX);
        self.latency_nanos.store(nanos, Ordering::Relaxed);
    }

    /// Returns the added latency, or `None` if it is zero.
    pub(crate) fn latency(&self) -> Option<Duration> {
        let nanos = self.latency_nanos.load(Ordering::Relaxed);
        (nanos > 0).then(|| Duration::from_nanos(nanos))
    }
}
