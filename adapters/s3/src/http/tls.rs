//! The TLS configuration with its trusted certificate authorities.

use std::{env, error::Error as StdError, ffi::OsStr, io, sync::Arc};

use leasehold_core::{Error, ErrorKind, Result};
use leasehold_net::{Roots, Verifier};
use rustls::{
    AlertDescription::{HandshakeFailure, ProtocolVersion},
    ClientConfig,
    crypto::CryptoProvider,
    pki_types::{CertificateDer, pem::PemObject},
};

/// Creates a configuration that trusts the CAs of this machine, and those in the file that
/// `AWS_CA_BUNDLE` names. Without this variable, the file is `default_bundle`.
///
/// # Errors
/// - [`InvalidInput`](ErrorKind::InvalidInput) if that file cannot be read or holds no certificate.
/// - [`InvalidInput`](ErrorKind::InvalidInput) if there is no usable provider of cryptography.
/// - [`Unavailable`](ErrorKind::Unavailable) if there are no CAs.
pub(super) fn client_config(default_bundle: Option<&str>) -> Result<ClientConfig> {
    let provider = provider()?;
    let builder = ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions();
    let builder = builder.map_err(|source| {
        Error::invalid_input("the installed TLS provider is not usable; install another").with_source(source)
    })?;
    let mut roots = Roots::system();
    if let Some(path) = env::var_os("AWS_CA_BUNDLE").filter(|path| !path.is_empty()) {
        add_bundle(&mut roots, "AWS_CA_BUNDLE", &path)?;
    } else if let Some(path) = default_bundle {
        add_bundle(&mut roots, "ca_bundle of the profile", path.as_ref())?;
    }
    if roots.is_empty() {
        let message = "this machine has no root certificates; install ca-certificates, or set AWS_CA_BUNDLE";
        return Err(Error::new(ErrorKind::Unavailable, message));
    }
    let verifier = Verifier::new(roots, provider.signature_verification_algorithms);
    Ok(builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier)).with_no_client_auth())
}

/// Returns the provider that the program has installed, or else `ring`.
fn provider() -> Result<Arc<CryptoProvider>> {
    let provider = CryptoProvider::get_default().cloned();
    #[cfg(feature = "ring")]
    #[expect(deprecated, reason = "the other provider, aws-lc, takes minutes to compile")]
    let provider = provider.or_else(|| Some(Arc::new(rustls::crypto::ring::default_provider())));
    provider.ok_or_else(|| {
        Error::invalid_input(
            "https needs a TLS provider; call CryptoProvider::install_default of rustls first, or enable the \
             feature s3 or r2 of leasehold, or ring of leasehold-s3",
        )
    })
}

/// Returns the reason why a TLS handshake failed and what to do, or `None` if `error` has another
/// cause.
pub(super) fn explain(error: &(dyn StdError + 'static)) -> Option<&'static str> {
    let source = error.downcast_ref::<io::Error>()?.get_ref()?;
    match source.downcast_ref::<rustls::Error>()? {
        rustls::Error::InvalidMessage(_) => {
            Some("the server does not speak TLS; use http:// in the endpoint, or check its port")
        }
        rustls::Error::InvalidCertificate(_) => Some(
            "the certificate of the server is not trusted; check the endpoint, or name the file of its \
             CA in AWS_CA_BUNDLE",
        ),
        rustls::Error::PeerIncompatible(_)
        | rustls::Error::AlertReceived(HandshakeFailure | ProtocolVersion) => Some(
            "the server accepts no version or cipher of TLS that this client offers; \
                 check the server, and the TLS provider that the program has installed",
        ),
        _ => None,
    }
}

fn add_bundle(roots: &mut Roots, setting: &str, path: &OsStr) -> Result<()> {
    let invalid = |problem: &str| {
        Error::invalid_input(format!(
            "{setting} names {path:?}, which {problem}; name a file with certificates in PEM format"
        ))
    };
    let mut certificates = CertificateDer::pem_file_iter(path)
        .map_err(|source| invalid("cannot be read").with_source(source))?
        .peekable();
    certificates.peek().ok_or_else(|| invalid("holds no certificate"))?;
    for certificate in certificates {
        let certificate = certificate.map_err(|source| invalid("is damaged").with_source(source))?;
        roots
            .add(certificate)
            .map_err(|source| invalid("holds an invalid certificate").with_source(source))?;
    }
    Ok(())
}
