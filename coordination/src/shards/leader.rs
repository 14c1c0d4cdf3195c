//! A shard coordinator with a leader, which assigns the shards to nodes in one map.
//!
//! Every node follows the map and serves the shards that it owns. One of them is elected as the
//! leader and also controls the map. The other nodes send requests to it through the store.

mod controller;
mod coordinator;
mod follower;
mod node;
mod records;
mod releases;
mod requests;
mod routes;

pub use coordinator::{JoinLeaderCoordinator, LeaderCoordinator};
pub use records::Topology;
pub(super) use records::{assignments, read_map, remove_map};
pub use requests::{LeaderRequest, LeaderResponse};
