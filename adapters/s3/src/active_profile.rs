//! The settings of the AWS CLI that apply to a bucket: those of the environment and of one profile.

use leasehold_core::{Error, Result};

use crate::{
    credentials::MetadataService, endpoint::AddressingStyle, shared_config::SharedConfig,
    variables::Variables,
};

/// The chosen profile, or the profile `default`. Variables come before its settings.
pub(crate) struct ActiveProfile {
    variables: Variables,
    config: SharedConfig,
    /// The reason why the files cannot be used. A program that sets everything does not need them.
    invalid_file: Option<Error>,
    /// The name that the program or `AWS_PROFILE` chose.
    chosen: Option<String>,
    /// The name in `AWS_DEFAULT_PROFILE`, unless the program chose one.
    legacy_name: Option<String>,
}

impl ActiveProfile {
    pub(crate) fn load(variables: Variables, name: Option<String>) -> Self {
        let legacy_name = variables.get("AWS_DEFAULT_PROFILE").filter(|_| name.is_none());
        let chosen = name.or_else(|| variables.get("AWS_PROFILE"));
        let (config, invalid_file) = match SharedConfig::load(&variables) {
            Ok(config) => (config, None),
            Err(error) => (SharedConfig::default(), Some(error)),
        };
        config.warn_of_skipped_files();
        Self { variables, config, invalid_file, chosen, legacy_name }
    }

    /// Fails if the AWS CLI could choose other settings than this profile has.
    pub(crate) fn check(&self) -> Result<()> {
        if let Some(error) = &self.invalid_file {
            return Err(error.clone());
        }
        // Following this variable would move existing users to another account.
        if let Some(other) = self.legacy_name.as_ref().filter(|other| *other != self.name()) {
            return Err(Error::invalid_input(format!(
                "AWS_DEFAULT_PROFILE names {other:?}, but is not supported; unset it, and name the profile \
                 in AWS_PROFILE"
            )));
        }
        self.config.check_profile(self.name())
    }

    /// Fails if the profile was chosen by its name, and does not exist.
    pub(crate) fn check_exists(&self) -> Result<()> {
        self.chosen.as_ref().map_or(Ok(()), |name| self.config.check_exists(name))
    }

    pub(crate) fn region(&self) -> Option<String> {
        self.variables.get("AWS_REGION").or_else(|| self.get("AWS_DEFAULT_REGION", "region"))
    }

    pub(crate) fn endpoint_url(&self, service: &str) -> Option<String> {
        self.config.endpoint_url(&self.variables, self.name(), service)
    }

    pub(crate) fn ca_bundle(&self) -> Option<String> {
        Some(self.variables.expand_home(&self.setting("ca_bundle")?))
    }

    pub(crate) fn uses_fips(&self) -> Result<bool> {
        flag("use_fips_endpoint", self.get("AWS_USE_FIPS_ENDPOINT", "use_fips_endpoint"))
    }

    pub(crate) fn uses_dual_stack(&self) -> Result<bool> {
        match self.setting("s3.use_dualstack_endpoint") {
            None => self.uses_dual_stack_for_all(),
            for_s3 => flag("use_dualstack_endpoint", for_s3),
        }
    }

    /// Returns the setting that also applies to other services than S3.
    pub(crate) fn uses_dual_stack_for_all(&self) -> Result<bool> {
        flag("use_dualstack_endpoint", self.get("AWS_USE_DUALSTACK_ENDPOINT", "use_dualstack_endpoint"))
    }

    pub(crate) fn uses_acceleration(&self) -> Result<bool> {
        flag("use_accelerate_endpoint", self.setting("s3.use_accelerate_endpoint"))
    }

    pub(crate) fn addressing_style(&self) -> Option<AddressingStyle> {
        match self.setting("s3.addressing_style")?.as_str() {
            "path" => Some(AddressingStyle::Path),
            "virtual" => Some(AddressingStyle::VirtualHosted),
            _ => None,
        }
    }

    /// Returns the metadata service of EC2, or `None` if it is disabled.
    pub(crate) fn metadata_service(&self) -> Option<MetadataService> {
        MetadataService::new(&self.variables, self.config.profile(self.name()))
    }

    fn name(&self) -> &str {
        self.chosen.as_deref().unwrap_or("default")
    }

    fn get(&self, variable: &str, setting: &str) -> Option<String> {
        self.config.profile(self.name()).variable_or_setting(&self.variables, variable, setting)
    }

    fn setting(&self, name: &str) -> Option<String> {
        self.config.profile(self.name()).get(name).map(str::to_owned)
    }
}

fn flag(name: &str, value: Option<String>) -> Result<bool> {
    value.map_or(Ok(false), |value| value.to_ascii_lowercase().parse()).map_err(|_| {
        let variable = name.to_ascii_uppercase();
        Error::invalid_input(format!("AWS_{variable} or {name} of the profile must be true or false"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(config: &str, variables: &[(&str, &str)]) -> ActiveProfile {
        let home = tempfile::tempdir().unwrap();
        std::fs::create_dir(home.path().join(".aws")).unwrap();
        std::fs::write(home.path().join(".aws/config"), config).unwrap();
        let home = ("HOME", home.path().to_str().unwrap());
        ActiveProfile::load(variables.iter().copied().chain([home]).collect(), None)
    }

    #[test]
    fn settings_of_destination_and_security_are_read() {
        let config = "[default]\nuse_fips_endpoint = True\nca_bundle = /ca.pem\nendpoint_url = http://all\n\
                      s3 =\n  use_dualstack_endpoint = true\n  addressing_style = path";
        let profile = load(config, &[]);
        assert!(profile.uses_fips().unwrap() && profile.uses_dual_stack().unwrap());
        assert!(!profile.uses_dual_stack_for_all().unwrap());
        assert!(load("", &[("AWS_USE_DUALSTACK_ENDPOINT", "true")]).uses_dual_stack_for_all().unwrap());
        assert_eq!(profile.ca_bundle().unwrap(), "/ca.pem");
        assert_eq!(profile.addressing_style(), Some(AddressingStyle::Path));
        assert_eq!(profile.endpoint_url("sts").unwrap(), "http://all");
        assert!(!load(config, &[("AWS_USE_FIPS_ENDPOINT", "false")]).uses_fips().unwrap());
        assert!(load("", &[("AWS_USE_FIPS_ENDPOINT", "yes")]).uses_fips().is_err());
    }

    #[test]
    fn other_profile_in_legacy_variable_is_refused() {
        let legacy = ("AWS_DEFAULT_PROFILE", "work");
        assert!(load("", &[legacy]).check().unwrap_err().message().contains("AWS_DEFAULT_PROFILE"));
        load("", &[legacy, ("AWS_PROFILE", "work")]).check().unwrap();
    }
}
