//! Model of one record of a table: the tested transitions of [`TableState`], for two names.
//!
//! Each transition is one step, because the model of a lock covers lost and late writes.

use std::collections::BTreeMap;

use stateright::{Model, Property};

use super::explore;
use crate::{
    Token,
    cas_record::{State as _, Transition},
    locks::{
        state::{Claim, ClaimStatus, LockState, QueuePolicy},
        table::TableState,
    },
};

/// The name that each client locks, and whether it shares the lock.
const CLIENTS: [(&str, bool); 4] = [("a", false), ("a", true), ("b", false), ("b", false)];

/// The number of requests of each client.
const ROUNDS: u8 = 2;

struct TableModel;

#[derive(Clone, Debug, Default, PartialEq, Hash)]
struct TableModelState {
    table: TableState,
    /// The number of each client's request, and whether it is in the record.
    clients: [(u8, bool); CLIENTS.len()],
    /// The greatest token that each name has granted.
    granted: BTreeMap<&'static str, Token>,
    violation: Option<&'static str>,
}

#[derive(Clone, Debug, PartialEq)]
enum TableAction {
    Request(usize),
    /// Releases the lock, or withdraws the request.
    Leave(usize),
    /// Another writer of the record removes the client, whose session has ended.
    Evict(usize),
}

impl Model for TableModel {
    type State = TableModelState;
    type Action = TableAction;

    fn init_states(&self) -> Vec<TableModelState> {
        vec![TableModelState::default()]
    }

    fn actions(&self, state: &TableModelState, actions: &mut Vec<TableAction>) {
        for (index, (round, has_claim)) in state.clients.into_iter().enumerate() {
            match has_claim {
                true => actions.extend([TableAction::Leave(index), TableAction::Evict(index)]),
                false => actions.extend((round < ROUNDS).then_some(TableAction::Request(index))),
            }
        }
    }

    fn next_state(&self, last: &TableModelState, action: TableAction) -> Option<TableModelState> {
        let (TableAction::Request(index) | TableAction::Leave(index) | TableAction::Evict(index)) = action;
        let (mut next, (name, shared), round) = (last.clone(), CLIENTS[index], last.clients[index].0);
        let id = format!("{index}.{round}");
        next.clients[index] = (round + 1, false);
        match action {
            TableAction::Request(_) => {
                let claim = Claim { owner: id.clone(), node: id.clone(), session: id.clone(), id, shared };
                let enter =
                    |lock: &mut LockState| lock.enter(&claim, 0, QueuePolicy::Always).map(Transition::Write);
                let is_free =
                    (0..CLIENTS.len()).all(|other| CLIENTS[other].0 != name || !last.clients[other].1);
                if let Transition::Write(ClaimStatus::Queued(_)) = next.table.change(name, enter).ok()?
                    && is_free
                {
                    next.violation = Some("a free name was not granted");
                }
                next.clients[index] = (round, true);
            }
            TableAction::Leave(_) => {
                _ = next.table.change(name, |lock| Ok(Transition::Write(lock.leave(&id))))
            }
            TableAction::Evict(_) => _ = next.table.evict(&[id]),
        }
        for name in ["a", "b"] {
            let (before, after) = (last.table.get(name), next.table.get(name));
            for holder in after.holders.iter().filter(|holder| !before.holders.contains(holder)) {
                if next.granted.insert(name, holder.token) >= Some(holder.token) {
                    next.violation = Some("a token has not grown");
                }
            }
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("tokens grow, and names exclude no other", |_, state: &TableModelState| {
                state.violation.is_none() && state.table.check().is_ok()
            }),
            Property::always("exactly the names in use have an entry", |_, state: &TableModelState| {
                let mut used = Vec::from_iter(
                    (0..CLIENTS.len()).filter(|it| state.clients[*it].1).map(|it| CLIENTS[it].0),
                );
                used.dedup();
                state.table.locks.keys().eq(used)
            }),
            Property::sometimes("all requests have ended", |_, state: &TableModelState| {
                state.clients.iter().all(|client| *client == (ROUNDS, false))
            }),
        ]
    }
}

#[test]
fn tokens_of_two_names_in_one_record_grow() {
    explore(TableModel);
}
