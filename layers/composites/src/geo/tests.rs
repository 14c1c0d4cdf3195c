use std::time::Duration;

use leasehold_core::{ErrorKind, Store};
use leasehold_layers::{FaultInjection, OperationKind};
use leasehold_memory::Memory;
use leasehold_testkit::text;

use super::Geo;
use crate::{Mirror, MirrorStore};

fn memory() -> Store {
    Store::new(Memory::new())
}

async fn open(at: &str, eu: &Store, us: &Store) -> MirrorStore {
    let geo = Geo::at(at).region("eu", eu.clone()).region("us", us.clone());
    geo.keys("us/**", "us").unwrap().open().await.unwrap()
}

#[tokio::test]
async fn each_key_is_written_in_its_primary_region() {
    let (eu, us) = (memory(), memory());
    let (in_eu, in_us) = (open("eu", &eu, &us).await, open("us", &eu, &us).await);
    in_eu.store().put("us/a", "1").await.unwrap();
    in_us.store().put("b", "2").await.unwrap();
    assert_eq!((text(&us, "us/a").await.unwrap(), text(&eu, "b").await.unwrap()), ("1".into(), "2".into()));
    // Conditions are exact in both regions.
    let version = in_eu.store().head("us/a").await.unwrap().unwrap().version;
    in_us.store().put("us/a", "3").if_match(version.clone()).await.unwrap();
    assert!(in_eu.store().put("us/a", "x").if_match(version).await.unwrap_err().is_conflict());
    assert!(in_eu.store().put("us/a", "x").if_absent().await.unwrap_err().is_conflict());
    in_us.run().await.unwrap();
    for store in [in_eu.store(), in_us.store()] {
        assert_eq!(text(store, "us/a").await.unwrap(), "3");
        let keys: Vec<_> =
            store.list("").all().await.unwrap().iter().map(|entry| entry.key.to_string()).collect();
        assert_eq!(keys, ["b", "us/a"]);
    }
    assert_eq!(in_eu.verify_contents().await.unwrap().different, 0);
}

/// The process forgets keys that are not copied yet. It then reads at home until they are copied.
#[tokio::test]
async fn reads_are_local_again_after_many_writes() {
    let (eu, us) = (memory(), memory());
    let far = FaultInjection::new();
    let in_eu = open("eu", &eu, &us.clone().layer(far.clone())).await;
    // No other task runs in the meantime, so nothing is copied.
    for key in 0..1_100 {
        in_eu.store().put(format!("us/{key}"), "1").await.unwrap();
    }
    assert!(in_eu.status().await.iter().any(|copy| copy.needs_pass));
    while in_eu.status().await.iter().any(|copy| copy.needs_pass || copy.due_keys > 0) {
        tokio::task::yield_now().await;
    }
    far.set_disconnected(true);
    assert_eq!(text(in_eu.store(), "us/1099").await.unwrap(), "1");
}

#[tokio::test]
async fn reads_use_the_region_of_the_process() {
    let (eu, us) = (memory(), memory());
    let far = FaultInjection::new();
    let in_eu = open("eu", &eu, &us.clone().layer(far.clone())).await;
    us.put("us/a", "1").await.unwrap();
    // The first read fetches the copy.
    assert_eq!(text(in_eu.store(), "us/a").await.unwrap(), "1");
    in_eu.run().await.unwrap();
    far.set_disconnected(true);
    assert_eq!(text(in_eu.store(), "us/a").await.unwrap(), "1");
    assert_eq!(in_eu.store().put("us/a", "2").await.unwrap_err().kind(), ErrorKind::Unavailable);
    in_eu.store().put("b", "2").await.unwrap();
    assert_eq!(in_eu.store().list("").all().await.unwrap().len(), 2);
}

#[tokio::test]
async fn own_writes_are_read_before_they_are_copied() {
    let (eu, us) = (memory(), memory());
    let near = FaultInjection::new();
    let in_eu = open("eu", &eu.clone().layer(near.clone()), &us).await;
    in_eu.store().put("us/a", "1").await.unwrap();
    in_eu.run().await.unwrap();
    let gate = near.hold(OperationKind::Put);
    in_eu.store().put("us/a", "2").await.unwrap();
    gate.arrived().await;
    assert_eq!(text(in_eu.store(), "us/a").await.unwrap(), "2");
    assert_eq!(text(&eu, "us/a").await.unwrap(), "1");
    gate.open();
}

#[tokio::test]
async fn wrong_regions_are_refused() {
    let (eu, us) = (memory(), memory());
    open("eu", &eu, &us).await;
    let geo = |at: &str| Geo::at(at).region("eu", eu.clone()).region("us", us.clone());
    for geo in [
        geo("eu"),
        geo("asia").keys("us/**", "us").unwrap(),
        geo("eu").keys("us/**", "asia").unwrap(),
        geo("eu").region("eu", memory()),
    ] {
        let geo = geo.read_timeout(Duration::from_secs(1));
        assert_eq!(geo.open().await.unwrap_err().kind(), ErrorKind::InvalidInput);
    }
}

#[tokio::test]
async fn lost_region_is_restored_from_the_others() {
    for lost in ["eu", "us"] {
        let (eu, us, new) = (memory(), memory(), memory());
        let old = open("eu", &eu, &us).await;
        for key in ["a", "us/b"] {
            old.store().put(key, key).await.unwrap();
        }
        old.run().await.unwrap();
        let (survivor, name) = if lost == "eu" { (&us, "us") } else { (&eu, "eu") };
        let geo = |pattern| {
            let (eu, us) = if lost == "eu" { (&new, &us) } else { (&eu, &new) };
            Geo::at("eu").region("eu", eu.clone()).region("us", us.clone()).keys(pattern, "us").unwrap()
        };

        // Neither mistake changes the region that has survived.
        let before = survivor.list("").all().await.unwrap();
        geo("us/**").open().await.unwrap_err();
        Mirror::new(new.clone()).copy(survivor.clone()).restore().await.unwrap_err();
        geo("us/**").plan_restore(&[name]).await.unwrap_err();
        geo("other/**").plan_restore(&[lost]).await.unwrap_err();
        assert_eq!(survivor.list("").all().await.unwrap(), before);

        let plan = geo("us/**").plan_restore(&[lost]).await.unwrap();
        assert_eq!(plan.run().await.unwrap().restored, 1);
        let restored = geo("us/**").open().await.unwrap();
        let stats = restored.run().await.unwrap();
        assert_eq!((stats.failed, stats.deleted, stats.kept), (0, 0, 0));
        for key in ["a", "us/b"] {
            assert_eq!(
                (text(&new, key).await.unwrap(), text(survivor, key).await.unwrap()),
                (key.into(), key.into())
            );
        }
        let returned = Geo::at("eu").region("eu", eu).region("us", us).keys("us/**", "us").unwrap();
        assert_eq!(returned.open().await.unwrap_err().kind(), ErrorKind::InvalidInput);
    }
}

#[tokio::test]
async fn calls_that_write_decide_by_the_primary_region() {
    let (eu, us, far) = (memory(), memory(), FaultInjection::new());
    let in_us = open("us", &eu.clone().layer(far.clone()), &us).await;
    let store = in_us.store().clone().layer(leasehold_layers::Verify::new());
    // This writer ends before it has copied its values.
    let in_eu = eu.clone().layer(leasehold_layers::Verify::new());
    for (key, old, new) in [("swap", "1", "2"), ("keep", "1", "2"), ("count", "text", "2")] {
        in_eu.put(key, old).await.unwrap();
        in_us.run().await.unwrap();
        in_eu.put(key, new).await.unwrap();
        assert_eq!(text(&store, key).await.unwrap(), old);
        let start = store.get(key).range(0..1).latest().await.unwrap().unwrap();
        assert_eq!(start.text().await.unwrap(), new);
        match key {
            "swap" => assert!(store.compare_and_swap(key, new, "3").await.unwrap()),
            "keep" => {
                assert_eq!(store.update(key, |_| leasehold_core::Change::Keep).await.unwrap().unwrap(), new)
            }
            _ => assert_eq!(store.increment(key, 1).await.unwrap(), 3),
        }
    }
    // A replica cannot show that a value differs, or that nothing is left to delete.
    in_eu.put("new/a", "1").await.unwrap();
    far.set_disconnected(true);
    assert_eq!(store.compare_and_swap("keep", "0", "1").await.unwrap_err().kind(), ErrorKind::Unavailable);
    assert!(store.list("new/").await.unwrap().is_empty());
    let tenant = store.namespace("new").unwrap();
    assert_eq!(tenant.delete_prefix("").await.unwrap_err().kind(), ErrorKind::Unavailable);
}

#[tokio::test(start_paused = true)]
async fn outdated_copy_is_replaced_after_a_failed_condition() {
    for (is_deleted, compares_version) in [(false, false), (false, true), (true, false), (true, true)] {
        let (eu, us) = (memory(), memory());
        let in_eu = open("eu", &eu, &us).await;
        let store = in_eu.store();
        let version = store.put("us/a", "old").await.unwrap();
        store.flush().await.unwrap();
        match is_deleted {
            true => us.delete("us/a").await.unwrap(),
            false => drop(us.put("us/a", "new").await.unwrap()),
        }
        assert_eq!(text(store, "us/a").await.unwrap(), "old");
        match compares_version {
            true => assert!(store.put("us/a", "x").if_match(version).await.unwrap_err().is_conflict()),
            false => drop(store.get("us/a").latest().await.unwrap()),
        }
        assert_eq!(text(store, "us/a").await, text(&us, "us/a").await);
    }
}

#[tokio::test(start_paused = true)]
async fn conflict_copies_nothing_without_an_outdated_copy() {
    let (eu, us) = (memory(), memory());
    let in_eu = open("eu", &eu, &us).await;
    in_eu.store().put("us/copied", "1").await.unwrap();
    in_eu.store().flush().await.unwrap();
    us.put("us/only-at-home", "1").await.unwrap();
    for key in ["us/copied", "us/only-at-home", "us/missing"] {
        if in_eu.store().get(key).latest().await.unwrap().is_some() {
            assert!(in_eu.store().put(key, "2").if_absent().await.unwrap_err().is_conflict());
        }
        assert!(in_eu.status().await.iter().all(|copy| copy.due_keys == 0), "{key}");
    }
}
