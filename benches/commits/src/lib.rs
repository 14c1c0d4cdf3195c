//! A bucket with a delay, for the benchmarks of cells, logs and transactions.
//!
//! All contenders use it through the S3 client of Leasehold, so only their algorithms differ.

use std::time::Duration;

use leasehold::{
    Body, DeleteOptions, GetOptions, GetResult, Key, Metadata, Middleware, PutOptions, Result,
    StorageAdapter, Store, Version, async_trait, memory::Memory, s3::S3,
};
use leasehold_benches::{ServerProcess, runtime};
use leasehold_s3_server::{Credentials, S3Server};

/// The time that is added to each get, put and delete.
const DELAY: Duration = Duration::from_millis(20);

/// An S3 server in another process, with its objects in memory.
pub struct Bucket {
    /// The bucket without the delay, to prepare a measurement.
    pub direct: Store,
    /// The bucket with the delay.
    pub delayed: Store,
    _server: ServerProcess,
}

impl Bucket {
    /// Starts a server. The program must call [`serve_if_asked`] first.
    pub async fn start() -> Self {
        Self::with_delay(DELAY).await
    }

    /// Works like [`start`](Self::start) with another delay.
    pub async fn with_delay(delay: Duration) -> Self {
        let server = ServerProcess::start("s3").expect("the server starts");
        let bucket = S3::bucket("bucket").region("us-east-1").endpoint(&server.address);
        // GlassDB needs this, and the server has it.
        let bucket = bucket.conditional_delete(true);
        let direct = Store::new(bucket.access_key("access", "secret").await.expect("the bucket opens"));
        Self { delayed: direct.clone().layer(Delay(delay).into_layer()), direct, _server: server }
    }
}

/// Runs the server and exits, if [`Bucket::start`] has started this process.
pub fn serve_if_asked() {
    if ServerProcess::settings().is_some() {
        let runtime = runtime().expect("the runtime starts");
        let server =
            S3Server::new(Store::new(Memory::new())).credentials(Credentials::new("access", "secret"));
        let server =
            runtime.block_on(server.bucket("bucket").bind("127.0.0.1:0")).expect("the server starts");
        ServerProcess::serve(&server.url());
        std::process::exit(0);
    }
}

struct Delay(Duration);

#[async_trait]
impl Middleware for Delay {
    async fn head(&self, inner: &dyn StorageAdapter, key: &Key) -> Result<Option<Metadata>> {
        tokio::time::sleep(self.0).await;
        inner.head(key).await
    }

    async fn get(&self, inner: &dyn StorageAdapter, key: &Key, options: GetOptions) -> Result<GetResult> {
        tokio::time::sleep(self.0).await;
        inner.get(key, options).await
    }

    async fn put(
        &self,
        inner: &dyn StorageAdapter,
        key: &Key,
        body: Body,
        options: PutOptions,
    ) -> Result<Version> {
        tokio::time::sleep(self.0).await;
        inner.put(key, body, options).await
    }

    async fn delete(&self, inner: &dyn StorageAdapter, key: &Key, options: DeleteOptions) -> Result<()> {
        tokio::time::sleep(self.0).await;
        inner.delete(key, options).await
    }
}
