//! Returns released shards to the leader.

use std::sync::{Arc, Weak};

use leasehold_core::{Error, ErrorKind, Result, async_trait};
use tokio::sync::{oneshot, watch};

use super::{
    node::{OwnedShard, OwnedState, ShardNode},
    records::split_owner_name,
    requests::{LeaderRequest, send_request, withdraw_request},
};
use crate::{
    EndReason,
    shards::{
        guard::{ReleaseHandle, lease_name},
        shard::ShardId,
    },
};

impl ShardNode {
    /// Starts to notify the leader of each newly released shard.
    ///
    /// Returns `false` instead if the node has left and serves no shard. The end of its session
    /// then releases all shards at once.
    pub(super) fn report_releases(self: &Arc<Self>) -> bool {
        let (has_left, mut released) = (self.has_left(), Vec::new());
        let mut owned = self.owned.lock();
        if has_left && !owned.values().any(OwnedShard::is_served) {
            return false;
        }
        for (shard, owned) in &mut *owned {
            let OwnedState::Released { reply, is_reported } = &mut owned.state else { continue };
            if !std::mem::replace(is_reported, true) {
                released.push((*shard, owned.epoch, owned.revoke.subscribe()));
            }
            // There may be no leader left, and a later release waits for the end of the session.
            if has_left {
                *reply = None;
            }
        }
        drop(owned);
        for (shard, epoch, entry) in released {
            self.report_release(shard, epoch, entry);
        }
        true
    }

    /// Sends a release to the leader until `entry` is closed, because the map shows another owner
    /// or the session has ended.
    fn report_release(self: &Arc<Self>, shard: ShardId, epoch: u64, mut entry: watch::Receiver<bool>) {
        let (node, store, ttl) = (Arc::downgrade(self), self.store().clone(), self.ttl);
        let (owner, changed) = (self.identity.lock().owner.to_string(), self.changed.clone());
        // The key is the same for every attempt, so the leader releases the shard once.
        let key = format!("release-{shard}-{epoch}-{}", split_owner_name(&owner).1);
        let request = LeaderRequest::Release { shard, epoch, owner };
        let task = async move {
            let notify = || drop(node.upgrade().inspect(|node| node.signal.notify()));
            let send = async {
                loop {
                    if send_request(&store, &key, request.clone(), ttl.get(), ttl.poll(), &notify)
                        .await
                        .is_ok()
                    {
                        changed.notify_one();
                    }
                    store.environment().clock.sleep(ttl.poll()).await;
                }
            };
            tokio::select! {
                biased;
                () = async { while entry.changed().await.is_ok() {} } => withdraw_request(&store, &key).await,
                () = send => {}
            }
        };
        // The follower calls this on the background thread, so that thread is running.
        let _ = self.leases.in_background(Box::pin(task));
    }
}

/// Releases a shard of the map.
pub(super) struct ShardRelease {
    pub(super) node: Weak<ShardNode>,
    pub(super) shard: ShardId,
    pub(super) epoch: u64,
}

impl ShardRelease {
    /// Marks the shard as released, so that the follower notifies the leader. Returns `false` if
    /// the node no longer owned it.
    fn mark_released(&self, reply: Option<oneshot::Sender<()>>) -> bool {
        let Some(node) = self.node.upgrade() else { return false };
        let mut owned = node.owned.lock();
        let Some(owned) = owned.get_mut(&self.shard).filter(|owned| owned.epoch == self.epoch) else {
            return false;
        };
        if matches!(owned.state, OwnedState::Served)
            && owned.validity.end_reason().is_none_or(|reason| reason == EndReason::Released)
        {
            owned.validity.end(EndReason::Released);
            owned.state = OwnedState::Released { reply, is_reported: false };
            node.changed.notify_one();
            return true;
        }
        false
    }
}

#[async_trait]
impl ReleaseHandle for ShardRelease {
    async fn release(self: Box<Self>) -> Result<()> {
        let (reply, result) = oneshot::channel();
        if !self.mark_released(Some(reply)) {
            let message = format!("{} had already ended before it was released", lease_name(self.shard));
            return Err(Error::new(ErrorKind::Fenced, message));
        }
        // The sender is dropped when the release is complete.
        let _ = result.await;
        Ok(())
    }
}

impl Drop for ShardRelease {
    fn drop(&mut self) {
        self.mark_released(None);
    }
}
