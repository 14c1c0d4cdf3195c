//! Reads access tokens from the text of a file, or from the environment.

use leasehold::remote::{AccessToken, Role};
use serde::Deserialize;

/// The environment variable with the access token.
pub(crate) const VARIABLE: &str = "LEASEHOLD_ACCESS_TOKEN";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TokenFile {
    token: Vec<TokenEntry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TokenEntry {
    secret: String,
    #[serde(default)]
    access: TokenAccess,
    namespace: Option<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum TokenAccess {
    #[default]
    ReadWrite,
    ReadOnly,
    Admin,
    Member,
}

/// Returns the access token in [`VARIABLE`], or `None` if it is not set.
pub(crate) fn from_environment() -> Option<AccessToken> {
    let text = std::env::var(VARIABLE).ok().filter(|text| !text.is_empty())?;
    // `$(cat FILE)` keeps a byte order mark and a carriage return.
    Some(AccessToken::new(text.trim_start_matches('\u{feff}').trim_ascii()))
}

/// Returns the access tokens in the text of a file. Errors contain no text of the file, because any
/// of it can be a secret.
pub(crate) fn parse(text: &str) -> Result<Vec<AccessToken>, String> {
    let file: TokenFile = toml::from_str(text).map_err(|error| {
        let line = error.span().map_or(1, |span| text[..span.start].lines().count().max(1));
        format!("the entry at line {line} is invalid; the settings of a [[token]] are secret, access and namespace")
    })?;
    let entries = file.token.into_iter().zip(1..);
    let tokens = entries.map(|(TokenEntry { secret, access, namespace }, number)| {
        let token = AccessToken::new(secret);
        let token = match access {
            TokenAccess::ReadWrite => token.role(Role::Client),
            TokenAccess::ReadOnly => token.role(Role::Client).read_only(),
            TokenAccess::Admin | TokenAccess::Member if namespace.is_some() => {
                return Err(format!(
                    "token {number} has a namespace, but its access allows all keys; use read-write or read-only"
                ));
            }
            TokenAccess::Admin => token.role(Role::Administrator),
            TokenAccess::Member => token.role(Role::Member),
        };
        match namespace {
            Some(namespace) => token.namespace(&namespace).map_err(|error| error.message().to_owned()),
            None => Ok(token),
        }
    });
    tokens.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_returns_all_tokens() {
        let text =
            "[[token]]\nsecret = 'a'\n[[token]]\nsecret = 'b'\naccess = 'read-only'\nnamespace = 'c'\n";
        assert_eq!(parse(text).unwrap().len(), 2);
    }

    #[test]
    fn administrator_with_a_namespace_is_refused() {
        let error = parse("[[token]]\nsecret = 'a'\naccess = 'admin'\nnamespace = 'b'").unwrap_err();
        assert!(error.starts_with("token 1 has a namespace"), "{error}");
    }

    #[test]
    fn parse_error_does_not_contain_secret() {
        for text in [
            "hush",
            "[[token]]\nsecret = 'hush'\nhush = 'hush'",
            "[[token]]\nsecret = hush",
            "[[token]]\nsecret = 'hush'\naccess = 'hush'",
        ] {
            let error = parse(text).err().unwrap();
            assert!(error.contains("line") && !error.contains("hush"), "{error}");
        }
    }
}
