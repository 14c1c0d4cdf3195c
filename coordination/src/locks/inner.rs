//! The state that all clones of one [`Locks`](crate::Locks) share.

use std::{collections::HashMap, fmt, pin::pin, sync::Arc};

use futures_util::future::join;
use leasehold_core::{Key, Result, Store};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{
    barrier_state::BarrierState,
    dropped_claims::DroppedClaims,
    pace::LastGrant,
    record::{LockRecord, record_key, split_id},
    session::Session,
    state::LockState,
    table::TableState,
};
use crate::{
    Leases, Ttl,
    call::{CALL_WITHIN, within},
    cas_record::{CasRecord, State},
    lease::CountDeletion,
    request_limit::{MIN_REQUESTS, RequestLimit},
};

/// The number of cached records at which the unused ones are dropped. That costs one read for each.
const MAX_RECORDS: usize = 4096;

pub(super) struct LocksInner {
    pub(super) leases: Leases,
    pub(super) ttl: Ttl,
    /// Limits the fenced requests of all locks, which depend on one session.
    pub(super) limit: RequestLimit,
    /// The session of new claims.
    session: Mutex<Option<Arc<Session>>>,
    /// Held while a session is opened, so that concurrent requests open only one.
    opening: tokio::sync::Mutex<()>,
    pub(super) dropped_claims: DroppedClaims,
    /// The number of releases that run in the background.
    pending_releases: Arc<watch::Sender<usize>>,
    locks: Records<LockState>,
    tables: Records<TableState>,
    pub(super) barriers: Records<BarrierState>,
    /// By the ids of the locks.
    last_grants: Mutex<HashMap<String, LastGrant>>,
}

/// The records of one kind, which all requests share.
#[derive(Default)]
pub(super) struct Records<S>(Mutex<HashMap<Key, CasRecord<S>>>);

impl<S: State> Records<S> {
    pub(super) fn get(&self, store: &Store, key: Key) -> CasRecord<S> {
        let mut records = self.0.lock();
        if let Some(record) = records.get(&key) {
            return record.clone();
        }
        if records.len().is_multiple_of(MAX_RECORDS) {
            records.retain(|_, record| record.is_shared());
        }
        records.entry(key.clone()).or_insert(CasRecord::new(store.clone(), key)).clone()
    }
}

impl LocksInner {
    pub(super) fn new(leases: Leases, ttl: Ttl) -> Self {
        Self {
            leases,
            ttl,
            limit: RequestLimit::new(MIN_REQUESTS),
            session: Mutex::default(),
            opening: tokio::sync::Mutex::default(),
            dropped_claims: DroppedClaims::default(),
            pending_releases: Arc::default(),
            locks: Records::default(),
            tables: Records::default(),
            barriers: Records::default(),
            last_grants: Mutex::default(),
        }
    }

    pub(super) fn store(&self) -> &Store {
        self.leases.store()
    }

    /// Returns the session of new claims. Opens one if there is none or the last one has ended.
    ///
    /// The store has passed its check when this method returns.
    pub(super) async fn session(&self) -> Result<Arc<Session>> {
        let check = self.leases.check();
        if check.has_passed_before() {
            // The session is a new key that nothing refers to, so it does not depend on the test.
            let (checked, session) =
                Box::pin(join(check.for_writes(self.store()), self.open_session())).await;
            return checked.and(session);
        }
        check.for_writes(self.store()).await?;
        self.open_session().await
    }

    async fn open_session(&self) -> Result<Arc<Session>> {
        if let Some(session) = self.valid_session() {
            return Ok(session);
        }
        let _turn = self.wait_for_opening().await;
        if let Some(session) = self.valid_session() {
            return Ok(session);
        }
        let opened =
            Arc::new(Session::open_unchecked(&self.leases, self.ttl, || self.count_deletion()).await?);
        let mut session = self.session.lock();
        // A request that did not wait any longer can have opened one meanwhile.
        let other = session.take().filter(|other| other.validity().end_reason().is_none());
        Ok(session.insert(other.unwrap_or(opened)).clone())
    }

    fn valid_session(&self) -> Option<Arc<Session>> {
        self.session.lock().clone().filter(|session| session.validity().end_reason().is_none())
    }

    /// Waits until no other request opens a session. The wait is limited, because the runtime of
    /// that request can be idle.
    async fn wait_for_opening(&self) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        within(&*self.store().environment().clock, CALL_WITHIN, pin!(self.opening.lock())).await
    }

    /// Waits for the releases in the background, at most for the time to live, and closes the
    /// session.
    pub(super) async fn close(&self) -> Result<()> {
        self.wait_for_releases().await;
        let _turn = self.wait_for_opening().await;
        let session = self.session.lock().take();
        match session {
            Some(session) => session.close().await,
            None => Ok(()),
        }
    }

    async fn wait_for_releases(&self) {
        let mut pending = self.pending_releases.subscribe();
        if *pending.borrow_and_update() == 0 {
            return;
        }
        tokio::select! {
            biased;
            // Cannot fail: `self` owns the sender.
            _ = pending.wait_for(|count| *count == 0) => {}
            () = self.store().environment().clock.sleep(self.ttl.get()) => {}
        }
    }

    /// Counts a release in the background until the result is dropped.
    pub(super) fn pending_release(&self) -> PendingRelease {
        PendingRelease::new(&self.pending_releases)
    }

    /// Makes [`close`](Self::close) wait for the deletion of a session that was not opened fully.
    fn count_deletion(&self) -> CountDeletion {
        let pending = self.pending_releases.clone();
        Box::new(move || Box::new(PendingRelease::new(&pending)))
    }

    /// Returns the record of the lock `id`.
    ///
    /// # Errors
    /// `InvalidInput` if the id is not valid.
    pub(super) fn record(&self, id: &str) -> Result<LockRecord> {
        let (store, key) = (self.store(), record_key(id)?);
        Ok(match split_id(id) {
            (Some(_), name) => LockRecord::InTable(self.tables.get(store, key), name.into()),
            (None, _) => LockRecord::Plain(self.locks.get(store, key)),
        })
    }

    /// Returns the last grant of the lock `id` that an earlier request has seen.
    pub(super) fn last_grant(&self, id: &str) -> Option<LastGrant> {
        self.last_grants.lock().get(id).copied()
    }

    pub(super) fn set_last_grant(&self, id: &str, grant: LastGrant) {
        let mut grants = self.last_grants.lock();
        if grants.len() >= MAX_RECORDS && !grants.contains_key(id) {
            grants.clear();
        }
        grants.insert(id.to_owned(), grant);
    }
}

impl fmt::Debug for LocksInner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.leases, f)
    }
}

/// Counts one release in the background.
pub(super) struct PendingRelease(Arc<watch::Sender<usize>>);

impl PendingRelease {
    fn new(count: &Arc<watch::Sender<usize>>) -> Self {
        count.send_modify(|count| *count += 1);
        Self(count.clone())
    }
}

impl Drop for PendingRelease {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}
