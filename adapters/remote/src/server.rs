//! The server: gives other hosts access to a store.

mod access;
mod batch;
mod bounded;
mod call;
mod caller;
mod connection;
mod content;
mod credentials;
pub mod fuzzing;
mod replicated;
mod report;
mod role;
mod service;
mod sessions;
mod tls;

use std::{fmt, net::SocketAddr, sync::Arc, time::Duration};

use leasehold_core::{Error, ErrorKind, Result, Store};
use tokio::{
    net::{TcpListener, ToSocketAddrs},
    sync::watch,
    task::JoinHandle,
};
use tonic::transport::Server;

pub use access::AccessToken;
pub use content::to_batch_result;
use credentials::Policy;
pub use credentials::ServerCredentials;
pub use replicated::{ClusterAccess, ReplicatedStore};
pub use role::{Role, certificate_role, pem_role};
use service::StoreService;
use sessions::Sessions;
pub use tls::tls_config;

/// The longest time that [`StoreServerHandle::stop`] waits for calls in flight.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// The largest number of calls in flight for each connection.
const MAX_CALLS: u32 = 1_000;
/// The bytes that a client can send before the server has processed them. Each call has a limit of
/// 1 MiB, so some slow ones do not stop the others.
const CONNECTION_WINDOW_BYTES: u32 = 64 << 20;
/// The time after which a silent connection is tested, and how long the test can take.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// A builder for a server that gives other hosts access to a store.
///
/// Clients open the store with [`Remote`](crate::Remote), or with the URL `leasehold://HOST:PORT`.
///
/// ```
/// # use leasehold_core::Store;
/// # use leasehold_remote::{AccessToken, Remote, StoreServer};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// let store = Store::new(leasehold_memory::Memory::new());
/// let server = StoreServer::new(store).token(AccessToken::new("secret"));
/// let server = server.bind("127.0.0.1:0").await?;
///
/// let store = Store::new(Remote::connect([server.address().to_string()]).token("secret").await?);
/// store.put("greeting", "hello").await?;
/// server.stop().await;
/// # Ok(()) }
/// ```
#[derive(Clone)]
#[must_use = "the server starts when `bind` is called"]
pub struct StoreServer {
    store: Store,
    credentials: ServerCredentials,
    is_anonymous: bool,
    zone: String,
    max_connections: usize,
    replicated: Option<Arc<dyn ReplicatedStore>>,
}

impl StoreServer {
    /// Creates a builder for a server of `store`.
    ///
    /// Call [`token`](Self::token), [`client_ca`](Self::client_ca) or
    /// [`anonymous`](Self::anonymous) before [`bind`](Self::bind).
    pub fn new(store: Store) -> Self {
        Self {
            store,
            credentials: ServerCredentials::default(),
            is_anonymous: false,
            zone: String::new(),
            max_connections: 1_024,
            replicated: None,
        }
    }

    /// Accepts clients with this access token. Call it again to accept several.
    pub fn token(mut self, token: AccessToken) -> Self {
        self.credentials = self.credentials.token(token);
        self
    }

    /// Accepts every client that can connect. Use this only in tests.
    pub fn anonymous(mut self) -> Self {
        self.is_anonymous = true;
        self
    }

    /// Sets the certificate of the server and its private key, as PEM text, and enables TLS.
    pub fn certificate(mut self, certificate: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Self {
        self.credentials = self.credentials.certificate(certificate, key);
        self
    }

    /// Accepts only clients with a certificate that this certificate authority (CA) has signed, as
    /// PEM text.
    ///
    /// Requires [`certificate`](Self::certificate). If there are access tokens, clients need both.
    pub fn client_ca(mut self, pem: impl AsRef<[u8]>) -> Self {
        self.credentials = self.credentials.client_ca(pem);
        self
    }

    /// Replaces all access tokens and certificates that were set before.
    pub fn credentials(mut self, credentials: ServerCredentials) -> Self {
        self.credentials = credentials;
        self
    }

    /// Sets the zone of the server, such as the name of a data center. Clients in the same zone
    /// prefer it.
    pub fn zone(mut self, zone: impl Into<String>) -> Self {
        self.zone = zone.into();
        self
    }

    /// Sets the maximum number of connections. The default is 1,024. For another client, the oldest
    /// connection without an accepted call is closed. If there is none, the client waits.
    ///
    /// A client uses one connection for all of its calls. Each needs a file descriptor.
    pub fn max_connections(mut self, connections: usize) -> Self {
        self.max_connections = connections.max(1);
        self
    }

    /// Sets the store that this server replicates together with others. It must be the same one.
    #[doc(hidden)]
    pub fn replicated(mut self, store: Arc<dyn ReplicatedStore>) -> Self {
        self.replicated = Some(store);
        self
    }

    /// Starts the server. Port 0 selects a free port.
    ///
    /// # Errors
    /// - [`Unavailable`](ErrorKind::Unavailable) if the address cannot be used.
    /// - The errors of [`serve`](Self::serve).
    pub async fn bind(self, address: impl ToSocketAddrs) -> Result<StoreServerHandle> {
        self.serve(TcpListener::bind(address).await.map_err(cannot_listen)?)
    }

    /// Starts the server on a socket that listens already. Must be called in a Tokio runtime.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) if clients would need neither a
    /// token nor a certificate, if a token or a certificate is invalid, or if other hosts could
    /// connect without TLS.
    pub fn serve(self, listener: TcpListener) -> Result<StoreServerHandle> {
        if self.credentials.checks_clients() == self.is_anonymous {
            return Err(Error::invalid_input(if self.is_anonymous {
                "an anonymous server checks no credentials; call anonymous() or set credentials, not both"
            } else {
                "the server needs credentials; set an access token, or a CA for client certificates"
            }));
        }
        let cluster = self.replicated.as_ref().map(|store| store.access());
        let policy = self.credentials.parse(cluster)?;
        let server = Server::builder()
            .max_concurrent_streams(MAX_CALLS)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
            .http2_keepalive_timeout(Some(KEEP_ALIVE_INTERVAL));
        let address = listener.local_addr().map_err(cannot_listen)?;
        check_encryption(address, policy.tls.is_some())?;
        let (policy, policies) = watch::channel(Arc::new(policy));
        let connections = connection::accept(listener, self.max_connections, policies.clone());
        let (stop, mut shutdown) = watch::channel(false);
        let sessions = Arc::new(Sessions::new(self.store.environment().clone()));
        let service = StoreService::new(
            self.store,
            policies,
            self.zone,
            sessions.clone(),
            self.replicated,
            shutdown.clone(),
        );
        let task = tokio::spawn(async move {
            let stopped = async move { _ = shutdown.wait_for(|is_stopping| *is_stopping).await };
            // It fails only if accepting connections fails, and `accept` retries that.
            _ = server.serve_with_incoming_shutdown(service, connections, stopped).await;
            sessions.finish_writes().await;
        });
        Ok(StoreServerHandle { address, policy, stop, task })
    }
}

/// Checks that other hosts can connect only with TLS.
///
/// # Errors
/// Returns [`InvalidInput`](ErrorKind::InvalidInput) if a server on `address` needs a certificate.
pub fn check_encryption(address: SocketAddr, has_tls: bool) -> Result<()> {
    if has_tls || address.ip().is_loopback() {
        return Ok(());
    }
    let message = format!(
        "other hosts could connect to {address} without encryption; set a certificate, or listen on 127.0.0.1"
    );
    Err(Error::invalid_input(message))
}

fn cannot_listen(error: std::io::Error) -> Error {
    let message = format!("cannot listen: {error}; use another address");
    Error::new(ErrorKind::Unavailable, message).with_source(error)
}

impl fmt::Debug for StoreServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreServer").field("store", &self.store).finish_non_exhaustive()
    }
}

/// A running server. It stops when this is dropped.
#[derive(Debug)]
#[must_use = "dropping it stops the server"]
pub struct StoreServerHandle {
    address: SocketAddr,
    policy: watch::Sender<Arc<Policy>>,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl StoreServerHandle {
    /// Returns the address on which the server listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Replaces the access tokens and certificates of the server.
    ///
    /// Clients whose credentials remain valid are not interrupted. The others lose their access,
    /// also on open connections. Their calls in flight complete, and their watches end.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) if an access token or a certificate is
    /// invalid, or if the change turns tokens, TLS or client certificates on or off. Nothing is
    /// changed then.
    pub fn set_credentials(&self, credentials: &ServerCredentials) -> Result<()> {
        let policy = credentials.parse(self.policy.borrow().cluster.clone())?;
        policy.check_replaces(&self.policy.borrow())?;
        self.policy.send_replace(Arc::new(policy));
        Ok(())
    }

    /// Stops the server. Waits up to 5 seconds for calls in flight. A write that takes longer can
    /// still be applied afterwards.
    ///
    /// # Cancel safety
    /// If the future is dropped, the server still stops.
    pub async fn stop(mut self) {
        self.stop.send_replace(true);
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, &mut self.task).await.is_err() {
            self.task.abort();
        }
    }
}
