//! Finds the source of credentials that preview 3 chose, so that a change causes a warning.
//!
//! That release had another order, and skipped the lines of a file that it could not parse.

use std::fs;

use super::{
    credential::Credential,
    order::{self, Setup},
    source::Source,
    sso::SingleSignOn,
};
use crate::{
    ini::{self, Line},
    shared_config::{ConfigFile, LOCATIONS, Profile, SharedConfig, without_comment},
};

/// The largest number of roles that preview 3 assumed one after the other.
const MAX_ROLES: usize = 8;

/// Returns the source that preview 3 chose, or `None` if it found none or failed.
pub(super) fn choose(current: &Setup<'_>) -> Option<Source> {
    let variables = current.variables;
    let [config, credentials] = LOCATIONS.map(|(variable, default)| {
        variables.expand_home(variables.get(variable).as_deref().unwrap_or(default))
    });
    let config = SharedConfig { config: read(config, true), credentials: read(credentials, false) };
    let profile = config.profile(current.profile.name);
    let setup = Setup { variables, config: &config, profile, is_explicit: current.is_explicit };
    if !setup.is_explicit
        && let Some(key) = setup.environment_key().ok()?
    {
        return Some(key);
    }
    if variables.get("AWS_PROFILE").is_some() && !setup.is_explicit {
        config.check_exists(profile.name).ok()?;
    }
    if order::needs_source(profile) {
        return role(&setup, profile, MAX_ROLES);
    }
    let own = own_source(&setup, profile);
    if own.is_some() || setup.is_explicit {
        return own;
    }
    let no_settings = Profile { in_config: None, in_credentials: None, ..profile };
    setup.web_identity(no_settings, true).ok().flatten().or_else(|| setup.machine())
}

fn role(setup: &Setup<'_>, profile: Profile<'_>, max_roles: usize) -> Option<Source> {
    let source = match (profile.get("source_profile"), profile.get("credential_source")) {
        (Some(name), None) => match setup.config.profile(name) {
            source if name != profile.name && order::needs_source(source) => {
                role(setup, source, max_roles.checked_sub(1)?)
            }
            source => own_source(setup, source),
        },
        (None, Some(name)) => setup.credential_source(profile, name).ok()?,
        _ => None,
    };
    Some(Source::Role { role: order::role_of(profile).ok()?, source: Box::new(source?) })
}

fn own_source(setup: &Setup<'_>, profile: Profile<'_>) -> Option<Source> {
    const ID: &str = "aws_access_key_id";
    if let Ok(Some(source)) = setup.web_identity(profile, false) {
        return Some(source);
    }
    if let Ok(Some(sso)) = SingleSignOn::new(setup.config, profile) {
        return Some(Source::SingleSignOn(sso));
    }
    if !profile.has(ID) {
        return order::process_of(profile);
    }
    let is_in_credentials = profile.in_credentials.is_some_and(|section| section.get(ID).is_some());
    let file = if is_in_credentials { &setup.config.credentials } else { &setup.config.config };
    Some(Source::Key { place: order::key_place(profile, file), key: Credential::default() })
}

/// Reads a file as preview 3 did, without its empty and nested settings.
fn read(path: String, is_config: bool) -> ConfigFile {
    let text = fs::read_to_string(&path).unwrap_or_default();
    let mut file = ConfigFile { path, ..ConfigFile::default() };
    let (mut position, mut has_parent) = (None, false);
    for (_, line) in ini::lines(&text) {
        match (line, position) {
            (Line::Section { title, .. }, _) => {
                let title = match title.split_once(char::is_whitespace) {
                    Some((kind, name)) if is_config => {
                        format!("{kind} {:?}", name.trim().trim_matches(['"', '\'']))
                    }
                    None if is_config && title == "default" => "profile \"default\"".to_owned(),
                    _ => title.to_owned(),
                };
                (position, has_parent) = (Some(file.add_section(&title)), false);
            }
            (Line::Setting { name, value, is_indented }, Some(position)) if !(is_indented && has_parent) => {
                let value = without_comment(value);
                has_parent = value.is_empty();
                if !has_parent {
                    file.sections[position].1.settings.insert(name, value.to_owned());
                }
            }
            _ => {}
        }
    }
    file
}
