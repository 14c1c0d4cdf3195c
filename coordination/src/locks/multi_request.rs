//! The request for several locks at once.

use std::{future::IntoFuture, marker::PhantomData, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use leasehold_core::Result;

use super::{
    acquisition::LockOptions, inner::LocksInner, lock::Lock, mode::LockMode, owner::Owner, record::lock_id,
};
use crate::{Wait, wait::without_limit};

/// A request for several exclusive locks at once, created by [`Locks::all`](crate::Locks::all).
///
/// Awaiting it returns the locks in the order of the names in the request, and waits for as long as
/// they are not free. After [`try_now`](MultiLockRequest::try_now) or
/// [`within`](MultiLockRequest::within), awaiting it returns an `Option<Vec<Lock>>` instead: `None`
/// if not all locks were acquired in that time. No lock is held then.
///
/// A name that occurs twice is locked once.
///
/// # Errors
/// As for [`LockRequest`](super::LockRequest). Locks that were acquired already are released.
///
/// # Cancel safety
/// As for [`LockRequest`](super::LockRequest). Locks that were acquired already are released.
///
/// # Cost
/// For each lock as for [`LockRequest`](super::LockRequest).
///
/// # Examples
///
/// ```
/// # use leasehold_coordination::{Locks, Node};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
/// let locks = Locks::connect(store, Node::new("node-1")?).await?;
/// let accounts = locks.all(["alice", "bob"]).await?;
/// assert!(locks.all(["bob", "carol"]).try_now().await?.is_none());
/// # drop(accounts);
/// locks.close().await
/// # }
/// ```
#[must_use = "nothing is sent before .await"]
#[derive(Debug)]
pub struct MultiLockRequest<T = Vec<Lock>> {
    options: MultiLockOptions,
    returns: PhantomData<fn() -> T>,
}

#[derive(Debug)]
struct MultiLockOptions {
    inner: Arc<LocksInner>,
    owner: Arc<Owner>,
    table: Option<Arc<str>>,
    names: Vec<String>,
    wait: Wait,
    fair: bool,
    max_observed_ttl: Duration,
}

impl MultiLockRequest {
    pub(super) fn new(
        inner: Arc<LocksInner>,
        owner: Arc<Owner>,
        table: Option<Arc<str>>,
        names: Vec<String>,
    ) -> Self {
        let options = MultiLockOptions {
            inner,
            owner,
            table,
            names,
            wait: Wait::Forever,
            fair: false,
            max_observed_ttl: Duration::ZERO,
        };
        Self { options, returns: PhantomData }
    }
}

impl<T> MultiLockRequest<T> {
    /// Waits in the queue of each lock; see [`LockRequest::fair`](super::LockRequest::fair).
    pub fn fair(mut self) -> Self {
        self.options.fair = true;
        self
    }

    /// Works like [`Acquire::observe_holder`](crate::Acquire::observe_holder).
    pub fn observe_holder(self) -> Self {
        self.observe_holder_up_to(Duration::MAX)
    }

    /// Works like [`Acquire::observe_holder_up_to`](crate::Acquire::observe_holder_up_to).
    pub fn observe_holder_up_to(mut self, max_ttl: Duration) -> Self {
        self.options.max_observed_ttl = max_ttl;
        self
    }

    /// Does not wait for a [live](crate::Acquire) holder: returns `None` if one of the locks is not
    /// free.
    pub fn try_now(self) -> MultiLockRequest<Option<Vec<Lock>>> {
        self.wait(Wait::Try)
    }

    /// Waits for at most `duration` for all locks together, then returns `None`.
    pub fn within(self, duration: Duration) -> MultiLockRequest<Option<Vec<Lock>>> {
        self.wait(Wait::For(duration))
    }

    /// Waits as long as `wait` allows, then returns `None`. Use it if the time limit is a setting.
    pub fn wait(mut self, wait: Wait) -> MultiLockRequest<Option<Vec<Lock>>> {
        self.options.wait = wait;
        MultiLockRequest { options: self.options, returns: PhantomData }
    }
}

impl IntoFuture for MultiLockRequest {
    type Output = Result<Vec<Lock>>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(without_limit(self.options.acquire()))
    }
}

impl IntoFuture for MultiLockRequest<Option<Vec<Lock>>> {
    type Output = Result<Option<Vec<Lock>>>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.options.acquire()
    }
}

impl MultiLockOptions {
    fn acquire(self) -> BoxFuture<'static, Result<Option<Vec<Lock>>>> {
        Box::pin(async move {
            let clock = self.inner.store().environment().clock.clone();
            let start = clock.monotonic();
            let mut sorted = self.names.clone();
            sorted.sort_unstable();
            sorted.dedup();
            // Rejects an invalid name before any lock is acquired.
            for name in &sorted {
                lock_id(self.table.as_deref(), name)?;
            }
            let mut locks = Vec::new();
            for name in sorted {
                let wait = match self.wait {
                    Wait::For(total) => {
                        Wait::For(total.saturating_sub(clock.monotonic().saturating_sub(start)))
                    }
                    wait => wait,
                };
                let (inner, owner, table) = (self.inner.clone(), self.owner.clone(), self.table.clone());
                let (mode, fair, max_observed_ttl) = (LockMode::Exclusive, self.fair, self.max_observed_ttl);
                let options = LockOptions { inner, owner, table, name, mode, wait, fair, max_observed_ttl };
                match options.acquire().await {
                    Ok(Some(lock)) => locks.push(lock),
                    Ok(None) => {
                        release_all(locks).await?;
                        return Ok(None);
                    }
                    Err(error) => {
                        // A lock that cannot be released now ends with the session. The first error
                        // is more useful than one of the release.
                        let _ = release_all(locks).await;
                        return Err(error);
                    }
                }
            }
            let position = |lock: &Lock| self.names.iter().position(|name| name == lock.name());
            locks.sort_unstable_by_key(position);
            Ok(Some(locks))
        })
    }
}

/// Releases the locks in reverse order. Returns the first error.
async fn release_all(locks: Vec<Lock>) -> Result<()> {
    let mut result = Ok(());
    for lock in locks.into_iter().rev() {
        result = result.and(lock.release().await);
    }
    result
}
