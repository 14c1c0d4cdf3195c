//! Finds profiles in the shared configuration files of AWS, `~/.aws/config` and
//! `~/.aws/credentials`.
//!
//! See <https://docs.aws.amazon.com/sdkref/latest/guide/file-format.html>.

mod file;

use std::collections::BTreeSet;

use leasehold_core::{Error, Result};

pub(crate) use file::{ConfigFile, Section};

use crate::variables::Variables;

/// The variable that names a file, and its default: first the config file, then the credentials.
pub(crate) const LOCATIONS: [(&str, &str); 2] =
    [("AWS_CONFIG_FILE", "~/.aws/config"), ("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials")];

/// The contents of both files.
#[derive(Default)]
pub(crate) struct SharedConfig {
    /// Its titles have a type and a name, as in `profile work` or `sso-session company`.
    pub(crate) config: ConfigFile,
    /// Its titles are the names of profiles.
    pub(crate) credentials: ConfigFile,
}

/// A profile, with its section in each file. It has no settings if neither file has one.
#[derive(Clone, Copy)]
pub(crate) struct Profile<'a> {
    pub(crate) name: &'a str,
    pub(crate) in_config: Option<&'a Section>,
    pub(crate) in_credentials: Option<&'a Section>,
}

impl SharedConfig {
    /// Reads both files.
    ///
    /// # Errors
    /// The errors of [`ConfigFile::read`].
    pub(crate) fn load(variables: &Variables) -> Result<Self> {
        let [config, credentials] = LOCATIONS.map(|(variable, default)| {
            let path = variables.get_even_if_empty(variable);
            ConfigFile::read(variables.expand(path.as_deref().unwrap_or(default)))
        });
        Ok(Self { config: config?, credentials: credentials? })
    }

    /// Logs the files that exist, but could not be read.
    pub(crate) fn warn_of_skipped_files(&self) {
        for file in [&self.config, &self.credentials] {
            if let Some(error) = &file.skipped {
                tracing::warn!(path = file.path, %error, "an AWS configuration file cannot be read");
            }
        }
    }

    pub(crate) fn profile<'a>(&'a self, name: &'a str) -> Profile<'a> {
        Profile {
            name,
            in_config: self.section("profile", name),
            in_credentials: self.credentials.section(name),
        }
    }

    /// Returns a section of the config file. `kind` is `profile`, `sso-session` or `services`.
    pub(crate) fn section(&self, kind: &str, name: &str) -> Option<&Section> {
        // If two titles mean the same, such as `default` and `profile default`, the last one
        // counts.
        let mut sections = self.config.sections.iter();
        let found =
            sections.rfind(|(title, _)| name_in_title(title, kind).is_some_and(|other| other == name));
        found.map(|(_, section)| section)
    }

    /// Fails if the profile, or a section that it names, has a mistake such as a contradiction.
    pub(crate) fn check_profile(&self, name: &str) -> Result<()> {
        let profile = self.profile(name);
        let named = |kind, setting| self.section(kind, profile.get(setting)?);
        for (section, file, part) in [
            (profile.in_credentials, &self.credentials, "profile"),
            (profile.in_config, &self.config, "profile"),
            (named("services", "services"), &self.config, "the services section of profile"),
            (named("sso-session", "sso_session"), &self.config, "the sso-session of profile"),
        ] {
            if let Some(mistake) = section.and_then(|section| section.mistake.as_ref()) {
                return Err(Error::invalid_input(format!("{part} {name:?} in {} {mistake}", file.path)));
            }
        }
        Ok(())
    }

    /// Fails if the profile does not exist. The error names those that do.
    pub(crate) fn check_exists(&self, name: &str) -> Result<()> {
        const MAX_NAMES: usize = 10;
        let in_config = self.config.sections.iter().filter_map(|(title, _)| name_in_title(title, "profile"));
        let in_credentials = self.credentials.sections.iter().map(|(title, _)| title.clone());
        let names: BTreeSet<String> = in_config.chain(in_credentials).collect();
        if names.contains(name) {
            return Ok(());
        }
        let names = Vec::from_iter(names);
        let advice = match names.len() {
            0 => format!(
                "create it with: aws configure --profile {}",
                shlex::try_quote(name).unwrap_or("NAME".into())
            ),
            count if count > MAX_NAMES => {
                format!("use one of: {} and {} more", names[..MAX_NAMES].join(", "), count - MAX_NAMES)
            }
            _ => format!("use one of: {}", names.join(", ")),
        };
        Err(Error::invalid_input(format!("there is no profile {name:?}; {advice}")))
    }

    /// Returns the endpoint of a service, such as `s3`, from the environment or a profile. An
    /// endpoint for the service comes before one for all services.
    pub(crate) fn endpoint_url(&self, variables: &Variables, profile: &str, service: &str) -> Option<String> {
        let profile = self.profile(profile);
        let ignores = profile.variable_or_setting(
            variables,
            "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS",
            "ignore_configured_endpoint_urls",
        );
        if ignores.is_some_and(|value| value.eq_ignore_ascii_case("true")) {
            return None;
        }
        let services = profile.get("services").and_then(|name| self.section("services", name));
        variables
            .get(&format!("AWS_ENDPOINT_URL_{}", service.to_ascii_uppercase()))
            .or_else(|| variables.get("AWS_ENDPOINT_URL"))
            .or_else(|| services?.get(&format!("{service}.endpoint_url")).map(str::to_owned))
            .or_else(|| profile.get_even_if_empty("endpoint_url").map(str::to_owned))
    }
}

impl<'a> Profile<'a> {
    /// Returns the value of a setting, or `None` if it is missing or empty.
    pub(crate) fn get(self, setting: &str) -> Option<&'a str> {
        self.get_even_if_empty(setting).filter(|value| !value.is_empty())
    }

    /// Returns the value of a setting. The credentials file comes before the config file.
    pub(crate) fn get_even_if_empty(self, setting: &str) -> Option<&'a str> {
        [self.in_credentials, self.in_config].into_iter().find_map(|section| section?.get(setting))
    }

    /// Returns whether the profile has a setting, even an empty one.
    pub(crate) fn has(self, setting: &str) -> bool {
        self.get_even_if_empty(setting).is_some()
    }

    /// Returns the value of `variable`, or else that of `setting`.
    pub(crate) fn variable_or_setting(
        self,
        variables: &Variables,
        variable: &str,
        setting: &str,
    ) -> Option<String> {
        variables.get(variable).or_else(|| self.get(setting).map(str::to_owned))
    }

    /// Returns the error for a profile that cannot be used.
    pub(crate) fn invalid(self, problem: &str) -> Error {
        Error::invalid_input(format!("profile {:?} {problem}", self.name))
    }
}

/// Returns the name in a title of the config file, if the section is of this kind.
fn name_in_title(title: &str, kind: &str) -> Option<String> {
    if (title, kind) == ("default", "profile") {
        return Some(title.to_owned());
    }
    let [_, name] = <[String; 2]>::try_from(shlex::split(title)?).ok()?;
    title.starts_with(kind).then_some(name)
}

#[cfg(test)]
mod tests;
