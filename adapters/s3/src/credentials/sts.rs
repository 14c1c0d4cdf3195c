//! Assumes roles with the Security Token Service (STS) of AWS, MinIO or Ceph.
//!
//! Only the server checks the ARN of a role, because each one has its own format.

use std::time::SystemTime;

use bytes::Bytes;
use http::{HeaderValue, Request, Response, Uri, header};
use leasehold_core::transfer::STS_OUTAGE_CODES;
use percent_encoding::utf8_percent_encode;
use serde::Deserialize;

use super::{
    credential::Credential,
    failure::{Cause, Failure},
    service::{self, IssuedKey},
};
use crate::{
    aws_host::AwsHost,
    http::Network,
    sign::{self, CanonicalRequest, Scope},
    xml,
};

/// The codes with which STS refuses the caller, although the status is 400.
const REFUSAL_CODES: [&str; 2] = ["AccessDenied", "IDPRejectedClaim"];

/// A role, and the parameters of its session.
#[derive(Default)]
pub(super) struct Role {
    pub(super) arn: String,
    pub(super) session_name: Option<String>,
    pub(super) external_id: Option<String>,
    pub(super) duration_seconds: Option<u32>,
}

/// A client of STS.
pub(super) struct TokenService<'a> {
    pub(super) network: &'a Network,
    pub(super) region: &'a str,
    /// The URL that replaces the endpoint of the region.
    pub(super) endpoint: Option<String>,
    pub(super) variant: AwsHost,
}

#[derive(Deserialize)]
struct RoleResponse {
    #[serde(rename = "AssumeRoleResult", alias = "AssumeRoleWithWebIdentityResult")]
    result: RoleResult,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RoleResult {
    credentials: IssuedKey,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct FailureResponse {
    error: FailureDetails,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct FailureDetails {
    code: String,
    message: String,
}

impl TokenService<'_> {
    /// Assumes `role` with the credentials of another identity.
    pub(super) async fn assume(
        &self,
        role: &Role,
        source: &Credential,
        now: SystemTime,
    ) -> Result<Credential, Failure> {
        let (mut head, body) = self.request("AssumeRole", role, None)?.into_parts();
        let credentials = source.for_signing().map_err(|_| {
            Failure::new(Cause::Invalid, "the credentials of its source cannot sign a request; check them")
        })?;
        let host = head.uri.authority().and_then(|host| HeaderValue::from_str(host.as_str()).ok());
        head.headers.extend(host.map(|host| (header::HOST, host)));
        let (path, query) = canonical_target(&head.uri);
        let request = CanonicalRequest {
            method: &head.method,
            path: &path,
            query: &query,
            payload_hash: &sign::payload_hash(&body),
        };
        let scope = Scope { region: self.region, service: "sts" };
        sign::sign(&request, &mut head.headers, &credentials, scope, now);
        let response = service::send(self.network, Request::from_parts(head, body)).await?;
        parse(&response, "AssumeRoleResponse", source.session_token.as_deref())
    }

    /// Assumes `role` with the token of an OpenID Connect provider.
    pub(super) async fn assume_with_token(
        &self,
        role: &Role,
        token_file: &str,
    ) -> Result<Credential, Failure> {
        let token = service::read_token(token_file)?;
        let request = self.request("AssumeRoleWithWebIdentity", role, Some(&token))?;
        let response = service::send(self.network, request).await?;
        parse(&response, "AssumeRoleWithWebIdentityResponse", Some(&token))
    }

    fn request(&self, action: &str, role: &Role, token: Option<&str>) -> Result<Request<Bytes>, Failure> {
        let duration = role.duration_seconds.map(|seconds| seconds.to_string());
        let parameters = [
            ("Action", Some(action)),
            ("Version", Some("2011-06-15")),
            ("RoleArn", Some(role.arn.as_str())),
            ("RoleSessionName", Some(role.session_name.as_deref().unwrap_or("leasehold"))),
            ("ExternalId", role.external_id.as_deref()),
            ("DurationSeconds", duration.as_deref()),
            ("WebIdentityToken", token),
        ];
        let parameters: Vec<_> =
            parameters.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
        let request =
            Request::post(self.url()?).header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
        service::request(request, service::encode(&parameters).into())
    }

    fn url(&self) -> Result<String, Failure> {
        let (region, domain) = (self.region, service::domain(self.region, self.variant));
        match &self.endpoint {
            Some(url) => Ok(url.clone()),
            // The usual endpoints of GovCloud comply.
            None if self.variant.fips && !region.starts_with("us-gov-") => {
                let message = format!(
                    "FIPS is required, but the role would be assumed without it; set AWS_ENDPOINT_URL_STS to the \
                     FIPS endpoint of STS in {region}, or use a credential_process"
                );
                Err(Failure::new(Cause::Invalid, message))
            }
            None if self.variant.fips && self.variant.dual_stack => {
                Ok(format!("https://sts-fips.{region}.{domain}/"))
            }
            None => Ok(format!("https://sts.{region}.{domain}/")),
        }
    }
}

/// Returns the path and the query of an endpoint as STS signs them. It encodes the path once more.
fn canonical_target(uri: &Uri) -> (String, String) {
    let segments = uri.path().split('/').map(|it| utf8_percent_encode(it, service::RESERVED).to_string());
    let pairs = uri.query().unwrap_or_default().split_terminator('&');
    let mut pairs = Vec::from_iter(pairs.map(|pair| pair.split_once('=').unwrap_or((pair, ""))));
    pairs.sort_unstable();
    let pairs = pairs.iter().map(|(name, value)| format!("{name}={value}"));
    (Vec::from_iter(segments).join("/"), Vec::from_iter(pairs).join("&"))
}

/// Returns the credentials in a response. An error omits `secret`, which the request contained.
fn parse(response: &Response<Bytes>, root: &str, secret: Option<&str>) -> Result<Credential, Failure> {
    let (status, document) = (response.status(), response.body());
    if status.is_success() {
        let response: RoleResponse = xml::parse(document, root).map_err(|_| {
            Failure::new(
                Cause::Unclear,
                "the server does not respond as STS does; check AWS_ENDPOINT_URL_STS",
            )
        })?;
        return Ok(response.result.credentials.into());
    }
    // Ceph sends errors in the format of S3.
    let details = xml::parse(document, "ErrorResponse").map(|response: FailureResponse| response.error);
    let FailureDetails { code, message } =
        details.or_else(|_| xml::parse(document, "Error")).unwrap_or_default();
    let cause = match Cause::of_status(status) {
        _ if STS_OUTAGE_CODES.contains(&code.as_str()) => Cause::Outage,
        Cause::Unclear if REFUSAL_CODES.contains(&code.as_str()) => Cause::Refusal,
        cause => cause,
    };
    let mut details = [code, message].join(" ");
    if let Some(secret) = secret {
        details = details.replace(secret, "…");
    }
    let advice = if cause == Cause::Outage { "try again" } else { "check the role and its trust policy" };
    Err(Failure::new(cause, format!("STS responded with status {status}, {:?}; {advice}", details.trim())))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn endpoint_is_signed_encoded_and_sorted() {
        let target = |url: &str| canonical_target(&url.parse().unwrap());
        assert_eq!(target("https://host"), ("/".into(), String::new()));
        assert_eq!(target("https://host/t:1/a%20b?b=1&a"), ("/t%3A1/a%2520b".into(), "a=&b=1".into()));
    }

    #[test]
    fn url_depends_on_partition_fips_and_dual_stack() {
        let network = Network::new(Duration::from_secs(1));
        for (region, fips, dual_stack, expected) in [
            ("eu-west-1", false, false, Some("https://sts.eu-west-1.amazonaws.com/")),
            ("eu-west-1", false, true, Some("https://sts.eu-west-1.api.aws/")),
            ("cn-north-1", false, false, Some("https://sts.cn-north-1.amazonaws.com.cn/")),
            ("cn-north-1", false, true, Some("https://sts.cn-north-1.api.amazonwebservices.com.cn/")),
            ("eusc-de-east-1", false, false, Some("https://sts.eusc-de-east-1.amazonaws.eu/")),
            ("us-gov-west-1", true, false, Some("https://sts.us-gov-west-1.amazonaws.com/")),
            ("us-gov-west-1", true, true, Some("https://sts-fips.us-gov-west-1.api.aws/")),
            ("us-east-1", true, false, None),
        ] {
            let variant = AwsHost { fips, dual_stack, ..AwsHost::default() };
            let service = TokenService { network: &network, region, endpoint: None, variant };
            assert_eq!(service.url().ok().as_deref(), expected);
        }
    }
}
