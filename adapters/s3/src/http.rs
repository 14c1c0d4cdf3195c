//! An HTTP/1.1 client over pooled connections.
//!
//! Its errors say whether the server can have received the request.

mod connection;
mod network;
mod pool;
mod request_body;
mod response;
mod tls;

use std::{error::Error as StdError, fmt, pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderValue, Response, Uri, header};
use hyper::body::Incoming;
use leasehold_core::{Environment, Error, ErrorKind, Result, transfer::Link};
use tokio::time;

pub(crate) use network::{Network, is_link_local};
pub(crate) use response::ResponseBody;

use connection::Connection;
use network::Connector;
use pool::Pool;
use request_body::{FRAME_BYTES, RequestBody};

/// A request. Its URI is only the path and the query, and its headers include `host`.
pub(crate) type Request = http::Request<RequestBody>;

/// The largest response that [`Network::fetch`] reads.
const MAX_FETCHED_BYTES: usize = 1 << 20;

/// The most bytes of a request that wait in the buffers of hyper, the kernel and a relay.
const MAX_BUFFERED_BYTES: usize = 512 << 10;

/// The server has one further timeout to store each of these bytes, after it has received all.
const STORED_BYTES_PER_TIMEOUT: usize = 2560 << 10;

type BoxedError = Box<dyn StdError + Send + Sync>;

/// A client of one server.
pub(crate) struct HttpClient {
    connector: Connector,
    pool: Arc<Pool>,
    pub(crate) link: Arc<Link>,
}

/// The reason why a request has no response.
#[derive(Debug)]
pub(crate) enum HttpError {
    /// No part of the request was sent.
    NotSent(BoxedError),
    /// The connection broke. The server may have received the request, and may still act on it.
    NoResponse { source: hyper::Error, uses_tls: bool },
    /// No response arrived within this time. The server may have received the request, and may
    /// still act on it.
    TimedOut(Duration),
    /// One of the last two, but before the end of the body was sent.
    Incomplete(Box<Self>),
}

impl HttpClient {
    /// Creates a client of `server`. It connects when it sends the first request.
    ///
    /// # Errors
    /// The same errors as [`Network::connector`].
    pub(crate) fn new(network: &Network, server: &Uri, link: Link) -> Result<Self> {
        Ok(Self { connector: network.connector(server)?, pool: Arc::default(), link: Arc::new(link) })
    }

    /// Checks that the server can receive a secret, such as an access token.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) if others in the network could read it.
    pub(crate) fn check_confidential(&self) -> Result<()> {
        if self.connector.is_confidential() {
            return Ok(());
        }
        Err(Error::invalid_input(
            "an access token would be sent over the network without encryption; use an https:// URL, or a server on \
             this machine",
        ))
    }

    /// Sends a request once and waits for the head of the response.
    ///
    /// `timeout` limits the time without progress.
    pub(crate) async fn send(
        &self,
        request: Request,
        timeout: Duration,
    ) -> Result<Response<ResponseBody>, HttpError> {
        let body = request.body().clone();
        let is_large = body.unsent_bytes() > FRAME_BYTES;
        match self.send_on_open_connection(request, timeout).await {
            Err(error @ (HttpError::NoResponse { .. } | HttpError::TimedOut(_)))
                if is_large && body.withdraw() =>
            {
                Err(HttpError::Incomplete(Box::new(error)))
            }
            result => result,
        }
    }

    /// The server may have closed a pooled connection. hyper returns the request if it sent no part
    /// of it. Only such a request is sent again, on another connection.
    async fn send_on_open_connection(
        &self,
        mut request: Request,
        timeout: Duration,
    ) -> Result<Response<ResponseBody>, HttpError> {
        self.connector.prepare_for_proxy(&mut request);
        let (body, is_read) = (request.body().clone(), request.method().is_safe());
        let has_body = body.unsent_bytes() > 0;
        loop {
            let (mut connection, is_reused) = match self.pool.take(is_read).await {
                Some(connection) => (connection, true),
                None => (self.connector.connect().await.map_err(HttpError::NotSent)?, false),
            };
            connection.limit_interim_responses(&mut request);
            match self.until_stalled(&body, timeout, || connection.sender.try_send_request(request)).await? {
                Ok(response) => {
                    connection.may_close =
                        has_body && matches!(response.status().as_u16(), 400 | 404 | 409 | 412);
                    return Ok(self.attach_connection(response, connection));
                }
                Err(mut error) => match error.take_message() {
                    Some(unsent) if is_reused => request = unsent,
                    Some(_) => return Err(HttpError::NotSent(error.into_error().into())),
                    None => {
                        // Otherwise each attempt of a read could fail on another such connection.
                        self.pool.remove_doubtful();
                        let uses_tls = self.connector.uses_tls();
                        return Err(HttpError::NoResponse { source: error.into_error(), uses_tls });
                    }
                },
            }
        }
    }

    /// Starts a request with `send`, and waits for it as long as its `body` makes progress.
    async fn until_stalled<F: Future>(
        &self,
        body: &RequestBody,
        timeout: Duration,
        send: impl FnOnce() -> F,
    ) -> Result<F::Output, HttpError> {
        let size = body.unsent_bytes();
        let mut response = pin!(send());
        // A small request, such as the renewal of a lease, never waits longer because of others.
        let mut upload = (size > FRAME_BYTES).then(|| self.link.upload(size.min(MAX_BUFFERED_BYTES) as u64));
        let (mut unsent, mut silent) = (size.saturating_sub(MAX_BUFFERED_BYTES), 0);
        loop {
            if let Ok(response) = time::timeout(timeout, response.as_mut()).await {
                return Ok(response);
            }
            silent = if body.unsent_bytes() < unsent { 0 } else { silent + 1 };
            unsent = body.unsent_bytes();
            let for_server = if unsent == 0 { (size / STORED_BYTES_PER_TIMEOUT) as u64 } else { 0 };
            if silent >= for_server + upload.as_mut().map_or(1, |upload| upload.max_silent_timeouts()) {
                return Err(HttpError::TimedOut(timeout.saturating_mul(silent as u32)));
            }
        }
    }

    /// Returns the response with a body that puts the connection back into the pool at its end.
    fn attach_connection(
        &self,
        response: Response<Incoming>,
        connection: Connection,
    ) -> Response<ResponseBody> {
        response.map(|body| ResponseBody::new(body, connection, self.pool.clone()))
    }
}

impl Network {
    /// Sends a request with secrets to any server on a new connection, and reads the whole
    /// response.
    pub(crate) async fn fetch(
        &self,
        request: http::Request<Bytes>,
        timeout: Duration,
    ) -> Result<Response<Bytes>> {
        let (mut head, body) = request.into_parts();
        let server = std::mem::take(&mut head.uri);
        let host = server.authority().map_or("", |authority| authority.as_str());
        let host = HeaderValue::from_str(host)
            .map_err(|source| Error::invalid_input("the URL has no valid host").with_source(source))?;
        head.headers.entry(header::HOST).or_insert(host);
        head.uri = server.path_and_query().cloned().map(Uri::from).unwrap_or_default();
        let client = HttpClient::new(self, &server, Link::new(Duration::ZERO, Environment::default()))?;
        client.check_confidential()?;
        let response = client.send(Request::from_parts(head, body.into()), timeout).await?;
        let (head, body) = response.into_parts();
        Ok(Response::from_parts(head, body.collect(MAX_FETCHED_BYTES, timeout).await?))
    }
}

impl From<HttpError> for Error {
    fn from(error: HttpError) -> Self {
        let unavailable = |message| Self::new(ErrorKind::Unavailable, message);
        match error {
            HttpError::NotSent(source) => {
                let message = tls::explain(&*source)
                    .unwrap_or("the server cannot be reached; check endpoint and network");
                unavailable(message).with_source(source)
            }
            HttpError::NoResponse { source, uses_tls } => {
                let message = match (source.is_parse(), uses_tls) {
                    (true, true) => {
                        "the response cannot be read; check that the endpoint speaks HTTP/1.1, or try again"
                    }
                    (true, false) => {
                        "the response cannot be read; check that the endpoint does not need https://, or try again"
                    }
                    (false, true) => "the connection broke before a response arrived; try again",
                    (false, false) => {
                        "the connection broke before a response arrived; try again, or use https:// if the \
                         server requires TLS"
                    }
                };
                unavailable(message).with_source(source)
            }
            HttpError::TimedOut(timeout) => timeout_error(timeout),
            HttpError::Incomplete(error) => (*error).into(),
        }
    }
}

/// Returns the error for a response that did not arrive within `timeout`.
fn timeout_error(timeout: Duration) -> Error {
    Error::new(ErrorKind::Timeout, format!("no response within {timeout:?}; try again"))
}

impl fmt::Debug for HttpClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HttpClient")
    }
}
