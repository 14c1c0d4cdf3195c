//! The rules of Cloudflare R2.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use http::header::{ACCEPT_ENCODING, CONTENT_LENGTH, IF_MATCH};
use http::{HeaderValue, Method, Response, StatusCode, request::Parts};
use parking_lot::Mutex;

use super::{KeyWrites, parameter, transcoding};
use crate::error_response::ErrorResponse;
use crate::relay_body::RelayBody;

pub(super) fn admit(
    head: &mut Parts,
    write: Option<&KeyWrites>,
    second: Duration,
    uploads: &Uploads,
    is_overloaded: bool,
) -> Result<(), ErrorResponse> {
    // One write per second and key, and status 429 for the others:
    // https://developers.cloudflare.com/r2/platform/limits
    if write.is_some_and(|write| write.has_other_within(second)) {
        return Err(ErrorResponse::too_many_requests());
    }
    // https://developers.cloudflare.com/r2/api/error-codes
    if is_overloaded {
        return Err(ErrorResponse::unavailable());
    }
    // Cloudflare replaces this header before R2 verifies the signature:
    // https://github.com/wojtekmach/req/pull/546
    if let Some(accepted) = head.headers.get_mut(ACCEPT_ENCODING) {
        *accepted = HeaderValue::from_static("gzip");
    }
    // R2 has no conditional delete. Its simulator ignores the header, so no client may send it.
    if head.method == Method::DELETE && head.headers.contains_key(IF_MATCH) {
        return Err(ErrorResponse::new(501, "NotImplemented", "A delete has no preconditions."));
    }
    uploads.admit(head)
}

pub(super) fn respond(
    request: &Parts,
    mut response: Response<RelayBody>,
    uploads: &Uploads,
) -> Response<RelayBody> {
    // A failed precondition aborts the upload:
    // https://developers.cloudflare.com/r2/api/s3/conditional-operations
    if response.status() == StatusCode::PRECONDITION_FAILED
        && let Some(id) = parameter(request, "uploadId")
    {
        uploads.0.lock().entry(id.to_owned()).or_default().is_aborted = true;
    }
    // https://developers.cloudflare.com/speed/optimization/content/compression and
    // https://github.com/rclone/rclone/issues/8137
    transcoding::decompress(request, &mut response, &["gzip", "br"]);
    transcoding::compress(request, &mut response);
    response
}

/// The multipart uploads, by their ids.
#[derive(Debug, Default)]
pub(super) struct Uploads(Mutex<HashMap<String, Upload>>);

#[derive(Debug, Default)]
struct Upload {
    /// The size of each part, by its number.
    sizes: BTreeMap<u64, u64>,
    is_aborted: bool,
}

impl Uploads {
    /// Checks a request for an upload, and records the size of a part.
    fn admit(&self, head: &Parts) -> Result<(), ErrorResponse> {
        let Some(id) = parameter(head, "uploadId") else { return Ok(()) };
        let mut uploads = self.0.lock();
        let Upload { sizes, is_aborted } = uploads.entry(id.to_owned()).or_default();
        if *is_aborted && head.method != Method::DELETE {
            return Err(ErrorResponse::no_such_upload());
        }
        let number = parameter(head, "partNumber").and_then(|number| number.parse::<u64>().ok());
        let size = head.headers.get(CONTENT_LENGTH).and_then(|size| size.to_str().ok()?.parse::<u64>().ok());
        sizes.extend(number.zip(size));
        // All parts have one size, and the last one may be smaller:
        // https://developers.cloudflare.com/r2/objects/multipart-objects
        let mut sizes = sizes.values();
        if head.method == Method::POST
            && let (Some(first), Some(last)) = (sizes.next(), sizes.next_back())
            && (last > first || sizes.any(|size| size != first))
        {
            return Err(ErrorResponse::new(400, "InvalidPart", "The parts differ in size."));
        }
        Ok(())
    }
}
