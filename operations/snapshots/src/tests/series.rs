//! A store and its clones in one repository: moves, staging, adoptions and earlier releases.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, SystemTime},
};

use leasehold_core::{Json, Store, safety::Identity};
use leasehold_formats::snapshots::CATALOG;
use leasehold_memory::Memory;
use leasehold_testkit::with_wall_time;

use super::{copy, repository, stores};
use crate::{
    SeriesList, Snapshot, SnapshotRepository,
    catalog::Catalog,
    origin::{Origin, SOURCE},
};

/// The value without which a store is a clone.
const WITNESS: &str = "_leasehold/origin";

/// Returns an empty store with its own URL. Each look at its clock takes 40 days.
fn store(name: char) -> Store {
    static DAYS: AtomicU64 = AtomicU64::new(0);
    let now = || SystemTime::UNIX_EPOCH + Duration::from_secs(DAYS.fetch_add(40, Ordering::Relaxed) * 86_400);
    Store::new(Memory::new()).namespace(name.to_string()).unwrap().with_environment(with_wall_time(now))
}

async fn clone_of(original: &Store, name: char) -> Store {
    let clone = store(name);
    copy(original, &clone).await;
    // Versions in memory repeat, so the copied witness could match its record.
    clone.delete(WITNESS).await.unwrap();
    clone
}

async fn adopt(store: &Store) {
    SnapshotRepository::record_adoption(store).await.unwrap();
    Identity::adopt(store).await.unwrap();
}

async fn save(repository: &SnapshotRepository, sources: &[&Store]) {
    for source in sources {
        source.put("key", "1").await.unwrap();
        repository.create(source).await.unwrap();
    }
}

/// Returns the name of the store of a snapshot.
fn letter(snapshot: &Snapshot) -> char {
    snapshot.source.trim_end_matches('/').chars().next_back().unwrap()
}

fn letters(list: &SeriesList) -> Vec<String> {
    list.each().iter().map(|series| series.iter().copied().map(letter).collect()).collect()
}

/// Removes `fields` from the records, as an earlier release does when it writes them.
async fn drop_fields(target: &Store, sources: &[&Store], fields: &[&str]) {
    let remove = |value: &mut serde_json::Value| {
        value.as_object_mut().unwrap().retain(|name, _| !fields.contains(&&**name))
    };
    let mut catalog: serde_json::Value = target.get(CATALOG).await.unwrap().unwrap().json().await.unwrap();
    catalog["snapshots"].as_array_mut().unwrap().iter_mut().for_each(|it| remove(&mut it["origin"]));
    target.put(CATALOG, catalog.to_string()).await.unwrap();
    for source in sources {
        let mut record = source.get(SOURCE).await.unwrap().unwrap().json().await.unwrap();
        remove(&mut record);
        source.put(SOURCE, record.to_string()).await.unwrap();
    }
}

#[tokio::test]
async fn stores_continue_their_snapshots_of_earlier_releases() {
    for (dropped, expected) in [
        (&["series"][..], &["mm", "oooo", "sss"][..]),
        // Release 0.1.2 has not recorded which clone has saved.
        (&["series", "instance", "saver"], &["ss", "mm", "oooo", "s"]),
    ] {
        let [target, ..] = stores();
        let (repository, original) = (repository(&target), store('o'));
        save(&repository, &[&original]).await;
        let (staging, moved) = (clone_of(&original, 's').await, clone_of(&original, 'm').await);
        save(&repository, &[&staging, &original, &moved, &staging, &moved, &original]).await;
        drop_fields(&target, &[&original, &staging], dropped).await;
        save(&repository, &[&original, &staging]).await;
        assert_eq!(letters(&repository.series().await.unwrap()), expected);
    }
}

#[tokio::test]
async fn restore_follows_a_move_under_release_0_1_4() {
    let [target, ..] = stores();
    let (repository, original) = (repository(&target), store('o'));
    let chosen = async || repository.series().await.unwrap().for_restore(None).await.unwrap().snapshot;
    save(&repository, &[&original]).await;
    let moved = clone_of(&original, 'm').await;
    save(&repository, &[&moved]).await;
    drop_fields(&target, &[&moved], &["series"]).await;
    assert!(chosen().await.is_none());
    Identity::adopt(&moved).await.unwrap();
    save(&repository, &[&moved]).await;
    drop_fields(&target, &[&moved], &["series"]).await;
    assert_eq!(chosen().await.unwrap().generation(), 3);
}

#[tokio::test]
async fn another_place_of_an_original_continues_its_series() {
    let (repository, old, migrated) = (repository(&stores()[0]), store('o'), store('n'));
    save(&repository, &[&old]).await;
    migrated.put(SOURCE, old.get(SOURCE).await.unwrap().unwrap().body).await.unwrap();
    save(&repository, &[&migrated]).await;
    adopt(&migrated).await;
    save(&repository, &[&migrated]).await;
    assert_eq!(letters(&repository.series().await.unwrap()), ["onn"]);
}

#[tokio::test]
async fn restore_asks_after_a_snapshot_of_a_dump() {
    let (repository, production, dump) = (repository(&stores()[0]), store('p'), store('d'));
    save(&repository, &[&production]).await;
    dump.put(SOURCE, production.get(SOURCE).await.unwrap().unwrap().body).await.unwrap();
    for (last, other) in [(&dump, &production), (&production, &dump)] {
        save(&repository, &[last]).await;
        let all = repository.series().await.unwrap();
        assert_eq!(all.for_restore(Some(last)).await.unwrap().snapshot.as_ref(), all.snapshots().last());
        assert_eq!(all.for_restore(Some(other)).await.unwrap().snapshot, None);
    }
}

#[test]
fn series_in_the_catalog_matches_the_sample() {
    let sample = include_str!("../../../../tests/samples/0.2.0/snapshot-series.json").trim_end();
    let snapshot: Snapshot = serde_json::from_str(sample).unwrap();
    assert_eq!(serde_json::to_string(&snapshot).unwrap(), sample);
    assert!(snapshot.is_point_in_time && snapshot.lineage().is_some_and(|it| it.adopted.is_some()));
}

/// The original `o` and up to two clones, with a model of what each has done.
struct World {
    members: Vec<Member>,
    target: Store,
    /// Entries of the catalog without values, so that a step is fast.
    snapshots: Vec<Snapshot>,
    steps: Vec<String>,
}

#[derive(Clone)]
struct Member {
    name: char,
    store: Store,
    /// The nearest store from which it was copied that had saved or was adopted by then.
    parent: Option<char>,
    is_known: bool,
    /// The number of the step of its last adoption, and of the last one that a snapshot shows.
    adopted: Option<usize>,
    shown_adoption: Option<usize>,
}

impl World {
    /// Checks the state, and those after all orders of `depth` further steps. Undoes each step.
    async fn search(&mut self, depth: usize) {
        self.check_restores().await;
        self.check_prunes().await;
        let Some(depth) = depth.checked_sub(1) else { return };
        for (index, member) in self.members.clone().into_iter().enumerate() {
            let Member { name, store: source, .. } = &member;
            let record = source.get(SOURCE).await.unwrap().unwrap().bytes().await.unwrap();
            self.save(index).await;
            self.continue_after(format!("save {name}"), depth).await;
            self.snapshots.pop();
            source.put(SOURCE, record.clone()).await.unwrap();
            if member.adopted.is_none() {
                adopt(source).await;
                self.members[index] =
                    Member { is_known: true, adopted: Some(self.steps.len()), ..member.clone() };
                self.continue_after(format!("adopt {name}"), depth).await;
                source.put(SOURCE, record).await.unwrap();
                if *name != 'o' {
                    source.delete(WITNESS).await.unwrap();
                }
            }
            self.members[index] = member.clone();
            if let Some(new) = "oab".chars().nth(self.members.len()) {
                let (store, parent) = (clone_of(source, new).await, Some(*name).filter(|_| member.is_known));
                let parent = parent.or(member.parent);
                self.members.push(Member {
                    name: new,
                    store,
                    parent,
                    is_known: false,
                    adopted: None,
                    shown_adoption: None,
                });
                self.continue_after(format!("copy {name} to {new}"), depth).await;
                self.members.pop();
            }
        }
    }

    async fn continue_after(&mut self, step: String, depth: usize) {
        self.steps.push(step);
        Box::pin(self.search(depth)).await;
        self.steps.pop();
    }

    async fn save(&mut self, index: usize) {
        let member = &mut self.members[index];
        (member.is_known, member.shown_adoption) = (true, member.adopted);
        let last = self.snapshots.last().and_then(|last| last.origin.as_ref());
        let origin = Some(Origin::advance(&member.store, |_| last).await.unwrap());
        let (id, started) = (self.snapshots.len().to_string(), member.store.environment().clock.wall());
        let new =
            crate::UnfinishedSnapshot { id, source: member.name.to_string(), started, base: None, origin };
        self.snapshots.push(new.to_snapshot());
    }

    fn count(&self, name: char) -> usize {
        self.snapshots.iter().filter(|it| letter(it) == name).count()
    }

    /// A restore uses the newest snapshot or asks, and takes another store's only as the rule says.
    async fn check_restores(&self) {
        let (list, newest) = (SeriesList(self.snapshots.clone()), self.snapshots.last().unwrap());
        let (saver, others): (Vec<_>, Vec<_>) = self
            .members
            .iter()
            .filter(|it| self.count(it.name) > 0)
            .partition(|it| it.name == letter(newest));
        let is_replaced =
            |it: &&Member| it.shown_adoption < saver[0].shown_adoption && it.parent != Some(saver[0].name);
        for member in self.members.iter().map(Some).chain([None]) {
            let name = member.map_or('-', |it| it.name);
            let is_clear = name == letter(newest) || self.count(name) == 0 && others.iter().all(is_replaced);
            let choice = list.for_restore(member.map(|it| &it.store)).await.unwrap();
            assert_eq!(
                choice.snapshot.as_ref(),
                is_clear.then_some(newest),
                "into {name} after {:?}",
                self.steps
            );
        }
    }

    /// A prune keeps the newest snapshot of each store, and through a store all of the others.
    async fn check_prunes(&self) {
        let mut catalog = Catalog::default();
        catalog.snapshots.clone_from(&self.snapshots);
        self.target.put(CATALOG, Json(catalog)).await.unwrap();
        for member in self.members.iter().map(Some).chain([None]) {
            let prune = repository(&self.target).pruning().dry_run();
            let prune = member.iter().fold(prune, |prune, it| prune.only_of(&it.store));
            let mut deleted = prune.keep_last(1).await.unwrap().deleted;
            deleted.sort();
            let is_old = |(at, old): &(usize, &Snapshot)| {
                member.is_none_or(|it| it.name == letter(old))
                    && self.snapshots[at + 1..].iter().any(|newer| letter(newer) == letter(old))
            };
            let old =
                Vec::from_iter(self.snapshots.iter().enumerate().filter(is_old).map(|(_, it)| it.id.clone()));
            assert_eq!(deleted, old, "through {:?} after {:?}", member.map(|it| it.name), self.steps);
        }
    }
}

#[tokio::test]
async fn all_orders_of_six_steps_follow_the_rule() {
    let (store, [target, ..]) = (store('o'), stores());
    Identity::record(&store).await.unwrap();
    let original =
        Member { name: 'o', store, parent: None, is_known: true, adopted: None, shown_adoption: None };
    let mut world = World { members: vec![original], target, snapshots: Vec::new(), steps: Vec::new() };
    world.save(0).await;
    world.search(6).await;
}
