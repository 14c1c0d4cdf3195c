//! The HTTP client for Google and Azure: it retries requests if that is safe.
//!
//! The retries of `object_store` are disabled, because they also resend writes that were applied.

use std::{fmt, sync::Arc, time::Duration};

use async_trait::async_trait;
use leasehold_core::{Backoff, Environment};
use object_store::{
    ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
        ReqwestConnector,
    },
};

use crate::list_page;

/// The number of times that a request is sent.
const MAX_ATTEMPTS: u32 = 5;

/// The same for a write without a precondition that is refused because of its rate. It must wait
/// for all other writers of its key.
const MAX_RATE_LIMITED_ATTEMPTS: u32 = 61;

/// The headers that make a write conditional.
const CONDITIONS: [&str; 3] = ["if-match", "if-none-match", "x-goog-if-generation-match"];

/// Credentials that can change while the store is open.
#[async_trait]
pub(crate) trait TokenSource: fmt::Debug + Send + Sync {
    /// Returns the access token for the next request, after the service has refused one.
    async fn token_after_refusal(&self) -> Option<String>;
}

#[derive(Clone, Debug)]
pub(crate) struct Connector {
    /// The first delay between two attempts.
    pub(crate) backoff: Duration,
    /// Google unpacks values with `Content-Encoding: gzip` unless the request accepts it.
    pub(crate) accepts_gzip: bool,
    pub(crate) tokens: Option<Arc<dyn TokenSource>>,
}

#[derive(Debug)]
struct Transport {
    client: HttpClient,
    backoff: Backoff,
    accepts_gzip: bool,
    tokens: Option<Arc<dyn TokenSource>>,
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
            accepts_gzip: self.accepts_gzip,
            tokens: self.tokens.clone(),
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
        if self.accepts_gzip && is_read(&request) && !is_list && !is_for_token {
            let gzip = "gzip".try_into().expect("a word is valid in a header");
            request.headers_mut().insert("accept-encoding", gzip);
        }
        let (mut attempts, mut uncertain_completion) = (1, None);
        loop {
            let result = match self.send(&mut request).await {
                Ok(response) if is_list && response.status().is_success() => list_page::read(response).await,
                result => result,
            };
            if attempts >= max_attempts(&request, &result) {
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
        let response = self.client.execute(request.clone()).await?;
        if matches!(response.status().as_u16(), 401 | 403)
            && let Some(tokens) = &self.tokens
            && let Some(header) = request.headers_mut().get_mut("authorization")
            && let Some(token) = tokens.token_after_refusal().await
            && let Ok(renewed) = format!("Bearer {token}").parse()
            && std::mem::replace(header, renewed) != *header
        {
            header.set_sensitive(true);
            return self.client.execute(request.clone()).await;
        }
        Ok(response)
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
        // An upload can be completed only once.
        Ok(500 | 502..=504) if is_completion(request) => MAX_ATTEMPTS,
        // The adapter retries a conditional write itself, because it reads the key in between.
        Ok(429) if !is_conditional => MAX_RATE_LIMITED_ATTEMPTS,
        Ok(503) if is_busy && !is_conditional => MAX_RATE_LIMITED_ATTEMPTS,
        _ => 1,
    }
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
