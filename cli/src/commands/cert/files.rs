//! [`Pair`]: the files of a certificate and its private key.

use std::{
    fmt,
    fs::{self, DirBuilder, File, Permissions},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, PermissionsExt},
    path::{Path, PathBuf},
};

use rcgen::{KeyPair, PublicKeyData};
use tempfile::NamedTempFile;
use x509_parser::pem::Pem;

use crate::{access::certificates::certificates, exit::CliError, text_file};

/// The name of the files of a CA.
const AUTHORITY: &str = "ca";

/// The files `NAME.crt` and `NAME.key`.
pub(super) struct Pair {
    pub(super) name: String,
    pub(super) certificate: PathBuf,
    pub(super) key: PathBuf,
    directory: PathBuf,
}

impl Pair {
    pub(super) fn of_authority(directory: &Path) -> Self {
        Self::new(directory, AUTHORITY)
    }

    /// Returns the files of a member or a client.
    pub(super) fn named(directory: &Path, name: &str) -> Result<Self, CliError> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        // RFC 5280 limits a common name to 64 characters.
        if !(1..=64).contains(&name.len()) || !name.bytes().all(is_allowed) {
            let advice = "use at most 64 letters, digits, dots, hyphens and underscores";
            return Err(CliError::usage(format!("{name:?} is not a valid name; {advice}")));
        }
        if name.eq_ignore_ascii_case(AUTHORITY) {
            return Err(CliError::usage(format!("{name:?} is the name of the CA; use another one")));
        }
        Ok(Self::new(directory, name))
    }

    fn new(directory: &Path, name: &str) -> Self {
        let [certificate, key] =
            ["crt", "key"].map(|extension| directory.join(format!("{name}.{extension}")));
        Self { name: name.to_owned(), certificate, key, directory: directory.to_owned() }
    }

    /// Returns the key, and its certificate. The file can have other certificates, too.
    pub(super) fn read(&self) -> Result<(Pem, KeyPair), CliError> {
        let key = text_file::read(&self.key).map_err(CliError::usage)?;
        let key = KeyPair::from_pem(&key).map_err(|_| {
            CliError::usage(format!(
                "{} has no private key; it needs PEM text in PKCS #8",
                self.key.display()
            ))
        })?;
        let text = text_file::read(&self.certificate).map_err(CliError::usage)?;
        let has_key = |pem: &Pem| {
            pem.parse_x509()
                .is_ok_and(|parsed| *parsed.public_key().subject_public_key.data == *key.der_bytes())
        };
        let certificate = certificates(&text).find(has_key).ok_or_else(|| {
            let advice = match self.name.as_str() {
                AUTHORITY => "if the CA was replaced, name the --directory of the new one",
                _ => "use two files that were created together",
            };
            CliError::usage(format!("{self} do not belong together; {advice}"))
        })?;
        Ok((certificate, key))
    }

    /// Writes both files. Fails with `advice` if one of them exists.
    pub(super) fn create(&self, certificate: &str, key: &KeyPair, advice: &str) -> Result<(), CliError> {
        if let Some(path) =
            [&self.key, &self.certificate].into_iter().find(|path| fs::symlink_metadata(path).is_ok())
        {
            return Err(CliError::usage(format!("{} exists already; {advice}", path.display())));
        }
        let create = || {
            DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
            let (key, certificate) =
                (self.prepare(&key.serialize_pem(), 0o600)?, self.prepare(certificate, 0o644)?);
            key.persist_noclobber(&self.key)?;
            certificate.persist_noclobber(&self.certificate)?;
            File::open(&self.directory)?.sync_all()
        };
        create().map_err(|error| CliError::system(format!("cannot write {self}"), error))
    }

    /// Replaces the certificate in one step, so that a server never reads a part of it.
    pub(super) fn replace_certificate(&self, certificate: &str) -> Result<(), CliError> {
        let replace = || {
            self.prepare(certificate, 0o644)?.persist(&self.certificate)?;
            File::open(&self.directory)?.sync_all()
        };
        replace()
            .map_err(|error| CliError::system(format!("cannot write {}", self.certificate.display()), error))
    }

    fn prepare(&self, text: &str, mode: u32) -> io::Result<NamedTempFile> {
        let mut file = NamedTempFile::new_in(&self.directory)?;
        file.as_file().set_permissions(Permissions::from_mode(mode))?;
        file.write_all(text.as_bytes())?;
        file.as_file().sync_all()?;
        Ok(file)
    }
}

impl fmt::Display for Pair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} and {}", self.certificate.display(), self.key.display())
    }
}
