//! The state machine that renews a lease until it ends, and releases it.

use std::time::Duration;

use leasehold_core::{Error, Precondition, Version};

use super::{
    acquire::Grant,
    attempt::{Attempt, Resolution},
    step::{Command, Event, Now},
};
use crate::{
    LeaseState, Token, Ttl,
    call::{CALL_WITHIN, may_recover},
    lease::record::Record,
};

/// The reason why a lease ended, with the data to act on it.
#[derive(Debug)]
pub(crate) enum End {
    /// No renewal was acknowledged in time.
    Expired,
    /// The record contains this other fencing token.
    Superseded(Token),
    /// The record was deleted from the store.
    Removed,
    /// The lease was released or transferred. Contains the record that is stored now.
    Released(Box<Record>, Version),
    /// The lease could not be released or transferred.
    ReleaseFailed(Error),
}

/// A lease that is held under one fencing token.
#[derive(Clone, Debug)]
pub(crate) struct RenewMachine {
    ttl: Ttl,
    record: Record,
    version: Version,
    /// The boot time at which the lease expires.
    valid_until: Duration,
    /// The boot time of the next renewal.
    renew_at: Duration,
    /// The state to write when the lease is released.
    release_as: Option<LeaseState>,
    phase: RenewPhase,
    failures: u32,
    last_error: Option<Error>,
}

/// The command in progress, with the write whose outcome is not known yet.
#[derive(Clone, Debug)]
enum RenewPhase {
    Idle,
    Writing(Attempt),
    Reading(Attempt),
    Sleeping(Attempt),
}

impl RenewMachine {
    pub(crate) fn new(grant: Grant) -> Self {
        let ttl = grant.record.ttl;
        Self {
            ttl,
            record: grant.record,
            version: grant.version,
            valid_until: grant.sent + ttl.validity(),
            renew_at: grant.sent + ttl.renewal(),
            release_as: None,
            phase: RenewPhase::Idle,
            failures: 0,
            last_error: None,
        }
    }

    /// Returns the boot time at which the lease expires.
    pub(crate) fn valid_until(&self) -> Duration {
        self.valid_until
    }

    /// Returns the version of the record, unless a write is unresolved or the lease has expired.
    pub(crate) fn settled_version(&self, now: &Now) -> Option<&Version> {
        (matches!(self.phase, RenewPhase::Idle) && now.boottime < self.valid_until).then_some(&self.version)
    }

    /// Returns the time limit of a write that is sent now.
    pub(crate) fn write_timeout(&self, now: &Now) -> Duration {
        // At most a third of the time to live, so that a call that hangs leaves time for another.
        self.valid_until.saturating_sub(now.boottime).min(self.ttl.renewal()).min(CALL_WITHIN)
    }

    /// Releases the lease instead of renewing it: the next new write stores `state`. A write in
    /// flight is resolved first.
    pub(crate) fn leave(&mut self, state: LeaseState) {
        self.release_as = Some(state);
    }

    pub(crate) fn step(&mut self, now: &Now, event: Event) -> Command<End> {
        if now.boottime >= self.valid_until {
            return self.expired();
        }
        match (std::mem::replace(&mut self.phase, RenewPhase::Idle), event) {
            (RenewPhase::Idle, _) => self.renew_or_wait(now),
            (RenewPhase::Sleeping(attempt), _) => self.send(now, attempt),
            (RenewPhase::Writing(attempt), event) => self.after_write(now, attempt, event),
            (RenewPhase::Reading(attempt), event) => self.after_read(now, attempt, event),
        }
    }

    fn renew_or_wait(&mut self, now: &Now) -> Command<End> {
        if let Some(state) = self.release_as.clone() {
            return self.write(now, state);
        }
        match self.renew_at.checked_sub(now.boottime).filter(|left| !left.is_zero()) {
            // Sleeps are short because they do not count the time that the machine is suspended.
            // The deadline does count it.
            Some(left) => Command::Sleep(left.min(self.ttl.poll())),
            None => self.write(now, LeaseState::Held),
        }
    }

    fn write(&mut self, now: &Now, state: LeaseState) -> Command<End> {
        let record = Record { state, ..self.record.successor(now.operation()) };
        self.send(now, Attempt::new(record, Precondition::Matches(self.version.clone()), now))
    }

    fn send(&mut self, now: &Now, mut attempt: Attempt) -> Command<End> {
        let command = attempt.send(now, self.write_timeout(now));
        self.phase = RenewPhase::Writing(attempt);
        command
    }

    fn after_write(&mut self, now: &Now, mut attempt: Attempt, event: Event) -> Command<End> {
        match event {
            Event::Written(version) => {
                let sent = attempt.last_sent;
                self.applied(now, attempt, version, sent)
            }
            Event::Failed(error) => {
                attempt.failed(&error);
                if error.is_conflict() {
                    let within = CALL_WITHIN.min(self.ttl.renewal());
                    self.phase = RenewPhase::Reading(attempt);
                    return Command::Read { if_none_match: None, within };
                }
                self.retry(now, attempt, error)
            }
            Event::Woke | Event::Absent | Event::Unchanged | Event::Found(..) | Event::Process(_) => {
                self.send(now, attempt)
            }
        }
    }

    /// Resolves a write that conflicted, from the stored record.
    fn after_read(&mut self, now: &Now, attempt: Attempt, event: Event) -> Command<End> {
        match event {
            Event::Found(record, version, _) => match attempt.resolve(Some((&record, &version))) {
                Resolution::Applied => {
                    // Any of the copies may be the one that was applied, so count from the first.
                    let sent = attempt.first_sent;
                    self.applied(now, attempt, version, sent)
                }
                Resolution::Pending => self.send(now, attempt),
                // The release was applied, and another node has acquired the lease since.
                Resolution::Superseded
                    if attempt.record.state != LeaseState::Held
                        && record.recent.contains(&attempt.record.operation) =>
                {
                    Command::Done(End::Released(record, version))
                }
                Resolution::Superseded => Command::Done(End::Superseded(record.token)),
            },
            Event::Absent => Command::Done(End::Removed),
            Event::Failed(error) => self.retry(now, attempt, error),
            Event::Woke | Event::Unchanged | Event::Written(_) | Event::Process(_) => self.send(now, attempt),
        }
    }

    fn applied(&mut self, now: &Now, attempt: Attempt, version: Version, sent: Duration) -> Command<End> {
        self.failures = 0;
        self.last_error = None;
        if attempt.record.state != LeaseState::Held {
            return Command::Done(End::Released(Box::new(attempt.record), version));
        }
        self.record = attempt.record;
        self.version = version;
        self.valid_until = self.valid_until.max(sent + self.ttl.validity());
        // The jitter spreads the renewals of leases that were acquired at the same time.
        self.renew_at = sent + self.ttl.renewal() / 2 + now.jitter(self.ttl.renewal()) / 2;
        self.renew_or_wait(now)
    }

    /// Waits before the write is sent again.
    ///
    /// Renewals are retried after every error, until the lease expires. A release is retried only
    /// after transient errors.
    fn retry(&mut self, now: &Now, attempt: Attempt, error: Error) -> Command<End> {
        let error = attempt.qualify(error);
        if self.release_as.is_some() && attempt.record.state != LeaseState::Held && !may_recover(&error) {
            return Command::Done(End::ReleaseFailed(error));
        }
        self.failures += 1;
        self.last_error = Some(error);
        self.phase = RenewPhase::Sleeping(attempt);
        let left = self.valid_until.saturating_sub(now.boottime);
        Command::Sleep(now.backoff(self.failures, self.ttl.poll()).min(left))
    }

    fn expired(&mut self) -> Command<End> {
        match (self.release_as.take(), self.last_error.take()) {
            (Some(_), Some(error)) => Command::Done(End::ReleaseFailed(error)),
            _ => Command::Done(End::Expired),
        }
    }
}
