//! The directories of the members of a group, and a disk cache of the values of one.

use std::{net::TcpListener, time::Duration};

use leasehold::{layers::Cache, raft::Node};
use tokio::time::{sleep, timeout};

use super::{
    content::{assert_content, continue_coordinating, continue_writing, long_text, read},
    sample::{Sample, TIMEOUT},
};

/// The logs contain these addresses. The system never assigns ports that are so low.
const MEMBERS: [(&str, &str); 3] =
    [("a", "127.0.0.1:29471"), ("b", "127.0.0.1:29472"), ("c", "127.0.0.1:29473")];

/// Waits until the addresses of the members are free. No other test uses them, also in another
/// process, until the returned listener is dropped.
async fn reserve_addresses() -> TcpListener {
    let reserve = async {
        loop {
            if let Ok(listener) = TcpListener::bind("127.0.0.1:29470")
                && MEMBERS.iter().all(|(_, address)| TcpListener::bind(address).is_ok())
            {
                return listener;
            }
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(5 * TIMEOUT, reserve).await.expect("another program uses a port from 29470 to 29473")
}

async fn start(sample: &Sample, name: &str, address: &str) -> Node {
    Node::builder(name, sample.path(name))
        .anonymous()
        .listen(address)
        .retry_time(TIMEOUT)
        .start()
        .await
        .unwrap()
}

#[tokio::test]
async fn group_continues_from_snapshot_and_log() {
    let _addresses = reserve_addresses().await;
    let sample = Sample::unpack("bc13b7e/group");
    let mut nodes = Vec::new();
    for (name, address) in MEMBERS {
        nodes.push(start(&sample, name, address).await);
    }
    // Each member has a snapshot and later entries. The member c lacks the last eight.
    for node in &nodes {
        assert_content(&node.store()).await;
        for (key, version) in [("kept/0", "165423793654918"), ("added", "165423793654961")] {
            assert_eq!(node.store().head(key).await.unwrap().unwrap().version.as_str(), version);
        }
        assert_eq!(node.status().members.iter().filter(|member| member.is_voter).count(), 3);
    }
    continue_writing(&nodes[2].store()).await;
    continue_coordinating(&nodes[1].store()).await;

    // The members must also read files in which new entries follow the old ones.
    for node in nodes.drain(..) {
        node.stop().await;
    }
    for (name, address) in &MEMBERS[1..] {
        nodes.push(start(&sample, name, address).await);
    }
    assert_content(&nodes[0].store()).await;
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test]
async fn recovered_group_continues() {
    let _addresses = reserve_addresses().await;
    let sample = Sample::unpack("52fdd59/recovered");
    let mut nodes = Vec::new();
    for (name, address) in MEMBERS {
        nodes.push(start(&sample, name, address).await);
    }
    for (node, key) in nodes.iter().zip(["before", "after"]) {
        assert_eq!(read(&node.store(), key).await, "the recovery");
    }
    assert_eq!(nodes[2].store().increment("counter", 1).await.unwrap(), 43);
    for node in nodes {
        node.stop().await;
    }
}

/// The names of the parts depend on the name of the store and on its versions. Unlike a directory,
/// a group keeps both when it is unpacked.
#[tokio::test]
async fn disk_cache_keeps_its_parts() {
    let _addresses = reserve_addresses().await;
    let sample = Sample::unpack("bc13b7e/cache");
    let origin = start(&sample, "origin", MEMBERS[0].1).await;
    let cache =
        Cache::revalidate(1 << 20).max_value_bytes(100).on_disk(sample.directory("disk").await, 1 << 30);
    let store = origin.store().layer(cache.clone());
    assert_eq!(read(&store, "large").await, long_text());
    let stats = cache.stats();
    assert_eq!((stats.disk_reads, stats.disk_writes, stats.disk_errors), (1, 0, 0));

    store.put("large", "new").await.unwrap();
    assert_eq!(read(&store, "large").await, "new");
    origin.stop().await;
}
