//! The place of a lock's state: a record of its own, or an entry in a record of a table.
//!
//! The *id* of a plain lock is its name. That of a lock in a table is `.tables/TABLE/NAME`.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use leasehold_core::{Error, Key, Result};

use super::{
    session_checks::sessions,
    state::{Claim, LockState, TABLES},
    table::{TableState, record_of},
};
use crate::{
    cas_record::{CasRecord, ChangeOptions, Changes, Transition},
    lease::PREFIX,
    node::check_name,
};

/// Returns the id of the lock `name`, or `InvalidInput`.
pub(super) fn lock_id(table: Option<&str>, name: &str) -> Result<String> {
    check_name("a lock", name)?;
    match table {
        Some(table) => Ok(format!("{}{name}", table_folder(table)?)),
        None if name.starts_with('.') => Err(Error::invalid_input(format!(
            "{name:?} is not a lock: names that begin with a dot are reserved"
        ))),
        None => Ok(name.to_owned()),
    }
}

/// Returns the start of the ids in `table`, and of the names of its records.
pub(super) fn table_folder(table: &str) -> Result<String> {
    check_name("a table of locks", table)?;
    match table.contains('/') {
        true => {
            Err(Error::invalid_input(format!("{table:?} is not a table of locks; use a name without \"/\"")))
        }
        false => Ok(format!("{TABLES}{table}/")),
    }
}

/// Returns the table and the name in the id of a lock, or in the name of a table's record.
pub(super) fn split_id(id: &str) -> (Option<&str>, &str) {
    let in_table = id.strip_prefix(TABLES).and_then(|rest| rest.split_once('/'));
    in_table.map_or((None, id), |(table, name)| (Some(table), name))
}

/// Returns the key of the record that has the lock `id`, which can come from another process.
pub(super) fn record_key(id: &str) -> Result<Key> {
    let (table, name) = split_id(id);
    lock_id(table, name)?;
    Key::new(match table {
        Some(table) => format!("{PREFIX}/{TABLES}{table}/{}", record_of(name)),
        None => format!("{PREFIX}/{name}"),
    })
}

/// The stored state of one lock. The changes of all its users in a process share their puts.
#[derive(Clone)]
pub(super) enum LockRecord {
    Plain(CasRecord<LockState>),
    InTable(CasRecord<TableState>, Arc<str>),
}

impl LockRecord {
    pub(super) fn key(&self) -> &Key {
        match self {
            Self::Plain(record) => record.key(),
            Self::InTable(record, _) => record.key(),
        }
    }

    pub(super) fn is_in_table(&self) -> bool {
        matches!(self, Self::InTable(..))
    }

    /// Returns the other sessions that this process has last seen in the record of a table.
    pub(super) fn known_sessions(&self, own: &Claim) -> BTreeSet<String> {
        let Self::InTable(record, _) = self else { return BTreeSet::new() };
        let known = record.known();
        sessions(known.iter().flat_map(|it| it.locks.values()).flat_map(LockState::claims), Some(own))
    }

    /// Reads the state. It is the default if a plain lock was never used, or a table lacks the
    /// name.
    pub(super) async fn read(&self) -> Result<LockState> {
        match self {
            Self::Plain(record) => record.read().await,
            Self::InTable(record, name) => Ok(record.read().await?.locks.remove(&**name).unwrap_or_default()),
        }
    }

    /// Reads like [`CasRecord::prefetch`].
    pub(super) async fn prefetch(&self) -> Result<LockState> {
        match self {
            Self::Plain(record) => record.prefetch().await,
            Self::InTable(record, name) => Ok(record.prefetch().await?.get(name)),
        }
    }

    /// Applies `transition`; see [`CasRecord::change_together`].
    pub(super) async fn change<R: Send + 'static>(
        &self,
        transition: impl FnMut(&mut LockState) -> Result<Transition<R>> + Send + 'static,
    ) -> Result<R> {
        self.change_with(Vec::new(), ChangeOptions::default(), transition).await
    }

    /// Works like [`change`](Self::change) for a request, which knows that these sessions have
    /// `ended`. After `deadline`, it stops competing with other writers.
    pub(super) async fn claim<R: Send + 'static>(
        &self,
        ended: Vec<String>,
        deadline: Option<Duration>,
        is_read: bool,
        transition: impl FnMut(&mut LockState) -> Result<Transition<R>> + Send + 'static,
    ) -> Result<R> {
        let options = ChangeOptions { reads_first: self.is_in_table() && !is_read, deadline };
        self.change_with(ended, options, transition).await
    }

    async fn change_with<R: Send + 'static>(
        &self,
        ended: Vec<String>,
        options: ChangeOptions,
        mut transition: impl FnMut(&mut LockState) -> Result<Transition<R>> + Send + 'static,
    ) -> Result<R> {
        match self.clone() {
            Self::Plain(record) => {
                let change = move |state: &mut LockState| {
                    let has_evicted = state.claims().any(|claim| ended.contains(&claim.session));
                    ended.iter().for_each(|session| state.evict(session));
                    Ok(transition(state)?.or_write(has_evicted))
                };
                record.change_together(options, change).await
            }
            Self::InTable(record, name) => {
                let change = move |table: &mut TableState| {
                    let has_evicted = table.evict(&ended);
                    Ok(table.change(&name, &mut transition)?.or_write(has_evicted))
                };
                record.change_together(options, change).await
            }
        }
    }

    /// Passes the state that this process has last read or written to `read`, if it has the lock.
    pub(super) fn with_known<R>(&self, read: impl FnOnce(&LockState) -> R) -> Option<R> {
        match self {
            Self::Plain(record) => record.known().map(|state| read(&state)),
            Self::InTable(record, name) => record.known()?.locks.get(&**name).map(read),
        }
    }

    pub(super) fn changes(&self) -> Changes {
        match self {
            Self::Plain(record) => record.changes(),
            Self::InTable(record, _) => record.changes(),
        }
    }

    pub(super) fn with_context(&self, error: Error) -> Error {
        match self {
            Self::Plain(record) => record.with_context(error),
            Self::InTable(record, _) => record.with_context(error),
        }
    }
}
