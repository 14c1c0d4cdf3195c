//! The routes of all shards, as a router keeps them in memory.

use std::collections::HashMap;

use leasehold_core::Error;

use super::local::LocalShard;
use crate::shards::{
    routes::{Peer, Routes},
    shard::ShardId,
};

/// The place to which a request for a key belongs.
#[derive(Clone, Debug)]
pub enum Route {
    /// This node owns the shard. Keep the value until the request has ended.
    Local(LocalShard),
    /// Another node owned the shard at the last read.
    ///
    /// That node must route the key, too. If it fails or is not the owner, route the key again
    /// after a short pause.
    Remote(Peer),
}

#[derive(Default)]
pub(super) struct Table {
    /// The shards that accept requests on this node.
    pub(super) local: HashMap<ShardId, LocalShard>,
    /// The shards of the other nodes.
    pub(super) remote: Routes,
    /// The last permanent error of the coordinator, until it assigns a shard.
    pub(super) failure: Option<Error>,
}

impl Table {
    pub(super) fn route(&self, shard: ShardId) -> Option<Route> {
        // After a pause of the process, a request can run before the task that removes the shard.
        let local = self.local.get(&shard).filter(|local| local.is_valid());
        local.cloned().map(Route::Local).or_else(|| self.remote.get(&shard).cloned().map(Route::Remote))
    }
}
