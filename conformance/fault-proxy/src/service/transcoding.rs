//! Compression and decompression of values while they are sent. Only the headers are changed.

use http::header::{
    ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, ETAG, TRANSFER_ENCODING,
};
use http::{HeaderValue, Method, Response, StatusCode, request::Parts};

use crate::relay_body::RelayBody;

/// Decompresses a value that is stored with one of `encodings`, unless the request accepts it.
pub(super) fn decompress(request: &Parts, response: &mut Response<RelayBody>, encodings: &[&str]) {
    let stored = response.headers().get(CONTENT_ENCODING).and_then(|value| value.to_str().ok());
    if response.status().is_success()
        && stored.is_some_and(|stored| encodings.contains(&stored) && !accepts(request, stored))
    {
        response.headers_mut().remove(CONTENT_ENCODING);
        mark_as_changed(request, response);
    }
}

/// Compresses a text without an encoding, if the request accepts gzip.
pub(super) fn compress(request: &Parts, response: &mut Response<RelayBody>) {
    let content_type = response.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    if response.status() == StatusCode::OK
        && content_type.is_some_and(|name| name.starts_with("text/") || name == "application/json")
        && !response.headers().contains_key(CONTENT_ENCODING)
        && accepts(request, "gzip")
    {
        response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        mark_as_changed(request, response);
    }
}

fn accepts(request: &Parts, encoding: &str) -> bool {
    let accepted = request.headers.get(ACCEPT_ENCODING).and_then(|value| value.to_str().ok());
    accepted.unwrap_or_default().split(',').any(|name| name.trim() == encoding)
}

/// Removes the length, and makes the ETag weak.
fn mark_as_changed(request: &Parts, response: &mut Response<RelayBody>) {
    let headers = response.headers_mut();
    headers.remove(CONTENT_LENGTH);
    if request.method == Method::GET {
        headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
    if let Some(etag) = headers.get_mut(ETAG) {
        let weak = [b"W/", etag.as_bytes()].concat();
        *etag = HeaderValue::from_bytes(&weak).expect("both parts are valid in a header");
    }
}
