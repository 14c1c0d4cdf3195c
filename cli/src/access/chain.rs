//! [`Chain`]: checks the certificate of a server as its callers do.

use std::time::{SystemTime, UNIX_EPOCH};

use leasehold::remote::{Role, protocol::certificate_role};
use rustls::{
    RootCertStore,
    client::{verify_server_cert_signed_by_trust_anchor, verify_server_name},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};

use super::certificates::{Usage, certificates, hosts};
use crate::output;

/// The certificate of a server, with those of its intermediate CAs.
///
/// Each error is a sentence without its subject.
pub(crate) struct Chain {
    own: CertificateDer<'static>,
    intermediates: Vec<CertificateDer<'static>>,
}

impl Chain {
    /// Parses PEM text. Returns `None` if it has no certificate.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut all = certificates(text).map(|pem| CertificateDer::from(pem.contents));
        Some(Self { own: all.next()?, intermediates: all.collect() })
    }

    /// Checks the validity, the usages and the role.
    pub(crate) fn check(&self, usage: Usage, now: SystemTime) -> Result<(), String> {
        let advice = "create another one with `leasehold cert member`";
        let (_, certificate) =
            x509_parser::parse_x509_certificate(&self.own).map_err(|_| format!("is damaged; {advice}"))?;
        let validity = certificate.validity();
        let [start, end] =
            [validity.not_before, validity.not_after].map(|time| SystemTime::from(time.to_datetime()));
        if now < start {
            return Err(format!("is not valid before {}; check the clock", output::rfc3339(start)));
        }
        if now > end {
            let advice = "replace it, for example with `leasehold cert renew`";
            return Err(format!("expired at {}; {advice}", output::rfc3339(end)));
        }
        // A certificate without the extension has all usages.
        if let Ok(Some(allowed)) = certificate.extended_key_usage() {
            if !allowed.value.server_auth {
                return Err(format!("lacks the usage serverAuth, so clients refuse it; {advice}"));
            }
            if usage == Usage::Member && !allowed.value.client_auth {
                return Err(format!("lacks the usage clientAuth, so the other members refuse it; {advice}"));
            }
        }
        if usage == Usage::Member && certificate_role(&self.own).is_some_and(|role| role != Role::Member) {
            return Err(format!("is not that of a member, so the other members refuse it; {advice}"));
        }
        Ok(())
    }

    /// Checks that a CA in the PEM text `ca` has signed the certificate. Returns the reason
    /// if a client would refuse it.
    pub(crate) fn verify(&self, ca: &str, now: SystemTime) -> Result<(), rustls::Error> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates(ca).map(|pem| CertificateDer::from(pem.contents)));
        let now = UnixTime::since_unix_epoch(now.duration_since(UNIX_EPOCH).unwrap_or_default());
        #[expect(deprecated, reason = "the other provider, aws-lc, takes minutes to compile")]
        let algorithms = rustls::crypto::ring::default_provider().signature_verification_algorithms.all;
        let own = ParsedCertificate::try_from(&self.own)?;
        verify_server_cert_signed_by_trust_anchor(&own, &roots, &self.intermediates, now, algorithms)
    }

    /// Returns `true` if clients accept the certificate from `host`, a name or an IP address.
    pub(crate) fn is_valid_for(&self, host: &str) -> bool {
        match (ParsedCertificate::try_from(&self.own), ServerName::try_from(host)) {
            (Ok(own), Ok(name)) => verify_server_name(&own, &name).is_ok(),
            _ => false,
        }
    }

    /// Returns `true` if a host has a name in both certificates, or if `old` has no name.
    pub(crate) fn keeps_a_host_of(&self, old: &Self) -> bool {
        let (new_hosts, old_hosts) = (hosts(&self.own), hosts(&old.own));
        // Each of the two can have a wildcard that covers a name of the other.
        old_hosts.is_empty()
            || old_hosts.iter().any(|host| new_hosts.contains(host) || self.is_valid_for(host))
            || new_hosts.iter().any(|host| old.is_valid_for(host))
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, KeyPair, date_time_ymd};

    use super::*;

    /// Returns a certificate that is valid during 2030.
    fn chain(hosts: &[&str], allowed: &[ExtendedKeyUsagePurpose]) -> Chain {
        let hosts: Vec<_> = hosts.iter().map(ToString::to_string).collect();
        let mut parameters = CertificateParams::new(hosts).unwrap();
        parameters.not_before = date_time_ymd(2030, 1, 1);
        parameters.not_after = date_time_ymd(2030, 12, 31);
        parameters.extended_key_usages = allowed.to_vec();
        Chain::parse(&parameters.self_signed(&KeyPair::generate().unwrap()).unwrap().pem()).unwrap()
    }

    #[test]
    fn check_outside_of_the_validity_fails() {
        let check = |year| chain(&[], &[]).check(Usage::Server, date_time_ymd(year, 6, 1).into());
        assert!(check(2029).unwrap_err().starts_with("is not valid before 2030-01-01"));
        assert_eq!(check(2030), Ok(()));
        assert!(check(2031).unwrap_err().starts_with("expired at 2030-12-31"));
    }

    #[test]
    fn check_names_a_missing_usage() {
        use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
        let check = |allowed, usage| chain(&[], &[allowed]).check(usage, date_time_ymd(2030, 6, 1).into());
        assert_eq!(check(ServerAuth, Usage::Server), Ok(()));
        assert!(check(ClientAuth, Usage::Server).unwrap_err().contains("serverAuth"));
        assert!(check(ServerAuth, Usage::Member).unwrap_err().contains("clientAuth"));
    }

    #[test]
    fn one_common_host_is_enough_also_with_wildcards() {
        let keeps = |old: &[&str], new: &[&str]| chain(new, &[]).keeps_a_host_of(&chain(old, &[]));
        assert!(keeps(&["a.example.com", "::1"], &["::1"]));
        assert!(keeps(&["a.example.com"], &["*.example.com"]));
        assert!(keeps(&["*.example.com"], &["a.example.com"]));
        assert!(keeps(&["*.example.com"], &["*.example.com"]));
        assert!(!keeps(&["a.example.com"], &["b.example.com"]));
    }
}
