mod mistakes;
mod model;
mod patterns;
mod simulation;
mod world;

use std::time::Duration;

use leasehold_core::{Attributes, Capability, ErrorKind, Key};
use leasehold_layers::{Fault, Metrics, OperationKind};
use tokio::time::sleep;

use crate::store_content::{keys, text};
use world::{ASIA, EU, HOUR, US, World};

/// Longer than any pause between two attempts to replicate a key.
const SETTLE: Duration = Duration::from_secs(120);

#[tokio::test(start_paused = true)]
async fn write_during_a_partition_is_replicated_after_it() {
    let world = World::new();
    let [eu, us, asia] = world.start_all().await;
    us.set_isolated(true);
    let attributes = Attributes::new().with("content-type", "text/plain").unwrap();
    let version = us.store().put("carts/a", "tea").attributes(attributes.clone()).await.unwrap();
    assert_eq!(keys_with(&us, "carts/").await, ["carts/a"]);
    assert_eq!(us.store().put("order", "1").await.unwrap_err().kind(), ErrorKind::Unavailable);
    sleep(SETTLE).await;
    assert_eq!(text(eu.store(), "carts/a").await, None);

    us.set_isolated(false);
    sleep(SETTLE).await;
    for process in [&eu, &us, &asia] {
        let object = process.store().get("carts/a").range(1..3).await.unwrap().unwrap();
        assert_eq!((object.version(), &object.metadata.attributes), (&version, &attributes));
        assert_eq!(object.text().await.unwrap(), "ea");
        let listed = process.store().list("").all().await.unwrap();
        assert_eq!((listed.len(), &listed[0].metadata.version, listed[0].metadata.size), (1, &version, 3));
    }
    eu.store().delete("carts/a").await.unwrap();
    eu.store().flush().await.unwrap();
    assert_eq!((text(asia.store(), "carts/a").await, keys(asia.store()).await.len()), (None, 0));
}

#[tokio::test(start_paused = true)]
async fn flush_after_a_partition_sends_a_rewritten_key() {
    let world = World::new();
    let [eu, us, _] = world.start_all().await;
    us.set_isolated(true);
    us.store().put("carts/a", "tea").await.unwrap();
    sleep(SETTLE).await;
    us.set_isolated(false);
    us.store().put("carts/a", "coffee").await.unwrap();
    us.store().flush().await.unwrap();
    assert_eq!(text(eu.store(), "carts/a").await.unwrap(), "coffee");
}

async fn keys_with(process: &world::Process, prefix: &str) -> Vec<String> {
    process.store().list(prefix).all().await.unwrap().iter().map(|entry| entry.key.to_string()).collect()
}

#[tokio::test(start_paused = true)]
async fn write_without_contention_costs_one_read_and_one_write() {
    let (mut world, metrics) = (World::new(), [(); 3].map(|()| Metrics::new()));
    world.stores = [EU, US, ASIA].map(|index| world.stores[index].clone().layer(metrics[index].clone()));
    let us = world.start(US).await;
    let before = metrics.each_ref().map(Metrics::snapshot);
    // No task runs in the meantime, so these are the requests that the caller waits for.
    us.store().put("carts/a", "1").await.unwrap();
    us.store().put("carts/a", "2").await.unwrap();
    us.store().delete("carts/a").await.unwrap();
    let used = [EU, US, ASIA].map(|index| metrics[index].snapshot().since(&before[index]));
    assert_eq!(used.each_ref().map(|used| used.total()), [0, 6, 0]);
    assert_eq!(used[US].requests(OperationKind::Put), 3);
}

#[tokio::test(start_paused = true)]
async fn write_with_a_clock_behind_replaces_what_it_read() {
    let world = World::new();
    let (eu, us) = (world.start_with(EU, 9 * HOUR, |geo| geo).await, world.start(US).await);
    eu.write_alone("carts/a", "from the future").await;
    us.write_alone("carts/a", "loser").await;
    world.merge().await;
    us.store().put("carts/a", "later").await.unwrap();
    world.merge().await;
    assert_eq!(text(eu.store(), "carts/a").await.unwrap(), "later");
    assert!(eu.siblings("carts/a").await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn sibling_stays_until_it_is_resolved() {
    let (world, key) = (World::new(), Key::new("carts/a").unwrap());
    let [eu, us, asia] = world.start_all().await;
    eu.write_alone(&key, "tea").await;
    us.write_alone(&key, "coffee").await;
    world.merge().await;
    let listed = asia.conflict(&key).await.unwrap();
    assert_eq!((&*listed.current.region, &*listed.losers[0].region), ("us", "eu"));

    // This writer has only seen the coffee.
    asia.store().put(&key, "coffee and cake").await.unwrap();
    assert!(asia.geo.resolve(&key, &listed.losers[0].id).await.unwrap_err().is_conflict());
    assert_eq!(asia.siblings(&key).await, ["tea"]);
    asia.geo.resolve(&key, &asia.conflict(&key).await.unwrap().losers[0].id).await.unwrap();
    world.merge().await;
    for process in [&eu, &us, &asia] {
        assert_eq!(text(process.store(), &key).await.unwrap(), "tea");
        assert!(process.conflict(&key).await.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn opposite_choices_in_two_regions_keep_both_values() {
    let (world, key) = (World::new(), Key::new("carts/a").unwrap());
    let [eu, us, _] = world.start_all().await;
    eu.write_alone(&key, "tea").await;
    us.write_alone(&key, "coffee").await;
    world.merge().await;
    let listed = eu.conflict(&key).await.unwrap();
    eu.geo.resolve(&key, &listed.losers[0].id).await.unwrap();
    us.geo.resolve(&key, &listed.current.id).await.unwrap();
    us.write_alone(&key, "more coffee").await;
    world.merge().await;
    assert_eq!(text(eu.store(), &key).await.unwrap(), "more coffee");
    assert_eq!(eu.siblings(&key).await, ["tea"]);
}

#[tokio::test(start_paused = true)]
async fn equal_concurrent_writes_are_no_conflict() {
    let world = World::new();
    let [eu, us, asia] = world.start_all().await;
    eu.write_alone("carts/a", "tea").await;
    us.write_alone("carts/a", "tea").await;
    world.merge().await;
    assert!(asia.conflict("carts/a").await.is_none());
    asia.store().put("carts/a", "coffee").await.unwrap();
    assert!(asia.conflict("carts/a").await.is_none());
}

#[tokio::test(start_paused = true)]
async fn write_that_races_with_replication_keeps_the_sibling() {
    let world = World::new();
    let [eu, us, asia] = world.start_all().await;
    let gate = us.links[US].hold(OperationKind::Put);
    let replicate = async {
        gate.arrived().await;
        eu.write_alone("carts/a", "tea").await;
        asia.write_alone("carts/a", "coffee").await;
        world.merge().await;
        gate.open();
    };
    tokio::join!(us.store().put("carts/a", "water").into_future(), replicate).0.unwrap();
    assert_eq!(text(us.store(), "carts/a").await.unwrap(), "water");
    assert_eq!(us.siblings("carts/a").await, ["tea"]);
}

#[tokio::test(start_paused = true)]
async fn write_with_a_lost_reply_is_unknown_and_replicated() {
    let world = World::new();
    let [eu, us, _] = world.start_all().await;
    us.links[US].next(OperationKind::Put, Fault::LoseReply);
    assert!(us.store().put("carts/a", "tea").await.unwrap_err().is_indeterminate());
    sleep(SETTLE).await;
    assert_eq!(text(eu.store(), "carts/a").await.unwrap(), "tea");
}

#[tokio::test(start_paused = true)]
async fn forgotten_keys_are_replicated_by_a_sync() {
    let world = World::new();
    let [eu, us, _] = world.start_all().await;
    us.set_isolated(true);
    for key in 0..1_010 {
        us.store().put(format!("carts/{key}"), "1").await.unwrap();
    }
    us.set_isolated(false);
    sleep(SETTLE).await;
    assert_eq!(keys(eu.store()).await.len(), 1_010);
}

#[tokio::test(start_paused = true)]
async fn conditions_and_counters_are_refused_by_name() {
    let world = World::new();
    let us = world.start(US).await;
    let store = us.store();
    let version = store.put("carts/a", "1").await.unwrap();
    for error in [
        store.put("carts/b", "2").if_absent().await.unwrap_err(),
        store.put("carts/a", "2").if_match(version.clone()).await.unwrap_err(),
        store.delete("carts/a").if_match(version).await.unwrap_err(),
        store.increment("carts/a", 1).await.unwrap_err(),
    ] {
        assert!(matches!(error.kind(), ErrorKind::Unsupported(_)), "{error}");
        assert!(
            error.to_string().contains("carts/") && error.message().contains("write-anywhere"),
            "{error}"
        );
    }
    // Leases and locks need it.
    store.require(Capability::Linearizable).unwrap_err();
    let large = store.put("carts/a", vec![0; (1 << 20) + 1]).await;
    assert_eq!(large.unwrap_err().kind(), ErrorKind::InvalidInput);
    assert_eq!((keys(store).await.len(), text(store, "carts/a").await.unwrap()), (1, "1".into()));

    store.put("order", "1").if_absent().await.unwrap();
    assert!(store.put("order", "2").if_absent().await.unwrap_err().is_conflict());
    assert_eq!(store.increment("order", 1).await.unwrap(), 2);
}

#[tokio::test(start_paused = true)]
async fn missing_key_is_read_from_the_nearest_region_and_stored() {
    let world = World::new();
    let [eu, us, asia] = world.start_all().await;
    for key in ["carts/a", "carts/b", "carts/deleted"] {
        eu.write_alone(key, "eu").await;
        asia.write_alone(key, "asia").await;
    }
    us.set_isolated(true);
    us.store().delete("carts/deleted").await.unwrap();
    assert_eq!(text(world.start(US).await.store(), "carts/a").await, None);

    let us = world
        .start_with(US, Duration::ZERO, |geo| geo.read_missing_from("asia").read_missing_from("eu"))
        .await;
    assert_eq!(text(us.store(), "carts/a").await.unwrap(), "asia");
    assert_eq!((text(us.store(), "carts/deleted").await, text(us.store(), "carts/new").await), (None, None));
    let _no_response = us.links[ASIA].hold(OperationKind::Get);
    assert_eq!(text(us.store(), "carts/b").await.unwrap(), "eu");
    us.set_isolated(true);
    assert_eq!(text(us.store(), "carts/a").await.unwrap(), "asia");
    assert_eq!(text(us.store(), "carts/new").await, None);
}
