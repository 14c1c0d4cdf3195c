//! A UDP socket that sends and receives only sealed datagrams.

use std::net::SocketAddr;

use leasehold_core::{Error, ErrorKind, Result};
use tokio::{net::UdpSocket, runtime::Handle};
use tracing::debug;

use crate::seal::{Keys, MAX_DATAGRAM_BYTES};

#[derive(Debug)]
pub(crate) struct Socket {
    udp: UdpSocket,
    keys: Keys,
    pub(crate) address: SocketAddr,
}

impl Socket {
    pub(crate) async fn bind(address: SocketAddr, keys: Keys) -> Result<Self> {
        require_key(address, &keys)?;
        Handle::try_current()
            .map_err(|_| Error::invalid_input("gossip needs a Tokio runtime; call it from within one"))?;
        let failed = |source| {
            let message = format!("cannot listen on {address}: {source}; use another address");
            Error::new(ErrorKind::Unexpected, message).with_source(source)
        };
        let udp = UdpSocket::bind(address).await.map_err(failed)?;
        Ok(Self { address: udp.local_addr().map_err(failed)?, udp, keys })
    }

    /// Sends a datagram. A failure counts as a loss, which the protocol expects.
    pub(crate) async fn send(&self, to: SocketAddr, content: &[u8]) {
        let mut nonce = [0; _];
        if let Err(error) = getrandom::fill(&mut nonce) {
            return debug!(%error, "the operating system returned no random bytes");
        }
        if let Err(error) = self.udp.send_to(&self.keys.seal(nonce, content), to).await {
            debug!(%to, %error, "a datagram was not sent");
        }
    }

    /// Waits for a datagram. Returns `None` if it is not one of this cluster.
    ///
    /// # Cancel safety
    /// No datagram is lost if the call is cancelled.
    pub(crate) async fn receive(&self) -> Option<(SocketAddr, Vec<u8>)> {
        let mut buffer = [0; MAX_DATAGRAM_BYTES];
        // Windows reports here that an earlier datagram has not arrived.
        let (length, from) = self.udp.recv_from(&mut buffer).await.ok()?;
        let content = self.keys.open(&buffer[..length]);
        if content.is_none() {
            debug!(%from, "a datagram has another key or protocol");
        }
        Some((from, content?))
    }
}

/// Refuses an address other than loopback if the cluster has no key.
pub(crate) fn require_key(address: SocketAddr, keys: &Keys) -> Result<()> {
    if keys.is_secret() || address.ip().is_loopback() {
        return Ok(());
    }
    Err(Error::invalid_input(format!(
        "{address} is not a loopback address, and the cluster has no key; give all nodes the same random key"
    )))
}
