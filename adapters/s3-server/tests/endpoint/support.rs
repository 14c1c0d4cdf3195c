//! A server for each test, and a client from the AWS SDK.

use aws_sdk_s3::{
    Client,
    config::{BehaviorVersion, Credentials as AwsCredentials, Region, retry::RetryConfig},
    error::{ProvideErrorMetadata, SdkError},
    primitives::ByteStream,
};
use leasehold_core::Store;
use leasehold_memory::Memory;
use leasehold_s3_server::{Credentials, S3Server, ServerHandle};

pub(crate) const ACCESS_KEY: &str = "access";
pub(crate) const SECRET_KEY: &str = "secret/with+signs";
pub(crate) const BUCKET: &str = "bucket";

/// An `ETag` that no object has.
pub(crate) const STALE_ETAG: &str = "\"0-0\"";

/// A server with one bucket, and a client for it.
pub(crate) struct TestServer {
    pub(crate) handle: ServerHandle,
    pub(crate) client: Client,
    pub(crate) store: Store,
}

impl TestServer {
    /// Starts a server with a store in memory.
    pub(crate) async fn new() -> Self {
        Self::with_store(Store::new(Memory::new())).await
    }

    pub(crate) async fn with_store(store: Store) -> Self {
        Self::with_options(store, |options| options).await
    }

    pub(crate) async fn with_options(store: Store, change: impl FnOnce(S3Server) -> S3Server) -> Self {
        // A server that names the bucket would refuse all others.
        drop(S3Server::new(store.clone()).anonymous().bucket(BUCKET).bind("127.0.0.1:0").await.unwrap());
        let options = S3Server::new(store.clone()).credentials(Credentials::new(ACCESS_KEY, SECRET_KEY));
        let handle = change(options).bind("127.0.0.1:0").await.expect("a free port");
        let client = client(&handle.url(), ACCESS_KEY, SECRET_KEY);
        Self { handle, client, store }
    }

    /// Stores an object and returns its `ETag`.
    pub(crate) async fn put(&self, key: &str, body: impl Into<Vec<u8>>) -> String {
        let body = ByteStream::from(body.into());
        let output = self.client.put_object().bucket(BUCKET).key(key).body(body).send().await;
        output.expect("the object is stored").e_tag().expect("an ETag").to_owned()
    }

    /// Returns the content of an object, or `None` if it does not exist.
    pub(crate) async fn get(&self, key: &str) -> Option<Vec<u8>> {
        match self.client.get_object().bucket(BUCKET).key(key).send().await {
            Ok(output) => Some(output.body.collect().await.expect("the whole body").to_vec()),
            Err(error) => {
                assert_eq!(status_and_code(&error), (404, "NoSuchKey".to_owned()));
                None
            }
        }
    }
}

/// Creates a client that does not retry.
pub(crate) fn client(url: &str, access_key: &str, secret_key: &str) -> Client {
    Client::from_conf(config(url, AwsCredentials::new(access_key, secret_key, None, None, "test")).build())
}

pub(crate) fn config(url: &str, credentials: AwsCredentials) -> aws_sdk_s3::config::Builder {
    aws_sdk_s3::Config::builder()
        .behavior_version(BehaviorVersion::latest())
        .http_client(aws_smithy_http_client::Builder::new().build_http())
        .endpoint_url(url)
        .region(Region::new("us-east-1"))
        .credentials_provider(credentials)
        .force_path_style(true)
        .retry_config(RetryConfig::disabled())
}

/// Returns the HTTP status and the S3 error code of an error response.
#[track_caller]
pub(crate) fn status_and_code<E: ProvideErrorMetadata + std::fmt::Debug>(
    error: &SdkError<E>,
) -> (u16, String) {
    let response = error.raw_response().unwrap_or_else(|| panic!("no response: {error:?}"));
    (response.status().as_u16(), error.code().unwrap_or_default().to_owned())
}

/// Asserts that a request failed with this HTTP status and S3 error code.
#[track_caller]
pub(crate) fn assert_error<T: std::fmt::Debug, E: ProvideErrorMetadata + std::fmt::Debug>(
    result: Result<T, SdkError<E>>,
    status: u16,
    code: &str,
) {
    assert_eq!(status_and_code(&result.expect_err("an error")), (status, code.to_owned()));
}
