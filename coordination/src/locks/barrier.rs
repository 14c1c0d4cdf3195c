//! A barrier: no party continues before all have arrived.

use std::{future::IntoFuture, marker::PhantomData, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use leasehold_core::{Error, Key, Result};

use super::{
    barrier_state::{Arrival, BarrierState},
    inner::LocksInner,
    session::{self, ExpiredSessions, Session},
    state::MAX_CLAIMS,
};
use crate::{
    Wait,
    cas_record::{CasRecord, ChangeOptions, Transition},
    node::check_name,
    wait::without_limit,
    watch::DeadlineWaiter,
};

/// A request to wait at a barrier, created by [`Locks::barrier`](crate::Locks::barrier).
///
/// Awaiting it waits until all parties have arrived. It returns how often the barrier has opened,
/// including this time. After [`within`](BarrierRequest::within), awaiting it returns an
/// `Option<u64>` instead: `None` if the barrier did not open in that time.
///
/// A barrier can be used repeatedly. It is one record under `_cluster/barriers/`. If a process
/// stops while it waits, the others remove it after its session's time to live. If the last party
/// arrives before that, the stopped process still counts.
///
/// # Errors
/// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the name is not valid, or the
///   number of parties is not between 1 and 1,000. Also if the barrier is in use with another
///   number.
/// - Any other error of the store that persists. Transient errors are retried for 10 s.
///
/// # Cancel safety
/// If the future is dropped, the arrival is withdrawn in the background. A later request of the
/// same [`Locks`](crate::Locks) replaces it, so a party is not counted twice.
///
/// The barrier can open before the withdrawal. The caller is not notified of that, and its next
/// request waits for the next opening. So use [`within`](BarrierRequest::within) for a deadline: it
/// returns whether the barrier has opened.
///
/// # Cost
/// One conditional put, and one read if another process has changed the record.
///
/// While waiting, one read of the barrier and one for each party that has arrived, for each tenth
/// of the session's time to live. They return no content if nothing has changed.
#[must_use = "nothing is sent before .await"]
#[derive(Debug)]
pub struct BarrierRequest<T = u64> {
    options: BarrierOptions,
    returns: PhantomData<fn() -> T>,
}

#[derive(Debug)]
struct BarrierOptions {
    inner: Arc<LocksInner>,
    name: String,
    parties: u32,
    wait: Wait,
}

impl BarrierRequest {
    pub(super) fn new(inner: Arc<LocksInner>, name: &str, parties: u32) -> Self {
        let options = BarrierOptions { inner, name: name.to_owned(), parties, wait: Wait::Forever };
        Self { options, returns: PhantomData }
    }

    /// Waits for at most `duration`, then withdraws the arrival and returns `None`.
    pub fn within(mut self, duration: Duration) -> BarrierRequest<Option<u64>> {
        self.options.wait = Wait::For(duration);
        BarrierRequest { options: self.options, returns: PhantomData }
    }
}

impl IntoFuture for BarrierRequest {
    type Output = Result<u64>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(without_limit(self.options.wait()))
    }
}

impl IntoFuture for BarrierRequest<Option<u64>> {
    type Output = Result<Option<u64>>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.options.wait()
    }
}

impl BarrierOptions {
    fn wait(self) -> BoxFuture<'static, Result<Option<u64>>> {
        Box::pin(async move {
            check_name("a barrier", &self.name)?;
            if !(1..=MAX_CLAIMS as u32).contains(&self.parties) {
                let message = format!("a barrier is for 1 to {MAX_CLAIMS} parties, not {}", self.parties);
                return Err(Error::invalid_input(message));
            }
            let store = self.inner.store().clone();
            let key = Key::new(format!("_cluster/barriers/{}", self.name))?;
            let mut waiter = DeadlineWaiter::of_key(&store, &key, self.wait);
            let record = self.inner.barriers.get(&store, key);
            let mut task = BarrierTask {
                session: waiter.retry(|| self.inner.session()).await?,
                arrival: Arrival {
                    id: String::new(),
                    node: self.inner.leases.node().name().to_owned(),
                    session: String::new(),
                },
                inner: self.inner,
                record,
                parties: self.parties,
                expired_sessions: Vec::new(),
                ended_sessions: Vec::new(),
                may_be_arrived: false,
            };
            loop {
                let generation = task.arrive(&waiter).await?;
                match task.wait(generation, &mut waiter).await? {
                    WaitResult::Opened => return Ok(Some(generation)),
                    WaitResult::TimedOut => return Ok(None),
                    WaitResult::Removed => {}
                }
            }
        })
    }
}

enum WaitResult {
    Opened,
    TimedOut,
    /// The arrival was removed because its session has ended. It must be retried.
    Removed,
}

/// A party that has arrived. Dropping it withdraws the arrival in the background.
struct BarrierTask {
    inner: Arc<LocksInner>,
    record: CasRecord<BarrierState>,
    session: Arc<Session>,
    arrival: Arrival,
    parties: u32,
    /// Expired sessions of other processes whose arrivals are still in the record.
    expired_sessions: ExpiredSessions,
    /// The IDs of all sessions that have ended.
    ended_sessions: Vec<String>,
    /// `true` if the record may contain the arrival.
    may_be_arrived: bool,
}

impl BarrierTask {
    /// Returns the name of the barrier among the dropped claims. No lock starts with a slash.
    fn place(&self) -> String {
        format!("/{}", self.record.key())
    }

    /// Arrives with a new ID, under a new session if the last one has ended.
    async fn arrive(&mut self, waiter: &DeadlineWaiter) -> Result<u64> {
        if self.session.validity().end_reason().is_some() {
            self.ended_sessions.push(self.session.id.clone());
            self.session = self.inner.session().await?;
        }
        self.arrival.session.clone_from(&self.session.id);
        self.arrival.id = self.inner.store().environment().random_id();
        self.may_be_arrived = true;
        let (arrival, parties, ended) = (self.arrival.clone(), self.parties, self.ended_sessions.clone());
        let (dropped_claims, place) = (self.inner.dropped_claims.clone(), self.place());
        let arrive = move |barrier: &mut BarrierState| {
            barrier.remove_sessions(&ended);
            dropped_claims.ids(&place).iter().for_each(|id| barrier.leave(id));
            barrier.arrive(&arrival, parties).map(Transition::Write)
        };
        let options = ChangeOptions { reads_first: true, deadline: None };
        loop {
            match self.record.change_together(options, arrive.clone()).await {
                // Many parties arrive at the same time. Each conflict means that another one has.
                Err(error) if error.is_lost_race() && !waiter.is_over() => {}
                result => return result,
            }
        }
    }

    /// Waits until the barrier opens for the given generation.
    async fn wait(&mut self, generation: u64, waiter: &mut DeadlineWaiter) -> Result<WaitResult> {
        loop {
            let barrier = match self.remove_ended_sessions().await {
                Ok(barrier) => barrier,
                Err(error) => {
                    waiter.pause_after(error).await?;
                    continue;
                }
            };
            waiter.succeeded();
            if barrier.generation >= generation {
                self.may_be_arrived = false;
                return Ok(WaitResult::Opened);
            }
            if !barrier.arrived.contains(&self.arrival) {
                return Ok(WaitResult::Removed);
            }
            self.find_expired_sessions(&barrier).await?;
            if self.expired_sessions.is_empty() && !waiter.pause(self.inner.ttl.poll()).await {
                let opened = self.withdraw(generation).await?;
                return Ok(if opened { WaitResult::Opened } else { WaitResult::TimedOut });
            }
        }
    }

    /// Removes the arrivals of ended sessions, and returns the current state.
    async fn remove_ended_sessions(&mut self) -> Result<BarrierState> {
        let ended = self.ended_sessions.clone();
        let barrier = self
            .record
            .change_together(ChangeOptions::default(), move |barrier| {
                let count = barrier.arrived.len();
                barrier.remove_sessions(&ended);
                let new = barrier.clone();
                let changed = new.arrived.len() != count;
                Ok(if changed { Transition::Write(new) } else { Transition::Keep(new) })
            })
            .await?;
        self.delete_expired_sessions();
        Ok(barrier)
    }

    /// Checks the sessions of the other parties.
    async fn find_expired_sessions(&mut self, barrier: &BarrierState) -> Result<()> {
        let sessions = barrier.arrived.iter().map(|arrival| arrival.session.clone());
        let others =
            sessions.filter(|id| *id != self.session.id && !self.ended_sessions.contains(id)).collect();
        let (inner, known) = (&self.inner, self.expired_sessions.len());
        session::collect_expired(&inner.leases, others, inner.ttl, &mut self.expired_sessions).await?;
        self.ended_sessions.extend(self.expired_sessions[known..].iter().map(|(id, _)| id.clone()));
        Ok(())
    }

    fn delete_expired_sessions(&mut self) {
        for (_, session) in std::mem::take(&mut self.expired_sessions) {
            session.delete(&self.inner.leases, self.inner.pending_release());
        }
    }

    /// Withdraws the arrival after the time limit. Returns whether the barrier has opened before.
    async fn withdraw(&mut self, generation: u64) -> Result<bool> {
        let id = self.arrival.id.clone();
        let opened = self
            .record
            .change_together(ChangeOptions::default(), move |barrier| {
                let opened = barrier.generation >= generation;
                barrier.leave(&id);
                Ok(if opened { Transition::Keep(true) } else { Transition::Write(false) })
            })
            .await?;
        self.may_be_arrived = false;
        Ok(opened)
    }
}

impl Drop for BarrierTask {
    fn drop(&mut self) {
        self.delete_expired_sessions();
        if !self.may_be_arrived {
            return;
        }
        let (record, id, session) = (self.record.clone(), self.arrival.id.clone(), self.session.clone());
        let leave = move |id: String| -> BoxFuture<'static, _> {
            let record = record.clone();
            let leave = move |barrier: &mut BarrierState| {
                barrier.leave(&id);
                Ok(Transition::Write(()))
            };
            Box::pin(async move { record.change_together(ChangeOptions::default(), leave).await })
        };
        let withdrawal = self.inner.dropped_claims.withdraw(self.place(), session, id, leave);
        // If the thread cannot be started, the arrival ends with the session.
        let _ = self.inner.leases.in_background(withdrawal);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn barrier_format_matches_the_sample() {
        let arrival = Arrival { id: "a".into(), node: "node-1".into(), session: "s".into() };
        crate::cas_record::assert_stored_as(
            &BarrierState { parties: 2, generation: 5, arrived: vec![arrival] },
            r#"{"parties":2,"generation":5,"arrived":[{"id":"a","node":"node-1","session":"s"}]}"#,
        );
    }
}
