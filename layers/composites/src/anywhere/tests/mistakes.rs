//! Regions that are old, lost, damaged or away, and processes with other settings.

use std::time::Duration;

use leasehold_core::{ErrorKind, Store};
use leasehold_layers::{Fault, OperationKind};
use leasehold_memory::Memory;

use super::world::{ASIA, EU, HOUR, US, World};
use crate::{
    MirrorOptions,
    store_content::{backup, keys, text},
};

#[tokio::test(start_paused = true)]
async fn process_with_other_patterns_is_refused() {
    let mut world = World::new();
    world.patterns = vec!["carts/**", "sessions/*"];
    world.start(EU).await.store().put("carts/a", "tea").await.unwrap();
    // Without patterns, the settings are those of programs that do not know any.
    for patterns in [&[][..], &["carts/**"], &["cart/**", "sessions/*"], &["carts/**", "sessions/*", "a"]] {
        world.patterns = patterns.to_vec();
        let error = world.geo(US).open().await.unwrap_err();
        assert!(error.message().contains(r#"write-anywhere = ["carts/**","sessions/*"]"#), "{error}");
        let mut with_lost_region = World::new();
        with_lost_region.patterns = patterns.to_vec();
        with_lost_region.stores[..ASIA].clone_from_slice(&world.stores[..ASIA]);
        with_lost_region.geo(US).plan_restore(&["asia"]).await.unwrap_err();
    }
    world.patterns = vec!["sessions/*", "carts/**", "carts/**"];
    world.geo(US).open().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn pattern_for_all_keys_leaves_out_the_records() {
    let mut world = World::new();
    world.patterns = vec!["**"];
    world.start(US).await.write_alone("a", "1").await;
    world.merge().await;
    let eu = world.start(EU).await;
    assert_eq!(
        (eu.store().list("").all().await.unwrap().len(), eu.geo.verify().await.unwrap().different),
        (1, 0)
    );
}

/// The clock of us was ahead before the restore, so the others have seen its next stamp.
#[tokio::test(start_paused = true)]
async fn write_to_an_old_copy_with_a_used_stamp_is_kept() {
    let mut world = World::new();
    let before = world.start_with(US, HOUR, |geo| geo).await;
    before.write_alone("carts/a", "first").await;
    let old_copy = backup(&world.stores[US]).await;
    before.write_alone("carts/a", "second").await;
    world.merge().await;

    world.stores[US] = old_copy;
    let us = world.start(US).await;
    us.store().put("carts/a", "after the restore").await.unwrap();
    us.store().flush().await.unwrap();
    // The keys with a home refuse the old copy. The others are merged nevertheless.
    assert_eq!(us.geo.run().await.unwrap_err().kind(), ErrorKind::InvalidInput);
    for process in world.start_all().await {
        assert_eq!(text(process.store(), "carts/a").await.unwrap(), "second");
        assert_eq!(process.siblings("carts/a").await, ["after the restore"]);
        assert!(process.conflict("carts/a").await.unwrap().losers[0].is_recovered);
    }
}

#[tokio::test(start_paused = true)]
async fn old_copy_does_not_undo_a_delete() {
    let mut world = World::new();
    world.start(US).await.write_alone("carts/a", "tea").await;
    world.merge().await;
    let old_copy = backup(&world.stores[US]).await;
    world.start(EU).await.store().delete("carts/a").await.unwrap();
    world.merge().await;

    world.stores[US] = old_copy;
    let us = world.start(US).await;
    us.geo.run_with(MirrorOptions::default().accept_older_home()).await.unwrap();
    assert_eq!((text(us.store(), "carts/a").await, us.siblings("carts/a").await.len()), (None, 0));
}

#[tokio::test(start_paused = true)]
async fn restored_region_receives_values_siblings_and_deletes() {
    let mut world = World::new();
    let [eu, us, _] = world.start_all().await;
    us.write_alone("carts/a", "tea").await;
    eu.write_alone("carts/a", "coffee").await;
    us.write_alone("carts/b", "cake").await;
    us.store().delete("carts/b").await.unwrap();
    world.merge().await;

    world.stores[US] = Store::new(Memory::new());
    world.geo(US).plan_restore(&["us"]).await.unwrap().run().await.unwrap();
    world.merge().await;
    let us = world.start(US).await;
    assert_eq!(
        (keys(us.store()).await, us.siblings("carts/a").await),
        (vec!["carts/a".into()], vec!["tea".into()])
    );
    assert_eq!(us.geo.verify_contents().await.unwrap().different, 0);
}

#[tokio::test(start_paused = true)]
async fn verify_and_dry_run_report_an_unmerged_key() {
    let world = World::new();
    let [eu, us, _] = world.start_all().await;
    us.write_alone("carts/a", "tea").await;
    assert_eq!(eu.geo.run_with(MirrorOptions::default().dry_run()).await.unwrap().copied, 2);
    assert_eq!(eu.geo.heal_with(MirrorOptions::default().dry_run()).await.unwrap().healed, 1);
    assert_eq!(eu.geo.verify().await.unwrap().keys[0].as_str(), "carts/a");
    assert_eq!((eu.geo.run().await.unwrap().copied, eu.geo.run().await.unwrap().copied), (2, 0));
    assert_eq!(eu.geo.verify().await.unwrap().different, 0);
}

#[tokio::test(start_paused = true)]
async fn sync_without_one_region_merges_the_others_and_fails() {
    let world = World::new();
    let [eu, us, asia] = world.start_all().await;
    us.write_alone("carts/a", "tea").await;
    // Only the first list fails, so the passes over the keys with a home succeed.
    eu.links[ASIA].next(OperationKind::List, Fault::LoseRequest);
    assert_eq!(eu.geo.run().await.unwrap_err().kind(), ErrorKind::Unavailable);
    assert_eq!(text(eu.store(), "carts/a").await.unwrap(), "tea");
    assert_eq!(text(asia.store(), "carts/a").await, None);
    assert!(asia.geo.status().await.iter().all(|copy| !copy.is_complete()));
    world.merge().await;
    assert!(asia.geo.status().await.iter().all(|copy| copy.is_complete()));
}

#[tokio::test(start_paused = true)]
async fn damaged_record_is_reported_and_only_healing_replaces_it() {
    let world = World::new();
    let us = world.start_with(US, Duration::ZERO, |geo| geo.read_missing_from("eu")).await;
    world.start(EU).await.write_alone("carts/a", "tea").await;
    world.merge().await;
    let record = text(&world.stores[US], "carts/a").await.unwrap();
    world.stores[US].put("carts/a", record.replace("tea", "tee")).await.unwrap();
    assert_eq!(us.store().get("carts/a").await.unwrap_err().kind(), ErrorKind::Corrupt);
    assert_eq!(us.store().put("carts/a", "x").await.unwrap_err().kind(), ErrorKind::Corrupt);
    assert_eq!(keys(us.store()).await, ["carts/a"]);
    assert_eq!((us.geo.run().await.unwrap().failed, us.geo.verify().await.unwrap().different), (1, 1));
    assert!(us.geo.status().await.iter().all(|copy| !copy.is_complete()));
    assert_eq!(us.geo.heal().await.unwrap().healed, 1);
    assert_eq!(text(us.store(), "carts/a").await.unwrap(), "tea");

    // A later format can have writes that this program does not see.
    world.stores[US].put("carts/a", "leasehold-geo/2 ").await.unwrap();
    us.geo.heal().await.unwrap_err();
    assert_eq!(text(&world.stores[US], "carts/a").await.unwrap(), "leasehold-geo/2 ");
}
