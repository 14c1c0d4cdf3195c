//! Brings a request to the owner of its key.

use std::{future::ready, pin::pin, time::Duration};

use futures_util::FutureExt;
use leasehold_core::{Backoff, Environment, Error, ErrorKind, Result};

use super::{LocalShard, Route, ShardRouter};
use crate::{Wait, call::within, shards::routes::Peer};

/// The pauses before a key is routed again. A route can be outdated for a few seconds.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(200));

/// The result of sending a request to another node; see [`ShardRouter::call`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Forwarded<T> {
    /// The node has handled the request.
    Response(T),
    /// The node has started no handler, because [`ShardRouter::local`] returned `None`.
    NotOwner,
    /// No connection could be opened, so the request was not sent.
    ConnectFailed,
}

impl<S> ShardRouter<S> {
    /// Lets the owner of `key` handle a request, and returns the response.
    ///
    /// If this node is the owner, it calls `handle`. Otherwise it calls `forward`, which sends the
    /// request to the owner with the transport of the program. That node calls
    /// [`local`](Self::local), so no request is forwarded twice.
    ///
    /// The key is routed again only after [`NotOwner`](Forwarded::NotOwner) or
    /// [`ConnectFailed`](Forwarded::ConnectFailed), so at most one handler starts. For any other
    /// failure, such as a broken connection, `forward` must return an error.
    ///
    /// A handler that calls another one must use [`LocalShard::call`] instead.
    ///
    /// # Errors
    /// - The error of `handle` or `forward`.
    /// - An indeterminate [`Timeout`](ErrorKind::Timeout) if one of them still runs after
    ///   `timeout`. It is cancelled then.
    /// - [`Unavailable`](ErrorKind::Unavailable) if no owner has accepted the request within
    ///   `timeout`, and the errors of [`route`](Self::route). No handler has started then.
    ///
    /// # Cancel safety
    /// If the future is dropped, a handler may have started.
    ///
    /// # Examples
    /// ```
    /// # use std::time::Duration;
    /// # use leasehold_coordination::{Node, shards::*};
    /// # use leasehold_core::Result;
    /// # async fn send(_: Peer, _: &str) -> Result<Forwarded<u64>> { Ok(Forwarded::NotOwner) }
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
    /// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
    /// # let shards = LeaderCoordinator::join(store.clone(), Node::new("node-1")?, 4).await?;
    /// # let router = ShardRouter::start(shards, store).await;
    /// let visits = router.call(
    ///     "ada",
    ///     Duration::from_secs(20),
    ///     async |shard| shard.cell::<u64>("ada")?.read(|visits| *visits).await,
    ///     |owner| send(owner, "GET /visits/ada"),
    /// );
    /// assert_eq!(visits.await?, 0);
    /// # router.shutdown().await }
    /// ```
    pub async fn call<T, E, H, F>(
        &self,
        key: impl AsRef<str>,
        timeout: Duration,
        handle: impl FnOnce(LocalShard<S>) -> H,
        forward: impl FnMut(Peer) -> F,
    ) -> Result<T, E>
    where
        E: From<Error>,
        H: Future<Output = Result<T, E>>,
        F: Future<Output = Result<Forwarded<T>, E>>,
    {
        let key = key.as_ref();
        call(self.0.store.environment(), None, timeout, |wait| self.route(key, wait), handle, forward).await
    }

    /// Returns the shard of `key` for a request that another node has forwarded.
    ///
    /// Returns `None` if this node does not serve it at this moment. Respond with
    /// [`NotOwner`](Forwarded::NotOwner) then. This also works after a
    /// [`shutdown`](Self::shutdown).
    ///
    /// # Errors
    /// The error of the shard's last [load](super::StartShardRouter::load), unless it is
    /// [`Unavailable`](ErrorKind::Unavailable).
    pub fn local(&self, key: impl AsRef<str>) -> Result<Option<LocalShard<S>>> {
        match self.route(key, Wait::Try).now_or_never() {
            Some(Ok(Route::Local(shard))) => Ok(Some(shard)),
            Some(Err(error)) if error.kind() != ErrorKind::Unavailable => Err(error),
            _ => Ok(None),
        }
    }
}

impl<S> LocalShard<S> {
    /// Works like [`ShardRouter::call`], for a handler or an alarm of this shard.
    ///
    /// Once this shard is revoked, the call waits no longer for the owner of `key`. The handover of
    /// this shard waits for the caller, so two shards could otherwise wait for each other.
    ///
    /// # Errors
    /// Those of [`ShardRouter::call`]. It also returns [`Unavailable`](ErrorKind::Unavailable) if
    /// it stops waiting. No handler has started then.
    ///
    /// # Cancel safety
    /// If the future is dropped, a handler may have started.
    pub async fn call<T, E, H, F>(
        &self,
        key: impl AsRef<str>,
        timeout: Duration,
        handle: impl FnOnce(Self) -> H,
        forward: impl FnMut(Peer) -> F,
    ) -> Result<T, E>
    where
        E: From<Error>,
        H: Future<Output = Result<T, E>>,
        F: Future<Output = Result<Forwarded<T>, E>>,
    {
        let key = key.as_ref();
        let route = |wait| match self.store.owns(key) && self.is_valid() {
            true => ready(Ok(Route::Local(self.clone()))).left_future(),
            false => (self.router)(key, wait).right_future(),
        };
        call(self.store.environment(), Some(self), timeout, route, handle, forward).await
    }
}

/// Routes a request until a node accepts it, or the shard of its `caller` is revoked.
async fn call<S, T, E, R, H, F>(
    environment: &Environment,
    caller: Option<&LocalShard<S>>,
    timeout: Duration,
    route: impl Fn(Wait) -> R,
    handle: impl FnOnce(LocalShard<S>) -> H,
    mut forward: impl FnMut(Peer) -> F,
) -> Result<T, E>
where
    E: From<Error>,
    R: Future<Output = Result<Route<S>>>,
    H: Future<Output = Result<T, E>>,
    F: Future<Output = Result<Forwarded<T>, E>>,
{
    let (clock, start) = (&*environment.clock, environment.clock.monotonic());
    let time_left = || timeout.saturating_sub(clock.monotonic().saturating_sub(start));
    let timed_out = || {
        let message =
            format!("the request has not ended within {timeout:.1?}; read its effect before you repeat it");
        Error::new(ErrorKind::Timeout, message).indeterminate()
    };
    let mut failures = 0;
    loop {
        let owner = match unless_revoked(caller, route(Wait::For(time_left()))).await?? {
            Route::Local(shard) => {
                // The handover waits for this request, also if the handler drops its shard.
                let handler = pin!(handle(shard.clone()));
                return within(clock, time_left(), handler).await.ok_or_else(timed_out)?;
            }
            Route::Remote(owner) => owner,
        };
        let problem =
            match within(clock, time_left(), pin!(forward(owner.clone()))).await.ok_or_else(timed_out)?? {
                Forwarded::Response(response) => return Ok(response),
                Forwarded::NotOwner => "does not serve it",
                Forwarded::ConnectFailed => "cannot be reached",
            };
        let pause = environment.jitter(BACKOFF.delay(failures));
        // An attempt in the last moment would turn this certain outcome into an unknown one.
        if time_left() <= pause + BACKOFF.max_backoff {
            let message =
                format!("the key belongs to the node {:?}, which {problem}; retry later", owner.name());
            return Err(Error::new(ErrorKind::Unavailable, message).into());
        }
        unless_revoked(caller, clock.sleep(pause)).await?;
        failures = failures.saturating_add(1);
    }
}

/// Awaits `wait`. Fails if that is not ready when the shard `caller` is revoked.
async fn unless_revoked<S, T>(caller: Option<&LocalShard<S>>, wait: impl Future<Output = T>) -> Result<T> {
    let Some(caller) = caller else { return Ok(wait.await) };
    tokio::select! {
        biased;
        output = wait => Ok(output),
        () = caller.revoked() => {
            let message = format!("shard {} is handed over, and its call has not started; retry", caller.id);
            Err(Error::new(ErrorKind::Unavailable, message))
        }
    }
}
