//! Opens connections: directly or through a proxy, with or without TLS.

use std::{
    fmt,
    future::poll_fn,
    sync::{Arc, OnceLock},
    time::Duration,
};

use http::{Uri, header, uri::Scheme};
use hyper_util::{
    client::{
        legacy::connect::proxy::Tunnel,
        proxy::matcher::{Intercept, Matcher},
    },
    rt::TokioIo,
};
use leasehold_core::{Error, ErrorKind, Result, is_loopback};
use leasehold_net::TcpConnector;
use rustls::{ClientConfig, pki_types::ServerName};
use tokio::time;
use tokio_rustls::TlsConnector;
use tower_service::Service;

use super::{BoxedError, Request, connection::Connection, tls};
use crate::variables::Variables;

/// The most bytes that wait in the kernel for their first transmission.
#[cfg(target_os = "linux")]
const MAX_UNSENT_BYTES: u32 = 128 << 10;

/// The network settings that all connections of a store share.
pub(crate) struct Network {
    proxies: Matcher,
    connect_timeout: Duration,
    /// The file with more certificate authorities that the profile names.
    ca_bundle: Option<String>,
    /// Created for the first server that needs it, because reading the certificates of a machine
    /// takes milliseconds.
    tls: OnceLock<Arc<ClientConfig>>,
}

/// Opens connections to one server.
pub(super) struct Connector {
    server: Uri,
    proxy: Option<Intercept>,
    tls: Option<(TlsConnector, ServerName<'static>)>,
    connect_timeout: Duration,
}

impl Network {
    /// Reads the proxies from the variables that curl reads: `HTTPS_PROXY`, `HTTP_PROXY`,
    /// `ALL_PROXY` and `NO_PROXY`, in upper or lower case. An empty variable counts as unset.
    pub(crate) fn new(connect_timeout: Duration) -> Self {
        Self {
            proxies: proxies(&Variables::default()),
            connect_timeout,
            ca_bundle: None,
            tls: OnceLock::new(),
        }
    }

    pub(crate) fn ca_bundle(self, ca_bundle: Option<String>) -> Self {
        Self { ca_bundle, ..self }
    }

    /// Creates a connector for `server`. It does not connect yet.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the proxy uses another
    ///   protocol than HTTP, or the host name is not valid.
    /// - The errors of [`tls::client_config`].
    pub(super) fn connector(&self, server: &Uri) -> Result<Connector> {
        let proxy = self.proxies.intercept(server).filter(|_| !is_near(server));
        if let Some(scheme) = proxy.as_ref().and_then(|proxy| proxy.uri().scheme_str())
            && scheme != "http"
        {
            let message =
                format!("proxies over {scheme} are not supported; set HTTPS_PROXY to an http:// URL");
            return Err(Error::invalid_input(message));
        }
        let tls = if server.scheme() == Some(&Scheme::HTTPS) {
            let host = server.host().unwrap_or_default().trim_matches(['[', ']']);
            let name = ServerName::try_from(host.to_owned()).map_err(|source| {
                Error::invalid_input("the endpoint has no valid host name").with_source(source)
            })?;
            Some((TlsConnector::from(self.tls()?), name))
        } else {
            None
        };
        Ok(Connector { server: server.clone(), proxy, tls, connect_timeout: self.connect_timeout })
    }

    fn tls(&self) -> Result<Arc<ClientConfig>> {
        if let Some(config) = self.tls.get() {
            return Ok(config.clone());
        }
        let config = Arc::new(tls::client_config(self.ca_bundle.as_deref())?);
        Ok(self.tls.get_or_init(|| config).clone())
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Network")
    }
}

impl Connector {
    pub(super) fn uses_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Adds the whole URI and the credentials of the proxy to a request without TLS. A proxy needs
    /// them to forward the request.
    pub(super) fn prepare_for_proxy(&self, request: &mut Request) {
        let (Some(proxy), None) = (&self.proxy, &self.tls) else { return };
        let mut uri = self.server.clone().into_parts();
        uri.path_and_query = request.uri().path_and_query().cloned();
        *request.uri_mut() = Uri::from_parts(uri).expect("a scheme, a host and a path make a URI");
        if let Some(credentials) = proxy.basic_auth() {
            request.headers_mut().insert(header::PROXY_AUTHORIZATION, credentials.clone());
        }
    }

    /// Returns whether messages stay private: TLS encrypts them, or they do not leave this machine.
    pub(super) fn is_confidential(&self) -> bool {
        self.tls.is_some() || is_near(&self.server)
    }

    /// Opens a connection to the server, or to the proxy in front of it.
    pub(super) async fn connect(&self) -> Result<Connection, BoxedError> {
        time::timeout(self.connect_timeout, self.connect_without_timeout()).await.map_err(|_| {
            let message = format!("no connection within {:?}", self.connect_timeout);
            self.proxy
                .as_ref()
                .map_or_else(|| message.clone().into(), |proxy| proxy_error(proxy, message.clone()))
        })?
    }

    async fn connect_without_timeout(&self) -> Result<Connection, BoxedError> {
        let (tcp, server) = (TcpConnector { timeout: self.connect_timeout }, self.server.clone());
        let stream = match (&self.proxy, &self.tls) {
            (None, _) => connect_with(tcp, server).await?,
            (Some(proxy), None) => {
                connect_with(tcp, proxy.uri().clone()).await.map_err(|source| proxy_error(proxy, source))?
            }
            (Some(proxy), Some(_)) => {
                let mut tunnel = Tunnel::new(proxy.uri().clone(), tcp);
                if let Some(credentials) = proxy.basic_auth() {
                    tunnel = tunnel.with_auth(credentials.clone());
                }
                connect_with(tunnel, server).await.map_err(|source| proxy_error(proxy, source))?
            }
        };
        let _ = stream.inner().set_nodelay(true);
        // Otherwise the kernel accepts megabytes at once, and a slow upload shows no progress.
        #[cfg(target_os = "linux")]
        let _ = socket2::SockRef::from(stream.inner()).set_tcp_notsent_lowat(MAX_UNSENT_BYTES);
        let Some((tls, name)) = &self.tls else { return Ok(Connection::new(stream).await?) };
        let stream = tls.connect(name.clone(), stream.into_inner()).await?;
        Ok(Connection::new(TokioIo::new(stream)).await?)
    }
}

#[allow(deprecated, reason = "only hyper-util 0.1.23 and later have the new name of `build`")]
fn proxies(variables: &Variables) -> Matcher {
    // Under CGI, a client can set `HTTP_PROXY` with a header.
    if variables.get("REQUEST_METHOD").is_some() {
        return Matcher::builder().build();
    }
    let get =
        |name: &str| variables.get(name).or_else(|| variables.get(&name.to_lowercase())).unwrap_or_default();
    let exceptions = get("NO_PROXY").split_whitespace().collect::<Vec<_>>().join(",");
    Matcher::builder()
        .all(get("ALL_PROXY"))
        .http(get("HTTP_PROXY"))
        .https(get("HTTPS_PROXY"))
        .no(exceptions)
        .build()
}

fn proxy_error(proxy: &Intercept, source: impl Into<BoxedError>) -> BoxedError {
    let message = format!("the proxy {} does not connect to the server", proxy.uri());
    Error::new(ErrorKind::Unavailable, message).with_source(source.into()).into()
}

async fn connect_with<S: Service<Uri>>(mut connector: S, server: Uri) -> Result<S::Response, S::Error> {
    poll_fn(|cx| connector.poll_ready(cx)).await?;
    connector.call(server).await
}

/// Returns whether the server is on this machine, or has a link-local address.
///
/// A proxy cannot reach it, and messages to it do not leave this machine or its network segment.
fn is_near(server: &Uri) -> bool {
    is_loopback(server.host().unwrap_or_default()) || is_link_local(server)
}

/// Returns whether the server has a link-local address, such as the metadata services of AWS.
pub(crate) fn is_link_local(server: &Uri) -> bool {
    let host = server.host().unwrap_or_default();
    host.starts_with("169.254.") || host.starts_with("[fd00:ec2:")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxy_variables_are_read_like_curl_does() {
        let variables =
            [("HTTP_PROXY", ""), ("http_proxy", "http://proxy:3128"), ("no_proxy", "a.test b.test")];
        let proxies = proxies(&Variables::from_iter(variables));
        for (url, has_proxy) in [("http://a.test", false), ("http://b.test", false), ("http://c.test", true)]
        {
            assert_eq!(proxies.intercept(&url.parse().unwrap()).is_some(), has_proxy, "{url}");
        }
    }
}
