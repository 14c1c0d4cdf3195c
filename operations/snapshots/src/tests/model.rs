//! A model of processes that create and delete snapshots at the same time. It uses the real
//! decisions of the catalog, and explores every order of the steps.
//!
//! An operator can also put an old copy of the catalog in its place, while no prune is running.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::SystemTime,
};

use stateright::{Checker, Model, Property};

use crate::{UnfinishedSnapshot, catalog::Catalog};

/// The number of snapshots that are created.
const SNAPSHOTS: usize = 3;

/// A data object: the snapshot that created it, and its number.
type Object = (usize, u8);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Creation {
    New,
    /// The snapshot is in the catalog, and its index can refer to the data of its base.
    Started,
    /// The snapshot has stored data of its own.
    Stored,
    Ended,
}

/// A process that deletes unused data. It decides by the catalog that it read at its start.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Sweep {
    catalog: Catalog,
    used: BTreeSet<Object>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    catalog: Catalog,
    data: BTreeSet<Object>,
    /// The data to which the index of each snapshot refers.
    indexes: BTreeMap<usize, BTreeSet<Object>>,
    creations: [Creation; SNAPSHOTS],
    sweeps: Vec<Sweep>,
    prunes: u8,
    /// Deletes that were sent, and are applied later.
    late: BTreeSet<Object>,
    /// The snapshots that were finished, and that no prune was asked to delete.
    promised: BTreeSet<usize>,
    copy: CatalogCopy,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum CatalogCopy {
    Possible,
    Made(Catalog),
    Never,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Action {
    Start(usize),
    /// Refers to an object of the base, because a value has not changed.
    Reuse(usize, Object),
    Store(usize),
    Finish(usize),
    /// Deletes a snapshot, complete or not, and starts a sweep.
    Prune(usize),
    Sweep(usize, Object),
    SweepLate(usize, Object),
    Deliver(Object),
    CopyCatalog,
    /// Ends all sweeps, and replaces the catalog with its copy.
    RollBack,
}

struct SnapshotModel {
    /// The number of times that a process deletes a snapshot and unused data.
    prunes: u8,
    copy: CatalogCopy,
}

fn id(snapshot: usize) -> String {
    snapshot.to_string()
}

fn unfinished(snapshot: usize) -> UnfinishedSnapshot {
    let (source, started) = (String::new(), SystemTime::UNIX_EPOCH);
    UnfinishedSnapshot { id: id(snapshot), source, started, base: None, origin: None }
}

impl State {
    /// Returns the existing data of the snapshot on which `snapshot` builds.
    fn base_data(&self, snapshot: usize) -> Vec<Object> {
        let unfinished = self.catalog.unfinished.iter().find(|unfinished| unfinished.id == id(snapshot));
        let base = unfinished.and_then(|unfinished| unfinished.base.as_ref()?.parse().ok());
        let index = base.and_then(|base: usize| self.indexes.get(&base));
        index.into_iter().flat_map(|index| index.intersection(&self.data)).copied().collect()
    }

    /// Returns the objects that a sweep can delete.
    fn unused(&self, sweep: &Sweep) -> Vec<Object> {
        let removable = sweep.catalog.removable();
        let is_unused = |object: &&Object| removable.contains(&*id(object.0)) && !sweep.used.contains(object);
        self.data.iter().filter(is_unused).copied().collect()
    }
}

impl Model for SnapshotModel {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            catalog: Catalog::default(),
            data: BTreeSet::new(),
            indexes: BTreeMap::new(),
            creations: [Creation::New; SNAPSHOTS],
            sweeps: Vec::new(),
            prunes: self.prunes,
            promised: BTreeSet::new(),
            copy: self.copy.clone(),
            late: BTreeSet::new(),
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for snapshot in 0..SNAPSHOTS {
            match state.creations[snapshot] {
                // All snapshots are alike, so they can start in this order.
                Creation::New if snapshot > 0 && state.creations[snapshot - 1] == Creation::New => {}
                Creation::New => actions.push(Action::Start(snapshot)),
                Creation::Started => {
                    let reuse = |object| Action::Reuse(snapshot, object);
                    actions.extend(state.base_data(snapshot).into_iter().map(reuse));
                    actions.push(Action::Store(snapshot));
                }
                Creation::Stored => actions.push(Action::Finish(snapshot)),
                Creation::Ended => {}
            }
            if state.prunes > 0 && state.indexes.keys().all(|stored| state.catalog.knows(&id(*stored))) {
                actions.push(Action::Prune(snapshot));
            }
        }
        for (index, sweep) in state.sweeps.iter().enumerate() {
            let delete = |object| [Action::Sweep(index, object), Action::SweepLate(index, object)];
            actions.extend(state.unused(sweep).into_iter().flat_map(delete));
        }
        actions.extend(state.late.iter().copied().map(Action::Deliver));
        match state.copy {
            CatalogCopy::Possible => actions.push(Action::CopyCatalog),
            CatalogCopy::Made(_) if state.late.is_empty() => actions.push(Action::RollBack),
            _ => {}
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::Start(snapshot) => {
                state.catalog.start(&unfinished(snapshot), false);
                state.creations[snapshot] = Creation::Started;
            }
            Action::Reuse(snapshot, object) => _ = state.indexes.entry(snapshot).or_default().insert(object),
            Action::Store(snapshot) => {
                state.data.insert((snapshot, 0));
                state.indexes.entry(snapshot).or_default().insert((snapshot, 0));
                state.creations[snapshot] = Creation::Stored;
            }
            Action::Finish(snapshot) => {
                // It fails if the snapshot was deleted.
                let is_finished = state.catalog.finish(&unfinished(snapshot).to_snapshot());
                // A snapshot without its data is stored as incomplete. Only an old catalog may
                // cause that.
                let lacks_data = !state.indexes[&snapshot].is_subset(&state.data);
                if is_finished && !(lacks_data && self.copy == CatalogCopy::Possible) {
                    state.promised.insert(snapshot);
                }
                state.creations[snapshot] = Creation::Ended;
            }
            Action::Prune(snapshot) => {
                state.prunes -= 1;
                state.catalog.delete(&[id(snapshot)]);
                state
                    .promised
                    .retain(|kept| *kept != snapshot || state.catalog.find(&id(snapshot)).is_some());
                let remaining = state.catalog.snapshots.iter().filter_map(|kept| kept.id.parse().ok());
                let used = remaining.flat_map(|kept: usize| state.indexes[&kept].clone()).collect();
                state.sweeps.push(Sweep { catalog: state.catalog.clone(), used });
            }
            Action::Sweep(_, object) => _ = state.data.remove(&object),
            Action::SweepLate(_, object) => _ = state.late.insert(object),
            Action::CopyCatalog => state.copy = CatalogCopy::Made(state.catalog.clone()),
            Action::RollBack => {
                let CatalogCopy::Made(copy) = &last.copy else { return None };
                (state.catalog, state.copy, state.sweeps) = (copy.clone(), CatalogCopy::Never, Vec::new());
            }
            Action::Deliver(object) => {
                state.late.remove(&object);
                state.data.remove(&object);
            }
        }
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("complete snapshots have all their data", |_, state: &State| {
                state.promised.iter().all(|kept| state.indexes[kept].is_subset(&state.data))
            }),
            Property::sometimes("a snapshot uses the data of a deleted one", |_, state: &State| {
                let is_reused =
                    |kept: usize| state.indexes[&kept].iter().any(|(creator, _)| *creator != kept);
                let mut complete = state.catalog.snapshots.iter().filter_map(|kept| kept.id.parse().ok());
                complete.any(is_reused) && !state.catalog.deleted.is_empty()
            }),
        ]
    }
}

#[test]
fn no_order_of_steps_deletes_data_that_is_used() {
    check(SnapshotModel { prunes: 2, copy: CatalogCopy::Never });
}

#[test]
fn no_old_catalog_deletes_data_that_is_used() {
    check(SnapshotModel { prunes: 1, copy: CatalogCopy::Possible });
}

fn check(model: SnapshotModel) {
    let result = model.checker().threads(2).spawn_bfs().join();
    result.assert_properties();
    assert!(result.unique_state_count() > 1_000, "{} states", result.unique_state_count());
}
