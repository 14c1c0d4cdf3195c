//! The keys that a transaction only reads.

use leasehold_testkit::etcd::{Cluster, call_json};

#[tokio::test]
async fn condition_keeps_the_lease_of_its_key() {
    let Some(cluster) = Cluster::start(1).await else { return };
    let store = cluster.store().await;
    call_json(cluster.address(0), "lease/grant", r#"{"ID": 7, "TTL": 3600}"#);
    // The name is "k", in base64.
    call_json(cluster.address(0), "kv/put", r#"{"key": "aw==", "value": "MQ==", "lease": 7}"#);
    store.transaction(async |tx| tx.put("copy", tx.get("k").await?.unwrap())).await.unwrap();
    call_json(cluster.address(0), "lease/revoke", r#"{"ID": 7}"#);
    assert_eq!(store.head("k").await.unwrap(), None);
}

// Together, the values exceed the largest request that etcd accepts.
#[tokio::test]
async fn conditions_on_large_values_fit_into_a_request() {
    let Some(cluster) = Cluster::start(1).await else { return };
    let store = cluster.store().await;
    for key in ["a", "b"] {
        store.put(key, vec![0; 800_000]).await.unwrap();
    }
    store.transaction(async |tx| tx.get_many(["a", "b"]).await.and(tx.put("x", "1"))).await.unwrap();
}
