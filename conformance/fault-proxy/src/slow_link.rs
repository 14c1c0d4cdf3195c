//! [`SlowLink`]: a network path that is slow, breaks connections, or is down.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep, sleep_until};

use crate::proxy::listen;
use crate::tasks::Tasks;

/// The most bytes that a connection sends before it is the turn of the next one.
const PACKET_BYTES: usize = 16 << 10;

/// The time by which a sender may catch up. Timers are late by up to a millisecond.
const MAX_BURST: Duration = Duration::from_millis(5);

/// A relay in front of one server that limits and cuts the bytes of any protocol over TCP.
///
/// Both directions count together. Dropping the link closes all connections.
///
/// # Examples
/// ```no_run
/// # async fn example(server: std::net::SocketAddr) {
/// let link = leasehold_fault_proxy::SlowLink::start(server);
/// link.limit_all(250_000);
/// link.cut_after([1 << 20]);
/// // Clients of `link.address()` share 2 Mbit/s, and one connection breaks after 1 MiB.
/// # }
/// ```
#[derive(Debug)]
pub struct SlowLink {
    address: SocketAddr,
    state: Arc<Mutex<LinkState>>,
    tasks: Arc<Tasks>,
}

#[derive(Debug, Default)]
struct LinkState {
    shared: Option<Pace>,
    rate_of_each: Option<u64>,
    /// The totals of `bytes` at which a connection is cut, in descending order.
    cuts: Vec<u64>,
    /// The total of `bytes` from which the link is down.
    down_from: Option<u64>,
    bytes: u64,
    failures: usize,
}

/// A rate in bytes per second, and the time at which all earlier bytes have passed.
#[derive(Debug)]
struct Pace(u64, Instant);

impl SlowLink {
    /// Starts a link to the server at `upstream`, on a free port of the loopback interface.
    ///
    /// # Panics
    ///
    /// Panics outside of a tokio runtime, or if there is no free port.
    #[must_use]
    pub fn start(upstream: SocketAddr) -> Self {
        let listener = listen().expect("a free port");
        let address = listener.local_addr().expect("a bound socket has an address");
        let link = Self { address, state: Arc::default(), tasks: Arc::new(Tasks::new()) };
        link.tasks.spawn(accept(listener, upstream, link.state.clone(), link.tasks.clone()));
        link
    }

    /// Returns the address on which the link listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Makes all connections share `bytes_per_second`, which must not be 0.
    pub fn limit_all(&self, bytes_per_second: u64) {
        self.state.lock().shared = Some(Pace(bytes_per_second, Instant::now()));
    }

    /// Limits each new connection to `bytes_per_second` in each direction, which must not be 0.
    pub fn limit_each(&self, bytes_per_second: u64) {
        self.state.lock().rate_of_each = Some(bytes_per_second);
    }

    /// Closes the connection that sends when the link has carried each of these numbers of further
    /// bytes.
    pub fn cut_after(&self, bytes: impl IntoIterator<Item = u64>) {
        let mut state = self.state.lock();
        state.cuts = bytes.into_iter().map(|bytes| state.bytes + bytes).collect();
        state.cuts.sort_unstable_by(|one, other| other.cmp(one));
    }

    /// Closes each connection that sends after `bytes` further bytes, until [`repair`](Self::repair).
    pub fn fail_after(&self, bytes: u64) {
        let mut state = self.state.lock();
        state.down_from = Some(state.bytes + bytes);
    }

    /// Ends the outage that [`fail_after`](Self::fail_after) has started.
    pub fn repair(&self) {
        self.state.lock().down_from = None;
    }

    /// Returns the number of bytes that the link has carried.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.state.lock().bytes
    }

    /// Returns the number of connections that the link has closed.
    #[must_use]
    pub fn failures(&self) -> usize {
        self.state.lock().failures
    }
}

impl Drop for SlowLink {
    fn drop(&mut self) {
        self.tasks.abort_all();
    }
}

impl LinkState {
    /// Returns the time at which `length` bytes have passed, or an error if the connection breaks.
    fn carry(&mut self, length: usize) -> io::Result<Option<Instant>> {
        let total = self.bytes + length as u64;
        if self.down_from.is_some_and(|start| start < total) || self.cuts.pop_if(|cut| *cut < total).is_some()
        {
            self.down_from = self.down_from.map(|start| if start < total { 0 } else { start });
            self.failures += 1;
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        self.bytes = total;
        Ok(self.shared.as_mut().map(|pace| pace.add(length)))
    }
}

impl Pace {
    fn add(&mut self, length: usize) -> Instant {
        let start = self.1.max(Instant::now().checked_sub(MAX_BURST).unwrap_or(self.1));
        self.1 = start + Duration::from_secs_f64(length as f64 / self.0 as f64);
        self.1
    }
}

async fn accept(
    listener: TcpListener,
    upstream: SocketAddr,
    state: Arc<Mutex<LinkState>>,
    tasks: Arc<Tasks>,
) {
    loop {
        let Ok((client, _)) = listener.accept().await else {
            // The client disconnected early, or the process has no free file descriptor.
            sleep(Duration::from_millis(1)).await;
            continue;
        };
        let state = state.clone();
        // An error means that one of the two sides, or the link, has closed the connection.
        tasks.spawn(async move { drop(relay(client, upstream, &state).await) });
    }
}

async fn relay(mut client: TcpStream, upstream: SocketAddr, state: &Mutex<LinkState>) -> io::Result<()> {
    let mut server = TcpStream::connect(upstream).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
    tokio::select! {
        closed = forward(from_client, to_server, state) => closed,
        closed = forward(from_server, to_client, state) => closed,
    }
}

async fn forward(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    state: &Mutex<LinkState>,
) -> io::Result<()> {
    let mut own = state.lock().rate_of_each.map(|rate| Pace(rate, Instant::now()));
    let mut packet = vec![0; PACKET_BYTES];
    while let length @ 1.. = from.read(&mut packet).await? {
        let shared = state.lock().carry(length)?;
        if let Some(arrival) = shared.max(own.as_mut().map(|pace| pace.add(length))) {
            sleep_until(arrival).await;
        }
        to.write_all(&packet[..length]).await?;
    }
    Ok(())
}
