//! The rules of Google Cloud Storage, and the conversion of its XML API to that of S3.

use std::time::Duration;

use http::header::{ETAG, IF_MATCH, IF_NONE_MATCH};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, request::Parts};

use super::{KeyWrites, transcoding};
use crate::error_response::ErrorResponse;
use crate::relay_body::RelayBody;

pub(super) const IF_GENERATION_MATCH: &str = "x-goog-if-generation-match";

/// The prefix of metadata on the server, which reserves some names such as `expires`.
const SERVER_METADATA: &str = "x-amz-meta-g-";

pub(super) fn admit(
    head: &mut Parts,
    write: Option<&KeyWrites>,
    second: Duration,
    is_overloaded: bool,
) -> Result<(), ErrorResponse> {
    // One write per second and object: https://cloud.google.com/storage/quotas
    if write.is_some_and(|write| write.has_other_within(second)) {
        return Err(ErrorResponse::too_many_requests());
    }
    // https://cloud.google.com/storage/docs/retry-strategy
    if is_overloaded {
        return Err(ErrorResponse::unavailable());
    }
    // The ETag of the server is the generation. So it must be new for each write.
    if let Some(generation) = head.headers.remove(IF_GENERATION_MATCH) {
        let etag = HeaderValue::from_bytes(&[b"\"", generation.as_bytes(), b"\""].concat());
        match generation.as_bytes() {
            b"0" => head.headers.insert(IF_NONE_MATCH, HeaderValue::from_static("*")),
            _ => head.headers.insert(IF_MATCH, etag.expect("quotes are valid in a header")),
        };
    }
    rename(&mut head.headers, "x-goog-meta-", SERVER_METADATA);
    Ok(())
}

pub(super) fn respond(request: &Parts, mut response: Response<RelayBody>) -> Response<RelayBody> {
    if response.status() == StatusCode::NOT_FOUND && request.headers.contains_key(IF_GENERATION_MATCH) {
        return ErrorResponse::precondition_failed().response(request.uri.path()).map(RelayBody::buffered);
    }
    let headers = response.headers_mut();
    rename(headers, SERVER_METADATA, "x-goog-meta-");
    let generation = headers.get(ETAG).and_then(|etag| etag.to_str().ok()?.trim_matches('"').parse().ok());
    headers
        .extend(generation.map(|value: HeaderValue| (HeaderName::from_static("x-goog-generation"), value)));
    // https://cloud.google.com/storage/docs/transcoding
    transcoding::decompress(request, &mut response, &["gzip"]);
    response
}

/// Adds the generation to each entry of a list.
///
/// See <https://cloud.google.com/storage/docs/xml-api/get-bucket-list>.
pub(super) fn with_generations(page: String) -> String {
    let add = |entry: &str| {
        let etag = entry.split_once("<ETag>")?.1.split_once('<')?.0.replace("&quot;", "").replace('"', "");
        Some(entry.replace("</Key>", &format!("</Key><Generation>{etag}</Generation>")))
    };
    page.split_inclusive("</Contents>").map(|entry| add(entry).unwrap_or_else(|| entry.to_owned())).collect()
}

/// Replaces the prefix `from` in the names of headers with `to`.
fn rename(headers: &mut HeaderMap, from: &str, to: &str) {
    let renamed = headers.iter().map(|(name, value)| {
        let name = match name.as_str().strip_prefix(from) {
            Some(rest) => format!("{to}{rest}").parse().expect("both parts are valid in a name"),
            None => name.clone(),
        };
        (name, value.clone())
    });
    *headers = renamed.collect();
}
