//! Reads all records of the tables of locks, to show their locks and to remove dead holders.

use std::{collections::BTreeSet, sync::Arc};

use futures_util::{StreamExt, TryStreamExt};
use leasehold_core::{BoxStream, ErrorKind, Key, Result};

use super::{
    inner::LocksInner,
    record::split_id,
    session,
    session_checks::sessions,
    state::{LockState, TABLES},
    table::TableState,
    view::LockView,
};
use crate::{
    call::listed,
    cas_record::{CasRecord, Transition},
    lease::PREFIX,
};

/// The number of records that are read at a time. With 30 ms for each, a table takes half a second.
pub(super) const MAX_CONCURRENT_RECORDS: usize = 64;

impl LocksInner {
    /// Lists the names of the records that start with `folder`, such as `.tables/orders/0a7`.
    pub(super) fn table_records(&self, folder: &str) -> BoxStream<'static, Result<String>> {
        let entries = listed(self.store(), &format!("{PREFIX}/{folder}"));
        entries.map_ok(|entry| entry.key[PREFIX.len() + 1..].to_owned()).boxed()
    }

    /// Returns the locks in one of the [`table_records`](Self::table_records).
    pub(super) async fn read_table_record(&self, name: &str) -> Result<Vec<LockView>> {
        let (state, table) = (self.table_record(name)?.read().await?, split_id(name).0);
        Ok(state.locks.iter().map(|(name, state)| LockView::new(table, name, state)).collect())
    }

    /// Removes the claims of ended sessions from all tables. Returns the number of changed records.
    pub(super) async fn clean_tables(self: &Arc<Self>) -> Result<u64> {
        let read = async |name: String| {
            let state = match self.table_record(&name)?.read().await {
                // A damaged record fails the requests for its own names.
                Err(error) if matches!(error.kind(), ErrorKind::Corrupt | ErrorKind::InvalidInput) => {
                    TableState::default()
                }
                state => state?,
            };
            Ok((name, sessions(state.locks.values().flat_map(LockState::claims), None)))
        };
        let records = self.table_records(TABLES).map_ok(read).try_buffered(MAX_CONCURRENT_RECORDS);
        let records: Vec<(String, BTreeSet<String>)> = records.try_collect().await?;
        let (ids, mut expired) = (records.iter().flat_map(|(_, ids)| ids.clone()).collect(), Vec::new());
        session::collect_expired(&self.leases, ids, self.ttl, &mut expired).await?;
        let (ended, mut changed) = (Vec::from_iter(expired.iter().map(|(id, _)| id.clone())), 0);
        for (name, _) in records.iter().filter(|(_, ids)| ended.iter().any(|id| ids.contains(id))) {
            let evict = |table: &mut TableState| Ok(Transition::Keep(()).or_write(table.evict(&ended)));
            self.table_record(name)?.change(evict).await?;
            changed += 1;
        }
        expired.into_iter().for_each(|(_, session)| session.delete(&self.leases, self.pending_release()));
        Ok(changed)
    }

    fn table_record(&self, name: &str) -> Result<CasRecord<TableState>> {
        Ok(CasRecord::new(self.store().clone(), Key::from_stored(format!("{PREFIX}/{name}"))?))
    }
}
