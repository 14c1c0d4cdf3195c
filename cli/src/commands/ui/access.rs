//! Decides which requests receive the page.

use std::{hint::black_box, net::IpAddr};

use base64::{Engine, engine::general_purpose::STANDARD};
use hyper::{
    HeaderMap,
    header::{AUTHORIZATION, HOST},
    http::uri::Authority,
};

use crate::exit::CliError;

const MIN_TOKEN_BYTES: usize = 16;

/// The host names and the access token that requests must have.
pub(super) struct Access {
    token: Option<String>,
    host_names: Vec<String>,
}

impl Access {
    /// Returns the rules for a server that listens on `address`.
    ///
    /// # Errors
    /// Exit code 2 if the access token is short, or if it is missing and other machines can
    /// connect.
    pub(super) fn new(
        address: IpAddr,
        token: Option<String>,
        host_names: Vec<String>,
    ) -> Result<Self, CliError> {
        let fact = match &token {
            Some(token) if token.len() < MIN_TOKEN_BYTES => "the access token is too short".to_owned(),
            None if !address.is_loopback() => format!("other machines can connect to {address}"),
            _ => return Ok(Self { token, host_names }),
        };
        Err(CliError::usage(format!(
            "{fact}; set LEASEHOLD_UI_TOKEN to a random text of at least {MIN_TOKEN_BYTES} characters"
        )))
    }

    /// Returns `true` if the request names this server.
    ///
    /// A foreign website can point its own name at this machine, and its scripts could then read
    /// the page (DNS rebinding). It cannot do that with an IP address or with `localhost`.
    pub(super) fn allows_host(&self, headers: &HeaderMap) -> bool {
        let authority = headers.get(HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
        let Some(authority) = authority else { return false };
        let host = authority.host();
        host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || host.eq_ignore_ascii_case("localhost")
            || self.host_names.iter().any(|name| {
                // The port proves nothing, and a proxy can change it.
                host.eq_ignore_ascii_case(name.split_once(':').map_or(name, |(name, _)| name))
            })
    }

    /// Returns `true` if there is no access token, or if it is the password of the request (RFC
    /// 7617).
    pub(super) fn is_authorized(&self, headers: &HeaderMap) -> bool {
        let Some(token) = &self.token else { return true };
        password(headers).is_some_and(|password| equal_in_constant_time(&password, token))
    }
}

fn password(headers: &HeaderMap) -> Option<String> {
    let (scheme, encoded) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let credentials = String::from_utf8(STANDARD.decode(encoded).ok()?).ok()?;
    let (_, password) = credentials.split_once(':')?;
    scheme.eq_ignore_ascii_case("basic").then(|| password.to_owned())
}

fn equal_in_constant_time(left: &str, right: &str) -> bool {
    let difference =
        left.bytes().zip(right.bytes()).fold(0, |all, (left, right)| black_box(all | (left ^ right)));
    left.len() == right.len() && difference == 0
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn access_for_other_machines_needs_long_token() {
        let new =
            |token: Option<&str>| Access::new(Ipv4Addr::UNSPECIFIED.into(), token.map(Into::into), vec![]);
        assert!(new(None).is_err());
        assert!(new(Some("short")).is_err());
        assert!(new(Some("0123456789abcdef")).is_ok());
    }
}
