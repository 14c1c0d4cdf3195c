//! Checks the certificate of a server, which can also be a self-signed one that the user trusts.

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
#[derive(Clone, Debug)]
pub struct Roots {
    store: Arc<RootCertStore>,
    /// The certificates that come from a file of the user and not from the system.
    ///
    /// Only these get exceptions from the rules of `rustls`, which no public CA needs.
    own: Vec<CertificateDer<'static>>,
}

impl Roots {
    /// Returns the CAs of the system.
    pub fn system() -> Self {
        Self { own: Vec::new(), ..Self::own(rustls_native_certs::load_native_certs().certs) }
    }

    /// Returns the CAs in a file of the user. Skips invalid certificates.
    pub fn own(own: Vec<CertificateDer<'static>>) -> Self {
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(own.iter().map(|der| der[..].into()));
        Self { store: Arc::new(store), own }
    }

    /// Adds a certificate from a file of the user. Fails if it is invalid.
    pub fn add(&mut self, certificate: CertificateDer<'static>) -> Result<(), Error> {
        Arc::make_mut(&mut self.store).add(certificate.clone()).map(|()| self.own.push(certificate))
    }

    /// Returns `true` if no CA is trusted.
    pub fn is_empty(&self) -> bool {
        self.store.is_empty()
    }
}

/// The checks of a server's certificate.
#[derive(Debug)]
pub struct Verifier {
    /// The trusted CAs. Without them, every certificate is accepted.
    pub roots: Option<Roots>,
    /// Whether the certificate must belong to the host.
    pub checks_host: bool,
    /// Whether a CA of the user can issue certificates of version 1, or with only a common name.
    ///
    /// libpq accepts them. Elsewhere, the certificate of a client could pass for that of a server.
    pub follows_libpq: bool,
    /// The algorithms of the provider of cryptography.
    pub algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    /// Creates a verifier that checks the CA, the period of validity and the host.
    pub fn new(roots: Roots, algorithms: WebPkiSupportedAlgorithms) -> Self {
        Self { roots: Some(roots), checks_host: true, follows_libpq: false, algorithms }
    }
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
        let is_own = certificate.is_self_issued() && roots.own.iter().any(|root| root[..] == der[..]);
        let own = roots.own.iter().filter(|_| self.follows_libpq);
        let own: Vec<Certificate<'_>> = own.filter_map(|root| Certificate::parse(root)).collect();
        let is_issuer = |root: &Certificate<'_>| {
            !root.has_name_constraints() && root.has_issued(&certificate, self.algorithms.all)
        };
        // `rustls` refuses a server's certificate that is its own CA, or has version 1.
        if is_own || certificate.is_version_1() && own.iter().any(is_issuer) {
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
        if certificate.has_alternative_names() || !is_own && own.is_empty() || is_constrained {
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

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd};

    use super::*;

    /// Returns the parameters of `openssl req -x509 -subj /CN=db.example`.
    fn authority(alternative_names: &[&str]) -> CertificateParams {
        let names = Vec::from_iter(alternative_names.iter().map(|name| name.to_string()));
        let mut parameters = CertificateParams::new(names).unwrap();
        parameters.distinguished_name.push(DnType::CommonName, "db.example");
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters
    }

    fn self_signed(parameters: &CertificateParams) -> CertificateDer<'static> {
        parameters.self_signed(&KeyPair::generate().unwrap()).unwrap().into()
    }

    fn trusting(root: &CertificateDer<'static>) -> Verifier {
        #[expect(deprecated, reason = "the other provider, aws-lc, takes minutes to compile")]
        let algorithms = rustls::crypto::ring::default_provider().signature_verification_algorithms;
        Verifier::new(Roots::own(vec![root.clone()]), algorithms)
    }

    fn accepts(verifier: &Verifier, der: &CertificateDer<'_>, host: &str) -> bool {
        verifier.verify_server_cert(der, &[], &host.try_into().unwrap(), &[], UnixTime::now()).is_ok()
    }

    #[test]
    fn trusted_self_signed_certificate_needs_host_and_validity() {
        for (names, host, other_host) in
            [(&[][..], "db.example", "other.example"), (&["other.example"], "other.example", "db.example")]
        {
            let mut parameters = authority(names);
            let der = self_signed(&parameters);
            assert!(accepts(&trusting(&der), &der, host));
            assert!(!accepts(&trusting(&der), &der, other_host));
            assert!(!accepts(&trusting(&der), &self_signed(&parameters), host), "it has another key");
            parameters.not_after = date_time_ymd(2020, 1, 1);
            let expired = self_signed(&parameters);
            assert!(!accepts(&trusting(&expired), &expired, host));
        }
    }

    #[test]
    fn issued_certificate_with_common_name_needs_libpq() {
        let issuer = CertifiedIssuer::self_signed(authority(&[]), KeyPair::generate().unwrap()).unwrap();
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name.push(DnType::CommonName, "ada");
        let issued = parameters.signed_by(&KeyPair::generate().unwrap(), &issuer).unwrap();
        let verifier = trusting(issuer.der());
        assert!(!accepts(&verifier, issued.der(), "ada"));
        assert!(accepts(&Verifier { follows_libpq: true, ..verifier }, issued.der(), "ada"));
    }
}
