//! The guard of a shard that this node owns.

use std::{fmt, future::Future, sync::Arc, time::Duration};

use leasehold_core::{BoxFuture, Error, Result, Store, async_trait, metric, metrics::Gauge};
use tokio::sync::watch;

use super::shard::ShardId;
use crate::{
    EndReason, FencedStore, Leases, Token, Ttl,
    fenced::{CellCache, OwnedCells},
    lease::validity::Validity,
    request_limit::RequestLimit,
};

/// Returns a shard to the coordinator that assigned it.
#[async_trait]
pub(super) trait ReleaseHandle: Send + Sync {
    /// Releases the shard, and waits until the release is stored.
    async fn release(self: Box<Self>) -> Result<()>;

    /// Releases the shard, and assigns it to this node again after `work`, if it can be parked.
    async fn park(self: Box<Self>, _work: BoxFuture<'_, ()>) -> Result<()> {
        self.release().await
    }

    /// Records whether a release would have to wait for running work.
    fn set_busy(&self, _is_busy: bool) {}
}

/// A shard that is assigned to this node.
///
/// The coordinator renews the ownership in the background until the guard is released or dropped,
/// or the ownership is lost. Write the data of the shard through [`fenced`](ShardGuard::fenced): a
/// node that was paused may still consider itself the owner.
#[must_use = "the shard is released when its guard is dropped"]
pub struct ShardGuard {
    shard: ShardId,
    token: Token,
    validity: Arc<Validity>,
    ttl: Ttl,
    cells: OwnedCells,
    revoked: watch::Receiver<bool>,
    gauge: Gauge,
    /// `None` after the release has started.
    release: Option<Box<dyn ReleaseHandle>>,
}

impl ShardGuard {
    pub(super) fn new(
        shard: ShardId,
        token: Token,
        validity: Arc<Validity>,
        ttl: Ttl,
        revoked: watch::Receiver<bool>,
        gauge: Gauge,
        release: Box<dyn ReleaseHandle>,
    ) -> Self {
        tracing::info!(shard = shard.get(), token = token.get(), "shard assigned");
        gauge.add(1);
        Self {
            shard,
            token,
            validity,
            ttl,
            cells: OwnedCells::new(ttl),
            revoked,
            gauge,
            release: Some(release),
        }
    }

    /// Lets the stores that are fenced from now on share the limits of memory and of requests.
    pub(super) fn share(&mut self, cache: Arc<CellCache>, limit: &RequestLimit) {
        self.cells = OwnedCells::sharing(cache, limit, self.ttl);
    }

    /// Returns the shard.
    pub fn shard(&self) -> ShardId {
        self.shard
    }

    /// Returns the fencing token, which is greater than the tokens of all former owners.
    pub fn token(&self) -> Token {
        self.token
    }

    /// Returns for how long the guard stays valid without another renewal. Returns zero if it is no
    /// longer valid.
    pub fn remaining(&self) -> Duration {
        self.validity.remaining()
    }

    /// Returns the error of the last renewal, or `None` if it succeeded.
    pub fn renewal_error(&self) -> Option<Error> {
        self.validity.renewal_error()
    }

    /// Records whether a release would have to wait for running work. This sends no request.
    ///
    /// If its node has too many shards, a [`LeaseCoordinator`](super::LeaseCoordinator) revokes the
    /// busy ones last. Other coordinators ignore this.
    pub fn set_busy(&self, is_busy: bool) {
        self.release.iter().for_each(|handle| handle.set_busy(is_busy));
    }

    /// Returns whether this node owns the shard at this moment.
    ///
    /// The ownership can end right after the call. To protect writes, use
    /// [`fenced`](ShardGuard::fenced).
    pub fn is_valid(&self) -> bool {
        self.validity.end_reason().is_none()
    }

    /// Waits until the ownership ends, and returns the reason.
    ///
    /// # Cancel safety
    /// The future can be dropped and created again at any time.
    pub fn ended(&self) -> impl Future<Output = EndReason> + Send + 'static {
        Arc::clone(&self.validity).ended(self.ttl.poll())
    }

    /// Waits until the coordinator revokes the shard.
    ///
    /// Finish the running work, then [release](ShardGuard::release) the guard. This node owns the
    /// shard until then.
    ///
    /// # Cancel safety
    /// The future can be dropped and created again at any time.
    pub fn revoked(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut revoked = self.revoked.clone();
        async move {
            if revoked.wait_for(|revoked| *revoked).await.is_err() {
                // The coordinator is gone, so it can no longer revoke the shard.
                std::future::pending().await
            }
        }
    }

    /// Returns a store that writes under the fencing token of this shard.
    ///
    /// It rejects a write if a newer owner has already accessed the key.
    pub fn fenced(&self, store: Store) -> FencedStore {
        FencedStore::new(store, &lease_name(self.shard), self.token, Arc::clone(&self.validity), &self.cells)
    }

    /// Releases the shard, so that another node can own it.
    ///
    /// Stop serving the shard first: the guard is no longer valid once this is called. After
    /// [`leave`](super::ShardCoordinator::leave), the call does not wait for a leader, and the
    /// release of the last guard returns when the process may exit.
    ///
    /// # Errors
    /// - [`Fenced`](leasehold_core::ErrorKind::Fenced) if the ownership had already ended.
    /// - The store's error if it is permanent, or lasts until the ownership would have expired. The
    ///   shard is then free after its time to live.
    ///
    /// # Cancel safety
    /// If it is cancelled, the release continues in the background.
    pub async fn release(mut self) -> Result<()> {
        match self.release.take() {
            Some(handle) => handle.release().await,
            None => Ok(()),
        }
    }

    /// Releases a shard that has no work, and keeps it in the share of this node until it has some.
    ///
    /// When `work` completes, the coordinator assigns the shard again, with a greater fencing
    /// token. The call returns earlier if another node has acquired the shard, or this one leaves.
    /// Without [`parking`](super::JoinLeaseCoordinator::parking), it only releases the shard.
    ///
    /// # Errors
    /// Those of [`release`](Self::release).
    ///
    /// # Cancel safety
    /// If it is cancelled, the shard is released.
    ///
    /// # Cost
    /// One put at the start and one at the end, and two reads in each time to live.
    pub async fn park_until(mut self, work: impl Future<Output = ()> + Send) -> Result<()> {
        let Some(handle) = self.release.take() else { return Ok(()) };
        handle.park(Box::pin(work)).await
    }
}

impl Drop for ShardGuard {
    fn drop(&mut self) {
        self.gauge.add(-1);
        if self.release.is_some() {
            self.validity.end(EndReason::Released);
        }
    }
}

impl fmt::Debug for ShardGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardGuard")
            .field("shard", &self.shard.get())
            .field("token", &self.token.get())
            .field("remaining", &self.remaining())
            .finish()
    }
}

/// Returns the lease name of a shard, which its fenced records also contain.
pub(super) fn lease_name(shard: ShardId) -> String {
    format!("shard-{shard}")
}

/// Registers the metric that counts the guards of a node.
pub(super) fn guard_gauge(leases: &Leases) -> Gauge {
    let (node, store) = (leases.node().name().to_owned(), leases.store().to_string());
    metric!(Gauge, "leasehold_shards_owned", "node" => node.clone(), "store" => store.clone())
}
