//! [`Server`]: responds to HTTP requests for the page.

use std::{convert::Infallible, sync::Arc, time::Duration};

use http_body_util::Full;
use hyper::{
    Method, Request, Response, StatusCode,
    body::Incoming,
    header::{self, HeaderValue},
};
use leasehold::{Bytes, Clock, SystemClock};
use tokio::{net::TcpListener, sync::Mutex};

use super::{access::Access, page, reader::StatusReader};
use crate::http_server;

/// The time limit for a connection, which has one request.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// The age of the oldest update that a browser receives. A page that was just opened looks current.
const MAX_PAGE_AGE: Duration = Duration::from_secs(5);

/// Allows only the two files of this server, and no inline script or style.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
                      img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

pub(super) struct Server {
    access: Arc<Access>,
    interval: Duration,
    /// Requests wait for this lock during an update, so that all browsers share one.
    cache: Mutex<Cache>,
}

struct Cache {
    reader: StatusReader,
    page: Bytes,
    /// The time since boot until which `page` is used. It includes the time of a suspend.
    expires: Duration,
}

impl Server {
    pub(super) fn new(access: Arc<Access>, reader: StatusReader, interval: Duration) -> Self {
        let cache = Cache { reader, page: Bytes::new(), expires: Duration::ZERO };
        Self { access, interval, cache: Mutex::new(cache) }
    }

    /// Serves connections until the future is dropped, which closes them.
    pub(super) async fn serve(&self, listener: TcpListener) -> Infallible {
        http_server::serve(listener, CONNECTION_TIMEOUT, |request| self.respond(request)).await
    }

    async fn respond(&self, request: Request<Incoming>) -> Response<Full<Bytes>> {
        let refuse = |status, text: &'static str| response(status, "text/plain; charset=utf-8", text);
        if !self.access.allows_host(request.headers()) {
            let text = "this host name is not allowed; start leasehold ui with --allow-host NAME\n";
            return refuse(StatusCode::MISDIRECTED_REQUEST, text);
        }
        if !self.access.is_authorized(request.headers()) {
            let text = "the access token is missing or wrong; give LEASEHOLD_UI_TOKEN as the password\n";
            let mut refusal = refuse(StatusCode::UNAUTHORIZED, text);
            let challenge = HeaderValue::from_static("Basic realm=\"Leasehold\", charset=\"UTF-8\"");
            refusal.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
            return refusal;
        }
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            let mut refusal = refuse(StatusCode::METHOD_NOT_ALLOWED, "the page is read-only; use GET\n");
            refusal.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, HEAD"));
            return refusal;
        }
        match request.uri().path() {
            "/" => response(StatusCode::OK, "text/html; charset=utf-8", self.page().await),
            "/page.css" => response(StatusCode::OK, "text/css; charset=utf-8", include_str!("page.css")),
            "/page.js" => response(StatusCode::OK, "text/javascript; charset=utf-8", include_str!("page.js")),
            _ => refuse(StatusCode::NOT_FOUND, "there is no such page; use /\n"),
        }
    }

    /// Returns the page. Reads the store unless the last update is recent.
    async fn page(&self) -> Bytes {
        let mut cache = self.cache.lock().await;
        if SystemClock.boottime() >= cache.expires {
            let status = Box::pin(cache.reader.read()).await;
            cache.page = page::render(&status, self.interval).into_string().into();
            cache.expires = SystemClock.boottime() + self.interval.min(MAX_PAGE_AGE);
        }
        cache.page.clone()
    }
}

fn response(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Response<Full<Bytes>> {
    Response::builder()
        .status(status)
        .header(header::CONTENT_TYPE, content_type)
        .header(header::CONTENT_SECURITY_POLICY, POLICY)
        .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff")
        .header(header::CACHE_CONTROL, "no-store")
        .body(Full::new(body.into()))
        .expect("the headers are valid")
}
