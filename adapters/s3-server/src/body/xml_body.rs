//! Limits XML request bodies, and verifies their checksums, which `s3s` does not compare.

use futures_util::StreamExt;
use http::{Method, header};
use s3s::{HttpRequest, S3Error, S3Result, dto::StreamingBlob, s3_error};

use super::{
    checksums::ChecksumVerifier,
    request_body::Transfer,
    verified_body::{self, BodyRejected, BodyStatus},
};
use crate::query::Query;

/// The largest XML document in a request, in bytes.
pub(crate) const MAX_XML_BYTES: u64 = 4 << 20;

/// The largest number of start and end tags in a document. It is enough for 10,000 parts with three
/// checksums each. `<Part/>` has 7 bytes in a request, but needs 200 in memory.
const MAX_TAGS: usize = 120_002;

/// Lets the body of a request fail when it exceeds a limit, if it is an XML document.
pub(crate) fn limit(request: HttpRequest, transfer: &Transfer) -> HttpRequest {
    let key = request.uri().path().splitn(3, '/').nth(2).unwrap_or_default();
    if !(request.method() == Method::POST || request.method() == Method::PUT && key.is_empty()) {
        return request;
    }
    let (transfer, mut bytes, mut tags) = (transfer.clone(), 0, 0);
    let check = move |chunk: Result<bytes::Bytes, s3s::StdError>| {
        let chunk = chunk?;
        bytes += chunk.len() as u64;
        tags += chunk.iter().filter(|byte| **byte == b'<').count();
        if bytes > MAX_XML_BYTES || tags > MAX_TAGS {
            transfer.set_abort_reason(too_large());
            return Err(s3s::StdError::from(BodyRejected));
        }
        Ok(http_body::Frame::data(chunk))
    };
    request.map(|body| {
        s3s::Body::http_body_unsync(http_body_util::StreamBody::new(StreamingBlob::from(body).map(check)))
    })
}

/// Adds verification to the body of a `POST` request, if its headers contain a checksum.
///
/// Returns a status if the body is verified. After the request, the status contains the error if
/// the checksum was wrong.
pub(crate) fn verify(
    request: HttpRequest,
    transfer: &Transfer,
) -> S3Result<(HttpRequest, Option<BodyStatus>)> {
    let headers = request.headers();
    if request.method() != Method::POST {
        return Ok((request, None));
    }
    let length = headers.get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    if length.is_some_and(|bytes: i64| bytes > MAX_XML_BYTES as i64) {
        return Err(too_large());
    }
    let checksums = ChecksumVerifier::from_headers(headers, transfer.clone())?;
    let has_md5 = headers.contains_key("content-md5");
    if !checksums.has_checksum() && !has_md5 {
        return Ok((request, None));
    }
    // The checksum headers of `CompleteMultipartUpload` are those of the object, not of the XML
    // document.
    let is_completion = Query::parse(request.uri())?.get("uploadId").is_some();
    if is_completion && !has_md5 {
        return Ok((request, None));
    }
    let checksums = if is_completion { ChecksumVerifier::from_md5_header(headers)? } else { checksums };
    let status = BodyStatus::default();
    let (parts, body) = request.into_parts();
    let blob = StreamingBlob::from(body);
    let size = verified_body::checked_size(&blob, length, MAX_XML_BYTES)?;
    let chunks = verified_body::with_exact_size(blob, size, transfer.clone());
    let chunks = verified_body::with_checksums(chunks, checksums, status.clone());
    let frames = chunks.map(|chunk| match chunk {
        Ok(bytes) => Ok(http_body::Frame::data(bytes)),
        Err(error) => Err(s3s::StdError::from(error)),
    });
    let body = s3s::Body::http_body_unsync(http_body_util::StreamBody::new(frames));
    Ok((HttpRequest::from_parts(parts, body), Some(status)))
}

fn too_large() -> S3Error {
    s3_error!(
        MaxMessageLengthExceeded,
        "the XML document is over the limit of {MAX_XML_BYTES} bytes or {MAX_TAGS} tags; send smaller requests"
    )
}
