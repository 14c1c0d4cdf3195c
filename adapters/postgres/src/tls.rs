//! The TLS settings of libpq, such as `sslmode`, and the files that they name.

use std::{
    env, fs,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use leasehold_core::{Error, ErrorKind, Result};
use leasehold_net::{Certificate, Roots, Verifier};
use rustls::{
    ClientConfig, SupportedProtocolVersion,
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    sign::{CertifiedKey, SingleCertAndKey},
    version::{TLS12, TLS13},
};
use tokio_postgres::config::SslMode;

use crate::url::Parameters;

/// What the client checks of the server's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    Nothing,
    /// A trusted CA has signed it.
    Authority,
    /// It also belongs to the host.
    AuthorityAndHost,
}

/// The TLS settings of a store.
pub(crate) struct TlsSettings {
    pub(crate) mode: SslMode,
    check: Check,
    /// `None` selects the CAs of the system.
    root_file: Option<PathBuf>,
    system_roots: OnceLock<Roots>,
    certificate_file: Option<PathBuf>,
    key_file: Option<PathBuf>,
    versions: Vec<&'static SupportedProtocolVersion>,
    sends_host_name: bool,
}

impl TlsSettings {
    /// Reads and removes the TLS parameters. `is_local` states that no connection leaves this
    /// machine.
    pub(crate) fn parse(parameters: &mut Parameters, is_local: bool) -> Result<Self> {
        let mut file = |name| parameters.take(name).filter(|path| !path.is_empty()).map(PathBuf::from);
        let (root_file, certificate_file, key_file) = (file("sslrootcert"), file("sslcert"), file("sslkey"));
        let has_certificate = certificate_file.is_some();
        let root_file = root_file.or_else(|| default_file("root.crt"));
        let is_system = root_file.as_deref() == Some(Path::new("system"));
        let is_required = parameters.take("requiressl").as_deref() == Some("1");
        let default = match (is_local && !is_system, is_required) {
            (true, false) => "prefer",
            (true, true) => "require",
            (false, _) => "verify-full",
        };
        let (mode, check) = match parameters.take("sslmode").as_deref().unwrap_or(default) {
            "verify-full" => (SslMode::Require, Check::AuthorityAndHost),
            "verify-ca" => (SslMode::Require, Check::Authority),
            // The same exception as in libpq.
            "require" if root_file.is_some() => (SslMode::Require, Check::Authority),
            "require" => (SslMode::Require, Check::Nothing),
            "prefer" | "allow" => (SslMode::Prefer, Check::Nothing),
            "disable" => (SslMode::Disable, Check::Nothing),
            _ => {
                return Err(Error::invalid_input(
                    "sslmode must be disable, prefer, require, verify-ca or verify-full",
                ));
            }
        };
        if check != Check::Nothing && !is_system && default_file("root.crl").is_some() {
            return Err(Error::invalid_input(
                "~/.postgresql/root.crl revokes certificates, which Leasehold cannot check; connect through a \
                 proxy that checks them, such as PgBouncer",
            ));
        }
        let sends_certificate = parameters.take("sslcertmode").as_deref() != Some("disable");
        let settings = Self {
            mode,
            check,
            root_file: root_file.filter(|_| !is_system),
            system_roots: OnceLock::new(),
            certificate_file: certificate_file
                .or_else(|| default_file("postgresql.crt"))
                .filter(|_| sends_certificate),
            key_file,
            versions: versions(parameters)?,
            sends_host_name: parameters.take("sslsni").as_deref() != Some("0"),
        };
        // A mistake in a file is then not reported as a server that is unavailable.
        if mode == SslMode::Require || has_certificate {
            settings.load()?;
        }
        Ok(settings)
    }

    /// Reads the files, and returns the configuration of a new connection.
    pub(crate) fn load(&self) -> Result<ClientConfig> {
        #[expect(deprecated, reason = "the other provider, aws-lc, takes minutes to compile")]
        let provider =
            CryptoProvider::get_default().cloned().unwrap_or_else(|| Arc::new(ring::default_provider()));
        let verifier = Verifier {
            roots: (self.check != Check::Nothing).then(|| self.roots()).transpose()?,
            checks_host: self.check == Check::AuthorityAndHost,
            follows_libpq: true,
            algorithms: provider.signature_verification_algorithms,
        };
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&self.versions)
            .map_err(|source| {
                let message =
                    "the installed TLS provider supports no allowed version of TLS; install another";
                Error::invalid_input(message).with_source(source)
            })?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match &self.certificate_file {
            None => builder.with_no_client_auth(),
            Some(file) => builder
                .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(self.identity(file, &provider)?))),
        };
        // Required for `sslnegotiation=direct`.
        config.alpn_protocols = vec![b"postgresql".to_vec()];
        config.enable_sni = self.sends_host_name;
        Ok(config)
    }

    fn roots(&self) -> Result<Roots> {
        let roots = match &self.root_file {
            Some(file) => Roots::own(certificates("sslrootcert", file)?),
            None => self.system_roots.get_or_init(Roots::system).clone(),
        };
        if roots.is_empty() {
            let message = "there are no root certificates; name the file of the server's CA in sslrootcert";
            return Err(Error::new(ErrorKind::Unavailable, message));
        }
        Ok(roots)
    }

    /// Returns the certificates of the client in `file`, with their private key.
    fn identity(&self, file: &Path, provider: &CryptoProvider) -> Result<CertifiedKey> {
        let chain = certificates("sslcert", file)?;
        let key = match (&self.key_file, default_file("postgresql.key")) {
            (Some(key_file), _) => private_key(key_file)?,
            (None, Some(default)) => private_key(file).or_else(|_| private_key(&default))?,
            (None, None) => private_key(file)?,
        };
        let mismatch = || Error::invalid_input("sslkey is not the key of the certificate in sslcert");
        let key =
            provider.key_provider.load_private_key(key).map_err(|source| mismatch().with_source(source))?;
        // The check of `rustls` would refuse a certificate of version 1.
        let expected = chain.first().and_then(|der| Certificate::parse(der)).map(|it| it.public_key());
        if key.public_key().is_some_and(|public_key| expected != Some(&public_key[..])) {
            return Err(mismatch());
        }
        Ok(CertifiedKey::new(chain, key))
    }
}

/// Returns the versions of TLS that the parameters allow.
fn versions(parameters: &mut Parameters) -> Result<Vec<&'static SupportedProtocolVersion>> {
    let min = parameters.take("ssl_min_protocol_version").unwrap_or_default();
    let max = parameters.take("ssl_max_protocol_version").unwrap_or_default();
    match (min.as_str(), max.as_str()) {
        ("TLSv1.3", "TLSv1.2") => Err(Error::invalid_input(
            "ssl_min_protocol_version is above ssl_max_protocol_version; change one of them",
        )),
        ("TLSv1.3", _) => Ok(vec![&TLS13]),
        (_, "TLSv1.2") => Ok(vec![&TLS12]),
        _ => Ok(vec![&TLS13, &TLS12]),
    }
}

/// Returns the path of a file in `~/.postgresql`, if it exists.
fn default_file(name: &str) -> Option<PathBuf> {
    Some(env::home_dir()?.join(".postgresql").join(name)).filter(|path| path.exists())
}

fn certificates(parameter: &str, path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let pem = read(parameter, path)?;
    let certificates = CertificateDer::pem_slice_iter(&pem).collect::<Result<Vec<_>, _>>();
    certificates.ok().filter(|certificates| !certificates.is_empty()).ok_or_else(|| {
        Error::invalid_input(format!(
            "the file {path:?} of {parameter} has no certificate; it must have the PEM format"
        ))
    })
}

fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>> {
    let bytes = read("sslkey", path)?;
    PrivateKeyDer::from_pem_slice(&bytes).or_else(|_| PrivateKeyDer::try_from(bytes)).map_err(|_| {
        Error::invalid_input(format!(
            "the file {path:?} has no private key without a password; name one in sslkey"
        ))
    })
}

/// Reads a file, without byte order marks. A bundle has one for each file that it was made of.
fn read(parameter: &str, path: &Path) -> Result<Vec<u8>> {
    let bytes = fs::read(path).map_err(|source| {
        let message = format!("the file {path:?} of {parameter} cannot be read ({source}); check the path");
        Error::invalid_input(message).with_source(source)
    })?;
    // A key in the format DER is not text.
    Ok(String::from_utf8(bytes)
        .map_or_else(|error| error.into_bytes(), |text| text.replace('\u{feff}', "").into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bundle_of_files_from_windows_is_read_completely() {
        let [first, second] = [(); 2].map(|()| rcgen::generate_simple_self_signed([]).unwrap());
        let saved = [first.cert.pem(), second.cert.pem(), first.signing_key.serialize_pem()]
            .map(|pem| format!("\u{feff}{}", pem.replace('\n', "\r\n")));
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, saved.concat()).unwrap();
        assert_eq!(
            certificates("sslcert", file.path()).unwrap(),
            [first.cert.der().clone(), second.cert.der().clone()]
        );
        assert_eq!(private_key(file.path()).unwrap().secret_der(), first.signing_key.serialize_der());
    }
}
