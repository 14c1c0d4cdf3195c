//! Error responses in the format of S3.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderName, HeaderValue, Method, Response, StatusCode};

const AZURE_ERROR_CODE: HeaderName = HeaderName::from_static("x-ms-error-code");

/// An error response with an S3 error document as its body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ErrorResponse {
    status: StatusCode,
    code: &'static str,
    message: &'static str,
    retry_after_secs: Option<u32>,
    has_body: bool,
}

impl ErrorResponse {
    /// Creates an error with an HTTP status, an S3 error code and a message.
    ///
    /// # Panics
    ///
    /// Panics if `status` is not between 100 and 999.
    #[must_use]
    pub fn new(status: u16, code: &'static str, message: &'static str) -> Self {
        let status = StatusCode::from_u16(status).expect("a status between 100 and 999");
        Self { status, code, message, retry_after_secs: None, has_body: true }
    }

    /// Creates 409 `ConditionalRequestConflict`. S3 returns it for concurrent conditional writes,
    /// and clients must retry.
    #[must_use]
    pub fn conflict() -> Self {
        let message =
            "The conditional request cannot succeed due to a conflicting operation against this resource.";
        Self::new(409, "ConditionalRequestConflict", message)
    }

    /// Creates 412 `PreconditionFailed`.
    #[must_use]
    pub fn precondition_failed() -> Self {
        let message = "At least one of the pre-conditions you specified did not hold";
        Self::new(412, "PreconditionFailed", message)
    }

    /// Creates 404 `NoSuchKey`. S3 also returns it for a write with `If-Match` to a missing key.
    #[must_use]
    pub fn no_such_key() -> Self {
        Self::new(404, "NoSuchKey", "The specified key does not exist.")
    }

    /// Creates 404 `NoSuchUpload`, for a multipart upload that is completed, aborted or unknown.
    #[must_use]
    pub fn no_such_upload() -> Self {
        Self::new(404, "NoSuchUpload", "The specified upload does not exist.")
    }

    /// Creates 429 `TooManyRequests`. R2 returns it for more than about one write per second to a
    /// key.
    #[must_use]
    pub fn too_many_requests() -> Self {
        Self::new(429, "TooManyRequests", "Reduce your concurrent request rate for the same object.")
    }

    /// Creates 503 `SlowDown`. S3 returns it for too many requests to a prefix.
    #[must_use]
    pub fn slow_down() -> Self {
        Self::new(503, "SlowDown", "Please reduce your request rate.")
    }

    /// Creates 503 `ServiceUnavailable`.
    #[must_use]
    pub fn unavailable() -> Self {
        Self::new(503, "ServiceUnavailable", "Service is unable to handle request.")
    }

    /// Creates 503 `ServerBusy`. Azure returns it for a request that it has not applied.
    #[must_use]
    pub fn server_busy() -> Self {
        Self::new(503, "ServerBusy", "Operations per second is over the account limit.")
    }

    /// Creates 500 `InternalError`. The outcome of the request is then unknown.
    #[must_use]
    pub fn internal_error() -> Self {
        Self::new(500, "InternalError", "We encountered an internal error. Please try again.")
    }

    /// Adds the header `Retry-After` with a number of seconds.
    #[must_use]
    pub fn retry_after(mut self, seconds: u32) -> Self {
        self.retry_after_secs = Some(seconds);
        self
    }

    /// Removes the error document. Gateways and load balancers return such responses.
    #[must_use]
    pub fn without_body(mut self) -> Self {
        self.has_body = false;
        self
    }

    /// Returns the HTTP status.
    #[must_use]
    pub fn status(&self) -> StatusCode {
        self.status
    }

    /// Returns whether a server can return this error for a request with `method`. Reads have no
    /// conflicts.
    pub(crate) fn is_possible_for(&self, method: &Method) -> bool {
        let is_read = method == Method::GET || method == Method::HEAD;
        !(is_read && matches!(self.status, StatusCode::CONFLICT | StatusCode::PRECONDITION_FAILED))
    }

    pub(crate) fn response(&self, path: &str) -> Response<Bytes> {
        let mut response = Response::new(Bytes::new());
        *response.status_mut() = self.status;
        if let Some(seconds) = self.retry_after_secs {
            response.headers_mut().insert(RETRY_AFTER, HeaderValue::from(seconds));
        }
        if self.has_body {
            // Azure repeats the code here, because the response to `HEAD` has no body.
            response
                .headers_mut()
                .extend(self.code.parse().ok().map(|code: HeaderValue| (AZURE_ERROR_CODE, code)));
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
            *response.body_mut() = Bytes::from(self.document(path));
        }
        response
    }

    fn document(&self, path: &str) -> String {
        let resource = path.replace('&', "&amp;").replace('<', "&lt;");
        format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<Error><Code>{}</Code><Message>{}</Message>\
             <Resource>{resource}</Resource><RequestId>FAULTPROXY</RequestId></Error>",
            self.code, self.message
        )
    }
}
