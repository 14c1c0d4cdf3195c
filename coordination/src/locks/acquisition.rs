//! Waits for one lock: enters the lock or its queue, removes crashed holders, and detects
//! deadlocks.

use std::{ops::ControlFlow, pin::pin, sync::Arc, time::Duration};

use futures_util::future::{BoxFuture, Either, select};
use leasehold_core::{Capability, Error, ErrorKind, Result, Routine};

use super::{
    deadlock::Deadlock,
    deadlock_detection::{OwnLockWarning, WaitUpdate, check_for_deadlock, store_wait},
    first_read::first_read,
    inner::LocksInner,
    lock::Lock,
    mode::LockMode,
    owner::Owner,
    pace::Pace,
    record::{LockRecord, lock_id},
    release::HeldClaim,
    session::Session,
    session_checks::{SessionChecks, sessions},
    state::{Claim, ClaimStatus, LockState, MAX_CLAIMS, QueuePolicy, SHORT_QUEUE},
};
use crate::{Token, Wait, cas_record::Transition, watch::DeadlineWaiter};

/// The time after which the reads of a waiter are [polls](Routine::Poll), unless the lock is busy.
const IDLE_AFTER: Duration = Duration::from_secs(2);
/// The time that an owner waits before it checks for a deadlock, and between two checks.
const DEADLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The time for which even a short request retries after conflicts, because its lock can be free.
const MIN_COMPETITION: Duration = Duration::from_secs(1);

/// The options of a request for one lock.
#[derive(Debug)]
pub(super) struct LockOptions {
    pub(super) inner: Arc<LocksInner>,
    pub(super) owner: Arc<Owner>,
    pub(super) table: Option<Arc<str>>,
    pub(super) name: String,
    pub(super) mode: LockMode,
    pub(super) wait: Wait,
    pub(super) fair: bool,
    pub(super) max_observed_ttl: Duration,
}

impl LockOptions {
    /// Acquires the lock. Returns `None` if it was not free within the time limit.
    pub(super) fn acquire(self) -> BoxFuture<'static, Result<Option<Lock>>> {
        Box::pin(async move {
            if let LockMode::Semaphore { permits } = self.mode
                && !(1..=MAX_CLAIMS as u32).contains(&permits)
            {
                let message = format!("a semaphore has 1 to {MAX_CLAIMS} permits, not {permits}");
                return Err(Error::invalid_input(message));
            }
            let Some(mut acquisition) = LockAcquisition::start(self).await? else { return Ok(None) };
            let result = acquisition.run().await;
            acquisition.finish(result).await
        })
    }
}

/// A request for a lock in progress. Dropping it withdraws the request in the background.
struct LockAcquisition {
    inner: Arc<LocksInner>,
    owner: Arc<Owner>,
    /// The id of the lock.
    name: String,
    mode: LockMode,
    fair: bool,
    wait: Wait,
    waiter: DeadlineWaiter,
    record: LockRecord,
    /// The time after which the request stops competing with other writers of the record.
    give_up_at: Option<Duration>,
    /// Whether the record has just been read, for the first request of a deferred client.
    is_read: bool,
    /// Whether the next round may use the state that another request has read or written.
    may_use_known: bool,
    session: Arc<Session>,
    claim: Claim,
    /// `true` if the claim may be in the record, or may still be written by a delayed request.
    claim_may_exist: bool,
    checks: SessionChecks,
    /// Sessions of this process that ended while it waited.
    own_ended_sessions: Vec<String>,
    /// `true` if some of the owner's locks may name this lock as the one it waits for.
    wait_stored: bool,
    /// `true` if all of them name it.
    wait_stored_completely: bool,
    next_session_check: Duration,
    next_deadlock_check: Duration,
    own_lock_warning: OwnLockWarning,
    pace: Pace,
}

impl LockAcquisition {
    /// Returns `None` if the request does not wait, and its first read shows that the lock is held.
    async fn start(options: LockOptions) -> Result<Option<Self>> {
        let LockOptions { inner, owner, table, name, mode, wait, fair, max_observed_ttl } = options;
        let (name, is_read) = (lock_id(table.as_deref(), &name)?, !inner.leases.check().has_passed());
        let record = inner.record(&name)?;
        let store = inner.store();
        let mut checks = SessionChecks::new(inner.clone(), wait, max_observed_ttl);
        let mut waiter = DeadlineWaiter::of_key(store, record.key(), wait);
        if !first_read(&inner, &record, mode, wait, &mut checks).await? {
            return Ok(None);
        }
        let session = waiter.retry(|| inner.session()).await?;
        let now = store.environment().clock.monotonic();
        let claim = Claim {
            id: store.environment().random_id(),
            owner: owner.id.clone(),
            node: inner.leases.node().name().to_owned(),
            session: session.id.clone(),
            shared: mode == LockMode::Shared,
        };
        let pace = inner.last_grant(&name).map_or(Pace::new(now), Pace::resume);
        let give_up_at =
            waiter.deadline().filter(|_| wait != Wait::Try).map(|it| it.max(now + MIN_COMPETITION));
        Ok(Some(Self {
            inner,
            owner,
            name,
            mode,
            fair,
            wait,
            waiter,
            record,
            give_up_at,
            is_read,
            may_use_known: false,
            session,
            claim,
            claim_may_exist: false,
            checks,
            own_ended_sessions: Vec::new(),
            wait_stored: false,
            wait_stored_completely: false,
            next_session_check: now,
            next_deadlock_check: now + DEADLOCK_CHECK_INTERVAL,
            own_lock_warning: OwnLockWarning::default(),
            pace,
        }))
    }

    fn now(&self) -> Duration {
        self.inner.store().environment().clock.monotonic()
    }

    /// Waits for the lock, also during an outage. The claim keeps its ID, so the next attempt
    /// resolves a write whose outcome is unknown.
    async fn run(&mut self) -> Result<Option<Lock>> {
        loop {
            match self.wait_for_lock().await {
                Err(error) => self.waiter.pause_after(error).await?,
                result => return result,
            }
            self.wait_stored_completely = false;
        }
    }

    async fn wait_for_lock(&mut self) -> Result<Option<Lock>> {
        let start = self.now();
        loop {
            let (round_start, poll) = (self.now(), self.inner.ttl.poll());
            let is_idle = round_start >= (start + IDLE_AFTER).max(self.pace.first_session_check(poll));
            let routine = (is_idle && !self.waiter.is_over()).then_some(Routine::Poll);
            self.replace_ended_session().await?;
            let (status, state) = match Routine::mark(routine, self.claim()).await {
                Ok(claimed) => claimed,
                Err(error) => match self.recover(error).await? {
                    ControlFlow::Break(lock) => return Ok(lock),
                    ControlFlow::Continue(()) => continue,
                },
            };
            self.waiter.succeeded();
            self.checks.delete_expired();
            if let Some(token) = status.token() {
                if self.session.validity().end_reason().is_some() {
                    // The reply arrived after the session had expired. The lock ended with it.
                    continue;
                }
                return Ok(Some(self.lock(token)));
            }
            if state.has_other_kind(self.mode.permits()) {
                self.expect_dead_claim(&state).await?;
                continue;
            }
            self.pace.update(state.token, status, self.now());
            self.inner.set_last_grant(&self.name, self.pace.last_grant());
            let first_check = self.pace.first_session_check(poll);
            // However short the wait is, it checks once. Otherwise it would replace no dead holder.
            let is_last_round = self.waiter.is_over();
            let checks_sessions = is_last_round || self.now() >= self.next_session_check.max(first_check);
            if checks_sessions
                && Routine::mark(routine, self.checks.check_awaited(&state, &self.claim)).await?
            {
                continue;
            }
            if is_last_round && self.checks.observe(&state, Some(&self.claim)).await? {
                continue;
            }
            let expiry = self.checks.next_expiry(&state, &self.claim);
            if checks_sessions {
                self.next_session_check = expiry.unwrap_or(Duration::MAX).min(self.now() + poll / 2);
            }
            if self.wait == Wait::Try {
                return Ok(None);
            }
            if is_last_round {
                return self.withdraw().await;
            }
            if self.now() >= self.next_deadlock_check {
                self.own_lock_warning.check(&self.name, &state, &self.session.id, self.now());
                match self.detect_deadlock().await {
                    // Other processes kept changing the records. Store the wait again next time.
                    Err(error) if error.is_conflict() && Deadlock::of(&error).is_none() => {
                        self.wait_stored_completely = false;
                    }
                    result => result?,
                }
                self.next_deadlock_check = self.now() + DEADLOCK_CHECK_INTERVAL;
            }
            self.pause(&state, round_start, expiry).await;
        }
    }

    /// Decides whether the request continues after its claim has failed.
    async fn recover(&mut self, error: Error) -> Result<ControlFlow<Option<Lock>>> {
        // Dead processes can have filled the record of a table.
        if error.kind() == ErrorKind::Throttled
            && self.record.is_in_table()
            && self.checks.check(self.record.known_sessions(&self.claim)).await?
        {
            return Ok(ControlFlow::Continue(()));
        }
        if !error.is_conflict() {
            return Err(error);
        }
        // Too many processes write the record. If the outcome of the write is unknown, the next
        // attempt resolves it.
        match self.wait {
            // In a table, other names have caused the conflicts, so this one can be free.
            Wait::Try if self.claim_may_exist || self.record.is_in_table() => Err(error),
            Wait::Try => Ok(ControlFlow::Break(None)),
            _ if self.waiter.is_over() => self.withdraw().await.map(ControlFlow::Break),
            _ => {
                self.waiter.pause(self.inner.ttl.poll()).await;
                Ok(ControlFlow::Continue(()))
            }
        }
    }

    /// Waits until the next read is due, at most until a session reaches its `expiry`.
    async fn pause(&mut self, state: &LockState, round_start: Duration, expiry: Option<Duration>) {
        let (now, poll) = (self.now(), self.inner.ttl.poll());
        let reports_changes = self.inner.store().capabilities().supports(Capability::Watch);
        let backoff = self.pace.backoff(now, poll).filter(|_| reports_changes);
        let interval = match backoff {
            Some(backoff) => backoff,
            None if self.waiter.is_subscribed() => poll,
            // An owner with locks keeps its pace, because each round searches for a deadlock.
            None if !reports_changes && self.pace.is_long_wait(now) && self.owner.holds_nothing() => {
                Pace::long_interval(state.awaited_by(&self.claim.id).count(), poll)
            }
            None => self.pace.interval(state.status(&self.claim.id), now, poll),
        };
        // A release in this process wakes the request, so it needs no frequent reads.
        let is_local = state.is_held_by(&self.session.id);
        let interval = if is_local { interval.max(poll) } else { interval };
        // The interval counts from the start of this round, so the checks do not extend it.
        let mut pause = interval.saturating_sub(now.saturating_sub(round_start)).max(interval / 10);
        // A request that was passed over leaves the first check to those in the queue.
        let first_check = Some(self.pace.first_session_check(poll))
            .filter(|time| now < *time && !self.pace.was_passed_over());
        for event in expiry.into_iter().chain(first_check) {
            pause = pause.min(event.saturating_sub(now));
        }
        let (claim, mut changes, mut has_changed) = (&self.claim, self.record.changes(), false);
        let is_due = |known: &LockState| match known.status(&claim.id) {
            ClaimStatus::Held(_) => true,
            // Taking each free place at once would leave none to other processes.
            ClaimStatus::Out => known.queue.len() < SHORT_QUEUE / 2,
            ClaimStatus::Queued(_) => is_local && !known.is_held_by(&claim.session),
        };
        let woken = async {
            while self.record.with_known(is_due) != Some(true) && changes.changed().await.is_ok() {
                has_changed = true;
            }
        };
        let timer = async {
            match backoff {
                _ if is_local => self.waiter.idle(pause).await,
                Some(_) => self.waiter.sleep(pause).await,
                None => drop(self.waiter.pause_for(state.releases_before(claim), pause).await),
            }
        };
        let is_woken = matches!(select(pin!(woken), pin!(timer)).await, Either::Left(_));
        self.may_use_known = is_woken || is_local && has_changed;
    }

    /// Opens a new session if the current one has ended. The claim starts over with a new ID.
    async fn replace_ended_session(&mut self) -> Result<()> {
        if self.session.validity().end_reason().is_none() {
            return Ok(());
        }
        let ended = std::mem::replace(&mut self.session, self.inner.session().await?);
        self.own_ended_sessions.push(ended.id.clone());
        self.claim.session.clone_from(&self.session.id);
        self.claim.id = self.inner.store().environment().random_id();
        Ok(())
    }

    /// Removes the claims of ended sessions, and enters the lock or its queue.
    async fn claim(&mut self) -> Result<(ClaimStatus, LockState)> {
        let queue_policy = match (self.wait, self.fair) {
            (Wait::Try, _) => QueuePolicy::Never,
            (_, true) => QueuePolicy::Always,
            _ if self.pace.is_overdue(self.now(), self.inner.ttl.poll()) => QueuePolicy::Overdue,
            (_, false) => QueuePolicy::IfShort,
        };
        let expired = self.checks.expired.iter().map(|(session, _)| session);
        let ended = Vec::from_iter(expired.chain(&self.own_ended_sessions).cloned());
        let (claim, permits) = (self.claim.clone(), self.mode.permits());
        let (dropped_claims, name) = (self.inner.dropped_claims.clone(), self.name.clone());
        let enter = move |state: &mut LockState| {
            let before = state.clone();
            for id in dropped_claims.ids(&name) {
                state.leave(&id);
            }
            let status = match state.has_other_kind(permits) {
                true => ClaimStatus::Out,
                false => state.enter(&claim, permits, queue_policy)?,
            };
            Ok(Transition::Keep((status, state.clone())).or_write(*state != before))
        };
        if std::mem::take(&mut self.may_use_known)
            && ended.is_empty()
            && let Some(Ok(Transition::Keep(known))) = self.record.with_known(|it| enter(&mut it.clone()))
            && (known.0 != ClaimStatus::Out || !self.claim_may_exist)
        {
            return Ok(known);
        }
        let could_exist = std::mem::replace(&mut self.claim_may_exist, true);
        let changed =
            self.record.claim(ended, self.give_up_at, std::mem::take(&mut self.is_read), enter).await;
        self.claim_may_exist = match &changed {
            Ok((status, _)) => *status != ClaimStatus::Out,
            Err(error) => could_exist || error.is_indeterminate(),
        };
        let (status, state) = changed?;
        self.own_ended_sessions.clear();
        Ok((status, state))
    }

    /// Fails unless one of the processes that use the lock as another kind is dead.
    async fn expect_dead_claim(&mut self, state: &LockState) -> Result<()> {
        let own = Some(&self.claim);
        if self.checks.check(sessions(state.claims(), own)).await? || self.checks.observe(state, own).await? {
            return Ok(());
        }
        Err(state.wrong_kind(self.mode.permits()))
    }

    /// Withdraws the claim after the time limit. Returns the lock if it was granted meanwhile.
    async fn withdraw(&mut self) -> Result<Option<Lock>> {
        if !self.claim_may_exist {
            return Ok(None);
        }
        let id = self.claim.id.clone();
        let status = self
            .record
            .change(move |state| match state.status(&id) {
                ClaimStatus::Queued(_) => {
                    state.leave(&id);
                    Ok(Transition::Write(ClaimStatus::Out))
                }
                // A new version of the record makes a delayed write of the claim fail.
                ClaimStatus::Out => Ok(Transition::Write(ClaimStatus::Out)),
                status => Ok(Transition::Keep(status)),
            })
            .await?;
        self.claim_may_exist = status != ClaimStatus::Out;
        // If the reply arrived after the session had ended, the lock has ended as well.
        let is_valid = self.session.validity().end_reason().is_none();
        Ok(status.token().filter(|_| is_valid).map(|token| self.lock(token)))
    }

    fn lock(&mut self, token: Token) -> Lock {
        self.claim_may_exist = false;
        let claim = HeldClaim {
            inner: self.inner.clone(),
            owner: self.owner.clone(),
            session: self.session.clone(),
            record: self.record.clone(),
            id: self.claim.id.clone(),
        };
        Lock::new(claim, &self.name, token, self.mode == LockMode::Exclusive)
    }

    /// Stores what this owner waits for, and fails if it is the victim of a deadlock.
    async fn detect_deadlock(&mut self) -> Result<()> {
        if self.owner.holds_nothing() {
            return Ok(());
        }
        self.wait_stored = true;
        // Release 0.2.0 drops a wait for a table when it writes a record.
        if !std::mem::replace(&mut self.wait_stored_completely, !self.record.is_in_table()) {
            store_wait(&self.inner, &self.owner, WaitUpdate::Started(&self.name)).await?;
        } else if !self.owner.inherited.is_empty() {
            // Another child process of the same owner may have removed the entry, if it waited for
            // the same lock.
            store_wait(&self.inner, &self.owner, WaitUpdate::Continues(&self.name)).await?;
        }
        check_for_deadlock(&self.inner, &self.owner, &self.name).await
    }

    /// Removes the stored wait before the caller receives the result.
    async fn finish(mut self, result: Result<Option<Lock>>) -> Result<Option<Lock>> {
        if std::mem::take(&mut self.wait_stored) {
            let removed = store_wait(&self.inner, &self.owner, WaitUpdate::Ended(&self.name)).await;
            // If the lock was acquired, an old entry is harmless: the owner holds the lock that it
            // seems to wait for, so it can continue.
            if matches!(result, Ok(None)) {
                removed?;
            }
        }
        result
    }
}

impl Drop for LockAcquisition {
    fn drop(&mut self) {
        self.checks.delete_expired();
        let (claim_may_exist, wait_stored) = (self.claim_may_exist, self.wait_stored);
        if !claim_may_exist && !wait_stored {
            return;
        }
        let (inner, owner, name) = (self.inner.clone(), self.owner.clone(), self.name.clone());
        let (record, session, id) = (self.record.clone(), self.session.clone(), self.claim.id.clone());
        let leave = move |id: String| -> BoxFuture<'static, _> {
            let (record, leave) =
                (record.clone(), move |state: &mut LockState| Ok(Transition::Write(state.leave(&id))));
            Box::pin(async move { record.change(leave).await.map(drop) })
        };
        let withdrawal =
            claim_may_exist.then(|| inner.dropped_claims.withdraw(name.clone(), session, id, leave));
        let leases = self.inner.leases.clone();
        let pending = self.inner.pending_release();
        // If the thread cannot be started, the claim ends with the session.
        let _ = leases.in_background(Box::pin(async move {
            let _pending = pending;
            if let Some(withdrawal) = withdrawal {
                withdrawal.await;
            }
            if wait_stored {
                let _ = store_wait(&inner, &owner, WaitUpdate::Ended(&name)).await;
            }
        }));
    }
}
