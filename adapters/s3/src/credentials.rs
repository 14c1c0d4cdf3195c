//! The authentication of requests, and the sources of credentials.
//!
//! `order` chooses a `source` from the variables and files, without a request. `chain` loads its
//! credentials, and `cache` keeps them. Each service that issues credentials has a file.

mod cache;
mod chain;
mod container;
mod credential;
mod failure;
mod instance;
mod order;
mod process;
mod service;
mod source;
mod sso;
mod sts;

use std::fmt;

#[cfg(feature = "aws")]
use aws_credential_types::provider::{
    ProvideCredentials, SharedCredentialsProvider, error::CredentialsError,
};
use http::HeaderValue;
use leasehold_core::Result;

pub(crate) use cache::CachedCredentials;
pub(crate) use chain::CredentialChain;
pub(crate) use instance::MetadataService;

use crate::sign::SigningCredentials;

/// The method that authenticates requests.
pub(crate) enum Authentication {
    /// With a signature (AWS Signature Version 4).
    Signature(CachedCredentials),
    /// Not at all.
    Anonymous,
    /// With this `Authorization` header.
    BearerToken(HeaderValue),
}

impl fmt::Debug for Authentication {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Signature(_) => "Signature",
            Self::Anonymous => "Anonymous",
            Self::BearerToken(_) => "BearerToken",
        })
    }
}

/// A source of credentials.
pub(crate) enum CredentialProvider {
    AccessKey {
        id: String,
        secret: String,
    },
    Chain(CredentialChain),
    #[cfg(feature = "aws")]
    Sdk(SharedCredentialsProvider),
}

impl CredentialProvider {
    /// Loads credentials. `is_renewal` says whether this provider has returned some before.
    async fn load(&self, is_renewal: bool) -> Result<SigningCredentials> {
        match self {
            Self::AccessKey { id, secret } => SigningCredentials::new(id, secret, None, None),
            Self::Chain(chain) => chain.load(is_renewal).await?.for_signing(),
            #[cfg(feature = "aws")]
            Self::Sdk(provider) => {
                let credentials = provider.provide_credentials().await.map_err(|source| {
                    let cause = match source {
                        CredentialsError::ProviderTimedOut(_) => failure::Cause::Outage,
                        CredentialsError::ProviderError(_) => failure::Cause::Unclear,
                        _ => failure::Cause::Refusal,
                    };
                    let message = "the credentials provider of the program failed; check its configuration";
                    leasehold_core::Error::new(cause.kind(is_renewal), message).with_source(source)
                })?;
                let (id, secret) = (credentials.access_key_id(), credentials.secret_access_key());
                SigningCredentials::new(id, secret, credentials.session_token(), credentials.expiry())
            }
        }
    }
}

#[cfg(test)]
mod tests;
