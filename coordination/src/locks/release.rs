//! Releases a lock, in the background if the caller does not wait.

use std::{
    pin::Pin,
    sync::{Arc, atomic::Ordering},
    task::{Context, Poll, ready},
};

use futures_util::future::BoxFuture;
use leasehold_core::{Error, ErrorKind, Result};

use super::{
    inner::{LocksInner, PendingRelease},
    owner::Owner,
    record::LockRecord,
    session::Session,
    state::ClaimStatus,
};
use crate::{call::may_recover, cas_record::Transition};

/// A claim in the record of a lock that was granted.
#[derive(Clone)]
pub(super) struct HeldClaim {
    pub(super) inner: Arc<LocksInner>,
    pub(super) owner: Arc<Owner>,
    pub(super) session: Arc<Session>,
    pub(super) record: LockRecord,
    pub(super) id: String,
}

impl HeldClaim {
    /// Releases the lock. If the future is dropped early, the release continues in the background.
    pub(super) fn release(self) -> ReleaseFuture {
        self.owner.held.lock().remove(&self.id);
        let state = Arc::new(ReleaseState { _pending: self.inner.pending_release(), claim: self });
        let shared = state.clone();
        ReleaseFuture {
            state: Some(state),
            release: Box::pin(async move { shared.claim.remove_from_record().await }),
        }
    }

    async fn remove_from_record(&self) -> Result<()> {
        let mut may_be_removed = false;
        loop {
            let id = self.id.clone();
            let removed = self.record.change(move |state| {
                Ok(match state.leave(&id) {
                    ClaimStatus::Held(_) | ClaimStatus::Queued(_) => Transition::Write(true),
                    ClaimStatus::Out => Transition::Keep(false),
                })
            });
            let session_is_valid = || self.session.validity().end_reason().is_none();
            match removed.await {
                Ok(removed) if removed || may_be_removed => {
                    self.session.held_locks.fetch_sub(1, Ordering::Relaxed);
                    return Ok(());
                }
                Ok(_) => {
                    let message =
                        "the lock had ended before it was released: its session could not be renewed in time";
                    return Err(self.record.with_context(Error::new(ErrorKind::Fenced, message)));
                }
                // `change` retries for 10 s only, and the caller waits for a result.
                Err(error) if (may_recover(&error) || error.is_conflict()) && session_is_valid() => {
                    may_be_removed |= error.is_indeterminate();
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// The future of [`HeldClaim::release`].
///
/// It runs on the caller's runtime, which avoids a change of threads. If it is dropped before it
/// completes, or fails, the release continues on the renewal thread.
pub(super) struct ReleaseFuture {
    /// `None` after the lock was released.
    state: Option<Arc<ReleaseState>>,
    release: BoxFuture<'static, Result<()>>,
}

struct ReleaseState {
    claim: HeldClaim,
    /// Makes [`Locks::close`](crate::Locks::close) wait for this release.
    _pending: PendingRelease,
}

impl Future for ReleaseFuture {
    type Output = Result<()>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let result = ready!(self.release.as_mut().poll(context));
        if result.as_ref().err().is_none_or(|error| error.kind() == ErrorKind::Fenced) {
            self.state = None;
        }
        Poll::Ready(result)
    }
}

impl Drop for ReleaseFuture {
    fn drop(&mut self) {
        let Some(state) = self.state.take() else { return };
        let leases = state.claim.inner.leases.clone();
        // Starts over, because a request in flight depends on the runtime that sent it. If the
        // thread cannot be started, the lock ends with the session.
        let _ = leases.in_background(Box::pin(async move {
            let claim = &state.claim;
            claim.session.remove_claim(|| Box::pin(claim.remove_from_record())).await;
        }));
    }
}
