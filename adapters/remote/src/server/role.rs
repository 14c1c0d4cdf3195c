//! [`Role`]: the rights of a caller in a Raft cluster.

use leasehold_grpc::without_byte_order_marks;
use tokio_rustls::rustls::pki_types::{CertificateDer, pem::PemObject};
use x509_parser::parse_x509_certificate;

/// The start of each organizational unit that names a role.
const UNIT_PREFIX: &str = "leasehold-";

/// The rights of a caller in a Raft cluster. Each role has the rights of the earlier ones.
///
/// A caller with a certificate and an access token has the lower of their roles. A token without a
/// role has all rights. A certificate without one leaves the decision to the token, and is that of
/// a client if the cluster has no tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Role {
    /// Reads and writes values.
    Client,
    /// Also reads the status of the cluster, and removes and replaces members.
    Administrator,
    /// Also joins the cluster, votes and replicates its log.
    Member,
}

impl Role {
    /// Returns the organizational unit (`OU`) that gives this role to the subject of a certificate.
    pub fn organizational_unit(self) -> &'static str {
        match self {
            Self::Client => "leasehold-client",
            Self::Administrator => "leasehold-admin",
            Self::Member => "leasehold-member",
        }
    }
}

/// Returns the role of a certificate in DER format, or `None` if it names none.
///
/// A certificate with a misspelled role, or one that cannot be parsed, has the fewest rights.
pub fn certificate_role(der: &[u8]) -> Option<Role> {
    let Ok((_, certificate)) = parse_x509_certificate(der) else { return Some(Role::Client) };
    let units = certificate.subject().iter_organizational_unit();
    let units = units.map(|unit| unit.as_str().unwrap_or(UNIT_PREFIX).to_ascii_lowercase());
    let role = |unit: String| {
        let mut roles = [Role::Administrator, Role::Member].into_iter();
        roles.find(|role| role.organizational_unit() == unit).unwrap_or(Role::Client)
    };
    units.filter(|unit| unit.starts_with(UNIT_PREFIX)).map(role).min()
}

/// Returns the role of the first certificate in PEM text, like [`certificate_role`].
pub fn pem_role(text: &[u8]) -> Option<Role> {
    let certificate = CertificateDer::from_pem_slice(&without_byte_order_marks(text));
    certificate_role(certificate.as_deref().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair};

    use super::*;

    #[test]
    fn organizational_unit_decides_the_role() {
        for (unit, role) in [
            ("leasehold-member", Some(Role::Member)),
            ("leasehold-admin", Some(Role::Administrator)),
            ("Leasehold-Client", Some(Role::Client)),
            ("leasehold-membre", Some(Role::Client)),
            ("sales", None),
        ] {
            let mut parameters = CertificateParams::default();
            parameters.distinguished_name.push(DnType::OrganizationalUnitName, unit);
            let certificate = parameters.self_signed(&KeyPair::generate().unwrap()).unwrap();
            assert_eq!(certificate_role(certificate.der()), role, "{unit}");
        }
    }
}
