//! Request coalescing: concurrent reads of a key share one request to the store.

use std::{panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures_util::future::FutureExt;
use leasehold_core::{Error, ErrorKind, Key, Result};

use super::{
    in_flight::{InFlight, SharedRequest, SharedRequestState},
    invalidation::ReadGuard,
};

/// Which shared requests a read can join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ShareRule {
    /// A request that has not started, or that was created less than this time ago.
    StartedWithin(Duration),
    /// Only a request that has not started, so that its result is as new as the read that joins.
    NotStarted,
}

impl<T: Clone + Send + Sync + 'static> InFlight<T> {
    /// Joins the shared request for `key` if `rule` allows it, or creates a new one with `load`.
    ///
    /// A new request starts after the running one has ended.
    pub(super) fn share<F>(
        self: &Arc<Self>,
        key: &Key,
        rule: ShareRule,
        load: impl FnOnce(ReadGuard<T>) -> F + Send + 'static,
    ) -> SharedRequest<T>
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let mut partition = self.partition(key);
        let state = partition.entry(key.clone()).or_default();
        // After a write, reads must not join a request that was created before it.
        let current = state.request.as_mut().filter(|current| current.epoch == state.epoch);
        let mut running = None;
        if let Some(current) = current
            && let Some(request) = current.request.upgrade()
        {
            let is_recent = |age| self.entries.now().saturating_sub(current.created_at) < age;
            if !current.is_started || matches!(rule, ShareRule::StartedWithin(age) if is_recent(age)) {
                current.is_joined = true;
                return request;
            }
            running = Some(request);
        }
        state.last_request_id += 1;
        let (id, epoch) = (state.last_request_id, state.epoch);
        let read = self.start_read_in(state, key);
        let created_at = read.started_at;
        let (in_flight, owned_key) = (self.clone(), key.clone());
        let request = async move {
            if let Some(running) = running {
                let _ = running.await;
            }
            in_flight.update_request(&owned_key, id, |request| {
                request.as_mut().expect("the request has this id").is_started = true;
            });
            // Several reads wait for the result, so a panic must reach them as an error.
            let loaded = AssertUnwindSafe(load(read)).catch_unwind().await.unwrap_or_else(|_| {
                Err(Error::new(ErrorKind::Unexpected, "the store below panicked; this is a bug"))
            });
            in_flight.update_request(&owned_key, id, |request| *request = None);
            loaded
        };
        let request = request.boxed().shared();
        let weak = request.downgrade().expect("the request has not been polled");
        state.request = Some(SharedRequestState {
            id,
            epoch,
            created_at,
            is_started: false,
            is_joined: false,
            request: weak,
        });
        request
    }

    /// Updates the shared request of `key` if it still is the one with this `id`.
    fn update_request(&self, key: &Key, id: u64, update: impl FnOnce(&mut Option<SharedRequestState<T>>)) {
        if let Some(state) = self.partition(key).get_mut(key)
            && state.request.as_ref().is_some_and(|request| request.id == id)
        {
            update(&mut state.request);
        }
    }
}
