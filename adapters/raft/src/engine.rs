//! Everything that uses openraft: its types, the log, the state machine and the network.

mod cause;
mod config;
mod convert;
pub mod fuzzing;
mod incoming_snapshot;
mod log;
mod log_check;
mod machine;
mod network;
pub(crate) mod offline;
mod raft;
mod required_files;
mod snapshot_files;
mod snapshot_parts;
mod syncs;
#[cfg(test)]
mod tests;
mod types;
mod view;

pub(crate) use config::vote_timeout;
pub(crate) use incoming_snapshot::IncomingSnapshot;
pub(crate) use log::{Log, LogStatus, cannot_open};
pub(crate) use machine::{Machine, SharedReplica};
pub(crate) use network::Network;
pub(crate) use raft::Raft;
pub(crate) use snapshot_files::SnapshotFiles;
#[cfg(test)]
pub(crate) use types::{Command, Entry, Runtime, Types, Vote};
pub(crate) use types::{LogId, MemberChange, StoredMembership};
pub(crate) use view::Progress;
