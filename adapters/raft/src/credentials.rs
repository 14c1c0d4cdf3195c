//! The access tokens and certificates of a member, which can change while it runs.

use std::sync::Arc;

use leasehold_core::{Error, Result};
use leasehold_remote::{
    AccessToken, ServerCredentials,
    protocol::{pem_role, to_header},
};
use parking_lot::RwLock;

use crate::{
    Node, NodeBuilder,
    builder::Tls,
    peers::{Credentials, SharedCredentials},
};

impl Node {
    /// Replaces the access tokens and certificates of the member with those of `settings`. Ignores
    /// the other settings.
    ///
    /// Callers whose credentials remain valid are not interrupted. The others lose their access,
    /// also on open connections.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if an access token or a
    /// certificate is invalid, or if the change turns tokens or TLS on or off. Nothing is changed
    /// then.
    pub fn set_credentials(&self, settings: &NodeBuilder) -> Result<()> {
        settings.check_credentials(self.group.needs_roles())?;
        let own = settings.own_credentials()?;
        self.server.set_credentials(&settings.server_credentials())?;
        *self.credentials.write() = own;
        Ok(())
    }
}

impl NodeBuilder {
    /// Returns what the member shows to the others.
    pub(crate) fn credentials(&self) -> Result<SharedCredentials> {
        Ok(Arc::new(RwLock::new(self.own_credentials()?)))
    }

    /// Returns what the member requires of its callers.
    pub(crate) fn server_credentials(&self) -> ServerCredentials {
        let credentials = self.tokens().fold(ServerCredentials::default(), ServerCredentials::token);
        match &self.tls {
            Some(Tls { certificate, key, ca }) => credentials.certificate(certificate, key).client_ca(ca),
            None => credentials,
        }
    }

    /// Returns `true` if callers need neither an access token nor a certificate.
    pub(crate) fn lacks_credentials(&self) -> bool {
        self.tls.is_none() && self.tokens().next().is_none()
    }

    /// Checks that the member identifies its callers, and that other members would accept it.
    pub(crate) fn check_credentials(&self, needs_roles: bool) -> Result<()> {
        if self.lacks_credentials() && !self.is_anonymous {
            return Err(Error::invalid_input(
                "each user of this machine could change the cluster; give its members and clients one long \
                 random access token, in LEASEHOLD_ACCESS_TOKEN or with NodeBuilder::token",
            ));
        }
        let lacks_role = self.tls.as_ref().is_some_and(|tls| pem_role(&tls.certificate).is_none());
        if needs_roles && lacks_role && self.tokens().next().is_none() {
            return Err(Error::invalid_input(
                "the certificate of the member has no role, so it is that of a client; use one from `leasehold \
                 cert member` or with OU=leasehold-member, or add access tokens",
            ));
        }
        Ok(())
    }

    fn tokens(&self) -> impl Iterator<Item = AccessToken> {
        self.token.iter().map(AccessToken::new).chain(self.accepted_tokens.iter().cloned())
    }

    fn own_credentials(&self) -> Result<Credentials> {
        let mut credentials = Credentials { uses_tls: self.tls.is_some(), ..Credentials::default() };
        if let Some(Tls { certificate, key, ca }) = &self.tls {
            credentials.certificates.set_ca(ca);
            credentials.certificates.set_client(certificate, key);
        }
        let accepted = || self.accepted_tokens.iter().find_map(AccessToken::member_secret);
        if let Some(secret) = self.token.as_deref().or_else(accepted) {
            let mut header = http::HeaderValue::from_bytes(to_header(secret)?.as_bytes())
                .expect("valid metadata is a valid header");
            header.set_sensitive(true);
            credentials.token = Some(header);
        } else if !self.accepted_tokens.is_empty() {
            let message =
                "the members have no access token for each other; add one with the access of a member";
            return Err(Error::invalid_input(message));
        }
        Ok(credentials)
    }
}
