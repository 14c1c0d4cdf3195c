//! Conversion between the headers that describe an object and the attributes of a value.

use std::time::SystemTime;

use http::{HeaderMap, HeaderName, HeaderValue, header};
use leasehold_core::{Attributes, Metadata};
use s3s::{
    S3Error, S3Result,
    dto::{LastModified, Timestamp},
    s3_error,
};

use crate::body::{
    aws_chunked,
    checksums::{self, Algorithm},
};

/// The prefix of headers with user-defined metadata.
const USER_METADATA: &str = "x-amz-meta-";

/// The prefix of attributes that the server sets itself. Clients do not see them.
///
/// They have no format number. Another format needs another name.
const INTERNAL: &str = "s3.";

/// The attribute with the checksum of the object: the algorithm, a colon, and the value in base64.
const CHECKSUM: &str = "s3.checksum";

/// The attribute with the MD5 hash of the object in base64.
const MD5: &str = "s3.md5";

/// The header with this hash. rclone reads it if an `ETag` is no MD5 hash, and writes it itself for
/// multipart uploads.
const MD5_HEADER: HeaderName = HeaderName::from_static("x-amz-meta-md5chksum");

/// The attribute with what Leasehold's own S3 client stores about its writes. Some stores reserve
/// the name that the client uses.
const WRITES: &str = "s3.writes";

/// The header with the same.
const WRITES_HEADER: HeaderName = HeaderName::from_static("x-amz-meta-leasehold-writes");

/// The attribute with the id of the multipart upload that created the object.
const UPLOAD_ID: &str = "s3.upload";

/// The `Content-Type` of objects that were stored without one.
const DEFAULT_CONTENT_TYPE: HeaderValue = HeaderValue::from_static("binary/octet-stream");

/// Returns the attributes for the headers of a request.
///
/// `max_bytes` is the size of the largest set that the store accepts. If it is `None`, the store
/// does not support attributes. `Content-Type` is then ignored, because every client sends it, and
/// other metadata is an error.
///
/// # Errors
/// - `MetadataTooLarge` if the store does not accept a set of this size
/// - `InvalidArgument` if a name or a value is invalid
/// - `NotImplemented` if the store does not support attributes
pub(crate) fn attributes(headers: &HeaderMap, max_bytes: Option<usize>) -> S3Result<Attributes> {
    let mut attributes = Attributes::new();
    for name in Attributes::STANDARD {
        let value = standard_value(headers, name)?;
        if value.is_empty() {
            continue;
        }
        match max_bytes {
            Some(max_bytes) => insert(&mut attributes, name, &value, max_bytes)?,
            None if name == "content-type" => {}
            None => return Err(unsupported(name)),
        }
    }
    for (header, value) in headers {
        let Some(name) = header.as_str().strip_prefix(USER_METADATA) else { continue };
        let Some(max_bytes) = max_bytes else { return Err(unsupported(header.as_str())) };
        if header == WRITES_HEADER {
            insert(&mut attributes, WRITES, ascii_value(header.as_str(), value)?, max_bytes)?;
            continue;
        }
        if Attributes::STANDARD.contains(&name) || name.starts_with(INTERNAL) {
            return Err(s3_error!(
                InvalidArgument,
                "the metadata name {name:?} is reserved; choose another name"
            ));
        }
        if attributes.get(name).is_some() {
            return Err(s3_error!(InvalidArgument, "the metadata name {name:?} occurs twice"));
        }
        insert(&mut attributes, name, ascii_value(header.as_str(), value)?, max_bytes)?;
    }
    Ok(attributes)
}

/// Returns the value of a standard header. It is empty if the header is missing.
fn standard_value(headers: &HeaderMap, name: &'static str) -> S3Result<String> {
    if name == "content-encoding" {
        // Clients may send `aws-chunked` and the encodings of the object in separate headers.
        let lines = headers.get_all(name).iter().map(|line| ascii_value(name, line));
        let encodings = lines.collect::<S3Result<Vec<_>>>()?.join(", ");
        return Ok(aws_chunked::without_encoding_name(&encodings));
    }
    headers.get(name).map_or(Ok(String::new()), |value| ascii_value(name, value).map(str::to_owned))
}

/// Rejects metadata with the word `=?=` among words of RFC 2047, on which `s3s` 0.14 panics.
pub(crate) fn check_encoded_words(headers: &HeaderMap) -> S3Result<()> {
    for (name, value) in headers.iter().filter(|(name, _)| name.as_str().starts_with(USER_METADATA)) {
        let value = str::from_utf8(value.as_bytes()).unwrap_or_default().trim();
        if value.starts_with("=?") && value.ends_with("?=") && value.split_whitespace().any(|it| it == "=?=")
        {
            return Err(s3_error!(
                InvalidArgument,
                "the header {name:?} is malformed; encode it as in RFC 2047"
            ));
        }
    }
    Ok(())
}

fn unsupported(name: &str) -> S3Error {
    s3_error!(
        NotImplemented,
        "the store behind this server does not support metadata; omit the header {name:?}"
    )
}

fn insert(attributes: &mut Attributes, name: &str, value: &str, max_bytes: usize) -> S3Result<()> {
    let bytes = attributes.bytes() + name.len() + value.len();
    if bytes > max_bytes {
        return Err(s3_error!(
            MetadataTooLarge,
            "metadata of {bytes} bytes is over the limit of {max_bytes} bytes"
        ));
    }
    attributes.insert(name, value).map_err(|error| s3_error!(InvalidArgument, "{}", error.message()))
}

fn ascii_value<'a>(name: &str, value: &'a HeaderValue) -> S3Result<&'a str> {
    value.to_str().map(|value| value.trim_matches([' ', '\t'])).map_err(|_| {
        s3_error!(InvalidArgument, "the header {name:?} is not ASCII; encode its value as in RFC 2047")
    })
}

/// The largest size of the attributes that the server adds to the object of a multipart upload, in
/// bytes.
///
/// These are the id of the upload, and a SHA-256 checksum of 10,000 parts.
pub(crate) const MAX_UPLOAD_ATTRIBUTES_BYTES: usize =
    UPLOAD_ID.len() + 32 + CHECKSUM.len() + "sha256:".len() + 44 + "-10000".len();

/// Removes attributes of the server until the store accepts the set.
///
/// They are optional, so an object is not rejected because its metadata leaves no space for them.
/// The metadata of the client is never removed.
pub(crate) fn within_limit(mut attributes: Attributes, max_bytes: usize) -> Attributes {
    for name in [MD5, CHECKSUM, UPLOAD_ID] {
        if attributes.bytes() > max_bytes {
            attributes.remove(name);
        }
    }
    attributes
}

/// Adds the checksum of the object, unless this would exceed the size limit of attributes.
pub(crate) fn with_checksum(mut attributes: Attributes, algorithm: Algorithm, value: &str) -> Attributes {
    let _ = attributes.insert(CHECKSUM, &format!("{}:{value}", algorithm.name()));
    attributes
}

/// Returns the algorithm and the value of the checksum that is stored with an object.
pub(crate) fn checksum(attributes: &Attributes) -> Option<(Algorithm, &str)> {
    let (algorithm, value) = attributes.get(CHECKSUM)?.split_once(':')?;
    Some((Algorithm::parse(algorithm).ok()?, value))
}

/// Adds the MD5 hash of the object from a `Content-MD5` header, unless this would exceed the size
/// limit of attributes.
pub(crate) fn with_md5(mut attributes: Attributes, md5: &str) -> Attributes {
    let _ = attributes.insert(MD5, md5);
    attributes
}

/// Adds the hashes of `source` to the attributes of an object with the same content.
pub(crate) fn with_hashes_of(mut attributes: Attributes, source: &Attributes) -> Attributes {
    let source = for_copy(source.clone());
    for name in [CHECKSUM, MD5] {
        if let Some(value) = source.get(name) {
            let _ = attributes.insert(name, value);
        }
    }
    attributes
}

/// Adds the id of the multipart upload that creates the object, unless it exceeds the size limit.
pub(crate) fn with_upload_id(mut attributes: Attributes, id: &str) -> Attributes {
    let _ = attributes.insert(UPLOAD_ID, id);
    attributes
}

/// Returns the id of the multipart upload that created the object, if one did.
pub(crate) fn upload_id(attributes: &Attributes) -> Option<&str> {
    attributes.get(UPLOAD_ID)
}

/// Returns the attributes for a copy of an object. A copy has no parts.
pub(crate) fn for_copy(mut attributes: Attributes) -> Attributes {
    attributes.remove(UPLOAD_ID);
    if checksum(&attributes).is_some_and(|(_, value)| checksums::is_composite(value)) {
        attributes.remove(CHECKSUM);
    }
    attributes
}

/// Returns the response headers for the attributes of an object.
pub(crate) fn headers(attributes: &Attributes) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(attributes.len() + 1);
    headers.insert(header::CONTENT_TYPE, DEFAULT_CONTENT_TYPE);
    if let Some(md5) = attributes.get(MD5).and_then(|md5| HeaderValue::from_str(md5).ok()) {
        headers.insert(MD5_HEADER, md5);
    }
    if let Some(writes) = attributes.get(WRITES).and_then(|writes| HeaderValue::from_str(writes).ok()) {
        headers.insert(WRITES_HEADER, writes);
    }
    for (name, value) in attributes.iter().filter(|(name, _)| !name.starts_with(INTERNAL)) {
        let header = if Attributes::STANDARD.contains(&name) {
            HeaderName::try_from(name)
        } else {
            HeaderName::try_from(format!("{USER_METADATA}{name}"))
        };
        if let (Ok(header), Ok(value)) = (header, HeaderValue::from_str(value)) {
            headers.insert(header, value);
        }
    }
    headers
}

/// Returns when an object was last modified.
///
/// Clients require a time. If the store does not provide one, this returns 1970-01-01.
pub(crate) fn last_modified(metadata: &Metadata) -> LastModified {
    Timestamp::from(metadata.modified.unwrap_or(SystemTime::UNIX_EPOCH))
}

#[cfg(test)]
mod tests {
    use leasehold_core::Environment;

    use super::*;

    const MAX_BYTES: Option<usize> = Some(Attributes::MAX_BYTES);

    fn header_map(headers: &[(&'static str, &str)]) -> HeaderMap {
        headers.iter().map(|&(name, value)| (HeaderName::from_static(name), value.parse().unwrap())).collect()
    }

    #[test]
    fn headers_survive_conversion_to_attributes() {
        let request = header_map(&[
            ("content-type", "text/plain"),
            ("cache-control", "no-store"),
            ("x-amz-meta-colour", " blue "),
            ("x-amz-meta-leasehold-writes", "0a"),
            ("x-amz-meta-encoded", "=?UTF-8?B?w6k=?="),
            ("host", "x"),
        ]);
        let attributes = attributes(&request, MAX_BYTES).unwrap();
        let response = headers(&with_checksum(attributes, Algorithm::Crc32, "AAAAAA=="));
        assert_eq!(response["content-type"], "text/plain");
        assert_eq!(response["x-amz-meta-colour"], "blue");
        assert_eq!(response["x-amz-meta-encoded"], "=?UTF-8?B?w6k=?=");
        assert_eq!(response["x-amz-meta-leasehold-writes"], "0a");
        assert_eq!(response.len(), 5, "{response:?}");
    }

    #[test]
    fn content_encoding_aws_chunked_is_not_stored() {
        for (sent, stored) in [
            (&["aws-chunked"][..], None),
            (&["aws-chunked, gzip"], Some("gzip")),
            (&["aws-chunked", "br,gzip"], Some("br, gzip")),
            (&["br,gzip"], Some("br,gzip")),
            (&["br", "gzip"], Some("br, gzip")),
        ] {
            let lines = sent.iter().map(|line| (header::CONTENT_ENCODING, HeaderValue::from_static(line)));
            let attributes = attributes(&lines.collect(), MAX_BYTES).unwrap();
            assert_eq!(attributes.get("content-encoding"), stored, "{sent:?}");
        }
    }

    #[test]
    fn attributes_over_limit_of_store_are_rejected() {
        let headers = header_map(&[("x-amz-meta-a", "12345"), ("x-amz-meta-b", "12345")]);
        let error = attributes(&headers, Some(11)).unwrap_err();
        assert_eq!(error.code().as_str(), "MetadataTooLarge");
        let accepted = attributes(&headers, Some(12)).unwrap();
        let full = with_upload_id(with_checksum(accepted.clone(), Algorithm::Crc32, "AAAAAA=="), "0a");
        assert_eq!(within_limit(full.clone(), full.bytes()), full);
        let without_checksum = with_upload_id(accepted.clone(), "0a");
        assert_eq!(within_limit(full.clone(), full.bytes() - 1), without_checksum);
        assert_eq!(within_limit(full, 12), accepted);
    }

    #[test]
    fn upload_attributes_fit_into_their_reserve() {
        let id = Environment::default().random_id();
        let checksum = format!("{}-10000", "A".repeat(44));
        let attributes = with_upload_id(with_checksum(Attributes::new(), Algorithm::Sha256, &checksum), &id);
        assert_eq!(attributes.bytes(), MAX_UPLOAD_ATTRIBUTES_BYTES);
    }

    #[test]
    fn attributes_invalid_metadata_is_rejected() {
        let long = "x".repeat(2_048);
        for (name, value, code) in [
            ("x-amz-meta-content-type", "x", "InvalidArgument"),
            ("x-amz-meta-s3.checksum", "x", "InvalidArgument"),
            ("x-amz-meta-1st", "x", "InvalidArgument"),
            ("x-amz-meta-a", &long, "MetadataTooLarge"),
        ] {
            let error = attributes(&header_map(&[(name, value)]), MAX_BYTES).unwrap_err();
            assert_eq!(error.code().as_str(), code, "{name}");
        }
    }

    #[test]
    fn attributes_unsupported_by_store_are_rejected() {
        assert!(attributes(&header_map(&[("content-type", "text/plain")]), None).unwrap().is_empty());
        for name in ["x-amz-meta-a", "cache-control"] {
            let error = attributes(&header_map(&[(name, "x")]), None).unwrap_err();
            assert_eq!(error.code().as_str(), "NotImplemented");
        }
    }

    #[test]
    fn internal_attributes_match_the_sample() {
        let attributes = with_upload_id(with_checksum(Attributes::new(), Algorithm::Crc32, "AAAAAA=="), "0a");
        let attributes = with_md5(attributes, "AAAAAAAAAAAAAAAAAAAAAA==");
        let sample =
            [("s3.checksum", "crc32:AAAAAA=="), ("s3.md5", "AAAAAAAAAAAAAAAAAAAAAA=="), ("s3.upload", "0a")];
        assert_eq!(attributes.iter().collect::<Vec<_>>(), sample);
        assert_eq!(checksum(&attributes), Some((Algorithm::Crc32, "AAAAAA==")));
        assert_eq!(upload_id(&attributes), Some("0a"));
    }
}
