//! Opens containers of Azure Blob Storage.

use std::{
    fmt, fs,
    future::{IntoFuture, Ready, ready},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use leasehold_core::{Error, Result};
use object_store::{
    StaticCredentialProvider,
    azure::{AzureConfigKey, AzureCredential, MicrosoftAzureBuilder},
};

use crate::{
    ObjectStoreAdapter, StoreProfile,
    adapter::PagedLists,
    connection_options::{self, ConnectionOptions},
    credentials::Credentials,
    transport::{Bearer, Connector},
};

/// Container names that break the usual rules and that Azure itself defines.
const SYSTEM_CONTAINERS: [&str; 3] = ["$root", "$web", "$logs"];

/// A builder that opens a container of Azure Blob Storage.
///
/// Create it with [`Azure::container`], then `.await` it to get an [`ObjectStoreAdapter`]. Opening
/// sends no request, so a missing container causes an error only in the first operation.
///
/// # Credentials
///
/// Settings that are not given come from the environment, as always in `object_store`:
///
/// - the account: `AZURE_STORAGE_ACCOUNT_NAME`
/// - the credentials: `AZURE_STORAGE_ACCOUNT_KEY`, or `AZURE_STORAGE_SAS_KEY`, or
///   `AZURE_CLIENT_ID` with `AZURE_TENANT_ID` and either `AZURE_CLIENT_SECRET` or
///   `AZURE_FEDERATED_TOKEN_FILE`, which is read for each new access token and after a refusal
///
/// Without credentials in the environment, the managed identity of the machine is used.
///
/// # Retries
///
/// A read, a part of an upload, or a request without a connection is sent up to 5 times. A write
/// that is refused with status 429 or the code `ServerBusy` is sent up to 6 times with a
/// precondition, and up to 61 times without one. The delays are at most one second. A request that
/// timed out is not retried, and neither is a write that may have been applied, unless its
/// precondition still holds.
///
/// This type and [`StoreProfile::azure`], which it uses, have not been tested against the real
/// service.
///
/// # Errors
///
/// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) is returned if:
///
/// - the name of the container or account is invalid, or no account is set
/// - the endpoint is not a URL, or would receive an access token without encryption
/// - a timeout is under one millisecond
/// - the environment has invalid settings
///
/// Errors never contain values of the environment or the endpoint.
#[must_use = "the container is opened by .await"]
#[derive(Clone)]
pub struct Azure {
    container: String,
    account: Option<String>,
    account_key: Option<String>,
    options: ConnectionOptions,
}

impl Azure {
    /// Creates a builder for the container with this name. `.await` opens the container.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use leasehold_object_store::Azure;
    ///
    /// # async fn open() -> leasehold_core::Result<()> {
    /// let photos = Azure::container("photos").account("acme").await?;
    /// let emulated = Azure::container("photos")
    ///     .account("devstoreaccount1")
    ///     .endpoint("http://127.0.0.1:10000/devstoreaccount1")
    ///     .await?;
    /// # Ok(()) }
    /// ```
    pub fn container(name: impl Into<String>) -> Self {
        Self { container: name.into(), account: None, account_key: None, options: ConnectionOptions::new() }
    }

    /// Sets the storage account of the container. The default is `AZURE_STORAGE_ACCOUNT_NAME`.
    pub fn account(mut self, name: impl Into<String>) -> Self {
        self.account = Some(name.into());
        self
    }

    /// Sets the key of the storage account. The default is `AZURE_STORAGE_ACCOUNT_KEY`.
    pub fn account_key(mut self, key: impl Into<String>) -> Self {
        self.account_key = Some(key.into());
        self
    }

    /// Sets the URL of the account, for an emulator or a proxy.
    ///
    /// For example, `http://127.0.0.1:10000/devstoreaccount1` is the default URL of the emulator
    /// Azurite.
    ///
    /// With an account key, requests contain only a signature. With other credentials, they contain
    /// an access token. The URL must then start with `https://`, unless the server is on this
    /// machine.
    pub fn endpoint(mut self, url: impl Into<String>) -> Self {
        self.options.endpoint = Some(url.into());
        self
    }

    /// Sends requests without credentials, for a public container.
    pub fn anonymous(mut self) -> Self {
        self.options.anonymous = true;
        self
    }

    /// Sets how long to wait for a response, and then for each chunk of its body.
    ///
    /// The default is 30 seconds. The progress of an upload is not visible, so uploads get this
    /// time for each 2 MiB that they send together.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.options.timeout = timeout;
        self
    }

    /// Sets how long a large upload or download is retried without progress. The default is one
    /// minute.
    pub fn retry_time(mut self, time: Duration) -> Self {
        self.options.retry_time = time;
        self
    }

    /// Sets how long to wait for a connection. The default is 5 seconds.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.options.connect_timeout = timeout;
        self
    }

    /// Sets the first delay before a request is sent again. The default is 200 ms.
    ///
    /// The delay doubles with each attempt, up to five times the first one.
    pub fn throttling_backoff(mut self, delay: Duration) -> Self {
        self.options.throttling_backoff = delay;
        self
    }

    fn open(self) -> Result<ObjectStoreAdapter> {
        if !SYSTEM_CONTAINERS.contains(&&*self.container)
            && !connection_options::is_valid_name(&self.container, 3..=63, "-")
        {
            let shortened: String = self.container.chars().take(64).collect();
            return Err(Error::invalid_input(format!(
                "{shortened:?} is no container name; use 3 to 63 lower-case letters, digits and \"-\""
            )));
        }
        let connector = self.options.connector(false);
        let link = connector.link.clone();
        let builder = MicrosoftAzureBuilder::from_env()
            .with_container_name(self.container)
            .with_http_connector(connector.clone())
            .with_retry(connection_options::no_retries());
        let (mut builder, endpoint) = self
            .options
            .apply(builder, |builder, key, value| builder.with_config(AzureConfigKey::Client(key), value))?;
        if let Some(account) = self.account {
            builder = builder.with_account(account);
        }
        if let Some(key) = self.account_key {
            builder = builder.with_access_key(key);
        }
        if let Some(endpoint) = endpoint {
            // If the environment enables the emulator, its address would replace this endpoint.
            builder = builder.with_endpoint(endpoint).with_use_emulator(false);
        }
        check_account(&builder)?;
        let mut profile = StoreProfile::azure().without_internal_retries();
        if self.options.anonymous {
            // Without a credential provider, the builder would look for credentials, although
            // requests are not signed.
            let no_credentials = StaticCredentialProvider::new(AzureCredential::BearerToken(String::new()));
            builder = builder.with_skip_signature(true).with_credentials(Arc::new(no_credentials));
        } else if builder.get_config_value(&AzureConfigKey::AccessKey).is_none()
            || builder.get_config_value(&AzureConfigKey::Token).is_some()
        {
            // With an account key, requests are signed. All other credentials are sent as an access
            // token.
            self.options.check_confidential()?;
            builder = with_renewal(builder, connector).map_err(build_error)?;
        } else {
            profile.signs_metadata = true;
        }
        let store = Arc::new(builder.build().map_err(build_error)?);
        Ok(ObjectStoreAdapter::new(store.clone(), profile)
            .resolve_backoff(self.options.resolve_backoff())
            .large_transfers(link)
            .paged_lists(PagedLists { store, is_azure: true }))
    }
}

/// Makes the store use [`Credentials`].
fn with_renewal(
    builder: MicrosoftAzureBuilder,
    connector: Connector,
) -> object_store::Result<MicrosoftAzureBuilder> {
    let file = builder.get_config_value(&AzureConfigKey::FederatedTokenFile).map(PathBuf::from);
    // `object_store` reads the file for each access token, and reports if it is missing.
    let content = file.as_ref().and_then(|file| fs::read_to_string(file).ok()).unwrap_or_default();
    let original = builder.clone();
    let credentials =
        Credentials::new(file, content, move |_| Ok(original.clone().build()?.credentials().clone()))?;
    Ok(builder
        .with_credentials(credentials.clone())
        .with_http_connector(Connector { tokens: Some(credentials), ..connector }))
}

impl Bearer for AzureCredential {
    fn token(&self) -> Option<&str> {
        if let Self::BearerToken(token) = self { Some(token) } else { None }
    }
}

fn build_error(error: object_store::Error) -> Error {
    connection_options::build_error(
        &error,
        "Azure Blob Storage",
        "the variables whose names start with AZURE_",
    )
}

/// Checks the account name, which may come from the environment.
fn check_account(builder: &MicrosoftAzureBuilder) -> Result<()> {
    let message = match builder.get_config_value(&AzureConfigKey::AccountName) {
        Some(account) if connection_options::is_valid_name(&account, 3..=24, "") => return Ok(()),
        Some(_) => "the name of the storage account is invalid; use 3 to 24 lower-case letters and digits",
        // The emulator has a default account.
        None if builder.get_config_value(&AzureConfigKey::UseEmulator).as_deref() == Some("true") => {
            return Ok(());
        }
        None => "the container has no storage account; name the account, or set AZURE_STORAGE_ACCOUNT_NAME",
    };
    Err(Error::invalid_input(message))
}

impl IntoFuture for Azure {
    type Output = Result<ObjectStoreAdapter>;
    type IntoFuture = Ready<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        ready(self.open())
    }
}

impl fmt::Debug for Azure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Azure").field("container", &self.container).finish_non_exhaustive()
    }
}
