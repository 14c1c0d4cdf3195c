//! Starts the response of a slow copy before its outcome is known, as S3 does.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, future::BoxFuture, stream};
use http::{HeaderValue, header};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use s3s::{HttpError, HttpResponse};
use tokio::time::timeout;

/// The longest time without a byte of the response. pyarrow closes a connection after 3 seconds.
pub(crate) const MAX_SILENCE: Duration = Duration::from_secs(2);

const DECLARATION: Bytes = Bytes::from_static(br#"<?xml version="1.0" encoding="UTF-8"?>"#);

type PendingResponse = BoxFuture<'static, Result<HttpResponse, HttpError>>;

/// Returns the response of `pending` if it is quick.
///
/// Otherwise the response has status 200. Its body has white space until the result or the error
/// document follows. [`xml_response`](super::xml_response) removes the second XML declaration.
pub(crate) async fn respond(mut pending: PendingResponse) -> Result<HttpResponse, HttpError> {
    if let Ok(response) = timeout(MAX_SILENCE, &mut pending).await {
        return response;
    }
    let rest = stream::unfold(Some(pending), async |pending| {
        let mut pending = pending?;
        Some(match timeout(MAX_SILENCE / 2, &mut pending).await {
            Err(_) => (Ok(Bytes::from_static(b" ")), Some(pending)),
            Ok(response) => (document(response).await, None),
        })
    });
    let frames = stream::iter([Ok(DECLARATION)]).chain(rest).map(|bytes| bytes.map(Frame::data));
    let mut response = HttpResponse::new(s3s::Body::http_body_unsync(StreamBody::new(frames)));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    headers.insert(header::TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    Ok(response)
}

async fn document(response: Result<HttpResponse, HttpError>) -> Result<Bytes, s3s::StdError> {
    Ok(BodyExt::collect(response?.into_body()).await?.to_bytes())
}
