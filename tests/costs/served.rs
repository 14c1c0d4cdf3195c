//! A bucket on a local S3 server, for code that accepts only URLs or is part of the S3 client.

use std::time::Duration;

use leasehold::{Clock, Store, SystemClock};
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
        // A sync reads values again if they are only seconds old. So each write here has the same
        // time, an hour ago, and no figure depends on the time between two steps.
        let clock = TestClock::manual().starting_at(SystemClock.wall() - Duration::from_secs(3600));
        let environment = clock.with_sleep(|_| Box::pin(async {})).environment();
        let values = Meter::default().connect(&Server::new("values", Kind::Database, &environment));
        let server = S3Server::new(values.clone().with_clock(SystemClock)).anonymous().bucket("bucket");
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
