//! The S3 endpoint as an HTTP service.
//!
//! It checks each request, passes it to `s3s`, and corrects the response.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use futures_util::future::BoxFuture;
use http::{HeaderName, HeaderValue, Method, StatusCode, Uri, Version, header, uri::PathAndQuery};
use http_body::Body as _;
use hyper::body::Incoming;
use leasehold_core::{Clock, Environment};
use s3s::{HttpError, HttpRequest, HttpResponse, S3Error, S3Result, dto, s3_error, service::S3Service};
use tracing::Instrument as _;

use crate::{
    accepted_headers,
    auth::Authenticator,
    body::{
        keep_alive,
        request_body::{self, Transfer},
        verified_body::BodyStatus,
        xml_body, xml_response,
    },
    disposition,
    errors::not_implemented,
    host_names::HostNames,
    metadata,
    report::RunningRequest,
    request_log::RequestLog,
};

const REQUEST_ID: HeaderName = HeaderName::from_static("x-amz-request-id");

/// An S3 endpoint as an HTTP service, for use with another HTTP server.
///
/// [`S3Server::service`](crate::S3Server::service) creates it. Clones share their state.
#[derive(Clone)]
pub struct Endpoint {
    protocol: S3Service,
    authenticator: Arc<Authenticator>,
    host_names: Arc<HostNames>,
    next_request_id: Arc<AtomicU64>,
    clock: Arc<dyn Clock>,
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Endpoint").finish_non_exhaustive()
    }
}

impl Endpoint {
    pub(crate) fn new(
        protocol: S3Service,
        authenticator: Authenticator,
        host_names: HostNames,
        environment: &Environment,
    ) -> Self {
        // Requests of different servers should have different ids.
        let first_request_id = environment.random.next_u64() >> 16;
        Self {
            protocol,
            authenticator: Arc::new(authenticator),
            host_names: Arc::new(host_names),
            next_request_id: Arc::new(AtomicU64::new(first_request_id)),
            clock: Arc::clone(&environment.clock),
        }
    }

    pub(crate) fn authenticator(&self) -> Arc<Authenticator> {
        Arc::clone(&self.authenticator)
    }

    /// Handles one request. Invalid requests get an error response, not an `Err`.
    ///
    /// # Errors
    /// Returns an error if the response cannot be represented in HTTP.
    ///
    /// # Cancel safety
    /// If the future is dropped during a write, the write may or may not be applied. The completion
    /// of a multipart upload continues in the background.
    pub async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let request_id = format!("{:016X}", self.next_request_id.fetch_add(1, Ordering::Relaxed));
        let log = RequestLog::start(&mut request, &request_id, &self.clock);
        let running = RunningRequest::start(&mut request, &*self.clock);
        let is_http1 = request.version() <= Version::HTTP_11;
        let expects_continue = request.headers().contains_key(header::EXPECT);
        let is_body_empty = request.body().is_end_stream();
        let transfer = Transfer::new(request.body());
        let response = self.respond(request, &transfer).instrument(log.span()).await?;
        let mut response = xml_response::correct(response, &request_id);
        // A client that sent `Expect: 100-continue` may or may not send the body after an early
        // response. On an open connection, the server could take the next request for the body.
        // If the body is empty, some clients wait for `100 Continue` before the next request.
        if is_http1 && (!transfer.is_complete() || (expects_continue && is_body_empty)) {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        if let Ok(request_id) = HeaderValue::try_from(request_id) {
            response.headers_mut().insert(REQUEST_ID, request_id);
        }
        log.finish(&response);
        running.finish(&response);
        Ok(response)
    }

    async fn respond(&self, request: HttpRequest, transfer: &Transfer) -> Result<HttpResponse, HttpError> {
        let is_head = request.method() == Method::HEAD;
        let (request, xml_status) = match self.prepare(request, transfer) {
            Ok(prepared) => prepared,
            Err(error) => return error_response(error),
        };
        let mut response =
            if request.method() == Method::PUT && request.headers().contains_key("x-amz-copy-source") {
                let protocol = self.protocol.clone();
                keep_alive::respond(Box::pin(async move { protocol.call(request).await })).await?
            } else {
                self.protocol.call(request).await?
            };
        let failed = response.status().is_client_error() || response.status().is_server_error();
        // `s3s` reports a body that ended early as a generic error. The reason is more useful. An
        // operation that writes an object takes the reason itself, so it is gone here if the
        // outcome of the write is unknown.
        let abort_reason = || transfer.take_abort_reason().filter(|_| failed);
        if let Some(error) = xml_status.and_then(|status| status.take_error()).or_else(abort_reason) {
            return error_response(error);
        }
        // For a HEAD request with a range, `s3s` returns 200.
        if is_head
            && response.status() == StatusCode::OK
            && response.headers().contains_key(header::CONTENT_RANGE)
        {
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        }
        Ok(response)
    }

    /// Authenticates a request, and converts it to what `s3s` understands.
    ///
    /// The returned status reports whether the checksums of an XML body are correct.
    fn prepare(
        &self,
        request: HttpRequest,
        transfer: &Transfer,
    ) -> S3Result<(HttpRequest, Option<BodyStatus>)> {
        let (mut parts, body) = request.into_parts();
        let content_type =
            parts.headers.get(header::CONTENT_TYPE).map(HeaderValue::as_bytes).unwrap_or_default();
        if parts.method == Method::POST
            && content_type.to_ascii_lowercase().starts_with(b"multipart/form-data")
        {
            return Err(not_implemented("an upload from an HTML form"));
        }
        // HTTP/2 has the host in the URI.
        if let (false, Some(authority)) = (parts.headers.contains_key(header::HOST), parts.uri.authority())
            && let Ok(host) = HeaderValue::try_from(authority.as_str())
        {
            parts.headers.insert(header::HOST, host);
        }
        let host = parts.headers.get(header::HOST).and_then(|host| host.to_str().ok());
        let host_bucket = host.map(|host| self.host_names.bucket(host)).transpose()?.flatten();
        let chunk_signatures = self.authenticator.authenticate(&mut parts, host_bucket.as_deref())?;
        // Otherwise `s3s` adds advice about hosts to some errors.
        parts.headers.remove(header::HOST);
        if let Some(bucket) = host_bucket {
            parts.uri = path_style(&parts.uri, &bucket)?;
        }
        accepted_headers::check_request(&parts)?;
        metadata::check_encoded_words(&parts.headers)?;
        disposition::encode_file_names(&mut parts);
        // As on S3, a range that is not understood is ignored.
        let range = parts.headers.get(header::RANGE).and_then(|range| range.to_str().ok());
        if range.is_none_or(|range| dto::Range::parse(range).is_err()) {
            parts.headers.remove(header::RANGE);
        }
        let request = request_body::decode(parts, body, chunk_signatures, transfer)?;
        let (request, status) = xml_body::verify(request, transfer)?;
        Ok((xml_body::limit(request, transfer), status))
    }
}

/// Returns the URI with the bucket at the start of its path.
fn path_style(uri: &Uri, bucket: &str) -> S3Result<Uri> {
    let path_and_query = uri.path_and_query().map_or("/", PathAndQuery::as_str);
    format!("/{bucket}{path_and_query}").parse().map_err(|_| s3_error!(InvalidURI, "the URL is invalid"))
}

impl hyper::service::Service<http::Request<Incoming>> for Endpoint {
    type Response = HttpResponse;
    type Error = HttpError;
    type Future = BoxFuture<'static, Result<HttpResponse, HttpError>>;

    fn call(&self, request: http::Request<Incoming>) -> Self::Future {
        let endpoint = self.clone();
        Box::pin(async move { Self::call(&endpoint, request.map(s3s::Body::from)).await })
    }
}

fn error_response(error: S3Error) -> Result<HttpResponse, HttpError> {
    error.to_http_response().map_err(|error| HttpError::new(Box::new(error)))
}
