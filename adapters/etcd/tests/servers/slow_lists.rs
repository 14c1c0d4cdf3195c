//! Lists whose pages take longer than the timeout.

use std::time::Duration;

use leasehold_core::Store;
use leasehold_etcd::Etcd;
use leasehold_fault_proxy::SlowLink;
use leasehold_testkit::etcd::{Cluster, connect};

#[tokio::test]
async fn list_with_large_values_after_small_ones_completes() {
    let Some(cluster) = Cluster::start(1).await else { return };
    let direct = cluster.store().await;
    let keys: Vec<_> = (0..60).map(|number| format!("{number:02}")).collect();
    for (number, key) in keys.iter().enumerate() {
        direct.put(key, vec![7; if number < 20 { 1 } else { 100_000 }]).await.unwrap();
    }
    let link = SlowLink::start(cluster.address(0));
    let builder = Etcd::connect([link.address().to_string()]).timeout(Duration::from_secs(1));
    let store = Store::new(connect(builder).await);
    // The large values need two seconds.
    link.limit_all(2_000_000);
    let entries = store.list("").await.unwrap();
    assert_eq!(entries.iter().map(|entry| entry.key.to_string()).collect::<Vec<_>>(), keys);
}
