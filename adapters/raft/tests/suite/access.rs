//! Clusters require credentials, and receive them without an outage.

use std::fs;

use leasehold_core::{ErrorKind, Result, Store};
use leasehold_raft::Node;
use leasehold_remote::Remote;
use leasehold_testkit::raft::Cluster;

async fn increment(address: String, token: Option<&str>) -> Result<i64> {
    let connect = Remote::connect([address]);
    let connect = if let Some(token) = token { connect.token(token) } else { connect };
    Store::new(connect.await?).increment("n", 1).await
}

async fn is_refused(cluster: &Cluster, index: usize, token: Option<&str>) -> bool {
    let connect = Remote::connect([cluster.address(index)]);
    let connect = if let Some(token) = token { connect.token(token) } else { connect };
    connect.await.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
}

#[tokio::test]
async fn member_without_credentials_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let builder = Node::builder("a", directory.path().join("a")).listen("127.0.0.1:0");
    assert_eq!(builder.create_group().await.unwrap_err().kind(), ErrorKind::InvalidInput);
    assert!(!directory.path().join("a").exists());
    builder.clone().token("secret").create_group().await.unwrap();
    assert!(builder.start().await.unwrap_err().message().contains("access token"));
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_receives_its_token_one_member_at_a_time() {
    let (mut cluster, mut sum) = (Cluster::start(3).await, 0);
    let watcher = Store::new(Remote::connect([cluster.address(0)]).await.unwrap());
    for upgraded in 0..3 {
        cluster.stop(upgraded).await;
        cluster.builders[upgraded] = cluster.builders[upgraded].clone().token("secret");
        cluster.restart(upgraded).await;
        assert!(is_refused(&cluster, upgraded, Some("wrong")).await);
        // Each member can reach the leader, and can be reached by it.
        for index in 0..3 {
            sum += 1;
            assert_eq!(increment(cluster.address(index), Some("secret")).await.unwrap(), sum);
        }
        if upgraded == 1 {
            // The next restart needs the member without a token for a majority.
            cluster.stop(0).await;
            cluster.store(2).put("k", "v").await.unwrap();
            cluster.restart(0).await;
            watcher.head("k").await.unwrap().unwrap();
        }
    }
    for index in 0..3 {
        while !is_refused(&cluster, index, None).await {
            tokio::task::yield_now().await;
        }
    }
    assert_eq!(watcher.head("k").await.unwrap_err().kind(), ErrorKind::PermissionDenied);
}

#[tokio::test(flavor = "multi_thread")]
async fn member_without_its_token_does_not_open_the_others() {
    let mut cluster = Cluster::start_with(3, 0, |builder| builder.token("secret")).await;
    let record = cluster.path(0).join("state/access");
    assert_eq!(fs::read_to_string(&record).unwrap(), r#"{"needs_roles":true,"is_open":false}"#);
    cluster.builders[2] = Node::builder("node-2", cluster.path(2)).listen(cluster.address(2)).anonymous();
    cluster.restart(2).await;
    cluster.kill(0);
    // The directories of 0.1.4 lack the file.
    fs::remove_file(&record).unwrap();
    cluster.restart(0).await;
    assert!(is_refused(&cluster, 0, None).await);
    assert_eq!(fs::read_to_string(&record).unwrap(), r#"{"needs_roles":false,"is_open":false}"#);
}

#[tokio::test(flavor = "multi_thread")]
async fn restarts_during_the_upgrade_lock_no_member_out() {
    let mut cluster = Cluster::start(3).await;
    for upgraded in 0..2 {
        cluster.builders[upgraded] = cluster.builders[upgraded].clone().token("secret");
        (0..3).for_each(|index| cluster.kill(index));
        for index in 0..3 {
            cluster.restart(index).await;
        }
        while is_refused(&cluster, upgraded, None).await {
            tokio::task::yield_now().await;
        }
        cluster.kill(1 - upgraded);
        cluster.store(2).put("k", "v").await.unwrap();
        cluster.store(upgraded).put("k", "v").await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn member_that_joins_during_the_upgrade_locks_no_member_out() {
    let (mut cluster, directory) = (Cluster::start(3).await, tempfile::tempdir().unwrap());
    let builder = Node::builder("new", directory.path().join("new")).listen("127.0.0.1:0").token("secret");
    let new = builder.observer().peer(cluster.address(0)).start().await.unwrap();
    let address = new.url().trim_start_matches("leasehold://").to_owned();
    assert_eq!(increment(address.clone(), None).await.unwrap(), 1);
    for upgraded in 0..3 {
        assert!(!is_refused(&cluster, upgraded.max(1) - 1, None).await);
        cluster.stop(upgraded).await;
        cluster.builders[upgraded] = cluster.builders[upgraded].clone().token("secret");
        cluster.restart(upgraded).await;
    }
    while Remote::connect([address.clone()]).await.is_ok() {
        tokio::task::yield_now().await;
    }
    assert_eq!(increment(address, Some("secret")).await.unwrap(), 2);
}
