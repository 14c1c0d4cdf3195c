//! A lock that this process holds.

use std::{
    fmt,
    future::Future,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use leasehold_core::{Error, ErrorKind, Result, Store};

use super::{record::split_id, release::HeldClaim};
use crate::{
    EndReason, FencedStore, Token,
    fenced::{CellCache, DEFAULT_MAX_CELL_BYTES, OwnedCells},
    lease::validity::Validity,
    periodic_run::{PeriodicRun, RunStart},
};

/// A lock that this process holds: exclusive, shared, or one permit of a semaphore.
///
/// It lasts until it is released or dropped, or until the session of its [`Locks`](crate::Locks)
/// ends. The session is renewed in the background on a separate thread.
///
/// **A lock alone does not protect data.** The process may be paused between a check of
/// [`is_valid`](Lock::is_valid) and the next write. Another process may acquire the lock in that
/// time. Write through [`fenced`](Lock::fenced), which rejects such late writes. Pass
/// [`token`](Lock::token) to other systems that can compare it.
///
/// Dropping the lock releases it in the background and reports no errors. If the process is about
/// to exit, await [`release`](Lock::release) or [`Locks::close`](crate::Locks::close) instead.
#[must_use = "a lock is released when it is dropped"]
pub struct Lock {
    /// `None` after the lock was released.
    claim: Option<HeldClaim>,
    /// The name, after the table if it has one.
    id: String,
    token: Token,
    exclusive: bool,
    validity: Arc<Validity>,
    cells: OwnedCells,
    poll: Duration,
}

impl Lock {
    pub(super) fn new(claim: HeldClaim, id: &str, token: Token, exclusive: bool) -> Self {
        claim.owner.held.lock().insert(claim.id.clone(), id.to_owned());
        claim.session.held_locks.fetch_add(1, Ordering::Relaxed);
        Self {
            id: id.to_owned(),
            token,
            exclusive,
            validity: Arc::new(Validity::within(claim.session.validity().clone())),
            cells: OwnedCells::sharing(
                CellCache::new(DEFAULT_MAX_CELL_BYTES),
                &claim.inner.limit,
                claim.inner.ttl,
            ),
            poll: claim.inner.ttl.poll(),
            claim: Some(claim),
        }
    }

    /// Returns the name of the lock.
    pub fn name(&self) -> &str {
        split_id(&self.id).1
    }

    /// Returns the [table](crate::Locks::table) of the lock, or `None` for a plain lock.
    pub fn table(&self) -> Option<&str> {
        split_id(&self.id).0
    }

    /// Returns the fencing token. It is greater than the token of every earlier holder.
    pub fn token(&self) -> Token {
        self.token
    }

    /// Returns the ID of the owner that holds the lock; see [`Locks::owner`](crate::Locks::owner).
    pub fn owner(&self) -> &str {
        self.claim.as_ref().map_or("", |claim| &claim.owner.id)
    }

    /// Returns a text that lets a child process take part in the deadlock detection of this owner.
    ///
    /// Use it if this process starts another one under the lock and waits for it. Pass the text,
    /// for example in an environment variable, to
    /// [`Locks::owner_with_context`](crate::Locks::owner_with_context) in the other process. It
    /// contains the names of the locks that the owner holds now, and no secrets.
    pub fn owner_context(&self) -> String {
        self.claim.as_ref().map_or_else(String::new, |claim| claim.owner.owner_context())
    }

    /// Returns the time until the lock expires if no further renewal of the session succeeds.
    /// Returns zero if the lock has ended.
    pub fn remaining(&self) -> Duration {
        self.validity.remaining()
    }

    /// Returns the error of the last renewal of the session, or `None` if it succeeded.
    ///
    /// Renewals are retried until the session expires. After that, this says why.
    pub fn renewal_error(&self) -> Option<Error> {
        self.validity.renewal_error()
    }

    /// Returns whether the lock is held at this moment.
    ///
    /// The lock may end right after this call. To protect data, write through
    /// [`fenced`](Lock::fenced).
    pub fn is_valid(&self) -> bool {
        self.validity.end_reason().is_none()
    }

    /// Waits until the lock ends, and returns the reason. The future does not borrow the lock.
    ///
    /// # Cancel safety
    /// The future can be dropped and created again at any time.
    pub fn ended(&self) -> impl Future<Output = EndReason> + Send + 'static {
        Arc::clone(&self.validity).ended(self.poll)
    }

    /// Returns a view of `store` in which every write carries the fencing token of this lock and is
    /// conditional. See [`FencedStore`] for what it guarantees.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) for a shared lock and a semaphore.
    /// They have several holders at a time, which would reject each other's writes.
    pub fn fenced(&self, store: Store) -> Result<FencedStore> {
        if !self.exclusive {
            return Err(Error::invalid_input(format!(
                "the lock {:?} can have several holders, which would fence each other; use an exclusive lock",
                self.id
            )));
        }
        Ok(FencedStore::new(store, &self.id, self.token, Arc::clone(&self.validity), &self.cells))
    }

    /// Runs `job` unless it has succeeded in the last `period`, on any machine.
    ///
    /// Returns `None` if it is not due. It uses the record of `leasehold lock --once-per`, so a
    /// program and a cron line can share a job. A run that fails does not count. A run can start up
    /// to 10 % early, and the clocks of the store and of the machines must both show that it is
    /// due.
    ///
    /// # Errors
    /// - The error of `job`.
    /// - [`Fenced`](ErrorKind::Fenced) if the lock ends during `job`, which is then cancelled.
    /// - [`InvalidInput`](ErrorKind::InvalidInput) unless the lock is plain and exclusive.
    /// - The error of the store. If the job has run, another machine may repeat it.
    ///
    /// # Cost
    /// Up to three reads, and one put after a run.
    ///
    /// # Examples
    /// ```
    /// # use std::time::Duration;
    /// # use leasehold_coordination::{Locks, Node};
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
    /// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
    /// # let locks = Locks::connect(store.clone(), Node::new("node-1")?).await?;
    /// let (mut lock, day) = (locks.exclusive("report").await?, Duration::from_secs(24 * 3600));
    /// let report = async || store.put("report", "42 rows").await;
    /// assert!(lock.once_per(day, report()).await?.is_some());
    /// assert!(lock.once_per(day, report()).await?.is_none());
    /// lock.release().await
    /// # }
    /// ```
    pub async fn once_per<T, E: From<Error>>(
        &mut self,
        period: Duration,
        job: impl Future<Output = Result<T, E>>,
    ) -> Result<Option<T>, E> {
        let Some(claim) = self.claim.as_ref().filter(|_| self.exclusive && self.table().is_none()) else {
            let message = "a periodic job needs one holder and a lasting record; use a plain, exclusive lock";
            return Err(Error::invalid_input(message).into());
        };
        let run = async {
            let (store, node) = (claim.inner.store(), claim.inner.leases.node().name());
            let RunStart::Due(run) = PeriodicRun::start(store, &self.id, node, period).await? else {
                return Ok(None);
            };
            let output = job.await?;
            run.succeeded().await?;
            Ok(Some(output))
        };
        tokio::select! {
            biased;
            reason = self.ended() => {
                let message = format!("the lock {:?} has ended: {reason}; another machine runs the job", self.id);
                Err(Error::new(ErrorKind::Fenced, message).into())
            }
            output = run => output,
        }
    }

    /// Releases the lock. The next request in the queue then holds it immediately.
    ///
    /// Stop the work that depends on the lock first. The lock ends for this process when the method
    /// is called, even if the store does not respond. Transient errors are retried until the
    /// session ends.
    ///
    /// # Errors
    /// - [`Fenced`](ErrorKind::Fenced) if another process has taken the lock away.
    ///   If a plain lock has only expired, and has had no other holder, the release succeeds.
    /// - Any error of the store. The lock is then free after the session's time to live.
    ///
    /// # Cancel safety
    /// If the future is dropped, the release continues in the background.
    ///
    /// # Cost
    /// One conditional put if no other process has changed the record, otherwise one more read.
    pub async fn release(mut self) -> Result<()> {
        self.validity.end(EndReason::Released);
        match self.claim.take() {
            Some(claim) => claim.release().await,
            None => Ok(()),
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        self.validity.end(EndReason::Released);
        if let Some(claim) = self.claim.take() {
            drop(claim.release());
        }
    }
}

impl fmt::Debug for Lock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lock")
            .field("name", &self.id)
            .field("token", &self.token.get())
            .field("exclusive", &self.exclusive)
            .field("remaining", &self.remaining())
            .finish()
    }
}
