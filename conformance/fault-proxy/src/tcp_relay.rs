//! [`TcpRelay`]: loses and delays messages of any protocol over TCP.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};

use crate::fault::Until;
use crate::in_flight::InFlight;
use crate::proxy::listen;
use crate::tasks::Tasks;

/// The time without data from the server after which the relay closes a lost connection to it.
///
/// Many servers cancel a request when its connection closes.
const QUIET_TIME: Duration = Duration::from_millis(250);
/// The longest delay of a random cut.
const MAX_RANDOM_DELAY: Duration = Duration::from_millis(20);

/// A relay in front of one server that can cut a connection at a message of the client.
///
/// It does not know the protocol. A message is what arrives with one read: usually a whole request
/// if it is small, or several requests that were sent together.
///
/// Dropping the relay closes all connections.
///
/// # Examples
/// ```no_run
/// # async fn example(server: std::net::SocketAddr) {
/// use leasehold_fault_proxy::{Cut, TcpRelay};
///
/// let relay = TcpRelay::start(server);
/// relay.script("INSERT", [Cut::LoseRequest]);
/// // The first message to `relay.address()` that contains INSERT does not reach the server.
/// # }
/// ```
#[derive(Debug)]
pub struct TcpRelay {
    address: SocketAddr,
    state: Arc<RelayState>,
}

/// How a connection ends at a message of the client.
#[derive(Debug, Clone)]
pub enum Cut {
    /// The server does not receive the message. Both connections close immediately.
    LoseRequest,
    /// The server receives the message, but the client receives nothing more.
    ///
    /// The client's connection closes at the end of the delay.
    LoseResponse(Until),
    /// The client's connection closes immediately. The server receives the message after the delay.
    DelayRequest(Until),
}

#[derive(Debug)]
struct RelayState {
    upstream: SocketAddr,
    tasks: Tasks,
    plan: Mutex<CutPlan>,
    cut_connections: InFlight,
}

#[derive(Debug, Default)]
struct CutPlan {
    /// Cuts that were not applied yet, with the text that the message must contain.
    scripts: Vec<(Vec<u8>, Cut)>,
    /// A cut, and the number of messages that pass before it.
    counted: Option<(usize, Cut)>,
    random: Option<(Rng, f64)>,
    applied: usize,
}

impl TcpRelay {
    /// Starts a relay for the server at `upstream`, on a free port of the loopback interface.
    ///
    /// # Panics
    ///
    /// Panics outside of a tokio runtime, or if there is no free port.
    #[must_use]
    pub fn start(upstream: SocketAddr) -> Self {
        let listener = listen().expect("a free port");
        let address = listener.local_addr().expect("a bound socket has an address");
        let state = Arc::new(RelayState {
            upstream,
            tasks: Tasks::new(),
            plan: Mutex::default(),
            cut_connections: InFlight::new(),
        });
        state.tasks.spawn(accept(listener, Arc::clone(&state)));
        Self { address, state }
    }

    /// Returns the address on which the relay listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Applies `cuts` to the next messages that contain `text`, one to each message.
    ///
    /// An empty `text` selects every message.
    pub fn script(&self, text: &str, cuts: impl IntoIterator<Item = Cut>) {
        let cuts = cuts.into_iter().map(|cut| (text.as_bytes().to_vec(), cut));
        self.state.plan.lock().scripts.extend(cuts);
    }

    /// Lets `messages` messages pass, on any connections, and applies `cut` to the next one.
    pub fn cut_after(&self, messages: usize, cut: Cut) {
        self.state.plan.lock().counted = Some((messages, cut));
    }

    /// Cuts the connection at each message with the probability `rate`.
    ///
    /// Each kind of [`Cut`] is equally likely, with delays of up to 20 ms. The rate 0 ends this.
    pub fn random(&self, seed: u64, rate: f64) {
        self.state.plan.lock().random = Some((Rng::with_seed(seed), rate));
    }

    /// Returns the number of cuts so far.
    #[must_use]
    pub fn cuts(&self) -> usize {
        self.state.plan.lock().applied
    }

    /// Waits until the server has received all delayed messages and has not responded for 250 ms.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn idle(&self) {
        self.state.cut_connections.wait_until_idle().await;
    }
}

impl Drop for TcpRelay {
    fn drop(&mut self) {
        self.state.tasks.abort_all();
    }
}

impl CutPlan {
    fn next(&mut self, message: &[u8]) -> Option<Cut> {
        let contains = |text: &[u8]| text.is_empty() || message.windows(text.len()).any(|part| part == text);
        let scripted = self.scripts.iter().position(|(text, _)| contains(text));
        let counted =
            self.counted.take_if(|(left, _)| left.checked_sub(1).map(|next| *left = next).is_none());
        let cut = match scripted {
            _ if counted.is_some() => counted.map(|(_, cut)| cut),
            Some(index) => Some(self.scripts.remove(index).1),
            None => self.random.as_mut().and_then(|(rng, rate)| (rng.f64() < *rate).then(|| random_cut(rng))),
        };
        self.applied += usize::from(cut.is_some());
        cut
    }
}

fn random_cut(rng: &mut Rng) -> Cut {
    let delay = Until::After(MAX_RANDOM_DELAY.mul_f64(rng.f64()));
    match rng.u8(..3) {
        0 => Cut::LoseRequest,
        1 => Cut::LoseResponse(delay),
        _ => Cut::DelayRequest(delay),
    }
}

async fn accept(listener: TcpListener, state: Arc<RelayState>) {
    loop {
        match listener.accept().await {
            Ok((client, _)) => {
                let connection = Arc::clone(&state);
                state.tasks.spawn(async move {
                    // An error means that one of the two sides has closed its connection.
                    let _ = relay(client, &connection).await;
                });
            }
            // The client disconnected early, or the process has no free file descriptor.
            Err(_) => tokio::time::sleep(Duration::from_millis(1)).await,
        }
    }
}

async fn relay(client: TcpStream, state: &RelayState) -> io::Result<()> {
    let server = TcpStream::connect(state.upstream).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = server.into_split();
    let (message, cut) = tokio::select! {
        cut = forward_until_cut(&mut from_client, &mut to_server, state) => match cut? {
            Some(cut) => cut,
            None => return Ok(()),
        },
        closed = tokio::io::copy(&mut from_server, &mut to_client) => return closed.map(drop),
    };
    let client = (from_client, to_client);
    let _in_flight = state.cut_connections.enter();
    match cut {
        Cut::LoseRequest => return Ok(()),
        Cut::LoseResponse(until) => {
            to_server.write_all(&message).await?;
            let close_client = async {
                until.wait(std::future::ready(())).await;
                drop(client);
            };
            tokio::join!(close_client, discard(&mut from_server));
        }
        Cut::DelayRequest(until) => {
            drop(client);
            until.wait(std::future::ready(())).await;
            to_server.write_all(&message).await?;
            discard(&mut from_server).await;
        }
    }
    Ok(())
}

/// Forwards messages until one of them is selected for a cut. Returns `None` if the client has
/// closed its connection.
async fn forward_until_cut(
    client: &mut OwnedReadHalf,
    server: &mut OwnedWriteHalf,
    state: &RelayState,
) -> io::Result<Option<(Vec<u8>, Cut)>> {
    let mut buffer = vec![0; 64 << 10];
    loop {
        let length = client.read(&mut buffer).await?;
        if length == 0 {
            return Ok(None);
        }
        let cut = state.plan.lock().next(&buffer[..length]);
        if let Some(cut) = cut {
            buffer.truncate(length);
            return Ok(Some((buffer, cut)));
        }
        server.write_all(&buffer[..length]).await?;
    }
}

/// Reads until the server closes the connection or is quiet.
async fn discard(server: &mut OwnedReadHalf) {
    let mut buffer = [0; 4096];
    while let Ok(Ok(1..)) = tokio::time::timeout(QUIET_TIME, server.read(&mut buffer)).await {}
}
