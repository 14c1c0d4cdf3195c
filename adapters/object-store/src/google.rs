//! Opens buckets on Google Cloud Storage.

mod environment;

use std::{
    fmt,
    future::{IntoFuture, Ready, ready},
    sync::Arc,
    time::Duration,
};

use leasehold_core::{Error, Result};
use object_store::{
    StaticCredentialProvider,
    gcp::{GcpCredential, GoogleConfigKey},
};

use self::environment::KeyFile;
use crate::{
    ObjectStoreAdapter, StoreProfile,
    adapter::PagedLists,
    connection_options::{self, ConnectionOptions},
};

/// A builder that opens a bucket on Google Cloud Storage.
///
/// Create it with [`Google::bucket`], then `.await` it to get an [`ObjectStoreAdapter`]. Opening
/// sends no request, so a missing bucket causes an error only in the first operation.
///
/// # Credentials
///
/// The credentials come from the environment, as always in `object_store`:
///
/// - `GOOGLE_SERVICE_ACCOUNT` or `GOOGLE_APPLICATION_CREDENTIALS` is the path of a key file, which
///   is read when the bucket is opened, and again after a refusal.
/// - `GOOGLE_SERVICE_ACCOUNT_KEY` is the content of a key file.
///
/// Without these variables, the service account of the machine is used.
///
/// # Retries
///
/// A read, a part of an upload, or a request without a connection is sent up to 5 times. A write
/// that is refused with status 429 is sent up to 6 times with a precondition, and up to 61 times
/// without one. After status 503 with the code `SlowDown` or `ServiceUnavailable`, a write is sent
/// up to 6 times. The delays are at most one second. A request that timed out is not retried, and
/// neither is any other write that may have been applied, unless its precondition still holds.
///
/// This type and [`StoreProfile::google`], which it uses, have not been tested against the real
/// service.
///
/// # Errors
///
/// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) is returned if:
///
/// - the name of the bucket is invalid
/// - the endpoint is not a URL, or would receive an access token without encryption
/// - a timeout is under one millisecond
/// - the environment has invalid settings
///
/// Errors never contain values of the environment or the endpoint.
#[must_use = "the bucket is opened by .await"]
#[derive(Clone)]
pub struct Google {
    bucket: String,
    options: ConnectionOptions,
}

impl Google {
    /// Creates a builder for the bucket with this name. `.await` opens the bucket.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use leasehold_object_store::Google;
    ///
    /// # async fn open() -> leasehold_core::Result<()> {
    /// let photos = Google::bucket("photos").await?;
    /// let emulated =
    ///     Google::bucket("photos").endpoint("http://127.0.0.1:4443").anonymous().await?;
    /// # Ok(()) }
    /// ```
    pub fn bucket(name: impl Into<String>) -> Self {
        Self { bucket: name.into(), options: ConnectionOptions::new() }
    }

    /// Sets the URL of an emulator or a proxy, such as `http://127.0.0.1:4443`.
    ///
    /// Requests contain an access token. So the URL must start with `https://`, unless the server
    /// is on this machine or the requests are [`anonymous`](Self::anonymous).
    pub fn endpoint(mut self, url: impl Into<String>) -> Self {
        self.options.endpoint = Some(url.into());
        self
    }

    /// Sends requests without credentials, for a public bucket or an emulator.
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
        if !connection_options::is_valid_name(&self.bucket, 3..=222, "-_.") {
            let shortened: String = self.bucket.chars().take(64).collect();
            return Err(Error::invalid_input(format!(
                "{shortened:?} is no bucket name; use 3 to 222 of a-z, 0-9, \"-\", \"_\" and \".\""
            )));
        }
        let connector = self.options.connector(true);
        let link = connector.link.clone();
        let (builder, key_file) = environment::from_env();
        let builder = builder
            .with_bucket_name(self.bucket)
            .with_http_connector(connector.clone())
            .with_retry(connection_options::no_retries());
        let (mut builder, endpoint) = self
            .options
            .apply(builder, |builder, key, value| builder.with_config(GoogleConfigKey::Client(key), value))?;
        if let Some(endpoint) = endpoint {
            builder = builder.with_base_url(&endpoint);
        }
        if self.options.anonymous {
            // Without a credential provider, the builder would look for credentials, although
            // requests are not signed.
            let no_credentials = StaticCredentialProvider::new(GcpCredential { bearer: String::new() });
            builder = builder.with_skip_signature(true).with_credentials(Arc::new(no_credentials));
            if let Some(path) = key_file.as_ref().and_then(KeyFile::path_with_endpoint) {
                builder = builder.with_service_account_path(path);
            }
        } else {
            self.options.check_confidential()?;
            builder = environment::with_renewal(builder, key_file, connector)?;
        }
        let store = Arc::new(builder.build().map_err(environment::build_error)?);
        Ok(ObjectStoreAdapter::new(store.clone(), StoreProfile::google().without_internal_retries())
            .resolve_backoff(self.options.resolve_backoff())
            .large_transfers(link)
            .paged_lists(PagedLists { store, is_azure: false }))
    }
}

impl IntoFuture for Google {
    type Output = Result<ObjectStoreAdapter>;
    type IntoFuture = Ready<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        ready(self.open())
    }
}

impl fmt::Debug for Google {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Google").field("bucket", &self.bucket).finish_non_exhaustive()
    }
}
