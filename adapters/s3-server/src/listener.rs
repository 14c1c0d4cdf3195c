//! Accepts connections, serves them, and ends them on shutdown.

use std::{
    collections::HashMap,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use http::header;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use leasehold_core::metric;
use s3s::HttpError;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{Notify, watch},
    task::{self, JoinSet},
    time::{Instant, sleep, timeout_at},
};
use tokio_rustls::rustls::ServerConfig;

use crate::{
    backend::Backend,
    client_stream::{ClientStream, ConnectionState},
    endpoint::Endpoint,
    request_log::ClientAddress,
    tls,
};

/// The longest time that [`ServerHandle::stop`](crate::ServerHandle::stop) waits for requests in
/// flight.
pub const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// The longest time for receiving the headers of a request, and for an idle connection.
const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(60);

/// The largest size of the request headers, and of one read from a connection, in bytes.
const MAX_HEADER_BYTES: usize = 64 << 10;

/// The delay before the next `accept` after one failed, and before another connection is closed
/// for a waiting client.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The current TLS settings of a server, or `None` if it has no TLS.
pub(crate) type TlsConfigs = watch::Receiver<Option<Arc<ServerConfig>>>;

/// Serves connections until `shutdown` is `true`, then waits for running requests.
///
/// If `max_connections` are open and another client connects, the connection that has been inactive
/// for the longest time is closed. Idle clients, and clients that never send a request, therefore
/// cannot lock others out.
///
/// Dropping the future ends all connections immediately.
pub(crate) async fn serve(
    listener: TcpListener,
    endpoint: Endpoint,
    backend: Arc<Backend>,
    max_connections: usize,
    tls: TlsConfigs,
    mut shutdown: watch::Receiver<bool>,
) {
    let mut tasks = JoinSet::new();
    let mut open: HashMap<task::Id, Arc<Connection>> = HashMap::new();
    let mut waiting = None;
    let connection_shutdown = shutdown.clone();
    loop {
        tokio::select! {
            // This is also ready if the sender was dropped, but then this task is aborted too.
            _ = shutdown.wait_for(|shutdown| *shutdown) => break,
            Some(ended) = tasks.join_next_with_id() => {
                open.remove(&ended.map_or_else(|error| error.id(), |(id, ())| id));
            }
            accepted = accept(&listener), if waiting.is_none() => waiting = Some(accepted),
            () = sleep(RETRY_DELAY), if waiting.is_some() => {}
        }
        if open.len() < max_connections {
            if let Some((stream, address)) = waiting.take() {
                let connection = Arc::new(Connection::new(address));
                let served = connection.clone().serve(
                    stream,
                    endpoint.clone(),
                    tls.clone(),
                    connection_shutdown.clone(),
                );
                open.insert(tasks.spawn(served).id(), connection);
            }
        } else if waiting.is_some() {
            let closable = open.values().filter(|connection| !connection.is_closing());
            if let Some(connection) = closable.min_by_key(|connection| connection.state.last_active()) {
                tracing::warn!(max_connections, "all connections are in use; check the number of clients");
                connection.close();
            }
        }
    }
    drop((listener, waiting));
    let deadline = Instant::now() + SHUTDOWN_TIMEOUT;
    finish(tasks, deadline).await;
    // The connections have ended, so no new background task can start.
    finish(backend.take_background_tasks(), deadline).await;
}

/// Waits for `tasks` until `deadline`, then aborts the remaining ones.
async fn finish(mut tasks: JoinSet<()>, deadline: Instant) {
    let _ = timeout_at(deadline, async { while tasks.join_next().await.is_some() {} }).await;
    tasks.shutdown().await;
}

/// Waits for a connection.
///
/// # Cancel safety
/// This is cancel safe. Accepting the connection is the last step.
async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            // The client disconnected early, or the process has no free file descriptor.
            Err(_) => sleep(RETRY_DELAY).await,
        }
    }
}

/// An open connection.
struct Connection {
    client: ClientAddress,
    state: Arc<ConnectionState>,
    /// `true` after the client has sent the headers of a request.
    has_request: AtomicBool,
    is_closing: AtomicBool,
    closing: Notify,
}

impl Drop for Connection {
    fn drop(&mut self) {
        metric!(Gauge, "leasehold_connections").add(-1);
    }
}

impl Connection {
    fn new(address: SocketAddr) -> Self {
        metric!(Gauge, "leasehold_connections").add(1);
        Self {
            client: ClientAddress(address),
            state: Arc::new(ConnectionState::new()),
            has_request: AtomicBool::new(false),
            is_closing: AtomicBool::new(false),
            closing: Notify::new(),
        }
    }

    fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::Relaxed)
    }

    /// Closes the connection after the current request, if there is one.
    fn close(&self) {
        self.is_closing.store(true, Ordering::Relaxed);
        self.closing.notify_one();
    }

    async fn serve(
        self: Arc<Self>,
        stream: TcpStream,
        endpoint: Endpoint,
        mut tls: TlsConfigs,
        mut shutdown: watch::Receiver<bool>,
    ) {
        // Without this, a small response waits until the client has acknowledged the previous one.
        let _ = stream.set_nodelay(true);
        let service = service_fn(|mut request: http::Request<Incoming>| {
            self.has_request.store(true, Ordering::Relaxed);
            request.extensions_mut().insert(self.client);
            let (endpoint, state) = (&endpoint, &self.state);
            async move {
                let response = endpoint.call(request.map(s3s::Body::from)).await?;
                // The endpoint closes the connection if the client may still be sending the body.
                if response.headers().contains_key(header::CONNECTION) {
                    state.discard_input();
                }
                Ok::<_, HttpError>(response)
            }
        });
        let stream = ClientStream::new(stream, Arc::clone(&self.state));
        let config = tls.borrow_and_update().clone();
        let mut must_close = std::pin::pin!(async {
            tokio::select! {
                _ = shutdown.wait_for(|shutdown| *shutdown) => {}
                () = self.closing.notified() => {}
                // The new settings may not trust the certificate of the client.
                Ok(()) = tls.changed() => {}
            }
        });
        let stream = tokio::select! {
            stream = tls::accept(stream, config, self.client.0) => stream,
            () = &mut must_close => None,
        };
        let Some(stream) = stream else { return };
        let mut connection = std::pin::pin!(
            http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(HEADER_READ_TIMEOUT)
                .max_buf_size(MAX_HEADER_BYTES)
                .serve_connection(TokioIo::new(stream), service)
        );
        tokio::select! {
            // The client notices a connection error itself.
            _ = connection.as_mut() => return,
            () = must_close => {}
        }
        // There is no request that could be interrupted.
        if !self.has_request.load(Ordering::Relaxed) || self.state.is_closed() {
            return;
        }
        connection.as_mut().graceful_shutdown();
        let _ = connection.await;
    }
}
