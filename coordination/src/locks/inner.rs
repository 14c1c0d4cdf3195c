//! The state that all clones of one [`Locks`](crate::Locks) share.

use std::{collections::HashMap, fmt, pin::pin, sync::Arc};

use futures_util::future::join;
use leasehold_core::{Error, Key, Result, Store};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{dropped_claims::DroppedClaims, pace::LastGrant, session::Session, state::LockState};
use crate::{
    Leases, Ttl,
    call::{CALL_WITHIN, within},
    cas_record::CasRecord,
    lease::{CountDeletion, PREFIX},
    node::check_name,
    request_limit::{MIN_REQUESTS, RequestLimit},
};

/// The maximum number of cached records. Beyond it the cache is cleared, which costs one read for
/// each.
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
    records: Mutex<HashMap<String, KnownLock>>,
}

/// The state of a lock that outlasts a request.
struct KnownLock {
    record: Arc<CasRecord<LockState>>,
    last_grant: Option<LastGrant>,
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
            records: Mutex::default(),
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

    /// Returns the record of the lock `name`.
    ///
    /// # Errors
    /// `InvalidInput` if the name is not valid.
    pub(super) fn record(&self, name: &str) -> Result<Arc<CasRecord<LockState>>> {
        let mut records = self.records.lock();
        if let Some(known) = records.get(name) {
            return Ok(known.record.clone());
        }
        let record = Arc::new(CasRecord::new(self.store().clone(), lock_key(name)?));
        if records.len() >= MAX_RECORDS {
            records.clear();
        }
        records.insert(name.to_owned(), KnownLock { record: record.clone(), last_grant: None });
        Ok(record)
    }

    /// Returns the last grant of the lock `name` that an earlier request has seen.
    pub(super) fn last_grant(&self, name: &str) -> Option<LastGrant> {
        self.records.lock().get(name)?.last_grant
    }

    pub(super) fn set_last_grant(&self, name: &str, grant: LastGrant) {
        if let Some(known) = self.records.lock().get_mut(name) {
            known.last_grant = Some(grant);
        }
    }
}

fn lock_key(name: &str) -> Result<Key> {
    check_name("a lock", name)?;
    if name.starts_with('.') {
        return Err(Error::invalid_input(format!(
            "{name:?} is not a lock: names that begin with a dot are reserved"
        )));
    }
    Key::new(format!("{PREFIX}/{name}"))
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
