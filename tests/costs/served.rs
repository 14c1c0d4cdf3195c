//! A bucket on a local S3 server, for code that accepts only URLs or is part of the S3 client.

use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream::BoxStream};
use leasehold::{Clock, Entry, ListOptions, Middleware, Result, StorageAdapter, Store, SystemClock};
use leasehold_fault_proxy::{FaultProxy, SlowLink};
use leasehold_s3_server::{S3Server, ServerHandle};
use leasehold_testkit::TestClock;

use crate::{
    simulated::{Kind, Meter, Server},
    table::Cost,
};

/// A server behind a proxy that counts requests, and a link that counts bytes.
pub(crate) struct ServedBucket {
    /// The content of the bucket, without HTTP.
    pub(crate) values: Store,
    _server: ServerHandle,
    proxy: FaultProxy,
    link: SlowLink,
}

impl ServedBucket {
    pub(crate) async fn start() -> Self {
        Self::start_with(|values| values).await
    }

    /// Starts a server that lists no key below another key, as MinIO does.
    pub(crate) async fn hiding_nested_keys() -> Self {
        Self::start_with(|values| values.layer(HidesNestedKeys.into_layer())).await
    }

    async fn start_with(change: impl FnOnce(Store) -> Store) -> Self {
        // A sync reads values again if they are only seconds old. So each write here has the same
        // time, an hour ago, and no figure depends on the time between two steps.
        let clock = TestClock::manual().starting_at(SystemClock.wall() - Duration::from_secs(3600));
        let environment = clock.with_sleep(|_| Box::pin(async {})).environment();
        let values = Meter::default().connect(&Server::new("values", Kind::Database, &environment));
        let server =
            S3Server::new(change(values.clone()).with_clock(SystemClock)).anonymous().bucket("bucket");
        let server = server.bind("127.0.0.1:0").await.unwrap();
        let proxy = FaultProxy::start(server.address());
        let values = values.namespace("bucket").unwrap();
        Self { values, link: SlowLink::start(proxy.address()), proxy, _server: server }
    }

    /// Returns the URL of a store. Its timeout is long, so that a busy machine repeats no request.
    pub(crate) fn url(&self, prefix: &str) -> String {
        let endpoint = self.link.address();
        format!("s3://bucket/{prefix}?endpoint=http://{endpoint}&region=us-east-1&anonymous=true&timeout=1h")
    }

    /// Returns the cost of the requests during `work`.
    pub(crate) async fn measure(&self, work: impl Future<Output = ()>) -> Cost {
        let (requests, bytes) = (self.proxy.count(), self.link.bytes());
        work.await;
        let (requests, bytes) = ((self.proxy.count() - requests) as u64, self.link.bytes() - bytes);
        // Ports and random numbers have more or fewer digits in each run, so this keeps two digits.
        let unit = 10_u64.pow(bytes.ilog10().saturating_sub(1));
        Cost { requests, in_flight: None, bytes: bytes.next_multiple_of(unit), commits: None }
    }
}

struct HidesNestedKeys;

impl Middleware for HidesNestedKeys {
    fn list(&self, inner: &dyn StorageAdapter, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let mut keys = std::collections::HashSet::new();
        let is_listed = move |entry: &Entry| {
            keys.insert(entry.key.to_string());
            std::future::ready(!entry.key.match_indices('/').any(|(end, _)| keys.contains(&entry.key[..end])))
        };
        inner.list(options).try_filter(is_listed).boxed()
    }
}
