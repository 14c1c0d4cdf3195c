//! A shard of this node, as a request uses it.

use tokio::sync::watch;

use crate::{FencedStore, Token, shards::shard::ShardId};

/// A shard that this node owns. A [`ShardRouter`](super::ShardRouter) does not release it while
/// this value or a clone of it exists.
#[derive(Clone, Debug)]
pub struct LocalShard {
    pub(super) id: ShardId,
    pub(super) store: FencedStore,
    /// The router waits until all receivers are dropped.
    pub(super) revoked: watch::Receiver<bool>,
}

impl LocalShard {
    /// Returns the number of the shard.
    pub fn id(&self) -> ShardId {
        self.id
    }

    /// Returns the fencing token, which is greater than the tokens of all former owners.
    pub fn token(&self) -> Token {
        self.store.token()
    }

    /// Returns the store of the router, fenced by this shard.
    ///
    /// All shards share its keys, so use only keys that belong to the routed key.
    pub fn store(&self) -> &FencedStore {
        &self.store
    }

    /// Returns whether this node owns the shard at this moment; see
    /// [`ShardGuard::is_valid`](crate::shards::ShardGuard::is_valid).
    pub fn is_valid(&self) -> bool {
        self.store.time_left().is_ok()
    }

    /// Waits until the shard is revoked or lost. Long work should then end, and drop this value.
    ///
    /// # Cancel safety
    /// The call can be cancelled and repeated at any time.
    pub async fn revoked(&self) {
        // An error means that the router has released the shard.
        let _ = self.revoked.clone().wait_for(|revoked| *revoked).await;
    }
}
