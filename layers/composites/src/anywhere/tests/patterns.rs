//! Patterns that are added to and removed from regions with keys.

use std::{collections::BTreeSet, mem, time::Duration};

use futures_util::{
    future::{join, join_all},
    stream::TryStreamExt,
};
use leasehold_core::{Attributes, ErrorKind, Key, Store};
use leasehold_layers::{Fault, FaultInjection, OperationKind};
use leasehold_memory::Memory;
use tokio::time::{Instant, sleep, timeout};

use super::world::{ASIA, EU, HOUR, NAMES, Process, US, World};
use crate::store_content::{backup, keys, text};

async fn set_patterns(world: &mut World, patterns: &[&'static str]) -> (u64, u64) {
    world.patterns = patterns.to_vec();
    let change = world.geo(US).plan_patterns().await.unwrap();
    let counts = (change.added, change.removed);
    assert!(change.run().await.unwrap().run().await.unwrap().is_complete());
    counts
}

/// Returns regions without patterns.
fn with_primaries() -> World {
    let mut world = World::new();
    world.patterns.clear();
    world
}

#[tokio::test(start_paused = true)]
async fn pattern_added_and_removed_keeps_all_values() {
    let mut world = with_primaries();
    let attributes = Attributes::new().with("content-type", "text/plain").unwrap();
    let eu = world.start(EU).await;
    for key in ["carts/changed", "carts/deleted", "carts/kept", "order"] {
        eu.store().put(key, "old").attributes(attributes.clone()).await.unwrap();
    }
    world.merge().await;
    // The copies miss these two writes.
    eu.write_alone("carts/changed", "new").await;
    eu.store().delete("carts/deleted").await.unwrap();
    drop(eu);

    let assert_values = async |world: &World, changed: &str| {
        for process in world.start_all().await {
            assert_eq!(keys(process.store()).await, ["carts/changed", "carts/kept", "order"]);
            assert_eq!(text(process.store(), "carts/changed").await.unwrap(), changed);
            assert_eq!(process.store().head("carts/kept").await.unwrap().unwrap().attributes, attributes);
            assert!(process.conflict("").await.is_none());
            assert_eq!(process.geo.verify_contents().await.unwrap().different, 0);
        }
    };
    assert_eq!(set_patterns(&mut world, &["carts/**"]).await, (2, 0));
    assert_values(&world, "new").await;

    let asia = world.start(ASIA).await;
    asia.write_alone("carts/changed", "only in asia").await;
    asia.store().delete("carts/deleted").await.unwrap();
    drop(asia);
    assert_eq!(set_patterns(&mut world, &[]).await, (0, 3));
    assert_values(&world, "only in asia").await;
    world.start(US).await.store().put("carts/deleted", "new").if_absent().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn outdated_copy_does_not_become_a_value() {
    let mut world = with_primaries();
    world.start(EU).await.write_alone("carts/a", "tea").await;
    world.patterns = vec!["carts/**"];
    world.geo(EU).plan_patterns().await.unwrap().run().await.unwrap();
    // No pass has replaced the copies with records yet.
    world.stores[EU].delete("carts/a").await.unwrap();
    world.merge().await;
    assert_eq!(text(world.start(US).await.store(), "carts/a").await, None);
}

#[tokio::test(start_paused = true)]
async fn values_from_before_the_first_open_are_adopted() {
    let world = World::new();
    world.stores[EU].put("carts/a", "tea").await.unwrap();
    world.stores[US].put("carts/a", "coffee").await.unwrap();
    assert_eq!(text(world.start(US).await.store(), "carts/a").await.unwrap(), "coffee");
    world.merge().await;
    let asia = world.start(ASIA).await;
    let mut values = asia.siblings("carts/a").await;
    values.extend(text(asia.store(), "carts/a").await);
    values.sort();
    assert_eq!(values, ["coffee", "tea"]);
}

/// Each region has a process that writes and deletes until it is refused.
#[tokio::test(start_paused = true)]
async fn process_that_misses_a_change_loses_no_write() {
    for (before, after) in [(&[][..], &["carts/**"][..]), (&["carts/**"], &[])] {
        let mut world = World::new();
        world.patterns = before.to_vec();
        let running = world.start_all().await;
        let writers =
            join_all(running.iter().zip(NAMES).map(|(process, name)| write_until_refused(process, name)));
        let change = async {
            sleep(Duration::from_millis(700)).await;
            set_patterns(&mut world, after).await;
        };
        let (acknowledged, ()) = join(writers, change).await;
        let acknowledged = Vec::from_iter(BTreeSet::from_iter(acknowledged.concat()));
        for process in world.start_all().await {
            assert_eq!(keys(process.store()).await, acknowledged);
        }
        for process in &running {
            let error = process.store().get("carts/a").await.unwrap_err();
            assert!(error.message().contains("restart this process with the current ones"), "{error}");
        }
    }
}

/// Returns the keys that must exist afterwards.
async fn write_until_refused(process: &Process, name: &str) -> Vec<String> {
    let mut keys = Vec::new();
    for round in 0..100 {
        let key = format!("carts/{name}-{}", round / 3);
        let result = match round % 3 == 2 && round % 2 == 0 {
            true => process.store().delete(&key).await.map(|()| keys.retain(|trashed| *trashed != key)),
            false => process.store().put(&key, "tea").await.map(|_| keys.push(key)),
        };
        if let Err(error) = result {
            assert!(!error.is_indeterminate() && error.message().contains("set-patterns"), "{error}");
            return keys;
        }
        sleep(Duration::from_millis(100)).await;
    }
    panic!("the process was not refused");
}

#[tokio::test(start_paused = true)]
async fn change_to_the_same_patterns_stops_no_process() {
    let mut world = World::new();
    let (running, start) = (world.start(US).await, Instant::now());
    set_patterns(&mut world, &["carts/**"]).await;
    assert_eq!(start.elapsed(), Duration::ZERO);
    sleep(HOUR).await;
    running.store().put("carts/a", "tea").await.unwrap();
}

/// The process has passed its check of the patterns, and its put arrives after the change.
#[tokio::test(start_paused = true)]
async fn late_put_after_an_addition_is_kept() {
    let mut world = with_primaries();
    world.merge().await;
    set_patterns(&mut world, &["carts/**"]).await;
    world.start(US).await.write_alone("carts/a", "tea").await;
    world.merge().await;
    world.stores[EU].put("carts/a", "coffee").await.unwrap();
    world.merge().await;
    assert_eq!(world.start(ASIA).await.conflict("carts/a").await.unwrap().values().count(), 2);
}

#[tokio::test(start_paused = true)]
async fn late_put_after_a_removal_is_kept() {
    let mut world = World::new();
    world.start(US).await.write_alone("carts/a", "tea").await;
    let record = world.stores[US].get("carts/a").await.unwrap().unwrap().bytes().await.unwrap();
    world.stores[US].delete("carts/a").await.unwrap();
    set_patterns(&mut world, &[]).await;
    world.stores[US].put("carts/a", record).await.unwrap();
    assert!(!world.start(EU).await.geo.run().await.unwrap().is_complete());
    set_patterns(&mut world, &["carts/**"]).await;
    assert_eq!(text(world.start(EU).await.store(), "carts/a").await.unwrap(), "tea");
}

#[tokio::test(start_paused = true)]
async fn repeated_change_refuses_an_old_primary() {
    let mut world = with_primaries();
    world.merge().await;
    let old_primary = backup(&world.stores[EU]).await;
    world.start(EU).await.write_alone("carts/a", "tea").await;
    world.patterns = vec!["carts/**"];
    let change = world.geo(EU).plan_patterns().await.unwrap();
    timeout(Duration::from_secs(1), change.run()).await.unwrap_err();

    // Only the copies have the cart, and the pattern would hide them.
    let primary = mem::replace(&mut world.stores[EU], old_primary);
    world.geo(EU).plan_patterns().await.unwrap().run().await.unwrap_err();
    world.stores[EU] = primary;
    set_patterns(&mut world, &["carts/**"]).await;
    assert_eq!(text(world.start(US).await.store(), "carts/a").await.unwrap(), "tea");
}

#[tokio::test(start_paused = true)]
async fn trashed_value_from_before_the_pattern_is_recovered() {
    let mut world = with_primaries();
    world.stores[EU].put("carts/a", "tea").await.unwrap();
    world.merge().await;
    world.stores[EU].delete("carts/a").await.unwrap();
    set_patterns(&mut world, &["carts/**"]).await;

    let eu = world.start(EU).await;
    eu.store().put("carts/a", "coffee").await.unwrap();
    assert!(eu.geo.recover(&eu.geo.kept().try_next().await.unwrap().unwrap()).await.unwrap());
    world.merge().await;
    let us = world.start(US).await;
    assert_eq!(text(us.store(), "carts/a").await.unwrap(), "tea");
    assert_eq!(us.siblings("carts/a").await, ["coffee"]);
}

#[tokio::test(start_paused = true)]
async fn pattern_with_a_conflict_is_not_removed() {
    let (mut world, key) = (World::new(), Key::new("carts/a").unwrap());
    let [eu, us, _] = world.start_all().await;
    eu.write_alone(&key, "tea").await;
    us.write_alone(&key, "coffee").await;
    world.patterns.clear();
    let error = world.geo(EU).plan_patterns().await.unwrap_err();
    assert!(error.message().contains("\"carts/a\" has a conflict"), "{error}");

    // The advice of the error works.
    world.patterns = vec!["carts/**"];
    world.merge().await;
    eu.geo.resolve(&key, &eu.conflict(&key).await.unwrap().current.id).await.unwrap();
    set_patterns(&mut world, &[]).await;
    assert_eq!(text(&world.stores[EU], &key).await.unwrap(), "coffee");
}

#[tokio::test(start_paused = true)]
async fn change_with_other_mistakes_is_refused() {
    let mut world = with_primaries();
    world.start(EU).await.store().put("photos/a", vec![0; 2 << 20]).await.unwrap();
    let old_primary = backup(&world.stores[EU]).await;
    world.start(EU).await.write_alone("carts/a", "tea").await;
    world.merge().await;

    world.patterns = vec!["carts/**"];
    for geo in [world.geo(EU).keys("us/**", "us").unwrap(), world.geo(EU).write_anywhere("photos/*").unwrap()]
    {
        assert_eq!(geo.plan_patterns().await.unwrap_err().kind(), ErrorKind::InvalidInput);
    }
    world.stores[EU] = Store::new(Memory::new());
    world.geo(EU).plan_patterns().await.unwrap_err();
    // Only the copies have the cart, and the pattern would hide them.
    world.stores[EU] = old_primary;
    world.geo(EU).plan_patterns().await.unwrap().run().await.unwrap_err();
    world.patterns.clear();
    assert_eq!(text(world.start(US).await.store(), "carts/a").await.unwrap(), "tea");
}

/// One region fails at each kind of write in turn. The operator then continues, or goes back.
#[tokio::test(start_paused = true)]
async fn interrupted_removal_is_repeated_or_undone() {
    let mut interruptions = 0;
    for (region, patterns) in [(EU, &[][..]), (US, &[]), (EU, &["carts/**"]), (ASIA, &["carts/**"])] {
        for (kind, key) in [
            (OperationKind::Put, "_leasehold/composite"),
            (OperationKind::Put, "carts/a"),
            (OperationKind::Delete, "carts/a"),
            (OperationKind::Delete, "carts/deleted"),
        ] {
            let mut world = World::new();
            let asia = world.start(ASIA).await;
            asia.write_alone("carts/a", "tea").await;
            asia.write_alone("carts/deleted", "cake").await;
            world.merge().await;
            asia.store().delete("carts/deleted").await.unwrap();
            drop(asia);
            world.merge().await;

            let links = [(); 3].map(|()| FaultInjection::new());
            links[region].next_on(key, kind, Fault::LoseRequest).unwrap();
            world.patterns.clear();
            let change = world.geo_with(US, Duration::ZERO, &links).plan_patterns().await.unwrap();
            interruptions += u32::from(change.run().await.is_err());
            set_patterns(&mut world, patterns).await;
            for process in world.start_all().await {
                assert_eq!(keys(process.store()).await, ["carts/a"], "{region} {kind:?} {key}");
                assert_eq!(text(process.store(), "carts/a").await.unwrap(), "tea");
            }
        }
    }
    assert_eq!(interruptions, 12);
}
