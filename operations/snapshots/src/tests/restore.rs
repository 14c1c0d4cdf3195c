use leasehold_core::{Attributes, ErrorKind, Key};
use leasehold_testkit::text;

use super::{repository, restored, stores, values};

#[tokio::test]
async fn restored_values_are_equal_in_any_order_of_keys() {
    let [source, target, _] = stores();
    let attributes = Attributes::new().with("content-type", "text/plain").unwrap();
    let longest = Key::from_stored("k".repeat(1_280)).unwrap();
    for key in ["a", "a/", "a//b", "../a", "a\"b\\", "日本語", "_locks", "_s3/buckets/b", "~"] {
        source.put(key, key.repeat(5)).attributes(attributes.clone()).await.unwrap();
    }
    source.put(&longest, "").await.unwrap();
    source.increment("count", 7).await.unwrap();
    let repository = repository(&target);
    let snapshot = repository.create(&source).await.unwrap();
    assert_eq!(snapshot.values, 11);
    assert_eq!(restored(&repository, &snapshot).await, values(&source).await);
}

#[tokio::test]
async fn keys_with_a_prefix_are_restored_alone() {
    let [source, target, destination] = stores();
    for key in ["a", "b", "b/1", "b/2", "c"] {
        source.put(key, "old").await.unwrap();
        destination.put(key, "new").await.unwrap();
    }
    destination.delete("b/2").await.unwrap();
    let repository = repository(&target);
    let snapshot = repository.create(&source).await.unwrap();
    let stats = repository.restore(&snapshot, &destination).prefix("b/").await.unwrap();
    assert_eq!((stats.restored, stats.refused.count()), (1, 1));
    let stats = repository.restore(&snapshot, &destination).prefix("b/").replace().await.unwrap();
    assert_eq!((stats.restored, stats.unchanged), (1, 1));
    for (key, value) in [("a", "new"), ("b", "new"), ("b/1", "old"), ("b/2", "old"), ("c", "new")] {
        assert_eq!(text(&destination, key).await.unwrap(), value, "{key}");
    }
}

#[tokio::test]
async fn records_of_locks_and_clusters_are_left_out() {
    let [source, target, destination] = stores();
    for key in ["_locks/a", "_cluster/ids/a", "tenant/_locks/a", "_leasehold/composite", "_snapshots/data/y"]
    {
        source.put(Key::new(key).unwrap(), r#"{"format":1}"#).await.unwrap();
        destination.put(Key::new(key).unwrap(), "9").await.unwrap();
    }
    source.put("a", "1").await.unwrap();
    let repository = repository(&target);
    let snapshot = repository.create(&source).await.unwrap();
    assert_eq!(snapshot.values, 1);
    assert_eq!(repository.restore(&snapshot, &destination).replace().await.unwrap().restored, 1);
    assert_eq!(text(&destination, "_locks/a").await.unwrap(), "9");
    assert_eq!(text(&destination, "tenant/_locks/a").await.unwrap(), "9");
}

#[tokio::test]
async fn damaged_lock_replaces_no_intact_one() {
    let ([source, target, destination], lock) = (stores(), r#"{"format":1}"#);
    source.put(Key::new("tenant/_locks/a").unwrap(), "damaged").await.unwrap();
    destination.put(Key::new("tenant/_locks/a").unwrap(), lock).await.unwrap();
    let snapshot = repository(&target).create(&source).await.unwrap();
    let stats = repository(&target).restore(&snapshot, &destination).replace().await.unwrap();
    assert_eq!(stats.refused.count(), 1);
    assert_eq!(text(&destination, "tenant/_locks/a").await.unwrap(), lock);
}

#[tokio::test]
async fn existing_values_are_only_replaced_on_request() {
    let [source, target, destination] = stores();
    let large = "large ".repeat(10);
    for (key, value) in [("a", "1"), ("b", "2"), ("c", &large), ("d", "4")] {
        source.put(key, value).await.unwrap();
    }
    destination.put("a", "1").await.unwrap();
    destination.put("b", "other").await.unwrap();
    destination.put("c", large.replace('l', "L")).await.unwrap();
    destination.put("e", "5").await.unwrap();
    let repository = repository(&target);
    let snapshot = repository.create(&source).await.unwrap();

    let stats = repository.restore(&snapshot, &destination).await.unwrap();
    assert_eq!((stats.restored, stats.unchanged, stats.refused.count()), (1, 1, 2));
    assert_eq!(stats.refused.first(), [Key::new("b").unwrap(), Key::new("c").unwrap()]);
    assert_eq!(text(&destination, "b").await.unwrap(), "other");

    let stats = repository.restore(&snapshot, &destination).replace().await.unwrap();
    assert_eq!((stats.restored, stats.unchanged, stats.refused.count()), (2, 2, 0));
    assert_eq!(text(&destination, "c").await.unwrap(), large);
    assert_eq!(text(&destination, "e").await.unwrap(), "5");
}

#[tokio::test]
async fn damaged_data_is_found_and_not_restored() {
    let [source, target, _] = stores();
    source.put("large", "large ".repeat(10)).await.unwrap();
    for key in ["a", "b", "c"] {
        source.put(key, key).await.unwrap();
    }
    let repository = repository(&target);
    let snapshot = repository.create(&source).await.unwrap();
    let data: Vec<_> = target.list("_snapshots/data/").await.unwrap();
    assert_eq!(data.len(), 2);
    for object in data {
        let bytes = target.get(&object.key).await.unwrap().unwrap().bytes().await.unwrap();
        let mut damaged = bytes.to_vec();
        *damaged.last_mut().unwrap() ^= 1;
        let damaged_keys = [(damaged, 0), (bytes[1..].to_vec(), 1)];
        for (damaged, missing) in damaged_keys {
            target.put(&object.key, damaged).await.unwrap();
            assert_eq!(repository.verify(&snapshot).await.unwrap().count(), missing);
            let damaged = repository.verify_checksums(&snapshot, &Default::default()).await.unwrap();
            assert!(damaged.count() >= 1);
            let [destination, ..] = stores();
            let error = repository.restore(&snapshot, &destination).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Corrupt);
            for key in ["a", "b", "c", "large"] {
                let is_damaged = damaged.first().iter().any(|damaged| **damaged == *key);
                assert_eq!(text(&destination, key).await.is_none(), is_damaged, "{key}");
            }
        }
        target.delete(&object.key).await.unwrap();
        assert!(repository.verify(&snapshot).await.unwrap().count() > 0);
        target.put(&object.key, bytes).await.unwrap();
    }
    assert_eq!(repository.verify_checksums(&snapshot, &Default::default()).await.unwrap().count(), 0);
}

#[tokio::test]
async fn damaged_index_is_found_and_values_are_read_again() {
    let [source, target, _] = stores();
    source.put("a", "1").await.unwrap();
    let repository = repository(&target);
    let damaged = repository.create(&source).await.unwrap();
    let index = target.list("_snapshots/index/").await.unwrap().remove(0).key;
    let text = text(&target, &index).await.unwrap();
    target.put(&index, text.replace("\"key\":\"a\"", "\"key\":\"b\"")).await.unwrap();
    for result in
        [repository.verify(&damaged).await.map(drop), repository.pruning().keep_last(1).await.map(drop)]
    {
        assert_eq!(result.unwrap_err().kind(), ErrorKind::Corrupt);
    }
    let snapshot = repository.create(&source).await.unwrap();
    assert_eq!((snapshot.values, snapshot.new_bytes), (1, 1));
    assert_eq!(restored(&repository, &snapshot).await, values(&source).await);
    repository.pruning().delete(&[damaged.id]).await.unwrap();
    assert_eq!(repository.verify(&snapshot).await.unwrap().count(), 0);
}
