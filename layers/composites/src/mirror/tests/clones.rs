//! Two stores have the identity of home, or a copy has lost its attributes.

use std::time::Duration;

use futures_util::stream::TryStreamExt;
use leasehold_core::{
    BatchOptions, Key, Operation, Store,
    safety::{Identity, Refusal},
};
use leasehold_testkit::with_wall_time;

use super::{copied, memory, mirror, open, text, trashed_texts};
use crate::{Geo, MirrorOptions, store_content::backup};

/// Returns a home and its complete copy with the keys `a` and `b`.
async fn production() -> (Store, Store) {
    let (primary, replica) = (memory(), memory());
    for key in ["a", "b"] {
        primary.put(key, "first").await.unwrap();
    }
    open(&primary, &replica).await.run().await.unwrap();
    (primary, replica)
}

/// Returns a clone that cannot be recognised, like an image of a disk.
async fn twin(primary: &Store) -> Store {
    let twin = backup(primary).await;
    Identity::adopt(&twin).await.unwrap();
    twin
}

#[tokio::test]
async fn clone_of_primary_replicates_and_the_original_repairs() {
    let (primary, replica) = production().await;
    let staging = mirror(&backup(&primary).await, &[&replica]).wait_for_copies().open().await.unwrap();
    for value in ["scrubbed", "again"] {
        staging.store().put("a", value).await.unwrap();
    }
    staging.store().delete("b").await.unwrap();
    assert!(staging.run().await.unwrap().is_complete());
    assert_eq!(text(&replica, "a").await.unwrap(), "again");
    assert_eq!(trashed_texts(&staging).await, ["first", "first"]);

    assert!(open(&primary, &replica).await.run().await.unwrap().is_complete());
    for key in ["a", "b"] {
        assert_eq!(text(&replica, key).await.unwrap(), "first");
    }
    assert_eq!(Refusal::of(&staging.run().await.unwrap_err()), Some(Refusal::OldCopy));
}

#[tokio::test]
async fn clone_of_an_unused_primary_does_not_take_the_replica() {
    let (primary, replica) = (memory(), memory());
    let original = open(&primary, &replica).await;
    open(&backup(&primary).await, &replica).await.run().await.unwrap();
    original.run().await.unwrap();
}

#[tokio::test]
async fn put_if_absent_in_an_older_primary_keeps_the_copied_value() {
    let (primary, replica) = production().await;
    let restored = twin(&primary).await;
    let lost = mirror(&primary, &[&replica]).wait_for_copies().open().await.unwrap();
    lost.store().put("slot", "acknowledged").if_absent().await.unwrap();
    let current = mirror(&restored, &[&replica]).wait_for_copies().open().await.unwrap();
    current.store().put("slot", "later").if_absent().await.unwrap();
    assert_eq!(text(&replica, "slot").await.unwrap(), "later");
    assert_eq!(trashed_texts(&current).await, ["acknowledged"]);
}

#[tokio::test]
async fn writes_of_twins_keep_the_values_of_both() {
    let (primary, replica) = production().await;
    let (two, one) = (open(&twin(&primary).await, &replica).await, open(&primary, &replica).await);
    for key in ["a", "b"] {
        one.store().put(key, format!("{key} of one")).await.unwrap();
    }
    copied(&one).await;
    assert_eq!(trashed_texts(&one).await, [""; 0]);
    let put = Operation::Put(Key::new("a").unwrap(), "a of two".into(), Default::default());
    two.store().batch(vec![put], BatchOptions::default()).await[0].as_ref().unwrap();
    two.store().delete("b").await.unwrap();
    copied(&two).await;
    one.store().put("a", "last").await.unwrap();
    copied(&one).await;
    assert_eq!(trashed_texts(&one).await, ["a of one", "a of two", "b of one"]);
}

#[tokio::test]
async fn sync_of_the_first_twin_reports_the_second() {
    let (primary, replica) = production().await;
    let (first, second) = (open(&twin(&primary).await, &replica).await, open(&primary, &replica).await);
    // An image of a disk also has the token of its original.
    for store in [&first.replicas[0].link.primary, &primary] {
        store.delete("_leasehold/origin").await.unwrap();
        store.delete("_leasehold/origin-version").await.unwrap();
    }
    first.run().await.unwrap();
    second.run().await.unwrap_err();
    first.run().await.unwrap();
    assert_eq!(first.contested_replicas().await.len(), 1);
}

#[tokio::test]
async fn writes_of_two_processes_in_one_primary_keep_nothing() {
    let (primary, replica) = production().await;
    let (one, two) = (open(&primary, &replica).await, open(&primary, &replica).await);
    for round in 0..5 {
        for mirror in [&one, &two, &one] {
            mirror.store().put("a", round.to_string()).await.unwrap();
            mirror.store().increment("n", 1).await.unwrap();
        }
        one.store().delete("b").await.unwrap();
        one.store().put("b", round.to_string()).if_absent().await.unwrap();
        tokio::join!(copied(&one), copied(&two));
    }
    assert_eq!(trashed_texts(&one).await, [""; 0]);
}

#[tokio::test]
async fn regions_without_attributes_are_repaired_by_a_sync() {
    let (eu, us) = (memory(), memory());
    let geo = Geo::at("eu").region("eu", eu.clone()).region("us", us.clone());
    let regions = geo.keys("us/**", "us").unwrap().open().await.unwrap();
    for key in ["changed", "deleted", "same"] {
        eu.put(key, "old").await.unwrap();
    }
    regions.run().await.unwrap();
    eu.delete("deleted").await.unwrap();
    regions.run().await.unwrap();
    for key in ["changed", "deleted", "same"] {
        us.put(key, text(&us, key).await.unwrap()).await.unwrap();
    }
    eu.put("changed", "new").await.unwrap();

    assert_eq!(regions.run().await.unwrap().failed, 1);
    assert_eq!(regions.verify_contents().await.unwrap().keys, [Key::new("changed").unwrap()]);
    assert!(regions.run_with(MirrorOptions::default().replace_foreign()).await.unwrap().is_complete());
    assert_eq!(text(&us, "changed").await.unwrap(), "new");
    // The other kept value is that of the deleted key.
    assert_eq!(trashed_texts(&regions).await, ["old", "old"]);
}

#[tokio::test]
async fn trash_entry_is_not_older_than_its_value() {
    let (primary, replica) = production().await;
    let (now, week) = (primary.environment().clock.wall(), Duration::from_secs(7 * 24 * 3600));
    let behind = with_wall_time(move || now - 2 * week);
    primary.delete("a").await.unwrap();
    open(&primary, &replica.clone().with_environment(behind)).await.run().await.unwrap();
    let mirror = open(&primary, &replica).await;
    mirror.run().await.unwrap();
    let trashed: Vec<_> = mirror.kept().try_collect().await.unwrap();
    assert!(trashed[0].removed > now - week);
}
