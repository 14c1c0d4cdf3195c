//! Second copies of shards.

use std::time::Duration;

use leasehold_coordination::{FencedStore, shards::ShardGuard};
use leasehold_core::ErrorKind;
use leasehold_layers::{Fault, FaultInjection, OperationKind};

use super::Hosts;
use crate::{ShardStores, locations};

/// Makes the host `a` the owner of the shard, with a value for `k` and a second copy on `b`.
async fn start_with_copy(hosts: &Hosts) -> (ShardStores, ShardGuard, FencedStore) {
    let guard = hosts.own("a").await;
    let a = hosts.start("a");
    a.set_copy_hosts(["b"]);
    let store = a.open(&guard).await.unwrap();
    store.put("k", "1").await.unwrap();
    hosts.wait_for_second_copy("b").await;
    (a, guard, store)
}

#[tokio::test]
async fn next_owner_continues_with_the_second_copy() {
    let hosts = Hosts::default();
    let guard = hosts.own("a").await;
    let a = hosts.start("a");
    a.set_copy_hosts(["a", "b", "c"]);
    let store = a.open(&guard).await.unwrap();
    store.put("before", "1").await.unwrap();
    hosts.wait_for_second_copy("b").await;
    store.put("after", "2").await.unwrap();
    hosts.link("a").set_disconnected(true);
    drop((store, a));
    guard.release().await.unwrap();

    // The copy moves to c, and gets a copy of its own on a host that works.
    let guard = hosts.own("c").await;
    let c = hosts.start("c");
    c.set_copy_hosts(["a", "b"]);
    let store = c.open(&guard).await.unwrap();
    for (key, value) in [("before", "1"), ("after", "2")] {
        assert_eq!(store.get(key).await.unwrap().unwrap(), value);
    }
    hosts.wait_for_data_on("c").await;
    hosts.wait_for_second_copy("b").await;
}

#[tokio::test]
async fn host_with_the_second_copy_needs_no_move() {
    let hosts = Hosts::default();
    let (_a, guard, _) = start_with_copy(&hosts).await;
    guard.release().await.unwrap();

    let guard = hosts.own("b").await;
    let store = hosts.start("b").open(&guard).await.unwrap();
    let data = locations(&hosts.cluster()).await.unwrap().remove(0);
    assert_eq!((data.host.as_str(), data.second_copy.as_deref()), ("b", Some("a")));
    assert_eq!(store.get("k").await.unwrap().unwrap(), "1");
}

#[tokio::test]
async fn failed_second_copy_is_removed_before_writes_continue() {
    let hosts = Hosts::default();
    let (a, guard, store) = start_with_copy(&hosts).await;
    hosts.link("b").set_disconnected(true);
    store.put("k", "2").await.unwrap();
    assert_eq!(locations(&hosts.cluster()).await.unwrap()[0].second_copy, None);

    // A new copy is made when the host returns.
    hosts.link("b").set_disconnected(false);
    hosts.wait_for_second_copy("b").await;
    drop(a);
    guard.release().await.unwrap();
    hosts.link("a").set_disconnected(true);
    let guard = hosts.own("c").await;
    let store = hosts.start("c").open(&guard).await.unwrap();
    assert_eq!(store.get("k").await.unwrap().unwrap(), "2");
}

/// Otherwise each slow write would leave a complete copy on the disk.
#[tokio::test]
async fn lost_copy_is_deleted_when_its_host_responds() {
    let hosts = Hosts::default();
    let (_a, _guard, store) = start_with_copy(&hosts).await;
    hosts.link("b").set_disconnected(true);
    store.put("k", "2").await.unwrap();
    hosts.link("b").set_disconnected(false);
    hosts.wait_for_second_copy("b").await;
    let deleted = async {
        // The value of the new copy and two keys that describe it remain.
        while hosts.key_count("b").await > 3 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), deleted).await.expect("the lost copy is deleted");
}

/// The host will be removed, so its copies must be elsewhere first.
#[tokio::test]
async fn copy_moves_when_its_host_should_have_none() {
    let hosts = Hosts::default();
    let (a, _guard, _) = start_with_copy(&hosts).await;
    a.set_copy_hosts(["c"]);
    hosts.start("b").wait_until_drained().await.unwrap();
    hosts.wait_for_second_copy("c").await;

    a.set_copy_hosts([] as [&str; 0]);
    hosts.start("c").wait_until_drained().await.unwrap();
    while hosts.key_count("b").await + hosts.key_count("c").await > 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// The old home of the shard has the same token as the copy that replaced it.
#[tokio::test]
async fn home_that_failed_is_deleted_when_it_returns() {
    let hosts = Hosts::default();
    let (a, guard, _) = start_with_copy(&hosts).await;
    hosts.link("a").set_disconnected(true);
    drop(a);
    guard.release().await.unwrap();
    let guard = hosts.own("b").await;
    hosts.start("b").open(&guard).await.unwrap();
    hosts.link("a").set_disconnected(false);
    hosts.start("a").finish_tasks().await;
    assert_eq!(hosts.key_count("a").await, 0);
}

#[tokio::test]
async fn copy_that_was_deleted_is_made_again() {
    let hosts = Hosts::default();
    let (_a, _guard, store) = start_with_copy(&hosts).await;
    for entry in hosts.local("b").list("").all().await.unwrap() {
        hosts.local("b").delete(&entry.key).await.unwrap();
    }
    store.put("k", "1").await.unwrap();
    hosts.wait_for_second_copy("b").await;
    assert!(hosts.key_count("b").await > 2);
}

/// The former owner was paused, and does not know that the copy has replaced its data.
#[tokio::test]
async fn former_owner_cannot_write_after_the_copy_took_over() {
    let hosts = Hosts::default();
    let (_a, guard, old) = start_with_copy(&hosts).await;
    let old = old.without_local_expiry_check();
    hosts.link("a").set_disconnected(true);
    guard.release().await.unwrap();
    let guard = hosts.own("b").await;
    hosts.start("b").open(&guard).await.unwrap();
    let error = old.put("k", "1").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Fenced, "{error}");
}

#[tokio::test]
async fn second_copy_is_removed_after_a_failed_call() {
    let (hosts, faults) = (Hosts::default(), FaultInjection::new());
    let layer = faults.clone();
    let a = hosts.start_with("a", move |store| store.layer(layer.clone()));
    a.set_copy_hosts(["b"]);
    let guard = hosts.own("a").await;
    let _store = a.open(&guard).await.unwrap();
    hosts.wait_for_second_copy("b").await;

    faults.next(OperationKind::Get, Fault::LoseRequest);
    a.set_copy_hosts([""; 0]);
    while locations(&hosts.cluster()).await.unwrap()[0].second_copy.is_some() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}
