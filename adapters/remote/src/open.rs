//! Connecting to servers.

use std::{
    fmt,
    future::IntoFuture,
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};

use leasehold_core::{BoxFuture, Capability, Environment, Error, Result, is_loopback, transfer::Link};
use leasehold_grpc::{Calls, Certificates, Reconnecting, RenewingChannel, connect_lazy};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tonic::metadata::{Ascii, MetadataValue};
use tower::ServiceExt;

use crate::{
    MAX_MESSAGE_BYTES, Routing,
    adapter::{Inner, MAX_WATCHES, Remote},
    certificate_files::CertificateFiles,
    client::{Client, Server},
    consistency::{Consistency, ReadPosition},
    group_id,
    router::{Router, SLOW_FAILURE},
};

/// The port of an address without one.
pub const DEFAULT_PORT: u16 = 7400;
/// The time limit for establishing a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The time after which a connection without a response is tested, and how long the test can take.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// A builder that connects to servers.
///
/// [`Remote::connect`] creates it. `.await` connects.
#[must_use = "it connects only by .await"]
#[derive(Clone)]
pub struct RemoteBuilder {
    servers: Vec<String>,
    token: Option<String>,
    tls: Option<bool>,
    certificates: Certificates,
    files: CertificateFiles,
    routing: Routing,
    consistency: Consistency,
    zone: Option<String>,
    retry_time: Duration,
    environment: Environment,
}

impl Remote {
    /// Connects to servers that serve the same store. `.await` on the returned builder connects.
    ///
    /// A server is a host name or an IP address, with a port if it is not 7400. If a server does
    /// not respond, calls are sent to another one.
    ///
    /// # Errors
    /// `.await` returns:
    ///
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if there is no server or an
    ///   address is invalid, if a certificate cannot be parsed, or if the access token would be
    ///   sent without TLS to another machine.
    /// - [`Unavailable`](leasehold_core::ErrorKind::Unavailable) if no server responds.
    /// - [`PermissionDenied`](leasehold_core::ErrorKind::PermissionDenied) if the server rejects
    ///   the access token.
    pub fn connect<S: Into<String>>(servers: impl IntoIterator<Item = S>) -> RemoteBuilder {
        RemoteBuilder {
            servers: servers.into_iter().map(Into::into).collect(),
            token: None,
            tls: None,
            certificates: Certificates::default(),
            files: CertificateFiles::default(),
            routing: Routing::default(),
            consistency: Consistency::default(),
            zone: None,
            retry_time: Duration::from_secs(30),
            environment: Environment::default(),
        }
    }
}

impl RemoteBuilder {
    /// Sets the access token.
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = Some(token.into());
        self
    }

    /// Sets whether connections use TLS. By default, they do, except to this machine.
    pub fn tls(mut self, tls: bool) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Sets the certificate authority (CA) that signed the servers' certificates, as PEM text, and
    /// enables TLS. The default is the CAs that the operating system trusts.
    pub fn ca(mut self, pem: impl AsRef<[u8]>) -> Self {
        self.certificates.set_ca(pem);
        self.files.ca = None;
        self.tls(true)
    }

    /// Sets the certificate and the private key of this client, as PEM text, and enables TLS.
    pub fn client_certificate(mut self, certificate: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Self {
        self.certificates.set_client(certificate, key);
        self.files.client = None;
        self.tls(true)
    }

    /// Sets the CA like [`ca`](Self::ca), from a file.
    ///
    /// The client reads the file again after a connection has failed or was refused.
    pub fn ca_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.files.ca = Some(path.into());
        self.tls(true)
    }

    /// Sets the certificate like [`client_certificate`](Self::client_certificate), from files.
    ///
    /// The client reads the files again after a connection has failed or was refused. So it
    /// continues with a renewed certificate.
    pub fn client_certificate_files(
        mut self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        self.files.client = Some((certificate.into(), key.into()));
        self.tls(true)
    }

    /// Sets how one of several servers is chosen for each call.
    pub fn routing(mut self, routing: Routing) -> Self {
        self.routing = routing;
        self
    }

    /// Sets which values the reads from a Raft cluster return. The default is the latest ones.
    ///
    /// With another choice, the store is not [`Linearizable`](Capability::Linearizable) and has no
    /// notifications, so locks and leases need [`Store::latest`](leasehold_core::Store::latest).
    /// Atomic batches still ask a majority. Other servers return the latest values.
    pub fn consistency(mut self, consistency: Consistency) -> Self {
        self.consistency = consistency;
        self
    }

    /// Sets the zone of this client. Servers in the same [zone](crate::StoreServer::zone) are
    /// preferred while one of them works.
    pub fn zone(mut self, zone: impl Into<String>) -> Self {
        self.zone = Some(zone.into());
        self
    }

    /// Sets how long a failed call is retried. The default is 30 seconds.
    pub fn retry_time(mut self, time: Duration) -> Self {
        self.retry_time = time;
        self
    }

    /// Sets the clock and the random number generator, for tests.
    pub fn environment(mut self, environment: Environment) -> Self {
        self.environment = environment;
        self
    }

    /// Returns the URL without secrets.
    fn url(&self) -> String {
        format!("leasehold://{}", self.servers.join(","))
    }

    fn channel(&self, server: &str) -> Result<RenewingChannel> {
        let is_loopback = is_loopback(server);
        let tls = self.tls.unwrap_or(!is_loopback);
        if !tls && self.token.is_some() && !is_loopback {
            return Err(Error::invalid_input("the access token would be sent without encryption; use TLS"));
        }
        let (server, files, given) = (server.to_owned(), self.files.clone(), self.certificates.clone());
        let connect = move |certificates: &Certificates| {
            let endpoint = certificates.endpoint(&server, DEFAULT_PORT, tls)?;
            let endpoint = endpoint
                .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
                .keep_alive_timeout(KEEP_ALIVE_INTERVAL);
            Ok(connect_lazy(&endpoint, CONNECT_TIMEOUT))
        };
        let renew = move |has_failed: bool| has_failed.then(|| files.read_again(&given)).flatten();
        // The files can have changed since the store was opened.
        let certificates = self.files.read_again(&self.certificates);
        RenewingChannel::new(certificates.unwrap_or_else(|| self.certificates.clone()), connect, renew)
    }

    /// Returns a new connection to `server`. Its calls name the cluster as soon as `group` has it.
    fn calls(&self, server: &str, group: Arc<OnceLock<u64>>) -> Result<Calls> {
        let token = self.token.as_deref().map(to_header).transpose()?;
        // Only the first stream lacks the cluster, and it ends with the process that reports it.
        let channel =
            self.channel(server)?.map_request(move |mut request: http::Request<tonic::body::Body>| {
                if let Some(group) = group.get() {
                    group_id::add(request.headers_mut(), *group);
                }
                request
            });
        let calls = Calls::new(channel, MAX_MESSAGE_BYTES);
        let calls = match token {
            Some(token) => calls.with_metadata("authorization", token),
            None => calls,
        };
        Ok(calls.with_shared_stream(KEEP_ALIVE_INTERVAL / 2))
    }

    async fn open(mut self) -> Result<Remote> {
        self.certificates = self.files.read(&self.certificates)?;
        self.files.make_absolute();
        let (url, group) = (self.url(), Arc::new(OnceLock::new()));
        let server = |address: &String| {
            let (settings, server, group) = (self.clone(), address.clone(), group.clone());
            let connection = Reconnecting::new(SLOW_FAILURE, move || settings.calls(&server, group.clone()))?;
            Ok(Server::new(address.clone(), connection))
        };
        let servers = self.servers.iter().map(server).collect::<Result<Vec<_>>>()?;
        let router = Router::new(servers.len(), self.routing, self.zone);
        let link = Arc::new(Link::new(self.retry_time, self.environment.clone()));
        let client = Client {
            servers,
            router: Mutex::new(router),
            capabilities: OnceLock::new(),
            is_decrypted: false.into(),
            group,
            accepts_conditions: false.into(),
            position: ReadPosition::new(self.consistency),
            retry_time: self.retry_time,
            environment: self.environment,
        };
        let mut capabilities = client.connect().await?;
        if self.consistency != Consistency::Latest {
            let setting = "the setting `consistency`";
            capabilities = capabilities
                .relaxed(setting, [Capability::Linearizable])
                .weakened(setting, [Capability::Watch]);
        }
        let watches = Arc::new(Semaphore::new(MAX_WATCHES));
        Ok(Remote(Arc::new(Inner { url, client, link, capabilities, watches })))
    }
}

impl IntoFuture for RemoteBuilder {
    type Output = Result<Remote>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let url = self.url();
            self.open().await.map_err(|error| error.with_operation("open").with_store(&url))
        })
    }
}

impl fmt::Debug for RemoteBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RemoteBuilder({})", self.url())
    }
}

/// Returns the metadata `authorization` for an access token.
pub fn to_header(token: &str) -> Result<MetadataValue<Ascii>> {
    let mut value = MetadataValue::try_from(format!("Bearer {token}")).map_err(|_| {
        Error::invalid_input("the access token has invalid characters; check LEASEHOLD_ACCESS_TOKEN")
    })?;
    // Debug output then leaves it out.
    value.set_sensitive(true);
    Ok(value)
}
