//! Groups whose values reach the limit of their size.

use std::{fs, time::Duration};

use futures_util::future::join_all;
use leasehold_core::{Bytes, ErrorKind, Store};
use leasehold_remote::Remote;
use leasehold_testkit::raft::{Cluster, wait_until};

#[tokio::test(flavor = "multi_thread")]
async fn full_group_replaces_values_within_its_reserve() {
    let cluster = Cluster::start_with(1, 0, |builder| builder.max_state_bytes(1_000)).await;
    let store = cluster.store(0);
    // Each key counts with 64 more bytes.
    store.put("lease", "9").await.unwrap();
    store.put("data", vec![0; 1_000 - 70 - 68]).await.unwrap();
    assert_eq!(store.put("new", "1").await.unwrap_err().kind(), ErrorKind::StorageFull);
    store.put("lease", "10").await.unwrap();
    assert_eq!(store.put("lease", vec![0; 200]).await.unwrap_err().kind(), ErrorKind::StorageFull);
    store.delete("data").await.unwrap();
    store.put("new", "1").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_fill_a_group_also_after_a_snapshot() {
    let mut cluster =
        Cluster::start_with(1, 0, |builder| builder.max_state_bytes(650).snapshot_interval(1)).await;
    for key in 0..10 {
        cluster.store(0).put(key.to_string(), "").await.unwrap();
    }
    wait_until("a snapshot has some keys", || cluster.node(0).status().snapshot > 5).await;
    cluster.restart(0).await;
    let store = cluster.store(0);
    store.get("0").await.unwrap();
    assert_eq!(store.put("a", "").await.unwrap_err().kind(), ErrorKind::StorageFull);
    assert_eq!(store.increment("a", 1).await.unwrap_err().kind(), ErrorKind::StorageFull);
    store.delete("0").await.unwrap();
    store.put("a", "").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn group_above_its_limit_stores_locks_up_to_a_reserve() {
    let mut cluster = Cluster::start(1).await;
    cluster.store(0).put("data", vec![0; 10_000]).await.unwrap();
    cluster.store(0).put("_cluster/logs/jobs/0/0/slots/0", vec![0; 900_000]).await.unwrap();
    cluster.builders[0] = cluster.builders[0].clone().max_state_bytes(1_000);
    cluster.restart(0).await;
    let store = cluster.store(0);
    store.put(leasehold_core::Key::new("app/_locks/a").unwrap(), vec![0; 600_000]).await.unwrap();
    assert_eq!(
        store.put(leasehold_core::Key::new("_locks/b").unwrap(), vec![0; 600_000]).await.unwrap_err().kind(),
        ErrorKind::StorageFull
    );
    store.put("data", vec![0; 9_000]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn client_that_only_reads_adds_no_log_entry() {
    let cluster = Cluster::start(1).await;
    cluster.store(0).put("key", "value").await.unwrap();
    let log_bytes = cluster.node(0).status().log_bytes;
    let client = Store::new(Remote::connect([cluster.address(0)]).zone("here").await.unwrap());
    assert!(client.get("key").await.unwrap().is_some());
    assert_eq!(cluster.node(0).status().log_bytes, log_bytes);
    client.put("key", "new").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_writes_wait_for_space_in_the_log() {
    let cluster = Cluster::start(1).await;
    let (store, value) = (cluster.store(0), Bytes::from(vec![7; 1 << 20]));
    store.put("key", "value").await.unwrap();
    let puts = (0..120).map(async |_| {
        store.put("key", value.clone()).await.unwrap();
        cluster.node(0).status().log_bytes
    });
    let largest = join_all(puts).await.into_iter().max().unwrap();
    assert!(largest < 100 << 20, "the log had {largest} bytes");
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_writes_at_all_members_do_not_pass_the_limit() {
    let cluster = Cluster::start_with(1, 2, |builder| builder.max_state_bytes(85_000)).await;
    let put = async |member: usize, key: String| cluster.store(member % 3).put(key, vec![7; 10_000]).await;
    // These need the capacity only once.
    for result in join_all((0..30).map(|number| put(number, "same".into()))).await {
        result.unwrap();
    }
    let results = join_all((0..60).map(|number| put(number, number.to_string()))).await;
    let errors: Vec<_> = results.into_iter().filter_map(Result::err).collect();
    assert!(errors.iter().all(|error| error.kind() == ErrorKind::StorageFull && !error.is_indeterminate()));
    assert_eq!((cluster.store(0).list("").all().await.unwrap().len(), errors.len()), (8, 53));
}

#[tokio::test(flavor = "multi_thread")]
async fn member_with_a_lower_limit_applies_all_writes() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let limited = (leader + 1) % 3;
    cluster.builders[limited] = cluster.builders[limited].clone().max_state_bytes(1);
    cluster.restart(limited).await;
    assert!(cluster.store(limited).get("key").await.unwrap().is_none());
    cluster.store(leader).put("key", "value").await.unwrap();
    assert!(cluster.store(limited).get("key").await.unwrap().is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn log_stays_small_if_one_value_is_replaced() {
    let mut cluster = Cluster::start_with(1, 1, |builder| builder).await;
    // A member that is away does not prevent it.
    cluster.kill(1);
    for number in 0..100 {
        cluster.store(0).put("key", vec![number; 1 << 20]).await.unwrap();
        let is_small = async {
            while cluster.node(0).status().log_bytes > 32 << 20 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), is_small).await.expect("the log is compacted");
    }
    for member in [0, 1] {
        cluster.restart(member).await;
        assert_eq!(cluster.store(member).get("key").await.unwrap().unwrap().bytes().await.unwrap()[0], 99);
    }
    let files = fs::read_dir(cluster.path(0).join("log")).unwrap();
    assert!(files.map(|file| file.unwrap().metadata().unwrap().len()).sum::<u64>() < 33 << 20);
}
