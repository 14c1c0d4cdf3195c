//! The endpoint of a bucket, and the target of each request to it.

use std::fmt::{self, Write};

use bytes::Bytes;
use http::{
    HeaderValue, Uri,
    uri::{Authority, PathAndQuery, Scheme},
};
use leasehold_core::{Error, MAX_KEY_BYTES, Result};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// The characters that are percent-encoded in a query: all but the unreserved ones of RFC 3986, as
/// signatures require.
const QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const PATH: &AsciiSet = &QUERY.remove(b'/');

/// The place of the bucket's name in a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AddressingStyle {
    /// In the host name: `https://photos.s3.eu-west-1.amazonaws.com/KEY`.
    VirtualHosted,
    /// In the path: `https://s3.example.com/photos/KEY`.
    Path,
    /// Nowhere. The endpoint serves only this bucket.
    BucketEndpoint,
}

/// A bucket at an endpoint.
#[derive(Debug)]
pub(crate) struct Endpoint {
    /// The scheme and the authority of the server.
    pub(crate) server: Uri,
    /// The value of the `Host` header.
    pub(crate) host: HeaderValue,
    /// The path before the slash and the key.
    base_path: String,
    pub(crate) bucket: String,
    /// The URL that the caller chose. `None` for AWS.
    custom_url: Option<String>,
}

impl Endpoint {
    /// Creates the endpoint of `bucket` at `custom_url`, or at `aws_url` if that is `None`.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the name of the bucket or the
    /// URL is not valid. The error does not repeat the URL, which may contain a password.
    pub(crate) fn new(
        bucket: &str,
        aws_url: &str,
        custom_url: Option<&str>,
        addressing_style: AddressingStyle,
    ) -> Result<Self> {
        check_bucket_name(bucket)?;
        // They need other credentials and another endpoint, and their lists have no order.
        let is_directory_bucket = bucket.ends_with("--x-s3") || bucket.ends_with("--xa-s3");
        if is_directory_bucket && custom_url.is_none_or(|url| url.contains("s3express")) {
            return Err(Error::invalid_input(format!(
                "{bucket:?} is a directory bucket, which is not supported; use a general purpose bucket"
            )));
        }
        let invalid = |problem: &str| {
            Error::invalid_input(format!(
                "the endpoint {problem}; it is written like \"http://127.0.0.1:9000\" or \"https://s3.example.com\""
            ))
        };
        let uri: Uri = custom_url.unwrap_or(aws_url).parse().map_err(|_| invalid("is not a URL"))?;
        let parts = uri.into_parts();
        let (Some(scheme), Some(authority)) = (parts.scheme, parts.authority) else {
            return Err(invalid("has no scheme or no host"));
        };
        if !["http", "https"].contains(&scheme.as_str()) {
            return Err(invalid("is neither http nor https"));
        }
        // A slash in a secret ends the authority, and the text before it is no port.
        let has_bad_port = authority.host() != authority.as_str() && authority.port().is_none();
        if authority.as_str().contains('@') || has_bad_port && custom_url.is_some_and(|url| url.contains('@'))
        {
            return Err(invalid("holds credentials, which belong into the environment or a profile"));
        }
        if parts.path_and_query.as_ref().and_then(PathAndQuery::query).is_some() {
            return Err(invalid("has a query"));
        }
        let path = parts.path_and_query.as_ref().map_or("", PathAndQuery::path).trim_end_matches('/');
        let default_port = if scheme.as_str() == "https" { ":443" } else { ":80" };
        let host = authority.as_str().strip_suffix(default_port).unwrap_or(authority.as_str());
        let (host, base_path) = match addressing_style {
            AddressingStyle::VirtualHosted => (format!("{bucket}.{host}"), path.to_owned()),
            AddressingStyle::Path => (host.to_owned(), format!("{path}/{bucket}")),
            AddressingStyle::BucketEndpoint => (host.to_owned(), path.to_owned()),
        };
        let authority: Authority =
            host.parse().map_err(|_| invalid("and the bucket do not form a valid host name"))?;
        let mut server = http::uri::Parts::default();
        server.scheme = Some(scheme);
        server.authority = Some(authority);
        server.path_and_query = Some(PathAndQuery::from_static("/"));
        Ok(Self {
            server: Uri::from_parts(server).map_err(|_| invalid("is not a URL"))?,
            host: HeaderValue::from_str(&host)
                .map_err(|_| invalid("has a host that is not valid in a header"))?,
            base_path,
            bucket: bucket.to_owned(),
            custom_url: custom_url.map(str::to_owned),
        })
    }

    /// Returns a text that identifies the bucket at its server.
    pub(crate) fn place(&self) -> String {
        format!("{} {} {}", self.server, self.base_path, self.bucket)
    }

    pub(crate) fn is_https(&self) -> bool {
        self.server.scheme() == Some(&Scheme::HTTPS)
    }

    /// Returns the target of a request for `key`, or for the bucket if that is `None`.
    ///
    /// `query` must be sorted by name. The key and the values of the query are percent-encoded.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the key is longer than S3
    /// accepts, or the target is too long for a URI.
    pub(crate) fn request_target(&self, key: Option<&str>, query: &[(&str, &str)]) -> Result<PathAndQuery> {
        if let Some(length) = key.map(str::len).filter(|length| *length > MAX_KEY_BYTES) {
            return Err(Error::invalid_input(format!(
                "with its prefixes the key has {length} bytes, but S3 accepts at most {MAX_KEY_BYTES}; use a shorter key"
            )));
        }
        let mut target = String::with_capacity(self.base_path.len() + key.map_or(1, str::len) + 16);
        target.push_str(&self.base_path);
        match key {
            Some(key) => {
                target.push('/');
                target.extend(utf8_percent_encode(key, PATH));
            }
            None if target.is_empty() => target.push('/'),
            None => {}
        }
        for (index, (name, value)) in query.iter().enumerate() {
            let separator = if index == 0 { '?' } else { '&' };
            let _ = write!(target, "{separator}{name}={}", utf8_percent_encode(value, QUERY));
        }
        PathAndQuery::from_maybe_shared(Bytes::from(target))
            .map_err(|source| Error::invalid_input("the request is too long for a URI").with_source(source))
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s3://{}", self.bucket)?;
        match &self.custom_url {
            Some(url) => write!(f, "?endpoint={url}"),
            None => Ok(()),
        }
    }
}

/// Rejects what no server accepts as the name of a bucket. Old buckets and other servers have names
/// that AWS does not accept any more.
fn check_bucket_name(bucket: &str) -> Result<()> {
    let is_valid = (3..=255).contains(&bucket.len())
        && bucket.starts_with(|first: char| first.is_ascii_alphanumeric())
        && bucket.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
    if is_valid {
        return Ok(());
    }
    let shown: String = bucket.chars().take(64).collect();
    Err(Error::invalid_input(format!(
        "{shown:?} is no bucket name; use 3 to 63 lower-case letters, digits, \"-\" and \".\""
    )))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn url_of(endpoint: &Endpoint, key: &str) -> String {
        let server = endpoint.server.to_string();
        format!("{}{}", server.trim_end_matches('/'), endpoint.request_target(Some(key), &[]).unwrap())
    }

    #[test]
    fn secret_with_a_slash_is_refused_and_not_repeated() {
        let new = |url| Endpoint::new("photos", "", Some(url), AddressingStyle::Path);
        assert!(!new("http://KEY:hunter/2@storage").unwrap_err().to_string().contains("hunter"));
        new("http://storage:9000/a@b").unwrap();
    }

    #[test]
    fn addressing_style_puts_bucket_into_host_or_path() {
        let aws = Endpoint::new(
            "photos",
            "https://s3.eu-west-1.amazonaws.com",
            None,
            AddressingStyle::VirtualHosted,
        )
        .unwrap();
        assert_eq!(url_of(&aws, "a b/é"), "https://photos.s3.eu-west-1.amazonaws.com/a%20b/%C3%A9");
        assert_eq!(aws.to_string(), "s3://photos");

        let url = Some("http://127.0.0.1:9000/");
        let local = Endpoint::new("photos", "", url, AddressingStyle::Path).unwrap();
        assert_eq!(url_of(&local, "a+b=c&d?e#f%"), "http://127.0.0.1:9000/photos/a%2Bb%3Dc%26d%3Fe%23f%25");
        let list = local.request_target(None, &[("list-type", "2"), ("prefix", "a/b c")]).unwrap();
        assert_eq!(list.path(), "/photos");
        assert_eq!(list.query(), Some("list-type=2&prefix=a%2Fb%20c"));

        let url = Some("https://s3.example.com:443/base");
        let with_path = Endpoint::new("photos", "", url, AddressingStyle::Path).unwrap();
        assert_eq!(with_path.host, "s3.example.com");
        assert_eq!(url_of(&with_path, "k"), "https://s3.example.com/base/photos/k");
    }

    #[test]
    fn invalid_endpoint_error_hides_credentials() {
        for url in ["", "127.0.0.1:9000", "ftp://host", "http://key:secret@host", "http://h/?a=b"] {
            let endpoint = Endpoint::new("photos", "", Some(url), AddressingStyle::Path);
            let error = endpoint.unwrap_err().to_string();
            assert!(error.contains("endpoint") && !error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn invalid_bucket_name_is_rejected() {
        for bucket in ["", "a", "a/b", "-ab", "a b", "é12", "logs--usw2-az1--x-s3"] {
            assert!(
                Endpoint::new(bucket, "https://s3.example", None, AddressingStyle::Path).is_err(),
                "{bucket}"
            );
        }
    }

    proptest! {
        #[test]
        fn request_target_encodes_key_and_query(key in ".{0,256}", value in ".*") {
            let endpoint = Endpoint::new("photos", "", Some("http://h:1/a/"), AddressingStyle::Path).unwrap();
            let target = endpoint.request_target(Some(&key), &[("name", &value), ("last", "")]).unwrap();
            prop_assert!(target.as_str().bytes().all(|byte| byte.is_ascii_graphic()));
            prop_assert_eq!(target.as_str().matches(['?', '#']).count(), 1);
        }
    }
}
