//! Shards: which node owns which part of the work.
//!
//! [`LeaseCoordinator`] and [`LeaderCoordinator`] assign shards to nodes; see [`ShardCoordinator`]
//! for the differences. [`ShardRouter`] turns either into a service that routes requests by key.
//!
//! A leader stores the assignments in a [`ShardMap`], which every process can read. [`plan`]
//! computes what to change when nodes join, leave or drain. Both are deterministic and perform no
//! I/O.
//!
//! # Guarantees
//!
//! - **M1**: In each version of the map, a shard has at most one owner. Each epoch of a shard has
//!   at most one owner, permanently.
//! - **M2**: The epoch protects the data of a shard, because its owner seals and writes with it.
//!   The data is safe even if a reader uses an old map.
//! - **M3**: A plan moves the fewest shards that balance the nodes. Only nodes above their share
//!   lose shards.
//! - **M4**: Planning again changes nothing, neither while shards move nor afterwards.
//!
//! # How a shard moves
//!
//! 1. [`plan`] assigns shard 7 to node B, and the leader [applies](ShardMap::apply) the plan. The
//!    shard is now `Moving` and still belongs to node A.
//! 2. A reads the map, stops serving the shard, seals it under its epoch, and notifies the leader.
//! 3. The leader [completes the move](ShardMap::release). B owns the shard in the next epoch,
//!    and seals it with this epoch before serving it.
//!
//! If A dies instead, the shard is assigned to B or another node immediately, in the next epoch.
//! Once the new owner has sealed the shard, the store rejects late writes of A.

mod assignments;
mod candidate;
mod coordinator;
pub(crate) mod counts;
mod events;
mod failures;
mod guard;
mod leader;
mod lease;
mod map;
mod plan;
mod planner;
mod quota;
mod record;
mod rendezvous;
mod router;
mod routes;
mod settings;
mod shard;
mod signal;
#[cfg(test)]
mod tests;

pub use assignments::{Assignments, ShardOwner};
pub use candidate::Candidate;
pub use coordinator::ShardCoordinator;
pub use events::ShardEvent;
pub use guard::ShardGuard;
pub use leader::{JoinLeaderCoordinator, LeaderCoordinator, LeaderRequest, LeaderResponse, Topology};
pub use lease::{JoinLeaseCoordinator, LeaseCoordinator};
pub use map::ShardMap;
pub use plan::{Change, Plan, PlanOptions};
pub use planner::plan;
pub use router::{Forwarded, LocalShard, Route, RouterStatus, ShardRouter, StartShardRouter};
pub use routes::{Peer, Routes};
pub use shard::{Shard, ShardId, ShardState};

/// The limit of the concurrent requests of one task. With 30 ms for each, it reads the leases of
/// 4,096 shards in a second.
const MAX_CONCURRENT_REQUESTS: usize = 128;

/// Returns the owners of all shards in `store`, for display and command lines.
///
/// It works without joining the cluster, for both kinds of coordinators: it reads the shard map if
/// there is one, and the leases of the shards otherwise. The result may be out of date.
///
/// # Errors
/// - [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if a record cannot be parsed.
/// - The store's error.
///
/// # Cost
/// One read with a shard map. Otherwise one list request, and one read for each shard.
pub async fn owners(store: &leasehold_core::Store) -> leasehold_core::Result<Assignments> {
    match leader::read_map(store).await? {
        Some(map) => Ok(leader::assignments(&map)),
        None => lease::read_assignments(store).await,
    }
}
