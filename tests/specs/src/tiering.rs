//! A model of one key in a tiered store, which `stateright` explores completely.
//!
//! Callers write, two processes move the value, and one deletes values from the cold store. Each of
//! them can be paused between any two calls. Some calls are retried or arrive late.

use std::collections::BTreeMap;

use stateright::{Checker, Model, Property};

/// A version of the hot store. The content of a value is the version with which it was written.
type Version = u8;

/// A known mistake in the algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutation {
    None,
    /// All versions of a key have the same name in the cold store.
    OneNameForAllVersions,
    /// A stub replaces whatever is in the hot store.
    UnconditionalStub,
    /// A conflict is returned without a look whether the value was moved.
    NoLookAfterConflict,
    /// A mover whose stub conflicts deletes the value that it stored.
    LoserDeletes,
    /// The sweep deletes all values that have no stub.
    SweepWithoutStub,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Hot {
    Absent,
    Value(Version),
    /// The version of the stub, and the one of the value.
    Stub(Version, Version),
}

impl Hot {
    /// Returns the version of the value or of its stub that a condition is compared with.
    fn stored(self) -> Option<Version> {
        match self {
            Self::Absent => None,
            Self::Value(version) | Self::Stub(version, _) => Some(version),
        }
    }

    /// Returns the version that callers see.
    fn visible(self) -> Option<Version> {
        match self {
            Self::Absent => None,
            Self::Value(version) | Self::Stub(_, version) => Some(version),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Mover {
    Idle,
    Read(Version),
    Stored(Version),
    Conflicted(Version),
}

/// A caller that replaces a value with a certain version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Caller {
    Idle,
    First(Version),
    Look(Version),
    /// The version that callers see, and the one of the stub.
    Second(Version, Version),
}

/// A call to one of the stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Call {
    StoreCold(Version),
    Stub(Version),
    DeleteCold(Version),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    hot: Hot,
    /// The content of each name in the cold store.
    cold: BTreeMap<Version, Version>,
    last_version: Version,
    /// What the last write of a caller left.
    expected: Option<Version>,
    movers: [Mover; 2],
    /// The name that the sweep has decided to delete.
    sweeping: Option<Version>,
    caller: Caller,
    /// Whether another write was applied during the call of the caller.
    was_overtaken: bool,
    late: Vec<Call>,
    writes: u8,
    repeats: u8,
    false_conflict: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Action {
    Put,
    Delete,
    Replace,
    ContinueReplace,
    Move(usize),
    /// Continues a move, but its call arrives late, or a second time.
    MoveLate(usize),
    DecideSweep(Version),
    Sweep,
    SweepLate,
    Deliver(usize),
}

struct TieredModel {
    mutation: Mutation,
    writes: u8,
    repeats: u8,
}

impl TieredModel {
    /// Returns the name of a value in the cold store.
    fn name(&self, version: Version) -> Version {
        if self.mutation == Mutation::OneNameForAllVersions { 0 } else { version }
    }

    /// Applies a call. Returns `false` if it conflicts.
    fn apply(&self, state: &mut State, call: Call) -> bool {
        match call {
            Call::StoreCold(version) => _ = state.cold.insert(self.name(version), version),
            Call::DeleteCold(name) => _ = state.cold.remove(&name),
            Call::Stub(version) => {
                let is_unconditional = self.mutation == Mutation::UnconditionalStub;
                if state.hot.stored() != Some(version) && !is_unconditional {
                    return false;
                }
                state.last_version += 1;
                state.hot = Hot::Stub(state.last_version, version);
            }
        }
        true
    }

    /// Writes a new value, or deletes it.
    fn write(&self, state: &mut State, is_put: bool) {
        state.last_version += 1;
        state.hot = if is_put { Hot::Value(state.last_version) } else { Hot::Absent };
        state.expected = state.hot.visible();
        state.was_overtaken = true;
    }

    fn continue_replace(&self, state: &mut State) {
        let (visible, stored) = match state.caller {
            Caller::Idle => return,
            Caller::First(version) => (version, version),
            Caller::Second(visible, stored) => (visible, stored),
            Caller::Look(version) => {
                state.caller = match state.hot {
                    Hot::Stub(stored, visible) if visible == version => Caller::Second(version, stored),
                    _ => self.end_with_conflict(state),
                };
                return;
            }
        };
        if state.hot.stored() == Some(stored) {
            self.write(state, true);
            state.caller = Caller::Idle;
        } else if matches!(state.caller, Caller::First(_)) && self.mutation != Mutation::NoLookAfterConflict {
            state.caller = Caller::Look(visible);
        } else {
            state.caller = self.end_with_conflict(state);
        }
    }

    /// A conflict is only correct if another writer changed the value.
    fn end_with_conflict(&self, state: &mut State) -> Caller {
        state.false_conflict |= !state.was_overtaken;
        Caller::Idle
    }

    fn continue_move(&self, state: &mut State, index: usize, is_late: bool) -> Option<()> {
        let call = match state.movers[index] {
            Mover::Idle => {
                let Hot::Value(version) = state.hot else { return None };
                state.movers[index] = Mover::Read(version);
                return (!is_late).then_some(());
            }
            Mover::Read(version) => Call::StoreCold(version),
            Mover::Stored(version) => Call::Stub(version),
            Mover::Conflicted(version) => Call::DeleteCold(self.name(version)),
        };
        if is_late {
            state.repeats = state.repeats.checked_sub(1)?;
            state.late.push(call);
        }
        state.movers[index] = match call {
            // This call is sent twice, and one of them is late.
            Call::StoreCold(version) => {
                self.apply(state, call);
                Mover::Stored(version)
            }
            // The process stops, and its last call arrives late.
            _ if is_late => Mover::Idle,
            Call::Stub(version) => match self.apply(state, call) {
                false if self.mutation == Mutation::LoserDeletes => Mover::Conflicted(version),
                _ => Mover::Idle,
            },
            Call::DeleteCold(_) => {
                self.apply(state, call);
                Mover::Idle
            }
        };
        Some(())
    }

    /// Returns whether the sweep must keep the value with this name.
    fn is_needed(&self, state: &State, name: Version) -> bool {
        match state.hot {
            Hot::Absent => false,
            Hot::Value(version) => self.mutation != Mutation::SweepWithoutStub && self.name(version) == name,
            Hot::Stub(_, version) => self.name(version) == name,
        }
    }
}

impl Model for TieredModel {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            hot: Hot::Value(1),
            cold: BTreeMap::new(),
            last_version: 1,
            expected: Some(1),
            movers: [Mover::Idle; 2],
            sweeping: None,
            caller: Caller::Idle,
            was_overtaken: false,
            late: Vec::new(),
            writes: self.writes,
            repeats: self.repeats,
            false_conflict: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        if state.writes > 0 {
            actions.extend([Action::Put, Action::Delete, Action::Replace]);
        }
        actions.extend([Action::ContinueReplace, Action::Sweep, Action::SweepLate]);
        actions.extend([Action::Move(0), Action::Move(1), Action::MoveLate(0)]);
        actions.extend(state.cold.keys().map(|name| Action::DecideSweep(*name)));
        actions.extend((0..state.late.len()).map(Action::Deliver));
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::Put | Action::Delete => {
                state.writes -= 1;
                self.write(&mut state, action == Action::Put);
            }
            Action::Replace => {
                if state.caller != Caller::Idle {
                    return None;
                }
                state.writes -= 1;
                state.caller = Caller::First(state.hot.visible()?);
                state.was_overtaken = false;
            }
            Action::ContinueReplace => self.continue_replace(&mut state),
            Action::Move(index) => self.continue_move(&mut state, index, false)?,
            Action::MoveLate(index) => self.continue_move(&mut state, index, true)?,
            Action::DecideSweep(name) => {
                if state.sweeping.is_some() || self.is_needed(&state, name) {
                    return None;
                }
                state.sweeping = Some(name);
            }
            Action::Sweep => _ = self.apply(&mut state, Call::DeleteCold(last.sweeping?)),
            Action::SweepLate => {
                state.repeats = state.repeats.checked_sub(1)?;
                state.late.push(Call::DeleteCold(last.sweeping?));
            }
            Action::Deliver(index) => {
                let call = state.late.remove(index);
                self.apply(&mut state, call);
            }
        }
        if matches!(action, Action::Sweep | Action::SweepLate) {
            state.sweeping = None;
        }
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("callers read the last write", |model: &Self, state: &State| match state.hot {
                Hot::Stub(_, version) => {
                    state.cold.get(&model.name(version)) == Some(&version) && state.expected == Some(version)
                }
                hot => state.expected == hot.visible(),
            }),
            Property::always("a conflict has a cause", |_, state: &State| !state.false_conflict),
        ]
    }
}

/// Explores all states. Returns the violated property.
fn explore(mutation: Mutation) -> Option<&'static str> {
    let model = TieredModel { mutation, writes: 2, repeats: 1 };
    let result = model.checker().threads(2).spawn_bfs().join();
    result.discoveries().into_keys().next()
}

#[test]
fn model_without_mutation_loses_no_value() {
    assert_eq!(explore(Mutation::None), None);
}

#[test]
fn model_detects_each_mutation() {
    for mutation in [
        Mutation::OneNameForAllVersions,
        Mutation::UnconditionalStub,
        Mutation::NoLookAfterConflict,
        Mutation::LoserDeletes,
        Mutation::SweepWithoutStub,
    ] {
        assert!(explore(mutation).is_some(), "{mutation:?}");
    }
}
