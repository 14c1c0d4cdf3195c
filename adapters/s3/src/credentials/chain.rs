//! The default credential chain of AWS. The first configured source provides the credentials.

use std::collections::HashMap;

use leasehold_core::{Error, ErrorKind, Result};
use reqsign_aws_v4::{
    AssumeRoleCredentialProvider, AssumeRoleWithWebIdentityCredentialProvider as WebIdentity, Credential,
    ECSCredentialProvider, EnvCredentialProvider, IMDSv2CredentialProvider, RequestSigner,
    SSOCredentialProvider, StaticCredentialProvider,
};
use reqsign_core::{Context, ProvideCredential, Signer};

use super::process::CredentialProcess;
use crate::shared_config::SharedConfig;

/// The largest number of roles that a profile can assume one after the other.
const MAX_ROLES: usize = 8;

/// Loads credentials from environment variables, the shared configuration files, a web identity,
/// the container or the EC2 instance, in this order.
pub(crate) struct CredentialChain {
    context: Context,
    /// The profile that the program chose. If there is one, no other source is used.
    profile: Option<String>,
    /// The region of the Security Token Service.
    region: String,
    requires_fips: bool,
}

/// A profile and its settings.
#[derive(Clone, Copy)]
struct Profile<'a> {
    name: &'a str,
    settings: &'a HashMap<String, String>,
}

impl CredentialChain {
    pub(crate) fn new(context: Context, profile: Option<String>, region: String) -> Self {
        Self { context, profile, region, requires_fips: false }
    }

    /// Sets whether requests to the Security Token Service must use a FIPS endpoint.
    pub(crate) fn requires_fips(self, requires_fips: bool) -> Self {
        Self { requires_fips, ..self }
    }

    /// Loads the credentials. Reads all files and variables again, because they may have changed.
    ///
    /// # Errors
    /// - [`PermissionDenied`](ErrorKind::PermissionDenied) if no source is configured, or the first
    ///   configured one provides no credentials.
    /// - [`Unavailable`](ErrorKind::Unavailable) if that source may provide them later.
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if a profile is incomplete or has a setting that
    ///   is not supported.
    pub(super) async fn load(&self) -> Result<Credential> {
        if self.profile.is_none() {
            let names = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];
            check_pair("the environment", names, |name| self.context.env_var(name).is_some())?;
            if let Some(found) = self.load_from("the environment", EnvCredentialProvider::new()).await? {
                return Ok(found);
            }
        }
        if let Some(found) = self.load_profile().await? {
            return Ok(found);
        }
        if self.context.env_var("AWS_WEB_IDENTITY_TOKEN_FILE").is_some() {
            self.check_sts_endpoint()?;
        }
        let web_identity = WebIdentity::new().with_region(self.region.clone()).with_regional_sts_endpoint();
        if let Some(found) = self.load_from("the web identity", web_identity).await? {
            return Ok(found);
        }
        if let Some(found) = self.load_from("the container", ECSCredentialProvider::new()).await? {
            return Ok(found);
        }
        let message =
            "no credentials were found; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or a profile";
        match IMDSv2CredentialProvider::new().provide_credential(&self.context).await {
            Ok(Some(found)) => Ok(found),
            Ok(None) => Err(Error::new(ErrorKind::PermissionDenied, message)),
            // Most machines are not EC2 instances, so this service does not exist.
            Err(source) => Err(Error::new(ErrorKind::PermissionDenied, message).with_source(source)),
        }
    }

    async fn load_profile(&self) -> Result<Option<Credential>> {
        let named = self.profile.clone().or_else(|| self.context.env_var("AWS_PROFILE"));
        let name = named.as_deref().unwrap_or("default");
        let config = SharedConfig::load(&self.context);
        if named.is_none() && config.profile(name).is_none() {
            return Ok(None);
        }
        match self.load_with_roles(&config, name).await? {
            None if self.profile.is_some() => {
                let message =
                    format!("profile {name:?} has no credentials; add some, or choose another profile");
                Err(Error::new(ErrorKind::PermissionDenied, message))
            }
            found => Ok(found),
        }
    }

    /// Follows the source profiles to one that has credentials, and then assumes the roles in
    /// reverse order.
    async fn load_with_roles(&self, config: &SharedConfig, name: &str) -> Result<Option<Credential>> {
        let mut roles: Vec<Profile<'_>> = Vec::new();
        let mut name = name;
        let source = loop {
            let settings = config.profile(name).ok_or_else(|| config.no_such_profile(name))?;
            config.check_profile(name)?;
            let profile = Profile { name, settings };
            if profile.get("role_arn").is_some() {
                self.check_sts_endpoint()?;
            }
            // A profile can be its own source, with a role and the credentials to assume it.
            let is_own_source = roles.last().is_some_and(|role| role.name == name);
            let has_source =
                profile.get("role_arn").is_some() && profile.get("web_identity_token_file").is_none();
            if !has_source || is_own_source {
                break self.load_own(config, profile).await?;
            }
            if roles.len() == MAX_ROLES {
                return Err(profile.invalid("has too many source profiles; check for a cycle"));
            }
            roles.push(profile);
            match (profile.get("source_profile"), profile.get("credential_source")) {
                (Some(source), None) => name = source,
                (None, Some(source)) => break self.load_credential_source(profile, source).await?,
                _ => {
                    return Err(
                        profile.invalid("needs either source_profile or credential_source for its role")
                    );
                }
            }
        };
        let Some(mut credential) = source else {
            return match roles.last() {
                None => Ok(None),
                Some(role) => Err(role.invalid("assumes a role, but its source has no credentials")),
            };
        };
        for role in roles.into_iter().rev() {
            credential = self.assume_role(role, &credential).await?;
        }
        Ok(Some(credential))
    }

    /// Loads the credentials of a profile that needs no source.
    async fn load_own(&self, config: &SharedConfig, profile: Profile<'_>) -> Result<Option<Credential>> {
        let source = format!("profile {:?}", profile.name);
        if let (Some(role), Some(file)) = (profile.get("role_arn"), profile.get("web_identity_token_file")) {
            let provider = WebIdentity::with_config(role.to_owned(), file.into());
            let provider = provider.with_region(self.region.clone()).with_regional_sts_endpoint();
            return self.load_from(&source, provider).await;
        }
        if profile.get("sso_account_id").is_some() {
            return self.load_sso(config, profile).await.map(Some);
        }
        check_pair(&source, ["aws_access_key_id", "aws_secret_access_key"], |name| {
            profile.get(name).is_some()
        })?;
        if let (Some(id), Some(secret)) =
            (profile.get("aws_access_key_id"), profile.get("aws_secret_access_key"))
        {
            let session_token = profile.get("aws_session_token").map(str::to_owned);
            return Ok(Some(Credential {
                access_key_id: id.to_owned(),
                secret_access_key: secret.to_owned(),
                session_token,
                expires_in: None,
            }));
        }
        if let Some(command) = profile.get("credential_process") {
            return self.load_from(&source, CredentialProcess(command.to_owned())).await;
        }
        if profile.get("login_session").is_some() {
            return Err(profile.unsupported("login_session"));
        }
        Ok(None)
    }

    /// Loads the credentials that `credential_source` names.
    async fn load_credential_source(&self, profile: Profile<'_>, source: &str) -> Result<Option<Credential>> {
        match source {
            "Environment" => self.load_from("the environment", EnvCredentialProvider::new()).await,
            "EcsContainer" => self.load_from("the container", ECSCredentialProvider::new()).await,
            "Ec2InstanceMetadata" => self.load_from("the instance", IMDSv2CredentialProvider::new()).await,
            _ => Err(profile.invalid(
                "has an unknown credential_source; it is Environment, EcsContainer or Ec2InstanceMetadata",
            )),
        }
    }

    /// Loads credentials from IAM Identity Center, with the token of `aws sso login`.
    async fn load_sso(&self, config: &SharedConfig, profile: Profile<'_>) -> Result<Credential> {
        let session = config.section("sso-session", profile.settings.get("sso_session"));
        let setting = |name: &str| {
            let setting = profile.get(name).or_else(|| session?.get(name).map(String::as_str));
            setting.ok_or_else(|| profile.invalid(&format!("lacks {name} for single sign-on")))
        };
        // The AWS CLI names the file of a token after the session, or after the URL if a profile
        // has no session.
        let token = profile.get("sso_session").map_or_else(|| setting("sso_start_url"), Ok)?;
        let provider = SSOCredentialProvider::new()
            .with_account_id(setting("sso_account_id")?)
            .with_role_name(setting("sso_role_name")?)
            .with_region(setting("sso_region")?)
            .with_start_url(token);
        let message = format!(
            "profile {0:?} cannot sign in, or its token has expired; run \"aws sso login --profile {0}\"",
            profile.name
        );
        let found = provider.provide_credential(&self.context).await;
        let found =
            found.map_err(|source| Error::new(ErrorKind::PermissionDenied, &message).with_source(source))?;
        found.ok_or_else(|| Error::new(ErrorKind::PermissionDenied, message))
    }

    async fn assume_role(&self, profile: Profile<'_>, source: &Credential) -> Result<Credential> {
        if profile.get("mfa_serial").is_some() {
            return Err(profile.unsupported("mfa_serial"));
        }
        let mut source_provider =
            StaticCredentialProvider::new(&source.access_key_id, &source.secret_access_key);
        if let Some(token) = &source.session_token {
            source_provider = source_provider.with_session_token(token);
        }
        let signer =
            Signer::new(self.context.clone(), source_provider, RequestSigner::new("sts", &self.region));
        let role = profile.get("role_arn").unwrap_or_default().to_owned();
        let session = profile.get("role_session_name").unwrap_or("leasehold").to_owned();
        let mut provider = AssumeRoleCredentialProvider::new(role, signer)
            .with_role_session_name(session)
            .with_region(self.region.clone())
            .with_regional_sts_endpoint();
        if let Some(id) = profile.get("external_id") {
            provider = provider.with_external_id(id.to_owned());
        }
        if let Some(seconds) = profile.get("duration_seconds") {
            let seconds = seconds
                .parse()
                .map_err(|_| profile.invalid("has a duration_seconds that is not a number"))?;
            provider = provider.with_duration_seconds(seconds);
        }
        let found = self.load_from(&format!("the role of profile {:?}", profile.name), provider).await?;
        found.ok_or_else(|| profile.invalid("has a role that provides no credentials"))
    }

    /// Fails if FIPS is required, but the endpoint of the Security Token Service is the usual one.
    fn check_sts_endpoint(&self) -> Result<()> {
        let region = &self.region;
        // The usual endpoints of GovCloud comply.
        if !self.requires_fips
            || region.starts_with("us-gov-")
            || self.context.env_var("AWS_ENDPOINT_URL_STS").is_some()
        {
            return Ok(());
        }
        Err(Error::invalid_input(format!(
            "FIPS is required, but a role would be assumed without it; set AWS_ENDPOINT_URL_STS to the FIPS \
             endpoint of STS in {region}, or use a credential_process"
        )))
    }

    /// Loads credentials from `provider`. Returns `None` if it is not configured.
    async fn load_from(
        &self,
        source: &str,
        provider: impl ProvideCredential<Credential = Credential>,
    ) -> Result<Option<Credential>> {
        provider.provide_credential(&self.context).await.map_err(|error| {
            let kind =
                if error.is_retryable() { ErrorKind::Unavailable } else { ErrorKind::PermissionDenied };
            Error::new(kind, format!("{source} provides no credentials: {error}")).with_source(error)
        })
    }
}

/// Fails if `source` has half of an access key. The next source would have another identity.
fn check_pair(source: &str, [id, secret]: [&str; 2], is_set: impl Fn(&str) -> bool) -> Result<()> {
    let (present, missing) = match (is_set(id), is_set(secret)) {
        (true, false) => (id, secret),
        (false, true) => (secret, id),
        _ => return Ok(()),
    };
    Err(Error::invalid_input(format!("{source} has {present} but not {missing}; set both or neither")))
}

impl<'a> Profile<'a> {
    fn get(self, setting: &str) -> Option<&'a str> {
        self.settings.get(setting).map(String::as_str).filter(|value| !value.is_empty())
    }

    fn invalid(self, problem: &str) -> Error {
        Error::invalid_input(format!("profile {:?} {problem}", self.name))
    }

    fn unsupported(self, setting: &str) -> Error {
        self.invalid(&format!(
            "uses {setting}, which is not supported; let the credential_process of another profile run \
             \"aws configure export-credentials --profile {}\"",
            self.name
        ))
    }
}

#[cfg(test)]
mod tests;
