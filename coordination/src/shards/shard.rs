//! One shard of a map: its number, its owner, and the epoch that fences former owners.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{NodeName, Token};

/// The number of a shard. Numbers do not have to be consecutive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ShardId(u32);

impl ShardId {
    /// Creates the identifier of the shard with this number.
    pub const fn new(number: u32) -> Self {
        Self(number)
    }

    /// Returns the shard of a key, out of `count` shards that are numbered from 0.
    ///
    /// It is the CRC-32 of the key, as zlib computes it, modulo `count`. This function never
    /// changes, so programs in other languages can compute it, too. With another `count`, most keys
    /// have another shard.
    ///
    /// # Panics
    /// Panics if `count` is 0.
    ///
    /// # Examples
    /// ```
    /// # use leasehold_coordination::shards::ShardId;
    /// assert_eq!(ShardId::of("123456789", 1000), ShardId::new(262));
    /// ```
    pub fn of(key: impl AsRef<str>, count: u32) -> Self {
        assert!(count > 0, "the number of shards must be at least 1");
        Self(crc32fast::hash(key.as_ref().as_bytes()) % count)
    }

    /// Returns the number.
    pub const fn get(self) -> u32 {
        self.0
    }
}

impl fmt::Display for ShardId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// The owner of a shard. No state has two owners.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ShardState {
    /// The shard is unassigned.
    Free,
    /// One node owns the shard and may serve it.
    Owned {
        /// The node that owns the shard.
        owner: NodeName,
    },
    /// The shard moves to another node. The current owner has to stop serving it and seal it first.
    Moving {
        /// The node that owns the shard until it has sealed it.
        owner: NodeName,
        /// The next owner. It is never the current owner, and must not serve the shard yet.
        to: NodeName,
    },
}

/// One shard of a [`ShardMap`](super::ShardMap).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Shard {
    id: ShardId,
    epoch: u64,
    state: ShardState,
}

impl Shard {
    /// Creates a shard from its stored fields.
    pub(super) fn recorded(id: ShardId, epoch: u64, state: ShardState) -> Self {
        Self { id, epoch, state }
    }

    /// Returns the number of the shard.
    pub fn id(&self) -> ShardId {
        self.id
    }

    /// Returns the epoch, which is the fencing token that the owner seals and writes with.
    ///
    /// It grows whenever the owner changes, also if the shard becomes unassigned. It also
    /// grows when a move is cancelled, because the owner may already have sealed its old epoch.
    /// Starting a move does not change it. It never decreases, and each new one is at least the
    /// fencing token of the leader. So it also grows after the map was lost.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Returns the current owner and the next one.
    pub fn state(&self) -> &ShardState {
        &self.state
    }

    /// Returns the only node that may serve the shard. During a move, this is the old owner.
    pub fn owner(&self) -> Option<&NodeName> {
        match &self.state {
            ShardState::Free => None,
            ShardState::Owned { owner } | ShardState::Moving { owner, .. } => Some(owner),
        }
    }

    /// Returns the next owner if the shard is moving.
    pub fn moving_to(&self) -> Option<&NodeName> {
        match &self.state {
            ShardState::Moving { to, .. } => Some(to),
            ShardState::Free | ShardState::Owned { .. } => None,
        }
    }

    /// Starts the next epoch with a new state. `leader` is the fencing token of the leader.
    pub(super) fn start_epoch(&mut self, state: ShardState, leader: Token) {
        // It cannot overflow in practice: a stored record with the last epoch is rejected.
        self.epoch = self.epoch.saturating_add(1).max(leader.get());
        self.state = state;
    }

    /// Starts a move, or changes its target. The epoch stays the same.
    pub(super) fn start_move(&mut self, owner: NodeName, to: NodeName) {
        self.state = ShardState::Moving { owner, to };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Applications place their data by this function. The values are those of Python's `zlib`.
    #[test]
    fn shard_of_key_matches_the_sample() {
        assert_eq!(ShardId::of("123456789", u32::MAX).get(), 0xcbf4_3926);
        assert_eq!(["", "users/42", "日本"].map(|key| ShardId::of(key, 1000).get()), [0, 957, 756]);
    }
}
