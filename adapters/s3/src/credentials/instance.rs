//! Loads credentials and the region from the metadata service of an EC2 instance.

use bytes::Bytes;
use http::{Request, header};
use leasehold_core::{Environment, ErrorKind};

use super::{
    credential::Credential,
    failure::{Cause, Failure},
    service::{self, IssuedKey},
};
use crate::{http::Network, retry::RetryConfig, shared_config::Profile, variables::Variables};

const ADVICE: &str = "attach a role to the instance, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";

/// The instance metadata service (IMDS).
pub(crate) struct MetadataService {
    url: String,
    /// Whether a setting says that the service exists. Most machines have none.
    pub(super) is_expected: bool,
    /// Whether a request may be sent without a session token (IMDSv1).
    allows_v1: bool,
}

impl MetadataService {
    /// Returns `None` if the service is disabled.
    pub(crate) fn new(variables: &Variables, profile: Profile<'_>) -> Option<Self> {
        let is = |value: Option<String>, word| value.is_some_and(|value| value.eq_ignore_ascii_case(word));
        if is(variables.get("AWS_EC2_METADATA_DISABLED"), "true") {
            return None;
        }
        let get = |variable, setting| profile.variable_or_setting(variables, variable, setting);
        let url = get("AWS_EC2_METADATA_SERVICE_ENDPOINT", "ec2_metadata_service_endpoint");
        let mode = get("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE", "ec2_metadata_service_endpoint_mode");
        let default = if is(mode, "ipv6") { "http://[fd00:ec2::254]" } else { "http://169.254.169.254" };
        Some(Self {
            url: url.as_deref().unwrap_or(default).trim_end_matches('/').to_owned(),
            is_expected: url.is_some(),
            allows_v1: !is(get("AWS_EC2_METADATA_V1_DISABLED", "ec2_metadata_v1_disabled"), "true"),
        })
    }

    /// Returns the region of this instance, or `None` on any other machine.
    pub(crate) async fn region(&self, network: &Network, environment: &Environment) -> Option<String> {
        let retry = RetryConfig::default();
        let mut attempt = 0;
        loop {
            let region = async {
                let token = self.token(network).await?;
                self.get(network, token.as_deref(), "placement/region").await
            };
            let failure = match region.await {
                Ok(region) => return String::from_utf8(region.into()).ok(),
                Err(failure) => failure,
            };
            if !failure.is_overload() || !retry.allows_retry_after(attempt) {
                return None;
            }
            retry.wait(attempt, false, &"the metadata service is overloaded", environment).await;
            attempt += 1;
        }
    }

    /// Loads the credentials of the role. Returns `None` if this machine seems to be no instance.
    pub(super) async fn load(
        &self,
        network: &Network,
        is_renewal: bool,
    ) -> Result<Option<Credential>, Failure> {
        const PATH: &str = "iam/security-credentials/";
        let may_be_absent = !self.is_expected && !is_renewal;
        let token = match self.token(network).await {
            Err(failure) if may_be_absent && failure.network_error.is_some() => return Ok(None),
            token => token?,
        };
        let role = match self.get(network, token.as_deref(), PATH).await {
            // Other clouds have a service at the same address, and some networks accept any
            // connection.
            Err(failure) if may_be_absent && token.is_none() && !failure.is_overload() => return Ok(None),
            role => role?,
        };
        let path = format!("{PATH}{}", String::from_utf8_lossy(&role).trim());
        let document = self.get(network, token.as_deref(), &path).await?;
        Ok(Some(service::parse_json::<IssuedKey>(&document)?.into()))
    }

    /// Returns a session token (IMDSv2), or `None` if requests must do without one.
    async fn token(&self, network: &Network) -> Result<Option<Bytes>, Failure> {
        let request = Request::put(format!("{}/latest/api/token", self.url))
            .header("x-aws-ec2-metadata-token-ttl-seconds", 60)
            .header(header::CONTENT_LENGTH, 0);
        match service::send(network, service::request(request, Bytes::new())?).await {
            Ok(response) if self.allows_v1 && matches!(response.status().as_u16(), 403..=405) => Ok(None),
            Ok(response) => service::body(response, ADVICE).map(Some),
            // The hop limit of the instance can keep this response from reaching a container.
            Err(failure) => {
                let has_timed_out =
                    failure.network_error.as_ref().is_some_and(|error| error.kind() == ErrorKind::Timeout);
                if self.allows_v1 && has_timed_out { Ok(None) } else { Err(failure) }
            }
        }
    }

    async fn get(&self, network: &Network, token: Option<&[u8]>, path: &str) -> Result<Bytes, Failure> {
        let mut request = Request::get(format!("{}/latest/meta-data/{path}", self.url));
        if let Some(token) = token {
            request = request.header("x-aws-ec2-metadata-token", token);
        }
        let response = service::send(network, service::request(request, Bytes::new())?).await?;
        service::body(response, ADVICE).map_err(|mut failure| {
            // The service refuses only an outdated or missing token, and the next attempt gets one.
            if failure.cause == Cause::Refusal {
                failure.cause = Cause::Unclear;
            }
            failure
        })
    }
}
