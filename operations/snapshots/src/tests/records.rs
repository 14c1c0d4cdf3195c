//! Ids, counters, fencing tokens and the locations of shard data after a restore.

use leasehold_coordination::{Counter, FencedStore, IdAllocator, Leases, Node};
use leasehold_core::{ErrorKind, Store};
use leasehold_testkit::text;

use super::{repository, stores};

async fn allocate(store: &Store, name: &str, count: u64) -> u64 {
    IdAllocator::connect(store.clone(), name).await.unwrap().allocate(count).await.unwrap().start()
}

#[tokio::test]
async fn restore_skips_ids_of_known_and_unknown_sequences() {
    let [source, target, destination] = stores();
    let namespaces = |store: &Store| [store.clone(), store.namespace("tenant").unwrap()];
    for store in namespaces(&source) {
        allocate(&store, "orders", 10).await;
        Counter::connect(store, "invoices").await.unwrap().add(7).await.unwrap();
    }
    let snapshot = repository(&target).create(&source).await.unwrap();
    assert_eq!(snapshot.values, 0);
    allocate(&destination, "only-here", 5).await;
    let stats = repository(&target).restore(&snapshot, &destination).skip_ids(1000).await.unwrap();
    assert_eq!((stats.restored, stats.sequences, stats.skipped_ids), (0, 5, 1000));
    assert_eq!(allocate(&destination, "only-here", 1).await, 1005);
    for store in namespaces(&destination) {
        assert_eq!((allocate(&store, "orders", 1).await, allocate(&store, "later", 1).await), (1010, 1000));
        assert_eq!(Counter::connect(store, "invoices").await.unwrap().next().await.unwrap(), 1008);
    }

    // The unknown sequences of the restored store have started at 1000.
    let snapshot = repository(&target).create(&destination).await.unwrap();
    let [third, ..] = stores();
    repository(&target).restore(&snapshot, &third).skip_ids(1000).await.unwrap();
    assert_eq!(allocate(&third, "even-later", 1).await, 2000);
}

#[tokio::test]
async fn counter_is_restored_like_a_value_and_repeats_no_number() {
    let [source, target, new] = stores();
    let connect = async |store: &Store| Counter::connect(store.clone(), "revenue").await.unwrap();
    connect(&source).await.add(480).await.unwrap();
    let (repository, snapshot) = (repository(&target), repository(&target).create(&source).await.unwrap());
    let skipped = repository.restore(&snapshot, &new).await.unwrap().skipped_ids as i64;
    assert_eq!(connect(&new).await.add(20).await.unwrap(), 500);
    // The floor is a part of the next snapshot.
    let [third, ..] = stores();
    repository.restore(&repository.create(&new).await.unwrap(), &third).skip_ids(7).await.unwrap();
    assert_eq!(
        [connect(&third).await.get().await.unwrap(), connect(&third).await.next().await.unwrap()],
        [500, skipped + 8]
    );

    connect(&source).await.add(20).await.unwrap();
    let kept = repository.restore(&snapshot, &source).skip_ids(0).await.unwrap();
    assert_eq!((kept.refused.count(), connect(&source).await.get().await.unwrap()), (1, 500));
    let replaced = repository.restore(&snapshot, &source).skip_ids(0).replace().await.unwrap();
    assert_eq!((replaced.replaced, connect(&source).await.get().await.unwrap()), (1, 480));
    assert_eq!(connect(&source).await.next().await.unwrap(), 501);
}

#[tokio::test]
async fn default_skip_follows_the_clock() {
    let [source, target, destination] = stores();
    let snapshot = repository(&target).create(&source).await.unwrap();
    let earlier = leasehold_coordination::IdSkip::at(snapshot.started).after(0);
    let stats = repository(&target).restore(&snapshot, &destination).await.unwrap();
    assert!(stats.skipped_ids >= earlier, "{stats:?}");
    assert_eq!(allocate(&destination, "orders", 1).await, stats.skipped_ids);
}

#[tokio::test]
async fn restore_of_a_prefix_skips_only_ids_that_it_can_have() {
    let [source, target, _] = stores();
    for namespace in ["a", "b"] {
        source.put(format!("{namespace}/key"), "1").await.unwrap();
        allocate(&source.namespace(namespace).unwrap(), "orders", 10).await;
    }
    let snapshot = repository(&target).create(&source).await.unwrap();
    for prefix in ["a/k", "a/mistyped"] {
        repository(&target).restore(&snapshot, &source).prefix(prefix).skip_ids(100).await.unwrap();
    }
    for (namespace, next) in [("a", 110), ("b", 10)] {
        assert_eq!(allocate(&source.namespace(namespace).unwrap(), "orders", 1).await, next);
    }
}

#[tokio::test]
async fn replaced_fenced_value_still_rejects_a_former_holder() {
    let [store, target, _] = stores();
    let leases = Leases::connect(store.clone(), Node::new("node").unwrap()).await.unwrap();
    let lease = leases.acquire("job").await.unwrap();
    let former = lease.fenced(store.clone()).without_local_expiry_check();
    former.put("key", "saved").await.unwrap();
    let snapshot = repository(&target).create(&store).await.unwrap();
    lease.release().await.unwrap();
    let lease = leases.acquire("job").await.unwrap();
    lease.fenced(store.clone()).put("key", "newer").await.unwrap();

    repository(&target).restore(&snapshot, &store).replace().await.unwrap();
    assert_eq!(former.put("key", "late").await.unwrap_err().kind(), ErrorKind::Fenced);
    assert_eq!(FencedStore::read_unfenced(&store, "key").await.unwrap().unwrap().value.unwrap(), "saved");
}

#[tokio::test]
async fn locations_are_marked_as_restored_and_never_replaced() {
    const ID: &str = "_cluster/shard-data-id";
    let [source, target, new] = stores();
    for (key, value) in [(ID, "7f"), ("_cluster/shard-data/0", "a"), ("_cluster/shard-data/1", "b")] {
        source.put(key, value).await.unwrap();
    }
    let snapshot = repository(&target).create(&source).await.unwrap();
    let restore = async |store| repository(&target).restore(&snapshot, store).replace().await.unwrap();
    assert_eq!(restore(&new).await.locations, 2);
    assert!(text(&new, ID).await.unwrap().starts_with("7f restored "));

    source.put("_cluster/shard-data/0", "moved").await.unwrap();
    assert_eq!((restore(&source).await.locations, text(&source, ID).await.unwrap()), (0, "7f".to_owned()));
    source.delete("_cluster/shard-data/1").await.unwrap();
    assert_eq!(restore(&source).await.locations, 1);
    assert!(text(&source, ID).await.unwrap().starts_with("7f restored "));
    assert_eq!(text(&source, "_cluster/shard-data/0").await.unwrap(), "moved");

    let [other, ..] = stores();
    other.put(ID, "80").await.unwrap();
    let stats = restore(&other).await;
    assert_eq!((stats.locations, stats.foreign_clusters.count()), (0, 1));
}

#[tokio::test]
async fn values_in_folders_with_internal_names_are_restored() {
    let [source, target, destination] = stores();
    let values = ["es/_cluster/health.json", "project/_locks/report"];
    for key in values {
        source.put(leasehold_core::Key::new(key).unwrap(), "{}").await.unwrap();
    }
    let node = Node::new("a").unwrap();
    let leases = Leases::connect(source.namespace("project").unwrap(), node).await.unwrap();
    let _lease = leases.acquire("job").await.unwrap();
    let snapshot = repository(&target).create(&source).await.unwrap();
    repository(&target).restore(&snapshot, &destination).await.unwrap();
    let restored = destination.list("").all().await.unwrap();
    assert_eq!(
        Vec::from_iter(restored.iter().map(|entry| entry.key.as_str())),
        ["_cluster/id-floor", values[0], values[1]]
    );
}
