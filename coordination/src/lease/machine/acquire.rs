//! The state machine that acquires a lease.
//!
//! It reads the record and writes its own claim if the lease is free. Otherwise it watches the
//! record. It takes the lease over in one of these cases:
//!
//! - The record has not changed for its whole time to live.
//! - The store reports that the process of the holder has ended.
//! - The record is older than its time to live, both by the clock of the store and by the time that
//!   the holder has written into it. This is not used if the process of the holder is running: the
//!   clock may have been set forward since the last renewal.

use std::time::Duration;

use leasehold_core::{Error, ErrorKind, Precondition, ProcessStatus, Result, Version};

use super::{
    attempt::{Attempt, Resolution},
    observed::ObservedRecord,
    step::{Command, Event, Now},
};
use crate::{
    LeaseState, Node, Token, Ttl,
    call::{CALL_WITHIN, RETRY_FOR, may_recover},
    lease::record::Record,
};

/// The time between the end of a holder's process and a takeover. The watchdog of a command uses it
/// to kill processes that the registry of the store does not know.
const TAKEOVER_PAUSE: Duration = Duration::from_millis(100);

/// The number of failures in a row that a request without a wait retries.
const MAX_QUICK_RETRIES: u32 = 5;

/// The time limit for a lease that is not free.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitLimit {
    Try,
    /// Until this time on the monotonic clock.
    Until(Duration),
    Forever,
}

/// A lease that was acquired.
#[derive(Clone, Debug)]
pub(crate) struct Grant {
    pub(crate) record: Record,
    pub(crate) version: Version,
    /// The boot time before the successful write was sent.
    pub(crate) sent: Duration,
}

/// The grant, or `None` if the lease was not free within the time limit.
pub(crate) type AcquireResult = Result<Option<Grant>>;

/// A request for a lease.
#[derive(Clone, Debug)]
pub(crate) struct AcquireMachine {
    node: Node,
    /// The ID of this process in the registry of the store.
    process: Option<String>,
    ttl: Ttl,
    wait: WaitLimit,
    /// `true` to take the lease from a holder that may still be valid.
    seizes: bool,
    /// `true` if the name is new, so that the claim needs no read.
    creates: bool,
    /// The monotonic time from which the record is read less often.
    slow_from: Option<Duration>,
    observed: Option<ObservedRecord>,
    /// The monotonic time after which the process of the holder was not running.
    holder_ended: Option<Duration>,
    /// Whether this request has read the record. It measures the age of later versions itself.
    has_read: bool,
    /// The greatest fencing token that was read. Tokens continue from it if the record was deleted.
    max_token: Token,
    phase: AcquirePhase,
    failures: u32,
    failing_since: Option<Duration>,
}

/// The command in progress, with the claim whose outcome is not known yet.
#[derive(Clone, Debug)]
enum AcquirePhase {
    Start,
    Reading(Option<Attempt>),
    CheckingProcess,
    Sleeping(Option<Attempt>),
    Writing(Attempt),
}

impl AcquireMachine {
    /// Creates a machine. `observed` is the last record that this process read, if any.
    pub(crate) fn new(node: Node, ttl: Ttl, wait: WaitLimit, observed: Option<ObservedRecord>) -> Self {
        let max_token = observed.as_ref().map_or(Token::new(0), |observed| observed.record.token);
        Self {
            node,
            process: None,
            ttl,
            wait,
            seizes: false,
            creates: false,
            slow_from: None,
            observed,
            holder_ended: None,
            has_read: false,
            max_token,
            phase: AcquirePhase::Start,
            failures: 0,
            failing_since: None,
        }
    }

    /// Sets the ID that the claims of this process contain.
    pub(crate) fn set_process(&mut self, process: Option<String>) {
        self.process = process;
    }

    /// Takes the lease even if its holder is valid. The holder loses it at its next renewal.
    pub(crate) fn seize(&mut self) {
        self.seizes = true;
    }

    /// Creates the record without a read. If it exists, the request continues as usual.
    pub(crate) fn create(&mut self) {
        self.creates = true;
    }

    /// Reads the record less often from the monotonic time `start`.
    pub(crate) fn slow_down_from(&mut self, start: Duration) {
        self.slow_from = Some(start);
    }

    /// Returns the last record that was read, for the next request of this process.
    pub(crate) fn into_observed(self) -> Option<ObservedRecord> {
        self.observed
    }

    /// Stops waiting for the lease. The machine still resolves a write in flight, and returns the
    /// lease if that write acquired it.
    pub(crate) fn stop_waiting(&mut self) {
        self.wait = WaitLimit::Try;
    }

    /// Returns whether a write was sent whose outcome is not known.
    pub(crate) fn has_unresolved_write(&self) -> bool {
        match &self.phase {
            AcquirePhase::Writing(_) => true,
            AcquirePhase::Reading(pending) | AcquirePhase::Sleeping(pending) => {
                pending.as_ref().is_some_and(|attempt| attempt.unknown)
            }
            AcquirePhase::Start | AcquirePhase::CheckingProcess => false,
        }
    }

    /// Returns whether the request has no time limit and the store has failed repeatedly.
    pub(crate) fn waits_for_store(&self) -> bool {
        self.wait == WaitLimit::Forever && self.failures > MAX_QUICK_RETRIES
    }

    pub(crate) fn step(&mut self, now: &Now, event: Event) -> Command<AcquireResult> {
        match (std::mem::replace(&mut self.phase, AcquirePhase::Start), event) {
            (AcquirePhase::Start, _) => match &self.observed {
                Some(observed) if self.is_free(&observed.record) => self.claim_observed(now),
                None if self.creates => self.claim(now, None),
                _ => self.read(None),
            },
            (AcquirePhase::Sleeping(None), _) => self.read(None),
            (AcquirePhase::Sleeping(Some(attempt)), _) => self.send(now, attempt),
            (AcquirePhase::Reading(pending), event) => self.after_read(now, pending, event),
            (AcquirePhase::CheckingProcess, Event::Process(status)) => {
                self.claim_if_expired_or_wait(now, status)
            }
            (AcquirePhase::CheckingProcess, _) => self.read(None),
            (AcquirePhase::Writing(attempt), event) => self.after_write(now, attempt, event),
        }
    }

    fn read(&mut self, pending: Option<Attempt>) -> Command<AcquireResult> {
        // To resolve a claim, the record itself is needed. "Not modified" would not be enough.
        let if_none_match = match (&self.observed, &pending) {
            (Some(observed), None) => Some(observed.version.clone()),
            _ => None,
        };
        self.phase = AcquirePhase::Reading(pending);
        Command::Read { if_none_match, within: CALL_WITHIN }
    }

    fn after_read(&mut self, now: &Now, pending: Option<Attempt>, event: Event) -> Command<AcquireResult> {
        match event {
            Event::Found(record, version, age) => {
                if let Some(attempt) = pending {
                    match attempt.resolve(Some((&record, &version))) {
                        // The failure count is kept. Otherwise a store that always answers too late
                        // would make this loop endless.
                        Resolution::Applied => {
                            return self.acquired(now, attempt.first_sent, *record, version);
                        }
                        Resolution::Pending => return self.send(now, attempt),
                        Resolution::Superseded => {}
                    }
                }
                self.reset_failures();
                self.observe(now, *record, version, age);
                self.claim_or_wait(now)
            }
            Event::Absent => {
                self.reset_failures();
                self.observed = None;
                match pending.filter(|attempt| attempt.resolve(None) == Resolution::Pending) {
                    Some(attempt) => self.send(now, attempt),
                    None => self.claim(now, None),
                }
            }
            Event::Failed(error) if may_recover(&error) => self.retry(now, pending, error),
            Event::Failed(error) => Self::fail(pending.as_ref(), error),
            Event::Unchanged | Event::Woke | Event::Written(_) | Event::Process(_) => {
                self.reset_failures();
                self.claim_or_wait(now)
            }
        }
    }

    fn observe(&mut self, now: &Now, record: Record, version: Version, age: Option<Duration>) {
        self.max_token = self.max_token.max(record.token);
        if self.observed.as_ref().is_none_or(|observed| observed.version != version) {
            self.holder_ended = None;
        }
        let age = age.filter(|_| !self.has_read);
        self.observed = Some(ObservedRecord::after(self.observed.take(), now, record, version, age));
        self.has_read = true;
    }

    /// Returns whether this node may acquire the lease without waiting for it to expire.
    fn is_free(&self, record: &Record) -> bool {
        self.seizes || record.is_free_for(&self.node)
    }

    /// Claims the lease if it is free. Otherwise finds out whether its holder is running.
    fn claim_or_wait(&mut self, now: &Now) -> Command<AcquireResult> {
        match &self.observed {
            None => self.read(None),
            Some(observed) if self.is_free(&observed.record) => self.claim_observed(now),
            Some(ObservedRecord {
                record: Record { process: Some(id), state: LeaseState::Held, .. },
                ..
            }) => {
                self.phase = AcquirePhase::CheckingProcess;
                Command::CheckProcess(id.clone())
            }
            Some(_) => self.claim_if_expired_or_wait(now, ProcessStatus::Unknown),
        }
    }

    /// Claims the lease if its holder has ended or has not renewed it. Otherwise waits for the next
    /// read.
    fn claim_if_expired_or_wait(&mut self, now: &Now, holder: ProcessStatus) -> Command<AcquireResult> {
        let Some(observed) = &self.observed else { return self.read(None) };
        let (ttl, remaining) = (observed.record.ttl, observed.remaining(now, holder));
        if remaining.is_zero() {
            return self.claim_observed(now);
        }
        if holder == ProcessStatus::Ended {
            let pause = TAKEOVER_PAUSE.min(ttl.poll());
            let ended = *self.holder_ended.get_or_insert(now.monotonic);
            if now.monotonic >= ended + pause {
                return self.claim_observed(now);
            }
            self.phase = AcquirePhase::Sleeping(None);
            return Command::Sleep(pause);
        }
        self.holder_ended = None;
        let is_slow = self.slow_from.is_some_and(|start| now.monotonic >= start);
        let pause = now.jitter(if is_slow { ttl.poll() * 3 / 2 } else { ttl.poll() }).min(remaining);
        let pause = match self.wait {
            WaitLimit::Forever => pause,
            WaitLimit::Until(end) if now.monotonic < end => pause.min(end.saturating_sub(now.monotonic)),
            WaitLimit::Try | WaitLimit::Until(_) => return Command::Done(Ok(None)),
        };
        self.phase = AcquirePhase::Sleeping(None);
        Command::Watch(pause)
    }

    fn claim_observed(&mut self, now: &Now) -> Command<AcquireResult> {
        let observed = self.observed.take();
        self.claim(now, observed)
    }

    /// Writes this node as the holder over `previous`, or creates the record.
    fn claim(&mut self, now: &Now, previous: Option<ObservedRecord>) -> Command<AcquireResult> {
        let operation = now.operation();
        let (record, base) = match previous {
            Some(previous) => (previous.record.successor(operation), Precondition::Matches(previous.version)),
            None => (self.first_record(operation), Precondition::Absent),
        };
        let record = Record {
            token: self.max_token.max(record.token).next(now.wall),
            holder: self.node.clone(),
            process: self.process.clone(),
            state: LeaseState::Held,
            ttl: self.ttl,
            ..record
        };
        self.send(now, Attempt::new(record, base, now))
    }

    fn first_record(&self, operation: String) -> Record {
        Record {
            token: self.max_token,
            holder: self.node.clone(),
            process: None,
            state: LeaseState::Held,
            sequence: 0,
            ttl: self.ttl,
            operation,
            recent: Vec::new(),
            written_ms: None,
        }
    }

    fn send(&mut self, now: &Now, mut attempt: Attempt) -> Command<AcquireResult> {
        // With a long time to live, a call that hangs is retried long before the lease would
        // expire.
        let command = attempt.send(now, self.ttl.validity().min(CALL_WITHIN));
        self.phase = AcquirePhase::Writing(attempt);
        command
    }

    fn after_write(&mut self, now: &Now, mut attempt: Attempt, event: Event) -> Command<AcquireResult> {
        match event {
            Event::Written(version) => self.acquired(now, attempt.last_sent, attempt.record, version),
            Event::Failed(error) => {
                let rejected = attempt.failed(&error);
                if rejected {
                    self.read(None)
                } else if error.is_conflict() {
                    self.read(Some(attempt))
                } else if may_recover(&error) {
                    self.retry(now, Some(attempt), error)
                } else {
                    Self::fail(Some(&attempt), error)
                }
            }
            Event::Woke | Event::Absent | Event::Unchanged | Event::Found(..) | Event::Process(_) => {
                self.send(now, attempt)
            }
        }
    }

    fn acquired(
        &mut self,
        now: &Now,
        sent: Duration,
        record: Record,
        version: Version,
    ) -> Command<AcquireResult> {
        self.max_token = self.max_token.max(record.token);
        if now.boottime < sent + self.ttl.validity() {
            return Command::Done(Ok(Some(Grant { record, version, sent })));
        }
        // The reply arrived after the lease had expired. The token was never used, so claim again.
        self.observed = Some(ObservedRecord::new(now, record, version, None));
        let too_slow = Error::new(
            ErrorKind::Timeout,
            format!("the store took longer than the lease lasts ({}); use a longer time to live", self.ttl),
        );
        if self.retries_exhausted(now, &too_slow) {
            Command::Done(Err(too_slow))
        } else {
            self.claim_observed(now)
        }
    }

    /// Waits before the next attempt, or fails with `error` if there were too many.
    fn retry(&mut self, now: &Now, pending: Option<Attempt>, error: Error) -> Command<AcquireResult> {
        if self.retries_exhausted(now, &error) {
            return Self::fail(pending.as_ref(), error);
        }
        self.phase = AcquirePhase::Sleeping(pending);
        Command::Sleep(now.backoff(self.failures, Duration::from_secs(1)))
    }

    /// Counts a failure. Returns whether the request should fail now.
    fn retries_exhausted(&mut self, now: &Now, error: &Error) -> bool {
        self.failures = self.failures.saturating_add(1);
        let since = *self.failing_since.get_or_insert(now.monotonic);
        let has_lasted = now.monotonic.saturating_sub(since) >= RETRY_FOR;
        match self.wait {
            WaitLimit::Try => has_lasted || self.failures > MAX_QUICK_RETRIES,
            WaitLimit::Until(end) if now.monotonic >= end => has_lasted || self.failures > 3,
            WaitLimit::Until(_) | WaitLimit::Forever => has_lasted && !error.is_outage(),
        }
    }

    fn reset_failures(&mut self) {
        self.failures = 0;
        self.failing_since = None;
    }

    fn fail(pending: Option<&Attempt>, error: Error) -> Command<AcquireResult> {
        Command::Done(Err(match pending {
            Some(attempt) => attempt.qualify(error),
            None => error,
        }))
    }
}
