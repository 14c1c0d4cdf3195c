//! Finds the problems of a certificate before they cause an outage.

use std::{
    net::IpAddr,
    time::{Duration, SystemTime},
};

use x509_parser::{extensions::GeneralName, pem::Pem};

use crate::output;

/// A warning starts this long before a certificate expires, but not before the last third of its
/// validity.
const WARNING_TIME: Duration = Duration::from_secs(30 * 86_400);

/// The purpose of a file with certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Usage {
    Authority,
    Server,
    /// A member is a server, and a client of the other members.
    Member,
}

/// Returns the earliest end of the certificates in PEM text, in seconds since 1970.
pub(crate) fn first_expiry(text: &str) -> Option<i64> {
    certificates(text).filter_map(|pem| Some(pem.parse_x509().ok()?.validity().not_after.timestamp())).min()
}

/// Returns `true` if PEM text has certificates, and all of them have expired.
pub(crate) fn has_expired(text: &str, now: SystemTime) -> bool {
    let ends = certificates(text).filter_map(|pem| Some(pem.parse_x509().ok()?.validity().not_after));
    ends.max().is_some_and(|end| now > SystemTime::from(end.to_datetime()))
}

/// Returns the problems with the validity of the certificates in PEM text. Each is a sentence
/// without its subject.
pub(crate) fn warnings(text: &str, usage: Usage, now: SystemTime) -> Vec<String> {
    let mut warnings = Vec::new();
    let renew = match usage {
        Usage::Authority => "change to a new CA",
        Usage::Server | Usage::Member => "replace it, for example with `leasehold cert renew`",
    };
    for pem in certificates(text) {
        let Ok(certificate) = pem.parse_x509() else { continue };
        let validity = certificate.validity();
        let [start, end] =
            [validity.not_before, validity.not_after].map(|time| SystemTime::from(time.to_datetime()));
        let warning_time = WARNING_TIME.min(end.duration_since(start).unwrap_or_default() / 3);
        if now < start {
            warnings.push(format!("is not valid before {}; check the clock", output::rfc3339(start)));
        } else if now + warning_time >= end {
            let verb = if now > end { "expired" } else { "expires" };
            warnings.push(format!("{verb} at {}; {renew}", output::rfc3339(end)));
        }
    }
    warnings
}

/// Returns the certificates in PEM text.
pub(crate) fn certificates(text: &str) -> impl Iterator<Item = Pem> {
    Pem::iter_from_buffer(text.as_bytes()).map_while(Result::ok).filter(|pem| pem.label == "CERTIFICATE")
}

/// Returns the host names and IP addresses of a certificate in DER format.
pub(crate) fn hosts(der: &[u8]) -> Vec<String> {
    let Ok((_, certificate)) = x509_parser::parse_x509_certificate(der) else { return Vec::new() };
    let names = certificate.subject_alternative_name().ok().flatten();
    let hosts = names.iter().flat_map(|names| &names.value.general_names).filter_map(|name| match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
                .ok()
                .map(|address| address.to_string())
        }
        _ => None,
    });
    hosts.collect()
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    /// Returns the warnings on a day of December for a certificate that is valid during 2030.
    fn warnings_on(day: u8) -> String {
        let mut parameters = CertificateParams::default();
        parameters.not_before = date_time_ymd(2030, 1, 1);
        parameters.not_after = date_time_ymd(2030, 12, 31) + Duration::from_secs(1);
        let text = parameters.self_signed(&KeyPair::generate().unwrap()).unwrap().pem();
        warnings(&text, Usage::Server, date_time_ymd(2030, 12, day).into()).join("\n")
    }

    #[test]
    fn warning_starts_30_days_before_the_end() {
        assert_eq!(warnings_on(1), "");
        assert!(warnings_on(2).starts_with("expires at 2030-12-31"));
    }
}
