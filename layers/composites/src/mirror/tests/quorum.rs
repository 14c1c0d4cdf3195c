//! Writes that wait for one of two replicas.

use std::{collections::BTreeMap, time::Duration};

use leasehold_core::{
    Clock, ErrorKind, GetOptions, GetResult, Key, Metadata, Result, StorageAdapter, Store, SystemClock,
    async_trait,
};
use leasehold_layers::{FaultInjection, OperationKind};
use leasehold_testkit::{Hooked, Hooks, TestClock, callers::paused_environment};
use tokio::time::{sleep, timeout};

use super::{MirrorStore, memory, mirror, text};

const SECOND: Duration = Duration::from_secs(1);

/// The replicas, and the connections of a mirror to them.
struct Replicas {
    stores: [Store; 2],
    faults: [FaultInjection; 2],
}

impl Replicas {
    /// Returns them with a mirror that was synced once. Each call takes up to 10 ms.
    async fn open(seed: u64) -> (Self, MirrorStore) {
        // The times of values in memory are those of the system.
        let environment = TestClock::paused().with_wall(|_| SystemClock.wall()).environment();
        let faults = [2 * seed, 2 * seed + 1].map(|seed| {
            FaultInjection::seeded(seed).with_environment(environment.clone()).delay(0.5, SECOND / 100)
        });
        let stores = [memory(), memory()];
        let [a, b] = [0, 1].map(|index| stores[index].clone().layer(faults[index].clone()));
        let primary = memory().with_environment(environment);
        let mirror = mirror(&primary, &[&a, &b]).write_quorum(1).open().await.unwrap();
        mirror.store().put("k", "first").await.unwrap();
        mirror.store().flush().await.unwrap();
        mirror.run().await.unwrap();
        (Self { stores, faults }, mirror)
    }

    async fn restore(&self, survivors: &[usize]) -> Store {
        let (primary, replicas) =
            (memory(), Vec::from_iter(survivors.iter().map(|index| &self.stores[*index])));
        mirror(&primary, &replicas).plan_restore().await.unwrap().read_only().run().await.unwrap();
        primary
    }
}

#[tokio::test(start_paused = true)]
async fn write_returns_before_the_slow_replica_has_it() {
    for slow in 0..2 {
        let (replicas, mirror) = Replicas::open(0).await;
        let gate = replicas.faults[slow].hold(OperationKind::Put);
        timeout(SECOND, mirror.store().put("k", "new")).await.unwrap().unwrap();
        assert_eq!(text(&replicas.stores[1 - slow], "k").await.unwrap(), "new");
        gate.arrived().await;
        assert_eq!(mirror.status().await[slow].due_keys, 1);
        gate.open();
        mirror.store().flush().await.unwrap();
        assert_eq!(text(&replicas.stores[slow], "k").await.unwrap(), "new");
    }
}

#[tokio::test(start_paused = true)]
async fn record_is_usable_only_with_a_quorum() {
    let (replicas, mirror) = Replicas::open(0).await;
    let (store, key) = (mirror.store(), "_cluster/shard-map");
    replicas.faults[0].set_disconnected(true);
    store.put(key, "1").await.unwrap();
    replicas.faults[1].set_disconnected(true);
    assert_eq!(text(store, key).await.unwrap(), "1");
    assert!(store.put(key, "2").await.unwrap_err().is_indeterminate());
    assert_eq!(store.get(key).await.unwrap_err().kind(), ErrorKind::Unavailable);
    replicas.faults[0].set_disconnected(false);
    assert_eq!(text(store, key).await.unwrap(), "2");
    assert_eq!(text(&replicas.stores[0], key).await.unwrap(), "2");
}

#[tokio::test]
async fn quorum_above_the_number_of_replicas_is_invalid() {
    let error = mirror(&memory(), &[&memory()]).write_quorum(2).open().await.unwrap_err();
    assert!(error.message().contains("2 of 1 replicas"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn late_tombstone_does_not_hide_the_next_value() {
    let (replicas, mirror) = Replicas::open(0).await;
    let gate = replicas.faults[1].hold(OperationKind::Put);
    mirror.store().delete("k").await.unwrap();
    gate.arrived().await;
    // The write and the background task both fail to reach the second replica.
    let _held = [(); 2].map(|()| replicas.faults[1].hold(OperationKind::Head));
    mirror.store().put("k", "new").await.unwrap();
    gate.open();
    sleep(SECOND).await;
    let tombstone = replicas.stores[1].head("k").await.unwrap().unwrap();
    assert!(tombstone.attributes.get("leasehold-absent-at").is_some());
    assert_eq!(text(&replicas.restore(&[0, 1]).await, "k").await.unwrap(), "new");
}

#[tokio::test(start_paused = true)]
async fn tombstone_stays_until_all_replicas_have_the_delete() {
    let (replicas, mirror) = Replicas::open(0).await;
    replicas.faults[1].set_disconnected(true);
    mirror.store().delete("k").await.unwrap();
    for _ in 0..3 {
        mirror.run().await.unwrap_err();
    }
    assert_eq!(text(&replicas.restore(&[0, 1]).await, "k").await, None);
    replicas.faults[1].set_disconnected(false);
    for _ in 0..2 {
        mirror.run().await.unwrap();
    }
    assert_eq!(replicas.stores[0].head("k").await.unwrap(), None);
}

/// A store whose values have no times, as etcd.
struct WithoutTimes(Store);

#[async_trait]
impl Hooks for WithoutTimes {
    fn inner(&self) -> &dyn StorageAdapter {
        &**self.0.adapter()
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        Ok(self.get(key, GetOptions::default()).await?.found().map(|object| object.metadata))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let mut result = self.inner().get(key, options).await?;
        if let GetResult::Found(object) = &mut result {
            (object.metadata.modified, object.metadata.age) = (None, None);
        }
        Ok(result)
    }
}

/// Returns two synced replicas of a primary without times, with the mirror and its faults.
///
/// The faults are those of the primary, and of the first replica.
async fn open_without_times() -> ([Store; 2], MirrorStore, [FaultInjection; 2]) {
    let (stores, faults) = ([memory(), memory()], [(); 2].map(|()| FaultInjection::new()));
    let primary = Store::new(Hooked(WithoutTimes(memory()))).with_environment(paused_environment());
    let (primary, first) = (primary.layer(faults[0].clone()), stores[0].clone().layer(faults[1].clone()));
    let mirror = mirror(&primary, &[&first, &stores[1]]).write_quorum(1).open().await.unwrap();
    for key in ["changed", "deleted", "created"] {
        mirror.store().put(key, "old").await.unwrap();
    }
    mirror.store().delete("created").await.unwrap();
    sleep(SECOND).await;
    mirror.run().await.unwrap();
    sleep(SECOND).await;
    (stores, mirror, faults)
}

async fn gaps([a, b]: &[Store; 2]) -> Vec<String> {
    mirror(&memory(), &[a, b]).plan_restore().await.unwrap().gaps
}

#[tokio::test(start_paused = true)]
async fn restore_without_times_has_acknowledged_writes() {
    let (stores, mirror, faults) = open_without_times().await;
    faults[1].set_disconnected(true);
    mirror.store().put("changed", "new").await.unwrap();
    mirror.store().put("created", "new").await.unwrap();
    mirror.store().delete("deleted").await.unwrap();
    drop(mirror);
    let replicas = Replicas { stores, faults };
    for order in [[0, 1], [1, 0]] {
        let restored = replicas.restore(&order).await;
        for (key, value) in [("changed", Some("new")), ("created", Some("new")), ("deleted", None)] {
            assert_eq!(text(&restored, key).await.as_deref(), value, "{key}");
        }
    }

    // Release 0.1.2 has not recorded the time of a read.
    let mut old = replicas.stores[0].get("deleted").await.unwrap().unwrap();
    old.metadata.attributes.retain(|name| name != "leasehold-read-at");
    replicas.stores[0].put("deleted", old.body).attributes(old.metadata.attributes).await.unwrap();
    assert!(gaps(&replicas.stores).await[0].ends_with(r#"newer ("deleted")"#));
}

#[tokio::test(start_paused = true)]
async fn restore_without_times_names_overlapping_reads() {
    let (stores, mirror, faults) = open_without_times().await;
    let (key, primary) = (Key::new("changed").unwrap(), &mirror.replicas[0].link.primary);
    // The read that starts first is slow, and returns the newer value.
    let gate = faults[0].hold(OperationKind::Get);
    let writes = async {
        gate.arrived().await;
        sleep(SECOND).await;
        primary.put(&key, "second").await.unwrap();
        mirror.replicas[0].copy_key(&key, None).await.unwrap();
        sleep(SECOND).await;
        primary.put(&key, "third").await.unwrap();
        gate.open();
    };
    tokio::join!(mirror.replicas[1].copy_key(&key, None), writes).0.unwrap();
    assert_eq!(text(&stores[1], "changed").await.unwrap(), "third");
    assert!(gaps(&stores).await[0].ends_with(r#"newer ("changed")"#));
}

/// The writes of a key, from the last one that must survive. `None` is a delete.
type Allowed = BTreeMap<String, Vec<Option<String>>>;

/// Writes without an end. A write must survive if one of the `survivors` has acknowledged it.
async fn write(store: &Store, replicas: &Replicas, survivors: &[usize], seed: u64, allowed: &mut Allowed) {
    let mut random = fastrand::Rng::with_seed(seed);
    for number in 0_u32..u32::MAX {
        let (key, value) = (random.u8(..3).to_string(), (random.u8(..3) > 0).then(|| number.to_string()));
        allowed.entry(key.clone()).or_insert_with(|| vec![None]).push(value.clone());
        match &value {
            Some(value) => drop(store.put(&key, value.clone()).await.unwrap()),
            None => store.delete(&key).await.unwrap(),
        }
        let mut holders = Vec::new();
        for (index, replica) in replicas.stores.iter().enumerate() {
            let stored = replica.get(&key).await.unwrap();
            let stored = match stored.filter(|it| it.metadata.attributes.get("leasehold-copy-of").is_some()) {
                Some(object) => Some(object.text().await.unwrap()),
                None => None,
            };
            holders.extend((stored == value).then_some(index));
        }
        assert!(!holders.is_empty(), "seed {seed}: no replica has write {number}");
        // One replica can also lack a key because it has not received the last value yet.
        let is_certain = value.is_some() || holders.iter().all(|index| survivors.contains(index));
        if is_certain && holders.iter().any(|index| survivors.contains(index)) {
            allowed.insert(key, vec![value]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn restore_after_random_kills_has_acknowledged_writes() {
    for seed in 0..90 {
        let survivors = [&[0, 1][..], &[0], &[1]][seed as usize % 3];
        let (replicas, mirror) = Replicas::open(seed).await;
        let (mut random, mut allowed) = (fastrand::Rng::with_seed(!seed), Allowed::new());
        let kill = async {
            sleep(Duration::from_millis(random.u64(20..100))).await;
            for (index, faults) in replicas.faults.iter().enumerate() {
                faults.set_disconnected(!survivors.contains(&index));
            }
            sleep(Duration::from_millis(random.u64(..40))).await;
        };
        tokio::select! {
            biased;
            () = kill => {}
            () = write(mirror.store(), &replicas, survivors, seed, &mut allowed) => {}
        }
        // This ends the primary, and all calls in flight.
        drop(mirror);
        let restored = replicas.restore(survivors).await;
        for (key, allowed) in allowed {
            let found = text(&restored, &key).await;
            assert!(allowed.contains(&found), "seed {seed}: {key} is {found:?}, not one of {allowed:?}");
        }
    }
}
