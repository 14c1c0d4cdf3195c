//! Connecting to a cluster.

use std::{fmt, future::IntoFuture, path::PathBuf, sync::Arc, time::Duration};

use leasehold_core::{BoxFuture, Environment, Error, Limits, Result, is_loopback};

use crate::{
    client::Client,
    error::Failure,
    keyspace::Keyspace,
    login::Login,
    marker,
    members::{MemberSettings, Members, Pem},
    server_version,
    slot::Slot,
    store::{Etcd, Inner},
};

/// A builder that connects to an etcd cluster.
///
/// [`Etcd::connect`] creates it. `.await` connects.
///
/// # Examples
/// ```no_run
/// # use leasehold_etcd::Etcd;
/// # async fn example(ca: Vec<u8>, password: String) -> leasehold_core::Result<()> {
/// let members = ["etcd-1:2379", "etcd-2:2379", "etcd-3:2379"];
/// let store = Etcd::connect(members).prefix("app").ca(ca).user("app", password).await?;
/// # drop(store);
/// # Ok(()) }
/// ```
#[must_use = "it connects only by .await"]
#[derive(Clone)]
pub struct EtcdBuilder {
    members: MemberSettings,
    prefix: String,
    create: bool,
    user: Option<(String, String)>,
    timeout: Duration,
    retry_time: Duration,
    limits: Limits,
    environment: Environment,
}

impl Etcd {
    /// Connects to the cluster with these members. `.await` on the returned builder connects.
    ///
    /// A member is a host name or an IP address, with a port if it is not 2379. Requests are sent
    /// to one member. If it does not respond, they are sent to the first one that does.
    ///
    /// # Errors
    /// `.await` returns:
    ///
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if there is no member or an
    ///   address is invalid, if a certificate cannot be parsed, or if a password would be sent
    ///   without TLS to another machine.
    /// - [`Unavailable`](leasehold_core::ErrorKind::Unavailable) or
    ///   [`Timeout`](leasehold_core::ErrorKind::Timeout) if no member responds, or if the cluster
    ///   has no leader.
    /// - [`PermissionDenied`](leasehold_core::ErrorKind::PermissionDenied) if the server rejects
    ///   the user or the password.
    pub fn connect<M: Into<String>>(members: impl IntoIterator<Item = M>) -> EtcdBuilder {
        EtcdBuilder {
            members: MemberSettings {
                addresses: members.into_iter().map(Into::into).collect(),
                ..MemberSettings::default()
            },
            prefix: String::new(),
            create: false,
            user: None,
            timeout: Duration::from_secs(3),
            retry_time: Duration::from_secs(15),
            limits: Limits { max_value_bytes: 1 << 20, ..Limits::default() },
            environment: Environment::default(),
        }
    }
}

impl EtcdBuilder {
    /// Stores all values under `prefix`, so that others can use the rest of the cluster.
    ///
    /// By default, the store consists of all keys of the cluster.
    ///
    /// With the prefix `app`, the value of the key `k` has the name `app/k` in etcd.
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }

    /// Sets whether a prefix without keys becomes a store. The default is `false`.
    ///
    /// With `false`, `.await` returns [`StoreNotFound`](leasehold_core::ErrorKind::StoreNotFound)
    /// instead. A prefix that has keys is always a store.
    pub fn create(mut self, create: bool) -> Self {
        self.create = create;
        self
    }

    /// Sets whether connections use TLS. The default is `false`, unless a certificate is set.
    pub fn tls(mut self, tls: bool) -> Self {
        self.members.tls = tls;
        self
    }

    /// Sets the certificate authority (CA) that signed the servers' certificates, as PEM text, and
    /// enables TLS. The default is the CAs that the operating system trusts.
    pub fn ca(mut self, pem: impl AsRef<[u8]>) -> Self {
        self.members.ca = Some(Pem::Text(pem.as_ref().to_vec()));
        self.tls(true)
    }

    /// Works like [`ca`](Self::ca) with a file, which is read again after a request has failed.
    pub fn ca_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.members.ca = Some(Pem::File(path.into()));
        self.tls(true)
    }

    /// Sets the certificate and the private key of this client, as PEM text, and enables TLS.
    pub fn client_certificate(mut self, certificate: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Self {
        self.members.identity =
            Some((Pem::Text(certificate.as_ref().to_vec()), Pem::Text(key.as_ref().to_vec())));
        self.tls(true)
    }

    /// Works like [`client_certificate`](Self::client_certificate) with files, which are read again
    /// after a request has failed.
    pub fn client_certificate_files(
        mut self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        self.members.identity = Some((Pem::File(certificate.into()), Pem::File(key.into())));
        self.tls(true)
    }

    /// Sets the name and the password of the user. Without TLS, only servers on this machine are
    /// accepted.
    pub fn user(mut self, name: impl Into<String>, password: impl Into<String>) -> Self {
        self.user = Some((name.into(), password.into()));
        self
    }

    /// Sets how long a request waits for the response of a member. The default is 3 seconds.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets how long a failed request is retried. The default is 15 seconds.
    ///
    /// It should be longer than the election of a new leader, which takes one to three seconds. A
    /// write whose response was lost can take twice as long.
    pub fn retry_time(mut self, time: Duration) -> Self {
        self.retry_time = time;
        self
    }

    /// Sets the size of the largest accepted value in bytes. The default is 1 MiB.
    ///
    /// By default, etcd accepts requests of up to 1.5 MiB. Increase `--max-request-bytes` of the
    /// servers first.
    pub fn max_value_bytes(mut self, bytes: u64) -> Self {
        self.limits.max_value_bytes = bytes;
        self
    }

    /// Sets the clock and the random number generator, for tests.
    pub fn environment(mut self, environment: Environment) -> Self {
        self.environment = environment;
        self
    }

    /// Returns the URL without secrets.
    fn url(&self) -> String {
        format!("etcd://{}/{}", self.members.addresses.join(","), self.prefix)
    }

    async fn open(self) -> Result<Etcd> {
        let MemberSettings { addresses, tls, .. } = &self.members;
        if addresses.is_empty() {
            return Err(Error::invalid_input("the cluster has no members; use HOST:PORT"));
        }
        if self.user.is_some() && !tls && !addresses.iter().all(|member| is_loopback(member)) {
            return Err(Error::invalid_input(
                "the password would be sent without encryption; use TLS, for example with the CA certificate",
            ));
        }
        let url = self.url();
        let has_user = self.user.is_some() || self.members.identity.is_some();
        let client = Client::new(
            Members::new(self.members, self.timeout)?,
            self.user.map(|(name, password)| Login::new(name, password)),
            self.timeout,
            self.retry_time,
            self.environment,
        );
        match client.connect().await.map_err(Failure::into_error)? {
            Some(version) => server_version::check(&version, &url),
            None if has_user => server_version::warn_unknown(&url),
            // The server requires a user, and each call reports that.
            None => {}
        }
        let keyspace = Keyspace::new(&self.prefix);
        let cluster_id = marker::open(&client, &keyspace, self.create).await?;
        let slot = Slot::new(&keyspace, &client.environment);
        Ok(Etcd(Arc::new(Inner { url, client, keyspace, slot, cluster_id, limits: self.limits }), None))
    }
}

impl IntoFuture for EtcdBuilder {
    type Output = Result<Etcd>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let url = self.url();
            self.open().await.map_err(|error| error.with_operation("open").with_store(&url))
        })
    }
}

impl fmt::Debug for EtcdBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EtcdBuilder({})", self.url())
    }
}
