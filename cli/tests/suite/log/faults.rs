//! Logs on each kind of store, while their processes are killed and paused and lose responses.
//!
//! The crate of the log checks more in a simulation. This test shows that real stores behave like
//! the simulated one. `stores/cloud_services.rs` runs it under the rules of R2 and AWS.

use crate::support::log_faults::check;

#[tokio::test]
async fn directory_keeps_each_message_once() {
    let directory = crate::support::TestStore::new();
    check(&leasehold::open(&directory.url()).await.unwrap()).await;
}

#[cfg(feature = "sqlite")]
#[tokio::test]
async fn sqlite_keeps_each_message_once() {
    let directory = tempfile::tempdir().unwrap();
    let url = format!("sqlite:{}/log.db?durable=false", directory.path().display());
    check(&leasehold::create(&url).await.unwrap()).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn etcd_keeps_each_message_once() {
    let Some(cluster) = leasehold_testkit::etcd::Cluster::start(1).await else { return };
    check(&cluster.store().await).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn postgres_keeps_each_message_once() {
    let Some(server) = leasehold_testkit::postgres::Server::shared() else { return };
    check(&server.open("log_faults").await).await;
}

#[tokio::test]
async fn raft_group_keeps_each_message_once() {
    let cluster = leasehold_testkit::raft::Cluster::start(3).await;
    check(&cluster.store(1)).await;
}
