//! Snapshots of any store, saved in any other.
//!
//! Start with [`SnapshotRepository`].

mod affected_keys;
mod base;
mod catalog;
mod checksum;
mod create;
mod data;
mod format;
mod frames;
mod groups;
mod index;
mod interruption;
mod keep_rules;
mod key_kind;
mod limits;
mod logs;
mod origin;
mod overwrite;
mod progress;
mod prune;
mod repair;
mod repository;
mod restore;
mod restore_records;
mod restore_stats;
mod series;
mod sharing;
mod snapshot;
mod source;
mod sweep;
#[cfg(test)]
mod tests;
mod verify;
mod writer;

pub use affected_keys::AffectedKeys;
pub use create::CreateSnapshot;
pub use keep_rules::{KeepReason, KeepRule};
pub use progress::SnapshotProgress;
pub use prune::{Prune, PruneReport};
pub use repository::SnapshotRepository;
pub use restore::Restore;
pub use restore_stats::RestoreStats;
pub use series::{RestoreChoice, SeriesList};
pub use snapshot::{Missing, Snapshot, UnfinishedSnapshot};
pub use sweep::PruneStats;
