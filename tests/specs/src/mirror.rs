//! A model of one key in the primary and in a replica, which `stateright` explores completely.
//!
//! Callers write in the primary. Two processes copy the key after each write, and can be paused
//! between any two calls. Their last call can arrive late, after the process has ended.

use stateright::{Checker, Model, Property};

/// The number of a state of the primary, starting at 1. Each write or delete creates a new one.
type Moment = u8;

/// A known mistake in the algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutation {
    None,
    /// The value in the primary is read before the replica.
    PrimaryFirst,
    /// The replica is written without a condition.
    Unconditional,
    /// Nothing is written if the key exists neither in the primary nor in the replica.
    NoNewTombstone,
    /// The replica is deleted instead of replaced by a tombstone.
    Delete,
    /// A process ends after the first conflict, because another one has copied the key.
    EndAfterConflict,
}

/// The replica: its version in its store, and the state of the primary that it shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Copied {
    version: u8,
    moment: Moment,
    is_tombstone: bool,
}

/// The progress of a process that copies the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Copier {
    Idle,
    /// The number of conflicts so far. After two, another process has copied the key since the
    /// start.
    Start(u8),
    /// The replica that was read.
    CopyRead(u8, Option<Copied>),
    /// The state of the primary that was read.
    PrimaryRead(u8, Moment),
    Write(u8, Write),
}

/// A write to the replica, on the condition that it still has a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Write {
    expected: Option<u8>,
    moment: Moment,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    /// Whether the key exists, for each state of the primary.
    primary: Vec<bool>,
    replica: Option<Copied>,
    last_version: u8,
    copiers: [Copier; 2],
    /// The newest state of the primary that the replica has shown.
    newest: Moment,
    went_back: bool,
    late: Option<Write>,
    can_be_late: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Action {
    Put,
    Delete,
    Copy(usize),
    /// A process ends, and its last call arrives later.
    EndBeforeWrite,
    Deliver,
}

struct MirrorModel {
    mutation: Mutation,
    max_writes: usize,
}

impl State {
    fn now(&self) -> Moment {
        self.primary.len() as Moment
    }

    fn exists(&self, moment: Moment) -> bool {
        self.primary[usize::from(moment) - 1]
    }

    /// Returns the state of the primary that the replica shows. A missing replica shows the start.
    fn shown(&self) -> Moment {
        self.replica.map_or(1, |replica| replica.moment)
    }
}

impl MirrorModel {
    /// Performs a write to the replica. Returns `false` if it conflicts.
    fn write_copy(&self, state: &mut State, write: Write) -> bool {
        let is_unconditional = self.mutation == Mutation::Unconditional;
        if state.replica.map(|replica| replica.version) != write.expected && !is_unconditional {
            return false;
        }
        state.last_version += 1;
        let is_tombstone = !state.exists(write.moment);
        state.replica = (!is_tombstone || self.mutation != Mutation::Delete).then_some(Copied {
            version: state.last_version,
            moment: write.moment,
            is_tombstone,
        });
        // A deleted replica shows the state that it was deleted for.
        state.went_back |= write.moment < state.newest;
        state.newest = state.newest.max(write.moment);
        true
    }

    /// Decides about a replica after both stores were read.
    fn decide(&self, state: &State, conflicts: u8, replica: Option<Copied>, moment: Moment) -> Copier {
        let is_current = match replica {
            Some(replica) if !replica.is_tombstone => replica.moment == moment,
            _ => !state.exists(moment) && self.mutation == Mutation::NoNewTombstone,
        };
        match is_current {
            true => Copier::Idle,
            false => {
                Copier::Write(conflicts, Write { expected: replica.map(|replica| replica.version), moment })
            }
        }
    }

    fn continue_copier(&self, state: &mut State, index: usize) -> Option<()> {
        state.copiers[index] = match state.copiers[index] {
            Copier::Idle => return None,
            Copier::Start(conflicts) if self.mutation == Mutation::PrimaryFirst => {
                Copier::PrimaryRead(conflicts, state.now())
            }
            Copier::Start(conflicts) => Copier::CopyRead(conflicts, state.replica),
            Copier::CopyRead(conflicts, replica) => self.decide(state, conflicts, replica, state.now()),
            Copier::PrimaryRead(conflicts, moment) => self.decide(state, conflicts, state.replica, moment),
            Copier::Write(conflicts, write) => match self.write_copy(state, write) {
                false if conflicts == 0 && self.mutation != Mutation::EndAfterConflict => Copier::Start(1),
                _ => Copier::Idle,
            },
        };
        Some(())
    }
}

impl Model for MirrorModel {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            primary: vec![false],
            replica: None,
            last_version: 0,
            copiers: [Copier::Idle; 2],
            newest: 1,
            went_back: false,
            late: None,
            can_be_late: true,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        // A process copies the key after its own write.
        if state.primary.len() <= self.max_writes && state.copiers.contains(&Copier::Idle) {
            actions.extend([Action::Put, Action::Delete]);
        }
        actions.extend([Action::Copy(0), Action::Copy(1), Action::EndBeforeWrite, Action::Deliver]);
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::Put | Action::Delete => {
                state.primary.push(action == Action::Put);
                let idle = state.copiers.iter_mut().find(|copier| **copier == Copier::Idle)?;
                *idle = Copier::Start(0);
            }
            Action::Copy(index) => self.continue_copier(&mut state, index)?,
            Action::EndBeforeWrite => {
                let Copier::Write(_, write) = state.copiers[0] else { return None };
                if !state.can_be_late {
                    return None;
                }
                state.can_be_late = false;
                state.late = Some(write);
                // Another process continues.
                state.copiers[0] = Copier::Start(0);
            }
            Action::Deliver => _ = self.write_copy(&mut state, last.late?),
        }
        if action == Action::Deliver {
            state.late = None;
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("the copy never goes back", |_, state: &State| !state.went_back),
            Property::always("the copy is current in the end", |_, state: &State| {
                let is_idle = state.copiers == [Copier::Idle; 2];
                !is_idle || state.late.is_some() || {
                    let (shown, now) = (state.shown(), state.now());
                    shown == now || (!state.exists(shown) && !state.exists(now))
                }
            }),
        ]
    }
}

/// Explores all states. Returns the violated property.
fn explore(mutation: Mutation) -> Option<&'static str> {
    let model = MirrorModel { mutation, max_writes: 4 };
    let result = model.checker().threads(2).spawn_bfs().join();
    result.discoveries().into_keys().next()
}

#[test]
fn model_without_mutation_follows_primary() {
    assert_eq!(explore(Mutation::None), None);
}

#[test]
fn model_detects_each_mutation() {
    for mutation in [
        Mutation::PrimaryFirst,
        Mutation::Unconditional,
        Mutation::NoNewTombstone,
        Mutation::Delete,
        Mutation::EndAfterConflict,
    ] {
        assert!(explore(mutation).is_some(), "{mutation:?}");
    }
}
