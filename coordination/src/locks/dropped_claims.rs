//! Withdraws the claims of requests that were dropped, from a lock or a barrier.

use std::{collections::HashMap, sync::Arc};

use futures_util::future::BoxFuture;
use leasehold_core::Result;
use parking_lot::Mutex;

use super::session::Session;

/// The claims of dropped requests that may still be stored, by their lock or barrier.
///
/// A caller with a deadline retries its request at once. That request removes these claims with its
/// own write. Otherwise it would wait behind them, and a barrier would count one party twice.
#[derive(Clone, Default)]
pub(super) struct DroppedClaims(Arc<Mutex<HashMap<String, Vec<String>>>>);

impl DroppedClaims {
    /// Returns the IDs of the dropped claims of a lock or a barrier.
    pub(super) fn ids(&self, place: &str) -> Vec<String> {
        self.0.lock().get(place).cloned().unwrap_or_default()
    }

    /// Adds a claim, and returns a task that calls `remove` until it succeeds or the session ends.
    ///
    /// `remove` must write also if the record lacks the claim. A new version makes a delayed write
    /// of the claim fail.
    pub(super) fn withdraw(
        &self,
        place: String,
        session: Arc<Session>,
        id: String,
        remove: impl Fn(String) -> BoxFuture<'static, Result<()>> + Send + Sync + 'static,
    ) -> BoxFuture<'static, ()> {
        self.0.lock().entry(place.clone()).or_default().push(id.clone());
        let dropped = self.clone();
        Box::pin(async move {
            session.remove_claim(|| remove(id.clone())).await;
            let mut places = dropped.0.lock();
            let ids = places.entry(place.clone()).or_default();
            ids.retain(|other| *other != id);
            if ids.is_empty() {
                places.remove(&place);
            }
        })
    }
}
