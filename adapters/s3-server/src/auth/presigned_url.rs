//! Presigned URLs, which contain a signature and some headers as query parameters.

use http::{HeaderMap, HeaderName, HeaderValue, request::Parts};
use s3s::{S3Result, s3_error};

use crate::query::Query;

/// Query parameters that belong to a signature.
const SIGNATURE_PARAMETERS: &[&str] = &[
    "AWSAccessKeyId",
    "Expires",
    "Signature",
    "X-Amz-Algorithm",
    "X-Amz-Content-Sha256",
    "X-Amz-Credential",
    "X-Amz-Date",
    "X-Amz-Expires",
    "X-Amz-Signature",
    "X-Amz-SignedHeaders",
];

/// Returns whether a query parameter of a presigned URL is a header.
fn is_header(name: &str) -> bool {
    let is_amz = name.get(..6).is_some_and(|prefix| prefix.eq_ignore_ascii_case("x-amz-"));
    (is_amz || ["content-md5", "content-type"].contains(&name)) && !SIGNATURE_PARAMETERS.contains(&name)
}

fn is_presigned(query: &Query) -> bool {
    query.get("X-Amz-Signature").is_some() || query.get("AWSAccessKeyId").is_some()
}

/// Returns the headers in the URL. If it is not presigned, there are none.
pub(super) fn headers(query: &Query) -> S3Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    if !is_presigned(query) {
        return Ok(headers);
    }
    for (name, value) in query.iter().filter(|(name, _)| is_header(name)) {
        let header = HeaderName::try_from(name).ok().zip(HeaderValue::try_from(value).ok());
        let (name, value) =
            header.ok_or_else(|| s3_error!(InvalidArgument, "the URL contains an invalid header"))?;
        headers.insert(name, value);
    }
    Ok(headers)
}

/// Adds headers that are not there yet.
pub(super) fn add_missing(headers: &mut HeaderMap, added: &HeaderMap) {
    for (name, value) in added {
        headers.entry(name).or_insert_with(|| value.clone());
    }
}

/// Removes the signature from the URL of a verified request, and makes `headers` normal headers.
///
/// Checksums are left out, as on S3: the SDKs compute them when they sign, from an empty body.
pub(super) fn convert(request: &mut Parts, query: &Query, mut headers: HeaderMap) -> S3Result<()> {
    if !is_presigned(query) {
        return Ok(());
    }
    let is_checksum = |name: &HeaderName| name.as_str().contains("checksum");
    for name in headers.keys().filter(|name| is_checksum(name)).cloned().collect::<Vec<_>>() {
        headers.remove(name);
    }
    add_missing(&mut request.headers, &headers);
    let query = query.encoded_and_sorted(|name| !is_header(name) && !SIGNATURE_PARAMETERS.contains(&name));
    let uri = format!("{}?{query}", request.uri.path());
    request.uri = uri.parse().map_err(|_| s3_error!(InvalidURI, "the URL is invalid"))?;
    Ok(())
}
