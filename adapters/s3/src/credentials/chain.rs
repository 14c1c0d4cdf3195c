//! Loads credentials from the source that the AWS CLI would use.

use std::sync::Arc;

use leasehold_core::{BoxFuture, Environment, Error, ErrorKind, Result};
use parking_lot::Mutex;

use super::{credential::Credential, order::Setup, process, source::Source, sts::TokenService};
use crate::{aws_host::AwsHost, http::Network, shared_config::SharedConfig, variables::Variables};

/// The default credential chain of AWS.
pub(crate) struct CredentialChain {
    variables: Variables,
    /// The profile that the program chose.
    profile: Option<String>,
    /// The region of the Security Token Service.
    region: String,
    variant: AwsHost,
    network: Arc<Network>,
    environment: Environment,
    /// The name of the source that was chosen last.
    last_source: Mutex<Option<String>>,
}

/// The configured URLs of the services that issue credentials.
struct Endpoints {
    sts: Option<String>,
    sso: Option<String>,
}

impl CredentialChain {
    pub(crate) fn new(
        variables: Variables,
        profile: Option<String>,
        region: String,
        network: Arc<Network>,
        environment: Environment,
    ) -> Self {
        let last_source = Mutex::default();
        Self { variables, profile, region, variant: AwsHost::default(), network, environment, last_source }
    }

    /// Sets whether STS needs a FIPS endpoint, and whether STS and SSO use those for IPv4 and IPv6.
    pub(crate) fn endpoint_variant(self, fips: bool, dual_stack: bool) -> Self {
        Self { variant: AwsHost { fips, dual_stack, ..self.variant }, ..self }
    }

    /// Loads the credentials. Reads all files and variables again, because they may have changed.
    ///
    /// `is_renewal` says whether this chain has returned credentials before.
    ///
    /// # Errors
    /// - [`PermissionDenied`](ErrorKind::PermissionDenied) if no source is configured, or the first
    ///   configured one provides no credentials.
    /// - [`Unavailable`](ErrorKind::Unavailable) if that source may provide them later.
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if a file is not valid, or a profile is
    ///   incomplete or has a setting that is not supported.
    pub(super) async fn load(&self, is_renewal: bool) -> Result<Credential> {
        let (source, endpoints) = self.choose()?;
        self.load_from(&source, &endpoints, is_renewal).await
    }

    fn choose(&self) -> Result<(Source, Endpoints)> {
        let variables = &self.variables;
        let config = SharedConfig::load(variables)?;
        let name = self.profile.clone().or_else(|| variables.get("AWS_PROFILE"));
        if let Some(name) = &name {
            config.check_exists(name)?;
        }
        let profile = config.profile(name.as_deref().unwrap_or("default"));
        let setup = Setup { variables, config: &config, profile, is_explicit: self.profile.is_some() };
        let source = setup.choose()?.ok_or_else(|| self.no_credentials())?;
        self.warn_of_change(source.to_string());
        let [sts, sso] = ["sts", "sso"].map(|service| config.endpoint_url(variables, profile.name, service));
        Ok((source, Endpoints { sts, sso }))
    }

    /// Warns if `source` is not the last one of this chain.
    fn warn_of_change(&self, source: String) {
        if let Some(last) = self.last_source.lock().replace(source.clone()).filter(|last| *last != source) {
            tracing::warn!("the AWS settings have changed: credentials come from {source} instead of {last}");
        }
    }

    fn load_from<'a>(
        &'a self,
        source: &'a Source,
        endpoints: &'a Endpoints,
        is_renewal: bool,
    ) -> BoxFuture<'a, Result<Credential>> {
        Box::pin(async move {
            let (network, variant) = (&*self.network, self.variant);
            let sts =
                TokenService { network, region: &self.region, endpoint: endpoints.sts.clone(), variant };
            let loaded = match source {
                Source::Key { key, .. } => Ok(key.clone()),
                Source::Process { line, .. } => process::load(line).await,
                Source::SingleSignOn(sso) => {
                    let now = self.environment.clock.wall();
                    sso.load(network, &self.variables, endpoints.sso.as_deref(), variant, now).await
                }
                Source::WebIdentity { role, token_file } => sts.assume_with_token(role, token_file).await,
                Source::Role { role, source } => {
                    let source = self.load_from(source, endpoints, is_renewal).await?;
                    sts.assume(role, &source, self.environment.clock.wall()).await
                }
                Source::Container(container) => container.load(network).await,
                Source::Instance(service) => service
                    .load(network, is_renewal)
                    .await
                    .transpose()
                    .ok_or_else(|| self.no_credentials())?,
            };
            loaded.map_err(|failure| failure.into_error(source, is_renewal))
        })
    }

    fn no_credentials(&self) -> Error {
        let message = match &self.profile {
            Some(name) => format!("profile {name:?} has no credentials; add some, or choose another profile"),
            None => {
                "no credentials were found; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or a profile"
                    .into()
            }
        };
        Error::new(ErrorKind::PermissionDenied, message)
    }
}
