//! Lets Leasehold's own polls and renewals share a few connections.
//!
//! A server has few connections for all its clients, and an idle process polls in bursts. The calls
//! of the program have the whole pool, which closes the connections that are not used any more.

use std::time::Duration;

use leasehold_core::{Key, Routine};
use leasehold_formats::Record;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::timeout,
};

use crate::session::Access;

/// The longest time that a poll waits for its lane, whose connections may have been dropped.
const MAX_POLL_WAIT: Duration = Duration::from_secs(1);
/// The same for a renewal. It also waits for at most a twentieth of its time to live.
const MAX_RENEWAL_WAIT: Duration = Duration::from_millis(500);

pub(crate) struct Lanes {
    polls: Semaphore,
    /// A waiter reads the sessions of all holders, so these reads may never pause.
    session_polls: Semaphore,
    /// A renewal waits for no poll.
    renewals: Semaphore,
}

impl Lanes {
    pub(crate) fn new() -> Self {
        Self { polls: Semaphore::new(2), session_polls: Semaphore::new(1), renewals: Semaphore::new(1) }
    }

    /// Waits until the current call may start. It occupies its lane until the result is dropped.
    pub(crate) async fn admit(&self, key: Option<&Key>, access: Access) -> Option<SemaphorePermit<'_>> {
        let (lane, max_wait) = match (Routine::current()?, access) {
            (Routine::Renewal(ttl), _) => (&self.renewals, MAX_RENEWAL_WAIT.min(ttl / 20)),
            (_, Access::Write) => return None,
            _ if key.is_some_and(|key| Record::Session.matches(key)) => (&self.session_polls, MAX_POLL_WAIT),
            _ => (&self.polls, MAX_POLL_WAIT),
        };
        timeout(max_wait, lane.acquire()).await.ok()?.ok()
    }
}

#[cfg(test)]
mod tests;
