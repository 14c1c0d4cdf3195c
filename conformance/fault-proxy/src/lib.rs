//! An HTTP/1.1 proxy for tests that loses responses, delays requests and damages connections.
//!
//! For other protocols, [`TcpRelay`] loses and delays messages that it does not interpret.
//! [`SlowLink`] limits their rate, and cuts connections in the middle of a body.
//! [`ReservedPort`] is for servers that cannot select a free port themselves.
//!
//! A test starts it in its own process, in front of an S3 server:
//!
//! ```no_run
//! # async fn example(server: std::net::SocketAddr) {
//! use leasehold_fault_proxy::{Fault, FaultProxy, RequestMatcher};
//!
//! let proxy = FaultProxy::start(server);
//! proxy.script(RequestMatcher::method("PUT"), [Fault::LoseReply]);
//! // The server applies the first PUT sent to `proxy.url()`, but the client gets no response.
//! # }
//! ```
//!
//! The proxy forwards a request without a fault unchanged. Path, query and all headers keep their
//! bytes, so a signature for the proxy's address is also valid for the server. There are two
//! exceptions that do not affect signatures: header names become lower case, and chunked bodies can
//! get other chunks. If the server does not respond, for example because it is down, the proxy
//! closes the connection without a response.
//!
//! # Selection of faults
//!
//! The proxy selects the fault for a request when its headers have arrived. It uses the first of
//! these that applies:
//!
//! 1. the oldest [script](FaultProxy::script) that matches and has faults left
//! 2. the oldest [permanent](FaultProxy::always) fault that matches
//! 3. a [random](FaultProxy::random) fault
//! 4. no fault
//!
//! # Cloud services
//!
//! [`FaultProxy::imitate`] applies the documented rules of a [`Service`] to all requests without a
//! fault. It can change their headers and their responses.
//!
//! # Bugs of servers
//!
//! [`FaultProxy::plant`] makes a sound server look like one with a [`Bug`]. The requests that the
//! bug can affect, and their responses, are buffered.
//!
//! # Limits
//!
//! Bodies are streamed, with two exceptions. [`Fault::HoldRequest`] and [`Fault::Duplicate`] buffer
//! the whole request body and accept at most [`MAX_BODY_BYTES`]. The proxy records the last
//! [`REQUESTS_KEPT`] requests.
//!
//! # Cost
//!
//! The proxy opens one connection to the server for each client connection, and reuses it. Both
//! have `TCP_NODELAY`. Requests without a fault need no task of their own. Delays are timers, so
//! hundreds of requests can wait on one thread.

mod error_response;
mod fault;
mod fault_plan;
mod faulty_stream;
mod gate;
mod in_flight;
mod planted_bug;
mod proxy;
mod random_faults;
mod recorded_request;
mod relay;
mod relay_body;
mod request_matcher;
mod reserved_port;
mod service;
mod slow_link;
mod state;
mod tasks;
mod tcp_relay;
mod upstream;

pub use error_response::ErrorResponse;
pub use fault::{Fault, MAX_BODY_BYTES, Until};
pub use gate::Gate;
pub use planted_bug::Bug;
pub use proxy::FaultProxy;
pub use random_faults::Rates;
pub use recorded_request::{REQUESTS_KEPT, RecordedRequest};
pub use request_matcher::RequestMatcher;
pub use reserved_port::ReservedPort;
pub use service::Service;
pub use slow_link::SlowLink;
pub use tcp_relay::{Cut, TcpRelay};
