//! A model of one key during a migration, which `stateright` explores completely.
//!
//! Callers write, and two processes copy the value of the old store. Each of them can be paused
//! between any two calls, and calls can arrive late.

use stateright::{Checker, Model, Property};

/// A version of the new store.
type Version = u8;
/// The content of a value. The old store has a value with the content 0.
type Content = u8;

/// A known mistake in the algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutation {
    None,
    /// A copy also replaces a newer value in the new store.
    UnconditionalCopy,
    /// A delete leaves no tombstone.
    NoTombstone,
    /// The migration ends while a call can still be late.
    NoWait,
    /// A copied value is not recognized by its old version.
    NoOldVersion,
    /// An increment keeps the attribute of a copied value.
    IncrementInNewStore,
    /// A copied value is still recognized by its old version after the end.
    OldVersionAfterEnd,
    /// A tombstone is deleted without a condition while callers write.
    UnconditionalSweep,
}

/// What the new store has for the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum New {
    Absent,
    Tombstone(Version),
    Value { version: Version, content: Content, is_copy: bool },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Precondition {
    Absent,
    Matches(Version),
}

/// A conditional put of a caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Caller {
    Idle,
    Look,
    Write(Precondition),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    new: New,
    last_version: Version,
    has_ended: bool,
    /// What the last write of a caller left.
    expected: Option<Content>,
    /// Copiers that have read the value of the old store.
    copiers: [bool; 2],
    late_copies: u8,
    /// The version of the tombstone that the end of the migration is about to delete.
    swept: Option<Version>,
    /// Callers that create the key, and that replace the value of the old store.
    callers: [Caller; 2],
    /// Whether the key existed during the call that creates it.
    existed: bool,
    writes: u8,
    wrong_result: bool,
}

const CREATE: usize = 0;
const REPLACE: usize = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Action {
    Put,
    Delete,
    Increment,
    /// Another program uses only the new store after the end, and keeps all attributes.
    WriteToNewStore,
    Start(usize),
    Continue(usize),
    Copy(usize),
    CopyLate(usize),
    Deliver,
    End,
    Sweep,
}

struct MigrationModel {
    mutation: Mutation,
    writes: u8,
}

impl MigrationModel {
    fn copy(&self, state: &mut State) {
        if state.new == New::Absent || self.mutation == Mutation::UnconditionalCopy {
            state.last_version += 1;
            state.new = New::Value { version: state.last_version, content: 0, is_copy: true };
        }
    }

    /// Applies the write of a caller.
    fn write(&self, state: &mut State, is_put: bool, keeps_attribute: bool) {
        state.last_version += 1;
        let version = state.last_version;
        state.new = match (is_put, self.mutation) {
            (true, _) => New::Value { version, content: version, is_copy: keeps_attribute },
            (false, Mutation::NoTombstone) => New::Absent,
            (false, _) if state.has_ended => New::Absent,
            (false, _) => New::Tombstone(version),
        };
        state.expected = is_put.then_some(version);
        state.existed |= is_put;
    }

    /// Returns the precondition for the new store, or `None` for a conflict.
    fn translate(&self, state: &State, caller: usize) -> Option<Precondition> {
        match (state.new, caller) {
            (New::Absent, CREATE) => state.has_ended.then_some(Precondition::Absent),
            (New::Absent, _) => (!state.has_ended).then_some(Precondition::Absent),
            (New::Tombstone(version), CREATE) => Some(Precondition::Matches(version)),
            (New::Value { version, is_copy: true, .. }, REPLACE)
                if !state.has_ended || self.mutation == Mutation::OldVersionAfterEnd =>
            {
                (self.mutation != Mutation::NoOldVersion).then_some(Precondition::Matches(version))
            }
            _ => None,
        }
    }

    fn continue_call(&self, state: &mut State, caller: usize) -> Option<()> {
        let is_allowed = match caller {
            CREATE => state.expected.is_none(),
            _ => state.expected == Some(0),
        };
        match state.callers[caller] {
            Caller::Idle => return None,
            Caller::Look => match self.translate(state, caller) {
                Some(precondition) => state.callers[caller] = Caller::Write(precondition),
                None => {
                    state.callers[caller] = Caller::Idle;
                    // A conflict needs a reason. The end of the migration is one.
                    let is_wrong = if caller == CREATE { !state.existed } else { is_allowed };
                    state.wrong_result |= is_wrong && (caller == CREATE || !state.has_ended);
                }
            },
            Caller::Write(precondition) => {
                let holds = match (precondition, state.new) {
                    (Precondition::Absent, new) => new == New::Absent,
                    (
                        Precondition::Matches(expected),
                        New::Tombstone(version) | New::Value { version, .. },
                    ) => expected == version,
                    (Precondition::Matches(_), New::Absent) => false,
                };
                state.callers[caller] = if holds { Caller::Idle } else { Caller::Look };
                if holds {
                    state.wrong_result |= !is_allowed;
                    self.write(state, true, false);
                }
            }
        }
        Some(())
    }
}

impl Model for MigrationModel {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            new: New::Absent,
            last_version: 0,
            has_ended: false,
            expected: Some(0),
            copiers: [false; 2],
            late_copies: 0,
            swept: None,
            callers: [Caller::Idle; 2],
            existed: true,
            writes: self.writes,
            wrong_result: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        if state.writes > 0 {
            actions.extend([Action::Put, Action::Delete, Action::Increment, Action::WriteToNewStore]);
            actions.extend([CREATE, REPLACE].map(Action::Start));
        }
        actions.extend([CREATE, REPLACE].map(Action::Continue));
        actions.extend([Action::Copy(0), Action::Copy(1), Action::CopyLate(0)]);
        actions.extend([Action::Deliver, Action::End, Action::Sweep]);
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::Put | Action::Delete | Action::Increment | Action::WriteToNewStore | Action::Start(_) => {
                state.writes -= 1;
            }
            _ => {}
        }
        match action {
            Action::Put => self.write(&mut state, true, false),
            Action::Delete => self.write(&mut state, false, false),
            Action::Increment => {
                let New::Value { is_copy, .. } = state.new else { return None };
                let keeps_attribute = is_copy && self.mutation == Mutation::IncrementInNewStore;
                self.write(&mut state, true, keeps_attribute);
            }
            Action::WriteToNewStore => {
                let New::Value { is_copy, .. } = state.new else { return None };
                if !state.has_ended {
                    return None;
                }
                self.write(&mut state, true, is_copy);
            }
            Action::Start(caller) => {
                if state.callers[caller] != Caller::Idle {
                    return None;
                }
                state.callers[caller] = Caller::Look;
                if caller == CREATE {
                    state.existed = state.expected.is_some();
                }
            }
            Action::Continue(caller) => self.continue_call(&mut state, caller)?,
            Action::Copy(copier) => {
                match state.copiers[copier] {
                    true => self.copy(&mut state),
                    false if state.new != New::Absent || state.has_ended => return None,
                    false => {}
                }
                state.copiers[copier] = !state.copiers[copier];
            }
            // The process stops, and its last call arrives late.
            Action::CopyLate(copier) => {
                if !state.copiers[copier] || state.late_copies > 0 {
                    return None;
                }
                state.copiers[copier] = false;
                state.late_copies = 1;
            }
            Action::Deliver => {
                state.late_copies = state.late_copies.checked_sub(1)?;
                self.copy(&mut state);
            }
            Action::End => {
                // No call is late for longer than the time that `finish` waits.
                let can_call_be_late = state.late_copies > 0
                    || state.copiers != [false; 2]
                    || state.callers.contains(&Caller::Write(Precondition::Absent));
                let must_wait = can_call_be_late && self.mutation != Mutation::NoWait;
                if state.new == New::Absent || must_wait {
                    return None;
                }
                state.has_ended = true;
            }
            Action::Sweep => match (state.swept.take(), state.new) {
                (None, New::Tombstone(version)) if state.has_ended => state.swept = Some(version),
                (None, _) => return None,
                (Some(version), new) => {
                    if new == New::Tombstone(version) || self.mutation == Mutation::UnconditionalSweep {
                        state.new = New::Absent;
                    }
                }
            },
        }
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("callers read the last write", |_, state: &State| {
                let visible = match state.new {
                    New::Value { content, .. } => Some(content),
                    New::Tombstone(_) => None,
                    New::Absent => (!state.has_ended).then_some(0),
                };
                state.expected == visible
            }),
            Property::always("conditions are exact", |_, state: &State| !state.wrong_result),
        ]
    }
}

/// Explores all states. Returns the violated property.
fn explore(mutation: Mutation) -> Option<&'static str> {
    let model = MigrationModel { mutation, writes: 3 };
    let result = model.checker().threads(2).spawn_bfs().join();
    result.discoveries().into_keys().next()
}

#[test]
fn model_without_mutation_loses_no_write() {
    assert_eq!(explore(Mutation::None), None);
}

#[test]
fn model_detects_each_mutation() {
    for mutation in [
        Mutation::UnconditionalCopy,
        Mutation::NoTombstone,
        Mutation::NoWait,
        Mutation::NoOldVersion,
        Mutation::IncrementInNewStore,
        Mutation::OldVersionAfterEnd,
        Mutation::UnconditionalSweep,
    ] {
        assert!(explore(mutation).is_some(), "{mutation:?}");
    }
}
