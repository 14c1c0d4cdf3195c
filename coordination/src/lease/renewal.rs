//! Renews one lease until it ends, and releases it.

mod thread;

use std::sync::Arc;

use leasehold_core::{Error, ErrorKind, Result, Routine};
pub(crate) use thread::RenewalThread;
pub use thread::spawn_background;
use tokio::sync::oneshot;
use tracing::{debug, warn};

use super::{
    cache::RecordCache,
    driver::Driver,
    holder_process::RecordedProcess,
    machine::{Command, End, Event, ObservedRecord, RenewMachine},
    validity::{EndReason, Validity},
};
use crate::{LeaseState, Token, Ttl};

type ReleaseReply = oneshot::Sender<Result<RecordAfterRelease>>;

/// The state of the record after a release has succeeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecordAfterRelease {
    Deleted,
    MayExist,
}

/// A request to release the lease.
#[derive(Debug)]
pub(crate) struct ReleaseRequest {
    /// The state to store: released or handed over.
    pub(crate) state: LeaseState,
    /// `true` to delete the record instead, if one write is enough for that.
    pub(crate) prefers_delete: bool,
    /// The mark of the call that has asked for the release.
    pub(crate) routine: Option<Routine>,
    pub(crate) reply: ReleaseReply,
}

/// The background task that renews one lease.
pub(crate) struct RenewalTask {
    pub(crate) driver: Driver,
    pub(crate) ttl: Ttl,
    pub(crate) validity: Arc<Validity>,
    pub(crate) cache: Arc<RecordCache>,
    pub(crate) name: String,
    pub(crate) token: Token,
    pub(crate) process: Option<RecordedProcess>,
    /// Closed without a request if the [`Lease`](crate::Lease) was dropped.
    pub(crate) release: oneshot::Receiver<ReleaseRequest>,
    /// `true` if a delete of this task was applied, or may still be applied.
    pub(crate) may_be_deleted: bool,
}

impl RenewalTask {
    /// Renews the lease until it ends. Releases it on request, or when its handle is dropped.
    pub(crate) async fn run(mut self, mut machine: RenewMachine) {
        let mut reply = None;
        let mut releasing = false;
        let mut prefers_delete = false;
        let mut routine = Some(Routine::Renewal(self.ttl.get()));
        let mut event = Event::Woke;
        loop {
            if !releasing && let Some(request) = try_receive(&mut self.release) {
                releasing = true;
                (reply, prefers_delete, routine) = begin_release(&mut machine, request);
            }
            if std::mem::take(&mut prefers_delete) && self.delete(&machine).await {
                return self.finish(End::Removed, reply);
            }
            let command = machine.step(&self.driver.now(), event);
            if !self.validity.extend(machine.valid_until())
                && self.validity.end_reason() == Some(EndReason::Expired)
            {
                // Another task has seen the lease expire before this renewal was acknowledged, and
                // may have acted on it.
                return self.finish(End::Expired, reply);
            }
            let result = if matches!(command, Command::Sleep(_)) && !releasing {
                tokio::select! {
                    biased;
                    request = &mut self.release => {
                        releasing = true;
                        (reply, prefers_delete, routine) = begin_release(&mut machine, request.ok());
                        Ok(Event::Woke)
                    }
                    result = self.driver.perform(command) => result,
                }
            } else {
                Routine::mark(routine, self.driver.perform(command)).await
            };
            match result {
                Ok(next) => {
                    if !releasing {
                        self.record_result(&next);
                    }
                    event = next;
                }
                Err(end) => return self.finish(end, reply),
            }
        }
    }

    /// Tries once to delete the record. Returns `false` if the lease has to be released instead.
    async fn delete(&mut self, machine: &RenewMachine) -> bool {
        let now = self.driver.now();
        let Some(version) = machine.settled_version(&now) else { return false };
        let result = self.driver.delete(version.clone(), machine.write_timeout(&now)).await;
        self.may_be_deleted = result.as_ref().err().is_none_or(Error::is_indeterminate);
        result.is_ok()
    }

    /// Remembers whether the last renewal failed. Logs a warning when renewals start to fail, while
    /// the lease is still valid.
    fn record_result(&self, event: &Event) {
        match event {
            Event::Written(_) => drop(self.validity.replace_renewal_error(None)),
            // A conflict is not a failure yet: the next read shows which write caused it.
            Event::Failed(error) if !error.is_conflict() => {
                let is_first = self.validity.replace_renewal_error(Some(error.clone())).is_none();
                if is_first {
                    let (lease, token) = (&*self.name, self.token.get());
                    let remaining = self.validity.remaining();
                    warn!(lease, token, ?remaining, %error, "renewal failed; it is retried");
                }
            }
            _ => {}
        }
    }

    /// Ends the lease locally, logs the reason, and replies to a release request.
    fn finish(mut self, end: End, reply: Option<ReleaseReply>) {
        if let (End::Released(..) | End::Superseded(_) | End::Removed, Some(process)) =
            (&end, self.process.take())
        {
            process.was_removed();
        }
        let (reason, result) = match end {
            End::Released(record, version) => {
                let (since, age) = (self.driver.now().monotonic, None);
                self.cache.put(&self.name, Some(ObservedRecord { record: *record, version, since, age }));
                (EndReason::Released, Ok(RecordAfterRelease::MayExist))
            }
            End::Removed if self.may_be_deleted => (EndReason::Released, Ok(RecordAfterRelease::Deleted)),
            // The lease was valid when the delete was sent. A waiter can have created the record
            // again since.
            End::Superseded(_) | End::Expired if self.may_be_deleted => {
                (EndReason::Released, Ok(RecordAfterRelease::MayExist))
            }
            End::Expired => (EndReason::Expired, Err(already_ended(&EndReason::Expired))),
            End::Superseded(by) => {
                (EndReason::Superseded { by }, Err(already_ended(&EndReason::Superseded { by })))
            }
            End::Removed => (EndReason::Removed, Err(already_ended(&EndReason::Removed))),
            End::ReleaseFailed(error) => (EndReason::Expired, Err(error)),
        };
        let (lease, token) = (&*self.name, self.token.get());
        match &result {
            Ok(_) => debug!(lease, token, "lease released"),
            Err(error) => {
                warn!(lease, token, %error, %reason, "lease lost");
                leasehold_core::metric!(Counter, "leasehold_leases_lost_total").increment(1);
            }
        }
        self.validity.end(reason);
        let late_request = || try_receive(&mut self.release).flatten().map(|request| request.reply);
        if let Some(reply) = reply.or_else(late_request) {
            // Fails if the caller no longer waits for the result.
            let _ = reply.send(result.map_err(|error| self.driver.with_context(error)));
        }
    }
}

/// Returns `None` if there is no request yet, and `Some(None)` if the handle was dropped.
fn try_receive(release: &mut oneshot::Receiver<ReleaseRequest>) -> Option<Option<ReleaseRequest>> {
    match release.try_recv() {
        Ok(request) => Some(Some(request)),
        Err(oneshot::error::TryRecvError::Closed) => Some(None),
        Err(oneshot::error::TryRecvError::Empty) => None,
    }
}

/// Passes the request to the machine. Without a request, the handle was dropped: the lease is
/// released. Returns the channel for the reply, whether the request prefers a delete, and its mark.
fn begin_release(
    machine: &mut RenewMachine,
    request: Option<ReleaseRequest>,
) -> (Option<ReleaseReply>, bool, Option<Routine>) {
    let (state, result) = match request {
        Some(request) => (request.state, (Some(request.reply), request.prefers_delete, request.routine)),
        None => (LeaseState::Released, (None, false, None)),
    };
    machine.leave(state);
    result
}

/// Returns the error for a release of a lease that had already ended.
pub(crate) fn already_ended(reason: &EndReason) -> Error {
    Error::new(ErrorKind::Fenced, format!("the lease had ended before it was released: {reason}"))
}
