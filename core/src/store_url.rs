//! [`StoreUrl`]: takes the URL of a store apart.
//!
//! The crates of Leasehold share this code. It is outside of the promise of compatibility.
//!
//! The crate `url` does not fit. It rejects a list of hosts with ports, and it normalizes paths,
//! which would select other keys.

use std::path::{self, Component, Path, PathBuf};

use percent_encoding::percent_decode_str;

use crate::{Error, Result};

/// A text of the form `SCHEME://CREDENTIALS@HOSTS/PATH?PARAMETERS`. Each part can be missing.
///
/// No part is decoded. The type has no `Debug`, because a URL can contain a secret.
#[derive(Clone, Copy)]
pub struct StoreUrl<'a>(pub &'a str);

impl<'a> StoreUrl<'a> {
    /// Returns the scheme, or `None` if the text is a path.
    pub fn scheme(self) -> Option<&'a str> {
        let (scheme, _) = self.0.split_once(':')?;
        let is_valid = scheme.starts_with(|first: char| first.is_ascii_alphabetic())
            && scheme.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c));
        is_valid.then_some(scheme)
    }

    /// Returns the text before the first `?`, and the text after it.
    pub fn split_query(self) -> (&'a str, &'a str) {
        self.0.split_once('?').unwrap_or((self.0, ""))
    }

    /// Returns the path of a file or a directory. `fs:///path` is the same as `fs:/path`.
    pub fn file_path(self) -> &'a str {
        let path = self.after_scheme();
        path.strip_prefix("//").filter(|rest| rest.starts_with('/')).unwrap_or(path)
    }

    /// Returns the credentials, the hosts and the path as one text.
    pub fn address(self) -> &'a str {
        let rest = self.after_scheme();
        rest.strip_prefix("//").unwrap_or(rest)
    }

    /// Returns `USER` or `USER:PASSWORD`, or `None` if no `@` precedes the hosts.
    pub fn credentials(self) -> Option<&'a str> {
        self.split_address().0.rsplit_once('@').map(|(credentials, _)| credentials)
    }

    /// Returns the hosts with their ports, separated by commas.
    pub fn hosts(self) -> &'a str {
        self.split_address().0.rsplit('@').next().unwrap_or_default()
    }

    /// Returns the path after the hosts, without its first slash.
    pub fn path(self) -> &'a str {
        self.split_address().1
    }

    /// Returns the name and the value of each parameter. [`decode`] decodes a value.
    pub fn parameters(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let parameters = self.split_query().1.split('&').filter(|parameter| !parameter.is_empty());
        parameters.map(|parameter| parameter.split_once('=').unwrap_or((parameter, "")))
    }

    fn after_scheme(self) -> &'a str {
        &self.split_query().0[self.scheme().map_or(0, |scheme| scheme.len() + 1)..]
    }

    fn split_address(self) -> (&'a str, &'a str) {
        self.address().split_once('/').unwrap_or((self.address(), ""))
    }
}

/// Returns a path that names the same file in each process, in any working directory.
///
/// Symbolic links are resolved only before a `..`, whose meaning depends on them.
pub fn absolute(path: &Path) -> PathBuf {
    let path = path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let start = path.ancestors().find(|start| start.components().next_back() == Some(Component::ParentDir));
    let resolve = |start: &Path| {
        let mut resolved = start.canonicalize().ok()?;
        resolved.extend(path.strip_prefix(start).ok()?);
        Some(resolved)
    };
    start.and_then(resolve).unwrap_or(path)
}

/// Decodes the percent-encoded `value` of the part or parameter `name`.
///
/// # Errors
/// [`InvalidInput`](crate::ErrorKind::InvalidInput) if the result is not UTF-8. The message does
/// not contain the value.
pub fn decode(name: &str, value: &str) -> Result<String> {
    let decoded = percent_decode_str(value).decode_utf8().map(String::from);
    decoded.map_err(|_| Error::invalid_input(format!("the value of {name} is not UTF-8 text")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_with_all_parts_is_split() {
        let url = StoreUrl("etcd://me:p@ss@a:1,[::1]:2/x/../y@z?ca=/a?b=c&&tls");
        assert_eq!((url.scheme(), url.credentials()), (Some("etcd"), Some("me:p@ss")));
        assert_eq!((url.hosts(), url.path()), ("a:1,[::1]:2", "x/../y@z"));
        assert!(url.parameters().eq([("ca", "/a?b=c"), ("tls", "")]));
    }

    #[test]
    fn file_path_loses_only_an_empty_host() {
        for (url, path) in
            [("fs:///a?x", "/a"), ("fs://a", "//a"), ("./a:b", "./a:b"), ("a?b:c", "a"), ("", "")]
        {
            assert_eq!(StoreUrl(url).file_path(), path);
        }
    }
}
