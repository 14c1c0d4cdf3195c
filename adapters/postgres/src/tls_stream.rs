//! Connects `tokio-postgres` with `rustls`, including channel binding.
//!
//! The crate `tokio-postgres-rustls` 0.13 does not fit. It adds a second X.509 parser, and has no
//! channel binding for ECDSA with SHA-512. It also needs the configuration before the server has
//! offered TLS, so a damaged file would stop a connection that does not use it.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use leasehold_core::BoxFuture;
use leasehold_net::Certificate;
use rustls::pki_types::ServerName;
use sha2::{Digest, Sha256, Sha384, Sha512};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::tls::{self, ChannelBinding, TlsConnect};
use tokio_rustls::{TlsConnector, client};

use crate::{socket::Socket, tls::TlsSettings};

/// Starts TLS on one connection.
#[derive(Clone)]
pub(crate) struct Handshake {
    pub(crate) settings: Arc<TlsSettings>,
    pub(crate) host: String,
}

/// An encrypted connection.
pub(crate) struct TlsStream(client::TlsStream<Socket>);

impl TlsConnect<Socket> for Handshake {
    type Stream = TlsStream;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<TlsStream>>;

    fn connect(self, stream: Socket) -> Self::Future {
        Box::pin(async move {
            let host = ServerName::try_from(self.host).map_err(io::Error::other)?;
            let config =
                self.settings.load().map_err(|error| io::Error::other(error.message().to_owned()))?;
            TlsConnector::from(Arc::new(config)).connect(host, stream).await.map(TlsStream)
        })
    }
}

impl tls::TlsStream for TlsStream {
    /// Returns a hash of the server's certificate, as described in RFC 5929, section 4.1.
    fn channel_binding(&self) -> ChannelBinding {
        let certificates = self.0.get_ref().1.peer_certificates();
        let hash = certificates.and_then(|chain| hash_of_certificate(chain.first()?));
        hash.map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

/// Hashes a certificate with the hash function of its signature. Returns `None` if that is unknown.
fn hash_of_certificate(certificate: &[u8]) -> Option<Vec<u8>> {
    const RSA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01];
    const ECDSA: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04];
    let parsed = Certificate::parse(certificate)?;
    let identifier = parsed.signature_oid();
    let hash = match (identifier.strip_prefix(RSA), identifier.strip_prefix(ECDSA)) {
        // MD5 and SHA-1 are replaced by SHA-256.
        (Some([4 | 5 | 11]), _) | (_, Some([1] | [3, 2])) => Sha256::digest(certificate).to_vec(),
        (Some([12]), _) | (_, Some([3, 3])) => Sha384::digest(certificate).to_vec(),
        (Some([13]), _) | (_, Some([3, 4])) => Sha512::digest(certificate).to_vec(),
        _ => return None,
    };
    Some(hash)
}

impl AsyncRead for TlsStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncWrite for TlsStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
