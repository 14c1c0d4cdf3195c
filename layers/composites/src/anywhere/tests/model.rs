//! A model of one key in three regions, which `stateright` explores completely.
//!
//! It runs the real [`Record`]. A write and a merge are each one step, because they are conditional
//! writes. A partition or a killed writer is a merge that does not happen. One record can be saved:
//! it arrives late at any region, or replaces that of its own region as an old copy.

use std::collections::BTreeMap;

use leasehold_testkit::effort;
use stateright::{Checker, Model, Property};

use super::world::NAMES;
use crate::anywhere::record::{Content, Dot, Record};

/// A set of writes, with one bit for each.
type Writes = u8;

/// The time on the clock of each write, and whether it is a delete.
type Script = [(u64, bool); 3];

/// A record, with the writes that have happened before it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Replica {
    record: Record,
    past: Writes,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    regions: [Replica; 3],
    /// A record from an earlier time, and its region.
    saved: Option<(usize, Replica)>,
    is_restored: bool,
    /// The region of each write, and the writes that have happened before it.
    writes: Vec<(usize, Writes)>,
    /// The writes that may be gone: replaced by a later write of their region, or by one whose
    /// writer could read them.
    replaced: Writes,
    /// The writes that only the store had which the old copy has replaced.
    destroyed: Writes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Action {
    Write(usize),
    Merge { from: usize, to: usize },
    Save(usize),
    DeliverSaved(usize),
    RestoreSaved,
}

struct AnywhereModel(Script);

/// Returns the write with this dot. The model uses its number as the nonce.
fn write_of(dot: &Dot) -> Writes {
    1 << dot.nonce
}

fn values(record: &Record) -> Writes {
    record.values.keys().fold(0, |all, dot| all | write_of(dot))
}

fn has_one_value_of_each_region(record: &Record) -> bool {
    NAMES.iter().all(|name| record.values.keys().filter(|dot| dot.region == *name).count() <= 1)
}

impl State {
    fn write(&mut self, region: usize, (stamp, is_delete): (u64, bool)) {
        let (number, replica) = (self.writes.len(), &mut self.regions[region]);
        self.replaced |= replica.record.current().map_or(0, |(dot, _)| write_of(dot));
        for (earlier, _) in self.writes.iter().enumerate().filter(|(_, (other, _))| *other == region) {
            self.replaced |= 1 << earlier;
        }
        self.writes.push((region, replica.past));
        let dot = Dot { stamp, region: NAMES[region].to_owned(), nonce: number as u64, detached: false };
        let content = Content { bytes: vec![number as u8].into(), attributes: BTreeMap::new() };
        replica.record = replica.record.write(dot, (!is_delete).then_some(content));
        replica.past |= 1 << number;
    }

    fn receive(&mut self, region: usize, other: &Replica) {
        let replica = &mut self.regions[region];
        replica.record = replica.record.receive(NAMES[region], &other.record);
        replica.past |= other.past;
    }

    /// Replaces a region with its old copy.
    fn restore(&mut self, region: usize, copy: Replica) {
        let before = std::mem::replace(&mut self.regions[region], copy);
        self.destroyed = before.past & !self.regions.iter().fold(0, |all, replica| all | replica.past);
        self.is_restored = true;
    }

    /// Returns the records after a pass.
    fn after_sync(&self) -> [Record; 3] {
        let mut records = self.regions.each_ref().map(|replica| replica.record.clone());
        for _ in 0..2 {
            let joined = records[0].join(&records[1]).join(&records[2]);
            records = [0, 1, 2].map(|region| records[region].receive(NAMES[region], &joined));
        }
        records
    }

    /// Returns the first promise that does not hold after a pass.
    fn violation(&self) -> Option<&'static str> {
        let [record, us, asia] = self.after_sync();
        let current = record.current().map_or(0, |(dot, _)| write_of(dot));
        let surviving =
            self.writes.iter().enumerate().filter(|(number, _)| self.destroyed >> number & 1 == 0);
        let superseded = surviving.fold(0, |all, (_, (_, past))| all | past);
        let all = (1 << self.writes.len()) - 1;
        let most = NAMES.len() + usize::from(self.is_restored);
        let promises = [
            (record == us && record == asia, "the regions converge"),
            (all & !(values(&record) | self.replaced | self.destroyed) == 0, "no write disappears"),
            (current & superseded == 0, "only a concurrent or later write undoes a write or a delete"),
            (self.is_restored || has_one_value_of_each_region(&record), "each region has one value"),
            (record.values.len() <= most && record.seen.len() <= most, "the record is bounded"),
        ];
        promises.into_iter().find(|(holds, _)| !holds).map(|(_, promise)| promise)
    }
}

impl Model for AnywhereModel {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        // The name of eu is between the two others, so it wins one tie and loses one.
        let mut state = State::default();
        state.write(0, self.0[0]);
        let mut empty_copy = state.clone();
        empty_copy.saved = Some((0, Replica::default()));
        vec![state, empty_copy]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for to in 0..NAMES.len() {
            actions.extend((state.writes.len() < self.0.len()).then_some(Action::Write(to)));
            actions
                .extend((0..NAMES.len()).filter(|from| *from != to).map(|from| Action::Merge { from, to }));
            match state.saved {
                Some(_) => actions.push(Action::DeliverSaved(to)),
                // After the last write, a saved record differs from the later ones only by merges.
                None if !state.is_restored && state.writes.len() < self.0.len() => {
                    actions.push(Action::Save(to))
                }
                None => {}
            }
        }
        actions.push(Action::RestoreSaved);
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::Write(region) => state.write(region, self.0[last.writes.len()]),
            Action::Merge { from, to } => state.receive(to, &last.regions[from]),
            Action::Save(region) => state.saved = Some((region, last.regions[region].clone())),
            Action::DeliverSaved(to) => state.receive(to, &last.saved.as_ref()?.1),
            Action::RestoreSaved => {
                let (region, copy) = state.saved.take()?;
                state.restore(region, copy);
            }
        }
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("all promises hold", |_, state: &State| state.violation().is_none())]
    }
}

#[test]
fn model_keeps_all_promises() {
    let clocks_go_back = [(30, false), (20, true), (10, false)];
    let clocks_stand_still = [(10, false), (10, false), (10, true)];
    let one_clock_is_ahead = [(10, false), (30, false), (20, true)];
    let scripts = [clocks_go_back, clocks_stand_still, one_clock_is_ahead];
    for script in effort::first(1, scripts) {
        let result = AnywhereModel(script).checker().spawn_bfs().join();
        if let Some(path) = result.discoveries().into_values().next() {
            let promise = path.last_state().violation();
            panic!("{promise:?} is violated with {script:?} by {:?}", path.into_actions());
        }
        println!("{script:?}: {} states", result.unique_state_count());
    }
}
