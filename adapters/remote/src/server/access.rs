//! Decides which clients can use a server, and for what.

use std::{collections::HashMap, fmt};

use http::HeaderMap;
use leasehold_core::{Error, ErrorKind, Key, Result};
use sha2::{Digest, Sha256};

use super::role::Role;

/// A secret that gives clients access to a [`StoreServer`](crate::StoreServer).
#[derive(Clone)]
pub struct AccessToken {
    secret: String,
    access: Access,
}

impl AccessToken {
    /// Creates an access token that allows everything. The secret is any text of printable ASCII
    /// characters without spaces. Use at least 20 random ones.
    pub fn new(secret: impl Into<String>) -> Self {
        Self { secret: secret.into(), access: Access::default() }
    }

    /// Allows only reads.
    #[must_use]
    pub fn read_only(mut self) -> Self {
        self.access.is_read_only = true;
        self
    }

    /// Allows only keys in `namespace`, such as `reports`. Clients open the store with this
    /// namespace in the URL: `leasehold://host/reports`.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) if it is not a valid name.
    pub fn namespace(mut self, namespace: &str) -> Result<Self> {
        self.access.prefix = format!("{}/", Key::from_name(namespace)?);
        Ok(self)
    }

    /// Limits the rights of the access token in a Raft cluster.
    ///
    /// A token that allows only reads or only one namespace is always that of a client.
    #[must_use]
    pub fn role(mut self, role: Role) -> Self {
        self.access = self.access.limited_to(Some(role));
        self
    }

    /// Returns the secret if the access token has the rights of a Raft member.
    #[doc(hidden)]
    pub fn member_secret(&self) -> Option<&str> {
        (self.access.role() == Role::Member).then_some(&self.secret)
    }

    /// Returns why clients could not use this access token.
    fn invalid_reason(&self) -> Option<&'static str> {
        match self.secret.as_bytes() {
            [] => Some("an access token is empty; use a long random text"),
            secret if !secret.iter().all(u8::is_ascii_graphic) => {
                Some("an access token has other characters than printable ASCII without spaces; change it")
            }
            _ => None,
        }
    }
}

impl fmt::Debug for AccessToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AccessToken").field("access", &self.access).finish_non_exhaustive()
    }
}

/// What a client can do.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Access {
    /// The highest role, if there is a limit.
    max_role: Option<Role>,
    is_read_only: bool,
    /// The start of all keys that the client can use.
    prefix: String,
}

impl Access {
    /// Returns the rights of the client in a Raft cluster.
    pub(super) fn role(&self) -> Role {
        // The other roles could read or destroy all values.
        match self.is_read_only || !self.prefix.is_empty() {
            true => Role::Client,
            false => self.max_role.unwrap_or(Role::Member),
        }
    }

    /// Returns the same access with at most the rights of `role`.
    pub(super) fn limited_to(self, role: Option<Role>) -> Self {
        Self { max_role: self.max_role.into_iter().chain(role).min(), ..self }
    }

    /// Checks that the client can read keys that start with `text`.
    pub(super) fn check_read(&self, text: &str) -> Result<()> {
        if text.starts_with(&self.prefix) {
            return Ok(());
        }
        let message = format!(
            "the access token allows only keys below {:?}; open the store with this namespace",
            self.prefix
        );
        Err(Error::new(ErrorKind::PermissionDenied, message))
    }

    /// Checks that the client can write at least some keys.
    pub(super) fn check_writer(&self) -> Result<()> {
        if self.is_read_only {
            let message = "the access token allows only reads; use another one to write";
            return Err(Error::new(ErrorKind::PermissionDenied, message));
        }
        Ok(())
    }

    /// Checks that the client can write `key`.
    pub(super) fn check_write(&self, key: &Key) -> Result<()> {
        self.check_writer()?;
        self.check_read(key)
    }
}

/// The access of all clients.
#[derive(Debug)]
pub(super) enum Clients {
    /// All clients that can connect have access.
    All,
    /// Clients need an access token. The keys are the SHA-256 of the secrets, so the time of a
    /// search does not depend on how much of a secret was guessed.
    WithToken(HashMap<[u8; 32], Access>),
}

impl Clients {
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) if an access token is invalid, or if one
    /// secret has two kinds of access.
    pub(super) fn with_tokens(tokens: &[AccessToken]) -> Result<Self> {
        if let Some(reason) = tokens.iter().find_map(AccessToken::invalid_reason) {
            return Err(Error::invalid_input(reason));
        }
        let mut hashed = HashMap::new();
        for (AccessToken { secret, access }, number) in tokens.iter().zip(1..) {
            let (first, known) = *hashed.entry(hash(secret.as_bytes())).or_insert((number, access));
            if known != access {
                return Err(Error::invalid_input(format!(
                    "tokens {first} and {number} have the same secret but different access; change one secret"
                )));
            }
        }
        Ok(Self::WithToken(hashed.into_iter().map(|(hash, (_, access))| (hash, access.clone())).collect()))
    }

    /// Returns the access of a client by the headers of its request.
    pub(super) fn authenticate(&self, headers: &HeaderMap) -> Result<Access> {
        let Self::WithToken(tokens) = self else { return Ok(Access::default()) };
        let token = headers
            .get(http::header::AUTHORIZATION)
            .and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
        let message = match token.map(|token| tokens.get(&hash(token))) {
            Some(Some(access)) => return Ok(access.clone()),
            Some(None) => "the server does not accept the access token; check LEASEHOLD_ACCESS_TOKEN",
            None => "the server requires an access token; set LEASEHOLD_ACCESS_TOKEN",
        };
        Err(Error::new(ErrorKind::PermissionDenied, message))
    }
}

fn hash(secret: &[u8]) -> [u8; 32] {
    Sha256::digest(secret).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn authenticate(clients: &Clients, header: &str) -> Result<Access> {
        let mut headers = HeaderMap::new();
        headers.insert("authorization", header.parse().unwrap());
        clients.authenticate(&headers)
    }

    #[test]
    fn clients_need_a_known_token() {
        let clients = Clients::with_tokens(&[AccessToken::new("one"), AccessToken::new("two")]).unwrap();
        authenticate(&clients, "Bearer one").unwrap();
        authenticate(&clients, "Bearer two").unwrap();
        for header in ["Bearer three", "Bearer ", "Bearer one ", "one", "Basic one"] {
            let error = authenticate(&clients, header).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::PermissionDenied, "{header}");
            assert!(!format!("{error:?}").contains("three"));
        }
        clients.authenticate(&HeaderMap::new()).unwrap_err();
        Clients::All.authenticate(&HeaderMap::new()).unwrap();
        for invalid in ["", "a b", "ä"] {
            Clients::with_tokens(&[AccessToken::new(invalid)]).unwrap_err();
        }
    }

    #[test]
    fn token_restricts_keys_and_writes() {
        let key = |text: &str| Key::new(text).unwrap();
        let access = AccessToken::new("x").namespace("a").unwrap().access;
        access.check_write(&key("a/b")).unwrap();
        access.check_read("a/").unwrap();
        for outside in ["a", "ab", "b/a"] {
            access.check_write(&key(outside)).unwrap_err();
            access.check_read(outside).unwrap_err();
        }
        access.check_read("").unwrap_err();
        let access = AccessToken::new("x").read_only().access;
        access.check_read("").unwrap();
        access.check_write(&key("a")).unwrap_err();
    }

    #[test]
    fn secret_with_two_kinds_of_access_is_refused() {
        let token = AccessToken::new("hush");
        Clients::with_tokens(&[token.clone(), token.clone()]).unwrap();
        let error = Clients::with_tokens(&[token.clone().read_only(), token]).unwrap_err();
        assert!(error.message().starts_with("tokens 1 and 2"), "{error}");
    }

    #[test]
    fn caller_has_the_lowest_of_its_roles() {
        let token = || AccessToken::new("x");
        assert_eq!(token().access.limited_to(None).role(), Role::Member);
        assert_eq!(token().access.limited_to(Some(Role::Client)).role(), Role::Client);
        assert_eq!(token().role(Role::Client).access.limited_to(Some(Role::Member)).role(), Role::Client);
        assert_eq!(token().read_only().role(Role::Member).access.role(), Role::Client);
    }

    #[test]
    fn debug_output_has_no_secret() {
        let token = AccessToken::new("hush");
        assert!(
            !format!("{token:?} {:?}", Clients::with_tokens(std::slice::from_ref(&token))).contains("hush")
        );
    }
}
