//! The parts of requests and responses that all services for credentials share.

use std::{
    fs,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use http::{Request, Response, request::Builder};
use jiff::Timestamp;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, de::DeserializeOwned};

use super::{
    credential::Credential,
    failure::{Cause, Failure},
};
use crate::{
    aws_host::{self, AwsHost},
    http::{Network, is_link_local},
};

/// The time limit for a response of a service.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The time limit for a response of a metadata service. Some networks drop its packets without an
/// error.
const METADATA_TIMEOUT: Duration = Duration::from_secs(1);

/// The characters that AWS requires to be percent-encoded.
pub(super) const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Credentials as STS, a container, an instance and a process return them.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct IssuedKey {
    access_key_id: String,
    secret_access_key: String,
    session_token: Option<String>,
    /// The session token of a container or an instance.
    token: Option<String>,
    expiration: Option<String>,
}

impl From<IssuedKey> for Credential {
    fn from(key: IssuedKey) -> Self {
        Self {
            access_key_id: key.access_key_id,
            secret_access_key: key.secret_access_key,
            session_token: key.session_token.or(key.token),
            // Without a time, the credentials are replaced when the server rejects them.
            expires_at: key.expiration.as_deref().and_then(parse_time),
        }
    }
}

/// Returns the domain of STS and SSO in `region`. The source is `partitions.json` of botocore.
pub(super) fn domain(region: &str, variant: AwsHost) -> &'static str {
    match aws_host::domain(region) {
        domain if !variant.dual_stack => domain,
        "amazonaws.com.cn" => "api.amazonwebservices.com.cn",
        "amazonaws.eu" => "api.amazonwebservices.eu",
        "c2s.ic.gov" => "api.aws.ic.gov",
        "cloud.adc-e.uk" => "api.cloud-aws.adc-e.uk",
        "csp.hci.ic.gov" => "api.aws.hci.ic.gov",
        "sc2s.sgov.gov" => "api.aws.scloud",
        _ => "api.aws",
    }
}

/// Finishes a request.
pub(super) fn request(builder: Builder, body: Bytes) -> Result<Request<Bytes>, Failure> {
    let request = builder.body(body).ok().filter(|request| request.uri().scheme().is_some());
    request.ok_or_else(|| Failure::new(Cause::Invalid, "its URL or its token is not valid; correct it"))
}

/// Sends a request once. The client of the bucket retries a call after an outage.
pub(super) async fn send(network: &Network, request: Request<Bytes>) -> Result<Response<Bytes>, Failure> {
    let timeout = if is_link_local(request.uri()) { METADATA_TIMEOUT } else { TIMEOUT };
    Ok(network.fetch(request, timeout).await?)
}

/// Returns the body of a successful response. `advice` is the next step, except after an outage.
pub(super) fn body(response: Response<Bytes>, advice: &str) -> Result<Bytes, Failure> {
    let status = response.status();
    if status.is_success() {
        return Ok(response.into_body());
    }
    let cause = Cause::of_status(status);
    let advice = if cause == Cause::Outage { "try again" } else { advice };
    Err(Failure::new(cause, format!("the response has status {status}; {advice}")))
}

/// Parses a document with credentials. The error omits that of serde, which can quote a secret.
pub(super) fn parse_json<T: DeserializeOwned>(document: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(document).map_err(|_| {
        Failure::new(Cause::Unclear, "the result is not a JSON document with an access key; check the source")
    })
}

/// Parses a time in the format of RFC 3339. Older versions of the AWS CLI end it with `UTC`.
pub(super) fn parse_time(text: &str) -> Option<SystemTime> {
    let time = text.strip_suffix("UTC").map_or_else(|| text.parse(), |time| format!("{time}Z").parse());
    time.ok().and_then(|time: Timestamp| time.try_into().ok())
}

/// Encodes the parameters of a query or a form.
pub(super) fn encode(parameters: &[(&str, &str)]) -> String {
    let pairs =
        parameters.iter().map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, RESERVED)));
    pairs.collect::<Vec<_>>().join("&")
}

/// Reads a file with a token, without the byte order mark and the line break that editors add.
pub(super) fn read_token(path: &str) -> Result<String, Failure> {
    let unusable =
        |problem: String| Failure::new(Cause::Unclear, format!("{path} {problem}; check this file"));
    let text = fs::read_to_string(path).map_err(|error| unusable(format!("cannot be read: {error}")))?;
    match text.trim_start_matches('\u{feff}').trim() {
        "" => Err(unusable("is empty".to_owned())),
        token => Ok(token.to_owned()),
    }
}
