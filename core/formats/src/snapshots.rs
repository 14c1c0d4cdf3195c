//! The keys of a repository, and the fields of its records that say which data is in use.

#[cfg(feature = "checksums")]
mod index;

#[cfg(feature = "checksums")]
pub use index::{Checksum, Extent, PartSeal};
use serde::Deserialize;

/// The folder of all following keys.
pub const FOLDER: &str = "_snapshots/";
/// The list of the snapshots in a repository. It sorts before the other keys there.
pub const CATALOG: &str = "_snapshots/catalog";
/// The start of the keys of all data objects.
pub const DATA: &str = "_snapshots/data/";
/// The start of the keys of all indexes.
pub const INDEXES: &str = "_snapshots/index/";
/// The record in a saved store that names its snapshots.
pub const HISTORY: &str = "_snapshots/source";
/// The empty value that a store has while a restore or a recovery fills it. Only its name is read.
pub const UNFINISHED_RESTORE: &str = "_snapshots/restoring";

/// The version of the catalog and of the index that this program writes.
///
/// Format 1 has no identities, failures and records of ids. Its programs would drop or misuse them.
pub const FORMAT: u32 = 2;
/// The oldest version that this program reads.
pub const OLDEST_FORMAT: u32 = 1;

/// The fields of the catalog that name the finished snapshots.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Finished {
    snapshots: Vec<Entry>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
struct Entry {
    id: String,
}

impl Finished {
    /// Returns the ids of the snapshots.
    pub fn ids(&self) -> impl Iterator<Item = &str> {
        self.snapshots.iter().map(|entry| entry.id.as_str())
    }
}

/// Returns the start of the keys of the parts of an index.
pub fn index_folder(snapshot: &str) -> String {
    format!("{INDEXES}{snapshot}/")
}
