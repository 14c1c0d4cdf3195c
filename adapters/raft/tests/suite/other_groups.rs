//! Addresses at which a member of another group runs.

use std::fs;

use leasehold_core::{ErrorKind, Store};
use leasehold_remote::{Remote, Routing};
use leasehold_testkit::{
    CapturedLog,
    raft::{Cluster, wait_until},
};
use tracing::Level;

/// Lets the first member lose its disk, and create a new group there.
async fn initialize_again(cluster: &mut Cluster) {
    cluster.kill(0);
    fs::rename(cluster.path(0), cluster.path(9)).unwrap();
    cluster.builders[0].create_group().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn read_at_the_address_of_another_group_fails() {
    let (own, other) = (Cluster::start(1).await, Cluster::start(1).await);
    other.store(0).put("config", "old").await.unwrap();
    own.store(0).put("config", "new").await.unwrap();
    let remote = Remote::connect([own.address(0), other.address(0)]).routing(Routing::RoundRobin);
    let client = Store::new(remote.await.unwrap());
    // On a busy machine, the client can have opened the second group.
    let (mut values, mut errors) = (Vec::new(), Vec::new());
    for _ in 0..4 {
        match client.get("config").await {
            Ok(value) => values.push(value.unwrap().text().await.unwrap()),
            Err(error) => errors.push(error),
        }
    }
    assert!(values.windows(2).all(|pair| pair[0] == pair[1]), "{values:?}");
    assert!(
        errors[0].kind() == ErrorKind::InvalidInput && errors[0].message().contains("127.0.0.1"),
        "{errors:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn open_client_does_not_use_a_new_group_at_its_address() {
    let mut cluster = Cluster::start(1).await;
    let client = Store::new(Remote::connect([cluster.address(0)]).await.unwrap());
    client.put("config", "value").await.unwrap();
    initialize_again(&mut cluster).await;
    cluster.restart(0).await;
    for error in [
        client.get("config").await.unwrap_err(),
        client.head("config").await.unwrap_err(),
        client.list("").all().await.unwrap_err(),
        client.put("config", "new").await.unwrap_err(),
    ] {
        assert!(error.kind() == ErrorKind::InvalidInput && !error.is_indeterminate(), "{error}");
    }
}

/// The new member runs on the thread of the test, whose log is captured.
#[tokio::test]
async fn member_warns_when_another_group_calls_it() {
    let mut cluster = Cluster::start_with(1, 1, |builder| builder).await;
    cluster.store(1).get("key").await.unwrap();
    initialize_again(&mut cluster).await;
    let log = CapturedLog::start(Level::WARN);
    let _node = loop {
        match cluster.builders[0].clone().start().await {
            // `create_group` releases the directory a moment after it has returned.
            Err(error) if error.message().contains("locked") => tokio::task::yield_now().await,
            node => break node.unwrap(),
        }
    };
    wait_until("the member warns", || log.text().contains("a member of another cluster calls")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sole_member_refuses_clients_while_a_peer_is_in_another_group() {
    let (mut own, mut other) = (Cluster::start(1).await, Cluster::start(1).await);
    own.store(0).put("counter", "41").await.unwrap();
    let alone = own.builders[0].clone();
    own.builders[0] = alone.clone().peer(other.address(0));
    for is_peer_running in [true, false] {
        own.stop(0).await;
        own.restart(0).await;
        let store = own.store(0);
        for error in
            [store.get("counter").await.unwrap_err(), store.increment("counter", 1).await.unwrap_err()]
        {
            assert!(
                error.message().contains("belongs to another cluster") && !error.is_indeterminate(),
                "{error}"
            );
        }
        if is_peer_running {
            // A greeting from another group does not stop its receiver.
            other.store(0).put("key", "value").await.unwrap();
            other.stop(0).await;
        }
    }
    own.builders[0] = alone;
    own.stop(0).await;
    own.restart(0).await;
    assert_eq!(own.store(0).increment("counter", 1).await.unwrap(), 42);
}
