//! The builder for an S3 server, and the handle of a running one.

use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    panic::AssertUnwindSafe,
    sync::Arc,
    time::Duration,
};

use leasehold_core::{Error, ErrorKind, Result, Store};
use s3s::{
    config::{S3Config, StaticConfigProvider},
    service::S3ServiceBuilder,
};
use tokio::{
    net::{TcpListener, ToSocketAddrs},
    sync::watch,
    task::{AbortHandle, JoinHandle},
};
use tokio_rustls::rustls::ServerConfig;

use crate::{
    auth::{Authenticator, Authorizer, Credentials},
    backend::Backend,
    body::xml_body::MAX_XML_BYTES,
    endpoint::Endpoint,
    host_names::HostNames,
    listener,
    operations::Operations,
    storage::buckets,
};

/// The default minimum size of a multipart upload's parts, except the last one: 5 MiB, as on S3.
pub const MIN_PART_BYTES: u64 = 5 << 20;

/// The default age at which the server aborts multipart uploads that were not completed: 7 days.
pub const MAX_UPLOAD_AGE: Duration = Duration::from_secs(7 * 24 * 3_600);

/// A builder for an S3 server.
///
/// ```
/// # use leasehold_core::Store;
/// # use leasehold_s3_server::{Credentials, S3Server};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// let store = Store::new(leasehold_memory::Memory::new());
/// let server = S3Server::new(store)
///     .credentials(Credentials::new("access", "secret"))
///     .bucket("photos")
///     .bind("127.0.0.1:0")
///     .await?;
/// println!("aws --endpoint-url {} s3 ls", server.url());
/// server.stop().await;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "the server starts when `bind` is called"]
pub struct S3Server {
    store: Store,
    credentials: Vec<Credentials>,
    anonymous: bool,
    region: Option<String>,
    domains: Vec<String>,
    buckets: Vec<String>,
    min_part_bytes: u64,
    max_upload_age: Duration,
    max_connections: usize,
    tls: Option<Arc<ServerConfig>>,
}

impl S3Server {
    /// Creates a builder for a server of `store`.
    ///
    /// Call [`credentials`](Self::credentials) or [`anonymous`](Self::anonymous) before
    /// [`bind`](Self::bind).
    pub fn new(store: Store) -> Self {
        Self {
            store,
            credentials: Vec::new(),
            anonymous: false,
            region: None,
            domains: Vec::new(),
            buckets: Vec::new(),
            min_part_bytes: MIN_PART_BYTES,
            max_upload_age: MAX_UPLOAD_AGE,
            max_connections: 1_024,
            tls: None,
        }
    }

    /// Accepts requests that are signed with `credentials`. Call it again to accept several.
    pub fn credentials(mut self, credentials: Credentials) -> Self {
        self.credentials.push(credentials);
        self
    }

    /// Accepts all requests from every client that can connect. Use this only in tests.
    ///
    /// Requests may be signed, but the server does not verify signatures.
    pub fn anonymous(mut self) -> Self {
        self.anonymous = true;
        self
    }

    /// Accepts only HTTPS, with these settings of `rustls` 0.23. The server supports HTTP/1.1.
    ///
    /// This has no effect on [`service`](Self::service).
    pub fn tls(mut self, config: Arc<ServerConfig>) -> Self {
        self.tls = Some(config);
        self
    }

    /// Rejects requests that are signed for another region. By default, every region is accepted.
    pub fn region(mut self, region: impl Into<String>) -> Self {
        self.region = Some(region.into());
        self
    }

    /// Adds a host name of the server, without a port. Call it again to add several.
    ///
    /// Clients can then use `http://NAME/BUCKET/KEY` and `http://BUCKET.NAME/KEY`. Without a name,
    /// they can use the server's IP address, `localhost`, or a host name without dots. The server
    /// rejects requests for other hosts, because it cannot know whether they contain a bucket.
    pub fn domain(mut self, name: impl Into<String>) -> Self {
        self.domains.push(name.into());
        self
    }

    /// Serves this bucket, and creates it if it does not exist. Call it again to serve several.
    ///
    /// Credentials without [buckets of their own](Credentials::only_buckets) can use only these.
    /// Without any, a client can create each bucket, and so read the whole store.
    pub fn bucket(mut self, name: impl Into<String>) -> Self {
        self.buckets.push(name.into());
        self
    }

    /// Sets the minimum size of a multipart upload's parts, except the last one, in bytes.
    ///
    /// The default is [`MIN_PART_BYTES`].
    pub fn min_part_bytes(mut self, bytes: u64) -> Self {
        self.min_part_bytes = bytes;
        self
    }

    /// Sets the age at which the server aborts multipart uploads that were not completed.
    ///
    /// Their parts need space, but are not visible as objects.
    /// The server looks for them when a client starts an upload, but at most once an hour. The
    /// default is [`MAX_UPLOAD_AGE`].
    pub fn max_upload_age(mut self, age: Duration) -> Self {
        self.max_upload_age = age;
        self
    }

    /// Sets the maximum number of concurrent connections. The default is 1,024.
    ///
    /// If another client connects, the server closes the connection that has been inactive for the
    /// longest time, after its current request. Each connection needs a file descriptor, and the
    /// store needs some, too.
    ///
    /// This also limits memory. A connection has a read buffer of up to 64 KiB, and holds one of
    /// these:
    ///
    /// - an object of up to 256 KiB
    /// - two network reads of a larger object
    /// - an XML document of up to 4 MiB, if the signature of the request is valid
    ///
    /// The store needs memory for writes in addition.
    pub fn max_connections(mut self, connections: usize) -> Self {
        self.max_connections = connections.max(1);
        self
    }

    /// Returns the endpoint as an HTTP service, without a listener.
    ///
    /// The caller must close connections whose clients do not read the response.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) if the credentials are missing or invalid.
    pub fn service(&self) -> Result<Endpoint> {
        self.build().map(|(endpoint, _)| endpoint)
    }

    fn build(&self) -> Result<(Endpoint, Arc<Backend>)> {
        if self.credentials.is_empty() != self.anonymous {
            return Err(Error::invalid_input(if self.anonymous {
                "an anonymous server does not check credentials; call either credentials() or anonymous()"
            } else {
                "an S3 server needs credentials; give an access key and a secret key"
            }));
        }
        if let Some(reason) = self.credentials.iter().find_map(Credentials::invalid_reason) {
            return Err(Error::invalid_input(reason));
        }
        if let Some(name) = self.domains.iter().find(|name| !HostNames::is_valid(name)) {
            return Err(Error::invalid_input(format!(
                "{name:?} is not a host name; write it without a port, as in \"s3.example.com\""
            )));
        }
        let backend =
            Backend::new(self.store.clone(), self.min_part_bytes, self.region.clone(), self.max_upload_age);
        let backend = Arc::new(backend);
        let mut builder = S3ServiceBuilder::new(Operations(Arc::clone(&backend)));
        let mut config = S3Config::default();
        config.xml_max_body_size = MAX_XML_BYTES as usize;
        builder.set_config(Arc::new(StaticConfigProvider::new(Arc::new(config))));
        builder.set_auth(Authorizer);
        builder.set_access(Authorizer);
        let environment = self.store.environment();
        let authenticator = Authenticator::new(
            &self.credentials,
            self.buckets.clone(),
            self.region.clone(),
            environment.clone(),
        );
        let host_names = HostNames::new(&self.domains);
        Ok((Endpoint::new(builder.build(), authenticator, host_names, environment), backend))
    }

    /// Starts the server on `address`. It runs until the returned handle is stopped or dropped.
    ///
    /// It needs a tokio runtime, which can be single-threaded.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if the credentials are missing or
    ///   invalid, or if the name of a bucket is invalid
    /// - [`Unavailable`](ErrorKind::Unavailable) if the address cannot be bound
    /// - errors of the store, if a bucket cannot be created
    ///
    /// # Cost
    /// One write to the store for each [`bucket`](Self::bucket).
    pub async fn bind(self, address: impl ToSocketAddrs + fmt::Debug) -> Result<ServerHandle> {
        if let Some(name) = self.buckets.iter().find(|name| !buckets::is_valid_name(name)) {
            return Err(Error::invalid_input(format!(
                "{name:?} is not a valid bucket name; use 3 to 63 characters of a-z, 0-9 and \"-\""
            )));
        }
        let (endpoint, backend) = self.build()?;
        for name in &self.buckets {
            backend.buckets.create_if_missing(name).await?;
        }
        let bind_error = |error: std::io::Error| {
            let message =
                format!("the server cannot listen on {address:?} ({error}); choose another address");
            Error::new(ErrorKind::Unavailable, message).with_source(error)
        };
        let listener = TcpListener::bind(&address).await.map_err(bind_error)?;
        let address = listener.local_addr().map_err(|error| {
            Error::new(ErrorKind::Unavailable, "the listener has no address").with_source(error)
        })?;
        let (shutdown, receiver) = watch::channel(false);
        let (tls, configs) = watch::channel(self.tls);
        let authenticator = AssertUnwindSafe(endpoint.authenticator());
        let served = listener::serve(listener, endpoint, backend, self.max_connections, configs, receiver);
        let task = tokio::spawn(served);
        let abort_on_drop = AbortOnDrop(task.abort_handle());
        Ok(ServerHandle { address, authenticator, tls, shutdown, abort_on_drop, task })
    }
}

/// A running server. Dropping the handle ends the server and all its connections immediately.
#[derive(Debug)]
#[must_use = "dropping the handle ends the server"]
pub struct ServerHandle {
    address: SocketAddr,
    /// Its credentials are replaced in one step, so a panic leaves them valid.
    authenticator: AssertUnwindSafe<Arc<Authenticator>>,
    tls: watch::Sender<Option<Arc<ServerConfig>>>,
    shutdown: watch::Sender<bool>,
    abort_on_drop: AbortOnDrop,
    task: JoinHandle<()>,
}

#[derive(Debug)]
struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl ServerHandle {
    /// Returns the address on which the server listens.
    ///
    /// If the server was bound to port 0, this contains the port that the system has chosen.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the endpoint URL for clients on the same machine.
    pub fn url(&self) -> String {
        let mut address = self.address;
        if address.ip().is_unspecified() {
            address.set_ip(match address.ip() {
                IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::LOCALHOST),
                IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::LOCALHOST),
            });
        }
        let scheme = if self.tls.borrow().is_some() { "https" } else { "http" };
        format!("{scheme}://{address}")
    }

    /// Replaces the credentials that the server accepts. Requests in flight complete.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) if the credentials are missing or invalid,
    /// or if the server is anonymous. Nothing is changed then.
    pub fn set_credentials(&self, credentials: &[Credentials]) -> Result<()> {
        if let Some(reason) = credentials.iter().find_map(Credentials::invalid_reason) {
            return Err(Error::invalid_input(reason));
        }
        if credentials.is_empty() || !self.authenticator.replace(credentials) {
            let message = "credentials cannot be turned on or off in a running server; restart it";
            return Err(Error::invalid_input(message));
        }
        Ok(())
    }

    /// Replaces the TLS settings. Open connections are closed after their current request, so a
    /// certificate that is not trusted any more loses its access.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) if the server has no TLS.
    pub fn set_tls(&self, config: Arc<ServerConfig>) -> Result<()> {
        if self.tls.borrow().is_none() {
            return Err(Error::invalid_input("TLS cannot be turned on in a running server; restart it"));
        }
        self.tls.send_replace(Some(config));
        Ok(())
    }

    /// Stops the server and waits for running requests.
    ///
    /// The server accepts no further connections and requests. Running requests, and multipart
    /// uploads that are being completed or deleted, have
    /// [`SHUTDOWN_TIMEOUT`](crate::SHUTDOWN_TIMEOUT) to finish; then they are aborted. After this
    /// method returns, the server does not access the store again.
    pub async fn stop(self) {
        let Self { shutdown, abort_on_drop, task, .. } = self;
        let _ = shutdown.send(true);
        let _ = task.await;
        drop(abort_on_drop);
    }
}
