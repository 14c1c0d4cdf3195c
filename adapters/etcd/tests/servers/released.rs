//! The keys that released versions have written.

use leasehold_core::Store;
use leasehold_etcd::Etcd;
use leasehold_testkit::etcd::{Cluster, call_json};

#[tokio::test]
async fn keys_of_preview_2_continue() {
    let Some(cluster) = Cluster::start(1).await else { return };
    // Waits until the cluster is ready.
    cluster.store().await;
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/samples/bc13b7e/etcd.jsonl");
    for line in std::fs::read_to_string(sample).unwrap().lines() {
        call_json(cluster.address(0), "kv/put", line);
    }
    let store = Store::new(Etcd::connect(cluster.addresses()).create(true).prefix("app").await.unwrap());

    let mut values = Vec::new();
    for entry in store.list("").await.unwrap() {
        values.push((
            entry.key.to_string(),
            store.get(&entry.key).await.unwrap().unwrap().bytes().await.unwrap(),
        ));
    }
    assert_eq!(values.iter().filter(|(key, _)| !key.starts_with('_')).count(), 20);
    for (key, value) in [("kept/0", &b"value 0"[..]), ("binary", &[0, 1, 254, 255]), ("empty", b"")] {
        assert!(values.contains(&(key.into(), value.into())), "{key}");
    }

    let version = store.head("kept/0").await.unwrap().unwrap().version;
    let next = store.put("kept/0", "new").if_match(version.clone()).await.unwrap();
    assert!(store.delete("kept/0").if_match(version).await.unwrap_err().is_conflict());
    store.delete("kept/0").if_match(next).await.unwrap();
    assert_eq!(store.increment("counter", 1).await.unwrap(), 43);
}

#[tokio::test]
async fn attributes_of_preview_3_continue() {
    let Some(cluster) = Cluster::start(1).await else { return };
    cluster.store().await;
    // Attributes count only if they have the revision of their value.
    let sample = include_str!("../../../../tests/samples/52fdd59/etcd.jsonl");
    let puts: Vec<_> = sample.lines().map(|put| format!(r#"{{"request_put":{put}}}"#)).collect();
    call_json(cluster.address(0), "kv/txn", &format!(r#"{{"success":[{}]}}"#, puts.join(",")));
    let store = Store::new(Etcd::connect(cluster.addresses()).create(true).prefix("app").await.unwrap());

    let owned = store.head("owned").await.unwrap().unwrap();
    assert_eq!(owned.attributes.get("owner"), Some("ada"));
    store.put("owned", "new").if_match(owned.version).await.unwrap();
    assert!(store.head("owned").await.unwrap().unwrap().attributes.is_empty());
    assert_eq!(store.increment("counter", 1).await.unwrap(), 43);
}
