//! Reports requests and refused clients through `metrics` and `tracing`.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use leasehold_core::{
    Clock, SystemClock, metric,
    metrics::{Counter, Histogram},
};
use leasehold_grpc::{Answer, Request};
use tokio_rustls::rustls;
use tonic::{Code, Status};
use tracing::{field::display, warn};

use crate::{
    errors::from_status,
    messages::{
        BatchRequest, ConnectRequest, DeleteRequest, FlushRequest, GetRequest, HeadRequest, IncrementRequest,
        ListRequest, OutcomeRequest, PutRequest, WatchRequest,
    },
};

/// The time after which a request causes a warning.
const SLOW_REQUEST: Duration = Duration::from_secs(1);

/// The paths of the requests that are measured, and their labels.
const OPERATIONS: [(&str, &str); 11] = [
    (GetRequest::PATH, "get"),
    (PutRequest::PATH, "put"),
    (HeadRequest::PATH, "head"),
    (DeleteRequest::PATH, "delete"),
    (IncrementRequest::PATH, "increment"),
    (BatchRequest::PATH, "batch"),
    (ListRequest::PATH, "list"),
    (WatchRequest::PATH, "watch"),
    (FlushRequest::PATH, "flush"),
    (ConnectRequest::PATH, "connect"),
    (OutcomeRequest::PATH, "outcome"),
];

#[derive(Clone, Copy)]
enum RequestOutcome {
    Ok,
    Conflict,
    Denied,
    Invalid,
    Failed,
    Cancelled,
}

/// The labels of the variants of [`RequestOutcome`], in their order.
const OUTCOMES: [&str; 6] = ["ok", "conflict", "denied", "invalid", "failed", "cancelled"];

/// The metrics of all operations. They are registered once, so that a request allocates no labels.
#[derive(Debug)]
pub(super) struct RequestMetrics([Arc<OperationMetrics>; OPERATIONS.len()]);

#[derive(Debug)]
struct OperationMetrics {
    name: &'static str,
    duration: Histogram,
    outcomes: [Counter; OUTCOMES.len()],
}

impl RequestMetrics {
    pub(super) fn register() -> Self {
        Self(OPERATIONS.map(|(_, name)| {
            let outcomes = OUTCOMES.map(
                |outcome| metric!(Counter, "leasehold_requests_total", "operation" => name, "outcome" => outcome),
            );
            let duration = metric!(Histogram, "leasehold_request_duration_seconds", "operation" => name);
            Arc::new(OperationMetrics { name, duration, outcomes })
        }))
    }

    /// Starts to measure a request. Returns `None` if it is no operation on the store.
    pub(super) fn start(&self, path: &str, client: Option<SocketAddr>) -> Option<RunningRequest> {
        let operation = self.0[OPERATIONS.iter().position(|(known, _)| *known == path)?].clone();
        let start = SystemClock.monotonic();
        Some(RunningRequest { operation, client, start, outcome: RequestOutcome::Cancelled })
    }
}

/// A request in flight. Dropping it records its end.
pub(super) struct RunningRequest {
    operation: Arc<OperationMetrics>,
    client: Option<SocketAddr>,
    start: Duration,
    outcome: RequestOutcome,
}

impl RunningRequest {
    pub(super) fn finish(mut self, answer: &Answer) {
        let (status, is_small) = match answer {
            Answer::Http(response) => (response.extensions().get::<Status>(), false),
            Answer::Shared(result) => (result.as_ref().err(), true),
        };
        let (operation, client) = (self.operation.name, self.client.map(display));
        self.outcome = status.map_or(RequestOutcome::Ok, to_outcome);
        match (self.outcome, status.map(Status::message)) {
            (RequestOutcome::Denied, Some(error)) => refused(self.client, "permission", error),
            (RequestOutcome::Failed, Some(error)) => warn!(operation, client, error, "a request has failed"),
            // The time of a large request depends on its client.
            _ if is_small && self.elapsed() >= SLOW_REQUEST => {
                let milliseconds = self.elapsed().as_millis() as u64;
                warn!(operation, milliseconds, "a request was slow; check the store and its disk");
            }
            _ => {}
        }
    }

    fn elapsed(&self) -> Duration {
        SystemClock.monotonic().saturating_sub(self.start)
    }
}

impl Drop for RunningRequest {
    fn drop(&mut self) {
        self.operation.duration.record(self.elapsed());
        self.operation.outcomes[self.outcome as usize].increment(1);
    }
}

fn to_outcome(status: &Status) -> RequestOutcome {
    match status.code() {
        _ if from_status(status).is_some_and(|error| error.is_indeterminate) => RequestOutcome::Failed,
        Code::Aborted | Code::FailedPrecondition => RequestOutcome::Conflict,
        Code::PermissionDenied => RequestOutcome::Denied,
        Code::InvalidArgument | Code::OutOfRange | Code::Unimplemented => RequestOutcome::Invalid,
        Code::Cancelled => RequestOutcome::Cancelled,
        _ => RequestOutcome::Failed,
    }
}

/// Reports a handshake that has failed, unless the client has only disconnected. Load balancers do
/// that to test a port.
pub(super) fn handshake_failed(client: Option<SocketAddr>, error: &io::Error) {
    match error.get_ref().and_then(|source| source.downcast_ref()) {
        Some(rustls::Error::AlertReceived(alert)) => {
            let advice = "check the certificate of this server, and the CA that the client trusts";
            refused(client, "tls", &format!("the client has ended the handshake ({alert:?}); {advice}"));
        }
        Some(rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType)) => {
            refused(client, "tls", "the client does not use TLS; check its URL");
        }
        Some(error) => refused(client, "tls", &error.to_string()),
        None => {}
    }
}

/// Reports a refused client. `reason` is `tls`, `credentials`, `permission` or `group`.
pub(super) fn refused(client: Option<SocketAddr>, reason: &'static str, error: &str) {
    metric!(Counter, "leasehold_refusals_total", "reason" => reason).increment(1);
    warn!(client = client.map(display), reason, error, "a client was refused");
}
