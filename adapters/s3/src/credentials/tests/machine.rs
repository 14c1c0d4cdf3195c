//! A home directory and environment variables, with which every service is the one of the test.

use std::{collections::BTreeMap, fs, sync::Arc, time::Duration};

use leasehold_core::{Environment, Result};
use serde_json::json;

use crate::credentials::credential::Credential;
use tempfile::TempDir;

use super::services::{EXPIRATION, REGION, Services};
use crate::{
    active_profile::ActiveProfile, credentials::CredentialChain, http::Network, variables::Variables,
};

/// In variables and files, `{home}` stands for the home directory and `{url}` for the services.
pub(super) struct Machine {
    pub(super) home: TempDir,
    pub(super) variables: BTreeMap<String, String>,
    pub(super) services: Services,
    pub(super) network: Arc<Network>,
}

impl Machine {
    /// Creates a machine with tokens and programs for all sources, none of which is configured.
    pub(super) async fn new() -> Self {
        let mut machine = Self {
            home: tempfile::tempdir().unwrap(),
            variables: BTreeMap::new(),
            services: Services::start().await,
            network: Arc::new(Network::new(Duration::from_secs(30))),
        };
        fs::create_dir_all(machine.home.path().join(".aws/sso/cache")).unwrap();
        // The names are the SHA-1 of `https://company.example/start` and of `company`.
        for (name, token, expires_at) in [
            ("6de5429f0b053f08cede2b3ac6756f2de80f894e", "of-url", "2099-01-01T00:00:00UTC"),
            ("71b21161ffa1e6516bcc072aaf5ef38cbe85b511", "of-session", EXPIRATION),
        ] {
            let token = json!({"accessToken": token, "expiresAt": expires_at});
            machine.write(&format!(".aws/sso/cache/{name}.json"), &token.to_string());
        }
        let program = r#"printf '{"Version": 1, "AccessKeyId": "%s", "SecretAccessKey": "hush"}' "$1""#;
        for (name, content) in [
            ("keys", program),
            ("my keys", program),
            ("web", "web-hush\n"),
            ("other-web", "other-web-hush"),
            ("container-token", "of-file"),
            ("ec2", "AWSAccessKeyId=EC2\nAWSSecretKey=hush\n"),
            ("boto", "[Credentials]\naws_access_key_id = BOTO\naws_secret_access_key = hush\n"),
            ("other", "[default]\naws_access_key_id = OTHER\naws_secret_access_key = hush\n"),
        ] {
            machine.write(name, content);
        }
        machine.configure("", "");
        machine
    }

    /// Replaces the config file, and the variables with those in `variables`, as in `A=1 B=2`.
    pub(super) fn configure(&mut self, variables: &str, config: &str) {
        const ALWAYS: &str = "HOME={home} BOTO_CONFIG=~/.boto AWS_ENDPOINT_URL={url} \
                              AWS_EC2_METADATA_SERVICE_ENDPOINT={url} AWS_EC2_METADATA_DISABLED=true";
        let pairs = ALWAYS.split_whitespace().chain(variables.split_whitespace());
        let pairs = pairs.map(|pair| pair.split_once('=').unwrap());
        self.variables = pairs.map(|(name, value)| (name.to_owned(), self.fill(value))).collect();
        self.variables.insert("AWS_DEFAULT_REGION".to_owned(), REGION.to_owned());
        self.write(".aws/config", config);
        self.write(".aws/credentials", "");
    }

    pub(super) fn fill(&self, text: &str) -> String {
        text.replace("{home}", self.home.path().to_str().unwrap()).replace("{url}", &self.services.url)
    }

    pub(super) fn write(&self, name: &str, content: &str) {
        fs::write(self.home.path().join(name), self.fill(content)).unwrap();
    }

    pub(super) fn profile(&self, name: Option<&str>) -> ActiveProfile {
        ActiveProfile::load(Variables::from_iter(self.variables.clone()), name.map(str::to_owned))
    }

    /// Returns the chain of a new process. `profile` is the one that the program chose.
    pub(super) fn chain(&self, profile: Option<&str>) -> CredentialChain {
        let (variables, profile) = (Variables::from_iter(self.variables.clone()), profile.map(str::to_owned));
        CredentialChain::new(
            variables,
            profile,
            REGION.to_owned(),
            self.network.clone(),
            Environment::default(),
        )
    }

    /// Loads credentials as a bucket does that was just opened.
    pub(super) async fn load(&self, profile: Option<&str>) -> Result<Credential> {
        self.profile(profile).check()?;
        self.chain(profile).load(false).await
    }
}
