//! A model of one key whose primary can be replaced by an old copy that no generation reveals.
//!
//! If the replica has had the last acknowledged value, a store must still have it or keep it.

use stateright::{Checker, Model, Property};

/// The number of an acknowledged write, starting at 1.
type Write = u8;

const MAX_WRITES: Write = 3;

/// A known mistake in the choice of the evidence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutation {
    None,
    /// A key that the primary lacks is deleted without keeping it.
    AbsenceIsProof,
    /// A value with a later time replaces the replica without keeping it.
    LaterTimeIsProof,
    /// A write of this process stays a proof during an outage of the replica.
    ProofOutlastsFailure,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Value {
    write: Write,
    time: u8,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    primary: Option<Value>,
    /// The state of the primary in a backup, if one was made.
    backup: Option<Option<Value>>,
    replica: Option<Value>,
    trashed: Vec<Write>,
    last_write: Write,
    /// Whether the last write has stored a value, and that value has reached the replica.
    is_protected: bool,
    /// Whether a process has written the key, and has not tried to copy it yet.
    is_untried: bool,
    /// Whether that process has a proof that the primary is newer.
    has_proof: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Action {
    Put,
    Delete,
    /// The process that has written the key copies it.
    Copy,
    FailToCopy,
    RunSync,
    Backup,
    /// The primary is replaced by the backup. `cp -r` gives the value a new time.
    Rollback {
        has_new_time: bool,
    },
}

struct RollbackModel(Mutation);

impl RollbackModel {
    fn copy(&self, state: &mut State, has_proof: bool) {
        if let Some(replaced) = state.replica {
            let is_superseded = match state.primary {
                Some(primary) if primary.write == replaced.write => true,
                Some(primary) => {
                    primary.time >= replaced.time && (has_proof || self.0 == Mutation::LaterTimeIsProof)
                }
                None => has_proof || self.0 == Mutation::AbsenceIsProof,
            };
            if !is_superseded && !state.trashed.contains(&replaced.write) {
                state.trashed.push(replaced.write);
            }
        }
        state.replica = state.primary;
        state.is_protected |= state.replica.is_some_and(|replica| replica.write == state.last_write);
    }
}

impl Model for RollbackModel {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        if state.last_write < MAX_WRITES {
            actions.extend([Action::Put, Action::Delete]);
        }
        actions.extend([Action::Copy, Action::FailToCopy, Action::RunSync, Action::Backup]);
        // The first attempt to copy follows a write immediately.
        if !state.is_untried {
            actions.extend([false, true].map(|has_new_time| Action::Rollback { has_new_time }));
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::Put | Action::Delete => {
                state.last_write += 1;
                let value = Value { write: state.last_write, time: state.last_write };
                state.primary = (action == Action::Put).then_some(value);
                (state.is_protected, state.is_untried, state.has_proof) = (false, true, true);
            }
            Action::Copy => {
                self.copy(&mut state, last.has_proof);
                (state.is_untried, state.has_proof) = (false, false);
            }
            Action::FailToCopy => {
                state.is_untried = false;
                state.has_proof &= self.0 == Mutation::ProofOutlastsFailure;
            }
            Action::RunSync => self.copy(&mut state, false),
            Action::Backup => state.backup = Some(state.primary),
            Action::Rollback { has_new_time } => {
                let time = |value: Value| if has_new_time { last.last_write } else { value.time };
                state.primary = last.backup?.map(|value| Value { time: time(value), ..value });
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("the last value can be recovered", |_, state: &State| {
            let has_it = |value: Option<Value>| value.is_some_and(|value| value.write == state.last_write);
            !state.is_protected
                || has_it(state.primary)
                || has_it(state.replica)
                || state.trashed.contains(&state.last_write)
        })]
    }
}

fn loses_a_value(mutation: Mutation) -> bool {
    !RollbackModel(mutation).checker().spawn_bfs().join().discoveries().is_empty()
}

#[test]
fn model_without_mutation_loses_no_value() {
    assert!(!loses_a_value(Mutation::None));
}

#[test]
fn model_detects_each_mutation() {
    for mutation in [Mutation::AbsenceIsProof, Mutation::LaterTimeIsProof, Mutation::ProofOutlastsFailure] {
        assert!(loses_a_value(mutation), "{mutation:?}");
    }
}
