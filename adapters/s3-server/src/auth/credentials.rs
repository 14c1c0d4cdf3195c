//! The key pairs with which clients sign, and what each of them may do.

use std::fmt;

use s3s::{S3Result, auth::SecretKey, s3_error};

/// An access key and a secret key with which clients sign requests.
#[derive(Clone)]
pub struct Credentials {
    access_key: String,
    secret_key: SecretKey,
    session_token: Option<String>,
    is_read_only: bool,
    /// `None` allows all buckets.
    buckets: Option<Vec<String>>,
}

impl Credentials {
    /// Creates credentials from an access key and its secret key.
    pub fn new(access_key: impl Into<String>, secret_key: impl Into<String>) -> Self {
        Self {
            access_key: access_key.into(),
            secret_key: SecretKey::from(secret_key.into()),
            session_token: None,
            is_read_only: false,
            buckets: None,
        }
    }

    /// Makes these temporary credentials, so that every request must also contain `token`.
    #[must_use]
    pub fn session_token(mut self, token: impl Into<String>) -> Self {
        self.session_token = Some(token.into());
        self
    }

    /// Rejects all requests that write.
    #[must_use]
    pub fn read_only(mut self) -> Self {
        self.is_read_only = true;
        self
    }

    /// Rejects requests for all buckets except these.
    ///
    /// The default is the [buckets of the server](crate::S3Server::bucket), or all if it has none.
    #[must_use]
    pub fn only_buckets(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.buckets = Some(names.into_iter().map(Into::into).collect());
        self
    }

    /// Returns the access key. It identifies the credentials and is not secret.
    pub fn access_key(&self) -> &str {
        &self.access_key
    }

    /// Returns the reason why these credentials are invalid, or `None` if they are valid.
    ///
    /// A server does not start with invalid credentials. The reason does not contain the secret
    /// key.
    pub fn invalid_reason(&self) -> Option<&'static str> {
        let is_valid = |key: &str| !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_valid(&self.access_key) || self.access_key.contains(['/', ',']) {
            Some("the access key is invalid; use printable ASCII characters without spaces, \"/\" and \",\"")
        } else if !is_valid(self.secret_key.expose()) {
            Some("the secret key is invalid; use printable ASCII characters without spaces")
        } else if self.buckets.iter().flatten().any(|name| !s3s::path::check_bucket_name(name)) {
            Some("the credentials allow a bucket whose name is invalid; correct the name")
        } else {
            None
        }
    }

    pub(super) fn or_only_buckets(self, default: &[String]) -> Self {
        if self.buckets.is_some() || default.is_empty() { self } else { self.only_buckets(default) }
    }

    pub(super) fn secret_key(&self) -> &str {
        self.secret_key.expose()
    }

    pub(super) fn required_session_token(&self) -> Option<&str> {
        self.session_token.as_deref()
    }

    /// Returns whether these credentials may be used for `bucket`.
    pub(crate) fn allow_bucket(&self, bucket: &str) -> bool {
        self.buckets.as_ref().is_none_or(|allowed| allowed.iter().any(|name| name == bucket))
    }

    /// Checks that these credentials may be used for `bucket`.
    ///
    /// # Errors
    /// Returns `AccessDenied` if they may not.
    pub(crate) fn check_bucket(&self, bucket: &str) -> S3Result<()> {
        if self.allow_bucket(bucket) {
            return Ok(());
        }
        let access_key = &self.access_key;
        Err(s3_error!(AccessDenied, "the access key {access_key:?} may not use the bucket {bucket:?}"))
    }

    /// Checks that these credentials may be used for an operation of S3.
    ///
    /// # Errors
    /// Returns `AccessDenied` if they may not.
    pub(super) fn check_operation(&self, operation: &str) -> S3Result<()> {
        let only_reads = ["Get", "Head", "List"].iter().any(|prefix| operation.starts_with(prefix));
        if only_reads || !self.is_read_only {
            return Ok(());
        }
        let access_key = &self.access_key;
        Err(s3_error!(AccessDenied, "the access key {access_key:?} may only read; nothing was changed"))
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("access_key", &self.access_key).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_debug_hides_secrets() {
        let credentials = Credentials::new("id", "very-secret").session_token("token-secret");
        assert_eq!(format!("{credentials:?}"), "Credentials { access_key: \"id\", .. }");
    }

    #[test]
    fn credentials_with_invalid_characters_are_invalid() {
        assert_eq!(Credentials::new("a", "b").invalid_reason(), None);
        for (access_key, secret_key) in [("", "s"), ("a", ""), ("a/b", "s"), ("a b", "s"), ("a", "s\n")] {
            assert!(Credentials::new(access_key, secret_key).invalid_reason().is_some());
        }
        assert!(Credentials::new("a", "b").only_buckets(["Photos"]).invalid_reason().is_some());
    }
}
