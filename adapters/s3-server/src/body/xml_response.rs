//! Corrects XML documents that `s3s` has written.

use bytes::Bytes;
use http::header;
use http_body_util::BodyExt as _;
use s3s::HttpResponse;

/// The start of an XML declaration.
const DECLARATION: &[u8] = b"<?xml";

/// The end of an error document.
const ERROR_END: &[u8] = b"</Error>";

/// An extension of responses whose `ETag` element must not have quotes.
///
/// S3 omits them in `GetObjectAttributes`, and only there.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UnquotedETag;

/// Adds the id of the request to error documents, and applies [`UnquotedETag`].
pub(crate) fn correct(response: HttpResponse, request_id: &str) -> HttpResponse {
    // Only responses that start early have this header.
    if response.headers().contains_key(header::TRANSFER_ENCODING) {
        return correct_early_response(response, request_id.to_owned());
    }
    let is_error = response.status().is_client_error() || response.status().is_server_error();
    let has_unquoted_etag = response.extensions().get::<UnquotedETag>().is_some();
    if !is_error && !has_unquoted_etag {
        return response;
    }
    response.map(|body| match body.bytes() {
        Some(document) if is_error => with_request_id(document, request_id).into(),
        Some(document) => without_etag_quotes(&document).into(),
        None => body,
    })
}

/// Removes the second XML declaration from the response of a slow completion or copy.
///
/// Such a response starts before the outcome is known. If the outcome is an error, `s3s` appends
/// the error document with another XML declaration, which is invalid XML.
fn correct_early_response(response: HttpResponse, request_id: String) -> HttpResponse {
    response.map(|body| {
        let mut has_declaration = false;
        s3s::Body::http_body_unsync(body.map_frame(move |frame| {
            frame.map_data(|bytes: Bytes| {
                let declaration_length = if bytes.starts_with(DECLARATION) {
                    bytes.windows(2).position(|pair| pair == b"?>").map_or(0, |position| position + 2)
                } else {
                    0
                };
                let is_second = declaration_length > 0 && std::mem::replace(&mut has_declaration, true);
                let bytes = if is_second { bytes.slice(declaration_length..) } else { bytes };
                with_request_id(bytes, &request_id)
            })
        }))
    })
}

/// Adds the id of the request to an error document. Other documents are not changed.
fn with_request_id(document: Bytes, request_id: &str) -> Bytes {
    match document.strip_suffix(ERROR_END) {
        None => document,
        Some(start) => {
            [start, b"<RequestId>", request_id.as_bytes(), b"</RequestId>", ERROR_END].concat().into()
        }
    }
}

fn without_etag_quotes(document: &[u8]) -> Bytes {
    let text = String::from_utf8_lossy(document);
    text.replacen("<ETag>\"", "<ETag>", 1).replacen("\"</ETag>", "</ETag>", 1).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_document_gets_request_id() {
        let error = Bytes::from_static(b"<?xml?><Error><Code>NoSuchKey</Code></Error>");
        let expected = "<?xml?><Error><Code>NoSuchKey</Code><RequestId>0A</RequestId></Error>";
        assert_eq!(with_request_id(error, "0A"), expected);
        let other = Bytes::from_static(b"<DeleteResult><Error></Error></DeleteResult>");
        assert_eq!(with_request_id(other.clone(), "0A"), other);
    }

    #[test]
    fn etag_quotes_are_removed() {
        assert_eq!(without_etag_quotes(b"<A><ETag>\"1-f\"</ETag></A>"), "<A><ETag>1-f</ETag></A>");
    }
}
