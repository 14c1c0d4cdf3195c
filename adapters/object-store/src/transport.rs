//! The HTTP client for Google and Azure: it retries requests if that is safe.
//!
//! The retries of `object_store` are disabled, because they also resend writes that were applied.

use std::{
    fmt,
    pin::pin,
    sync::{Arc, OnceLock},
    time::Duration,
};

use async_trait::async_trait;
use leasehold_core::{
    Backoff, Environment,
    transfer::{Link, Outage},
};
use object_store::{
    ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
        ReqwestConnector,
    },
};

use crate::{credentials::Credentials, list_page};

/// The number of times that a request is sent.
const MAX_ATTEMPTS: u32 = 5;

/// The same for a write without a precondition that is refused because of its rate. It must wait
/// for all other writers of its key.
const MAX_RATE_LIMITED_ATTEMPTS: u32 = 61;

/// The largest body of a request that has only one timeout, such as the renewal of a lease.
const MAX_SMALL_BYTES: usize = 16 << 10;

/// Only this part of a body counts as buffered, because the default timeout is longer than on S3.
const TIMEOUT_DIVISOR: u64 = 4;

/// The headers that make a write conditional.
const CONDITIONS: [&str; 3] = ["if-match", "if-none-match", "x-goog-if-generation-match"];

/// Credentials that can change while the store is open.
#[async_trait]
pub(crate) trait TokenSource: fmt::Debug + Send + Sync {
    /// Returns the access token for the next request, after the service has refused one.
    async fn token_after_refusal(&self) -> Option<String>;
}

/// A credential that requests can contain in the header `Authorization`.
pub(crate) trait Bearer: Send + Sync + 'static {
    /// Returns `None` if the credential is not an access token.
    fn token(&self) -> Option<&str>;
}

#[async_trait]
impl<T: Bearer> TokenSource for Credentials<T> {
    async fn token_after_refusal(&self) -> Option<String> {
        self.reload().await.ok()?.token().map(str::to_owned)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Connector {
    /// The first delay between two attempts.
    pub(crate) backoff: Duration,
    pub(crate) timeout: Duration,
    pub(crate) link: Arc<Link>,
    /// Google unpacks values with `Content-Encoding: gzip` unless the request accepts it.
    pub(crate) accepts_gzip: bool,
    pub(crate) tokens: Option<Arc<dyn TokenSource>>,
}

#[derive(Debug)]
struct Transport {
    client: HttpClient,
    /// A client without the read timeout, which would include the time to send the request.
    upload_client: OnceLock<Option<HttpClient>>,
    options: ClientOptions,
    connector: Connector,
    backoff: Backoff,
    environment: Environment,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Transport {
            client: ReqwestConnector::default().connect(options)?,
            backoff: Backoff {
                max_attempts: MAX_ATTEMPTS,
                initial_backoff: self.backoff,
                max_backoff: self.backoff.saturating_mul(5),
            },
            upload_client: OnceLock::new(),
            options: options.clone(),
            connector: self.clone(),
            environment: Environment::default(),
        }))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_list = has_parameter(&request, &["list-type=2", "comp=list"]);
        // Requests for the access token of the machine use this client, too.
        let is_for_token = request.headers().contains_key("metadata-flavor");
        if self.connector.accepts_gzip && is_read(&request) && !is_list && !is_for_token {
            let gzip = "gzip".try_into().expect("a word is valid in a header");
            request.headers_mut().insert("accept-encoding", gzip);
        }
        let (mut attempts, mut uncertain_completion) = (1, None);
        let mut outage = is_upload(&request).then(Outage::default);
        loop {
            let result = match self.send(&mut request).await {
                Ok(response) if is_list && response.status().is_success() => list_page::read(response).await,
                result => result,
            };
            let max_attempts = max_attempts(&request, &result);
            let outlasts =
                max_attempts > 1 && outage.as_mut().is_some_and(|it| self.connector.link.outlasts(it));
            if attempts >= max_attempts && !outlasts {
                // An earlier copy may have completed the upload, so a later error proves nothing.
                let is_success = result.as_ref().is_ok_and(|response| response.status().is_success());
                return uncertain_completion
                    .filter(|_| !is_success)
                    .map_or(result, Ok)
                    .map(name_missing_container);
            }
            let is_uncertain =
                |response: &HttpResponse| is_completion(&request) && response.status().is_server_error();
            uncertain_completion = result.ok().filter(is_uncertain).or(uncertain_completion);
            self.backoff.wait(attempts - 1, &self.environment).await;
            attempts += 1;
        }
    }
}

impl Transport {
    /// Sends a request. If its access token is refused and has been replaced, sends it with the new
    /// one.
    async fn send(&self, request: &mut HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = self.execute(request.clone()).await?;
        if matches!(response.status().as_u16(), 401 | 403)
            && let Some(tokens) = &self.connector.tokens
            && let Some(header) = request.headers_mut().get_mut("authorization")
            && let Some(token) = tokens.token_after_refusal().await
            && let Ok(renewed) = format!("Bearer {token}").parse()
            && std::mem::replace(header, renewed) != *header
        {
            header.set_sensitive(true);
            return self.execute(request.clone()).await;
        }
        Ok(response)
    }

    /// Sends a request once. A large one has more time, because it shares the link with others.
    async fn execute(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let size = request.body().content_length();
        let connect =
            || ReqwestConnector::default().connect(&self.options.clone().with_read_timeout_disabled()).ok();
        let client = (size > MAX_SMALL_BYTES).then(|| self.upload_client.get_or_init(connect));
        let Some(Some(client)) = client else { return self.client.execute(request).await };
        let mut upload = self.connector.link.upload(size as u64 / TIMEOUT_DIVISOR);
        let mut response = pin!(async {
            let (head, body) = client.execute(request).await?.into_parts();
            Ok(HttpResponse::from_parts(head, body.bytes().await?.into()))
        });
        let mut silent = 0;
        while silent < upload.max_silent_timeouts() {
            match tokio::time::timeout(self.connector.timeout, response.as_mut()).await {
                Ok(response) => return response,
                Err(_) => silent += 1,
            }
        }
        Err(HttpError::new(HttpErrorKind::Timeout, std::io::Error::from(std::io::ErrorKind::TimedOut)))
    }
}

/// Returns how often a request with this result may be sent in total.
fn max_attempts(request: &HttpRequest, result: &Result<HttpResponse, HttpError>) -> u32 {
    // A part changes no value, and its second copy replaces the first one.
    let is_idempotent = is_read(request) || has_parameter(request, &["partNumber=", "blockid=", "uploads"]);
    let is_conditional = CONDITIONS.iter().any(|name| request.headers().contains_key(*name));
    let is_busy = result.as_ref().is_ok_and(|response| has_error_code(response, "ServerBusy"));
    match result.as_ref().map(|response| response.status().as_u16()).map_err(HttpError::kind) {
        Err(HttpErrorKind::Connect) => MAX_ATTEMPTS,
        Ok(408 | 429 | 500 | 502..=504) | Err(HttpErrorKind::Request | HttpErrorKind::Interrupted)
            if is_idempotent =>
        {
            MAX_ATTEMPTS
        }
        Err(HttpErrorKind::Timeout | HttpErrorKind::Unknown) if is_idempotent && is_upload(request) => {
            MAX_ATTEMPTS
        }
        // An upload can be completed only once.
        Ok(500 | 502..=504) if is_completion(request) => MAX_ATTEMPTS,
        // The adapter retries a conditional write itself, because it reads the key in between.
        Ok(429) if !is_conditional => MAX_RATE_LIMITED_ATTEMPTS,
        Ok(503) if is_busy && !is_conditional => MAX_RATE_LIMITED_ATTEMPTS,
        _ => 1,
    }
}

/// Returns whether the request belongs to a large upload, and so is retried during an outage.
fn is_upload(request: &HttpRequest) -> bool {
    let is_multipart =
        has_parameter(request, &["uploads", "uploadId=", "comp=block"]) && request.method() != "DELETE";
    is_multipart || request.body().content_length() > Link::MAX_SMALL_BYTES
}

fn is_read(request: &HttpRequest) -> bool {
    matches!(request.method().as_str(), "GET" | "HEAD")
}

/// Returns whether the request completes a multipart upload on Google.
fn is_completion(request: &HttpRequest) -> bool {
    request.method() == "POST" && has_parameter(request, &["uploadId="])
}

fn has_parameter(request: &HttpRequest, starts: &[&str]) -> bool {
    let mut parameters = request.uri().query().unwrap_or_default().split('&');
    parameters.any(|parameter| starts.iter().any(|start| parameter.starts_with(start)))
}

/// Returns whether Azure reports this error.
fn has_error_code(response: &HttpResponse, code: &str) -> bool {
    response.headers().get("x-ms-error-code").is_some_and(|header| header == code)
}

/// Copies the error code for a missing container into the body, which a `HEAD` does not have.
///
/// `object_store` does not return the headers of an error, so the key would seem to be missing.
fn name_missing_container(response: HttpResponse) -> HttpResponse {
    if has_error_code(&response, "ContainerNotFound") {
        return response.map(|_| "<Error><Code>ContainerNotFound</Code></Error>".to_owned().into());
    }
    response
}
