//! The numbers that a restore reports.

use crate::AffectedKeys;

/// The result of [`SnapshotRepository::restore`](crate::SnapshotRepository::restore).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestoreStats {
    /// The number of values that were written.
    pub restored: u64,
    /// The number of values that existed already with the same content and attributes.
    pub unchanged: u64,
    /// The keys that were not restored, because they exist with another value.
    pub refused: AffectedKeys,
    /// The refused keys whose existing value is damaged, or needs other layers.
    pub unreadable: AffectedKeys,
    /// The number of written values that have replaced another one.
    pub replaced: u64,
    /// The number of ids that a new sequence has skipped. All others continue there, or later.
    pub skipped_ids: u64,
    /// The number of sequences of ids and counters that skip numbers, without the unknown ones.
    pub sequences: u64,
    /// The number of locations of shard data that were written.
    pub locations: u64,
    /// The records that show another cluster in the destination. Its locations were not restored.
    pub foreign_clusters: AffectedKeys,
    /// The number of logs that were restored. Each also counts as one value that was written.
    pub logs: u64,
    /// The settings of the logs that were not restored, because a log with the same name exists.
    pub existing_logs: AffectedKeys,
    /// Whether the values were saved below `Encrypt` or `Verify`, so that no ids were skipped.
    pub is_opaque: bool,
}
