//! Finds the dead processes among those that block a request for a lock.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use leasehold_core::Result;

use super::{
    inner::LocksInner,
    session::{self, ExpiredSessions},
    state::{Claim, ClaimStatus, LockState, SHORT_QUEUE},
};
use crate::{
    Wait,
    lease::observation::{Observation, Suspects},
};

/// The number of sessions in the queue that a waiting request reads while none is overdue. Without
/// a limit, the reads of a fair lock would grow with the square of its queue.
const MAX_QUEUE_READS: usize = 2 * SHORT_QUEUE;

/// The checks of other sessions that one request has made.
pub(super) struct SessionChecks {
    inner: Arc<LocksInner>,
    wait: Wait,
    suspects: Suspects,
    /// Expired sessions of other processes whose claims are still in the record.
    pub(super) expired: ExpiredSessions,
    /// The monotonic time at which the sessions in the queue were last read.
    queue_read_at: Option<Duration>,
    observation: Option<Observation>,
}

impl SessionChecks {
    pub(super) fn new(inner: Arc<LocksInner>, wait: Wait, max_observed_ttl: Duration) -> Self {
        let suspects = Suspects::after(wait, max_observed_ttl);
        Self { inner, wait, suspects, expired: Vec::new(), queue_read_at: None, observation: None }
    }

    fn now(&self) -> Duration {
        self.inner.store().environment().clock.monotonic()
    }

    /// Checks the sessions `ids`. Returns whether a session has expired.
    pub(super) async fn check(&mut self, ids: BTreeSet<String>) -> Result<bool> {
        session::collect_expired(&self.inner.leases, ids, self.inner.ttl, &mut self.expired).await?;
        Ok(!self.expired.is_empty())
    }

    /// Checks the sessions that `own` waits for. Returns whether a session has expired.
    pub(super) async fn check_awaited(&mut self, state: &LockState, own: &Claim) -> Result<bool> {
        self.check(sessions(state.awaited_by(&own.id), Some(own))).await?;
        if self.must_read_queue(state, own) {
            self.queue_read_at = Some(self.now());
            self.check(sessions(state.queue.iter().take_while(|claim| claim.id != own.id), Some(own)))
                .await?;
        }
        Ok(!self.expired.is_empty())
    }

    /// Returns whether the wait for all sessions ahead in the queue must start now.
    ///
    /// Without ages, each one of a row of dead processes would otherwise cost a time to live.
    fn must_read_queue(&self, state: &LockState, own: &Claim) -> bool {
        let ahead = match state.status(&own.id) {
            ClaimStatus::Queued(ahead) => ahead,
            ClaimStatus::Held(_) | ClaimStatus::Out => state.queue.len(),
        };
        // While the process directly ahead is alive, it checks the others.
        let nearest = state.awaited_by(&own.id).last().map(|claim| session::name(&claim.session));
        let Some(nearest) = nearest.and_then(|name| self.inner.leases.last_observed(&name)) else {
            return false;
        };
        let overdue_at = nearest.since + nearest.record.ttl.get() / 2;
        let is_first = self.queue_read_at.is_none() && self.wait != Wait::Try && ahead <= MAX_QUEUE_READS;
        let is_overdue = self.now() >= overdue_at && self.queue_read_at.is_none_or(|time| time < overdue_at);
        nearest.age.is_none() && (is_first || is_overdue)
    }

    /// Returns the monotonic time at which the first session that `own` waits for expires without a
    /// renewal.
    pub(super) fn next_expiry(&self, state: &LockState, own: &Claim) -> Option<Duration> {
        let (others, now) = (sessions(state.awaited_by(&own.id), Some(own)), self.now());
        let expiries = others.iter().filter_map(|session| session::expires_at(&self.inner.leases, session));
        // A past expiry belongs to a session whose check failed. It is checked again after a pause.
        expiries.filter(|expiry| *expiry > now).min()
    }

    /// Observes the other sessions in `state` that may be dead. Returns `true` as soon as one has
    /// expired.
    ///
    /// Later calls continue with the sessions of the first one, so they end.
    pub(super) async fn observe(&mut self, state: &LockState, own: Option<&Claim>) -> Result<bool> {
        let observation = match &mut self.observation {
            Some(observation) => observation,
            None => {
                let queued = if self.wait == Wait::Try { state.queue.len() } else { MAX_QUEUE_READS };
                let claims = state.claims().take(state.holders.len() + queued);
                let names = sessions(claims, own).iter().map(|id| session::name(id)).collect();
                let start = Observation::start(&self.inner.leases, names, self.suspects, None);
                self.observation.insert(Box::pin(start).await?)
            }
        };
        Ok(!Box::pin(observation.next_expired()).await?.is_empty())
    }

    /// Deletes the records of expired sessions, whose claims are no longer in the lock.
    pub(super) fn delete_expired(&mut self) {
        for (_, session) in std::mem::take(&mut self.expired) {
            session.delete(&self.inner.leases, self.inner.pending_release());
        }
    }
}

/// Returns the IDs of the sessions of `claims`, except for that of `own`.
pub(super) fn sessions<'a>(claims: impl Iterator<Item = &'a Claim>, own: Option<&Claim>) -> BTreeSet<String> {
    let others = claims.filter(|claim| own.is_none_or(|own| own.session != claim.session));
    others.map(|claim| claim.session.clone()).collect()
}
