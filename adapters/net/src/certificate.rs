//! The checks of an X.509 certificate that `rustls` does not offer.
//!
//! `rustls` reads only version 3, and never the common name. Instructions for PostgreSQL often
//! create certificates of version 1, or without alternative names, and libpq accepts them.

use rustls::{
    CertificateError,
    pki_types::{SignatureVerificationAlgorithm, UnixTime},
};
use x509_parser::{
    asn1_rs::{Any, BitString, FromDer, Oid},
    certificate::X509Certificate,
    oid_registry::{OID_X509_EXT_NAME_CONSTRAINTS, OID_X509_EXT_SUBJECT_ALT_NAME},
    x509::{AlgorithmIdentifier, X509Version},
};

/// A certificate that is not verified.
#[derive(Debug)]
pub struct Certificate<'a>(X509Certificate<'a>);

impl<'a> Certificate<'a> {
    /// Returns `None` if `der` is not a certificate.
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        X509Certificate::from_der(der).ok().map(|(_, certificate)| Self(certificate))
    }

    pub(crate) fn is_version_1(&self) -> bool {
        self.0.version() == X509Version::V1
    }

    /// Returns the whole `SubjectPublicKeyInfo`, encoded in DER.
    pub fn public_key(&self) -> &'a [u8] {
        self.0.subject_pki.raw
    }

    /// Returns the encoded identifier of the algorithm with which the issuer has signed.
    pub fn signature_oid(&self) -> &[u8] {
        self.0.signature_algorithm.algorithm.as_bytes()
    }

    pub(crate) fn has_alternative_names(&self) -> bool {
        self.0.iter_extensions().any(|extension| extension.oid == OID_X509_EXT_SUBJECT_ALT_NAME)
    }

    pub(crate) fn has_name_constraints(&self) -> bool {
        self.0.iter_extensions().any(|extension| extension.oid == OID_X509_EXT_NAME_CONSTRAINTS)
    }

    pub(crate) fn is_self_issued(&self) -> bool {
        self.0.issuer().as_raw() == self.0.subject().as_raw()
    }

    /// Returns the first common name of the subject.
    pub(crate) fn common_name(&self) -> Option<&str> {
        // `as_str` refuses the type `TeletexString`, which old versions of OpenSSL use for a `*`.
        std::str::from_utf8(self.0.subject().iter_common_name().next()?.as_slice()).ok()
    }

    /// Checks that `now` is within the period of validity.
    pub(crate) fn check_validity(&self, now: UnixTime) -> Result<(), CertificateError> {
        let (validity, now) = (self.0.validity(), now.as_secs() as i64);
        if now < validity.not_before.timestamp() {
            return Err(CertificateError::NotValidYet);
        }
        if now > validity.not_after.timestamp() {
            return Err(CertificateError::Expired);
        }
        Ok(())
    }

    /// Returns whether the owner of this certificate has signed `other`, with one of `algorithms`.
    pub(crate) fn has_issued(
        &self,
        Certificate(other): &Certificate<'_>,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> bool {
        let Some(signature) = whole_bytes(&other.signature_value) else { return false };
        let mut named = algorithms
            .iter()
            .filter(|algorithm| is_algorithm(&other.signature_algorithm, &algorithm.signature_alg_id()));
        self.0.subject().as_raw() == other.issuer().as_raw()
            && named.any(|algorithm| self.has_signed(other.tbs_certificate.as_ref(), signature, *algorithm))
    }

    /// Returns whether the owner of this certificate has signed `message`.
    pub(crate) fn has_signed(
        &self,
        message: &[u8],
        signature: &[u8],
        algorithm: &dyn SignatureVerificationAlgorithm,
    ) -> bool {
        let key = self.0.public_key();
        is_algorithm(&key.algorithm, &algorithm.public_key_alg_id())
            && whole_bytes(&key.subject_public_key)
                .is_some_and(|key| algorithm.verify_signature(key, message, signature).is_ok())
    }
}

/// Returns whether `found` is the algorithm that `rustls` encodes as `expected`.
fn is_algorithm(found: &AlgorithmIdentifier<'_>, expected: &[u8]) -> bool {
    Oid::from_der(expected).is_ok_and(|(parameters, oid)| {
        found.algorithm == oid && found.parameters == Any::from_der(parameters).ok().map(|(_, any)| any)
    })
}

fn whole_bytes<'a>(bits: &'a BitString<'_>) -> Option<&'a [u8]> {
    (bits.unused_bits == 0).then_some(&*bits.data)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    #[test]
    fn validity_is_exact_in_both_formats_of_time() {
        let mut parameters = CertificateParams::default();
        (parameters.not_before, parameters.not_after) =
            (date_time_ymd(2024, 2, 29), date_time_ymd(2100, 3, 1));
        let (start, end) = (parameters.not_before.unix_timestamp(), parameters.not_after.unix_timestamp());
        let signed = parameters.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let certificate = Certificate::parse(signed.der()).unwrap();
        let is_valid = |time: i64| {
            certificate.check_validity(UnixTime::since_unix_epoch(Duration::from_secs(time as u64))).is_ok()
        };
        assert_eq!([start - 1, start, end, end + 1].map(is_valid), [false, true, true, false]);
    }

    #[test]
    fn changed_or_cut_certificate_is_not_issued_by_the_original() {
        #[expect(deprecated, reason = "the other provider, aws-lc, takes minutes to compile")]
        let algorithms = rustls::crypto::ring::default_provider().signature_verification_algorithms.all;
        let signed = CertificateParams::default().self_signed(&KeyPair::generate().unwrap()).unwrap();
        let original = Certificate::parse(signed.der()).unwrap();
        assert!(original.has_issued(&original, algorithms));
        for position in 0..signed.der().len() {
            assert!(Certificate::parse(&signed.der()[..position]).is_none());
            let mut changed = signed.der().to_vec();
            changed[position] ^= 1;
            let Some(changed) = Certificate::parse(&changed) else { continue };
            // The parser ignores some bits outside of the signed part and the signature.
            let has_same_content = changed.0.tbs_certificate.as_ref() == original.0.tbs_certificate.as_ref()
                && changed.0.signature_value.data == original.0.signature_value.data
                && changed.signature_oid() == original.signature_oid();
            assert!(has_same_content || !original.has_issued(&changed, algorithms), "byte {position}");
        }
    }
}
