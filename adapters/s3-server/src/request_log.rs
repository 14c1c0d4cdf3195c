//! Reports requests through `tracing`: each as a span while it runs, and as an event at its end.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use http::Method;
use http_body::Body as _;
use leasehold_core::Clock;
use parking_lot::Mutex;
use s3s::{HttpRequest, HttpResponse};
use tracing::{Level, Span, field::Empty, info, info_span};

/// The target of the spans and events, so that a program can select or hide them.
const TARGET: &str = "leasehold_s3_server::requests";

/// The address of the client, as an extension of a request.
#[derive(Clone, Copy)]
pub(crate) struct ClientAddress(pub(crate) SocketAddr);

/// The report about one request. It contains no secrets, because the query is left out.
///
/// It is `None` if no subscriber is interested.
#[derive(Clone, Default)]
pub(crate) struct RequestLog(Option<Arc<LoggedRequest>>);

struct LoggedRequest {
    span: Span,
    clock: Arc<dyn Clock>,
    start: Duration,
    request_id: String,
    client: String,
    method: Method,
    details: Mutex<RequestDetails>,
}

/// The fields that are known after authorization. Until then, they contain hyphens.
struct RequestDetails {
    /// Starts with the bucket, even if the host of the request contained it.
    path: String,
    operation: String,
    access_key: String,
}

impl RequestLog {
    /// Starts to report a request. The log becomes an extension of the request.
    pub(crate) fn start(request: &mut HttpRequest, request_id: &str, clock: &Arc<dyn Clock>) -> Self {
        if !tracing::enabled!(target: TARGET, Level::INFO) {
            return Self::default();
        }
        let client = request.extensions().get::<ClientAddress>();
        let client = client.map_or_else(|| "-".to_owned(), |ClientAddress(address)| address.to_string());
        let (method, path) = (request.method().clone(), request.uri().path().to_owned());
        let span = info_span!(
            target: TARGET,
            "s3_request",
            request_id,
            client,
            %method,
            path,
            operation = Empty,
            access_key = Empty,
            status = Empty,
        );
        let details = RequestDetails { path, operation: "-".into(), access_key: "-".into() };
        let log = Self(Some(Arc::new(LoggedRequest {
            span,
            clock: Arc::clone(clock),
            start: clock.monotonic(),
            request_id: request_id.to_owned(),
            client,
            method,
            details: Mutex::new(details),
        })));
        request.extensions_mut().insert(log.clone());
        log
    }

    pub(crate) fn span(&self) -> Span {
        self.0.as_ref().map_or_else(Span::none, |request| request.span.clone())
    }

    /// Adds the result of authorization. An anonymous server has no access key.
    pub(crate) fn add_details(&self, path: &str, operation: &str, access_key: Option<&str>) {
        let Some(request) = &self.0 else { return };
        let access_key = access_key.unwrap_or("-");
        request.span.record("operation", operation).record("access_key", access_key);
        *request.details.lock() =
            RequestDetails { path: path.into(), operation: operation.into(), access_key: access_key.into() };
    }

    /// Reports one of the objects that a request deletes. The path does not contain them.
    pub(crate) fn object_deleted(&self, bucket: &str, key: &str) {
        let Some(LoggedRequest { client, details, .. }) = self.0.as_deref() else { return };
        let access_key = details.lock().access_key.clone();
        info!(target: TARGET, parent: None, bucket, key, %access_key, %client, "object deleted");
    }

    /// Reports the end of the request. The body of the response may still have to be sent.
    pub(crate) fn finish(&self, response: &HttpResponse) {
        let Some(LoggedRequest { span, clock, start, request_id, client, method, details }) =
            self.0.as_deref()
        else {
            return;
        };
        let status = response.status().as_u16();
        span.record("status", status);
        let RequestDetails { path, operation, access_key } = &*details.lock();
        let bytes = response.body().size_hint().exact();
        let milliseconds = clock.monotonic().saturating_sub(*start).as_millis() as u64;
        info!(
            target: TARGET,
            parent: None,
            status,
            %operation,
            %access_key,
            %client,
            bytes,
            milliseconds,
            %request_id,
            "{method} {path}"
        );
    }
}
