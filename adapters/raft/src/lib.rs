//! A Leasehold store that a Raft cluster replicates.
//!
//! The hosts need no shared storage. Each runs a [`Node`], and a write is acknowledged when a
//! majority of them has it on disk. All values are in memory, so this is for small values: locks,
//! leases, configuration.

// The members, and how they work together.
mod addresses;
mod admission;
mod ages;
mod builder;
mod client;
mod compaction;
mod credentials;
mod divergence;
mod greetings;
mod group;
mod incarnations;
mod members;
mod monitor;
mod node;
mod peers;
mod recovery;
mod removal;
mod rivals;
mod service;
mod start;
mod status;
mod transfers;

// The state that all members have.
mod capacity;
mod checksums;
mod replica;
mod sessions;

// What a member stores and sends.
mod directory;
mod format;
mod identity;
mod log_end;
mod messages;

mod access;
mod adapter;
mod engine;
mod read_barrier;
#[cfg(test)]
mod simulation;

pub use adapter::ReadConsistency;
pub use builder::NodeBuilder;
pub use client::NodeClient;
#[doc(hidden)]
pub use engine::fuzzing;
pub use monitor::NodeMonitor;
pub use node::Node;
pub use recovery::{Recovery, RecoverySummary};
pub use status::{MemberStatus, NodeStatus};
