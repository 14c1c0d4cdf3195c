//! The request to become the leader of an election.

use std::{future::IntoFuture, marker::PhantomData, time::Duration};

use futures_util::future::BoxFuture;
use leasehold_core::{Result, Store};

use super::{keys::proclamation_key, leadership::Leadership};
use crate::{Acquire, Lease, Ttl, Wait, wait::without_limit};

/// A request to become the leader, created by [`Elections::campaign`](crate::Elections::campaign).
///
/// Awaiting it returns the [`Leadership`], and waits for as long as another node leads. After
/// [`try_now`](Campaign::try_now) or [`within`](Campaign::within), awaiting it returns an
/// `Option<Leadership>` instead: `None` if the election was not won in that time.
///
/// Errors, cancel safety and cost are those of [`Acquire`].
///
/// # Examples
///
/// ```
/// # use std::time::Duration;
/// # use leasehold_coordination::{Elections, Node};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
/// let elections = Elections::connect(store, Node::new("node-1")?).await?;
/// match elections.campaign("scheduler").within(Duration::from_secs(5)).await? {
///     Some(leadership) => leadership.resign().await?,
///     None => println!("another node leads"),
/// }
/// # Ok(()) }
/// ```
#[must_use = "nothing is sent before .await"]
#[derive(Debug)]
pub struct Campaign<T = Leadership> {
    store: Store,
    name: String,
    acquire: Result<Acquire<Option<Lease>>>,
    returns: PhantomData<fn() -> T>,
}

impl Campaign {
    pub(super) fn new(store: Store, name: String, acquire: Result<Acquire>) -> Self {
        let acquire = acquire.map(|acquire| acquire.wait(Wait::Forever));
        Self { store, name, acquire, returns: PhantomData }
    }
}

impl<T> Campaign<T> {
    /// Sets how long the leadership lasts without a renewal. The default is 10 s.
    pub fn ttl(mut self, ttl: Ttl) -> Self {
        self.acquire = self.acquire.map(|acquire| acquire.ttl(ttl));
        self
    }

    /// Works like [`Acquire::observe_holder`].
    pub fn observe_holder(mut self) -> Self {
        self.acquire = self.acquire.map(Acquire::observe_holder);
        self
    }

    /// Works like [`Acquire::observe_holder_up_to`].
    pub fn observe_holder_up_to(mut self, max_ttl: Duration) -> Self {
        self.acquire = self.acquire.map(|acquire| acquire.observe_holder_up_to(max_ttl));
        self
    }

    pub(crate) fn without_observation(mut self) -> Self {
        self.acquire = self.acquire.map(Acquire::without_observation);
        self
    }

    /// Does not wait for a [live](Acquire) leader: returns `None` if another node leads.
    pub fn try_now(self) -> Campaign<Option<Leadership>> {
        self.wait(Wait::Try)
    }

    /// Waits for at most `duration`, then returns `None`.
    pub fn within(self, duration: Duration) -> Campaign<Option<Leadership>> {
        self.wait(Wait::For(duration))
    }

    /// Waits as long as `wait` allows, then returns `None`. Use it if the time limit is a setting.
    pub fn wait(self, wait: Wait) -> Campaign<Option<Leadership>> {
        let Self { store, name, acquire, .. } = self;
        Campaign { store, name, acquire: acquire.map(|acquire| acquire.wait(wait)), returns: PhantomData }
    }
}

impl IntoFuture for Campaign {
    type Output = Result<Leadership>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(without_limit(self.wait(Wait::Forever).into_future()))
    }
}

impl IntoFuture for Campaign<Option<Leadership>> {
    type Output = Result<Option<Leadership>>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let Self { store, name, acquire, .. } = self;
            let key = proclamation_key(&name)?;
            Ok(acquire?.await?.map(|lease| Leadership::new(store, name, key, lease)))
        })
    }
}
