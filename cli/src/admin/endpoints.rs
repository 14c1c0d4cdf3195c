//! [`Endpoints`]: responds to `/healthz`, `/readyz` and `/metrics`.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use http_body_util::Full;
use hyper::{
    Method, Request, Response, StatusCode,
    body::Incoming,
    header::{self, HeaderValue},
};
use leasehold::Bytes;
use tokio::{net::TcpListener, sync::watch};

use super::{exporter::Exporter, lease, log_metrics::LogMetrics, store_check::StoreCheck};
use crate::http_server;

/// The time limit for a connection. It is the default time limit of Prometheus.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// A function that sets gauges to their current values.
pub(super) type Gauges = Box<dyn Fn() + Send + Sync>;

/// A function that returns the reason if a server is not ready.
pub(super) type Condition = Box<dyn Fn() -> Result<(), &'static str> + Send + Sync>;

/// The phase of a command, which decides whether it is ready.
#[derive(Clone)]
pub(super) enum Phase {
    Starting,
    Serving {
        store: Arc<StoreCheck>,
        /// Whether clients accept the certificate of the server.
        is_accepted: watch::Receiver<bool>,
    },
    Stopping,
    /// The command is no server. It is ready while it holds its lock or leadership.
    Holder,
    /// The command only reports the logs of a store. It is ready while it can read all of them.
    Observer(Arc<LogMetrics>),
}

pub(super) struct Endpoints {
    pub(super) phase: watch::Receiver<Phase>,
    pub(super) gauges: Arc<OnceLock<Gauges>>,
    pub(super) condition: Arc<OnceLock<Condition>>,
    pub(super) exporter: Exporter,
}

impl Endpoints {
    /// Serves connections until the future is dropped.
    pub(super) async fn serve(self, listener: TcpListener) {
        let this = &self;
        tokio::select! {
            _ = http_server::serve(listener, CONNECTION_TIMEOUT, move |request| this.respond(request)) => {}
            _ = self.exporter.aggregate_regularly() => {}
        }
    }

    async fn respond(&self, request: Request<Incoming>) -> Response<Full<Bytes>> {
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            let mut refusal = response(StatusCode::METHOD_NOT_ALLOWED, "use GET\n");
            refusal.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, HEAD"));
            return refusal;
        }
        match request.uri().path() {
            "/healthz" => response(StatusCode::OK, "ok\n"),
            "/readyz" => match self.check_ready().await {
                Ok(()) => response(StatusCode::OK, "ok\n"),
                Err(reason) => response(StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
            },
            "/metrics" => {
                let phase = self.phase.borrow().clone();
                let logs = match phase {
                    Phase::Observer(logs) if !(logs.is_authorized)(request.headers()) => {
                        let text =
                            "the access token is missing or wrong; give LEASEHOLD_UI_TOKEN as the password\n";
                        return response(StatusCode::UNAUTHORIZED, text);
                    }
                    Phase::Observer(logs) => Some(logs.read().await),
                    _ => None,
                };
                let text = self.exporter.render(|| {
                    self.gauges.get().into_iter().for_each(|record| record());
                    logs.iter().for_each(|logs| logs.record_gauges());
                });
                let mut metrics = response(StatusCode::OK, text);
                let format = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
                metrics.headers_mut().insert(header::CONTENT_TYPE, format);
                metrics
            }
            _ => {
                response(StatusCode::NOT_FOUND, "there is no such page; use /healthz, /readyz or /metrics\n")
            }
        }
    }

    /// Returns the reason if the command is not ready. It names no store, because all can read it.
    async fn check_ready(&self) -> Result<(), &'static str> {
        let phase = self.phase.borrow().clone();
        match phase {
            Phase::Starting => Err("the server is starting"),
            Phase::Serving { is_accepted, .. } if !*is_accepted.borrow() => {
                Err("a certificate is not valid; the log shows the reason")
            }
            Phase::Serving { store, .. } if store.is_readable().await => {
                self.condition.get().map_or(Ok(()), |check| check())
            }
            Phase::Serving { .. } => Err("the store cannot be read; the log shows the reason"),
            Phase::Stopping => Err("the server is stopping"),
            Phase::Holder if lease::remaining().is_zero() => Err("the lock or leadership is not held"),
            Phase::Holder => Ok(()),
            Phase::Observer(logs) if logs.read().await.is_complete => Ok(()),
            Phase::Observer(_) => Err("a log cannot be read; the status page shows the reason"),
        }
    }
}

fn response(status: StatusCode, body: impl Into<Bytes>) -> Response<Full<Bytes>> {
    Response::builder()
        .status(status)
        .header(header::CONTENT_TYPE, "text/plain; charset=utf-8")
        .body(Full::new(body.into()))
        .expect("the headers are valid")
}
