//! A lease that this process holds.

use std::{fmt, future::Future, sync::Arc, time::Duration};

use leasehold_core::{Error, Result, Routine, Store};
use tokio::sync::oneshot;

use super::{
    driver::Driver,
    holder_process::RecordedProcess,
    inner::LeasesInner,
    machine::{Grant, RenewMachine},
    renewal::{RecordAfterRelease, ReleaseRequest, RenewalTask, already_ended},
    validity::{EndReason, Validity},
};
use crate::{FencedStore, LeaseState, Node, Token, Ttl, fenced::OwnedCells, node::check_node};

/// A lease that this process holds.
///
/// The lease is renewed in the background, at least once in each third of its time to live, until
/// it is released, transferred or dropped. It ends when its time to live has passed since the last
/// acknowledged renewal was *sent*. The clock for that also runs while the machine is suspended.
///
/// **A lease alone does not protect data.** The process may be paused between a check of
/// [`is_valid`](Lease::is_valid) and the next write. Another node may acquire the lease in that
/// time. Write through [`fenced`](Lease::fenced), which rejects such late writes. Pass
/// [`token`](Lease::token) to other systems that can compare it.
///
/// Dropping the lease releases it in the background and reports no errors. If the process is about
/// to exit, await [`release`](Lease::release) instead.
#[must_use = "a lease is released when it is dropped"]
pub struct Lease {
    name: String,
    node: Node,
    token: Token,
    ttl: Ttl,
    validity: Arc<Validity>,
    cells: OwnedCells,
    release: Option<oneshot::Sender<ReleaseRequest>>,
    /// Keeps the renewal thread alive.
    _inner: Arc<LeasesInner>,
}

/// Starts the renewals of an acquired lease, and returns its handle.
pub(super) fn start(
    inner: &Arc<LeasesInner>,
    name: &str,
    driver: Driver,
    grant: Grant,
    process: Option<RecordedProcess>,
) -> Result<Lease> {
    let (token, ttl) = (grant.record.token, grant.record.ttl);
    let machine = RenewMachine::new(grant);
    let clock = inner.store.environment().clock.clone();
    let validity = Arc::new(Validity::new(clock, machine.valid_until()));
    let (release, requests) = oneshot::channel();
    let task = RenewalTask {
        driver,
        ttl,
        validity: validity.clone(),
        cache: inner.cache.clone(),
        name: name.to_owned(),
        token,
        process,
        release: requests,
        may_be_deleted: false,
    };
    inner.renewal_thread.spawn(Box::pin(task.run(machine)))?;
    tracing::debug!(lease = name, token = token.get(), node = inner.node.name(), "lease acquired");
    let (name, node, cells) = (name.to_owned(), inner.node.clone(), OwnedCells::new(ttl));
    Ok(Lease { name, node, token, ttl, validity, cells, release: Some(release), _inner: inner.clone() })
}

impl Lease {
    /// Returns the name of the lease.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the node that holds the lease.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Returns the fencing token. It is greater than the token of every earlier holder.
    pub fn token(&self) -> Token {
        self.token
    }

    /// Returns how long the lease lasts without a renewal.
    pub fn ttl(&self) -> Ttl {
        self.ttl
    }

    pub(crate) fn validity(&self) -> &Arc<Validity> {
        &self.validity
    }

    /// Returns the time until the lease expires if no further renewal succeeds. Returns zero if the
    /// lease has ended.
    pub fn remaining(&self) -> Duration {
        self.validity.remaining()
    }

    /// Returns the error of the last renewal, or `None` if it succeeded.
    ///
    /// Renewals are retried until the lease expires. After that, this says why.
    pub fn renewal_error(&self) -> Option<Error> {
        self.validity.renewal_error()
    }

    /// Returns whether the lease is held at this moment.
    ///
    /// The lease may end right after this call. To protect data, write through
    /// [`fenced`](Lease::fenced).
    pub fn is_valid(&self) -> bool {
        self.validity.end_reason().is_none()
    }

    /// Waits until the lease ends, and returns the reason. The future does not borrow the lease.
    ///
    /// It completes before another node can take the lease over, also if the store or the renewal
    /// thread hangs. It needs a running executor: a blocked runtime notices the end late.
    ///
    /// # Cancel safety
    /// The future can be dropped and created again at any time.
    pub fn ended(&self) -> impl Future<Output = EndReason> + Send + 'static {
        Arc::clone(&self.validity).ended(self.ttl.poll())
    }

    /// Returns a view of `store` in which every write carries the fencing token of this lease and
    /// is conditional.
    ///
    /// `store` may be another store than the one that contains the lease. See [`FencedStore`] for
    /// what it guarantees.
    pub fn fenced(&self, store: Store) -> FencedStore {
        FencedStore::new(store, &self.name, self.token, Arc::clone(&self.validity), &self.cells)
    }

    /// Releases the lease, so that another node can acquire it immediately.
    ///
    /// Stop the work that depends on the lease first. The lease ends for this process when the
    /// method is called, even if the store does not respond. Transient errors are retried until the
    /// lease would have expired.
    ///
    /// # Errors
    /// - [`Fenced`](leasehold_core::ErrorKind::Fenced) if the lease had already ended.
    /// - Any error of the store. The lease is then free after its time to live.
    ///
    /// # Cancel safety
    /// If the future is dropped, the release continues in the background.
    ///
    /// # Cost
    /// One conditional put.
    pub async fn release(self) -> Result<()> {
        self.end(LeaseState::Released, EndReason::Released, false).await.map(drop)
    }

    /// Ends the lease with a delete of its record, or else releases it. Returns whether the record
    /// was deleted. Only a store with conditional deletes notices if the lease was taken over.
    ///
    /// The fencing token is lost with the record, so the name must never be used again.
    pub(crate) async fn delete_or_release(self) -> Result<bool> {
        let record = self.end(LeaseState::Released, EndReason::Released, true).await?;
        Ok(record == RecordAfterRelease::Deleted)
    }

    /// Releases the lease to the node named `to`.
    ///
    /// That node can acquire the lease immediately, every other node after the time to live.
    ///
    /// # Errors
    /// As for [`release`](Lease::release).
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `to` is not a valid node name.
    /// The lease is then released for all nodes.
    ///
    /// # Cancel safety
    /// As for [`release`](Lease::release).
    ///
    /// # Cost
    /// One conditional put.
    pub async fn transfer_to(self, to: impl AsRef<str> + Send) -> Result<()> {
        let to = to.as_ref().to_owned();
        check_node(&to)?;
        self.end(LeaseState::Transferred { to: to.clone() }, EndReason::Transferred { to }, false)
            .await
            .map(drop)
    }

    async fn end(
        mut self,
        state: LeaseState,
        reason: EndReason,
        prefers_delete: bool,
    ) -> Result<RecordAfterRelease> {
        let earlier_end = self.validity.end_reason();
        self.validity.end(reason);
        let (reply, result) = oneshot::channel();
        let request = ReleaseRequest { state, prefers_delete, routine: Routine::current(), reply };
        let sent = self.release.take().is_some_and(|task| task.send(request).is_ok());
        let too_late = || already_ended(&earlier_end.unwrap_or(EndReason::Expired)).with_operation("release");
        if !sent {
            return Err(too_late());
        }
        result.await.unwrap_or_else(|_| Err(too_late()))
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        // Dropping the channel makes the renewal task release the lease.
        self.validity.end(EndReason::Released);
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lease")
            .field("name", &self.name)
            .field("token", &self.token.get())
            .field("node", &self.node.to_string())
            .field("remaining", &self.remaining())
            .finish()
    }
}
