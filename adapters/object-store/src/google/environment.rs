//! Reads the settings for Google from the environment, and the file with its credentials.

use std::{env, fs, path::PathBuf};

use leasehold_core::{Error, Result};
use object_store::gcp::{GcpCredential, GoogleCloudStorageBuilder, GoogleConfigKey};

use crate::{
    connection_options,
    credentials::Credentials,
    transport::{Bearer, Connector},
};

/// The file that `gcloud auth application-default login` writes, below the directory in a variable.
const DEFAULT_FILE: (&str, &str) = if cfg!(windows) {
    ("APPDATA", "gcloud/application_default_credentials.json")
} else {
    ("HOME", ".config/gcloud/application_default_credentials.json")
};

/// A file with credentials.
pub(super) struct KeyFile {
    path: PathBuf,
    /// `false` for application default credentials, which can also be those of a user.
    is_service_account: bool,
}

/// Returns a builder with the settings of the environment, and the file that it would read.
///
/// Unlike `from_env` of the builder, this leaves out the path of a service account. That path
/// cannot be removed later, and `object_store` refuses a byte order mark in its file.
pub(super) fn from_env() -> (GoogleCloudStorageBuilder, Option<KeyFile>) {
    let mut builder = GoogleCloudStorageBuilder::new();
    let mut service_account = env::var("SERVICE_ACCOUNT").ok();
    for (name, value) in env::vars_os() {
        let (Some(name), Some(value)) = (name.to_str(), value.to_str()) else { continue };
        match name.to_ascii_lowercase().parse() {
            _ if !name.starts_with("GOOGLE_") => {}
            Ok(GoogleConfigKey::ServiceAccount) => service_account = Some(value.to_owned()),
            Ok(key) => builder = builder.with_config(key, value),
            Err(_) => {}
        }
    }
    let has = |key| builder.get_config_value(&key).is_some();
    if has(GoogleConfigKey::ServiceAccountKey) || has(GoogleConfigKey::BearerToken) {
        // `object_store` decides whether the file contradicts them.
        return (
            service_account.into_iter().fold(builder, |all, path| all.with_service_account_path(path)),
            None,
        );
    }
    let is_service_account = service_account.is_some();
    let named =
        service_account.or_else(|| builder.get_config_value(&GoogleConfigKey::ApplicationCredentials));
    let default = || Some(PathBuf::from(env::var_os(DEFAULT_FILE.0)?).join(DEFAULT_FILE.1));
    let path = named.map(PathBuf::from).or_else(|| default().filter(|path| path.exists()));
    (builder, path.map(|path| KeyFile { path, is_service_account }))
}

/// Makes the store use [`Credentials`], with `file` if there is one.
pub(super) fn with_renewal(
    builder: GoogleCloudStorageBuilder,
    file: Option<KeyFile>,
    connector: Connector,
) -> Result<GoogleCloudStorageBuilder> {
    let content = file.as_ref().map(KeyFile::read).transpose()?.unwrap_or_default();
    let is_service_account = file.as_ref().is_some_and(|file| file.is_service_account);
    let with_content = move |content: &str| match content.strip_prefix('\u{feff}') {
        Some(key) => builder.clone().with_service_account_key(key),
        None if is_service_account => builder.clone().with_service_account_key(content),
        // `object_store` accepts the credentials of a user only from a file.
        None => builder.clone(),
    };
    // The key of a service account can also name the endpoint.
    let builder = with_content(&content);
    let load = move |content: &str| Ok(with_content(content).build()?.credentials().clone());
    let credentials = Credentials::new(file.map(|file| file.path), content, load).map_err(build_error)?;
    Ok(builder
        .with_credentials(credentials.clone())
        .with_http_connector(Connector { tokens: Some(credentials), ..connector }))
}

impl KeyFile {
    /// Returns the path if the file can name the endpoint, as that of a service account can.
    pub(super) fn path_with_endpoint(&self) -> Option<&str> {
        self.path.to_str().filter(|_| self.is_service_account)
    }

    fn read(&self) -> Result<String> {
        let content = fs::read_to_string(&self.path).map_err(|error| {
            build_error(object_store::Error::Generic { store: "GCS", source: error.into() })
        })?;
        if content.starts_with('\u{feff}') && !content.contains("\"private_key\"") {
            return Err(Error::invalid_input(
                "the file with the credentials for Google has a byte order mark; save it without one",
            ));
        }
        Ok(content)
    }
}

/// Returns the error for invalid settings in the environment or in the file.
pub(super) fn build_error(error: object_store::Error) -> Error {
    let variables = "SERVICE_ACCOUNT and the variables whose names start with GOOGLE_";
    connection_options::build_error(&error, "Google Cloud Storage", variables)
}

impl Bearer for GcpCredential {
    fn token(&self) -> Option<&str> {
        Some(&self.bearer)
    }
}
