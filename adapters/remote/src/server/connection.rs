//! Accepts a limited number of connections.

use std::{
    io,
    pin::Pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{Stream, stream, task::AtomicWaker};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpStream},
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{sleep, timeout},
};
use tonic::transport::server::Connected;

/// The delay before the next `accept` after one failed, and before another connection is closed for
/// a waiting client.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Returns the connections of clients.
///
/// If `max_connections` are open and another client connects, the oldest connection without an
/// accepted call is closed. So clients without credentials cannot lock others out. If there is no
/// such connection, the client waits.
pub(super) fn accept(
    listener: TcpListener,
    max_connections: usize,
) -> impl Stream<Item = io::Result<Connection>> {
    let permits = Arc::new(Semaphore::new(max_connections.min(Semaphore::MAX_PERMITS)));
    let unused: Vec<Weak<ConnectionState>> = Vec::new();
    stream::unfold((listener, permits, unused), async |(listener, permits, mut unused)| {
        let stream = accept_one(&listener).await;
        let permit = loop {
            unused.retain(|state| state.upgrade().is_some_and(|state| !state.is_used()));
            if permits.available_permits() == 0 && !unused.is_empty() {
                unused.remove(0).upgrade().iter().for_each(|state| state.close());
            }
            if let Ok(permit) = timeout(RETRY_DELAY, permits.clone().acquire_owned()).await {
                break permit.expect("the semaphore is never closed");
            }
        };
        let state = Arc::new(ConnectionState::default());
        unused.push(Arc::downgrade(&state));
        Some((Ok(Connection { stream, state, _permit: permit }), (listener, permits, unused)))
    })
}

async fn accept_one(listener: &TcpListener) -> TcpStream {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                leasehold_grpc::set_low_latency(&stream);
                return stream;
            }
            // The client disconnected early, or the process has no free file descriptor.
            Err(_) => sleep(RETRY_DELAY).await,
        }
    }
}

/// The state of an open connection.
#[derive(Debug, Default)]
pub(super) struct ConnectionState {
    is_used: AtomicBool,
    is_closed: AtomicBool,
    reader: AtomicWaker,
}

impl ConnectionState {
    /// Records that the connection of `request` has a client whose call was accepted.
    pub(super) fn set_used<B>(request: &http::Request<B>) {
        if let Some(state) = request.extensions().get::<Arc<Self>>() {
            state.is_used.store(true, Ordering::Relaxed);
        }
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
    stream: TcpStream,
    state: Arc<ConnectionState>,
    _permit: OwnedSemaphorePermit,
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

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
