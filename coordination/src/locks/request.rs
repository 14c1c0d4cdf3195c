//! The request for one lock and its options.

use std::{future::IntoFuture, marker::PhantomData, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use leasehold_core::Result;

use super::{acquisition::LockOptions, inner::LocksInner, lock::Lock, mode::LockMode, owner::Owner};
use crate::{Wait, wait::without_limit};

/// A request for a lock, created by [`Locks::exclusive`](crate::Locks::exclusive),
/// [`Locks::shared`](crate::Locks::shared) and [`Locks::semaphore`](crate::Locks::semaphore).
///
/// Awaiting it returns the [`Lock`], and waits for as long as it is not free. After
/// [`try_now`](LockRequest::try_now) or [`within`](LockRequest::within), awaiting it returns an
/// `Option<Lock>` instead: `None` if the lock was not acquired in that time.
///
/// A free lock is acquired immediately. Otherwise the request enters the queue, and each release
/// grants the lock to the first request in it. Only the first 16 requests that wait are in the
/// queue, unless they are [`fair`](LockRequest::fair). The others enter it when it is shorter. A
/// request that has missed free places for a second has priority over newer ones.
///
/// While it waits, this process checks the sessions of the holders and of the request ahead in the
/// queue. If a session has not been renewed for its time to live plus a safety margin, this process
/// removes it. It measures that time on its own monotonic clock. On a store without ages, it also
/// reads the other sessions ahead once, and again if one is overdue. So they expire together.
///
/// A request can be granted the lock while its future is not polled. It then holds the lock until
/// the future is polled or dropped.
///
/// # Errors
/// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the name is not valid or is the
///   name of a lease, or if the record has another format. Also if a running process uses the
///   name with another number of permits.
/// - [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if the stored value is not the record of a
///   lock.
/// - [`Conflict`](leasehold_core::ErrorKind::Conflict) with a [`Deadlock`](crate::Deadlock) if this
///   owner is the victim of a deadlock.
/// - [`Unavailable`](leasehold_core::ErrorKind::Unavailable) if 1,000 requests are still in the
///   queue at the time limit.
/// - [`Throttled`](leasehold_core::ErrorKind::Throttled) if its record in a
///   [table](crate::Locks::table) is still full at the time limit.
/// - Any permanent error of the store. Transient errors are retried for as long as the request
///   [waits](Wait), and at least for 10 s.
///
/// # Cancel safety
/// If the future is dropped, the request leaves the queue in the background. The lock is released
/// if it was acquired.
///
/// A later request starts at the end of the queue, but continues the wait for a dead holder. It
/// needs the time of six requests to replace one. A deadlock is only detected by a request that
/// waits for a second.
///
/// # Cost
/// One conditional put if this process last saw the state of the lock, otherwise one more read. The
/// put acquires the lock or enters the queue. The concurrent requests and releases of one
/// [`Locks`](crate::Locks) share their reads and puts, and a release wakes its waiting requests.
///
/// While waiting, one read of the lock, one for each holder and one for the request ahead in each
/// interval. The interval is a tenth of the session's time to live, but at least 10 ms and at most
/// one second. The reads return no content if nothing has changed. If the store reports changes,
/// the lock is also read after changes. Otherwise it is read more often at first, every 20 ms, and
/// less often the longer it has the same holder. A request that has missed a free place in the
/// queue ignores changes. It reads less often the longer it waits, but at least once in each
/// interval.
///
/// If the store does not report changes, and the lock has had its holder for a minute, the interval
/// is 4.5 times as long. It is seven times as long for a request that checks several sessions.
///
/// # Examples
///
/// ```
/// # use std::time::Duration;
/// # use leasehold_coordination::{Locks, Node};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
/// let locks = Locks::connect(store, Node::new("node-1")?).await?;
/// let writer = locks.exclusive("index").fair().await?; // waits in the queue without a time limit
/// assert!(locks.shared("index").try_now().await?.is_none());
/// writer.release().await?;
///
/// let permits = (locks.semaphore("uploads", 2).await?, locks.semaphore("uploads", 2).await?);
/// assert!(locks.semaphore("uploads", 2).within(Duration::from_millis(10)).await?.is_none());
/// # drop(permits);
/// locks.close().await
/// # }
/// ```
#[must_use = "nothing is sent before .await"]
#[derive(Debug)]
pub struct LockRequest<T = Lock> {
    options: LockOptions,
    returns: PhantomData<fn() -> T>,
}

impl LockRequest {
    pub(super) fn new(
        inner: Arc<LocksInner>,
        owner: Arc<Owner>,
        table: Option<Arc<str>>,
        name: &str,
        mode: LockMode,
    ) -> Self {
        let (name, wait) = (name.to_owned(), Wait::Forever);
        let options = LockOptions {
            inner,
            owner,
            table,
            name,
            mode,
            wait,
            fair: false,
            max_observed_ttl: Duration::ZERO,
        };
        Self { options, returns: PhantomData }
    }
}

impl<T> LockRequest<T> {
    /// Waits in the queue of the lock, however long it is: first come, first served.
    ///
    /// By default, a request does not enter a queue of 16 others. It waits until the queue is
    /// shorter, and later requests can overtake it. This avoids writes: hundreds of processes that
    /// enter a queue at the same time delay the release of the lock.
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

    /// Does not wait for a [live](crate::Acquire) holder: returns `None` if the lock is not free.
    pub fn try_now(self) -> LockRequest<Option<Lock>> {
        self.wait(Wait::Try)
    }

    /// Waits for at most `duration`, then returns `None`.
    pub fn within(self, duration: Duration) -> LockRequest<Option<Lock>> {
        self.wait(Wait::For(duration))
    }

    /// Waits as long as `wait` allows, then returns `None`. Use it if the time limit is a setting.
    pub fn wait(mut self, wait: Wait) -> LockRequest<Option<Lock>> {
        self.options.wait = wait;
        LockRequest { options: self.options, returns: PhantomData }
    }
}

impl IntoFuture for LockRequest {
    type Output = Result<Lock>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(without_limit(self.options.acquire()))
    }
}

impl IntoFuture for LockRequest<Option<Lock>> {
    type Output = Result<Option<Lock>>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.options.acquire()
    }
}
