//! The conformance suite.

use std::sync::Arc;

use leasehold_conformance::{Effort, Fixture, Options, Subject, run};
use leasehold_core::Store;
use leasehold_etcd::Etcd;
use leasehold_testkit::etcd::Cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn etcd_passes_conformance_suite() {
    // Some cases write values of up to 6 MiB.
    let Some(cluster) = Cluster::start_with(1, &["--max-request-bytes", "8388608"]).await else { return };
    cluster.store().await;
    let cluster = Arc::new(cluster);
    let subject = Subject::new("etcd", move || {
        let addresses = cluster.addresses();
        async move {
            let prefix = format!("suite/{:x}", fastrand::u64(..));
            let builder = Etcd::connect(addresses).create(true).prefix(prefix).max_value_bytes(7 << 20);
            let limited = builder.clone();
            let open = move || {
                let builder = builder.clone();
                async move { Ok(Store::new(builder.await?)) }
            };
            let open_limited = move |bytes| {
                let builder = limited.clone().max_value_bytes(bytes);
                async move { Ok(Store::new(builder.await?)) }
            };
            Ok(Fixture::new(open).limited(open_limited))
        }
    });
    let report = run(&subject, &Options::default().effort(Effort::Light)).await;
    println!("{report}");
    assert!(report.passed(), "{report}");
}
