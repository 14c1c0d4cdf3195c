//! Sessions: one renewed lease for all locks of a process.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures_util::{StreamExt, TryStreamExt, future::BoxFuture, stream};
use leasehold_core::{Capability, ErrorKind, Key, ProcessStatus, Result, Store};
use parking_lot::Mutex;

use super::view::SessionView;
use crate::{
    Lease, Leases, Ttl,
    call::{MAX_CONCURRENT_READS, listed, may_recover, remove},
    lease::{
        CountDeletion,
        observation::{MAX_CLEANUP_WAIT, Observation, Suspects},
        validity::Validity,
    },
};

/// The number of times that the deletion of a closed session is retried. Each attempt retries for
/// 10 s itself.
const MAX_REMOVALS: usize = 30;

/// The time between two attempts to remove a claim.
const REMOVAL_PAUSE: Duration = Duration::from_millis(500);

/// The prefix of the names of session leases.
const SESSIONS: &str = leasehold_formats::locks::SESSIONS.split_at(crate::lease::PREFIX.len() + 1).1;

/// A session of this process: a lease whose name is never used again.
pub(crate) struct Session {
    pub(crate) id: String,
    lease: Mutex<Option<Lease>>,
    validity: Arc<Validity>,
    leases: Leases,
    /// The number of locks that were granted and not released.
    pub(super) held_locks: AtomicUsize,
}

impl Session {
    /// Checks the store, and opens a session.
    pub(crate) async fn open(leases: &Leases, ttl: Ttl) -> Result<Self> {
        leases.check().for_writes(leases.store()).await?;
        Self::open_unchecked(leases, ttl, || Box::new(|| Box::new(()))).await
    }

    /// Opens a session. The caller must check the store before it writes a claim.
    ///
    /// # Cost
    /// One put.
    pub(super) async fn open_unchecked(
        leases: &Leases,
        ttl: Ttl,
        count_deletion: impl Fn() -> CountDeletion,
    ) -> Result<Self> {
        loop {
            let id = leases.store().environment().random_id();
            // The ID is random, so the lease is free. If it is not, the random numbers repeat: try
            // the next.
            if let Some(lease) = leases.create_internal(name(&id), ttl, count_deletion()).await? {
                let (validity, leases) = (lease.validity().clone(), leases.clone());
                let held_locks = AtomicUsize::new(0);
                return Ok(Self { id, lease: Mutex::new(Some(lease)), validity, leases, held_locks });
            }
        }
    }

    pub(crate) fn validity(&self) -> &Arc<Validity> {
        &self.validity
    }

    /// Calls `remove` until it succeeds or the session ends. What it removes would block others for
    /// as long as the session is renewed.
    pub(super) async fn remove_claim<'a>(&self, mut remove: impl FnMut() -> BoxFuture<'a, Result<()>>) {
        let environment = self.leases.store().environment();
        while self.validity.end_reason().is_none() {
            match remove().await {
                Ok(()) => return,
                // The claim has been removed by another process.
                Err(error) if error.kind() == ErrorKind::Fenced => return,
                Err(_) => environment.clock.sleep(environment.jitter(REMOVAL_PAUSE)).await,
            }
        }
    }

    /// Ends the session. All claims of the session end with it.
    pub(crate) async fn close(&self) -> Result<()> {
        let lease = self.lease.lock().take();
        let holds_locks = self.held_locks.load(Ordering::Relaxed) > 0;
        match lease {
            Some(lease) => delete_session(lease, self.leases.store().clone(), holds_locks).await,
            None => Ok(()),
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if let Some(lease) = self.lease.lock().take() {
            delete_in_background(lease, &self.leases, ());
        }
    }
}

/// A session of another process that has expired.
pub(crate) struct ExpiredSession(Lease);

/// Ends the session `id` if it has expired. Returns `None` if its process may still be running.
///
/// A session has expired if its record has not changed for its time to live, counted from the first
/// call in this process. Call this function repeatedly.
///
/// `ttl` is how long other processes must wait if this one stops before it has removed the session.
///
/// # Cost
/// One read without content, and one put when the session has expired.
pub(crate) async fn fence(leases: &Leases, id: &str, ttl: Ttl) -> Result<Option<ExpiredSession>> {
    // Acquiring the lease of the session makes all later renewals fail.
    let lease = leases.acquire_internal(name(id)).ttl(ttl).without_observation().try_now().await?;
    Ok(lease.map(ExpiredSession))
}

/// Expired sessions with their IDs.
pub(super) type ExpiredSessions = Vec<(String, ExpiredSession)>;

/// Calls [`fence`] for each of `ids`, and adds the sessions that have expired to `expired`.
pub(super) async fn collect_expired(
    leases: &Leases,
    mut ids: BTreeSet<String>,
    ttl: Ttl,
    expired: &mut ExpiredSessions,
) -> Result<()> {
    ids.retain(|id| expired.iter().all(|(known, _)| known != id));
    let check = |id: String| async move { (fence(leases, &id, ttl).await, id) };
    let mut checks = stream::iter(ids).map(check).buffer_unordered(MAX_CONCURRENT_READS);
    while let Some((result, id)) = checks.next().await {
        match result {
            Ok(session) => expired.extend(session.map(|session| (id, session))),
            // The next round checks this session again.
            Err(error) if may_recover(&error) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Returns the monotonic time at which the session expires if it is not renewed. Returns `None` if
/// [`fence`] was not called for it yet.
pub(crate) fn expires_at(leases: &Leases, id: &str) -> Option<Duration> {
    Some(leases.last_observed(&name(id))?.expires_at())
}

/// The state of the session `id`. `None` if it has ended and was deleted.
pub(super) async fn view(leases: &Leases, id: &str) -> Result<Option<SessionView>> {
    view_of_lease(leases, &name(id)).await
}

/// Reads whether the holder of the lease `name` is alive. Returns `None` if it has no record.
pub(crate) async fn view_of_lease(leases: &Leases, name: &str) -> Result<Option<SessionView>> {
    let Some((record, last_renewal)) = leases.record_internal(name).await? else { return Ok(None) };
    let process = leases.process_status(record.process.as_deref()).await;
    Ok(Some(SessionView { ttl: record.ttl, last_renewal, process }))
}

/// Returns the IDs of the sessions that seem to have expired.
pub(super) async fn abandoned(leases: &Leases) -> Result<Vec<String>> {
    let prefix = format!("{}/{}", crate::lease::PREFIX, name(""));
    let ids = listed(leases.store(), &prefix).map_ok(|entry| entry.key.as_str()[prefix.len()..].to_owned());
    let read = |id: String| async move { view(leases, &id).await.map(|session| (id, session)) };
    let mut sessions = ids.map_ok(read).try_buffered(MAX_CONCURRENT_READS).boxed();
    let (mut abandoned, mut doubtful) = (BTreeSet::new(), Vec::new());
    while let Some((id, session)) = sessions.try_next().await? {
        let Some(session) = session else { continue };
        // An age that is not confirmed does not suffice to remove the session.
        if session.last_renewal.is_none() || session.seems_expired() {
            doubtful.push(name(&id));
        }
        abandoned.extend(session.seems_expired().then_some(id));
    }
    let deadline = leases.store().environment().clock.monotonic() + MAX_CLEANUP_WAIT;
    let mut observation = Observation::start(leases, doubtful, Suspects::OVERDUE, Some(deadline)).await?;
    loop {
        let expired = observation.next_expired().await?;
        if expired.is_empty() {
            return Ok(abandoned.into_iter().collect());
        }
        abandoned.extend(expired.iter().map(|lease| lease[name("").len()..].to_owned()));
    }
}

pub(super) async fn remove_if_expired(leases: &Leases, id: &str, ttl: Ttl) -> Result<bool> {
    let Some(ExpiredSession(lease)) = fence(leases, id, ttl).await? else { return Ok(false) };
    delete_session(lease, leases.store().clone(), false).await.map(|()| true)
}

/// A session of another process that was ended by this one.
///
/// Until [`delete`](Self::delete) is called, its record remains for as long as the other process
/// can be valid.
pub(super) struct SeizedSession {
    pub(super) id: String,
    leases: Leases,
    /// `None` if the session had ended before.
    seized: Option<ExpiredSession>,
    /// The monotonic time at which the other process knows it at the latest.
    ends_at: Duration,
    /// The ID of the other process in the registry of the store.
    process: Option<String>,
}

/// Ends the session `id`, also if its process renews it.
pub(super) async fn seize(leases: &Leases, id: &str, ttl: Ttl) -> Result<SeizedSession> {
    let clock = leases.store().environment().clock.clone();
    let Some((previous, _)) = leases.record_internal(&name(id)).await? else {
        let (id, leases) = (id.to_owned(), leases.clone());
        return Ok(SeizedSession { id, leases, seized: None, ends_at: Duration::ZERO, process: None });
    };
    // If this process ends now, others wait for this time.
    let lease = leases.seize_internal(name(id), ttl.max(previous.ttl)).await?;
    Ok(SeizedSession {
        id: id.to_owned(),
        leases: leases.clone(),
        seized: Some(ExpiredSession(lease)),
        // Its last renewal was sent before this process wrote the record.
        ends_at: clock.monotonic() + previous.ttl.takeover_delay(),
        process: previous.process,
    })
}

impl SeizedSession {
    /// Returns whether the other process has ended, or knows that its session has ended.
    pub(super) async fn has_ended(&self) -> bool {
        self.leases.store().environment().clock.monotonic() >= self.ends_at
            || self.leases.process_status(self.process.as_deref()).await == ProcessStatus::Ended
    }

    /// Deletes the record of the session, as [`ExpiredSession::delete`] does.
    pub(super) fn delete(mut self, pending: impl Send + 'static) {
        if let Some(seized) = self.seized.take() {
            seized.delete(&self.leases, pending);
        }
    }
}

impl Drop for SeizedSession {
    fn drop(&mut self) {
        let Some(ExpiredSession(lease)) = self.seized.take() else { return };
        let clock = self.leases.store().environment().clock.clone();
        let remaining = self.ends_at.saturating_sub(clock.monotonic());
        // If the thread cannot be started, the lease is released now.
        let _ = self.leases.in_background(Box::pin(async move {
            clock.sleep(remaining).await;
            drop(lease);
        }));
    }
}

impl ExpiredSession {
    /// Deletes the record of the session in the background.
    ///
    /// Claims that still refer to it are expired, with or without the record. `pending` is dropped
    /// after the first attempt.
    pub(crate) fn delete(self, leases: &Leases, pending: impl Send + 'static) {
        delete_in_background(self.0, leases, pending);
    }
}

/// Ends the lease and deletes its record. This is safe because the name is never used again.
async fn delete_session(lease: Lease, store: Store, holds_locks: bool) -> Result<()> {
    let key = Key::new(format!("{}/{}", crate::lease::PREFIX, lease.name()))?;
    // A holder must learn that its locks were broken, which only a conditional write shows.
    let needs_put = holds_locks && !store.capabilities().supports(Capability::ConditionalDelete);
    let is_deleted =
        if needs_put { lease.release().await.map(|()| false) } else { lease.delete_or_release().await };
    if !matches!(is_deleted, Ok(true)) {
        remove(&store, &key).await?;
    }
    is_deleted.map(drop)
}

fn delete_in_background(lease: Lease, leases: &Leases, pending: impl Send + 'static) {
    let store = leases.store().clone();
    let Ok(key) = Key::new(format!("{}/{}", crate::lease::PREFIX, lease.name())) else { return };
    // If the thread cannot be started, the session expires after its time to live.
    let _ = leases.in_background(Box::pin(async move {
        let mut result = delete_session(lease, store.clone(), false).await;
        // `Locks::close` does not wait for the end of an outage.
        drop(pending);
        // Retries for some minutes. A record that remains is harmless.
        for _ in 0..MAX_REMOVALS {
            if result.is_ok() {
                return;
            }
            result = remove(&store, &key).await;
        }
    }));
}

pub(crate) fn name(id: &str) -> String {
    format!("{SESSIONS}{id}")
}
