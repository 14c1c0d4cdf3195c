//! The request headers and query parameters that the server accepts. It rejects all others.
//!
//! To support another header, add it to a list here and read it in the operation in `operations`.
//! The server rejects unknown headers because ignoring one could do something other than the client
//! asked for, for example store an object without encryption.

use http::{HeaderMap, Method, header, request::Parts};
use s3s::{S3Result, s3_error};

use crate::{errors::not_implemented, query::Query};

/// Query parameters that an operation reads.
const QUERY_PARAMETERS: &[&str] = &[
    "attributes",
    "continuation-token",
    "delete",
    "delimiter",
    "encoding-type",
    "fetch-owner",
    "key-marker",
    "list-type",
    "location",
    "marker",
    "max-buckets",
    "max-keys",
    "max-parts",
    "max-uploads",
    "partNumber",
    "part-number-marker",
    "prefix",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
    "start-after",
    "tagging",
    "upload-id-marker",
    "uploadId",
    "uploads",
    "version-id-marker",
    "versionId",
    "versioning",
    "versions",
    // The name of the operation, which SDKs add. The other parts of the request also determine it.
    "x-id",
];

/// Headers that an operation or the authentication reads, without the prefix `x-amz-`.
///
/// Headers with the prefix `x-amz-meta-`, and headers without the prefix `x-amz-`, are always
/// accepted.
const READ: &[&str] = &[
    "checksum-algorithm",
    "checksum-crc32",
    "checksum-crc32c",
    "checksum-crc64nvme",
    "checksum-mode",
    "checksum-sha1",
    "checksum-sha256",
    "checksum-type",
    "content-sha256",
    "copy-source",
    "copy-source-if-match",
    "copy-source-if-modified-since",
    "copy-source-if-none-match",
    "copy-source-if-unmodified-since",
    "copy-source-range",
    "date",
    "decoded-content-length",
    "if-match-last-modified-time",
    "if-match-size",
    "max-parts",
    "metadata-directive",
    "mp-object-size",
    "object-attributes",
    "part-number-marker",
    "sdk-checksum-algorithm",
    "security-token",
    "trailer",
];

/// Headers that can be ignored because they do not change what a request does here.
const IGNORED: &[&str] = &[
    // The version of the S3 API. There is only one. The SDK for C++ always sends it.
    "api-version",
    // Allows deleting a locked object. No object of this server is locked.
    "bypass-governance-retention",
    // Requests the restore status of archived objects in a list. No object here is archived.
    "optional-object-attributes",
    // Names the account that pays for the request. Requests to this server are free.
    "request-payer",
    // Selects whether a copy has the tags of its source. No object here has tags.
    "tagging-directive",
    "user-agent",
];

/// Headers that are accepted only with these values, because they describe what the server does
/// anyway.
const ONLY_WITH_VALUES: &[(&str, &[&str])] = &[
    ("acl", &["private", "bucket-owner-full-control"]),
    ("bucket-object-lock-enabled", &["false", "False"]),
    ("object-lock-legal-hold", &["OFF"]),
    ("object-ownership", &["BucketOwnerEnforced"]),
    ("storage-class", &["STANDARD"]),
    ("tagging", &[""]),
];

/// Query parameters that only requests for a bucket have.
const BUCKET_PARAMETERS: &[&str] =
    &["delimiter", "encoding-type", "list-type", "marker", "max-keys", "start-after", "uploads", "versions"];

/// Rejects a request that this server does not support, before its body is read.
pub(crate) fn check_request(request: &Parts) -> S3Result<()> {
    let query = Query::parse(&request.uri)?;
    let reads_bucket = request.method == Method::GET && !has_key(request);
    check_query_parameters(&query, reads_bucket)?;
    check_amz_headers(&request.headers)?;
    check_path(request, &query)
}

/// Rejects requests whose path is too short for what they contain.
///
/// This happens if something between the client and the server has removed the bucket. Otherwise a
/// list of objects would be answered with a list of buckets, which clients read as an empty list.
fn check_path(request: &Parts, query: &Query) -> S3Result<()> {
    let path = request.uri.path().trim_start_matches('/');
    let is_for_bucket = query.iter().any(|(name, _)| BUCKET_PARAMETERS.contains(&name));
    let has_condition =
        [header::IF_MATCH, header::IF_NONE_MATCH].iter().any(|name| request.headers.contains_key(name));
    if path.is_empty() && is_for_bucket {
        Err(s3_error!(InvalidRequest, "the request is for a bucket, but names none; add it to the path"))
    } else if !has_key(request) && has_condition {
        Err(s3_error!(InvalidRequest, "the request is for an object, but its path is that of a bucket"))
    } else {
        Ok(())
    }
}

fn has_key(request: &Parts) -> bool {
    request.uri.path().trim_start_matches('/').split_once('/').is_some_and(|(_, key)| !key.is_empty())
}

fn check_query_parameters(query: &Query, reads_bucket: bool) -> S3Result<()> {
    let is_accepted = |name: &str| QUERY_PARAMETERS.contains(&name) || (reads_bucket && name == "acl");
    match query.iter().find(|(name, _)| !is_accepted(name)) {
        None => Ok(()),
        Some((name, _)) => {
            let shortened: String = name.chars().take(64).collect();
            Err(not_implemented(format_args!("the query parameter {shortened:?}")))
        }
    }
}

fn check_amz_headers(headers: &HeaderMap) -> S3Result<()> {
    for (name, value) in headers {
        let Some(suffix) = name.as_str().strip_prefix("x-amz-") else { continue };
        let has_accepted_value = || {
            let entry = ONLY_WITH_VALUES.iter().find(|(header, _)| *header == suffix);
            entry.is_some_and(|(_, values)| values.iter().any(|accepted| value == accepted))
        };
        let is_accepted = suffix.starts_with("meta-") || READ.contains(&suffix) || IGNORED.contains(&suffix);
        if !is_accepted && !has_accepted_value() {
            return Err(not_implemented(format_args!("the header {:?} with this value", name.as_str())));
        }
    }
    Ok(())
}

/// The id of the only version of an object. S3 uses it in buckets without versioning.
pub(crate) const VERSION_ID: &str = "null";

/// Rejects requests for another version than the current one.
pub(crate) fn check_version_id(id: Option<&str>) -> S3Result<()> {
    match id {
        None | Some(VERSION_ID) => Ok(()),
        Some(_) => Err(not_implemented("a version id")),
    }
}

#[cfg(test)]
mod tests {
    use http::{HeaderName, HeaderValue};

    use super::*;

    #[test]
    fn query_parameters_unknown_are_rejected() {
        for (path, is_accepted) in [
            ("/b/k", true),
            ("/b?list-type=2&prefix=a&delimiter=%2F", true),
            ("/b?acl", false),
            ("/b/k?append", false),
            ("/b?", true),
        ] {
            let query = Query::parse(&path.parse().unwrap()).unwrap();
            assert_eq!(check_query_parameters(&query, false).is_ok(), is_accepted, "{path}");
        }
    }

    #[test]
    fn amz_headers_unknown_are_rejected() {
        for (name, value, is_accepted) in [
            ("x-amz-meta-anything", "x", true),
            ("x-amz-date", "x", true),
            ("x-amz-acl", "private", true),
            ("x-amz-acl", "public-read", false),
            ("x-amz-server-side-encryption", "AES256", false),
            ("x-amz-expected-bucket-owner", "1", false),
            ("x-amz-api-version", "2006-03-01", true),
            ("x-amz-tagging", "", true),
            ("x-amz-tagging", "a=b", false),
            ("host", "x", true),
        ] {
            let headers =
                HeaderMap::from_iter([(HeaderName::from_static(name), HeaderValue::from_static(value))]);
            assert_eq!(check_amz_headers(&headers).is_ok(), is_accepted, "{name}: {value}");
        }
    }
}
