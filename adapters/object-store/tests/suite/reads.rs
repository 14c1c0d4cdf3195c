//! Reads of incomplete responses and missing buckets.

use leasehold_core::ErrorKind;

use crate::{
    flaky_store::Fault,
    support::{assert_not_applied, new_flaky},
};

#[tokio::test]
async fn truncated_response_is_continued() {
    let (flaky, store) = new_flaky();
    store.put("k", "a value").await.unwrap();
    flaky.fail_reads([Fault::BodyTruncated]);
    assert_eq!(store.get("k").await.unwrap().unwrap().text().await.unwrap(), "a value");
}

#[tokio::test]
async fn missing_bucket_is_store_not_found() {
    let (flaky, store) = new_flaky();
    flaky.fail_reads([Fault::BucketMissing; 4]);
    assert_not_applied(&store.list("").all().await.unwrap_err(), ErrorKind::StoreNotFound);
    assert_not_applied(&store.head("k").await.unwrap_err(), ErrorKind::StoreNotFound);
    assert_not_applied(&store.get("k").await.map(drop).unwrap_err(), ErrorKind::StoreNotFound);
    assert_not_applied(&store.get("k").range(0..0).await.map(drop).unwrap_err(), ErrorKind::StoreNotFound);
    flaky.fail_writes([Fault::BucketMissing; 2]);
    assert_not_applied(&store.delete("k").await.unwrap_err(), ErrorKind::StoreNotFound);
    assert_not_applied(&store.put("k", "v").await.unwrap_err(), ErrorKind::StoreNotFound);
}
