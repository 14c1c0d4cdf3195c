//! [`ServerCredentials`]: the access tokens and certificates of a server, which can change while it
//! runs.

use std::fmt;

use leasehold_core::{Error, Result};
use leasehold_grpc::without_byte_order_marks;
use tokio::sync::watch;

use super::{
    access::{AccessToken, Clients},
    replicated::ClusterAccess,
    tls::ServerTls,
};

/// The access tokens and certificates of a [`StoreServer`](crate::StoreServer).
///
/// [`set_credentials`](crate::StoreServerHandle::set_credentials) replaces those of a running
/// server.
#[derive(Clone, Default)]
#[must_use]
pub struct ServerCredentials {
    tokens: Vec<AccessToken>,
    /// The certificate and its private key.
    identity: Option<(Vec<u8>, Vec<u8>)>,
    client_ca: Option<Vec<u8>>,
}

impl ServerCredentials {
    /// Accepts clients with this access token. Call it again to accept several.
    pub fn token(mut self, token: AccessToken) -> Self {
        self.tokens.push(token);
        self
    }

    /// Sets the certificate of the server and its private key, as PEM text, and enables TLS.
    pub fn certificate(mut self, certificate: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Self {
        self.identity = Some((without_byte_order_marks(certificate), without_byte_order_marks(key)));
        self
    }

    /// Accepts only clients with a certificate that a CA in this PEM text has signed.
    pub fn client_ca(mut self, pem: impl AsRef<[u8]>) -> Self {
        self.client_ca = Some(without_byte_order_marks(pem));
        self
    }

    /// Returns `true` if clients need an access token or a certificate.
    pub(super) fn checks_clients(&self) -> bool {
        !self.tokens.is_empty() || self.client_ca.is_some()
    }

    pub(super) fn parse(&self, cluster: Option<watch::Receiver<ClusterAccess>>) -> Result<Policy> {
        let clients = match self.tokens.as_slice() {
            [] => Clients::All,
            tokens => Clients::with_tokens(tokens)?,
        };
        let tls = match (&self.identity, self.client_ca.as_deref()) {
            (Some((certificate, key)), client_ca) => Some(ServerTls::new(certificate, key, client_ca)?),
            (None, None) => None,
            (None, Some(_)) => {
                let message = "client certificates need TLS; set the certificate of the server, too";
                return Err(Error::invalid_input(message));
            }
        };
        Ok(Policy { clients, tls, cluster })
    }
}

impl fmt::Debug for ServerCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerCredentials").finish_non_exhaustive()
    }
}

/// The parsed credentials of a server.
#[derive(Debug)]
pub(super) struct Policy {
    pub(super) clients: Clients,
    pub(super) tls: Option<ServerTls>,
    /// `None` if the server is no member of a cluster.
    pub(super) cluster: Option<watch::Receiver<ClusterAccess>>,
}

impl Policy {
    /// Checks that `self` can replace `old`. An empty file must not open a server to all clients.
    pub(super) fn check_replaces(&self, old: &Self) -> Result<()> {
        if self.checks() == old.checks() {
            return Ok(());
        }
        Err(Error::invalid_input(
            "access tokens, TLS and client certificates cannot be turned on or off in a running server; restart it",
        ))
    }

    /// Returns whether clients need an access token, and with TLS whether they need a certificate.
    fn checks(&self) -> (bool, Option<bool>) {
        (matches!(self.clients, Clients::WithToken(_)), self.tls.as_ref().map(ServerTls::checks_clients))
    }
}
