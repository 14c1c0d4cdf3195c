//! The connection settings that `Google` and `Azure` have in common.

use std::{io, ops::RangeInclusive, sync::Arc, time::Duration};

use leasehold_core::{Backoff, Environment, Error, Result, is_loopback, transfer::Link};
use object_store::{ClientConfigKey, RetryConfig};

use crate::{error, transport::Connector};

/// The limit for a whole request, with its body. A large value may take long, so this is very high,
/// and the read timeout detects a connection that is no longer used.
const TOTAL_TIMEOUT: &str = "7days";

#[derive(Clone)]
pub(crate) struct ConnectionOptions {
    pub(crate) endpoint: Option<String>,
    /// Sends requests without credentials.
    pub(crate) anonymous: bool,
    pub(crate) timeout: Duration,
    pub(crate) connect_timeout: Duration,
    pub(crate) throttling_backoff: Duration,
    pub(crate) retry_time: Duration,
}

impl ConnectionOptions {
    pub(crate) fn new() -> Self {
        Self {
            endpoint: None,
            anonymous: false,
            timeout: Duration::from_secs(30),
            connect_timeout: Duration::from_secs(5),
            throttling_backoff: Duration::from_millis(200),
            retry_time: Link::DEFAULT_RETRY_TIME,
        }
    }

    pub(crate) fn connector(&self, accepts_gzip: bool) -> Connector {
        let link = Arc::new(Link::new(self.retry_time, Environment::default()).parallel());
        Connector {
            backoff: self.throttling_backoff,
            timeout: self.timeout,
            link,
            accepts_gzip,
            tokens: None,
        }
    }

    /// Returns the delays of the adapter that match `throttling_backoff`.
    pub(crate) fn resolve_backoff(&self) -> Backoff {
        let delay = self.throttling_backoff;
        Backoff { max_attempts: 6, initial_backoff: delay / 4, max_backoff: delay.saturating_mul(10) }
    }

    /// Applies the timeouts to a builder of `object_store`. Returns the builder and the endpoint.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the endpoint is not a valid
    /// URL, or a timeout is under one millisecond.
    pub(crate) fn apply<B>(
        &self,
        builder: B,
        set: impl Fn(B, ClientConfigKey, String) -> B,
    ) -> Result<(B, Option<String>)> {
        if self.timeout.as_millis() == 0 || self.connect_timeout.as_millis() == 0 {
            return Err(Error::invalid_input("a timeout must be at least one millisecond"));
        }
        let endpoint = self.endpoint.as_deref().map(parse_endpoint).transpose()?;
        let milliseconds = |duration: Duration| format!("{}ms", duration.as_millis());
        let mut settings = vec![
            (ClientConfigKey::ConnectTimeout, milliseconds(self.connect_timeout)),
            (ClientConfigKey::ReadTimeout, milliseconds(self.timeout)),
            (ClientConfigKey::Timeout, TOTAL_TIMEOUT.to_owned()),
        ];
        if endpoint.is_some_and(|endpoint| endpoint.starts_with("http://")) {
            settings.push((ClientConfigKey::AllowHttp, true.to_string()));
        }
        let builder = settings.into_iter().fold(builder, |builder, (key, value)| set(builder, key, value));
        Ok((builder, endpoint.map(str::to_owned)))
    }

    /// Checks that the endpoint can receive an access token.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if others in the network could
    /// read it, because the endpoint has no TLS and is not on this machine.
    pub(crate) fn check_confidential(&self) -> Result<()> {
        let rest = self.endpoint.as_deref().and_then(|endpoint| endpoint.strip_prefix("http://"));
        if rest.and_then(|rest| rest.split('/').next()).is_none_or(is_loopback) {
            return Ok(());
        }
        Err(Error::invalid_input(
            "an access token would be sent over the network without encryption; use an https:// URL or a server on \
             this machine, or send no credentials",
        ))
    }
}

/// Returns a configuration that sends each request once.
///
/// The adapter itself finds out whether a write was applied if its response is lost.
pub(crate) fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

/// Checks an endpoint, and removes slashes at its end.
///
/// Errors do not contain the endpoint, because it may contain secrets.
fn parse_endpoint(text: &str) -> Result<&str> {
    let invalid = |reason: &str| {
        Error::invalid_input(format!("the endpoint {reason}; use a URL like \"https://storage.example.com\""))
    };
    let rest = text.strip_prefix("http://").or_else(|| text.strip_prefix("https://"));
    match rest {
        None => Err(invalid("is neither http nor https")),
        Some(rest) if rest.is_empty() || rest.starts_with(['/', ':']) => Err(invalid("has no host")),
        Some(rest) if rest.contains('@') => {
            Err(invalid("holds credentials, which must be set in the environment"))
        }
        Some(rest) if rest.contains(['?', '#']) => Err(invalid("has a query")),
        Some(rest) if !rest.bytes().all(|byte| byte.is_ascii_graphic()) => Err(invalid("is not a URL")),
        Some(_) => Ok(text.trim_end_matches('/')),
    }
}

/// Returns whether `name` is safe as a part of a URL.
///
/// It must have a length in `lengths`, and consist of lower-case letters, digits and the characters
/// of `others`. The first character must be a letter or a digit.
pub(crate) fn is_valid_name(name: &str, lengths: RangeInclusive<usize>, others: &str) -> bool {
    let is_alphanumeric = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    lengths.contains(&name.len())
        && name.bytes().all(|byte| is_alphanumeric(byte) || others.as_bytes().contains(&byte))
        && name.bytes().next().is_some_and(is_alphanumeric)
}

/// Returns the error for a store that `object_store` could not build from the environment.
///
/// The original message is omitted. It repeats the values of environment variables, which may be
/// secrets.
pub(crate) fn build_error(error: &object_store::Error, service: &str, variables: &str) -> Error {
    let reason = match error::io_error_kind(error) {
        Some(io::ErrorKind::NotFound) => "a file named in the environment does not exist",
        Some(_) => "a file named in the environment cannot be read",
        None if ["external_account", "impersonated_service_account"]
            .iter()
            .any(|kind| error.to_string().contains(&format!("`{kind}"))) =>
        {
            "credentials of the types external_account and impersonated_service_account are not supported, \
             only the key of a service account, a user, or the identity of the machine"
        }
        None => "the environment has an invalid setting",
    };
    Error::invalid_input(format!("{service} cannot be opened: {reason}; check {variables}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_errors_contain_no_secrets() {
        for (text, expected) in [
            ("http://127.0.0.1:4443", "http://127.0.0.1:4443"),
            ("https://storage.example.com/", "https://storage.example.com"),
            ("http://127.0.0.1:10000/devstoreaccount1", "http://127.0.0.1:10000/devstoreaccount1"),
        ] {
            assert_eq!(parse_endpoint(text).unwrap(), expected);
        }
        for text in [
            "",
            "127.0.0.1:4443",
            "ftp://hush",
            "http://",
            "https:///hush",
            "http://id:hush@host",
            "http://host?sig=hush",
            "http://host/#hush",
            "http://ho st",
        ] {
            let error = parse_endpoint(text).unwrap_err().to_string();
            assert!(!error.contains("hush") && error.contains("use a URL like"), "{text}: {error}");
        }
    }

    #[test]
    fn token_without_encryption_stays_on_this_machine() {
        for (endpoint, is_allowed) in [
            (None, true),
            (Some("https://storage.example.com"), true),
            (Some("http://127.0.0.1:4443"), true),
            (Some("http://localhost/base"), true),
            (Some("http://[::1]:4443"), true),
            (Some("http://10.0.0.1:4443"), false),
            (Some("http://localhost.example.com"), false),
            (Some("http://[2001:db8::1]"), false),
        ] {
            let mut options = ConnectionOptions::new();
            options.endpoint = endpoint.map(str::to_owned);
            assert_eq!(options.check_confidential().is_ok(), is_allowed, "{endpoint:?}");
        }
    }

    #[test]
    fn name_with_url_syntax_is_invalid() {
        for name in ["", "ab", "a/b", "evil.com/", "-ab", "Photos", "a b", "..", "abcdefghijk"] {
            assert!(!is_valid_name(name, 3..=10, "-"), "{name}");
        }
        for name in ["abc", "a-1", "0123456789"] {
            assert!(is_valid_name(name, 3..=10, "-"), "{name}");
        }
    }
}
