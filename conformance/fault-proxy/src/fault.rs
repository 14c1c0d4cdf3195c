//! The faults that can affect a request.

use std::time::Duration;

use crate::error_response::ErrorResponse;
use crate::gate::Gate;

/// The largest request body that [`Fault::HoldRequest`] and [`Fault::Duplicate`] can buffer: 64
/// MiB.
pub const MAX_BODY_BYTES: usize = 64 << 20;

/// A fault that the proxy applies to a request.
#[derive(Debug, Clone)]
pub enum Fault {
    /// Forwards the request without a fault. In a script, this skips a request.
    Pass,

    /// Forwards the request, and closes the client's connection instead of returning the response.
    ///
    /// The connection closes after the whole response has arrived from the server. The server
    /// receives the request even if the client disconnects earlier.
    LoseReply,

    /// Buffers the whole request and forwards it later, even if the client has disconnected.
    ///
    /// The client gets the response if it is still connected. If the body is larger than
    /// [`MAX_BODY_BYTES`], the client gets the status 413.
    HoldRequest(Until),

    /// Forwards the request immediately, and returns the response later.
    HoldReply(Until),

    /// Returns this error. The server does not receive the request.
    Reject(ErrorResponse),

    /// Forwards the request, and returns this error instead of the response.
    ReplaceReply(ErrorResponse),

    /// Returns only the beginning of the response, and then closes the connection.
    ///
    /// The last byte is never returned. `Content-Length` has the value for the whole body. A
    /// response without a body is returned unchanged.
    TruncateReply {
        /// The number of bytes of the body to return.
        bytes: u64,
    },

    /// Closes the client's connection after it has sent the beginning of the request.
    ///
    /// The last byte of the body is never read. If the request has no body, the connection closes
    /// before the request is forwarded.
    CutRequest {
        /// The number of bytes of the body to read.
        bytes: u64,
        /// If `true`, the server receives these bytes before its connection closes too.
        forward: bool,
    },

    /// Resets the connection when the headers have arrived. The server does not receive the
    /// request.
    Reset,

    /// Forwards the request twice: immediately, and again after the first response and the delay.
    ///
    /// The client gets the first response. If the body is larger than [`MAX_BODY_BYTES`], the
    /// client gets the status 413.
    Duplicate(Until),

    /// Reads the request and never responds. The server does not receive the request.
    BlackHole,
}

/// The end of a delay.
#[derive(Debug, Clone)]
pub enum Until {
    /// Ends after this time, on the clock of tokio.
    After(Duration),

    /// Ends when the test opens the gate.
    Gate(Gate),

    /// Ends when the client has closed its connection or received its response.
    ///
    /// This simulates a request that outlives the timeout of the client, without waiting for a
    /// timeout.
    ClientGone,
}

impl Until {
    /// Waits for the end of the delay. `client_gone` must complete when the client no longer waits.
    pub(crate) async fn wait(self, client_gone: impl Future) {
        match self {
            Self::After(duration) => tokio::time::sleep(duration).await,
            Self::Gate(gate) => gate.pass().await,
            Self::ClientGone => {
                client_gone.await;
            }
        }
    }
}
