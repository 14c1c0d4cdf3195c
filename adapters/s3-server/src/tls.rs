//! The TLS handshake of a connection.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::timeout,
};
use tokio_rustls::{TlsAcceptor, rustls::ServerConfig};

use crate::{client_stream::ClientStream, report};

/// The longest time for a handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// A TCP connection, with or without TLS.
pub(crate) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

/// Performs the handshake if there is a `config`. Returns `None` if it fails.
pub(crate) async fn accept(
    stream: ClientStream,
    config: Option<Arc<ServerConfig>>,
    client: SocketAddr,
) -> Option<Box<dyn Socket>> {
    let Some(config) = config else { return Some(Box::new(stream)) };
    let stream = timeout(HANDSHAKE_TIMEOUT, TlsAcceptor::from(config).accept(stream)).await.ok()?;
    Some(Box::new(stream.inspect_err(|error| report::handshake_failed(Some(client), error)).ok()?))
}
