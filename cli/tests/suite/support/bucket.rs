//! [`Bucket`]: an S3 server behind a proxy, and the credentials of its clients.

use std::process::Command;

use leasehold_fault_proxy::FaultProxy;
use serde_json::Value;
use tokio::runtime::Runtime;

use crate::support::{Running, TestStore, leasehold};

/// A bucket of `serve s3` behind a proxy.
pub(crate) struct Bucket {
    pub(crate) proxy: FaultProxy,
    _server: Running,
    pub(crate) store: TestStore,
    _runtime: Runtime,
}

impl Bucket {
    pub(crate) fn start() -> Self {
        let (store, runtime) = (TestStore::new(), Runtime::new().expect("a runtime starts"));
        let serve = store.command(["serve", "s3", "--listen", "127.0.0.1:0", "--bucket", "tests", "--json"]);
        let server = Running::start(with_credentials(serve, &store, "access", "secret"));
        let printed: Value = serde_json::from_str(&server.next_line()).expect("one line of JSON");
        let address = printed["address"].as_str().and_then(|text| text.parse().ok()).expect("an address");
        let proxy = runtime.block_on(async { FaultProxy::start(address) });
        Self { proxy, _server: server, store, _runtime: runtime }
    }

    /// Returns a command that uses the bucket as its store.
    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let url = format!("s3://tests?endpoint={}", self.proxy.url());
        with_credentials(leasehold([&["--store", &url], arguments].concat()), &self.store, "access", "secret")
    }

    /// Returns shell commands that make `s3://tests` this bucket, and `$objects` its directory.
    pub(crate) fn shell_settings(&self) -> String {
        format!(
            "export AWS_ENDPOINT_URL={} AWS_ACCESS_KEY_ID=access AWS_SECRET_ACCESS_KEY=secret \
             AWS_REGION=us-east-1 AWS_EC2_METADATA_DISABLED=true; objects='{}/tests%'",
            self.proxy.url(),
            self.store.path().display()
        )
    }

    pub(crate) fn conformance(&self, secret: &str, arguments: &[&str]) -> Command {
        let url = format!("s3://tests?endpoint={}", self.proxy.url());
        let arguments = [&["conformance", &url, "--effort", "light", "--timeout", "10m"], arguments].concat();
        with_credentials(leasehold(arguments), &self.store, "access", secret)
    }
}

/// Removes the AWS settings of this machine from a command.
pub(crate) fn without_credentials(mut command: Command, store: &TestStore) -> Command {
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|name| name.starts_with("AWS_")) {
            command.env_remove(name);
        }
    }
    let missing = store.path().join("missing");
    command.env("AWS_CONFIG_FILE", &missing).env("AWS_SHARED_CREDENTIALS_FILE", &missing);
    command.env("AWS_EC2_METADATA_DISABLED", "true").env("AWS_REGION", "us-east-1");
    command
}

pub(crate) fn with_credentials(
    command: Command,
    store: &TestStore,
    access_key: &str,
    secret_key: &str,
) -> Command {
    let mut command = without_credentials(command, store);
    command.env("AWS_ACCESS_KEY_ID", access_key).env("AWS_SECRET_ACCESS_KEY", secret_key);
    command
}
