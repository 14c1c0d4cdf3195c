//! Buckets in the host of a request, as in `http://BUCKET.s3.example.com/KEY`.

use std::net::IpAddr;

use s3s::{S3Result, s3_error};

/// The name under which clients reach a server on the same machine. Its subdomains, too, always
/// belong to this machine.
const LOCALHOST: &str = "localhost";

/// The host names of the server, in lower case.
#[derive(Clone, Debug)]
pub(crate) struct HostNames(Vec<String>);

impl HostNames {
    pub(crate) fn new(names: &[String]) -> Self {
        let names = names.iter().map(|name| name.to_ascii_lowercase());
        Self(names.chain([LOCALHOST.to_owned()]).collect())
    }

    /// Returns whether a server can have this name.
    pub(crate) fn is_valid(name: &str) -> bool {
        let is_label = |label: &str| {
            !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        };
        name.split('.').all(is_label) && name.parse::<IpAddr>().is_err()
    }

    /// Returns the bucket in `host`, or `None` if the path contains it.
    ///
    /// # Errors
    /// Returns `InvalidRequest` for an unknown host with several labels. The first ones could be a
    /// bucket. If the server guessed wrong, it would take the objects of this bucket for buckets.
    /// It would delete a bucket instead of an object, and show an empty list instead of objects.
    pub(crate) fn bucket(&self, host: &str) -> S3Result<Option<String>> {
        let name = match host.rsplit_once(':') {
            Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
            _ => host,
        };
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        if !name.contains('.') || name.parse::<IpAddr>().is_ok() || name.starts_with('[') {
            return Ok(None);
        }
        let mut bucket = None;
        for own_name in &self.0 {
            let Some(prefix) = name.strip_suffix(own_name.as_str()) else { continue };
            match prefix.strip_suffix('.') {
                None if prefix.is_empty() => return Ok(None),
                // The longest own name leaves the shortest bucket.
                Some(prefix) if bucket.is_none_or(|bucket: &str| prefix.len() < bucket.len()) => {
                    bucket = Some(prefix);
                }
                _ => {}
            }
        }
        match bucket {
            // For example `s3.localhost`, whose first label is too short for a bucket.
            Some(bucket) => Ok(Some(bucket.to_owned()).filter(|bucket| s3s::path::check_bucket_name(bucket))),
            None => Err(s3_error!(
                InvalidRequest,
                "the host {name:?} is unknown, and its first part could be a bucket; start the server with \
                 --domain and its own host name, or use its IP address"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_is_found_in_known_hosts_only() {
        let names = HostNames::new(&["S3.example.com".into(), "example.com".into()]);
        for (host, expected) in [
            ("127.0.0.1:9000", Ok(None)),
            ("[::1]:9000", Ok(None)),
            ("[::1]", Ok(None)),
            ("leasehold:9000", Ok(None)),
            ("localhost", Ok(None)),
            ("photos.localhost:9000", Ok(Some("photos"))),
            ("s3.localhost", Ok(None)),
            ("s3.example.com", Ok(None)),
            ("Photos.s3.Example.com.:80", Ok(Some("photos"))),
            ("my.photos.s3.example.com", Ok(Some("my.photos"))),
            ("photos.example.com", Ok(Some("photos"))),
            ("photos.notexample.com", Err(())),
            ("nas.local", Err(())),
        ] {
            let bucket = names.bucket(host).map_err(|_| ());
            assert_eq!(bucket, expected.map(|bucket| bucket.map(str::to_owned)), "{host}");
        }
    }

    #[test]
    fn host_name_with_port_or_scheme_is_invalid() {
        for (name, is_valid) in [
            ("s3.example.com", true),
            ("nas", true),
            ("nas:80", false),
            ("http://nas", false),
            ("10.0.0.1", false),
        ] {
            assert_eq!(HostNames::is_valid(name), is_valid, "{name}");
        }
    }
}
