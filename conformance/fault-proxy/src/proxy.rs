//! The proxy: its public methods and its listener.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use crate::fault::Fault;
use crate::fault_plan::FaultPlan;
use crate::faulty_stream::{FaultyStream, StreamControl};
use crate::planted_bug::{Bug, PlantedBug};
use crate::random_faults::{RandomFaults, Rates};
use crate::recorded_request::{RecordedRequest, RequestLog};
use crate::relay::Relay;
use crate::request_matcher::RequestMatcher;
use crate::service::{Profile, Service};
use crate::state::ProxyState;

/// The number of connections that can wait to be accepted.
///
/// Tests open hundreds of connections at once. If the queue is full, a client retries only after a
/// second.
const BACKLOG: u32 = 4_096;

/// A proxy in front of one server.
///
/// Dropping it closes all connections and aborts all delayed requests.
#[derive(Debug)]
pub struct FaultProxy {
    address: SocketAddr,
    state: Arc<ProxyState>,
}

impl FaultProxy {
    /// Starts a proxy for the server at `upstream`, on a free port of the loopback interface.
    ///
    /// It runs on the current tokio runtime.
    ///
    /// # Panics
    ///
    /// Panics outside of a tokio runtime, or if there is no free port.
    #[must_use]
    pub fn start(upstream: SocketAddr) -> Self {
        let listener = listen().expect("a free port");
        let address = listener.local_addr().expect("a bound socket has an address");
        let state = Arc::new(ProxyState::new(upstream));
        state.upstream.tasks.spawn(accept(listener, Arc::clone(&state)));
        Self { address, state }
    }

    /// Returns the address on which the proxy listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the endpoint URL of the proxy, `http://127.0.0.1:PORT`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Applies the documented rules of `service` to all requests without a fault.
    pub fn imitate(&self, service: Service) {
        *self.state.profile.lock() = Some(Arc::new(Profile::new(service)));
    }

    /// Lets `bug` affect exactly one in `one_in` requests whose result it would change. Replaces an
    /// earlier bug.
    ///
    /// For example, only puts that the server rejects count for [`Bug::IgnoresIfMatch`]. So each
    /// use of the bug breaks a promise. It does not apply to requests with a fault.
    pub fn plant(&self, bug: Bug, one_in: u64) {
        *self.state.bug.lock() = Some(Arc::new(PlantedBug::new(bug, one_in)));
    }

    /// Applies `faults` to the next matching requests, one fault to each request, in this order.
    ///
    /// If several scripts match a request, the oldest one with remaining faults applies.
    pub fn script(&self, when: RequestMatcher, faults: impl IntoIterator<Item = Fault>) {
        self.state.plan.lock().add_script(when, faults);
    }

    /// Returns the number of faults in all scripts that have not been applied yet.
    #[must_use]
    pub fn scripted_left(&self) -> usize {
        self.state.plan.lock().scripted_left()
    }

    /// Applies `fault` to every matching request to which no script applies.
    pub fn always(&self, when: RequestMatcher, fault: Fault) {
        self.state.plan.lock().add_permanent(when, fault);
    }

    /// Applies random faults to requests without another fault. Replaces earlier rates.
    ///
    /// The same seed gives the same faults, in the order in which requests arrive.
    ///
    /// # Panics
    ///
    /// Panics if a rate is negative, or if the sum of the rates is greater than 1.
    pub fn random(&self, seed: u64, rates: Rates) {
        self.state.plan.lock().set_random(RandomFaults::new(seed, rates));
    }

    /// Removes all scripts, permanent faults and random faults.
    ///
    /// Faults that are already being applied continue. For example, a delayed request remains
    /// delayed.
    pub fn clear_faults(&self) {
        *self.state.plan.lock() = FaultPlan::default();
    }

    /// Delays every request by `latency`, in addition to its fault. Zero removes the delay.
    pub fn set_latency(&self, latency: Duration) {
        self.state.set_latency(latency);
    }

    /// Returns the last [`REQUESTS_KEPT`](crate::REQUESTS_KEPT) requests, in the order of their
    /// arrival.
    #[must_use]
    pub fn requests(&self) -> Vec<RecordedRequest> {
        self.state.log.lock().recent()
    }

    /// Returns the number of requests that have arrived.
    #[must_use]
    pub fn count(&self) -> usize {
        self.state.log.lock().count()
    }

    /// Returns the number of matching requests that have arrived.
    ///
    /// # Panics
    ///
    /// Panics if more than [`REQUESTS_KEPT`](crate::REQUESTS_KEPT) requests have arrived, because
    /// older ones are not recorded.
    #[must_use]
    pub fn count_of(&self, when: &RequestMatcher) -> usize {
        self.state.log.lock().count_matching(when)
    }

    /// Removes all recorded requests and resets their count to zero.
    pub fn clear_requests(&self) {
        *self.state.log.lock() = RequestLog::default();
    }

    /// Waits until no request is in flight, including delayed requests of disconnected clients.
    ///
    /// Requests with [`Fault::BlackHole`] do not count as in flight.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn idle(&self) {
        self.state.in_flight.wait_until_idle().await;
    }
}

impl Drop for FaultProxy {
    fn drop(&mut self) {
        self.state.upstream.tasks.abort_all();
    }
}

/// Listens on a free port of the loopback interface.
pub(crate) fn listen() -> std::io::Result<TcpListener> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
    socket.listen(BACKLOG)
}

async fn accept(listener: TcpListener, state: Arc<ProxyState>) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => state.upstream.tasks.spawn(serve_connection(stream, Arc::clone(&state))),
            // The client disconnected early, or the process has no free file descriptor.
            Err(_) => tokio::time::sleep(Duration::from_millis(1)).await,
        }
    }
}

async fn serve_connection(stream: TcpStream, state: Arc<ProxyState>) {
    if stream.set_nodelay(true).is_err() {
        return;
    }
    let control = StreamControl::default();
    let relay = Arc::new(Relay::new(state, control.clone()));
    let service = service_fn(move |request| {
        let relay = Arc::clone(&relay);
        async move { relay.serve(request).await }
    });
    // By default, hyper adds a `Date` header, which would change the response. Its timeout for
    // headers would need a timer.
    let connection = http1::Builder::new()
        .auto_date_header(false)
        .header_read_timeout(None)
        .serve_connection(FaultyStream::new(stream, control), service);
    // Many faults end the connection with an error.
    let _ = connection.await;
}
