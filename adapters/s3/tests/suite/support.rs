//! An S3 server in this process, and buckets on it.

use std::{process::Command, time::Duration};

use leasehold_conformance::ContentVersions;
use leasehold_core::Store;
use leasehold_fault_proxy::FaultProxy;
use leasehold_memory::Memory;
use leasehold_s3::{S3, S3Builder};
use leasehold_s3_server::{Credentials, S3Server, ServerHandle};

pub(crate) const ACCESS_KEY_ID: &str = "access";
pub(crate) const SECRET_ACCESS_KEY: &str = "secret-access-key";

/// The variable that passes the URL of the server to a child process.
const SERVER_URL: &str = "LEASEHOLD_TEST_SERVER";

/// Runs `test` again in a child process with these environment variables.
///
/// The test finds `server_url` there with [`server_url_from_parent`].
pub(crate) async fn run_in_child(test: &str, server_url: &str, variables: &[(&str, &str)]) {
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", test, "--nocapture"]).env(SERVER_URL, server_url);
    for (name, _) in std::env::vars_os() {
        let name = name.to_string_lossy().into_owned();
        if name.starts_with("AWS_") || name.to_uppercase().ends_with("_PROXY") {
            child.env_remove(name);
        }
    }
    child.envs(variables.iter().copied());
    let result = tokio::task::spawn_blocking(move || child.output().unwrap()).await.unwrap();
    let output = String::from_utf8_lossy(&result.stdout) + String::from_utf8_lossy(&result.stderr);
    assert!(result.status.success() && output.contains("1 passed"), "{output}");
}

/// Returns the URL of the server in a process that [`run_in_child`] started, and `None` in its
/// parent.
pub(crate) fn server_url_from_parent() -> Option<String> {
    std::env::var(SERVER_URL).ok()
}

/// Starts a server of `store` with one bucket, `bucket`.
pub(crate) async fn serve(store: Store) -> ServerHandle {
    let credentials = Credentials::new(ACCESS_KEY_ID, SECRET_ACCESS_KEY);
    // Some tests connect to the server through a proxy, under this name.
    let server = S3Server::new(store).credentials(credentials).bucket("bucket").domain("s3.example");
    server.bind("127.0.0.1:0").await.unwrap()
}

/// Returns a builder for the bucket of [`serve`] at this URL.
pub(crate) fn bucket(url: String) -> S3Builder {
    S3::bucket("bucket")
        .region("us-east-1")
        .endpoint(url)
        .access_key(ACCESS_KEY_ID, SECRET_ACCESS_KEY)
        // The store behind the server checks preconditions exactly.
        .conditional_delete(true)
        // Faults and counts are for the requests of the calls, as on AWS.
        .documented()
}

/// A server of a store in memory, behind a proxy that can inject faults.
#[derive(Debug)]
pub(crate) struct TestServer {
    /// The store of the server.
    pub(crate) backend: Store,
    pub(crate) server: ServerHandle,
    pub(crate) proxy: FaultProxy,
}

impl TestServer {
    pub(crate) async fn start() -> Self {
        Self::start_with(Store::new(Memory::new())).await
    }

    /// Starts a server whose ETags depend only on the content, as on S3.
    pub(crate) async fn start_with_content_etags() -> Self {
        Self::start_with(Store::new(ContentVersions::new(Memory::new()))).await
    }

    async fn start_with(backend: Store) -> Self {
        let server = serve(backend.clone()).await;
        let proxy = FaultProxy::start(server.address());
        Self { backend, server, proxy }
    }

    /// Returns a builder for the bucket through the proxy, with short time limits.
    pub(crate) fn builder(&self) -> S3Builder {
        bucket(self.proxy.url()).timeout(Duration::from_secs(3)).throttling_backoff(Duration::from_millis(2))
    }

    /// Opens the bucket through the proxy.
    pub(crate) async fn store(&self) -> Store {
        Store::new(self.builder().await.unwrap())
    }

    /// Opens the bucket without the proxy.
    pub(crate) async fn direct_store(&self) -> Store {
        Store::new(bucket(self.server.url()).await.unwrap())
    }
}
