//! The state of a lock at the time of one read.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use leasehold_core::ProcessStatus;

use super::state::{Claim, Holder, LockState};
use crate::{Token, Ttl, age::MAX_AGE_ERROR};

/// The state of a lock at the time of one read, returned by
/// [`Locks::observe`](crate::Locks::observe).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockView {
    /// The name of the lock.
    pub name: String,
    /// Its [table](crate::Locks::table), or `None` for a plain lock.
    pub table: Option<String>,
    /// The number of permits if it is a semaphore.
    pub permits: Option<u32>,
    /// The last fencing token that was granted.
    pub token: Token,
    /// The current holders. A holder that has crashed is included until another process waits for
    /// the lock and its session expires.
    pub holders: Vec<Participant>,
    /// The requests in the queue, in order. If more than 16 wait, all of them are only stored if
    /// they are [fair](super::LockRequest::fair).
    pub queue: Vec<Participant>,
}

/// A holder of a lock, or a request in its queue.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Participant {
    /// The name of the node.
    pub node: String,
    /// The owner; see [`Locks::owner`](crate::Locks::owner).
    pub owner: String,
    /// `true` if the lock is shared.
    pub shared: bool,
    /// The fencing token. `None` for a request in the queue.
    pub token: Option<Token>,
    /// The time at which the lock was granted, by the clock of the machine that granted it. It is
    /// meant for people. `None` for a request in the queue.
    pub since: Option<SystemTime>,
    /// The ID of the session; see [`Locks::session`](crate::Locks::session).
    pub session: String,
}

/// The state of a session at the time of one read, returned by
/// [`Locks::session`](crate::Locks::session).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SessionView {
    /// The time that the session lasts without a renewal.
    pub ttl: Ttl,
    /// The time since the last renewal, by the clock of the store. `None` if it is not known.
    pub last_renewal: Option<Duration>,
    /// The state of the process, if the store knows it.
    pub process: ProcessStatus,
}

impl SessionView {
    /// Returns `true` if the process has ended, or has not renewed the session in time.
    pub fn seems_expired(&self) -> bool {
        self.process == ProcessStatus::Ended
            || self.last_renewal.is_some_and(|age| age > self.ttl.takeover_delay() + MAX_AGE_ERROR)
    }
}

impl LockView {
    pub(super) fn new(table: Option<&str>, name: &str, state: &LockState) -> Self {
        let waiting = |claim: &Claim| Participant {
            node: claim.node.clone(),
            owner: claim.owner.clone(),
            shared: claim.shared,
            token: None,
            since: None,
            session: claim.session.clone(),
        };
        let holder = |holder: &Holder| Participant {
            token: Some(holder.token),
            since: holder.since.and_then(|since| UNIX_EPOCH.checked_add(Duration::from_secs(since))),
            ..waiting(&holder.claim)
        };
        Self {
            name: name.to_owned(),
            table: table.map(str::to_owned),
            permits: (state.permits > 0).then_some(state.permits),
            token: state.token,
            holders: state.holders.iter().map(holder).collect(),
            queue: state.queue.iter().map(waiting).collect(),
        }
    }

    /// Returns whether the lock has no holder and no queue.
    pub fn is_free(&self) -> bool {
        self.holders.is_empty() && self.queue.is_empty()
    }
}
