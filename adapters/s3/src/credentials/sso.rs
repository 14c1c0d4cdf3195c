//! Loads credentials from IAM Identity Center, with the access token of `aws sso login`.

use std::time::SystemTime;

use bytes::Bytes;
use http::Request;
use jiff::Timestamp;
use leasehold_core::Result;
use serde::Deserialize;
use sha1::{Digest, Sha1};

use super::{
    credential::Credential,
    failure::{Cause, Failure},
    service,
};
use crate::{
    aws_host::AwsHost,
    http::Network,
    shared_config::{Profile, SharedConfig},
    variables::Variables,
};

/// A role of IAM Identity Center.
pub(super) struct SingleSignOn {
    pub(super) profile: String,
    account_id: String,
    role_name: String,
    region: String,
    /// The AWS CLI names the file of a token after the session, or else after the start URL.
    token_name: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct CachedToken {
    access_token: String,
    expires_at: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RoleResponse {
    role_credentials: RoleCredentials,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RoleCredentials {
    access_key_id: String,
    secret_access_key: String,
    session_token: String,
    /// Milliseconds since 1970.
    expiration: i64,
}

impl SingleSignOn {
    /// Returns `None` if the profile names neither an account nor a role.
    pub(super) fn new(config: &SharedConfig, profile: Profile<'_>) -> Result<Option<Self>> {
        if !profile.has("sso_account_id") && !profile.has("sso_role_name") {
            return Ok(None);
        }
        let session_name = profile.get_even_if_empty("sso_session");
        let session = session_name.map(|name| {
            let missing =
                || profile.invalid(&format!("names the sso-session {name:?}, which does not exist; add it"));
            config.section("sso-session", name).ok_or_else(missing)
        });
        let session = session.transpose()?;
        let setting =
            |name: &str| match (profile.get(name), session.and_then(|session| session.get(name))) {
                (Some(own), Some(shared)) if own != shared => Err(profile
                    .invalid(&format!("and its sso-session differ in {name}; remove one of the values"))),
                (Some(value), _) | (_, Some(value)) => Ok(value.to_owned()),
                (None, None) => Err(profile.invalid(&format!("lacks {name} for single sign-on; add it"))),
            };
        let start_url = setting("sso_start_url")?;
        Ok(Some(Self {
            profile: profile.name.to_owned(),
            account_id: setting("sso_account_id")?,
            role_name: setting("sso_role_name")?,
            region: setting("sso_region")?,
            token_name: session_name.map_or(start_url, str::to_owned),
        }))
    }

    /// Loads the credentials of the role. `endpoint` replaces the portal of the region.
    pub(super) async fn load(
        &self,
        network: &Network,
        variables: &Variables,
        endpoint: Option<&str>,
        variant: AwsHost,
        now: SystemTime,
    ) -> Result<Credential, Failure> {
        let profile = shlex::try_quote(&self.profile).unwrap_or("NAME".into());
        let advice = format!("run \"aws sso login --profile {profile}\"");
        let token = self.token(variables, now, &advice)?;
        let url = variables.get("AWS_SSO_ENDPOINT").unwrap_or_else(|| {
            let portal = portal(&self.region, variant);
            format!("{}/federation/credentials", endpoint.unwrap_or(&portal).trim_end_matches('/'))
        });
        let query = service::encode(&[("role_name", &self.role_name), ("account_id", &self.account_id)]);
        let request = Request::get(format!("{url}?{query}")).header("x-amz-sso_bearer_token", token);
        let response = service::send(network, service::request(request, Bytes::new())?).await?;
        let role = service::parse_json::<RoleResponse>(&service::body(response, &advice)?)?.role_credentials;
        Ok(Credential {
            access_key_id: role.access_key_id,
            secret_access_key: role.secret_access_key,
            session_token: Some(role.session_token),
            expires_at: Timestamp::from_millisecond(role.expiration)
                .ok()
                .and_then(|time| time.try_into().ok()),
        })
    }

    fn token(&self, variables: &Variables, now: SystemTime, advice: &str) -> Result<String, Failure> {
        let path = format!("~/.aws/sso/cache/{}.json", hex_sha1(self.token_name.as_bytes()));
        let text = service::read_token(&variables.expand_home(&path));
        // The AWS CLI may be writing the file.
        let token: CachedToken = text
            .and_then(|text| service::parse_json(text.as_bytes()))
            .map_err(|_| Failure::new(Cause::Unclear, format!("it has no token; {advice}")))?;
        if service::parse_time(&token.expires_at).is_none_or(|time| time <= now) {
            return Err(Failure::new(Cause::Refusal, format!("its token has expired; {advice}")));
        }
        Ok(token.access_token)
    }
}

fn portal(region: &str, variant: AwsHost) -> String {
    format!("https://portal.sso.{region}.{}", service::domain(region, variant))
}

/// Returns the SHA-1 of a text in hexadecimal, as the AWS CLI names its cache files.
pub(super) fn hex_sha1(text: &[u8]) -> String {
    let mut hex = String::new();
    crate::sign::push_hex(&mut hex, &Sha1::digest(text));
    hex
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn portal_depends_on_dual_stack() {
        let url = |dual_stack| portal("eu-west-1", AwsHost { dual_stack, ..AwsHost::default() });
        assert_eq!(url(false), "https://portal.sso.eu-west-1.amazonaws.com");
        assert_eq!(url(true), "https://portal.sso.eu-west-1.api.aws");
    }
}
