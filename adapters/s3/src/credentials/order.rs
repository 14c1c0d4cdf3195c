//! Chooses the source of credentials as the AWS CLI does.
//!
//! The reference is `create_credential_resolver` in botocore's `credentials.py`. An incomplete
//! source is an error, because the next one would have another identity.

use std::fs;

use leasehold_core::{Error, Result};

use super::{
    container::Container, credential::Credential, instance::MetadataService, source::Source,
    sso::SingleSignOn, sts::Role,
};
use crate::{
    shared_config::{ConfigFile, Profile, Section, SharedConfig},
    variables::Variables,
};

/// The names of the id, the secret and the tokens of an access key. The first token counts.
type KeyNames = (&'static str, &'static str, &'static [&'static str]);

const IN_ENVIRONMENT: KeyNames =
    ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", &["AWS_SECURITY_TOKEN", "AWS_SESSION_TOKEN"]);
const IN_PROFILE: KeyNames =
    ("aws_access_key_id", "aws_secret_access_key", &["aws_security_token", "aws_session_token"]);
const IN_EC2_FILE: KeyNames = ("AWSAccessKeyId", "AWSSecretKey", &[]);
const IN_BOTO_FILE: KeyNames = ("aws_access_key_id", "aws_secret_access_key", &[]);

/// The variables and files from which a source is chosen.
pub(super) struct Setup<'a> {
    pub(super) variables: &'a Variables,
    pub(super) config: &'a SharedConfig,
    /// The profile that the program or `AWS_PROFILE` chose, or `default`.
    pub(super) profile: Profile<'a>,
    /// Whether the program chose the profile. Its credentials then come before those in variables.
    pub(super) is_explicit: bool,
}

impl Setup<'_> {
    /// Returns the first configured source, or `None` if there is none.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if that source is incomplete or
    /// not supported.
    pub(super) fn choose(&self) -> Result<Option<Source>> {
        self.config.check_profile(self.profile.name)?;
        // The AWS CLI needs the session even if another source comes first.
        if let Some(name) = self.profile.get("sso_session")
            && self.config.section("sso-session", name).is_none()
        {
            let problem = format!("names the sso-session {name:?}, which does not exist; add it");
            return Err(self.profile.invalid(&problem));
        }
        first(&[
            &|| if self.is_explicit { Ok(None) } else { self.environment_key() },
            &|| needs_source(self.profile).then(|| self.role(self.profile, &[])).transpose(),
            &|| self.own_source(self.profile, !self.is_explicit),
            &|| self.ec2_file_key(),
            &|| self.boto_file_key(),
            &|| Ok(self.machine()),
        ])
    }

    fn environment_key(&self) -> Result<Option<Source>> {
        key("the environment".to_owned(), IN_ENVIRONMENT, |name| self.variables.get(name))
    }

    /// Returns the container or the instance.
    fn machine(&self) -> Option<Source> {
        let container = Container::new(self.variables).map(Source::Container);
        container.or_else(|| MetadataService::new(self.variables, self.profile).map(Source::Instance))
    }

    /// Returns the role of `profile` with its source. The roles of `dependents` need this role.
    fn role(&self, profile: Profile<'_>, dependents: &[&str]) -> Result<Source> {
        let role = role_of(profile)?;
        let source = match ["source_profile", "credential_source"].map(|name| profile.get_even_if_empty(name))
        {
            [Some(name), None] => self.source_profile(profile, name, dependents)?,
            [None, Some(name)] => self.credential_source(profile, name)?,
            _ => return Err(profile.invalid("needs either source_profile or credential_source for its role")),
        };
        let source =
            source.ok_or_else(|| profile.invalid("assumes a role, but its source has no credentials"))?;
        Ok(Source::Role { role, source: Box::new(source) })
    }

    fn source_profile(
        &self,
        profile: Profile<'_>,
        name: &str,
        dependents: &[&str],
    ) -> Result<Option<Source>> {
        self.config.check_exists(name)?;
        self.config.check_profile(name)?;
        let source = self.config.profile(name);
        // An access key ends the chain, even beside a role. So a profile can be its own source.
        let has_key = source.has("aws_access_key_id") || source.has("aws_secret_access_key");
        if dependents.contains(&name) || name == profile.name && !has_key {
            return Err(profile.invalid("depends on itself through source_profile; check for a cycle"));
        }
        if has_key || !needs_source(source) {
            return self.own_source(source, false);
        }
        self.role(source, &[dependents, &[profile.name]].concat()).map(Some)
    }

    fn credential_source(&self, profile: Profile<'_>, name: &str) -> Result<Option<Source>> {
        match name {
            "Environment" => self.environment_key(),
            "EcsContainer" => Ok(Container::new(self.variables).map(Source::Container)),
            "Ec2InstanceMetadata" => {
                Ok(MetadataService::new(self.variables, self.profile).map(|mut service| {
                    service.is_expected = true;
                    Source::Instance(service)
                }))
            }
            _ => Err(profile.invalid(
                "has an unknown credential_source; it is Environment, EcsContainer or Ec2InstanceMetadata",
            )),
        }
    }

    /// Returns the source of a profile that needs no other credentials.
    fn own_source(&self, profile: Profile<'_>, uses_variables: bool) -> Result<Option<Source>> {
        let key_in = |file: &ConfigFile, section: Option<&Section>| {
            key(key_place(profile, file), IN_PROFILE, |name| section?.get(name).map(str::to_owned))
        };
        first(&[
            &|| self.web_identity(profile, uses_variables),
            &|| Ok(SingleSignOn::new(self.config, profile)?.map(Source::SingleSignOn)),
            &|| key_in(&self.config.credentials, profile.in_credentials),
            &|| refuse(profile, "login_session").map(|()| None),
            &|| Ok(process_of(profile)),
            &|| key_in(&self.config.config, profile.in_config),
        ])
    }

    /// Returns the web identity. With `uses_variables`, each variable replaces one setting.
    fn web_identity(&self, profile: Profile<'_>, uses_variables: bool) -> Result<Option<Source>> {
        let get = |variable, setting| {
            let value = self.variables.get_even_if_empty(variable).filter(|_| uses_variables);
            value.or_else(|| profile.get(setting).map(str::to_owned)).filter(|value| !value.is_empty())
        };
        let Some(token_file) = get("AWS_WEB_IDENTITY_TOKEN_FILE", "web_identity_token_file") else {
            return Ok(None);
        };
        let arn = get("AWS_ROLE_ARN", "role_arn").ok_or_else(|| {
            Error::invalid_input(format!(
                "the web identity in {token_file} has no role; set AWS_ROLE_ARN, or role_arn in profile {:?}",
                profile.name
            ))
        })?;
        let session_name = get("AWS_ROLE_SESSION_NAME", "role_session_name");
        Ok(Some(Source::WebIdentity { role: Role { arn, session_name, ..Role::default() }, token_file }))
    }

    /// Returns the key in the file of the first command line tools for EC2.
    fn ec2_file_key(&self) -> Result<Option<Source>> {
        let Some(path) = self.variables.get("AWS_CREDENTIAL_FILE") else { return Ok(None) };
        let path = self.variables.expand_home(&path);
        let text = fs::read_to_string(&path).map_err(|error| {
            Error::invalid_input(format!(
                "{path} cannot be read: {error}; correct or unset AWS_CREDENTIAL_FILE"
            ))
        })?;
        key(path, IN_EC2_FILE, |name| {
            let mut settings = text.lines().filter_map(|line| line.split_once('='));
            settings.rfind(|(other, _)| other.trim() == name).map(|(_, value)| value.trim().to_owned())
        })
    }

    /// Returns the key in the files of boto 2, which `gsutil` also uses.
    fn boto_file_key(&self) -> Result<Option<Source>> {
        let named = self.variables.get_even_if_empty("BOTO_CONFIG");
        for path in named.as_deref().map_or(vec!["/etc/boto.cfg", "~/.boto"], |path| vec![path]) {
            let file = ConfigFile::read(self.variables.expand(path))?;
            let get = |name: &str| file.section("Credentials")?.get(name).map(str::to_owned);
            if let Some(source) = key(file.path.clone(), IN_BOTO_FILE, get)? {
                return Ok(Some(source));
            }
        }
        Ok(None)
    }
}

/// Returns whether the profile has a role that other credentials must assume.
fn needs_source(profile: Profile<'_>) -> bool {
    profile.has("role_arn") && !profile.has("web_identity_token_file")
}

fn role_of(profile: Profile<'_>) -> Result<Role> {
    refuse(profile, "mfa_serial")?;
    let get = |setting| profile.get(setting).map(str::to_owned);
    let duration = profile.get("duration_seconds").map(str::parse).transpose();
    Ok(Role {
        arn: get("role_arn")
            .ok_or_else(|| profile.invalid("has an empty role_arn; complete or remove it"))?,
        session_name: get("role_session_name"),
        external_id: get("external_id"),
        duration_seconds: duration
            .map_err(|_| profile.invalid("has a duration_seconds that is not a number"))?,
    })
}

fn process_of(profile: Profile<'_>) -> Option<Source> {
    let line = profile.get_even_if_empty("credential_process")?;
    Some(Source::Process { profile: profile.name.to_owned(), line: line.to_owned() })
}

/// Names the section of a profile in one file.
fn key_place(profile: Profile<'_>, file: &ConfigFile) -> String {
    format!("profile {:?} of {}", profile.name, file.path)
}

/// Returns the result of the first step that finds a source or fails.
fn first(steps: &[&dyn Fn() -> Result<Option<Source>>]) -> Result<Option<Source>> {
    steps.iter().find_map(|step| step().transpose()).transpose()
}

/// Returns the access key in `place`. Fails if it has only half of one.
fn key(
    place: String,
    (id, secret, tokens): KeyNames,
    get: impl Fn(&str) -> Option<String>,
) -> Result<Option<Source>> {
    let problem = match (get(id), get(secret)) {
        (None, None) => return Ok(None),
        (Some(_), None) => format!("{id} but not {secret}"),
        (None, Some(_)) => format!("{secret} but not {id}"),
        (Some(value), Some(other)) if value.is_empty() || other.is_empty() => {
            format!("an empty {id} or {secret}")
        }
        (Some(access_key_id), Some(secret_access_key)) => {
            let session_token = tokens.iter().find_map(|name| get(name)).filter(|token| !token.is_empty());
            let key = Credential { access_key_id, secret_access_key, session_token, expires_at: None };
            return Ok(Some(Source::Key { place, key }));
        }
    };
    Err(Error::invalid_input(format!("{place} has {problem}; set both or neither")))
}

/// Fails if the profile has `setting`, which needs a dialog with the user.
fn refuse(profile: Profile<'_>, setting: &str) -> Result<()> {
    if profile.get(setting).is_none() {
        return Ok(());
    }
    Err(profile.invalid(&format!(
        "uses {setting}, which is not supported; let the credential_process of another profile run \
         \"aws configure export-credentials --profile {}\"",
        shlex::try_quote(profile.name).unwrap_or("NAME".into())
    )))
}
