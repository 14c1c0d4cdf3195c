//! The guard of a lease, which releases or parks it.

use std::sync::{
    Arc, Weak,
    atomic::{AtomicBool, Ordering},
};

use leasehold_core::{BoxFuture, Result, Routine, async_trait};

use super::{balancer::Balancer, parking};
use crate::{
    Lease, Token,
    shards::{
        guard::{ReleaseHandle, ShardGuard},
        shard::ShardId,
    },
};

impl Balancer {
    /// Adds a shard whose lease this node has acquired.
    pub(super) fn add_shard(
        self: &Arc<Self>,
        shard: ShardId,
        lease: Lease,
        is_requested: bool,
    ) -> ShardGuard {
        let (revoked, is_busy) = self.insert(shard, &lease, is_requested);
        let (token, validity, balancer) = (lease.token(), lease.validity().clone(), Arc::downgrade(self));
        let release = Box::new(LeaseRelease { lease: Some(lease), shard, token, is_busy, balancer });
        ShardGuard::new(shard, token, validity, self.ttl, revoked, self.gauge.clone(), release)
    }
}

/// Releases the lease behind a guard.
struct LeaseRelease {
    lease: Option<Lease>,
    shard: ShardId,
    token: Token,
    is_busy: Arc<AtomicBool>,
    balancer: Weak<Balancer>,
}

#[async_trait]
impl ReleaseHandle for LeaseRelease {
    async fn release(mut self: Box<Self>) -> Result<()> {
        let Some(lease) = self.lease.take() else { return Ok(()) };
        let (released, balancer) = (lease.release().await, self.balancer.upgrade());
        drop(self);
        if let Some(balancer) = balancer.filter(|it| it.has_left() && it.owned_count() == 0) {
            balancer.finish().await;
        }
        released
    }

    async fn park(mut self: Box<Self>, work: BoxFuture<'_, ()>) -> Result<()> {
        let revoked = self.balancer.upgrade().and_then(|balancer| balancer.park(self.shard, self.token));
        let Some(mut revoked) = revoked else { return self.release().await };
        if let Some(lease) = self.lease.take() {
            Routine::mark(Some(Routine::Renewal(lease.ttl().get())), lease.release()).await?;
        }
        tokio::select! {
            biased;
            _ = revoked.wait_for(|revoked| *revoked) => {}
            () = parking::resume_after(work, &self.balancer, self.shard, self.token) => {}
        }
        Ok(())
    }

    fn set_busy(&self, is_busy: bool) {
        self.is_busy.store(is_busy, Ordering::Relaxed);
    }
}

impl Drop for LeaseRelease {
    fn drop(&mut self) {
        let Some(balancer) = self.balancer.upgrade() else { return };
        if let Some(lease) = self.lease.take() {
            let (write, weak) = (balancer.writes.subscribe(), self.balancer.clone());
            // If the task cannot be started, dropping it releases the lease, too.
            let _ = balancer.leases.in_background(Box::pin(async move {
                // The lease has logged the error.
                let _ = lease.release().await;
                weak.upgrade().inspect(|balancer| balancer.signal.notify());
                drop(write);
            }));
        } else {
            balancer.signal.notify();
        }
        balancer.remove(self.shard, self.token);
    }
}
