//! Accepts a limited number of connections.

use std::{
    future::ready,
    io,
    net::SocketAddr,
    pin::Pin,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use futures_util::{Stream, StreamExt, stream, task::AtomicWaker};
use leasehold_core::metric;
use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpStream},
    sync::{OwnedSemaphorePermit, Semaphore, watch},
    time::{Sleep, sleep, timeout},
};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tonic::transport::server::Connected;

use super::{
    credentials::Policy,
    report,
    role::{Role, certificate_role},
};

/// The delay before the next `accept` after one failed, and before another connection is closed for
/// a waiting client.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// The longest time for a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest wait for a client to close its side of a connection.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the connections of clients, after a handshake with the current certificate.
///
/// If `max_connections` are open and another client connects, the oldest connection without an
/// accepted call is closed. So clients without credentials cannot lock others out. If there is no
/// such connection, the client waits.
pub(super) fn accept(
    listener: TcpListener,
    max_connections: usize,
    policies: watch::Receiver<Arc<Policy>>,
) -> impl Stream<Item = io::Result<Connection>> {
    accept_limited(listener, max_connections)
        .map(move |connection| connection.handshake(policies.borrow().clone()))
        // The number of connections is limited already.
        .buffer_unordered(usize::MAX)
        .filter_map(|connection| ready(connection.map(Ok)))
}

fn accept_limited(listener: TcpListener, max_connections: usize) -> impl Stream<Item = Connection> {
    let permits = Arc::new(Semaphore::new(max_connections.min(Semaphore::MAX_PERMITS)));
    let unused: Vec<Weak<ConnectionState>> = Vec::new();
    stream::unfold((listener, permits, unused), move |(listener, permits, mut unused)| async move {
        let (stream, address) = accept_one(&listener).await;
        if permits.available_permits() == 0 {
            tracing::warn!(max_connections, "all connections are in use; check the number of clients");
        }
        let permit = loop {
            unused.retain(|state| state.upgrade().is_some_and(|state| !state.is_used()));
            if permits.available_permits() == 0 && !unused.is_empty() {
                unused.remove(0).upgrade().iter().for_each(|state| state.close());
            }
            if let Ok(permit) = timeout(RETRY_DELAY, permits.clone().acquire_owned()).await {
                break Permit::new(permit.expect("the semaphore is never closed"));
            }
        };
        let state = Arc::new(ConnectionState { address: Some(address), ..ConnectionState::default() });
        unused.push(Arc::downgrade(&state));
        Some((Connection::new(stream, state, Some(permit)), (listener, permits, unused)))
    })
}

async fn accept_one(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok((stream, address)) => {
                leasehold_grpc::set_low_latency(&stream);
                return (stream, address);
            }
            // The client disconnected early, or the process has no free file descriptor.
            Err(_) => sleep(RETRY_DELAY).await,
        }
    }
}

/// The right to have a connection open. The metrics count these.
struct Permit {
    _permit: OwnedSemaphorePermit,
}

impl Permit {
    fn new(permit: OwnedSemaphorePermit) -> Self {
        metric!(Gauge, "leasehold_connections").add(1);
        Self { _permit: permit }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        metric!(Gauge, "leasehold_connections").add(-1);
    }
}

/// The state of an open connection.
#[derive(Debug, Default)]
pub(super) struct ConnectionState {
    address: Option<SocketAddr>,
    is_used: AtomicBool,
    is_closed: AtomicBool,
    reader: AtomicWaker,
    /// Set by the handshake, if there is one.
    certificate: OnceLock<ClientCertificate>,
}

#[derive(Debug)]
struct ClientCertificate {
    /// Empty if the server does not ask for certificates.
    chain: Vec<CertificateDer<'static>>,
    role: Option<Role>,
    /// The last policy that has verified the chain.
    trusted_by: Mutex<Weak<Policy>>,
}

impl ConnectionState {
    /// Returns the address of the client.
    pub(super) fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    /// Records that the connection has a client whose call was accepted.
    pub(super) fn set_used(&self) {
        self.is_used.store(true, Ordering::Relaxed);
    }

    /// Returns the role in the certificate of the client, if there is one.
    pub(super) fn role(&self) -> Option<Role> {
        self.certificate.get()?.role
    }

    /// Returns `true` if `policy` accepts the certificate of the client, or needs none.
    pub(super) fn is_trusted_by(&self, policy: &Arc<Policy>) -> bool {
        let Some(tls) = &policy.tls else { return true };
        let Some(ClientCertificate { chain, trusted_by, .. }) = self.certificate.get() else { return false };
        let mut trusted_by = trusted_by.lock();
        let is_trusted = trusted_by.as_ptr() == Arc::as_ptr(policy) || tls.trusts(chain);
        if is_trusted {
            *trusted_by = Arc::downgrade(policy);
        }
        is_trusted
    }

    fn is_used(&self) -> bool {
        self.is_used.load(Ordering::Relaxed)
    }

    fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.reader.wake();
    }

    /// Returns an error if the connection was closed. Otherwise, wakes the task when that happens.
    fn check_open(&self, context: &Context<'_>) -> io::Result<()> {
        if self.is_used() {
            return Ok(());
        }
        self.reader.register(context.waker());
        match self.is_closed.load(Ordering::Acquire) {
            true => Err(io::ErrorKind::ConnectionAborted.into()),
            false => Ok(()),
        }
    }
}

/// An open connection. Dropping it lets another client connect.
pub(super) struct Connection {
    stream: Box<dyn Socket>,
    state: Arc<ConnectionState>,
    permit: Option<Permit>,
    /// Set when the server has closed its side.
    linger: Option<Pin<Box<Sleep>>>,
}

/// A TCP connection, with or without TLS.
trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

impl Connection {
    fn new(stream: impl Socket + 'static, state: Arc<ConnectionState>, permit: Option<Permit>) -> Self {
        Self { stream: Box::new(stream), state, permit, linger: None }
    }

    /// Performs the TLS handshake if `policy` has a certificate. Returns `None` if it fails.
    async fn handshake(mut self, policy: Arc<Policy>) -> Option<Self> {
        let Some(tls) = &policy.tls else { return Some(self) };
        let (state, permit) = (self.state.clone(), self.permit.take());
        // The handshake reads through `self`, so that a waiting client can end it.
        let stream = timeout(HANDSHAKE_TIMEOUT, tls.acceptor.accept(self)).await.ok()?;
        let stream = stream.inspect_err(|error| report::handshake_failed(state.address, error)).ok()?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let role = chain.first().and_then(|own| certificate_role(own));
        let trusted_by = Mutex::new(Arc::downgrade(&policy));
        state.certificate.get_or_init(|| ClientCertificate { chain, role, trusted_by });
        Some(Self::new(stream, state, permit))
    }
}

impl Connected for Connection {
    type ConnectInfo = Arc<ConnectionState>;

    fn connect_info(&self) -> Arc<ConnectionState> {
        self.state.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.state.check_open(context)?;
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    /// Closes the side of the server, and discards input until the client has closed its own.
    ///
    /// A closed socket responds to input with a reset. The client would then miss the last frame,
    /// which tells it the calls that it can safely send again.
    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.linger.is_none() {
            ready!(Pin::new(&mut self.stream).poll_shutdown(context))?;
        }
        let linger = self.linger.get_or_insert_with(|| Box::pin(sleep(LINGER_TIMEOUT)));
        let mut is_done = linger.as_mut().poll(context).is_ready();
        let mut discarded = [0; 4096];
        while !is_done {
            let mut input = ReadBuf::new(&mut discarded);
            is_done =
                ready!(self.as_mut().poll_read(context, &mut input)).is_err() || input.filled().is_empty();
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        time::Instant,
    };

    use super::*;

    /// Returns the two ends of a connection.
    fn connect() -> (Connection, impl Socket) {
        let (server, client) = tokio::io::duplex(16);
        (Connection::new(server, Arc::default(), None), client)
    }

    #[tokio::test(start_paused = true)]
    async fn client_can_write_until_it_has_seen_the_shutdown() {
        let (mut server, mut client) = connect();
        let start = Instant::now();
        let server = tokio::spawn(async move { server.shutdown().await });
        assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
        client.write_all(&[0; 1000]).await.unwrap();
        drop(client);
        server.await.unwrap().unwrap();
        assert_eq!(start.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn shutdown_ends_although_client_stays() {
        let (mut server, _client) = connect();
        timeout(2 * LINGER_TIMEOUT, server.shutdown()).await.unwrap().unwrap();
    }
}
