//! A model of one key whose hot store an operator replaces with a clone, which `stateright`
//! explores.
//!
//! The model in `tiering.rs` has the races between processes. Here each call is one step.

use std::collections::BTreeMap;

use stateright::{Checker, Model, Property};

/// A version of the key. Later ones are greater.
type Version = u8;

/// A value that another application has in the same cold store.
const FOREIGN: Version = 0;
const MAX_VERSION: Version = 3;
const MAX_GENERATION: u8 = 5;

/// A known mistake in the algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutation {
    None,
    /// The run does not compare the generations.
    NoGate,
    /// Unused values are deleted immediately.
    NoGrace,
    /// A stub without attributes counts as a value.
    DamagedStubIsValue,
    /// The sweep ignores the owner in the name.
    AnyOwner,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Slot {
    Empty,
    Value(Version),
    Stub(Version),
    Damaged(Version),
}

impl Slot {
    fn version(self) -> Option<Version> {
        match self {
            Self::Empty => None,
            Self::Value(version) | Self::Stub(version) | Self::Damaged(version) => Some(version),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Hot {
    slot: Slot,
    generation: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Grace {
    NotStarted,
    Running,
    Ended,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    hot: Hot,
    backup: Option<Hot>,
    cold: BTreeMap<Version, Grace>,
    /// The generation that the cold store has seen.
    generation: u8,
    last_version: Version,
    /// The last write, unless it was lost together with the hot store.
    expected: Option<Version>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Action {
    Put,
    Move,
    Sweep,
    EndGrace,
    BackUp,
    RestoreBackup,
    LoseAttributes,
    Recover,
}

struct MistakesModel(Mutation);

impl MistakesModel {
    fn sweep(&self, state: &mut State) -> Option<()> {
        let is_old = state.hot.generation < state.generation && self.0 != Mutation::NoGate;
        let is_damaged = matches!(state.hot.slot, Slot::Damaged(_));
        if is_old || is_damaged && self.0 != Mutation::DamagedStubIsValue {
            return None;
        }
        if state.hot.generation == state.generation {
            advance(state)?;
        }
        let needed = state.hot.slot.version().filter(|_| !is_damaged);
        state.cold.retain(|version, grace| {
            if Some(*version) == needed || *version == FOREIGN && self.0 != Mutation::AnyOwner {
                *grace = Grace::NotStarted;
                return true;
            }
            let is_due = *grace == Grace::Ended || self.0 == Mutation::NoGrace;
            *grace = Grace::Running;
            !is_due
        });
        Some(())
    }
}

fn advance(state: &mut State) -> Option<()> {
    state.generation = Some(state.generation + 1).filter(|next| *next <= MAX_GENERATION)?;
    state.hot.generation = state.generation;
    Some(())
}

impl Model for MistakesModel {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let hot = Hot { slot: Slot::Empty, generation: 0 };
        let cold = BTreeMap::from([(FOREIGN, Grace::NotStarted)]);
        vec![State { hot, backup: None, cold, generation: 0, last_version: 0, expected: None }]
    }

    fn actions(&self, _: &State, actions: &mut Vec<Action>) {
        use Action::{BackUp, EndGrace, LoseAttributes, Move, Put, Recover, RestoreBackup, Sweep};
        actions.extend([Put, Move, Sweep, EndGrace, BackUp, RestoreBackup, LoseAttributes, Recover]);
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match (action, last.hot.slot) {
            (Action::Put, _) if last.last_version < MAX_VERSION => {
                state.last_version += 1;
                (state.hot.slot, state.expected) =
                    (Slot::Value(state.last_version), Some(state.last_version));
            }
            (Action::Move, Slot::Value(version)) => {
                state.cold.entry(version).or_insert(Grace::NotStarted);
                state.hot.slot = Slot::Stub(version);
            }
            (Action::Sweep, _) => self.sweep(&mut state)?,
            // The limit of the promise: an old copy that the deletion guard accepts must be noticed
            // in time.
            (Action::EndGrace, slot)
                if slot.version() >= last.expected || last.hot.generation < last.generation =>
            {
                state
                    .cold
                    .values_mut()
                    .filter(|grace| **grace == Grace::Running)
                    .for_each(|grace| *grace = Grace::Ended);
            }
            (Action::BackUp, _) => state.backup = Some(last.hot),
            (Action::RestoreBackup, _) => {
                state.hot = state.backup.take()?;
                state.expected = last.expected.filter(|version| last.cold.contains_key(version));
            }
            (Action::LoseAttributes, Slot::Stub(version)) => state.hot.slot = Slot::Damaged(version),
            (Action::Recover, slot) => {
                let latest = last.cold.keys().copied().rfind(|version| *version != FOREIGN)?;
                if Some(latest) > slot.version() || slot == Slot::Damaged(latest) {
                    state.hot.slot = Slot::Stub(latest);
                }
                advance(&mut state)?;
            }
            _ => return None,
        }
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("the last write can be recovered", |_, state: &State| {
                state.expected.is_none_or(|version| {
                    state.hot.slot == Slot::Value(version) || state.cold.contains_key(&version)
                })
            }),
            Property::always("foreign values stay", |_, state: &State| state.cold.contains_key(&FOREIGN)),
        ]
    }
}

/// Explores all states. Returns the violated property.
fn explore(mutation: Mutation) -> Option<&'static str> {
    MistakesModel(mutation).checker().spawn_bfs().join().discoveries().into_keys().next()
}

#[test]
fn model_without_mutation_loses_no_value() {
    assert_eq!(explore(Mutation::None), None);
}

#[test]
fn model_detects_each_mutation() {
    for mutation in [Mutation::NoGate, Mutation::NoGrace, Mutation::DamagedStubIsValue, Mutation::AnyOwner] {
        assert!(explore(mutation).is_some(), "{mutation:?}");
    }
}
