//! Opens a bucket with the settings of its builder, and finds the missing ones.

use std::{
    net::IpAddr,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use http::{HeaderValue, Uri};
use leasehold_core::{Error, Result, transfer::Link};

use crate::{
    active_profile::ActiveProfile,
    aws_host::{self, AwsHost},
    bucket,
    builder::{CredentialSource, S3Builder},
    client::S3Client,
    credentials::{Authentication, CachedCredentials, CredentialChain, CredentialProvider},
    endpoint::{AddressingStyle, Endpoint},
    http::{HttpClient, Network},
    server::Server,
    store::{S3, Settings},
    write_history::KnownHistories,
};

/// The smallest part that S3 accepts, except for the last one.
const MIN_PART_BYTES: u64 = 5 << 20;
const MAX_PART_BYTES: u64 = 5 << 30;

impl S3Builder {
    pub(crate) async fn open(self) -> Result<S3> {
        self.check_limits()?;
        let new_value_headers = self.new_values.headers()?;
        let profile = ActiveProfile::load(self.variables.clone(), self.profile.clone());
        let uses_chain = matches!(self.credential_source, CredentialSource::DefaultChain);
        if uses_chain || self.region.is_none() || self.endpoint.is_none() {
            profile.check()?;
        }
        let network = Arc::new(Network::new(self.connect_timeout).ca_bundle(profile.ca_bundle()));
        let custom_url = self.endpoint.clone().or_else(|| profile.endpoint_url("s3"));
        let region = self.find_region(&profile, custom_url.is_none(), &network).await?;
        let fips = self.fips.map_or_else(|| profile.uses_fips(), Ok)?;
        let endpoint = self.find_endpoint(&profile, &region, custom_url.as_deref(), fips)?;
        let cached =
            |provider| Authentication::Signature(CachedCredentials::new(provider, self.environment.clone()));
        let authentication = match self.credential_source {
            CredentialSource::Anonymous => Authentication::Anonymous,
            CredentialSource::BearerToken(token) => Authentication::BearerToken(bearer_header(&token)?),
            CredentialSource::AccessKey { id, secret } => {
                cached(CredentialProvider::AccessKey { id, secret })
            }
            CredentialSource::DefaultChain => {
                let chain = CredentialChain::new(
                    self.variables,
                    self.profile,
                    region.clone(),
                    network.clone(),
                    self.environment.clone(),
                );
                let dual_stack = self.dual_stack.map_or_else(|| profile.uses_dual_stack_for_all(), Ok)?;
                cached(CredentialProvider::Chain(chain.endpoint_variant(fips, dual_stack)))
            }
            #[cfg(feature = "aws")]
            CredentialSource::Provider(provider) => cached(CredentialProvider::Sdk(provider)),
        };
        let retry_time = if self.retry.max_attempts == 1 { Duration::ZERO } else { self.retry_time };
        let link = Link::new(retry_time, self.environment.clone()).parallel();
        let http = HttpClient::new(&network, &endpoint.server, link)?;
        if matches!(authentication, Authentication::BearerToken(_)) {
            http.check_confidential()?;
        }
        let host = endpoint.server.host().unwrap_or_default();
        let is_r2 = host.ends_with(".r2.cloudflarestorage.com");
        let is_aws = custom_url.is_none() || aws_host::is_s3(host, &region);
        let is_documented = is_aws || is_r2 || self.is_documented;
        let server = Server::new(&endpoint, &self.test_prefix, self.check_nested_keys);
        let store = S3 {
            settings: Settings {
                part_bytes: self.part_bytes,
                needs_equal_parts: is_r2,
                has_late_keys: !is_aws,
                max_value_bytes: self.max_value_bytes,
                conditional_delete: self.conditional_delete.unwrap_or(is_aws),
                conditional_multipart: self.conditional_multipart.unwrap_or(is_aws || is_r2),
            },
            client: Arc::new(S3Client {
                http,
                new_value_headers,
                requester_pays: self.requester_pays,
                endpoint,
                region,
                authentication,
                retry: self.retry,
                timeout: self.timeout,
                environment: self.environment,
                bucket_exists: AtomicBool::new(false),
                histories: KnownHistories::default(),
                server: (!is_documented).then(|| Arc::new(server)),
            }),
        };
        if self.create {
            bucket::create(&store.client)
                .await
                .map_err(|error| error.with_operation("create").with_store(&store))?;
        }
        Ok(store)
    }

    fn check_limits(&self) -> Result<()> {
        if !(MIN_PART_BYTES..=MAX_PART_BYTES).contains(&self.part_bytes) {
            return Err(Error::invalid_input("part_bytes must be from 5 MiB to 5 GiB"));
        }
        if self.retry.max_attempts == 0 || self.timeout.is_zero() || self.connect_timeout.is_zero() {
            return Err(Error::invalid_input("max_attempts and time limits must not be 0"));
        }
        Ok(())
    }

    /// Returns the region, from the program or from its environment.
    async fn find_region(&self, profile: &ActiveProfile, is_aws: bool, network: &Network) -> Result<String> {
        check_region(match self.region.clone().or_else(|| profile.region()) {
            Some(region) => Some(region),
            // Most other servers ignore the region.
            None if !is_aws => Some("us-east-1".to_owned()),
            None => {
                profile.check_exists()?;
                match profile.metadata_service() {
                    Some(service) => service.region(network, &self.environment).await,
                    None => None,
                }
            }
        })
    }

    fn find_endpoint(
        &self,
        profile: &ActiveProfile,
        region: &str,
        custom_url: Option<&str>,
        fips: bool,
    ) -> Result<Endpoint> {
        if fips && custom_url.is_some() {
            return Err(Error::invalid_input(
                "AWS_USE_FIPS_ENDPOINT or fips selects an endpoint, but another one is set; remove that \
                 endpoint, or set fips to false",
            ));
        }
        // A certificate for `*.s3.REGION.amazonaws.com` does not cover a bucket with a dot.
        let fits_host = !self.bucket.contains('.') && !custom_url.is_some_and(has_no_subdomains);
        let of_profile = profile.addressing_style().filter(|_| fits_host);
        let default = if fits_host && custom_url.is_none() {
            AddressingStyle::VirtualHosted
        } else {
            AddressingStyle::Path
        };
        let style = self.addressing_style.or(of_profile).unwrap_or(default);
        let host = AwsHost {
            fips,
            dual_stack: self.dual_stack.map_or_else(|| profile.uses_dual_stack(), Ok)?,
            // The accelerated endpoints have no paths for buckets, and cannot create one.
            accelerate: profile.uses_acceleration()?
                && style == AddressingStyle::VirtualHosted
                && !self.create,
        };
        Endpoint::new(&self.bucket, &host.url(region)?, custom_url, style)
    }
}

/// Returns whether the host of `url` is an IP address or `localhost`.
fn has_no_subdomains(url: &str) -> bool {
    let is_address =
        |host: &str| host == "localhost" || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    url.parse::<Uri>().is_ok_and(|url| url.host().is_some_and(is_address))
}

fn check_region(region: Option<String>) -> Result<String> {
    let region = region.ok_or_else(|| {
        Error::invalid_input(
            "the region of the bucket is unknown; add ?region=NAME to its URL, or set AWS_REGION",
        )
    })?;
    if region.is_empty() || !region.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
        return Err(Error::invalid_input(format!("{region:?} is no region; use one like \"eu-west-1\"")));
    }
    Ok(region)
}

fn bearer_header(token: &str) -> Result<HeaderValue> {
    let mut header = HeaderValue::from_str(&format!("Bearer {token}")).map_err(|_| {
        Error::invalid_input("the bearer token contains characters that are not valid in a header")
    })?;
    header.set_sensitive(true);
    Ok(header)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn conditions_of_a_service_work_through_each_of_its_hosts() {
        for (host, expected) in [
            ("bucket.vpce-1.s3.eu-west-1.vpce.amazonaws.com", (true, true)),
            ("account.r2.cloudflarestorage.com", (false, true)),
            ("s3.example", (false, false)),
        ] {
            let builder = S3::bucket("photos").anonymous().region("eu-west-1");
            // Opening sends no request.
            let store = builder.endpoint(format!("https://{host}")).await.unwrap();
            assert_eq!((store.settings.conditional_delete, store.settings.conditional_multipart), expected);
        }
    }

    #[tokio::test]
    async fn addressing_style_of_the_profile_applies_to_an_endpoint() {
        let config = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&config, "[profile p]\ns3 =\n  addressing_style = virtual\n").unwrap();
        let path = config.path().to_str().map(str::to_owned);
        let builder = S3::bucket("photos").anonymous().profile("p").variable("AWS_CONFIG_FILE", path);
        for (endpoint, host) in
            [("http://s3.example", "photos.s3.example"), ("http://127.0.0.1", "127.0.0.1")]
        {
            assert_eq!(builder.clone().endpoint(endpoint).await.unwrap().client.endpoint.host, host);
        }
    }
}
