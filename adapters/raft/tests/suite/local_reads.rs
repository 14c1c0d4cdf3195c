//! Clients that read the values of one member.

use std::time::Duration;

use leasehold_coordination::{Locks, Node};
use leasehold_core::{BatchOptions, Capability, ErrorKind, GetOptions, Key, Operation, Store};
use leasehold_fault_proxy::{Cut, TcpRelay, Until};
use leasehold_remote::{Consistency, Remote};
use leasehold_testkit::raft::Cluster;

async fn connect(addresses: &[String], consistency: Consistency) -> Store {
    Store::new(Remote::connect(addresses).consistency(consistency).await.unwrap())
}

async fn text(store: &Store) -> String {
    store.get("key").await.unwrap().unwrap().text().await.unwrap()
}

/// Returns the errors of a get, a head, a list and a batch.
async fn read_errors(store: &Store) -> [Option<ErrorKind>; 4] {
    let gets = vec![Operation::Get(Key::new("key").unwrap(), GetOptions::default())];
    let batch = store.adapter().batch(gets, BatchOptions::default());
    let (get, head, list, mut batch) =
        tokio::join!(store.get("key"), store.head("key"), store.list("").all(), batch);
    [get.err(), head.err(), list.err(), batch.remove(0).err()].map(|error| error.map(|it| it.kind()))
}

#[tokio::test(flavor = "multi_thread")]
async fn client_of_a_minority_connects_and_reads() {
    let mut cluster = Cluster::start(3).await;
    let address = [cluster.address(0)];
    let writer = connect(&address, Consistency::ReadYourWrites).await;
    writer.put("key", "value").await.unwrap();
    assert_eq!(text(&writer).await, "value");
    cluster.kill(1);
    cluster.kill(2);
    for store in [writer, connect(&address, Consistency::Local).await] {
        assert_eq!(text(&store).await, "value");
        assert_eq!(read_errors(&store).await, [None; 4]);
        let error = Locks::connect(store, Node::new("a").unwrap()).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unsupported(Capability::Linearizable));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn learner_behind_an_own_write_returns_no_value() {
    let mut cluster = Cluster::start_with(1, 1, |builder| builder).await;
    cluster.store(0).put("key", "old").await.unwrap();
    assert_eq!(text(&cluster.store(1)).await, "old");
    // The next entry also stores that the first one is committed.
    cluster.store(0).put("other", "").await.unwrap();
    cluster.store(1).get("other").await.unwrap();
    let relay = TcpRelay::start(cluster.node(0).address());
    let addresses = [relay.address().to_string(), cluster.address(1)];
    let local = connect(&addresses, Consistency::Local).await;
    let writer = connect(&addresses, Consistency::ReadYourWrites).await;
    let interrupted = connect(&addresses, Consistency::ReadYourWrites).await;
    cluster.stop(1).await;
    local.put("key", "first").await.unwrap();
    writer.put("key", "second").await.unwrap();
    // This client receives the index with the outcome of its write.
    relay.script("third", [Cut::LoseResponse(Until::After(Duration::ZERO))]);
    interrupted.put("key", "third").await.unwrap();
    assert_eq!(relay.cuts(), 1);

    cluster.kill(0);
    cluster.builders[1] = cluster.builders[1].clone().retry_time(Duration::from_millis(50));
    cluster.restart(1).await;
    assert_eq!(text(&local).await, "old");
    // The learner cannot know that the value differs, or that there is nothing to delete.
    for store in [&local, &cluster.node(1).store_with(leasehold_raft::ReadConsistency::Local)] {
        let swapped = store.compare_and_swap("key", "third", "fourth").await;
        assert_eq!(swapped.unwrap_err().kind(), ErrorKind::Unavailable);
        assert_eq!(store.delete_prefix("new/").await.unwrap_err().kind(), ErrorKind::Unavailable);
    }
    for store in [&writer, &interrupted] {
        assert_eq!(read_errors(store).await, [Some(ErrorKind::Unavailable); 4]);
    }

    cluster.restart(0).await;
    while cluster.store(1).get("key").await.is_err() {}
    cluster.kill(0);
    for store in [&writer, &interrupted] {
        assert_eq!(text(store).await, "third");
    }
}
