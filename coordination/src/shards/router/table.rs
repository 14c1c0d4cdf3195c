//! The routes of all shards, as a router keeps them in memory.

use std::{collections::HashMap, fmt};

use leasehold_core::{Error, ErrorKind, Result};

use super::local::LocalShard;
use crate::shards::{
    routes::{Peer, Routes},
    shard::ShardId,
};

/// The place to which a request for a key belongs.
#[allow(clippy::large_enum_variant, reason = "a box would cost each request an allocation")]
pub enum Route<S = ()> {
    /// This node owns the shard. Keep the value until the request has ended.
    Local(LocalShard<S>),
    /// Another node owned the shard at the last read.
    ///
    /// That node must route the key, too. If it fails or is not the owner, route the key again
    /// after a short pause.
    Remote(Peer),
}

impl<S> Clone for Route<S> {
    fn clone(&self) -> Self {
        match self {
            Self::Local(shard) => Self::Local(shard.clone()),
            Self::Remote(owner) => Self::Remote(owner.clone()),
        }
    }
}

impl<S> fmt::Debug for Route<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Local(shard) => f.debug_tuple("Local").field(shard).finish(),
            Self::Remote(owner) => f.debug_tuple("Remote").field(owner).finish(),
        }
    }
}

/// A shard that is assigned to this node, until it is revoked or lost.
#[allow(clippy::large_enum_variant, reason = "nearly all slots are ready")]
pub(super) enum Slot<S> {
    Loading,
    /// The load has failed, and waits for its next attempt.
    Failed(Error),
    Ready(LocalShard<S>),
}

pub(super) struct Table<S> {
    pub(super) local: HashMap<ShardId, Slot<S>>,
    /// The shards of the other nodes.
    pub(super) remote: Routes,
    /// The last permanent error of the coordinator, until it assigns a shard.
    pub(super) failure: Option<Error>,
}

impl<S> Table<S> {
    pub(super) fn new() -> Self {
        Self { local: HashMap::new(), remote: Routes::new(), failure: None }
    }

    /// Returns the result of a request for `shard`, or `None` if the request has to wait.
    pub(super) fn route(&self, shard: ShardId) -> Option<Result<Route<S>>> {
        match self.local.get(&shard) {
            // After a pause of the process, a request can run before the task that removes the
            // shard.
            Some(Slot::Ready(local)) if local.is_valid() => Some(Ok(Route::Local(local.clone()))),
            Some(Slot::Failed(error)) => Some(Err(error.clone())),
            Some(Slot::Loading) => None,
            _ => self.remote.get(&shard).cloned().map(Route::Remote).map(Ok),
        }
    }

    /// Returns the error of a request that waits no longer.
    pub(super) fn timed_out(&self, shard: ShardId) -> Error {
        let message = match self.local.get(&shard) {
            Some(Slot::Loading) => format!("shard {shard} is still loading; retry, or wait longer"),
            _ => format!("shard {shard} has no owner at the moment; retry, or wait longer"),
        };
        self.failure.clone().into_iter().fold(Error::new(ErrorKind::Unavailable, message), Error::with_source)
    }
}
