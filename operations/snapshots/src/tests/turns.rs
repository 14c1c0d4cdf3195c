//! Stores that take turns in one history: a move, a clone for staging, their timers and adoptions.

use std::time::{Duration, SystemTime};

use leasehold_core::{Clock, Store, SystemClock, safety::Identity};
use leasehold_memory::Memory;
use leasehold_testkit::with_wall_time;

use super::{copy, repository, stores};
use crate::{
    Histories, Snapshot, SnapshotRepository, UnfinishedSnapshot,
    catalog::Catalog,
    origin::{Origin, SOURCE},
    spared::find_spared,
};

/// The value without which a store is a clone.
const WITNESS: &str = "_leasehold/origin";

/// Returns an empty store with its own URL.
fn store(name: &str) -> Store {
    Store::new(Memory::new()).namespace(name).unwrap()
}

async fn clone_of(original: &Store, name: &str) -> Store {
    let clone = store(name);
    copy(original, &clone).await;
    // Versions in memory repeat, so the copied witness could match its record.
    clone.delete(WITNESS).await.unwrap();
    clone
}

async fn save(repository: &SnapshotRepository, source: &Store, times: usize) {
    source.put("key", "1").await.unwrap();
    for _ in 0..times {
        repository.create(source).await.unwrap();
    }
}

/// Returns the last letter in the name of the store of each snapshot.
fn letters(snapshots: &[Snapshot]) -> String {
    snapshots.iter().map(|it| it.source.trim_end_matches('/').chars().next_back().unwrap()).collect()
}

async fn parts(repository: &SnapshotRepository) -> Vec<String> {
    repository.histories().await.unwrap().parts().iter().map(|part| letters(part)).collect()
}

fn after_days(target: &Store, days: u64) -> SnapshotRepository {
    let later = with_wall_time(move || SystemClock.wall() + Duration::from_secs(days * 24 * 3600));
    repository(&target.clone().with_environment(later))
}

#[tokio::test]
async fn clone_prunes_its_predecessor_only_after_35_days() {
    for is_moved in [false, true] {
        let [target, ..] = stores();
        let (repository, mut production) = (repository(&target), store("o"));
        save(&repository, &production, 1).await;
        if is_moved {
            production = clone_of(&production, "m").await;
        }
        save(&repository, &production, 10).await;
        let staging = clone_of(&production, "s").await;
        save(&repository, &staging, 3).await;
        for (days, deleted) in [(0, 1), (34, 0), (36, 11)] {
            let report = after_days(&target, days).pruning().only_of(&staging).keep_last(2).await.unwrap();
            assert_eq!(report.deleted.len(), deleted, "after {days} days");
        }
    }
}

#[tokio::test]
async fn staging_spares_an_adopted_copy_of_its_parent() {
    let [target, ..] = stores();
    let (repository, old) = (repository(&target), store("o"));
    save(&repository, &old, 1).await;
    let (moved, staging) = (clone_of(&old, "m").await, clone_of(&old, "s").await);
    save(&repository, &moved, 3).await;
    save(&repository, &staging, 1).await;
    Identity::adopt(&moved).await.unwrap();
    save(&repository, &moved, 1).await;
    let report = after_days(&target, 36).pruning().only_of(&staging).keep_last(1).await.unwrap();
    assert_eq!(letters(&repository.complete().await.unwrap()).matches('m').count(), 4, "{report:?}");
}

#[tokio::test]
async fn pruned_snapshots_still_count_as_newer_and_as_turns() {
    let (repository, old) = (repository(&stores()[0]), store("o"));
    save(&repository, &old, 1).await;
    let moved = clone_of(&old, "m").await;
    for (source, times) in [(&moved, 1), (&old, 1), (&moved, 3)] {
        save(&repository, source, times).await;
    }
    for _ in 0..2 {
        repository.pruning().keep_last(1).await.unwrap();
        assert_eq!(parts(&repository).await, ["o", "m"]);
        assert_eq!(repository.histories().await.unwrap().current_parts().len(), 2);
    }
}

#[tokio::test]
async fn adopted_clone_does_not_replace_an_original_in_use() {
    let (repository, production) = (repository(&stores()[0]), store("p"));
    save(&repository, &production, 1).await;
    let staging = clone_of(&production, "s").await;
    Identity::adopt(&staging).await.unwrap();
    // The first turn looks like the last run of a timer after a move.
    for expected in [&["s"][..], &["ss", "ppp"]] {
        save(&repository, &staging, 1).await;
        save(&repository, &production, 1).await;
        let histories = repository.histories().await.unwrap();
        assert_eq!(Vec::from_iter(histories.current_parts().into_iter().map(letters)), expected);
    }
}

#[tokio::test]
async fn new_copies_for_staging_share_one_part() {
    let (repository, production) = (repository(&stores()[0]), store("p"));
    save(&repository, &production, 1).await;
    for name in ["a", "b", "c"] {
        save(&repository, &clone_of(&production, name).await, 1).await;
        save(&repository, &production, 1).await;
    }
    assert_eq!(parts(&repository).await, ["abc", "pppp"]);
}

#[tokio::test]
async fn snapshots_of_0_1_2_are_continued_by_their_stores() {
    let [target, ..] = stores();
    let (repository, old) = (repository(&target), store("o"));
    // A process of that release drops the instances when it changes the catalog.
    let drop_instances = |catalog: &mut Catalog| {
        catalog.snapshots.iter_mut().for_each(|it| it.origin.as_mut().unwrap().instance = None);
        Ok(true)
    };
    save(&repository, &old, 2).await;
    Catalog::change(&target, drop_instances).await.unwrap();
    save(&repository, &old, 1).await;
    assert_eq!(parts(&repository).await, ["ooo"]);
    let moved = clone_of(&old, "m").await;
    for source in [&moved, &old, &moved] {
        save(&repository, source, 1).await;
    }
    Catalog::change(&target, drop_instances).await.unwrap();
    save(&repository, &moved, 1).await;
    assert_eq!(parts(&repository).await, ["oooo", "mmm"]);
    let histories = repository.histories().await.unwrap();
    assert_eq!(letters(histories.part_of(&moved).await.unwrap().unwrap()), "mmm");
    assert_eq!(histories.current_parts().len(), 2);
}

/// The original `o`, its copy `m` after a move, and two copies of the newer one for staging. The
/// copy `t` replaces `s`.
struct World {
    stores: Vec<Member>,
    /// Only their entries in a catalog, so that a step is fast.
    snapshots: Vec<Snapshot>,
    steps: Vec<String>,
}

#[derive(Clone)]
struct Member {
    name: char,
    store: Store,
    /// The stores from which it was copied, if they had saved by then. Its parent is the last.
    ancestors: String,
}

/// The time between two snapshots. The last four are recent.
const INTERVAL: Duration = Duration::from_secs(8 * 24 * 3600);

impl World {
    /// Checks the state, and those after all orders of `depth` further steps. Undoes each step.
    async fn search(&mut self, depth: usize) {
        self.check().await;
        let Some(depth) = depth.checked_sub(1) else { return };
        for Member { name, store: source, .. } in self.running() {
            let record = source.get(SOURCE).await.unwrap();
            self.save(name, &source).await;
            self.continue_after(format!("save {name}"), depth).await;
            self.snapshots.pop();
            source.put(SOURCE, record.unwrap().body).await.unwrap();
            if name == 'm' && Identity::is_clone(&source).await.unwrap() {
                Identity::adopt(&source).await.unwrap();
                self.continue_after(format!("adopt {name}"), depth).await;
                source.delete(WITNESS).await.unwrap();
            }
        }
        for name in ['m', 's', 't'] {
            let has_saved = |name| letters(&self.snapshots).contains(name);
            if self.member(name).is_none() && (name != 't' || has_saved('s')) {
                let production = self.member('m').unwrap_or(&self.stores[0]);
                let mut ancestors = production.ancestors.clone();
                ancestors.extend(has_saved(production.name).then_some(production.name));
                let store = clone_of(&production.store, &name.to_string()).await;
                self.stores.push(Member { name, store, ancestors });
                self.continue_after(format!("copy to {name}"), depth).await;
                self.stores.pop();
            }
        }
    }

    fn member(&self, name: char) -> Option<&Member> {
        self.stores.iter().find(|member| member.name == name)
    }

    fn running(&self) -> Vec<Member> {
        self.stores.iter().filter(|it| it.name != 's' || self.member('t').is_none()).cloned().collect()
    }

    fn now(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + INTERVAL * self.snapshots.len() as u32
    }

    fn recent(&self) -> String {
        letters(&self.snapshots[self.snapshots.len().saturating_sub(4)..])
    }

    async fn continue_after(&mut self, step: String, depth: usize) {
        self.steps.push(step);
        Box::pin(self.search(depth)).await;
        self.steps.pop();
    }

    async fn save(&mut self, name: char, source: &Store) {
        let last = self.snapshots.last().and_then(|last| last.origin.as_ref());
        let origin = Some(Origin::advance(source, |_| last).await.unwrap());
        let (id, started) = (self.snapshots.len().to_string(), self.now());
        let new = UnfinishedSnapshot { id, source: name.to_string(), started, base: None, origin };
        self.snapshots.push(new.to_snapshot());
    }

    async fn check(&self) {
        let now = self.now();
        let repository = self.stores[0].store.clone().with_environment(with_wall_time(move || now));
        let histories = Histories::read(&repository, self.snapshots.clone()).await.unwrap();
        let parts = Vec::from_iter(histories.parts().iter().map(|it| letters(it)));
        let state = format!("{:?} has {parts:?}", self.steps);
        self.check_parts(&histories, &state);
        for member in self.running() {
            let state = format!("{} in {state}", member.name);
            if letters(&self.snapshots).contains(member.name) {
                self.check_restore(&histories, &member, &state).await;
            }
            if Identity::is_clone(&member.store).await.unwrap() {
                self.check_prune(&histories, &member, &state).await;
            }
        }
    }

    /// Checks the parts, and the choice of a third store.
    fn check_parts(&self, histories: &Histories, state: &str) {
        let (all, parts) =
            (letters(&self.snapshots), Vec::from_iter(histories.parts().iter().map(|it| letters(it))));
        let is_around = |one: char, other: char| {
            all.find(one).zip(all.rfind(one)).is_some_and(|(first, last)| all[first..last].contains(other))
        };
        let mut has_turns = false;
        for (one, other) in [('o', 'm'), ('o', 's'), ('o', 't'), ('m', 's'), ('m', 't')] {
            if is_around(one, other) || is_around(other, one) {
                has_turns = true;
                assert!(!parts.iter().any(|part| part.contains(one) && part.contains(other)), "{state}");
            }
        }
        assert_eq!(parts.len() > 1, has_turns, "{state}");
        let is_usable = |part: &[Snapshot]| {
            let newest = part.last().unwrap();
            !newest.is_of_a_copy() && self.snapshots.iter().rev().take(2).any(|it| it == newest)
        };
        match histories.current_parts()[..] {
            [part] => assert!(!has_turns || is_usable(part), "{state}"),
            // Two stores can both claim to be the original.
            _ => assert!(histories.parts().iter().filter(|part| is_usable(part)).count() != 1, "{state}"),
        }
        let parent = self.member(all.chars().next_back().unwrap()).unwrap().ancestors.chars().next_back();
        let expected = parent.map(|parent| &self.snapshots[all.rfind(parent).unwrap()]);
        assert_eq!(histories.newest_of_parent(self.snapshots.last().unwrap()), expected, "{state}");
    }

    async fn check_restore(&self, histories: &Histories, member: &Member, state: &str) {
        let Member { name, store, ancestors } = member;
        let (all, own) = (letters(&self.snapshots), histories.of_store(store).await.unwrap().unwrap());
        assert_eq!(letters(&own.part).matches(*name).count(), all.matches(*name).count(), "{state}");
        if !self.recent().contains(*name) {
            assert_eq!(Some(&own.part[..]), histories.part_of(store).await.unwrap(), "{state}");
            return assert!(!own.may_have_moved, "{state}");
        }
        assert!(letters(&own.part).ends_with(*name), "{state}");
        let is_clone = |other: char| self.member(other).unwrap().ancestors.contains(*name);
        let (before, after) = all.rsplit_once(*name).unwrap();
        assert_eq!(letters(&own.of_clones), String::from_iter(after.matches(is_clone)), "{state}");
        if own.of_clones.len() < 2 || before.contains(is_clone) {
            assert!(!own.may_have_moved, "{state}");
        } else if before.trim_end_matches(*name).chars().all(|it| ancestors.contains(it)) {
            assert!(own.may_have_moved && own.to_check().last() == own.of_clones.last(), "{state}");
        }
    }

    async fn check_prune(&self, histories: &Histories, member: &Member, state: &str) {
        let (all, name) = (letters(&self.snapshots), member.name.to_string());
        let spared = find_spared(histories, &member.store, &name, self.now()).await.unwrap();
        let live = self.recent().replace(&name, "");
        for (snapshot, owner) in self.snapshots.iter().zip(all.chars()) {
            let is_spared = spared.contains(&snapshot.id);
            let is_ancestor = live.chars().any(|it| self.member(it).unwrap().ancestors.contains(owner));
            let parents = &self.member(owner).unwrap().ancestors;
            if owner == member.name {
                assert!(!is_spared, "{state}");
            } else if live.contains(owner) || is_ancestor {
                assert!(is_spared, "{owner} through {state}");
            } else if owner == 's' && member.name == 't' && *parents == member.ancestors {
                assert!(!is_spared, "{owner} through {state}");
            }
        }
    }
}

#[tokio::test]
async fn all_orders_of_eight_steps_follow_the_rule() {
    let original = store("o");
    Identity::record(&original).await.unwrap();
    let stores = vec![Member { name: 'o', store: original.clone(), ancestors: String::new() }];
    let mut world = World { stores, snapshots: Vec::new(), steps: Vec::new() };
    world.save('o', &original).await;
    world.search(8).await;
}
