//! Verifies presigned URLs of signature version 2, which older clients create by default.
//!
//! See <https://docs.aws.amazon.com/AmazonS3/latest/API/RESTAuthentication.html>.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use hmac::{Hmac, KeyInit, Mac};
use http::{HeaderMap, HeaderValue, Method};
use s3s::{S3Result, s3_error};
use sha1::Sha1;

use super::constant_time_eq;
use crate::query::Query;

/// The signed query parameters, in ascending order. The server accepts no others that select or
/// change an operation on one object.
const SIGNED_PARAMETERS: &[&str] = &[
    "delete",
    "location",
    "partNumber",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
    "tagging",
    "uploadId",
    "uploads",
    "versionId",
    "versioning",
    "versions",
];

/// The parts of a request that a signature of version 2 covers.
pub(super) struct SignedRequest<'r> {
    pub(super) method: &'r Method,
    /// With the headers that are in the URL.
    pub(super) headers: &'r HeaderMap,
    /// The bucket, if the host contains it.
    pub(super) host_bucket: Option<&'r str>,
    /// Percent-encoded.
    pub(super) path: &'r str,
    pub(super) query: &'r Query,
}

impl SignedRequest<'_> {
    /// Checks that the URL has not expired.
    pub(super) fn check_time(&self, now: SystemTime) -> S3Result<()> {
        let expires = self.query.get("Expires").and_then(|seconds| seconds.parse().ok());
        let expires = expires.and_then(|seconds| UNIX_EPOCH.checked_add(Duration::from_secs(seconds)));
        match expires {
            None => Err(s3_error!(AccessDenied, "the presigned URL is malformed: Expires is not a time")),
            Some(expires) if expires < now => Err(s3_error!(AccessDenied, "the presigned URL has expired")),
            Some(_) => Ok(()),
        }
    }

    /// Returns whether the signature in the URL is valid.
    pub(super) fn verify(&self, secret_key: &str) -> bool {
        let hmac =
            Hmac::<Sha1>::new_from_slice(secret_key.as_bytes()).expect("HMAC accepts keys of any length");
        let expected = STANDARD.encode(hmac.chain_update(self.string_to_sign()).finalize().into_bytes());
        let signature = self.query.get("Signature").unwrap_or_default();
        constant_time_eq(expected.as_bytes(), signature.as_bytes())
    }

    fn string_to_sign(&self) -> Vec<u8> {
        let header = |name| self.headers.get(name).map(HeaderValue::as_bytes).unwrap_or_default();
        let expires = self.query.get("Expires").unwrap_or_default();
        let mut text = [
            self.method.as_str().as_bytes(),
            header("content-md5"),
            header("content-type"),
            expires.as_bytes(),
            b"",
        ]
        .join(&b'\n');
        let mut names: Vec<_> = self.headers.keys().map(|name| name.as_str()).collect();
        names.retain(|name| name.starts_with("x-amz-"));
        names.sort_unstable();
        for name in names {
            let values = self.headers.get_all(name).iter().map(|value| value.as_bytes().trim_ascii());
            text.extend([name.as_bytes(), b":", &values.collect::<Vec<_>>().join(&b','), b"\n"].concat());
        }
        let bucket = self.host_bucket.map(|bucket| format!("/{bucket}")).unwrap_or_default();
        text.extend(format!("{bucket}{}", self.path).into_bytes());
        let parameters = SIGNED_PARAMETERS.iter().filter_map(|name| {
            let value = self.query.get(name)?;
            Some(if value.is_empty() { (*name).to_owned() } else { format!("{name}={value}") })
        });
        let parameters = parameters.collect::<Vec<_>>().join("&");
        if !parameters.is_empty() {
            text.extend(format!("?{parameters}").into_bytes());
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn string_to_sign_matches_the_example() {
        let mut headers = HeaderMap::new();
        headers.insert("content-type", HeaderValue::from_static("text/plain"));
        headers.insert("x-amz-meta-b", HeaderValue::from_static(" 2 "));
        headers.insert("x-amz-acl", HeaderValue::from_static("private"));
        let uri = "/k%20k?versions&x=1&uploadId=a%2Fb&Expires=7&Signature=s".parse().unwrap();
        let request = SignedRequest {
            method: &Method::PUT,
            headers: &headers,
            host_bucket: Some("photos"),
            path: "/k%20k",
            query: &Query::parse(&uri).unwrap(),
        };
        let expected = "PUT\n\ntext/plain\n7\nx-amz-acl:private\nx-amz-meta-b:2\n\
                        /photos/k%20k?uploadId=a/b&versions";
        assert_eq!(String::from_utf8(request.string_to_sign()).unwrap(), expected);
    }

    #[test]
    fn signature_of_the_documentation_is_valid() {
        let uri = "/photos/puppy.jpg?AWSAccessKeyId=AKIAIOSFODNN7EXAMPLE&\
                   Signature=NpgCjnDzrM%2BWFzoENXmpNDUsSn8%3D&Expires=1175139620";
        let uri = uri.parse().unwrap();
        let request = SignedRequest {
            method: &Method::GET,
            headers: &HeaderMap::new(),
            host_bucket: Some("johnsmith"),
            path: "/photos/puppy.jpg",
            query: &Query::parse(&uri).unwrap(),
        };
        assert!(request.verify("wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"));
        assert!(!request.verify("other"));
    }
}
