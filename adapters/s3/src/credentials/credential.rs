//! The credentials that a source has returned.

use std::time::SystemTime;

use leasehold_core::Result;

use crate::sign::SigningCredentials;

/// An access key, which may be temporary. Only tests can print it.
#[derive(Clone, Default)]
#[cfg_attr(test, derive(Debug))]
pub(crate) struct Credential {
    pub(super) access_key_id: String,
    pub(super) secret_access_key: String,
    pub(super) session_token: Option<String>,
    pub(super) expires_at: Option<SystemTime>,
}

impl Credential {
    /// # Errors
    /// Those of [`SigningCredentials::new`].
    pub(super) fn for_signing(&self) -> Result<SigningCredentials> {
        let token = self.session_token.as_deref();
        SigningCredentials::new(&self.access_key_id, &self.secret_access_key, token, self.expires_at)
    }
}
