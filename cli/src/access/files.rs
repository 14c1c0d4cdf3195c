//! [`AccessFiles`]: the files with the access tokens and certificates of a server.

use std::path::PathBuf;

use clap::Args;
use leasehold::{
    Clock, SystemClock,
    remote::{AccessToken, Role, protocol::pem_role},
};

use super::{
    certificates::{self, Usage},
    chain::Chain,
    tokens,
};
use crate::{exit::CliError, text_file};

// The options for TLS of `serve store` and `serve s3`.
#[derive(Args, Debug)]
pub(crate) struct TlsArgs {
    /// The certificate of the server, as PEM text
    #[arg(long, value_name = "FILE", requires = "key")]
    cert: Option<PathBuf>,
    /// The private key of the certificate
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
    /// Accept only clients with a certificate of this CA
    #[arg(long, value_name = "FILE", requires = "cert")]
    client_ca: Option<PathBuf>,
}

/// The paths of the access tokens and certificates of a server.
pub(crate) struct AccessFiles {
    /// For `serve s3`, the file with the key pairs.
    pub(crate) tokens: Option<PathBuf>,
    pub(crate) certificate: Option<PathBuf>,
    pub(crate) key: Option<PathBuf>,
    pub(crate) ca: Option<PathBuf>,
    /// The purpose of `certificate`.
    pub(crate) usage: Usage,
    /// The name or IP address under which callers reach the server, if it is known.
    pub(crate) host: Option<String>,
}

/// The contents of [`AccessFiles`] at one time.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct AccessTexts {
    pub(crate) tokens: Option<FileText>,
    pub(crate) certificate: Option<FileText>,
    pub(crate) key: Option<FileText>,
    pub(crate) ca: Option<FileText>,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct FileText {
    pub(crate) path: PathBuf,
    pub(crate) text: String,
}

impl AccessFiles {
    pub(crate) fn of_server(tokens: Option<PathBuf>, TlsArgs { cert, key, client_ca }: TlsArgs) -> Self {
        Self { tokens, certificate: cert, key, ca: client_ca, usage: Usage::Server, host: None }
    }

    pub(crate) fn read(&self) -> Result<AccessTexts, String> {
        self.read_again(&AccessTexts::default())
    }

    /// Reads the files. Takes the text of a pipe from `old`, because it can be read only once.
    pub(crate) fn read_again(&self, old: &AccessTexts) -> Result<AccessTexts, String> {
        let read = |path: &Option<PathBuf>, old: &Option<FileText>| match path {
            None => Ok(None),
            Some(path) if old.is_some() && path.metadata().is_ok_and(|file| !file.is_file()) => {
                Ok(old.clone())
            }
            Some(path) => text_file::read(path).map(|text| Some(FileText { path: path.clone(), text })),
        };
        Ok(AccessTexts {
            tokens: read(&self.tokens, &old.tokens)?,
            certificate: read(&self.certificate, &old.certificate)?,
            key: read(&self.key, &old.key)?,
            ca: read(&self.ca, &old.ca)?,
        })
    }

    /// Checks that callers can connect with the certificates in `texts`, as far as the server can know that.
    pub(crate) fn check_certificate(&self, texts: &AccessTexts) -> Result<(), String> {
        // The TLS library reports a file without a certificate.
        let Some((chain, subject)) = texts.chain() else { return Ok(()) };
        chain.check(self.usage, SystemClock.wall()).map_err(|problem| format!("{subject} {problem}"))?;
        if let Some(host) = self.host.as_ref().filter(|host| !chain.is_valid_for(host)) {
            let advice = "name this host in `leasehold cert renew`, or correct `address`";
            return Err(format!("{subject} is not valid for {host}; {advice}"));
        }
        if let Some(ca) =
            texts.ca.as_ref().filter(|ca| certificates::has_expired(&ca.text, SystemClock.wall()))
        {
            return Err(format!("every CA in {} has expired; change to a new CA", ca.path.display()));
        }
        // The `ca` of other servers is that of their clients, and need not be their own.
        if self.usage == Usage::Member { texts.check_authority() } else { Ok(()) }
    }

    /// Checks that callers that accept the certificate in `old` can also accept that in `new`.
    pub(crate) fn check_change(&self, old: &AccessTexts, new: &AccessTexts) -> Result<(), String> {
        // An expired certificate must not prevent the removal of an access token.
        if new.has_same_tls(old) {
            return Ok(());
        }
        self.check_certificate(new)?;
        let (Some((old_chain, _)), Some((chain, subject))) = (old.chain(), new.chain()) else {
            return Ok(());
        };
        // Without a known host and CA, only the old certificate shows what callers expect.
        let advice = "if this change is intended, restart the server";
        if self.host.is_none() && !chain.keeps_a_host_of(&old_chain) {
            return Err(format!("{subject} has none of the hosts of the old one; {advice}"));
        }
        if new.certificate != old.certificate && old.check_authority().is_ok() {
            new.check_authority().map_err(|problem| format!("{problem}, or {advice}"))?;
        }
        Ok(())
    }
}

impl AccessTexts {
    /// Returns the access tokens in the file, or the one in the environment if there is no file.
    pub(crate) fn tokens(&self) -> Result<Vec<AccessToken>, CliError> {
        let Some(FileText { path, text }) = &self.tokens else {
            return Ok(tokens::from_environment().into_iter().collect());
        };
        tokens::parse(text).map_err(|error| CliError::usage(format!("{}: {error}", path.display())))
    }

    pub(crate) fn has_same_tls(&self, other: &Self) -> bool {
        (&self.certificate, &self.key, &self.ca) == (&other.certificate, &other.key, &other.ca)
    }

    /// Sets the metrics with the times at which the certificates expire.
    pub(crate) fn record_expiry(&self) {
        for (file, label) in [(&self.certificate, "certificate"), (&self.ca, "ca")] {
            if let Some(expiry) = file.as_ref().and_then(|file| certificates::first_expiry(&file.text)) {
                metrics::gauge!("leasehold_certificate_expiry_timestamp_seconds", "file" => label)
                    .set(expiry as f64);
            }
        }
    }

    /// Returns a warning for each certificate that is not valid, or expires soon.
    pub(crate) fn certificate_warnings(&self, usage: Usage) -> Vec<String> {
        let mut warnings = Vec::new();
        for (file, usage) in [(&self.certificate, usage), (&self.ca, Usage::Authority)] {
            let Some(FileText { path, text }) = file else { continue };
            let found = certificates::warnings(text, usage, SystemClock.wall()).into_iter();
            warnings.extend(found.map(|warning| format!("a certificate in {} {warning}", path.display())));
        }
        warnings
    }

    /// Returns a warning if the server is a member whose callers all have the same rights.
    pub(crate) fn role_warning(&self, usage: Usage) -> Option<String> {
        let is_limited = |token: &AccessToken| token.member_secret().is_none();
        let has_roles =
            self.role().is_some() || self.tokens().is_ok_and(|tokens| tokens.iter().any(is_limited));
        let fact = "every client is an administrator and can remove members";
        (usage == Usage::Member && !has_roles)
            .then(|| format!("{fact}; use `tokens`, or certificates from `leasehold cert`"))
    }

    /// Returns the certificate of the server, and its name in messages.
    fn chain(&self) -> Option<(Chain, String)> {
        let FileText { path, text } = self.certificate.as_ref()?;
        Some((Chain::parse(text)?, format!("the certificate in {}", path.display())))
    }

    /// Checks that a CA in `ca` has signed the certificate, if there are both.
    fn check_authority(&self) -> Result<(), String> {
        let (Some((chain, subject)), Some(ca)) = (self.chain(), &self.ca) else { return Ok(()) };
        chain.verify(&ca.text, SystemClock.wall()).map_err(|error| {
            let advice = "first add its CA to that file on all servers and clients";
            format!("{subject} is not trusted by {} ({error}); {advice}", ca.path.display())
        })
    }

    fn role(&self) -> Option<Role> {
        pem_role(self.certificate.as_ref()?.text.as_bytes())
    }
}
