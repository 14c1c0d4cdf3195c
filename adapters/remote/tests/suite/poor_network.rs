//! Large transfers over a link that is slow or breaks.

use leasehold_core::Store;
use leasehold_fault_proxy::SlowLink;
use leasehold_memory::Memory;
use leasehold_remote::{Remote, StoreServer, StoreServerHandle};
use leasehold_testkit::poor_network::PoorNetwork;

async fn start() -> PoorNetwork<StoreServerHandle> {
    let direct = Store::new(Memory::new());
    let server = StoreServer::new(direct.clone()).anonymous().bind("127.0.0.1:0").await.unwrap();
    let link = SlowLink::start(server.address());
    let store = Store::new(Remote::connect([link.address().to_string()]).await.unwrap());
    PoorNetwork { store, direct, link, server }
}

#[tokio::test]
async fn shared_link_causes_no_timeout() {
    start().await.check_shared_link_causes_no_timeout().await;
}

#[tokio::test]
async fn download_continues() {
    start().await.check_download_continues().await;
}

#[tokio::test]
async fn download_mixes_no_versions() {
    start().await.check_download_mixes_no_versions().await;
}

#[tokio::test]
async fn download_outlasts_a_write() {
    start().await.check_download_outlasts_a_write().await;
}
