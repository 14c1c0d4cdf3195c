//! A model of one key whose partition moves, which `stateright` explores completely.
//!
//! At any moment, a process can be in the current phase or in the one before. A copy can be late.

use stateright::{Checker, Model, Property};

/// The content of a value. Each write has a new one.
type Content = u8;
type Phase = u8;

const SOURCE: Phase = 0;
const CLOSING: Phase = 1;
const COPYING: Phase = 2;
const COPIED: Phase = 3;
/// As `COPIED`, but no process reads the source any more.
const CLEANING: Phase = 4;
const ENDING: Phase = 5;
/// As `ENDING`, but no process leaves tombstones any more.
const SWEEPING: Phase = 6;

/// A known mistake in the algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutation {
    None,
    /// Processes in the first phase do not look into the new store.
    ClosingReadsSource,
    /// Writes do not wait in the first phase.
    NoPause,
    /// A copy also replaces a newer value in the new store.
    UnconditionalCopy,
    /// Deletes leave no tombstones after all values are copied.
    NoTombstone,
    /// The source is emptied while processes still read it.
    EarlyClean,
    /// The tombstones are deleted while a copy can still be late.
    NoWait,
    /// The source is emptied because of the table alone.
    CleanWithoutEvidence,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum New {
    Absent,
    Tombstone,
    Value(Content),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    phase: Phase,
    source: Option<Content>,
    new: New,
    /// What the last write left.
    expected: Option<Content>,
    /// Values that processes have read from the source, but not copied yet.
    copies: [Option<Content>; 2],
    writes: u8,
    /// The new store was replaced by a copy from before the move, and lacks the value of the
    /// source.
    has_lost_copy: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Action {
    Put(Phase),
    Delete(Phase),
    ReadForCopy(usize),
    Copy(usize),
    LoseCopy,
    Clean,
    Sweep,
    Advance,
}

struct MoveModel(Mutation);

impl MoveModel {
    fn read(&self, state: &State, phase: Phase) -> Option<Content> {
        let is_in_source = phase == SOURCE || phase == CLOSING && self.0 == Mutation::ClosingReadsSource;
        match state.new {
            _ if is_in_source => state.source,
            New::Value(content) => Some(content),
            New::Absent if phase <= COPYING => state.source,
            New::Absent | New::Tombstone => None,
        }
    }

    /// Applies a write of a process in `phase`. Returns `None` if it must wait.
    fn write(&self, state: &mut State, phase: Phase, value: Option<Content>) -> Option<()> {
        state.writes = state.writes.checked_sub(1)?;
        state.expected = value;
        match (phase, value) {
            (SOURCE, value) => state.source = value,
            (CLOSING, _) if self.0 != Mutation::NoPause => return None,
            (_, Some(content)) => state.new = New::Value(content),
            // Processes of earlier releases leave no tombstone in this case.
            (CLOSING | COPYING, None) if state.source.is_none() => state.new = New::Absent,
            (COPIED | CLEANING, None) if self.0 == Mutation::NoTombstone => state.new = New::Absent,
            (ENDING.., None) => state.new = New::Absent,
            (_, None) => state.new = New::Tombstone,
        }
        Some(())
    }

    fn can_advance(&self, state: &State) -> bool {
        match state.phase {
            COPYING => state.source.is_none() || state.new != New::Absent,
            // No call is late for longer than the time between these phases.
            CLEANING => state.source.is_none() && (state.copies == [None; 2] || self.0 == Mutation::NoWait),
            phase => phase < SWEEPING,
        }
    }
}

impl Model for MoveModel {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let state = |source| State {
            phase: SOURCE,
            source,
            new: New::Absent,
            expected: source,
            copies: [None; 2],
            writes: 4,
            has_lost_copy: false,
        };
        vec![state(None), state(Some(0))]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for phase in state.phase.saturating_sub(1)..=state.phase {
            actions.extend([Action::Put(phase), Action::Delete(phase)]);
        }
        actions.extend([0, 1].map(Action::ReadForCopy));
        actions.extend([0, 1].map(Action::Copy));
        actions.extend([Action::LoseCopy, Action::Clean, Action::Sweep, Action::Advance]);
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::Put(phase) => self.write(&mut state, phase, Some(last.writes))?,
            Action::Delete(phase) => self.write(&mut state, phase, None)?,
            Action::ReadForCopy(copier) if state.phase == COPYING => state.copies[copier] = state.source,
            Action::Copy(copier) => {
                let content = state.copies[copier].take()?;
                if state.new == New::Absent || self.0 == Mutation::UnconditionalCopy {
                    state.new = New::Value(content);
                }
            }
            Action::LoseCopy
                if state.phase == CLEANING && state.source.map(New::Value) == Some(state.new) =>
            {
                (state.new, state.has_lost_copy) = (New::Absent, true);
            }
            Action::Clean if state.phase == CLEANING => {
                if let (Some(content), New::Absent) = (state.source.take(), state.new)
                    && self.0 != Mutation::CleanWithoutEvidence
                {
                    state.new = New::Value(content);
                }
                state.has_lost_copy = false;
            }
            Action::Clean if state.phase == COPIED && self.0 == Mutation::EarlyClean => state.source = None,
            Action::Sweep if state.phase == SWEEPING && state.new == New::Tombstone => {
                state.new = New::Absent
            }
            Action::Advance if self.can_advance(last) => state.phase += 1,
            _ => return None,
        }
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("all processes read the last write", |model: &Self, state: &State| {
            let phases = state.phase.saturating_sub(1)..=state.phase;
            state.has_lost_copy || phases.into_iter().all(|phase| model.read(state, phase) == state.expected)
        })]
    }
}

/// Explores all states. Returns the violated property.
fn explore(mutation: Mutation) -> Option<&'static str> {
    let result = MoveModel(mutation).checker().threads(2).spawn_bfs().join();
    result.discoveries().into_keys().next()
}

#[test]
fn model_without_mutation_loses_no_write() {
    assert_eq!(explore(Mutation::None), None);
}

#[test]
fn model_detects_each_mutation() {
    for mutation in [
        Mutation::ClosingReadsSource,
        Mutation::NoPause,
        Mutation::UnconditionalCopy,
        Mutation::NoTombstone,
        Mutation::EarlyClean,
        Mutation::NoWait,
        Mutation::CleanWithoutEvidence,
    ] {
        assert!(explore(mutation).is_some(), "{mutation:?}");
    }
}
