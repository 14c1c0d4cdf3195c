//! The S3 client: signs and sends requests, and retries those that are idempotent.

use std::{
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, Uri, header};
use leasehold_core::{Environment, Error, ErrorKind, Result, transfer::Outage};
use serde::de::DeserializeOwned;

use crate::{
    credentials::Authentication,
    endpoint::Endpoint,
    error_response::{ErrorClass, ErrorResponse},
    headers,
    http::{HttpClient, Request, ResponseBody},
    request::{Content, S3Request, S3Response, SendError},
    response_ids,
    retry::RetryConfig,
    server::Server,
    sign::{self, CanonicalRequest, SigningCredentials},
    write_history::KnownHistories,
    xml,
};

/// The largest accepted XML document, such as an error or a page of a list.
pub(crate) const MAX_DOCUMENT_BYTES: usize = 8 << 20;

/// The largest body that is hashed on the calling thread.
///
/// A larger one is hashed on a blocking thread. Over TLS it is not hashed at all, because TLS
/// already authenticates its records.
const MAX_HASHED_INLINE: usize = 1 << 20;

/// The values of `Content-Encoding` that R2 and Google decompress unless a request accepts them.
const DECOMPRESSED_ENCODINGS: HeaderValue = HeaderValue::from_static("gzip, br");

const UNSIGNED_PAYLOAD: HeaderValue = HeaderValue::from_static("UNSIGNED-PAYLOAD");
const EMPTY_PAYLOAD_HASH: HeaderValue =
    HeaderValue::from_static("e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855");

/// A client of one bucket. It never interprets a precondition: the callers do that.
#[derive(Debug)]
pub(crate) struct S3Client {
    pub(crate) endpoint: Endpoint,
    pub(crate) region: String,
    pub(crate) authentication: Authentication,
    pub(crate) http: HttpClient,
    /// The headers of each request that starts a new value, such as its encryption.
    pub(crate) new_value_headers: HeaderMap,
    pub(crate) requester_pays: bool,
    pub(crate) retry: RetryConfig,
    /// The time limit for a request that makes no progress.
    pub(crate) timeout: Duration,
    pub(crate) environment: Environment,
    /// Set when the bucket is known to exist.
    pub(crate) bucket_exists: AtomicBool,
    pub(crate) histories: KnownHistories,
    /// `None` for AWS and R2, whose rules are documented.
    pub(crate) server: Option<Arc<Server>>,
}

impl S3Client {
    /// Sends a request once.
    ///
    /// If the server rejects the credentials, they are loaded again. If they have changed, the
    /// request is sent a second time.
    pub(crate) async fn send(&self, request: &S3Request<'_>) -> Result<Response<ResponseBody>, SendError> {
        let Authentication::Signature(cached) = &self.authentication else {
            return self.send_with(request, &UNSIGNED_PAYLOAD, None).await;
        };
        let payload_hash = self.payload_hash(&request.body).await?;
        let credentials = cached.get().await.map_err(SendError::NotSent)?;
        let result = self.send_with(request, &payload_hash, Some(&credentials)).await;
        let Err(SendError::Rejected(response)) = &result else { return result };
        // The response to a HEAD has no body, so it cannot name the reason.
        let may_be_expired = request.method == Method::HEAD && matches!(response.status.as_u16(), 400 | 403);
        if !response.rejects_credentials() && !may_be_expired {
            return result;
        }
        match cached.replace(&credentials).await.map_err(SendError::NotSent)? {
            Some(credentials) => self.send_with(request, &payload_hash, Some(&credentials)).await,
            None => result,
        }
    }

    /// Sends an idempotent request until it succeeds, fails permanently, or the attempts are used
    /// up.
    ///
    /// Content of at most `max_buffered_bytes`, or of unknown length, is read into memory. If the
    /// connection breaks meanwhile, the request is sent again.
    pub(crate) async fn send_idempotent(
        &self,
        request: &S3Request<'_>,
        max_buffered_bytes: u64,
    ) -> Result<S3Response, SendError> {
        let (mut attempt, mut outage) = (0, Outage::default());
        loop {
            match self.send_and_buffer(request, max_buffered_bytes).await {
                Err(error)
                    if error.is_transient()
                        && (request.is_transfer && self.http.link.outlasts(&mut outage)
                            || self.retry.allows_retry_after(attempt)) =>
                {
                    self.retry.wait(attempt, error.is_throttled(), &error, &self.environment).await;
                    attempt += 1;
                }
                result => return result,
            }
        }
    }

    /// Sends an idempotent request, and parses the response as an XML document with this root
    /// element.
    pub(crate) async fn send_xml<T: DeserializeOwned>(
        &self,
        request: &S3Request<'_>,
        root: &str,
    ) -> Result<T> {
        let response = self.send_idempotent(request, MAX_DOCUMENT_BYTES as u64).await;
        match response.map_err(|error| self.to_error(error))?.content {
            Content::Buffered(document) => xml::parse(&document, root),
            Content::Streaming(_) => {
                Err(Error::new(ErrorKind::Unexpected, "the server sent an XML document of more than 8 MiB"))
            }
        }
    }

    /// Reads an XML document.
    pub(crate) async fn read_document(&self, body: ResponseBody) -> Result<Bytes, SendError> {
        self.read_document_within(body, self.timeout).await
    }

    /// Reads an XML document that may take longer than the usual time limit.
    pub(crate) async fn read_document_within(
        &self,
        body: ResponseBody,
        timeout: Duration,
    ) -> Result<Bytes, SendError> {
        body.collect(MAX_DOCUMENT_BYTES, timeout).await.map_err(SendError::NoResponse)
    }

    /// Returns the error for the caller. It is not marked as indeterminate.
    pub(crate) fn to_error(&self, error: SendError) -> Error {
        match error {
            SendError::NotSent(error) | SendError::NoResponse(error) => error,
            SendError::Rejected(response) => {
                response.to_error(self.environment.clock.wall(), &self.endpoint.bucket, &self.region)
            }
        }
    }

    async fn send_with(
        &self,
        request: &S3Request<'_>,
        payload_hash: &HeaderValue,
        credentials: Option<&SigningCredentials>,
    ) -> Result<Response<ResponseBody>, SendError> {
        let http_request =
            self.http_request(request, payload_hash, credentials).map_err(SendError::NotSent)?;
        let http_request = http_request.map(|body| body.reporting_to(request.progress.clone()));
        let response = self.http.send(http_request, self.timeout + request.extra_time).await?;
        response_ids::note(response.headers());
        // Some servers also send 304 if the precondition of a write fails. That is an error.
        let is_not_modified = response.status() == StatusCode::NOT_MODIFIED
            && request.method == Method::GET
            && request.headers.contains_key(header::IF_NONE_MATCH);
        if response.status().is_success() || is_not_modified {
            if let Some(key) = request.key.filter(|_| request.reads_value()) {
                self.histories.note_read(key, response.headers());
            }
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        // The status is enough if the rest of the response is lost.
        let document = self.read_document(body).await.unwrap_or_default();
        Err(SendError::Rejected(ErrorResponse::new(head.status, &head.headers, &document)))
    }

    /// Creates the HTTP request, signed with `credentials` if there are any.
    fn http_request(
        &self,
        request: &S3Request<'_>,
        payload_hash: &HeaderValue,
        credentials: Option<&SigningCredentials>,
    ) -> Result<Request> {
        let target = self.endpoint.request_target(request.key, &request.query)?;
        let mut headers = request.headers.clone();
        headers.insert(header::HOST, self.endpoint.host.clone());
        if self.requester_pays {
            headers.insert("x-amz-request-payer", HeaderValue::from_static("requester"));
        }
        if let Authentication::BearerToken(token) = &self.authentication {
            headers.insert(header::AUTHORIZATION, token.clone());
        }
        if let Some(credentials) = credentials {
            let canonical = CanonicalRequest {
                method: &request.method,
                path: target.path(),
                query: target.query().unwrap_or_default(),
                payload_hash,
            };
            let now = self.environment.clock.wall();
            sign::sign(&canonical, &mut headers, credentials, sign::Scope::s3(&self.region), now);
        }
        // hyper adds the length of a body only if it is not empty.
        if request.body.is_empty() && [Method::PUT, Method::POST].contains(&request.method) {
            headers.insert(header::CONTENT_LENGTH, HeaderValue::from(0));
        }
        let mut http_request = Request::new(request.body.clone().into());
        *http_request.method_mut() = request.method.clone();
        *http_request.uri_mut() = Uri::from(target);
        *http_request.headers_mut() = headers;
        Ok(http_request)
    }

    /// Sends a request once, and reads content of at most `max_buffered_bytes` into memory.
    pub(crate) async fn send_and_buffer(
        &self,
        request: &S3Request<'_>,
        max_buffered_bytes: u64,
    ) -> Result<S3Response, SendError> {
        let mut response = self.send(request).await?;
        let mut stored_size = None;
        if request.reads_value() && is_doubtful(request, &response) && self.server.is_some() {
            stored_size = Box::pin(self.stored_size(request, &response)).await?;
        }
        // Without a length, the server has changed the value, or a truncated one would look
        // complete.
        if request.reads_value() && !has_length(request, &response) && stored_size.is_none() {
            response = Box::pin(self.read_encoded(request, response)).await?;
        }
        let (head, body) = response.into_parts();
        let size = body.remaining();
        let content = if size.is_none_or(|size| size <= max_buffered_bytes) {
            let document = self.read_document(body).await?;
            if head.status == StatusCode::OK && stored_size.is_some_and(|size| size != document.len() as u64)
            {
                return Err(SendError::NoResponse(headers::missing_length()));
            }
            // A server can send status 200 before it fails.
            if !request.reads_value() && str::from_utf8(&document).is_ok_and(|it| xml::has_root(it, "Error"))
            {
                return Err(SendError::Rejected(ErrorResponse::from_success_body(&head.headers, &document)));
            }
            Content::Buffered(document)
        } else {
            Content::Streaming(body)
        };
        Ok(S3Response { head, content })
    }

    /// Returns the size that a `HEAD` reports for the version in the response to a `GET`, unless
    /// the server can have decompressed it.
    async fn stored_size(
        &self,
        request: &S3Request<'_>,
        response: &Response<ResponseBody>,
    ) -> Result<Option<u64>, SendError> {
        let head = match self.send(&S3Request::new(Method::HEAD, request.key)).await {
            Err(error) if error.class() == Some(ErrorClass::NoSuchKey) => {
                return Err(SendError::Rejected(ErrorResponse::not_found("NoSuchKey")));
            }
            head => head?,
        };
        let is_same = headers::version(head.headers()).ok() == headers::version(response.headers()).ok();
        let is_plain = !head.headers().contains_key(header::CONTENT_ENCODING);
        Ok(headers::content_length(head.headers()).filter(|_| is_same && is_plain))
    }

    /// Retries a read whose response had no length, so that the server does not decompress the
    /// value.
    ///
    /// The first request must not accept an encoding, because R2 would then compress plain text.
    /// See <https://github.com/rclone/rclone/issues/8137>.
    async fn read_encoded(
        &self,
        request: &S3Request<'_>,
        first: Response<ResponseBody>,
    ) -> Result<Response<ResponseBody>, SendError> {
        let version = headers::version(first.headers()).ok();
        drop(first);
        let mut request = request.clone();
        request.headers.insert(header::ACCEPT_ENCODING, DECOMPRESSED_ENCODINGS);
        let response = self.send(&request).await?;
        if headers::version(response.headers()).ok() != version {
            let message = "the value changed while it was read; try again";
            return Err(SendError::NoResponse(Error::new(ErrorKind::Unavailable, message)));
        }
        // A server that compresses a value makes its ETag weak.
        if !has_length(&request, &response) || headers::has_weak_etag(response.headers()) {
            return Err(SendError::NoResponse(headers::missing_length()));
        }
        Ok(response)
    }

    async fn payload_hash(&self, body: &Bytes) -> Result<HeaderValue, SendError> {
        if body.is_empty() {
            return Ok(EMPTY_PAYLOAD_HASH);
        }
        if body.len() <= MAX_HASHED_INLINE {
            return Ok(sign::payload_hash(body));
        }
        if self.endpoint.is_https() {
            return Ok(UNSIGNED_PAYLOAD);
        }
        let body = body.clone();
        let hash = tokio::task::spawn_blocking(move || sign::payload_hash(&body)).await;
        hash.map_err(|source| {
            let error = Error::new(ErrorKind::Unavailable, "the runtime is shutting down");
            SendError::NotSent(error.with_source(source))
        })
    }
}

/// Returns `true` if only a `HEAD` can show whether the response to a `GET` is a whole value.
///
/// SeaweedFS returns a folder as an empty value with an empty ETag.
fn is_doubtful(request: &S3Request<'_>, response: &Response<ResponseBody>) -> bool {
    let is_folder = response.body().remaining() == Some(0)
        && headers::version(response.headers()).is_ok_and(|it| it.as_str().is_empty());
    request.method == Method::GET && (is_folder || !has_length(request, response))
}

fn has_length(request: &S3Request<'_>, response: &Response<ResponseBody>) -> bool {
    match request.method {
        Method::HEAD => headers::content_length(response.headers()).is_some(),
        _ => response.body().remaining().is_some(),
    }
}
