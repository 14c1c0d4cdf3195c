//! Batches of deletes if the response to the bulk delete is an error.

use leasehold_core::{BatchOptions, DeleteOptions, ErrorKind, Key, Operation};

use crate::{
    flaky_store::Fault,
    support::{assert_indeterminate, assert_not_applied, new_flaky},
};

fn deletes(keys: &[&str]) -> Vec<Operation> {
    let delete = |key: &&str| Operation::Delete(Key::new(*key).expect("a key"), DeleteOptions::default());
    keys.iter().map(delete).collect()
}

#[tokio::test]
async fn rejected_bulk_delete_is_repeated_key_by_key() {
    let (flaky, store) = new_flaky();
    for key in ["a", "b", "c"] {
        store.put(key, "v").await.unwrap();
    }
    flaky.fail_writes([Fault::Throttled]);
    let results = store.batch(deletes(&["a", "absent", "b", "c"]), BatchOptions::default()).await;
    assert!(results.len() == 4 && results.iter().all(Result::is_ok), "{results:?}");
    assert!(store.list("").all().await.unwrap().is_empty());
}

#[tokio::test]
async fn bulk_delete_with_lost_response_is_not_repeated() {
    for (fault, remaining) in [(Fault::ResponseLost, 0), (Fault::RequestLost, 2)] {
        let (flaky, store) = new_flaky();
        store.put("a", "v").await.unwrap();
        store.put("b", "v").await.unwrap();
        flaky.take_request_count();
        flaky.fail_writes([fault]);
        let results = store.batch(deletes(&["a", "b"]), BatchOptions::default()).await;
        // A second delete could remove a value that was written after the first one.
        assert_eq!(flaky.take_request_count(), 1, "{fault:?}");
        for result in results {
            assert_indeterminate(&result.unwrap_err(), ErrorKind::Unavailable);
        }
        assert_eq!(store.list("").all().await.unwrap().len(), remaining, "{fault:?}");
    }
}

#[tokio::test]
async fn batch_in_missing_bucket_is_store_not_found() {
    let (flaky, store) = new_flaky();
    flaky.fail_writes([Fault::BucketMissing; 3]);
    for result in store.batch(deletes(&["a", "b"]), BatchOptions::default()).await {
        assert_not_applied(&result.unwrap_err(), ErrorKind::StoreNotFound);
    }
}
