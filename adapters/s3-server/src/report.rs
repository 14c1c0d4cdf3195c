//! Counts requests through `metrics`, and warns of those that are refused, fail or are slow.

use std::{
    io,
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::Duration,
};

use http::{Method, StatusCode};
use http_body::Body as _;
use leasehold_core::Clock;
use leasehold_core::metric;
use s3s::{HttpRequest, HttpResponse};
use tokio_rustls::rustls;
use tracing::{field::display, warn};

use crate::request_log::ClientAddress;

/// The time after which a request causes a warning.
const SLOW_REQUEST: Duration = Duration::from_secs(1);
/// The size of the largest body whose transfer is expected to take no time.
const MAX_SMALL_BYTES: u64 = 256 << 10;

/// The name of the operation, as an extension of a request. It is set after authentication.
#[derive(Clone, Default)]
pub(crate) struct OperationName(Arc<OnceLock<String>>);

impl OperationName {
    pub(crate) fn set(&self, name: &str) {
        self.0.get_or_init(|| name.to_owned());
    }
}

/// A request in flight. Dropping it records its end.
pub(crate) struct RunningRequest<'a> {
    operation: OperationName,
    client: Option<SocketAddr>,
    /// Whether the time does not depend on the amount of data.
    is_small: bool,
    clock: &'a dyn Clock,
    start: Duration,
    outcome: &'static str,
}

impl<'a> RunningRequest<'a> {
    pub(crate) fn start(request: &mut HttpRequest, clock: &'a dyn Clock) -> Self {
        let operation = OperationName::default();
        request.extensions_mut().insert(operation.clone());
        let client = request.extensions().get().map(|ClientAddress(address)| *address);
        let is_small = request.method() != Method::POST
            && !request.headers().contains_key("x-amz-copy-source")
            && request.body().size_hint().upper().is_some_and(|bytes| bytes <= MAX_SMALL_BYTES);
        Self { operation, client, is_small, clock, start: clock.monotonic(), outcome: "cancelled" }
    }

    pub(crate) fn finish(mut self, response: &HttpResponse) {
        self.outcome = match response.status() {
            StatusCode::NOT_FOUND => "ok",
            StatusCode::CONFLICT | StatusCode::PRECONDITION_FAILED => "conflict",
            StatusCode::FORBIDDEN => "denied",
            StatusCode::NOT_IMPLEMENTED => "invalid",
            status if status.is_client_error() => "invalid",
            status if status.is_server_error() => "failed",
            _ => "ok",
        };
        let (operation, client) = (self.operation(), self.client.map(display));
        match self.outcome {
            "denied" => {
                let reason = if self.operation.0.get().is_some() { "permission" } else { "credentials" };
                refused(self.client, reason, &error_message(response));
            }
            "failed" => warn!(operation, client, error = error_message(response), "a request has failed"),
            _ if self.is_small && self.elapsed() >= SLOW_REQUEST => {
                let milliseconds = self.elapsed().as_millis() as u64;
                warn!(operation, milliseconds, "a request was slow; check the store and its disk");
            }
            _ => {}
        }
    }

    fn operation(&self) -> &str {
        self.operation.0.get().map_or("unknown", String::as_str)
    }

    fn elapsed(&self) -> Duration {
        self.clock.monotonic().saturating_sub(self.start)
    }
}

impl Drop for RunningRequest<'_> {
    fn drop(&mut self) {
        let operation = self.operation().to_owned();
        metric!(Histogram, "leasehold_request_duration_seconds", "operation" => operation.clone())
            .record(self.elapsed());
        metric!(Counter, "leasehold_requests_total", "operation" => operation.clone(), "outcome" => self.outcome)
            .increment(1);
    }
}

/// Reports a handshake that has failed, unless the client has only disconnected. Load balancers do
/// that to test a port.
pub(crate) fn handshake_failed(client: Option<SocketAddr>, error: &io::Error) {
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

/// Reports a refused client. `reason` is `tls`, `credentials` or `permission`.
fn refused(client: Option<SocketAddr>, reason: &'static str, error: &str) {
    metric!(Counter, "leasehold_refusals_total", "reason" => reason).increment(1);
    warn!(client = client.map(display), reason, error, "a client was refused");
}

/// Returns the message in an error document, or the status if there is none.
fn error_message(response: &HttpResponse) -> String {
    let document = response.body().bytes().unwrap_or_default();
    let document = String::from_utf8_lossy(&document);
    match document.split_once("<Message>").and_then(|(_, rest)| rest.split_once("</Message>")) {
        Some((message, _)) => message.replace("&quot;", "\"").replace("&apos;", "'"),
        None => response.status().to_string(),
    }
}
