//! TCP connections on which small messages do not wait long.

use std::time::Duration;

use hyper_util::rt::TokioIo;
use leasehold_net::TcpConnector;
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt;

/// Returns a channel that connects at its first call, and again after a failure. Must be called in
/// a Tokio runtime.
///
/// `timeout` limits each attempt to connect. Do not set it in `endpoint`, whose error would not
/// show that nothing was sent.
pub fn connect_lazy(endpoint: &Endpoint, timeout: Duration) -> Channel {
    endpoint.connect_with_connector_lazy(TcpConnector { timeout }.map_response(
        |socket: TokioIo<TcpStream>| {
            set_low_latency(socket.inner());
            socket
        },
    ))
}

/// Sets the options of a socket that many calls share. Ignores errors, because the socket also
/// works without them.
pub fn set_low_latency(socket: &TcpStream) {
    // Otherwise a small message waits until the last one is acknowledged.
    _ = socket.set_nodelay(true);
    // HTTP/2 cannot send a message ahead of data that the kernel has accepted. Without a limit, the
    // renewal of a lease can wait behind megabytes of an upload.
    #[cfg(target_os = "linux")]
    {
        const MAX_UNSENT_BYTES: u32 = 32 << 10;
        _ = socket2::SockRef::from(socket).set_tcp_notsent_lowat(MAX_UNSENT_BYTES);
    }
}
