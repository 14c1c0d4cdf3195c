//! Until when a lease is valid, shared by the renewal task and the users of the lease.

use std::{fmt, sync::Arc, time::Duration};

use leasehold_core::{Clock, Error};
use tokio::sync::watch;

use crate::Token;

/// The reason why a lease, lock or leadership ended.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EndReason {
    /// No renewal was acknowledged in time. Another node may acquire the lease.
    Expired,
    /// Another holder has written its fencing token into the record.
    Superseded {
        /// The fencing token of that holder.
        by: Token,
    },
    /// The record was deleted from the store. Fencing tokens may restart.
    Removed,
    /// The lease was released or dropped.
    Released,
    /// The lease was transferred to another node.
    Transferred {
        /// The name of that node.
        to: String,
    },
}

impl fmt::Display for EndReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Expired => f.write_str("it could not be renewed in time"),
            Self::Superseded { by } => write!(f, "fencing token {by} holds it now"),
            Self::Removed => f.write_str("its record was deleted from the store"),
            Self::Released => f.write_str("it was released"),
            Self::Transferred { to } => write!(f, "it was transferred to {to}"),
        }
    }
}

/// The validity of a lease, or of a lock that depends on one. Once ended, it stays ended.
#[derive(Debug)]
pub(crate) struct Validity {
    clock: Arc<dyn Clock>,
    state: watch::Sender<ValidityState>,
    /// If the parent ends, this ends for the same reason.
    parent: Option<Arc<Self>>,
}

#[derive(Debug)]
struct ValidityState {
    /// The boot time of the expiry.
    until: Duration,
    end: Option<EndReason>,
    /// The error of the last renewal, if it failed.
    renewal_error: Option<Error>,
}

impl Validity {
    /// Creates a validity that expires at the boot time `until`.
    pub(crate) fn new(clock: Arc<dyn Clock>, until: Duration) -> Self {
        let state = ValidityState { until, end: None, renewal_error: None };
        Self { clock, state: watch::Sender::new(state), parent: None }
    }

    /// Creates a validity without its own expiry. It lasts until it is ended or `parent` ends.
    pub(crate) fn within(parent: Arc<Self>) -> Self {
        Self { parent: Some(parent.clone()), ..Self::new(parent.clock.clone(), Duration::MAX) }
    }

    /// Returns the time until the expiry, or zero if it has ended.
    pub(crate) fn remaining(&self) -> Duration {
        let state = self.state.borrow();
        match (&state.end, &self.parent) {
            (Some(_), _) => Duration::ZERO,
            (None, Some(parent)) => parent.remaining(),
            (None, None) => state.until.saturating_sub(self.clock.boottime()),
        }
    }

    /// Moves the expiry to `until`. Returns `false` and changes nothing if it has ended already.
    pub(crate) fn extend(&self, until: Duration) -> bool {
        if self.end_reason().is_some() {
            return false;
        }
        let mut extended = false;
        self.state.send_if_modified(|state| {
            extended = state.end.is_none();
            let moved = extended && until != state.until;
            if moved {
                state.until = until;
            }
            moved
        });
        extended
    }

    /// Returns the error of the last renewal, or `None` if it succeeded.
    pub(crate) fn renewal_error(&self) -> Option<Error> {
        match &self.parent {
            Some(parent) => parent.renewal_error(),
            None => self.state.borrow().renewal_error.clone(),
        }
    }

    /// Remembers the error of the last renewal, and returns that of the previous one.
    pub(crate) fn replace_renewal_error(&self, error: Option<Error>) -> Option<Error> {
        let mut previous = error;
        self.state.send_if_modified(|state| {
            std::mem::swap(&mut state.renewal_error, &mut previous);
            false
        });
        previous
    }

    /// Ends the validity for `reason`, unless it has ended already.
    pub(crate) fn end(&self, reason: EndReason) {
        self.end_if(reason, |_| true);
    }

    fn end_if(&self, reason: EndReason, condition: impl FnOnce(&ValidityState) -> bool) {
        self.state.send_if_modified(|state| {
            let ends = state.end.is_none() && condition(state);
            if ends {
                state.end = Some(reason);
            }
            ends
        });
    }

    /// Returns why the validity has ended, or `None` if it has not.
    ///
    /// This checks the clock. The first caller after the expiry ends the validity for all others.
    pub(crate) fn end_reason(&self) -> Option<EndReason> {
        if let Some(reason) = self.parent.as_ref().and_then(|parent| parent.end_reason()) {
            self.end(reason);
        }
        let now = self.clock.boottime();
        {
            let state = self.state.borrow();
            if state.end.is_some() || now < state.until {
                return state.end.clone();
            }
        }
        self.end_if(EndReason::Expired, |state| now >= state.until);
        self.state.borrow().end.clone()
    }

    /// Waits until the validity ends, and returns the reason. Checks the clock every `interval`.
    pub(crate) async fn ended(self: Arc<Self>, interval: Duration) -> EndReason {
        let mut changes = self.state.subscribe();
        let mut parent_changes = self.parent.as_ref().map(|parent| parent.state.subscribe());
        loop {
            changes.mark_unchanged();
            if let Some(parent_changes) = &mut parent_changes {
                parent_changes.mark_unchanged();
            }
            if let Some(reason) = self.end_reason() {
                return reason;
            }
            // One long sleep would be wrong: it does not count the time that the machine is
            // suspended. The expiry does count it.
            let pause = self.remaining().min(interval);
            tokio::select! {
                biased;
                _ = changes.changed() => {}
                () = changed(&mut parent_changes) => {}
                () = self.clock.sleep(pause) => {}
            }
        }
    }
}

/// Waits for the next change. Never returns if there is nothing to watch.
async fn changed(receiver: &mut Option<watch::Receiver<ValidityState>>) {
    if let Some(receiver) = receiver
        && receiver.changed().await.is_ok()
    {
        return;
    }
    std::future::pending().await
}
