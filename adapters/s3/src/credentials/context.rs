//! Gives reqsign access to the environment variables, files and services that provide credentials.

use std::{collections::HashMap, env, fs, path::PathBuf, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use leasehold_core::Environment;
use reqsign_core::{Context, Env, Error, FileRead, HttpSend, Result};

use crate::{
    http::{Network, is_link_local},
    retry::RetryConfig,
};

/// The time limit for a response of a service.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The time limit for a response of a metadata service. Most machines have none, and some networks
/// drop packets to it without an error.
const METADATA_TIMEOUT: Duration = Duration::from_secs(1);

/// Creates the context for reqsign, with the variables of this process or of a test.
pub(crate) fn context(network: Arc<Network>, environment: Environment, variables: impl Env) -> Context {
    let sts_endpoint = variables.var("AWS_ENDPOINT_URL_STS").or_else(|| variables.var("AWS_ENDPOINT_URL"));
    Context::new().with_env(variables).with_file_read(FileReader).with_http_send(ServiceClient {
        network,
        environment,
        sts_endpoint,
    })
}

/// Returns the region of this EC2 instance, or `None` on any other machine.
pub(crate) async fn instance_region(context: &Context) -> Option<String> {
    if context.env_var("AWS_EC2_METADATA_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return None;
    }
    let service = context.env_var("AWS_EC2_METADATA_SERVICE_ENDPOINT");
    let service = service.as_deref().unwrap_or("http://169.254.169.254").trim_end_matches('/');
    let fetch = async |method, path, header, value: &str| {
        let request = Request::builder().method(method).uri(format!("{service}/latest/{path}"));
        let request =
            request.header(header, value).header(header::CONTENT_LENGTH, 0).body(Bytes::new()).ok()?;
        let response = context.http_send_as_string(request).await.ok()?;
        response.status().is_success().then(|| response.into_body())
    };
    let token = fetch(Method::PUT, "api/token", "x-aws-ec2-metadata-token-ttl-seconds", "60").await?;
    fetch(Method::GET, "meta-data/placement/region", "x-aws-ec2-metadata-token", &token).await
}

/// The environment variables of this process. An empty one counts as unset, as in the AWS CLI.
#[derive(Debug, Default)]
pub(crate) struct ProcessVariables {
    /// Values that replace those of the process. `None` makes a variable unset.
    pub(crate) overrides: HashMap<&'static str, Option<String>>,
}

impl Env for ProcessVariables {
    fn var(&self, name: &str) -> Option<String> {
        let value = self.overrides.get(name).cloned().unwrap_or_else(|| env::var(name).ok());
        value.filter(|value| !value.is_empty())
    }

    fn vars(&self) -> HashMap<String, String> {
        let names = env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        let names = names.chain(self.overrides.keys().map(|name| (*name).to_owned()));
        names.filter_map(|name| self.var(&name).map(|value| (name, value))).collect()
    }

    fn home_dir(&self) -> Option<PathBuf> {
        env::home_dir()
    }
}

#[derive(Debug)]
struct FileReader;

impl FileRead for FileReader {
    async fn file_read(&self, path: &str) -> Result<Vec<u8>> {
        let content = fs::read(path)?;
        let content = content.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&content);
        // The files contain a token or JSON. Editors add a line break at the end.
        Ok(content.trim_ascii_end().to_vec())
    }
}

/// Sends requests to the services that provide credentials.
#[derive(Debug)]
struct ServiceClient {
    network: Arc<Network>,
    environment: Environment,
    /// The URL of a Security Token Service other than that of AWS.
    sts_endpoint: Option<String>,
}

impl ServiceClient {
    /// Changes the URL of a request for the Security Token Service to the configured one. The
    /// `host` header stays the same, because it is signed.
    fn apply_sts_endpoint(&self, request: &mut Request<Bytes>) -> Result<()> {
        let host = HeaderValue::from_str(request.uri().host().unwrap_or_default())?;
        if let Some(endpoint) = &self.sts_endpoint
            && host.as_bytes().starts_with(b"sts.")
        {
            request.headers_mut().entry(header::HOST).or_insert(host);
            let mut uri = endpoint.parse::<Uri>()?.into_parts();
            uri.path_and_query = request.uri().path_and_query().cloned();
            *request.uri_mut() = Uri::from_parts(uri)?;
        }
        Ok(())
    }
}

impl HttpSend for ServiceClient {
    async fn http_send(&self, mut request: Request<Bytes>) -> Result<Response<Bytes>> {
        self.apply_sts_endpoint(&mut request)?;
        let timeout = if is_link_local(request.uri()) { METADATA_TIMEOUT } else { TIMEOUT };
        let retry = RetryConfig { max_attempts: 3, ..RetryConfig::default() };
        let mut attempt = 0;
        loop {
            let response = self.network.fetch(request.clone(), timeout).await;
            let failure = response
                .as_ref()
                .ok()
                .map(Response::status)
                .filter(|status| status.is_server_error() || *status == StatusCode::TOO_MANY_REQUESTS);
            match failure {
                Some(status) if retry.allows_retry_after(attempt) => {
                    retry.wait(attempt, false, &status, &self.environment).await;
                }
                _ => {
                    return response.map_err(|error| Error::unexpected(error.to_string()).with_source(error));
                }
            }
            attempt += 1;
        }
    }
}
