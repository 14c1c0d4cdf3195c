//! Checks the certificate of a server, as libpq does.

use std::sync::Arc;

use rustls::{
    CertificateError, DigitallySignedStruct, Error, PeerMisbehaved, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};

use crate::certificate::Certificate;

/// The trusted CAs.
#[derive(Debug)]
pub(crate) struct Roots {
    pub(crate) store: Arc<RootCertStore>,
    /// Their certificates, if they come from a file of the user and not from the system.
    ///
    /// Only these get the exceptions of libpq, which no public CA needs.
    pub(crate) own: Vec<CertificateDer<'static>>,
}

/// The checks of a server's certificate.
#[derive(Debug)]
pub(crate) struct Verifier {
    /// `None` accepts every certificate.
    pub(crate) roots: Option<Roots>,
    pub(crate) checks_host: bool,
    pub(crate) algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(roots) = &self.roots else { return Ok(ServerCertVerified::assertion()) };
        let certificate = parse(der)?;
        let own: Vec<Certificate<'_>> =
            roots.own.iter().filter_map(|root| Certificate::parse(root)).collect();
        let is_issuer = |root: &Certificate<'_>| {
            !root.has_name_constraints() && root.has_issued(&certificate, self.algorithms.all)
        };
        // `rustls` refuses a server's certificate that is its own CA, or has version 1.
        if certificate.is_self_issued() && roots.own.iter().any(|root| root[..] == der[..])
            || certificate.is_version_1() && own.iter().any(is_issuer)
        {
            certificate.check_validity(now)?;
        } else {
            let parsed = ParsedCertificate::try_from(der)?;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &roots.store,
                intermediates,
                now,
                self.algorithms.all,
            )?;
        }
        if !self.checks_host {
            return Ok(ServerCertVerified::assertion());
        }
        // `rustls` applies the constraints of a CA only to alternative names.
        let is_constrained = own.iter().any(Certificate::has_name_constraints)
            || intermediates
                .iter()
                .any(|der| Certificate::parse(der).is_none_or(|it| it.has_name_constraints()));
        if certificate.has_alternative_names() || own.is_empty() || is_constrained {
            verify_server_name(&ParsedCertificate::try_from(der)?, host)?;
        } else if !certificate.common_name().is_some_and(|name| matches(name, &host.to_str())) {
            return Err(CertificateError::NotValidForName.into());
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let scheme = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signature.scheme);
        let (_, algorithms) = scheme.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
        let certificate = parse(der)?;
        if algorithms
            .iter()
            .any(|algorithm| certificate.has_signed(message, signature.signature(), *algorithm))
        {
            return Ok(HandshakeSignatureValid::assertion());
        }
        Err(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(
            message,
            &parse(der)?.public_key().into(),
            signature,
            &self.algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<Certificate<'a>, CertificateError> {
    Certificate::parse(der).ok_or(CertificateError::BadEncoding)
}

/// Returns whether a common name is `host`. A `*` at its start matches one label.
fn matches(name: &str, host: &str) -> bool {
    match (name.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, rest))) => domain.eq_ignore_ascii_case(rest),
        _ => name.eq_ignore_ascii_case(host),
    }
}
