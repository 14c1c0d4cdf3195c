//! Members that return with another address or an older log, and groups that must stay separate.

use std::{fs, os::unix::fs::PermissionsExt, time::Duration};

use leasehold_core::{ErrorKind, Store};
use leasehold_fault_proxy::ReservedPort;
use leasehold_raft::Node;
use leasehold_remote::{Remote, Routing};
use leasehold_testkit::raft::{Cluster, wait_until};

#[tokio::test(flavor = "multi_thread")]
async fn member_with_a_new_address_receives_writes() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let moved = (leader + 1) % 3;
    cluster.builders[moved] = cluster.builders[moved].clone().listen("127.0.0.1:0");
    cluster.restart(moved).await;
    cluster.store(leader).put("key", "value").await.unwrap();
    assert!(cluster.store(moved).get("key").await.unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn former_leader_returns_with_a_new_address() {
    let mut cluster = Cluster::start(3).await;
    let moved = cluster.leader().await;
    cluster.kill(moved);
    cluster.store((moved + 1) % 3).put("key", "value").await.unwrap();
    cluster.builders[moved] = cluster.builders[moved].clone().listen("127.0.0.1:0");
    cluster.restart(moved).await;
    assert!(cluster.store(moved).get("key").await.unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn group_continues_after_all_addresses_have_changed() {
    let mut cluster = Cluster::start(3).await;
    cluster.store(0).put("key", "value").await.unwrap();
    (0..3).for_each(|index| cluster.kill(index));
    let ports = [(); 3].map(|()| ReservedPort::new().unwrap());
    let addresses = ports.each_ref().map(|port| port.address().to_string());
    for (index, address) in addresses.iter().enumerate() {
        let builder = cluster.builders[index].clone().listen(address);
        cluster.builders[index] = addresses.iter().fold(builder, |builder, peer| builder.peer(peer));
        cluster.restart(index).await;
    }
    for index in 0..3 {
        assert!(cluster.store(index).get("key").await.unwrap().is_some());
    }
    let is_stored = async {
        while !cluster.node(0).status().members.iter().map(|member| &member.address).eq(&addresses) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), is_stored).await.expect("the log has the addresses");
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_member_stops_also_if_it_was_away() {
    for was_away in [false, true] {
        let mut cluster = Cluster::start(3).await;
        let leader = cluster.leader().await;
        let removed = (leader + 1) % 3;
        if was_away {
            cluster.kill(removed);
        }
        cluster.builders[leader].clone().client().unwrap().remove(format!("node-{removed}")).await.unwrap();
        if was_away {
            cluster.restart(removed).await;
        }
        let (node, store) = (cluster.nodes[removed].as_ref().unwrap(), cluster.store(removed));
        let failure = tokio::time::timeout(Duration::from_secs(60), node.failure()).await.unwrap();
        for error in [failure, store.get("key").await.unwrap_err(), store.put("key", "").await.unwrap_err()] {
            assert!(error.message().contains("was removed") && !error.is_indeterminate(), "{error}");
        }
        cluster.store(leader).put("key", "value").await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn replacement_must_be_a_new_voter() {
    let cluster = Cluster::start(3).await;
    let address = cluster.nodes[0].as_ref().unwrap().address().to_string();
    let client = Node::builder("", "").listen(address).client().unwrap();
    for new in ["node-2", "node-1"] {
        assert_eq!(client.replace("node-1", new).await.unwrap_err().kind(), ErrorKind::InvalidInput);
    }
    assert_eq!(client.status().await.unwrap().members.len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn replacement_that_is_down_removes_no_voter() {
    let mut cluster = Cluster::start_with(3, 1, |builder| builder).await;
    wait_until("all have joined", || cluster.node(0).status().members.len() == 4).await;
    cluster.stop(3).await;
    let client = Node::builder("", "").listen(cluster.address(0)).client().unwrap();
    let error = client.replace("node-2", "node-3").await.unwrap_err();
    assert!(error.message().contains("node-3 does not respond"), "{error}");
    assert_eq!(client.status().await.unwrap().members.len(), 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn second_group_is_not_created_beside_the_first() {
    let cluster = Cluster::start(1).await;
    let address = cluster.nodes[0].as_ref().unwrap().address().to_string();
    let directory = tempfile::tempdir().unwrap();
    let builder =
        Node::builder("b", directory.path().join("b")).listen("127.0.0.1:0").anonymous().peer(address);
    let error = builder.create_group().await.unwrap_err();
    assert!(error.message().contains("belongs to a cluster already"), "{error}");
    // Other users of the machine cannot read the values.
    let metadata = fs::metadata(directory.path().join("b")).unwrap();
    assert_eq!(metadata.permissions().mode() & 0o777, 0o700);
}

#[tokio::test(flavor = "multi_thread")]
async fn client_does_not_mix_two_groups() {
    let clusters = [Cluster::start(1).await, Cluster::start(1).await];
    let addresses =
        clusters.each_ref().map(|cluster| cluster.nodes[0].as_ref().unwrap().address().to_string());
    let client = Remote::connect(addresses).routing(Routing::RoundRobin).await.unwrap();
    let client = Store::new(client);
    let mut results = Vec::new();
    for _ in 0..4 {
        results.push(client.put("key", "value").await.map(drop).map_err(|error| error.kind()));
    }
    assert!(results.contains(&Err(ErrorKind::InvalidInput)), "{results:?}");
}
