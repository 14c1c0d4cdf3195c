//! Connections to gRPC servers, for the adapters of Leasehold.
//!
//! Applications do not need this crate.

mod address;
mod call;
mod call_stream;
mod codec;
mod failure;
mod heartbeat;
#[cfg(feature = "server")]
mod incoming;
mod messages;
mod pem;
mod reconnecting;
mod renewing;
mod socket;

use std::{sync::Arc, time::Duration};

use leasehold_core::{Error, Result};
use leasehold_net::Verifier;
use rustls::crypto::{CryptoProvider, ring};
use tonic::transport::{ClientTlsConfig, Endpoint, Identity};

pub use call::{Calls, Request};
pub use failure::ConnectionFailure;
#[cfg(feature = "server")]
pub use incoming::{Answer, IncomingCall, Requests, Responses};
pub use pem::without_byte_order_marks;
pub use reconnecting::{Connection, Reconnecting};
pub use renewing::RenewingChannel;
pub use socket::{connect_lazy, set_low_latency};

/// The longest time for a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// The largest amount of data that a server can send before it was read. It is the limit of HTTP/2.
///
/// Each response has a limit of its own. With a common one, some responses that are not read would
/// block all others.
const MAX_WINDOW_BYTES: u32 = (1 << 31) - 1;

/// The certificates of a client.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Certificates {
    ca: Option<Vec<u8>>,
    /// The certificate and its private key.
    identity: Option<(Vec<u8>, Vec<u8>)>,
}

impl Certificates {
    /// Sets the certificate authority (CA) that signed the servers' certificates, as PEM text.
    ///
    /// It can also be the self-signed certificate of a server. The default is the CAs that
    /// the operating system trusts.
    pub fn set_ca(&mut self, pem: impl AsRef<[u8]>) {
        self.ca = Some(without_byte_order_marks(pem));
    }

    /// Sets the certificate and the private key of the client, as PEM text.
    pub fn set_client(&mut self, certificate: impl AsRef<[u8]>, key: impl AsRef<[u8]>) {
        self.identity = Some((without_byte_order_marks(certificate), without_byte_order_marks(key)));
    }

    /// Returns the settings of a connection to `server`, a host with or without a port.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the address is invalid,
    /// or if a certificate cannot be parsed.
    pub fn endpoint(&self, server: &str, default_port: u16, uses_tls: bool) -> Result<Endpoint> {
        let endpoint = Endpoint::from_shared(address::url(server, default_port, uses_tls))
            .map_err(|error| {
                let message = format!("{server:?} is not the address of a server; use HOST:PORT");
                Error::invalid_input(message).with_source(error)
            })?
            .initial_connection_window_size(MAX_WINDOW_BYTES);
        if !uses_tls {
            return Ok(endpoint);
        }
        // A server that does not accept connections yet does not answer the handshake.
        let mut tls = ClientTlsConfig::new().timeout(HANDSHAKE_TIMEOUT);
        if let Some((certificate, key)) = &self.identity {
            tls = tls.identity(Identity::from_pem(certificate, key));
        }
        #[expect(deprecated, reason = "the other provider, aws-lc, takes minutes to compile")]
        let provider =
            CryptoProvider::get_default().cloned().unwrap_or_else(|| ring::default_provider().into());
        let roots = pem::to_roots(self.ca.as_deref())?;
        let verifier = Verifier::new(roots, provider.signature_verification_algorithms);
        endpoint.tls_config_with_verifier(tls, Arc::new(verifier)).map_err(|error| {
            let message = "a certificate or its key cannot be used; check that it is PEM text";
            Error::invalid_input(message).with_source(error)
        })
    }
}

impl std::fmt::Debug for Certificates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Certificates").finish_non_exhaustive()
    }
}
