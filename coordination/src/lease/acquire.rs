//! The request for a lease and its options.

use std::{future::IntoFuture, marker::PhantomData, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use leasehold_core::{Key, Result};

use super::{
    Leases,
    acquire_task::AcquireTask,
    handle::Lease,
    inner::LeasesInner,
    observation::{Observation, Suspects},
};
use crate::{Ttl, Wait, wait::without_limit};

/// A request for a lease, created by [`Leases::acquire`](crate::Leases::acquire).
///
/// Awaiting it returns the [`Lease`], and waits for as long as another node holds it. After
/// [`try_now`](Acquire::try_now) or [`within`](Acquire::within), awaiting it returns an
/// `Option<Lease>` instead: `None` if the lease was not acquired in that time.
///
/// A free lease is acquired immediately. If another node holds the lease, this process acquires it
/// as soon as it is released. If the holder has stopped renewing, this process takes the lease over
/// in one of these cases:
///
/// - The process of the holder and its child processes have ended. A directory knows this, because
///   the processes are on the same machine.
/// - The record has not changed for the time to live plus a safety margin: 10.6 s for the default
///   of 10 s. This process measures that time on its own monotonic clock.
/// - The record is older than that by the clock of the store, with a margin of 3 s. So a process
///   that does not wait can also take a lease over. If the clock of the store was set forward
///   meanwhile, the old holder may still be running.
///
/// If the store has no clock, or the clocks disagree, one read cannot show a dead holder. So at its
/// time limit, a request observes a holder whose renewal is overdue by the clocks of the machines.
/// It returns `None` as soon as the record changes, and acquires the lease after its time to live
/// otherwise. Without that, one crash would block each run of a program that asks once.
///
/// # Errors
/// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the name is not valid, or the
///   record has another format.
/// - [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if the stored value is not the record of a
///   lease. The value is not changed.
/// - Any permanent error of the store. Transient errors are retried for as long as the request
///   [waits](Wait), and five times by `try_now`.
///
/// After an error with [`is_indeterminate`](leasehold_core::Error::is_indeterminate) the record may
/// name this node as the holder. The lease is free again after its time to live.
///
/// # Cancel safety
/// If the future is dropped while a write is in flight, the write is completed in the background.
/// The lease is then released if it was acquired.
///
/// A later request of the same [`Leases`](crate::Leases) continues the wait for a dead holder. So
/// repeated requests take the lease over, also if each is much shorter than its time to live.
///
/// # Cost
/// One conditional put if this process released the lease last, otherwise one read and one
/// conditional put. On a directory, the first request creates a small file, which lasts as long as
/// the process.
///
/// While waiting, one conditional read for each tenth of the lease's time to live, at most every
/// 10 ms and at least every second. It returns no content if nothing has changed. If the store
/// reports [changes](leasehold_core::Capability::Watch), there is one more read at the start and
/// one for each renewal, and a release is noticed immediately. Otherwise the interval grows by half
/// after a minute.
///
/// # Examples
///
/// ```
/// # use std::time::Duration;
/// # use leasehold_coordination::{Leases, Node};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
/// let leases = Leases::connect(store, Node::new("node-1")?).await?;
/// let lease = leases.acquire("nightly").await?; // waits without a time limit
///
/// assert!(leases.acquire("nightly").try_now().await?.is_none());
/// assert!(leases.acquire("nightly").within(Duration::from_millis(10)).await?.is_none());
/// lease.release().await
/// # }
/// ```
#[must_use = "nothing is sent before .await"]
#[derive(Debug)]
pub struct Acquire<T = Lease> {
    options: AcquireOptions,
    returns: PhantomData<fn() -> T>,
}

#[derive(Debug)]
struct AcquireOptions {
    inner: Arc<LeasesInner>,
    key: Result<(String, Key)>,
    ttl: Ttl,
    wait: Wait,
    /// The argument of `observe_holder_up_to`. `None` observes no holder.
    observes_holder: Option<Duration>,
}

impl Acquire {
    pub(super) fn new(inner: Arc<LeasesInner>, key: Result<(String, Key)>) -> Self {
        let observes_holder = Some(Duration::ZERO);
        let options =
            AcquireOptions { inner, key, ttl: Ttl::default(), wait: Wait::Forever, observes_holder };
        Self { options, returns: PhantomData }
    }
}

impl<T> Acquire<T> {
    /// Sets how long the lease lasts without a renewal. The default is 10 s.
    pub fn ttl(mut self, ttl: Ttl) -> Self {
        self.options.ttl = ttl;
        self
    }

    /// Lets [`try_now`](Self::try_now) also replace a holder that has only just died.
    ///
    /// On a store without [ages](leasehold_core::Metadata::age), the request then observes each
    /// holder, and not only one whose renewal is overdue. A live one delays it until its next
    /// renewal.
    pub fn observe_holder(self) -> Self {
        self.observe_holder_up_to(Duration::MAX)
    }

    /// Works like [`observe_holder`](Self::observe_holder), but observes a holder with a time to
    /// live above `max_ttl` only if its renewal is overdue.
    ///
    /// A live holder then delays the request by at most a third of `max_ttl`.
    pub fn observe_holder_up_to(mut self, max_ttl: Duration) -> Self {
        self.options.observes_holder = Some(max_ttl);
        self
    }

    /// Keeps the time limit also if the holder seems dead, for a caller that asks again.
    pub(crate) fn without_observation(mut self) -> Self {
        self.options.observes_holder = None;
        self
    }

    /// Does not wait for a live holder: returns `None` if another node holds the lease.
    pub fn try_now(self) -> Acquire<Option<Lease>> {
        self.wait(Wait::Try)
    }

    /// Waits for at most `duration`, then returns `None`.
    pub fn within(self, duration: Duration) -> Acquire<Option<Lease>> {
        self.wait(Wait::For(duration))
    }

    /// Waits as long as `wait` allows, then returns `None`. Use it if the time limit is a setting.
    pub fn wait(mut self, wait: Wait) -> Acquire<Option<Lease>> {
        self.options.wait = wait;
        Acquire { options: self.options, returns: PhantomData }
    }
}

impl IntoFuture for Acquire {
    type Output = Result<Lease>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(without_limit(self.options.acquire()))
    }
}

impl IntoFuture for Acquire<Option<Lease>> {
    type Output = Result<Option<Lease>>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.options.acquire()
    }
}

impl AcquireOptions {
    fn acquire(self) -> BoxFuture<'static, Result<Option<Lease>>> {
        Box::pin(async move {
            let Self { inner, key, ttl, wait, observes_holder } = self;
            let (name, key) = key?;
            let lease = AcquireTask::new(&inner, name.clone(), key.clone(), ttl, wait).run().await?;
            let Some(max_ttl) = observes_holder.filter(|_| lease.is_none()) else { return Ok(lease) };
            let (leases, suspects) = (Leases { inner }, Suspects::after(wait, max_ttl));
            let mut holder = Observation::start(&leases, vec![name.clone()], suspects, None).await?;
            if holder.next_expired().await?.is_empty() {
                return Ok(None);
            }
            AcquireTask::new(&leases.inner, name, key, ttl, Wait::Try).run().await
        })
    }
}
