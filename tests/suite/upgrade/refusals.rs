//! Before the upgrade, old data causes an error that names the command.

use std::fmt::Debug;

use leasehold::{
    ErrorKind, Result,
    coordination::{
        Elections, FencedStore, IdAllocator, Leases, Locks,
        membership::Members,
        shards::{LeaderCoordinator, LeaseCoordinator},
    },
};

use super::{
    expected::{node, ranges},
    sample::{self, Bucket, Directory, content, encrypt},
};

#[track_caller]
pub(super) fn assert_names_upgrade<T: Debug>(result: Result<T>) {
    let error = result.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
    assert!(error.message().contains("`leasehold upgrade`"), "{error}");
}

#[tokio::test]
async fn old_directory_is_refused_and_unchanged() {
    let directory = Directory::new();
    let before = directory.files();
    assert_names_upgrade(directory.open().await);
    assert_names_upgrade(leasehold::open_existing(&directory.stack_file()).await);
    assert_eq!(directory.files(), before);
}

#[tokio::test]
async fn old_leases_in_a_bucket_are_refused() {
    let bucket = Bucket::new().await;
    let store = &bucket.store;
    let leases = Leases::connect(store.clone(), node()).await.unwrap();
    let locks = Locks::connect(store.clone(), node()).await.unwrap();
    for name in ["nightly", "handed", "crashed"] {
        assert_names_upgrade(leases.acquire(name).await);
        assert_names_upgrade(leases.observe(name).await);
        assert_names_upgrade(locks.exclusive(name).await);
    }
    // The record of this lock has the current format, but the session of its holder does not.
    assert_names_upgrade(locks.exclusive("crashed-lock").within(std::time::Duration::from_secs(20)).await);
    let elections = Elections::connect(store.clone(), node()).await.unwrap();
    assert_names_upgrade(elections.campaign("scheduler").await);
    assert_names_upgrade(elections.observe("scheduler").await);
}

#[tokio::test]
async fn old_values_in_a_bucket_are_refused_and_unchanged() {
    let bucket = Bucket::new().await;
    let store = &bucket.store;
    let lease = Leases::connect(store.clone(), node()).await.unwrap().acquire("new").await.unwrap();
    let fenced = lease.fenced(store.clone());
    assert_names_upgrade(fenced.get("fenced/report").await);
    assert_names_upgrade(fenced.put("fenced/report", "new").await);
    assert_names_upgrade(fenced.adopt("fenced/report").await);
    assert_names_upgrade(FencedStore::read_unfenced(store, "fenced/deleted").await);

    let encrypted = store.clone().layer(encrypt());
    assert_names_upgrade(encrypted.head("encrypt/attributes").await);
    assert_names_upgrade(encrypted.get("encrypt/attributes").await);
    assert_names_upgrade(encrypted.get("encrypt/attributes").range(1..2).await);

    let orders = IdAllocator::connect(store.clone(), "orders").await.unwrap();
    assert_names_upgrade(orders.release(ranges("ids orders: given back ").remove(0)).await);

    let after = content(store).await;
    assert!(sample::values().await.iter().all(|(key, value)| after.get(key) == Some(value)));
    assert_eq!(orders.allocate(1).await.unwrap().start(), 1500);
}

#[tokio::test]
async fn old_clusters_in_a_bucket_are_refused() {
    let bucket = Bucket::new().await;
    let store = &bucket.store;
    assert_names_upgrade(Members::observe(store.clone()).await.unwrap().list().await);
    // This namespace has an old member, but no shards.
    assert_names_upgrade(LeaseCoordinator::join(store.clone(), node(), 4).await);
    let (led, leased) = (store.namespace("led").unwrap(), store.namespace("leased").unwrap());
    assert_names_upgrade(LeaderCoordinator::map(&led).await);
    assert_names_upgrade(LeaderCoordinator::topology(&led).await);
    assert_names_upgrade(LeaderCoordinator::join(led, node(), 4).await);
    assert_names_upgrade(LeaseCoordinator::join(leased, node(), 4).await);
}

// If these were ignored, the store would silently get other settings.
#[tokio::test]
async fn settings_of_preview_1_are_refused_by_name() {
    for (layer, name) in [
        ("faults = {}", "faults"),
        (r#"cache = { mode = "revalidate", capacity = "1kB", absent-for = "1s" }"#, "absent-for"),
        ("limit = { max-concurrent = 1, wait-max = '2s' }", "wait-max"),
    ] {
        let error = leasehold::Stack::parse(&format!("store = 'mem:'\n[[layer]]\n{layer}")).unwrap_err();
        assert!(error.message().contains(name), "{error}");
    }
    let directory = tempfile::tempdir().unwrap();
    let bucket = "s3://photos?endpoint=http://127.0.0.1:1&anonymous=true&".to_owned();
    for (url, name) in [(format!("fs:{}?", directory.path().display()), "reuse_files"), (bucket, "create")] {
        let error = leasehold::open(&format!("{url}{name}=true")).await.unwrap_err();
        assert!(error.message().contains(&format!("{name:?} is not a parameter")), "{error}");
    }
}
