//! Withdraws the claims of requests that were dropped, from a lock or a barrier.

use std::{collections::HashMap, sync::Arc};

use futures_util::future::BoxFuture;
use leasehold_core::Key;
use parking_lot::Mutex;

use super::session::Session;
use crate::cas_record::{CasRecord, State, Transition};

/// The claims of dropped requests that may still be in their records.
///
/// A caller with a deadline retries its request at once. That request removes these claims with its
/// own write. Otherwise it would wait behind them, and a barrier would count one party twice.
#[derive(Clone, Default)]
pub(super) struct DroppedClaims(Arc<Mutex<HashMap<Key, ClaimsOfRecord>>>);

#[derive(Default)]
struct ClaimsOfRecord {
    ids: Vec<String>,
    /// Held by the task that writes. Requests can be dropped faster than a record can be written,
    /// so one write withdraws all claims that have waited for it.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl DroppedClaims {
    /// Returns the IDs of the dropped claims of a record.
    pub(super) fn ids(&self, key: &Key) -> Vec<String> {
        self.0.lock().get(key).map(|claims| claims.ids.clone()).unwrap_or_default()
    }

    /// Adds a claim, and returns the task that withdraws it. `remove` changes the state.
    ///
    /// The task ends when the claim is withdrawn, or its session has ended.
    pub(super) fn withdraw<S: State>(
        &self,
        record: Arc<CasRecord<S>>,
        session: Arc<Session>,
        id: String,
        remove: fn(&mut S, &str),
    ) -> BoxFuture<'static, ()> {
        let turn = {
            let mut records = self.0.lock();
            let claims = records.entry(record.key().clone()).or_default();
            claims.ids.push(id.clone());
            claims.turn.clone()
        };
        let dropped = self.clone();
        Box::pin(async move {
            let _turn = turn.lock().await;
            let write = || -> BoxFuture<'_, _> {
                Box::pin(async {
                    let ids = dropped.ids(record.key());
                    if ids.contains(&id) {
                        // Always writes, also if no claim is in the record: a new version makes a
                        // delayed write of a claim fail.
                        let change = |state: &mut S| {
                            ids.iter().for_each(|id| remove(state, id));
                            Ok(Transition::Write(()))
                        };
                        record.change(change).await?;
                        dropped.forget(record.key(), &ids);
                    }
                    Ok(())
                })
            };
            session.remove_claim(write).await;
            dropped.forget(record.key(), &[id]);
        })
    }

    fn forget(&self, key: &Key, ids: &[String]) {
        let mut records = self.0.lock();
        let Some(claims) = records.get_mut(key) else { return };
        claims.ids.retain(|id| !ids.contains(id));
        if claims.ids.is_empty() {
            records.remove(key);
        }
    }
}
