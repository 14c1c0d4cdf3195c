//! [`Authority`]: signs the certificates of members and clients.

use std::{
    net::IpAddr,
    path::Path,
    time::{Duration, SystemTime},
};

use leasehold::{
    Clock, Environment, SystemClock,
    remote::{Role, protocol::certificate_role},
};
use leasehold_operations::text::shell_word;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose,
};

use super::files::Pair;
use crate::{access::certificates, exit::CliError, output};

/// A certificate is valid this long before it is created, for hosts whose clocks are behind.
const MAX_CLOCK_DIFFERENCE: Duration = Duration::from_secs(3_600);

/// A certificate authority (CA) with its private key. Its operations return the time at which the
/// new certificate expires.
pub(super) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    end: SystemTime,
}

impl Authority {
    /// Writes the files of a new CA.
    pub(super) fn create(directory: &Path, validity: Duration) -> Result<SystemTime, CliError> {
        // During a rotation, hosts trust two CAs. Some programs distinguish them by name.
        let name = format!("Leasehold authority {:016x}", Environment::default().random.next_u64());
        let end = SystemClock.wall() + validity;
        let mut parameters = parameters(&name, Vec::new(), end)?;
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate().map_err(cannot_sign)?;
        let certificate = parameters.self_signed(&key).map_err(cannot_sign)?.pem();
        Pair::of_authority(directory).create(&certificate, &key, "use this CA, or another --directory")?;
        Ok(end)
    }

    pub(super) fn read(directory: &Path) -> Result<Self, CliError> {
        let pair = Pair::of_authority(directory);
        if !pair.key.exists() {
            return Err(CliError::usage(format!(
                "{} does not exist; name the --directory of the CA, or create one with `leasehold cert init`",
                pair.key.display()
            )));
        }
        let (pem, key) = pair.read()?;
        let end = SystemTime::from(pem.parse_x509().map_err(cannot_sign)?.validity().not_after.to_datetime());
        if end <= SystemClock.wall() {
            return Err(CliError::usage(format!(
                "the CA expired at {}; run `leasehold cert init` with another --directory",
                output::rfc3339(end)
            )));
        }
        let issuer = Issuer::from_ca_cert_der(&pem.contents.as_slice().into(), key).map_err(cannot_sign)?;
        Ok(Self { issuer, end })
    }

    /// Writes a new key and its certificate.
    pub(super) fn issue(
        &self,
        pair: &Pair,
        role: Role,
        hosts: Vec<String>,
        validity: Duration,
    ) -> Result<SystemTime, CliError> {
        let key = KeyPair::generate().map_err(cannot_sign)?;
        let renew = Vec::from_iter(hosts.iter().map(|host| shell_word(host))).join(" ");
        let renew = format!("leasehold cert renew {} {renew}", shell_word(&pair.name));
        let advice = format!("use another name, or renew it with `{}`", renew.trim_end());
        let (certificate, end) = self.sign(pair, &key, role, hosts, validity)?;
        pair.create(&certificate, &key, &advice)?;
        Ok(end)
    }

    /// Replaces a certificate with one for the same key and role. Without `hosts`, it keeps its
    /// own.
    pub(super) fn renew(
        &self,
        pair: &Pair,
        hosts: Vec<String>,
        validity: Duration,
    ) -> Result<SystemTime, CliError> {
        let (old, key) = pair.read()?;
        let role = certificate_role(&old.contents).ok_or_else(|| {
            CliError::usage(format!(
                "{} has no role; create another certificate with `leasehold cert member`, `client` or `admin`",
                pair.certificate.display()
            ))
        })?;
        if role != Role::Member && !hosts.is_empty() {
            let fact = format!("{} is not the certificate of a member", pair.certificate.display());
            return Err(CliError::usage(format!("{fact}; renew it without hosts")));
        }
        let hosts = if hosts.is_empty() { certificates::hosts(&old.contents) } else { hosts };
        let (certificate, end) = self.sign(pair, &key, role, hosts, validity)?;
        pair.replace_certificate(&certificate)?;
        Ok(end)
    }

    fn sign(
        &self,
        pair: &Pair,
        key: &KeyPair,
        role: Role,
        hosts: Vec<String>,
        validity: Duration,
    ) -> Result<(String, SystemTime), CliError> {
        let end = self.end.min(SystemClock.wall() + validity);
        let mut parameters = parameters(&pair.name, hosts, end)?;
        parameters.distinguished_name.push(DnType::OrganizationalUnitName, role.organizational_unit());
        parameters.is_ca = IsCa::ExplicitNoCa;
        parameters.use_authority_key_identifier_extension = true;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if role == Role::Member {
            parameters.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        Ok((parameters.signed_by(key, &self.issuer).map_err(cannot_sign)?.pem(), end))
    }
}

fn parameters(name: &str, hosts: Vec<String>, end: SystemTime) -> Result<CertificateParams, CliError> {
    if let Some(host) = hosts.iter().find(|host| !is_host(host)) {
        return Err(CliError::usage(format!(
            "{host:?} is not a host name or an IP address; write each as its own argument, without a port"
        )));
    }
    let mut parameters = CertificateParams::new(hosts).map_err(cannot_sign)?;
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, name);
    // The default depends only on the key, so a renewed certificate would repeat it.
    parameters.serial_number = Some(Environment::default().random.next_u64().into());
    parameters.not_before = (SystemClock.wall() - MAX_CLOCK_DIFFERENCE).into();
    parameters.not_after = end.into();
    Ok(parameters)
}

fn is_host(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let is_label = |label: &str| (1..64).contains(&label.len()) && label.bytes().all(is_allowed);
    text.parse::<IpAddr>().is_ok() || text.strip_prefix("*.").unwrap_or(text).split('.').all(is_label)
}

fn cannot_sign(error: impl std::fmt::Display) -> CliError {
    CliError::system("cannot create the certificate", error)
}
