//! The stored state of one record of a table of locks, without input or output.

use std::{collections::BTreeMap, time::SystemTime};

use leasehold_core::{Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};

use super::state::LockState;
use crate::{
    Token,
    cas_record::{State, Transition},
};

/// The number of records of a table.
const RECORDS: u32 = 1024;

/// The limit of the claims of all names in one record, which keeps it below the limit of its size.
const MAX_TABLE_CLAIMS: usize = 2048;

/// Returns the name of the record that has the lock `name`. This function never changes.
pub(crate) fn record_of(name: &str) -> String {
    format!("{:03x}", crc32fast::hash(name.as_bytes()) % RECORDS)
}

/// The locks of a table whose names have one hash, and that are held or awaited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct TableState {
    /// The greatest fencing token that any of these names has had.
    pub(crate) token: Token,
    pub(crate) locks: BTreeMap<String, LockState>,
    /// The wall-clock time during a transition.
    #[serde(skip)]
    now: Option<SystemTime>,
}

impl TableState {
    /// Returns the state of one name. A free name continues after the tokens of all others.
    pub(crate) fn get(&self, name: &str) -> LockState {
        let free = || LockState { token: self.token, now: self.now, ..LockState::default() };
        self.locks.get(name).map_or_else(free, Clone::clone)
    }

    pub(crate) fn set(&mut self, name: &str, state: LockState) {
        self.token = self.token.max(state.token);
        match state.holders.is_empty() && state.queue.is_empty() {
            true => self.locks.remove(name),
            false => self.locks.insert(name.to_owned(), state),
        };
    }

    /// Removes the claims of the `ended` sessions from all names. Returns whether there were any.
    pub(crate) fn evict(&mut self, ended: &[String]) -> bool {
        let is_affected = |state: &LockState| state.claims().any(|claim| ended.contains(&claim.session));
        let affected = self.locks.iter().filter(|(_, state)| is_affected(state));
        let affected = Vec::from_iter(affected.map(|(name, state)| (name.clone(), state.clone())));
        let has_evicted = !affected.is_empty();
        for (name, mut state) in affected {
            ended.iter().for_each(|session| state.evict(session));
            self.set(&name, state);
        }
        has_evicted
    }

    /// Applies a transition to the state of one name.
    ///
    /// # Errors
    /// The error of `transition`, and `Throttled` if it adds a claim to a full record.
    pub(crate) fn change<R>(
        &mut self,
        name: &str,
        transition: impl FnOnce(&mut LockState) -> Result<Transition<R>>,
    ) -> Result<Transition<R>> {
        let (mut state, before) = (self.get(name), self.claims());
        let result = transition(&mut state)?;
        if matches!(result, Transition::Write(_)) {
            self.set(name, state);
        }
        if self.claims() > before.max(MAX_TABLE_CLAIMS) {
            let message = format!(
                "the names of this record of the table have {MAX_TABLE_CLAIMS} holders and requests; try again \
                 later, and use a plain lock for a crowded name"
            );
            return Err(Error::new(ErrorKind::Throttled, message));
        }
        Ok(result)
    }

    fn claims(&self) -> usize {
        self.locks.values().map(|state| state.holders.len() + state.queue.len()).sum()
    }
}

impl State for TableState {
    const KIND: &'static str = "lock table";

    fn check(&self) -> Result<(), &'static str> {
        if self.token.get() == u64::MAX || self.locks.values().any(|state| state.token > self.token) {
            return Err("its fencing token is not the greatest one");
        }
        self.locks.values().try_for_each(State::check)
    }

    fn set_time(&mut self, now: Option<SystemTime>) {
        self.now = now;
        self.locks.values_mut().for_each(|state| state.set_time(now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::locks::state::{Claim, QueuePolicy};

    #[test]
    fn table_format_matches_the_sample() {
        let claim =
            Claim { id: "c".into(), owner: "o".into(), node: "n".into(), session: "s".into(), shared: false };
        let (mut table, mut lock) = (TableState::default(), LockState::default());
        lock.enter(&claim, 0, QueuePolicy::Never).unwrap();
        lock.set_waiting("c", ".tables/t/b");
        table.set("a", lock);
        let holder = r#"{"id":"c","owner":"o","node":"n","session":"s","token":1,"waiting_in_table":"t/b"}"#;
        let sample =
            format!(r#"{{"token":1,"locks":{{"a":{{"token":1,"holders":[{holder}],"queue":[]}}}}}}"#);
        crate::cas_record::assert_stored_as(&table, &sample);
        assert_eq!(record_of("123456789"), "126");
    }
}
