//! [`ServerTls`]: the certificate of a server, and the certificate authorities (CAs) of its
//! clients.

use std::{fmt, sync::Arc};

use leasehold_core::{Error, Result};
use leasehold_grpc::without_byte_order_marks;
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        self, RootCertStore, ServerConfig,
        crypto::{CryptoProvider, ring},
        pki_types::{CertificateDer, PrivateKeyDer, UnixTime, pem::PemObject},
        server::{WebPkiClientVerifier, danger::ClientCertVerifier},
    },
};

/// The certificate of a server, and the CAs of its clients.
pub(super) struct ServerTls {
    pub(super) acceptor: TlsAcceptor,
    verifier: Arc<dyn ClientCertVerifier>,
}

impl ServerTls {
    /// Parses PEM texts. Errors have no source, because that could quote a line of the key.
    pub(super) fn new(certificate: &[u8], key: &[u8], client_ca: Option<&[u8]>) -> Result<Self> {
        let provider = CryptoProvider::get_default().cloned();
        #[expect(deprecated, reason = "the other provider, aws-lc, takes minutes to compile")]
        let provider = provider.unwrap_or_else(|| Arc::new(ring::default_provider()));
        let verifier = match client_ca {
            Some(pem) => {
                let mut roots = RootCertStore::empty();
                roots.add_parsable_certificates(parse_certificates(pem, "the CA")?);
                let builder = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
                builder.build().map_err(|_| not_pem("the CA"))?
            }
            None => WebPkiClientVerifier::no_client_auth(),
        };
        let chain = parse_certificates(certificate, "the certificate")?;
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| not_pem("the private key"))?;
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .and_then(|builder| builder.with_client_cert_verifier(verifier.clone()).with_single_cert(chain, key))
            .map_err(|error| match error {
                rustls::Error::InconsistentKeys(_) => Error::invalid_input(
                    "the private key belongs to another certificate; use two files that were created together",
                ),
                error => Error::invalid_input(format!(
                    "the certificate or its key cannot be used: {error}; create them with `leasehold cert`"
                )),
            })?;
        config.alpn_protocols.push(b"h2".to_vec());
        Ok(Self { acceptor: Arc::new(config).into(), verifier })
    }

    /// Returns `true` if clients need a certificate.
    pub(super) fn checks_clients(&self) -> bool {
        self.verifier.offer_client_auth()
    }

    /// Returns `true` if a client with these certificates could connect now.
    pub(super) fn trusts(&self, chain: &[CertificateDer<'_>]) -> bool {
        let is_valid = |(own, rest)| self.verifier.verify_client_cert(own, rest, UnixTime::now()).is_ok();
        !self.checks_clients() || chain.split_first().is_some_and(is_valid)
    }
}

/// Returns the settings of an HTTP/1.1 server with these PEM texts.
///
/// # Errors
/// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if a text is invalid.
pub fn tls_config(certificate: &str, key: &str, client_ca: Option<&str>) -> Result<Arc<ServerConfig>> {
    let (certificate, key) = (without_byte_order_marks(certificate), without_byte_order_marks(key));
    let tls = ServerTls::new(&certificate, &key, client_ca.map(without_byte_order_marks).as_deref())?;
    let mut config = ServerConfig::clone(tls.acceptor.config());
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

fn parse_certificates(pem: &[u8], what: &str) -> Result<Vec<CertificateDer<'static>>> {
    let certificates = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>();
    certificates.ok().filter(|certificates| !certificates.is_empty()).ok_or_else(|| not_pem(what))
}

fn not_pem(what: &str) -> Error {
    Error::invalid_input(format!("{what} cannot be used; check that it is PEM text"))
}

impl fmt::Debug for ServerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerTls").finish_non_exhaustive()
    }
}
