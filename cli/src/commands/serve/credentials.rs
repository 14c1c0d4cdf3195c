//! Reads the key pairs with which clients of the S3 server can sign, from the environment or a
//! file.

use std::collections::{HashMap, HashSet};

use leasehold::s3::ini::{self, Line};
use leasehold_s3_server::Credentials;

use crate::{access::files::FileText, exit::CliError};

const NO_CREDENTIALS: &str = "an S3 server needs credentials; set AWS_ACCESS_KEY_ID and \
     AWS_SECRET_ACCESS_KEY, or use --credentials FILE";

/// Credentials, and the buckets that their profile names.
type KeyPair = (Credentials, Option<Vec<String>>);

/// Returns the valid key pairs in `file`, or the one in the environment if there is no file.
///
/// # Errors
/// Exit code 2 if there is no key pair, or if one of them is invalid. No error contains a secret.
pub(super) fn read(file: Option<&FileText>) -> Result<Vec<Credentials>, CliError> {
    let credentials = match file {
        None => from_environment(|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
            .map(|credentials| vec![(credentials, None)]),
        Some(FileText { path, text }) => {
            parse(text).map_err(|error| CliError::usage(format!("{}: {error}", path.display())))
        }
    }?;
    let confine = |(credentials, own): KeyPair| {
        let credentials = own.iter().fold(credentials, Credentials::only_buckets);
        match credentials.invalid_reason() {
            Some(flaw) => Err(CliError::usage(flaw)),
            None => Ok(credentials),
        }
    };
    credentials.into_iter().map(confine).collect()
}

fn from_environment(get: impl Fn(&str) -> Option<String>) -> Result<Credentials, CliError> {
    let (Some(access_key), Some(secret_key)) = (get("AWS_ACCESS_KEY_ID"), get("AWS_SECRET_ACCESS_KEY"))
    else {
        return Err(CliError::usage(NO_CREDENTIALS));
    };
    let credentials = Credentials::new(access_key, secret_key);
    // Clients that use the same environment send the session token too.
    Ok(match get("AWS_SESSION_TOKEN") {
        None => credentials,
        Some(token) => credentials.session_token(token),
    })
}

/// A section of a credentials file.
#[derive(Default)]
struct Profile {
    name: String,
    access_key: Option<String>,
    secret_key: Option<String>,
    session_token: Option<String>,
    is_read_only: bool,
    buckets: Option<Vec<String>>,
}

impl Profile {
    /// Returns `true` if both have one access key, but disagree about its secret or its rights.
    fn contradicts(&self, other: &Self) -> bool {
        self.access_key.is_some()
            && self.access_key == other.access_key
            && (&self.secret_key, &self.session_token, self.is_read_only, &self.buckets)
                != (&other.secret_key, &other.session_token, other.is_read_only, &other.buckets)
    }

    /// Returns the key pair, or `None` if the profile has none.
    fn credentials(self) -> Result<Option<KeyPair>, String> {
        let mut credentials = match (self.access_key, self.secret_key) {
            (None, None) => return Ok(None),
            (Some(access_key), Some(secret_key)) => Credentials::new(access_key, secret_key),
            _ => {
                return Err(format!(
                    "profile {:?} has only one of aws_access_key_id and aws_secret_access_key; add the other",
                    self.name
                ));
            }
        };
        if let Some(token) = self.session_token {
            credentials = credentials.session_token(token);
        }
        if self.is_read_only {
            credentials = credentials.read_only();
        }
        Ok(Some((credentials, self.buckets)))
    }
}

/// Returns the key pairs of all profiles in a credentials file.
fn parse(text: &str) -> Result<Vec<KeyPair>, String> {
    let profiles = parse_profiles(text)?;
    for (index, profile) in profiles.iter().enumerate() {
        if let Some(other) = profiles[..index].iter().find(|other| other.contradicts(profile)) {
            return Err(format!(
                "profiles {:?} and {:?} have the same access key but different settings; remove one of them",
                other.name, profile.name
            ));
        }
    }
    let found = profiles.into_iter().filter_map(|profile| profile.credentials().transpose());
    let found = found.collect::<Result<Vec<_>, _>>()?;
    if found.is_empty() {
        return Err("no profile has aws_access_key_id and aws_secret_access_key; add one".into());
    }
    Ok(found)
}

/// Returns the sections of a credentials file.
///
/// Errors name a line by its number only, because any text of the file can be a secret.
fn parse_profiles(text: &str) -> Result<Vec<Profile>, String> {
    let (mut profiles, mut names, mut settings) = (Vec::new(), HashSet::new(), HashMap::new());
    let mut profile = Profile { name: "default".into(), ..Profile::default() };
    for (number, line) in ini::lines(text) {
        let (name, value) = match line {
            Line::Setting { name, value, .. } => (name, value.trim()),
            Line::Section { title, is_exact: true } => {
                if !names.insert(title) {
                    return Err(format!("line {number} repeats the profile {title:?}; join the two"));
                }
                let next = Profile { name: title.to_owned(), ..Profile::default() };
                profiles.push(std::mem::replace(&mut profile, next));
                settings.clear();
                continue;
            }
            _ => return Err(format!("line {number} is invalid; write [profile] or name = value")),
        };
        match name.as_str() {
            "aws_access_key_id" => profile.access_key = Some(value.to_owned()),
            "aws_secret_access_key" => profile.secret_key = Some(value.to_owned()),
            "aws_session_token" => profile.session_token = Some(value.to_owned()),
            "leasehold_access" => {
                profile.is_read_only = match value {
                    "read-only" => true,
                    "read-write" => false,
                    _ => return Err(format!("line {number} is invalid; write read-only or read-write")),
                }
            }
            "leasehold_buckets" => {
                profile.buckets = Some(value.split(',').map(|name| name.trim().to_owned()).collect());
            }
            // A misspelled restriction must not be ignored.
            name if name.starts_with("leasehold_") => {
                return Err(format!(
                    "line {number} is invalid; the settings are leasehold_access and leasehold_buckets"
                ));
            }
            // Other settings, such as `region`, are for clients.
            _ => continue,
        }
        if let Some((first, _)) =
            settings.insert(name.clone(), (number, value)).filter(|(_, old)| *old != value)
        {
            return Err(format!("lines {first} and {number} set {name} differently; remove one of them"));
        }
    }
    profiles.push(profile);
    Ok(profiles)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_returns_all_profiles() {
        let text = "# two\n[default]\naws_access_key_id = a\naws_secret_access_key=b=c\nregion = x\n\n\
                    [other]\nAWS_ACCESS_KEY_ID = d\naws_secret_access_key = e\n";
        let found = parse(text).unwrap();
        assert_eq!(found.iter().map(|it| it.0.access_key()).collect::<Vec<_>>(), ["a", "d"]);
    }

    #[test]
    fn parse_error_does_not_contain_secret() {
        for (text, words) in [
            ("", "no profile"),
            ("[default]\n", "no profile"),
            ("[default]\nhush-hush\n", "line 2"),
            ("[p]\naws_secret_access_key = hush-hush\n[q]\n", "profile \"p\""),
            ("leasehold_access = hush-hush\n", "line 1"),
            ("[p]\n[q] # key = hush\n", "line 2"),
            ("\nleasehold_bucket = hush-hush\n", "line 2"),
            (
                "aws_session_token = hush\naws_session_token = hush-hush\n",
                "lines 1 and 2 set aws_session_token",
            ),
            ("[p]\n[q]\n[p]\nleasehold_access = read-only\n", "repeats the profile \"p\""),
            (
                "[p]\naws_access_key_id = hush\n[q]\naws_access_key_id = hush\nleasehold_access = read-only\n",
                "profiles \"p\" and \"q\"",
            ),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(words), "{error}");
            assert!(!error.contains("hush"), "{error}");
        }
    }

    #[test]
    fn environment_with_half_a_pair_is_refused() {
        assert!(from_environment(|name| (name == "AWS_ACCESS_KEY_ID").then(|| "a".into())).is_err());
        assert!(from_environment(|name| name.starts_with("AWS_").then(|| "a".into())).is_ok());
    }
}
