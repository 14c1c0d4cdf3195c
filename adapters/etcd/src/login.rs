//! Authenticates a user by name and password, and keeps the access token until the server rejects
//! it.

use std::fmt;

use leasehold_core::{Error, ErrorKind};
use tokio::sync::Mutex;
use tonic::metadata::{Ascii, MetadataValue};

use crate::{client::Client, error::Failure, messages::AuthenticateRequest};

/// An access token that etcd has issued for a user.
pub(crate) type Token = MetadataValue<Ascii>;

/// The name and the password of a user, with the current access token.
pub(crate) struct Login {
    name: String,
    password: String,
    token: Mutex<Option<Token>>,
}

impl Login {
    pub(crate) fn new(name: String, password: String) -> Self {
        Self { name, password, token: Mutex::new(None) }
    }

    /// Returns the current access token. Requests a new one if there is none, or if it is
    /// `rejected`.
    ///
    /// The access token of one request is also used by all calls that wait meanwhile.
    pub(crate) async fn token(&self, client: &Client, rejected: Option<Token>) -> Result<Token, Failure> {
        // Without a limit, each call would wait for the timeouts of all calls before it.
        let current = tokio::time::timeout(client.timeout, self.token.lock()).await;
        let mut current = current.map_err(|_| Failure::NotApplied(client.timed_out().into_error()))?;
        if let Some(token) = &*current
            && Some(token) != rejected.as_ref()
        {
            return Ok(token.clone());
        }
        let request = AuthenticateRequest { name: self.name.clone(), password: self.password.clone() };
        let response = client.call_as(None, request).await.map_err(|failure| match failure {
            // The call for which the access token is needed was not sent.
            Failure::NoResponse(error) => Failure::NotApplied(error),
            failure => failure,
        })?;
        let mut token: Token = response.token.parse().map_err(|_| {
            Failure::Rejected(Error::new(
                ErrorKind::Unexpected,
                "etcd returned an access token that is not text",
            ))
        })?;
        token.set_sensitive(true);
        *current = Some(token.clone());
        Ok(token)
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Login({})", self.name)
    }
}
