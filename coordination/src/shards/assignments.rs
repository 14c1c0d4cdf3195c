//! Which node owns which shard, for routing and display.

use std::collections::BTreeMap;

use super::shard::ShardId;
use crate::Token;

/// The owner of one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShardOwner {
    /// The shard.
    pub shard: ShardId,
    /// The name of the node that owns it.
    pub node: String,
    /// The fencing token of this owner.
    pub token: Token,
    /// The name of the next owner, if the shard is moving and the target is known.
    pub moving_to: Option<String>,
    /// Whether the node has released the shard, perhaps to [park](super::ShardGuard::park_until)
    /// it. Only [`live_owners`](super::LeaseCoordinator::live_owners) returns such shards.
    pub is_released: bool,
}

/// The owners of all shards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Assignments {
    /// The assigned shards, sorted by number. Unassigned shards are omitted.
    pub shards: Vec<ShardOwner>,
}

impl Assignments {
    /// Returns the number of shards of each node, by name.
    pub fn per_node(&self) -> BTreeMap<&str, usize> {
        let mut counts = BTreeMap::new();
        for owner in &self.shards {
            *counts.entry(owner.node.as_str()).or_default() += 1;
        }
        counts
    }
}
