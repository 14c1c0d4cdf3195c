//! The names that a store uses in etcd, beside those of other programs.

use leasehold_core::{
    Attributes, BatchOptions, ErrorKind, GetOptions, Key, Operation, Precondition, PutOptions, Store,
};
use leasehold_etcd::Etcd;
use leasehold_testkit::etcd::{Cluster, call_json};

fn attributes() -> Attributes {
    Attributes::new().with("content-type", "text/plain").unwrap()
}

#[tokio::test]
async fn prefix_is_a_store_if_it_was_created_or_has_keys() {
    let Some(cluster) = Cluster::start(1).await else { return };
    cluster.store().await;
    let open = |prefix: &str, create| Etcd::connect(cluster.addresses()).prefix(prefix).create(create);
    // The name is "app/k", in base64.
    call_json(cluster.address(0), "kv/put", r#"{"key": "YXBwL2s=", "value": "MQ=="}"#);
    open("app", false).await.unwrap();
    for mistyped in ["ap", "apps", "app/k"] {
        assert_eq!(open(mistyped, false).await.unwrap_err().kind(), ErrorKind::StoreNotFound, "{mistyped}");
    }
    open("new", true).await.unwrap();
    assert!(Store::new(open("new", false).await.unwrap()).list("").await.unwrap().is_empty());
}

#[tokio::test]
async fn value_that_another_program_replaces_has_no_attributes() {
    let Some(cluster) = Cluster::start(1).await else { return };
    let store = cluster.store().await;
    store.put("k", "1").attributes(attributes()).await.unwrap();
    assert_eq!(store.head("k").await.unwrap().unwrap().attributes, attributes());
    // The same name and the same content, in base64.
    call_json(cluster.address(0), "kv/put", r#"{"key": "aw==", "value": "MQ=="}"#);
    assert_eq!(store.head("k").await.unwrap().unwrap().attributes, Attributes::new());
}

#[tokio::test]
async fn largest_atomic_batch_can_have_attributes() {
    let Some(cluster) = Cluster::start(1).await else { return };
    let store = cluster.store().await;
    let mut operations = Vec::new();
    for number in 0..125 {
        let key = Key::new(number.to_string()).unwrap();
        let mut options = PutOptions::from(Precondition::Absent);
        options.attributes = attributes();
        operations.extend([
            Operation::Put(key.clone(), "1".into(), options),
            Operation::Get(key, GetOptions::default()),
        ]);
    }
    for result in store.batch(operations, BatchOptions::atomic()).await {
        result.unwrap();
    }
    assert_eq!(store.head("124").await.unwrap().unwrap().attributes, attributes());
}

/// Fails if the names or the content of the records change.
#[tokio::test]
async fn stored_records_keep_their_format() {
    let Some(cluster) = Cluster::start(1).await else { return };
    cluster.store().await;
    // In base64: "app/k", its attributes, and the marks of two stores with the formats 1 and 2.
    let puts = [
        ("YXBwL2s=", "MQ=="),
        ("YXBwLwBhdHRyaWJ1dGVzL2s=", "eyJjb250ZW50LXR5cGUiOiJ0ZXh0L3BsYWluIn0="),
        ("YXBwLwBzdG9yZQ==", "TGVhc2Vob2xkIHN0b3JlLCBmb3JtYXQgMQ=="),
        ("bmV3ZXIvAHN0b3Jl", "TGVhc2Vob2xkIHN0b3JlLCBmb3JtYXQgMg=="),
    ];
    let puts =
        puts.map(|(key, value)| format!(r#"{{"request_put": {{"key": "{key}", "value": "{value}"}}}}"#));
    call_json(cluster.address(0), "kv/txn", &format!(r#"{{"success": [{}]}}"#, puts.join(",")));
    let open = |prefix: &str| Etcd::connect(cluster.addresses()).prefix(prefix);
    let store = Store::new(open("app").await.unwrap());
    assert_eq!(store.head("k").await.unwrap().unwrap().attributes, attributes());
    assert_eq!(open("newer").await.unwrap_err().kind(), ErrorKind::Corrupt);
}

/// A restored snapshot has the same keys and revisions, in a cluster with another id.
#[tokio::test]
async fn same_writes_in_another_cluster_are_a_clone() {
    use leasehold_core::safety::Identity;
    let Some((production, staging)) = Cluster::start(1).await.zip(Cluster::start(1).await) else { return };
    let (production, staging) = (production.store().await, staging.store().await);
    assert!(Identity::record(&production).await.unwrap().is_original());
    let witness = staging.put("_leasehold/origin", "").await.unwrap();
    let attributes = production.head("_leasehold/origin-version").await.unwrap().unwrap().attributes;
    staging
        .put("_leasehold/origin-version", witness.as_str().to_owned())
        .attributes(attributes)
        .await
        .unwrap();
    assert!(Identity::is_clone(&staging).await.unwrap());
    assert!(!Identity::is_clone(&production).await.unwrap());
}
